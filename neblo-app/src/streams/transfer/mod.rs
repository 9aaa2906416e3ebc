//! Transfers content over a stream between a requester and a publisher.
//!
//! The requester asks for *windows*, aligned ranges of at most 2 MiB of a root, several at once. The publisher answers
//! them in order, each with a status and a slice. A message is a 4-byte big-endian length and CBOR. The bytes of a
//! slice follow their answer without framing. `Done` and `Bye` end the transfer. The first request may arrive with the
//! stream's handshake.
//!
//! This module works over any kind of stream. If one breaks, the requester continues over another, from any publisher.
//!
//! | who | does | in |
//! |---|---|---|
//! | publisher | answers requests | `serve` |
//! | keeper | answers them while the content still arrives | `serve_growing` |
//! | requester | opens a stream, and replaces it if it breaks | `fetch` |
//! | requester | requests windows over one stream, and verifies and writes them | `publisher_stream`, `queue`, `saving` |
//! | requester | hides the length of the download | `padding` |
//! | publisher | serves keepers last, and brings them leases | `precedence`, `keeping` |

mod early;
mod fetch;
pub(crate) mod keeping;
mod padding;
mod precedence;
mod publisher_stream;
mod queue;
mod rate;
mod saving;
mod serve;
mod serve_growing;
pub(crate) mod wire;

pub(crate) use early::EarlyRequest;
pub(crate) use fetch::{FetchError, FetchOptions, Fetcher, NoMoreSources, Progress, Sources, fetch_with_attributes};
pub(crate) use precedence::Precedence;
pub(crate) use publisher_stream::StreamEnd;
pub(crate) use rate::RateLimiter;
pub(crate) use serve::{Catalogue, ServeError, ServeOptions, serve_from};
pub(crate) use serve_growing::{GrowingCatalogue, serve_growing};
pub(crate) use wire::{Status, WireError};

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::serve;
