//! The failures of programs that use the framework through the node.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Code, NodeProblem};

/// The cause of a failure, for a program to act on. Later releases may add reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reason {
    /// The request is wrong.
    Invalid,
    /// The token is unknown, or does not allow this.
    Forbidden,
    /// The call has reached a limit of the program, the node or the circle. The message names it.
    Limit,
    /// Nobody listens there, or that node is off.
    NotFound,
    /// Too few people are online.
    TooFewPeople,
    /// The connection or listener has ended.
    Ended,
    /// The connection broke, or bytes may not have arrived.
    Aborted,
    /// The node is stopping.
    NotRunning,
    /// Another failure of the network. The message names it.
    #[serde(other)]
    Network,
}

/// A problem, with the facts that a program needs to handle it.
#[derive(Clone, Debug)]
pub(crate) struct ProgramProblem {
    pub(crate) problem: NodeProblem,
    pub(crate) reason: Reason,
    pub(crate) is_retryable: bool,
}

impl ProgramProblem {
    pub(crate) fn new(reason: Reason, message: impl ToString) -> Self {
        let (code, is_retryable) = match reason {
            Reason::Invalid | Reason::Forbidden => (Code::Usage, false),
            Reason::Limit => (Code::Failed, true),
            Reason::NotFound => (Code::NotFound, true),
            Reason::Ended => (Code::NotFound, false),
            Reason::Aborted => (Code::Unreachable, false),
            Reason::TooFewPeople | Reason::Network => (Code::Unreachable, true),
            Reason::NotRunning => (Code::NotRunning, true),
        };
        Self { problem: NodeProblem::new(code, message.to_string()), reason, is_retryable }
    }

    /// Refuses a call for a limit that frees itself when other calls end.
    pub(crate) fn limit(message: impl ToString) -> Self {
        Self::new(Reason::Limit, message).retry_after(Duration::from_secs(1))
    }

    pub(crate) fn retry_after(self, wait: Duration) -> Self {
        Self { problem: self.problem.retry_after(wait), ..self }
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(Reason::Invalid, message)
    }

    pub(crate) fn forbidden(message: impl ToString) -> Self {
        Self::new(Reason::Forbidden, message)
    }
}
