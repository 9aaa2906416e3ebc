//! Why a file was not cleaned.

use std::{error, fmt, io};

pub(crate) const DAMAGED: &str = "it is damaged";
pub(crate) const ENCRYPTED: &str = "it is encrypted";
pub(crate) const SIGNED: &str = "it is signed";
pub(crate) const RAW: &str = "it is a raw photo";
pub(crate) const UNKNOWN: &str = "it is of a kind that NEBLO cannot clean";
pub(crate) const TOO_LARGE: &str = "the file is too large";

/// The reason why a file was not cleaned.
#[derive(Debug)]
#[non_exhaustive]
pub enum CleanError {
    /// A short reason for users, such as "it is signed".
    Refused(String),
    /// Reading or writing failed.
    Io(io::Error),
}

impl CleanError {
    /// Tells a failure of the disk from a fault of the file. Parsers report both as [`io::Error`].
    pub(crate) fn classify(error: io::Error) -> Self {
        match error.downcast::<Self>() {
            Ok(refusal) => refusal,
            Err(error) if error.raw_os_error().is_some() => Self::Io(error),
            Err(_) => Self::Refused(DAMAGED.into()),
        }
    }
}

impl fmt::Display for CleanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) => f.write_str(why),
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl error::Error for CleanError {}

pub(crate) fn refuse(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, CleanError::Refused(why.into()))
}

/// Replaces a parser's error, whose text means nothing to users.
pub(crate) fn call_damaged<E>(_: E) -> io::Error {
    refuse(DAMAGED)
}

pub(crate) fn require(condition: bool, why: &str) -> io::Result<()> {
    if condition { Ok(()) } else { Err(refuse(why)) }
}
