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
    /// The lifetime is zero or too long, here or by an owner's clock.
    Lifetime,
    /// An owner has a newer value, or another one of the same age.
    Superseded,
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
                f.write_str("the lifetime is zero or longer than the store allows, or an owner's clock is wrong")
            }
            Self::Superseded => f.write_str("an owner has a newer value for this key, or another one of the same age"),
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
