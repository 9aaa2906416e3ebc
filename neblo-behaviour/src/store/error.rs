//! The failures of a store.

use std::io;

use neblo_protocol::interface::Failure;

use super::record::{MAX_KEY_LEN, MAX_VALUE_LEN};

/// Why a call of a store has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key is longer than [`MAX_KEY_LEN`], or the value than [`MAX_VALUE_LEN`].
    #[error("a key has at most {MAX_KEY_LEN} bytes, and a value {MAX_VALUE_LEN}")]
    TooLarge,
    /// The rule refuses this value for this key.
    #[error("the store's rule refuses this value for this key")]
    Invalid,
    /// The lifetime is zero, or a signed end has passed, or either is too long. An owner's clock may have said so.
    #[error("the lifetime or the signed end has passed or is longer than the store allows, or a clock is wrong")]
    Lifetime,
    /// The key has a newer value, or another one of the same age.
    #[error("this key has a newer value, or another one of the same age")]
    #[non_exhaustive]
    Superseded {
        /// That value, as [`get`](super::Store::get) would return it. If it is deleted or has expired, this is its marker.
        winner: Vec<u8>,
    },
    /// Until the deadline, fewer than two nodes have run this store. One node cannot tell what the others have stored.
    /// [Clients](crate::swarm::Mode::Client) hold no values, so they do not count.
    #[error("fewer than two nodes that run this store are online; only those count that others can dial")]
    Alone,
    /// The store has got no [backend](super::Builder::with_backend).
    #[error(
        "a store needs a backend: pass a `SqliteBackend` to `with_backend`, or a `MemoryBackend` if its values may be lost"
    )]
    NoBackend,
    /// This kind of key cannot sign a record.
    #[error("this kind of key cannot sign a record: take an Ed25519 key")]
    CannotSign,
    /// An owner has used up its quota.
    #[error("an owner of the value is full: it has used up its quota")]
    Full,
    /// The backend of an owner has failed.
    #[error("an owner of the value cannot read or write its values")]
    OwnerFailed,
    /// An owner or a forwarder has sent an invalid answer.
    #[error("an owner or a forwarder has sent an invalid answer")]
    BadAnswer,
    /// This node's backend has failed.
    #[error("the store's backend has failed: {0}")]
    Backend(#[source] io::Error),
    /// An owner could not be asked, or could not answer yet.
    #[error("{0}")]
    Network(#[from] Failure),
}

impl Error {
    /// Returns whether the same call can succeed later, as [`Failure::is_retryable`] does.
    pub fn is_retryable(&self) -> bool {
        match self {
            // Owners come and go, and their values expire.
            Self::Alone | Self::Full | Self::OwnerFailed | Self::BadAnswer => true,
            Self::Network(failure) => failure.is_retryable(),
            Self::TooLarge
            | Self::Invalid
            | Self::Lifetime
            | Self::Superseded { .. }
            | Self::NoBackend
            | Self::CannotSign
            | Self::Backend(_) => false,
        }
    }
}
