//! The failures of calls.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reason {
    /// No node runs, or it has stopped during the call.
    NotRunning,
    /// The node's release lacks this call or option.
    NodeTooOld,
    /// An argument is wrong.
    #[default]
    Invalid,
    /// The token is unknown, or does not allow this.
    Forbidden,
    /// The call has reached a limit of this program, the node or the circle. The error's text names it.
    Limit,
    /// Nobody listens there, or that node is off.
    NotFound,
    /// Too few people are online.
    TooFewPeople,
    /// The connection or listener has ended.
    Ended,
    /// The connection broke, or bytes may not have arrived.
    Aborted,
    /// Another failure of the network. The error's text names it.
    #[serde(other)]
    Network,
}

/// The failure of a call. `?` turns it into an [`io::Error`] of the fitting kind.
#[derive(Clone, Debug, Deserialize)]
pub struct Error {
    #[serde(default)]
    reason: Reason,
    message: String,
    #[serde(default)]
    retryable: bool,
    retry_after_ms: Option<u64>,
    #[serde(skip)]
    source: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    pub(crate) fn new(reason: Reason, message: impl Into<String>) -> Self {
        let retryable = reason == Reason::NotRunning;
        Self { reason, message: message.into(), retryable, retry_after_ms: None, source: None }
    }

    pub(crate) fn with_source(self, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self { source: Some(Arc::from(source.into())), ..self }
    }

    pub(crate) fn out_of_descriptors() -> Self {
        let message =
            "this process is at its limit of open files, and each call takes one: try again when one has ended";
        Self { retryable: true, retry_after_ms: Some(1_000), ..Self::new(Reason::Limit, message) }
    }

    pub(crate) fn stopped() -> Self {
        Self::new(Reason::NotRunning, "the NEBLO node has stopped")
    }

    pub(crate) fn malformed(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        let error = error.into();
        Self::new(Reason::Invalid, format!("cannot understand the node's answer: {error}")).with_source(error)
    }

    /// Returns the cause.
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// Returns whether the same call can succeed later.
    pub fn is_retryable(&self) -> bool {
        self.retryable
    }

    /// Returns how long to wait before the next try, if a limit has refused the call.
    pub fn retry_after(&self) -> Option<Duration> {
        self.retry_after_ms.map(Duration::from_millis)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.source.as_deref()?)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.reason {
            Reason::NotRunning => ErrorKind::NetworkDown,
            Reason::NodeTooOld => ErrorKind::Unsupported,
            Reason::Invalid => ErrorKind::InvalidInput,
            Reason::Forbidden => ErrorKind::PermissionDenied,
            Reason::Limit => ErrorKind::QuotaExceeded,
            Reason::NotFound => ErrorKind::NotFound,
            Reason::TooFewPeople | Reason::Network => ErrorKind::NetworkUnreachable,
            Reason::Ended => ErrorKind::NotConnected,
            Reason::Aborted => ErrorKind::ConnectionAborted,
        };
        Self::new(kind, error)
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    #[test]
    fn an_answer_that_makes_no_sense_keeps_the_error_of_the_parser() {
        let error = crate::http::decode::<u8>(serde_json::Value::Null).unwrap_err();
        assert!(error.source().is_some_and(|source| source.is::<serde_json::Error>()));
        assert!(!error.is_retryable());
    }
}
