//! Errors with a cause and a next step, used by the program, its API and its exit codes.

mod next_step;
mod program;
#[cfg(test)]
mod wording_tests;

use std::fmt;

use neblo_behaviour::{Cause, Failure};
pub(crate) use neblo_platform::shell::quote;
use serde::{Deserialize, Serialize};

pub(crate) use self::next_step::{NextStep, NodeProblem, is_for_terminal, remove_terminal_advice};
pub(crate) use self::program::{ProgramProblem, Reason};

const BEFORE_HINT: &str = "\n  next: ";

/// Kinds of failure. Each has its own exit code (see [`Code::exit`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// Something outside the program failed, such as the file system.
    Failed,
    /// The request is invalid.
    Usage,
    /// No node is running on this data directory.
    NotRunning,
    /// The file, publication, content or transfer does not exist.
    NotFound,
    /// No peer answered in time.
    Unreachable,
    /// Content does not match its link.
    Integrity,
    /// Only part of the work was done.
    Partial,
    /// The user stopped it.
    Interrupted,
}

impl Code {
    /// The kind of failure that ends the program with this exit code.
    pub(crate) fn from_exit(exit: i32) -> Option<Self> {
        let all = [
            Self::Failed,
            Self::Usage,
            Self::NotRunning,
            Self::NotFound,
            Self::Unreachable,
            Self::Integrity,
            Self::Partial,
            Self::Interrupted,
        ];
        all.into_iter().find(|code| i32::from(code.exit()) == exit)
    }

    /// The exit code of the program.
    pub fn exit(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Usage => 2,
            Self::NotRunning => 3,
            Self::NotFound => 4,
            Self::Unreachable => 5,
            Self::Integrity => 6,
            Self::Partial => 7,
            Self::Interrupted => 130,
        }
    }
}

/// A failure, described for users and programs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Problem {
    /// The kind.
    pub code: Code,
    /// An explanation of the failure and its cause.
    pub message: String,
    /// The next step for the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The error of the framework behind it. It does not cross the API.
    #[serde(skip)]
    cause: Option<Cause>,
}

impl Problem {
    /// Creates a problem. [`Problem::hint`] adds the next step.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), hint: None, cause: None }
    }

    /// A problem of the kind [`Code::Failed`].
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Code::Failed, message)
    }

    /// A problem of the kind [`Code::Usage`].
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Code::Usage, message)
    }

    /// Reads a problem that another process has printed.
    pub(crate) fn parse(code: Code, printed: &str) -> Self {
        match printed.split_once(BEFORE_HINT) {
            Some((message, hint)) => Self::new(code, message).hint(hint),
            None => Self::new(code, printed),
        }
    }

    /// Adds the next step.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Returns whether the same call can succeed later, because the cause lies with a node that comes and goes.
    ///
    /// If it is false, the program or a user must decide first. After [`Code::Partial`], the message says what is left.
    pub fn is_retryable(&self) -> bool {
        match self.cause.as_deref().and_then(|cause| cause.downcast_ref::<Failure>()) {
            Some(failure) => failure.is_retryable(),
            None => matches!(self.code, Code::NotRunning | Code::NotFound | Code::Unreachable),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.hint {
            Some(hint) => write!(f, "{BEFORE_HINT}{hint}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Problem {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.cause.as_deref()?)
    }
}

/// A problem as a JSON object: `{"error": {...}}`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ErrorObject {
    /// The problem.
    pub error: Problem,
}

impl From<tokio::task::JoinError> for Problem {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::failed(format!("a task stopped: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_survives_json_and_names_the_next_step() {
        let problem = Problem::new(Code::NotRunning, "no node runs").hint("run `neblo up`");
        let text = serde_json::to_string(&ErrorObject { error: problem.clone() }).unwrap();
        assert_eq!(text, r#"{"error":{"code":"not_running","message":"no node runs","hint":"run `neblo up`"}}"#);
        let back: ErrorObject = serde_json::from_str(&text).unwrap();
        assert_eq!(back.error, problem);
        assert_eq!(problem.to_string(), "no node runs\n  next: run `neblo up`");
        assert_eq!(Problem::parse(problem.code, &problem.to_string()), problem);
    }
}
