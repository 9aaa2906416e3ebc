//! Serves strangers' bytes from an origin of their own. They reach neither the page's session nor its six connections.
//!
//! An element such as `<video>` sends no header of ours. So its address begins with a key, which lasts for one run and allows only viewing.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderValue, StatusCode, header},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
};

use crate::sessions::Secret;

#[derive(Debug)]
pub(crate) struct MediaSite {
    address: SocketAddr,
    page: SocketAddr,
    key: Secret,
}

impl MediaSite {
    pub(crate) fn new(address: SocketAddr, page: SocketAddr) -> Self {
        Self { address, page, key: Secret::random() }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Writes what comes before the paths of the calls.
    pub(crate) fn write_address(&self) -> String {
        format!("http://{}/{}", self.address, self.key.reveal())
    }

    pub(crate) fn build_router(self: Arc<Self>, calls: Router) -> Router {
        Router::new().nest("/{key}", calls).layer(from_fn_with_state(self, check_key))
    }
}

async fn check_key(State(site): State<Arc<MediaSite>>, request: Request, next: Next) -> Response {
    let is_own_host = request.headers().get(header::HOST).is_some_and(|host| *host == site.address.to_string());
    let has_key = request.uri().path().split('/').nth(1).is_some_and(|key| site.key.matches(key));
    let mut response =
        if is_own_host && has_key { next.run(request).await } else { StatusCode::FORBIDDEN.into_response() };
    let page = format!("http://{}", site.page);
    // Browsers show a PDF in a sandbox of their own, and refuse it in ours.
    let is_pdf = response.headers().get(header::CONTENT_TYPE).is_some_and(|media_type| media_type == "application/pdf");
    let limits = if is_pdf { "script-src 'none'; connect-src 'none'" } else { "default-src 'none'; sandbox" };
    let policy = [
        ("content-security-policy", &*format!("{limits}; frame-ancestors {page}")),
        ("access-control-allow-origin", &page),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "no-store"),
    ];
    for (name, value) in policy.into_iter().filter_map(|(name, value)| Some((name, HeaderValue::from_str(value).ok()?)))
    {
        response.headers_mut().insert(name, value);
    }
    response
}
