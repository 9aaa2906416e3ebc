//! Lets only the node's user in. Every web site in a browser, and every user of the computer, can send requests to loopback.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    middleware::Next,
    response::{Html, IntoResponse, Redirect, Response},
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;

use crate::{
    files,
    memory::{Saved, SessionFile},
    sessions::Sessions,
};

/// The header with the key of a session.
pub(crate) const KEY_HEADER: &str = "neblo-key";

/// Browsers say in this header what a request is for, and no script can change that. Other programs can read the page anyway.
const DESTINATION: &str = "sec-fetch-dest";
/// Marks a request whose answer goes to a service worker.
const PRELOAD: &str = "service-worker-navigation-preload";

/// Headers of every answer, beside the content security policy.
const POLICY: [(&str, &str); 4] = [
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, some browsers hide the origin from the page's own node too.
    ("referrer-policy", "same-origin"),
];

const KEEP_FOR_A_DAY: &str = "private, max-age=86400, immutable";

#[derive(Debug)]
pub(crate) struct Guard {
    address: SocketAddr,
    sessions: Mutex<Sessions>,
    /// Another user of the computer whom the page lets in.
    guest: Mutex<Option<u32>>,
    memory: SessionFile,
    content_policy: HeaderValue,
}

impl Guard {
    pub(crate) fn new(address: SocketAddr, media: SocketAddr, memory: SessionFile) -> Self {
        // The page runs only its own modules, talks only to its node, and cannot turn text into HTML.
        let check = files::hash_inline_script();
        let policy = format!(
            "default-src 'none'; script-src 'self' '{check}'; style-src 'self'; img-src 'self' http://{media}; media-src http://{media}; \
             frame-src http://{media}; connect-src 'self' http://{media}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
             require-trusted-types-for 'script'; trusted-types 'none'"
        );
        let content_policy = policy.try_into().unwrap_or(HeaderValue::from_static("default-src 'none'"));
        let Saved { secrets, pass, guest, .. } = memory.read_for(address.port());
        Self {
            address,
            sessions: Mutex::new(Sessions::new(secrets, pass)),
            guest: Mutex::new(guest),
            memory,
            content_policy,
        }
    }

    pub(crate) fn port(&self) -> u16 {
        self.address.port()
    }

    pub(crate) fn run(&self) -> String {
        self.sessions.lock().run().to_owned()
    }

    pub(crate) fn guest(&self) -> Option<u32> {
        *self.guest.lock()
    }

    pub(crate) fn set_guest(&self, user: u32) {
        *self.guest.lock() = Some(user);
        self.save(&self.sessions.lock());
    }

    fn save(&self, sessions: &Sessions) {
        let (secrets, pass) = (sessions.list_secrets(), sessions.pass().clone());
        self.memory.save(&Saved { port: self.port(), secrets, pass, guest: self.guest() });
    }

    /// Writes the page's address with a new token. Browsers send the part after `#` to no server.
    pub(crate) fn write_address(&self) -> String {
        format!("http://{}/#token={}", self.address, self.sessions.lock().create_token().reveal())
    }

    /// Whether the request is for this page, and from no other one. A web site can point its own name to loopback, but its requests then
    /// name that host.
    fn is_own_site(&self, headers: &HeaderMap) -> bool {
        let (host, origin) = (self.address.to_string(), format!("http://{}", self.address));
        headers.get(header::HOST).is_some_and(|named| *named == host)
            && headers.get_all(header::ORIGIN).iter().all(|named| *named == origin)
    }

    /// Whether somebody has typed `localhost` for the page's address. Its session belongs to the other spelling.
    fn is_typed_as_localhost(&self, request: &Request) -> bool {
        let host = format!("localhost:{}", self.port());
        request.uri() == "/" && request.headers().get(header::HOST).is_some_and(|named| *named == host)
    }

    fn has_session(&self, headers: &HeaderMap) -> bool {
        let key = headers.get(KEY_HEADER).and_then(|key| key.to_str().ok());
        key.is_some_and(|key| self.sessions.lock().admits(key))
    }
}

/// Refuses other web sites, and adds the policy to every answer.
pub(crate) async fn check_site(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let mut response = if guard.is_own_site(request.headers()) {
        next.run(request).await
    } else if guard.is_typed_as_localhost(&request) {
        Redirect::temporary(&format!("http://{}/", guard.address)).into_response()
    } else {
        refuse(StatusCode::FORBIDDEN, "this page answers only at its own address")
    };
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, guard.content_policy.clone());
    for (name, value) in POLICY {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    let caching = if response.extensions().get::<files::Immutable>().is_some() { KEEP_FOR_A_DAY } else { "no-store" };
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(caching));
    response
}

pub(crate) async fn check_session(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    if !guard.has_session(request.headers()) {
        return refuse(StatusCode::UNAUTHORIZED, "this browser has no session");
    }
    next.run(request).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SessionRequest {
    token: String,
}

pub(crate) async fn begin_session(
    State(guard): State<Arc<Guard>>,
    headers: HeaderMap,
    Json(request): Json<SessionRequest>,
) -> Response {
    let mut sessions = guard.sessions.lock();
    let Some((secret, key)) = sessions.begin(&request.token) else {
        return refuse(StatusCode::UNAUTHORIZED, "this address was used before");
    };
    guard.save(&sessions);
    let key = (!headers.contains_key(DESTINATION)).then_some(key.reveal());
    Json(json!({ "key": key, "secret": secret.reveal() })).into_response()
}

pub(crate) async fn tell_nonce(State(guard): State<Arc<Guard>>, headers: HeaderMap) -> Response {
    let sessions = guard.sessions.lock();
    let nonce = (!headers.contains_key(DESTINATION)).then(|| sessions.write_nonce());
    Json(json!({ "run": sessions.run(), "nonce": nonce })).into_response()
}

/// Sends the page. It has the pass only if it replaces the content of a tab, and no script can read it on the way.
pub(crate) async fn send_index(State(guard): State<Arc<Guard>>, headers: HeaderMap) -> Html<String> {
    let is_tab = headers.get(DESTINATION).is_none_or(|it| it == "document") && !headers.contains_key(PRELOAD);
    let sessions = guard.sessions.lock();
    Html(files::write_index(sessions.run(), if is_tab { sessions.pass().reveal() } else { "" }))
}

/// An error in the form that the node's API has.
fn refuse(status: StatusCode, message: &str) -> Response {
    let error = json!({ "code": "usage", "message": message, "hint": "run `neblo open`" });
    (status, Json(json!({ "error": error }))).into_response()
}
