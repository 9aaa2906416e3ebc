//! The API of a running node: HTTP over a Unix socket in its data directory, which only its owner can open. On Windows, a
//! named pipe takes its place.
//!
//! Web sites in the user's browser can reach a local port, but not a socket in the file system. The page reaches the
//! same calls through the guard of [`neblo_page`]. Programs with a token reach a few of them through `token_port`. Long answers are
//! streams of JSON, one object a line. The last line is a result or an error.
//!
//! A command calls [`Client`]. In the node, `routes` passes the request to [`Service`](crate::node::Service). The module `model` defines
//! requests and answers, which `--json` prints too. `docs/json.md` documents them for users, and `openapi.json` for programs.

mod chooser;
#[allow(clippy::disallowed_methods, reason = "it waits for another process, in real time")]
mod client;
mod drafts;
#[cfg(test)]
mod fuzz;
#[cfg(feature = "page")]
pub(crate) mod metrics;
#[cfg(test)]
mod openapi;
mod page;
mod programs;
pub(crate) mod requests;
mod responses;
mod routes;
pub(crate) mod server;
mod token_port;
mod typed;
mod viewing;

use std::path::{Path, PathBuf};

pub use crate::model::*;
pub use client::{Client, Lines};
pub(crate) use client::{advise_start, cut_off};
#[cfg(feature = "page")]
pub(crate) use page::add_opening;
pub(crate) use page::{PageAddress, PageRequest};
pub(crate) use responses::ErrorResponse;
pub(crate) use routes::build_router;
pub(crate) use server::{bind, keep_serving};
#[cfg(feature = "page")]
pub(crate) use viewing::build_media_router;

/// Name of the socket in the data directory.
const SOCKET_FILE: &str = "neblo.sock";

/// The socket of the node on `data_dir`.
pub fn socket_path(data_dir: &Path) -> PathBuf {
    data_dir.join(SOCKET_FILE)
}
