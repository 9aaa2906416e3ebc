//! Tells whether a call on a connection or stream is worth another try.

use std::io::{self, ErrorKind};

use neblo_protocol::interface::Failure;

/// Gives the I/O errors of connections and streams the method that all of NEBLO's own errors have.
pub trait ErrorExt {
    /// Returns whether the same work can succeed later, on a new stream or connection.
    ///
    /// The other end may have got all bytes before the error. So repeat only requests that are safe to repeat.
    fn is_retryable(&self) -> bool;
}

impl ErrorExt for io::Error {
    fn is_retryable(&self) -> bool {
        if let Some(failure) = self.get_ref().and_then(|inner| inner.downcast_ref::<Failure>()) {
            return failure.is_retryable();
        }
        matches!(
            self.kind(),
            ErrorKind::ConnectionReset
                | ErrorKind::BrokenPipe
                | ErrorKind::NotConnected
                | ErrorKind::ConnectionAborted
                | ErrorKind::TimedOut
                | ErrorKind::UnexpectedEof
        )
    }
}

/// A connection has ended while a call waited for more people.
#[derive(Debug, thiserror::Error)]
#[error("the connection has ended in a pause: {0}")]
pub(super) struct EndedInPause(#[source] pub(super) Failure);
