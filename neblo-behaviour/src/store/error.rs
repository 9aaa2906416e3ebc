//! The failures of a store.

use std::{fmt, io};

use neblo_protocol::interface::Failure;

use super::record::{MAX_KEY_LEN, MAX_VALUE_LEN};

/// Why a call of a store has failed.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The key is longer than [`MAX_KEY_LEN`], or the value than [`MAX_VALUE_LEN`].
    TooLarge,
    /// The rule refuses this value for this key.
    Invalid,
    /// The lifetime is zero, or a signed end has passed, or either is too long. An owner's clock may have said so.
    Lifetime,
    /// The key has a newer value, or another one of the same age.
    #[non_exhaustive]
    Superseded {
        /// That value, as [`get`](super::Store::get) would return it. If it is deleted or has expired, this is its marker.
        winner: Vec<u8>,
    },
    /// Until the deadline, fewer than two nodes have run this store. One node cannot tell what the others have stored.
    Alone,
    /// The store has got no [backend](super::Builder::with_backend).
    NoBackend,
    /// This kind of key cannot sign a record.
    CannotSign,
    /// An owner has used up its quota.
    Full,
    /// The backend of an owner has failed.
    OwnerFailed,
    /// An owner or a forwarder has sent an invalid answer.
    BadAnswer,
    /// This node's backend has failed.
    Backend(io::Error),
    /// An owner could not be asked, or could not answer yet.
    Network(Failure),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge => write!(f, "a key has at most {MAX_KEY_LEN} bytes, and a value {MAX_VALUE_LEN}"),
            Self::Invalid => f.write_str("the store's rule refuses this value for this key"),
            Self::Lifetime => {
                f.write_str("the lifetime or the signed end has passed or is longer than the store allows, or a clock is wrong")
            }
            Self::Superseded { .. } => f.write_str("this key has a newer value, or another one of the same age"),
            Self::Alone => f.write_str("fewer than two nodes that run this store are online"),
            Self::NoBackend => f.write_str(
                "a store needs a backend: pass a `SqliteBackend` to `with_backend`, or a `MemoryBackend` if its values may be lost",
            ),
            Self::CannotSign => f.write_str("this kind of key cannot sign a record: take an Ed25519 key"),
            Self::Full => f.write_str("an owner of the value is full: it has used up its quota"),
            Self::OwnerFailed => f.write_str("an owner of the value cannot read or write its values"),
            Self::BadAnswer => f.write_str("an owner or a forwarder has sent an invalid answer"),
            Self::Backend(error) => write!(f, "the store's backend has failed: {error}"),
            Self::Network(failure) => failure.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::Network(failure)
    }
}
