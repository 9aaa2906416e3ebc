use axum::{
    body::{Body, to_bytes},
    http::{Request, StatusCode, header},
    response::Response,
    routing::get,
};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::*;
use crate::{guard::KEY_HEADER, sessions::MAX_KEPT};

const HOST: (&str, &str) = ("host", "127.0.0.1:4000");

struct Site {
    router: Router,
    guard: Arc<Guard>,
}

impl Site {
    fn new() -> Self {
        let api = Router::new().route("/v1/status", get(async || "fine")).fallback(async || "another call");
        let (router, guard) = build_router(api, HOST.1.parse().unwrap());
        Self { router, guard }
    }

    fn draw_token(&self) -> String {
        self.guard.write_address().split_once("#token=").unwrap().1.to_owned()
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Response {
        let request = headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
        self.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    /// Returns the key of a new session.
    async fn enter(&self, token: &str) -> Option<String> {
        let request = Request::post("/session").header(HOST.0, HOST.1).header("content-type", "application/json");
        let request = request.body(Body::from(json!({ "token": token }).to_string())).unwrap();
        let response = self.router.clone().oneshot(request).await.unwrap();
        assert!(!response.headers().contains_key(header::SET_COOKIE));
        let body: Value = serde_json::from_slice(&to_bytes(response.into_body(), 1000).await.unwrap()).unwrap();
        Some(body["key"].as_str()?.to_owned())
    }
}

#[tokio::test]
async fn a_token_lets_one_browser_in() {
    let site = Site::new();
    let token = site.draw_token();
    assert_eq!(site.enter("").await, None);
    assert_eq!(site.enter(&token[..31]).await, None);
    assert!(site.enter(&token).await.is_some());
    assert_eq!(site.enter(&token).await, None);
}

#[tokio::test]
async fn only_the_latest_tokens_are_kept() {
    let site = Site::new();
    let tokens: Vec<_> = (0..=MAX_KEPT).map(|_| site.draw_token()).collect();
    assert_eq!(site.enter(&tokens[0]).await, None);
    assert!(site.enter(&tokens[1]).await.is_some());
}

#[tokio::test]
async fn every_call_needs_the_key_of_a_session_and_no_cookie_matters() {
    let site = Site::new();
    let (key, token) = (site.enter(&site.draw_token()).await.unwrap(), site.draw_token());
    let in_cookie = format!("neblo-4000={key}");
    for path in ["/v1/status", "/v1/qr", "/unknown"] {
        for headers in
            [&[HOST][..], &[HOST, ("cookie", &in_cookie)], &[HOST, (KEY_HEADER, &token)], &[HOST, (KEY_HEADER, "")]]
        {
            assert_eq!(site.get(path, headers).await.status(), StatusCode::UNAUTHORIZED, "{path} {headers:?}");
        }
    }
    for cookie in ["", "neblo-4000=planted", "user=J\u{fc}rgen"] {
        assert_eq!(
            site.get("/v1/status", &[HOST, ("cookie", cookie), (KEY_HEADER, &key)]).await.status(),
            StatusCode::OK
        );
    }
}

#[tokio::test]
async fn other_hosts_and_origins_are_refused_even_with_a_session() {
    let site = Site::new();
    let key = site.enter(&site.draw_token()).await.unwrap();
    let foreign: [&[(&str, &str)]; 6] = [
        &[],
        &[("host", "example.org:4000")],
        &[("host", "127.0.0.1:4001")],
        &[HOST, ("origin", "http://127.0.0.1:4001")],
        &[HOST, ("origin", "http://example.org")],
        &[HOST, ("origin", "null")],
    ];
    for (path, headers) in ["/", "/v1/status"].into_iter().flat_map(|path| foreign.map(|headers| (path, headers))) {
        let response = site.get(path, &[headers, &[(KEY_HEADER, &key)]].concat()).await;
        assert_eq!(response.status(), StatusCode::FORBIDDEN, "{path} {headers:?}");
        assert!(response.headers().contains_key(header::CONTENT_SECURITY_POLICY));
    }
}

#[tokio::test]
async fn every_file_in_web_is_served_with_the_policy() {
    let (site, web) = (Site::new(), std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("web"));
    for folder in ["", "views/"] {
        for entry in web.join(folder).read_dir().unwrap().map(Result::unwrap).filter(|it| it.path().is_file()) {
            let path = format!("/{folder}{}", entry.file_name().display()).replace("index.html", "");
            let response = site.get(&path, &[HOST]).await;
            assert_eq!(response.status(), StatusCode::OK, "{path}");
            let policy = response.headers()[header::CONTENT_SECURITY_POLICY].to_str().unwrap();
            assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
        }
    }
}

#[tokio::test]
async fn the_page_keeps_its_port_on_loopback() {
    let page = Page::new(Router::new().route("/v1/status", get(async || "fine")));
    let (first, second) = (page.open(None).await.unwrap(), page.open(None).await.unwrap());
    assert!(first.starts_with("http://127.0.0.1:"));
    assert_ne!(first, second);
    assert_eq!(first.split_once('#').unwrap().0, second.split_once('#').unwrap().0);
    assert!(!format!("{page:?}").contains(first.split_once('=').unwrap().1));
}
