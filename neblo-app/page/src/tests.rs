use axum::{
    body::{Body, to_bytes},
    http::{Request, StatusCode, header},
    response::Response,
    routing::get,
};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::*;
use crate::{
    guard::KEY_HEADER,
    sessions::{MAX_KEPT, derive_key},
};

const HOST: (&str, &str) = ("host", "127.0.0.1:4000");

fn create_media_site() -> Arc<MediaSite> {
    Arc::new(MediaSite::new("127.0.0.1:4001".parse().unwrap(), HOST.1.parse().unwrap()))
}

struct Site {
    router: Router,
    guard: Arc<Guard>,
}

impl Site {
    fn new() -> Self {
        Self::with_memory(SessionFile::default())
    }

    fn with_memory(memory: SessionFile) -> Self {
        let api = Router::new().route("/v1/status", get(async || "fine")).fallback(async || "another call");
        let (router, guard) = build_router(api, HOST.1.parse().unwrap(), create_media_site(), memory);
        Self { router, guard }
    }

    fn create_token(&self) -> String {
        self.guard.write_address().split_once("#token=").unwrap().1.to_owned()
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Response {
        let request =
            headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, value.as_bytes()));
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
    let token = site.create_token();
    assert_eq!(site.enter("").await, None);
    assert_eq!(site.enter(&token[..31]).await, None);
    assert!(site.enter(&token).await.is_some());
    assert_eq!(site.enter(&token).await, None);
}

#[tokio::test]
async fn only_the_latest_tokens_are_kept() {
    let site = Site::new();
    let tokens: Vec<_> = (0..=MAX_KEPT).map(|_| site.create_token()).collect();
    assert_eq!(site.enter(&tokens[0]).await, None);
    assert!(site.enter(&tokens[1]).await.is_some());
}

#[tokio::test]
async fn every_call_needs_the_key_of_a_session_and_no_cookie_matters() {
    let site = Site::new();
    let (key, token) = (site.enter(&site.create_token()).await.unwrap(), site.create_token());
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
    let key = site.enter(&site.create_token()).await.unwrap();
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
async fn a_browser_stores_only_the_files_of_this_run() {
    let site = Site::new();
    let key = site.enter(&site.create_token()).await.unwrap();
    let script = format!("/{}/main.js", site.guard.run());
    for path in ["/", "/session", "/main.js", "/v1/status", &script] {
        let response = site.get(path, &[HOST, (KEY_HEADER, &key)]).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert_eq!(response.headers()[header::CACHE_CONTROL] == "no-store", path != script, "{path}");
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

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "runs in .ci/long-tests"]
async fn another_user_of_the_computer_is_refused_until_admitted() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const OTHER_USER: u32 = 60_001;
    let page = Page::new(Router::new().route("/v1/status", get(async || "fine")));
    let address = page.open(None).await.unwrap();
    let host = address.split('/').nth(2).unwrap();
    for (user, guest, status) in
        [(None, None, "200"), (Some(OTHER_USER), None, "403"), (Some(OTHER_USER), Some(OTHER_USER), "200")]
    {
        if let Some(guest) = guest {
            page.admit_user(guest).await;
        }
        let mut socket = tokio::net::TcpStream::connect(host).await.unwrap();
        std::os::unix::fs::fchown(&socket, user, None).expect("only root can give a socket to another user");
        socket.write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).await.unwrap();
        let mut line = [0; 12];
        socket.read_exact(&mut line).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&line), format!("HTTP/1.1 {status}"), "{user:?} with the guest {guest:?}");
    }
}

#[tokio::test]
async fn a_secret_outlasts_a_restart_and_a_key_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let memory = SessionFile::at(dir.path().join("page"));
    let first = Site::with_memory(memory.clone());
    let old_key = first.enter(&first.create_token()).await.unwrap();
    let (site, secret) = (Site::with_memory(memory.clone()), memory.read_for(4000).secrets.remove(0));
    let answer: Value =
        serde_json::from_slice(&to_bytes(site.get("/session", &[HOST]).await.into_body(), 1000).await.unwrap())
            .unwrap();
    let key = derive_key(secret.reveal(), answer["nonce"].as_str().unwrap()).unwrap();
    for (key, status) in [
        (key.reveal(), StatusCode::OK),
        (&old_key, StatusCode::UNAUTHORIZED),
        (secret.reveal(), StatusCode::UNAUTHORIZED),
    ] {
        assert_eq!(site.get("/v1/status", &[HOST, (KEY_HEADER, key)]).await.status(), status);
    }
    assert!(memory.read_for(4002).secrets.is_empty());
}

#[tokio::test]
async fn media_need_their_key_and_their_host_and_come_in_a_sandbox() {
    let site = create_media_site();
    let (address, router) =
        (site.write_address(), site.build_router(Router::new().route("/v1/view", get(async || "bytes"))));
    let path = format!("{}/v1/view", address.strip_prefix("http://127.0.0.1:4001").unwrap());
    for (path, host, is_sent) in
        [(&*path, "127.0.0.1:4001", true), (&path, "evil.test:4001", false), ("/key/v1/view", "127.0.0.1:4001", false)]
    {
        let response =
            router.clone().oneshot(Request::get(path).header("host", host).body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status().is_success(), is_sent, "{path} at {host}");
        assert!(response.headers()[header::CONTENT_SECURITY_POLICY].to_str().unwrap().contains("sandbox"));
    }
}

#[tokio::test]
async fn a_script_in_a_browser_gets_no_pass_and_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let memory = SessionFile::at(dir.path().join("page"));
    let site = Site::with_memory(memory.clone());
    site.enter(&site.create_token()).await.unwrap();
    let pass = memory.read_for(4000).pass;
    let [tab, script, frame] = ["document", "empty", "iframe"].map(|it| ("sec-fetch-dest", it));
    for (path, headers, has_pass) in [
        ("/", &[HOST, tab][..], true),
        ("/", &[HOST, script], false),
        ("/", &[HOST, frame], false),
        ("/", &[HOST, tab, ("service-worker-navigation-preload", "true")], false),
        ("/session", &[HOST, script], false),
        ("/session", &[HOST, tab], false),
    ] {
        let body = to_bytes(site.get(path, headers).await.into_body(), 10_000).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&body).contains(pass.reveal()), has_pass, "{path} {headers:?}");
    }
    let request = Request::post("/session").header(HOST.0, HOST.1).header(script.0, script.1);
    let request = request
        .header("content-type", "application/json")
        .body(Body::from(json!({ "token": site.create_token() }).to_string()));
    let body = to_bytes(site.router.clone().oneshot(request.unwrap()).await.unwrap().into_body(), 1000).await.unwrap();
    let answer: Value = serde_json::from_slice(&body).unwrap();
    assert!(answer["secret"].is_string() && answer["key"].is_null(), "{answer}");
}
