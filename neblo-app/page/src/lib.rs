//! The page of a NEBLO node. It serves the files in `web` and the node's API on loopback, to the node's user alone.
//!
//! | the page | in |
//! |---|---|
//! | refuses other web sites, and tells the browser its policy | `guard` |
//! | knows who may come in | `sessions` |
//! | has its HTML, CSS and modules inside the program | `files` |
//! | draws QR codes | `qr` |

#![deny(missing_docs)]

mod files;
mod guard;
mod qr;
mod sessions;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::{Router, middleware::from_fn_with_state, routing::post};
use tokio::{net::TcpListener, sync::Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::guard::Guard;

/// The page of one node. It listens from the first call of [`Page::open`] until it is dropped.
#[derive(Debug)]
pub struct Page {
    api: Router,
    server: Mutex<Option<Server>>,
}

#[derive(Debug)]
struct Server {
    guard: Arc<Guard>,
    _stop: DropGuard,
}

impl Page {
    /// Creates the page for a node with this API.
    pub fn new(api: Router) -> Self {
        Self { api, server: Mutex::new(None) }
    }

    /// Returns an address that lets one browser in. Keep it out of logs and command lines, which others may read.
    ///
    /// Without a `port`, the page keeps the one that it has, or takes a free one. If it moves, browsers need a new address.
    pub async fn open(&self, port: Option<u16>) -> io::Result<String> {
        let mut server = self.server.lock().await;
        if let Some(Server { guard, .. }) = &*server
            && port.is_none_or(|port| port == guard.port())
        {
            return Ok(guard.write_address());
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.unwrap_or(0))).await?;
        let (router, guard) = build_router(self.api.clone(), listener.local_addr()?);
        let stop = CancellationToken::new();
        let serving = axum::serve(listener, router).with_graceful_shutdown(stop.clone().cancelled_owned());
        tokio::spawn(serving.into_future());
        let address = guard.write_address();
        *server = Some(Server { guard, _stop: stop.drop_guard() });
        Ok(address)
    }
}

/// Puts the guard around the API. The files hold no secret, so they need no session.
fn build_router(api: Router, address: SocketAddr) -> (Router, Arc<Guard>) {
    let guard = Arc::new(Guard::new(address));
    let private = api.route("/v1/qr", post(qr::draw)).layer(from_fn_with_state(guard.clone(), guard::check_session));
    let router = files::build_router()
        .route("/session", post(guard::begin_session).with_state(guard.clone()))
        .merge(private)
        .layer(from_fn_with_state(guard.clone(), guard::check_site));
    (router, guard)
}
