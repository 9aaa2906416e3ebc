//! The page of a NEBLO node. It serves the files in `web` and the node's API on loopback, to the node's user alone.
//!
//! | the page | in |
//! |---|---|
//! | refuses other web sites, and tells the browser its policy | `guard` |
//! | refuses other users of the computer | `users` |
//! | knows who may come in | `sessions` |
//! | remembers them, and its port, over a restart | `memory` |
//! | serves strangers' photos and films from another origin | `media` |
//! | has its HTML, CSS and modules inside the program | `files` |
//! | draws QR codes | `qr` |

#![deny(missing_docs)]

mod files;
mod guard;
mod media;
mod memory;
mod qr;
mod sessions;
#[cfg(test)]
mod tests;
mod users;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use axum::{
    Router,
    middleware::from_fn_with_state,
    routing::{get, post},
};
use tokio::{net::TcpListener, sync::Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::{guard::Guard, media::MediaSite, memory::SessionFile, users::Connection};

/// The page of one node. It listens from the first call of [`Page::open`] until it is dropped.
#[derive(Debug)]
pub struct Page {
    api: Router,
    media: Router,
    memory: SessionFile,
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
        Self { api, media: Router::new(), memory: SessionFile::default(), server: Mutex::new(None) }
    }

    /// Adds the calls that send strangers' bytes. They get a second port, and so another origin than the page.
    #[must_use]
    pub fn with_media(self, media: Router) -> Self {
        Self { media, ..self }
    }

    /// Keeps the port and the sessions in a file, so that a bookmark outlasts a restart.
    #[must_use]
    pub fn with_memory(self, file: PathBuf) -> Self {
        Self { memory: SessionFile::at(file), ..self }
    }

    /// Listens at the port of the last run, if a browser has a session there.
    pub async fn resume(&self) {
        let Some(port) = self.memory.find_port() else { return };
        match self.listen(port).await {
            Ok(server) => *self.server.lock().await = Some(server),
            // Another program has the port. It may have read the sessions from a browser.
            Err(_) => self.memory.forget(),
        }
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
        Ok(server.insert(self.listen(port.unwrap_or(0)).await?).guard.write_address())
    }

    /// Lets one more user of this computer connect, at the page's current port. That user still needs an address from [`Page::open`].
    pub async fn admit_user(&self, user: u32) {
        self.server.lock().await.iter().for_each(|server| server.guard.set_guest(user));
    }

    async fn listen(&self, port: u16) -> io::Result<Server> {
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = bind(port).await?;
        let address = listener.local_addr()?;
        // Somebody who forwards the page's port can guess this one.
        let media_listener = match bind(address.port().wrapping_add(1)).await {
            Ok(next) => next,
            Err(_) => bind(0).await?,
        };
        let media = Arc::new(MediaSite::new(media_listener.local_addr()?, address));
        let (router, guard) = build_router(self.api.clone(), address, media.clone(), self.memory.clone());
        let stop = CancellationToken::new();
        for (listener, router) in [(listener, router), (media_listener, media.build_router(self.media.clone()))] {
            let router = router.layer(from_fn_with_state(guard.clone(), users::check_user));
            let service = router.into_make_service_with_connect_info::<Connection>();
            tokio::spawn(
                axum::serve(listener, service).with_graceful_shutdown(stop.clone().cancelled_owned()).into_future(),
            );
        }
        Ok(Server { guard, _stop: stop.drop_guard() })
    }
}

/// Puts the guard around the API. The files hold no secret, so they need no session.
fn build_router(api: Router, address: SocketAddr, media: Arc<MediaSite>, memory: SessionFile) -> (Router, Arc<Guard>) {
    let guard = Arc::new(Guard::new(address, media.address(), memory));
    let private = api
        .route("/v1/qr", post(qr::render))
        .route("/v1/media", get(async move || axum::Json(media.write_address())))
        .layer(from_fn_with_state(guard.clone(), guard::check_session));
    let router = files::build_router(&guard.run())
        .route("/", get(guard::send_index).with_state(guard.clone()))
        .route("/session", get(guard::tell_nonce).post(guard::begin_session).with_state(guard.clone()))
        .merge(private)
        .layer(from_fn_with_state(guard.clone(), guard::check_site));
    (router, guard)
}
