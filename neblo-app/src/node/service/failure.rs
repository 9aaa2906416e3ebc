//! Turns protocol failures into problems with a next step.

use neblo_behaviour::protocol::interface::{Failure, Refusal};

use crate::{
    problem::{Code, Problem},
    transfer::FetchError,
};

/// Explains `failure` to a user who wanted `what` (as in "cannot search").
pub(super) fn explain(what: &str, failure: &Failure) -> Problem {
    let (code, hint) = match failure {
        Failure::TooFew { .. } => {
            (Code::Unreachable, "wait until a friend starts the computer, or invite one: neblo invite")
        }
        Failure::TooWeak { .. } | Failure::LeadsAlone => {
            (Code::Unreachable, "if you trust the others, add --allow-weak; `neblo status` shows how many are here")
        }
        Failure::NoRoute | Failure::NotSubscribed | Failure::NoBootstrap | Failure::NoPath => {
            (Code::Unreachable, "wait until the node is ready (`neblo status --wait-ready`), then try again")
        }
        Failure::Refused => (Code::Unreachable, "the others are busy, or you have asked too often: wait some seconds"),
        Failure::StreamRefused(Refusal::Full) => {
            (Code::Unreachable, "too many people may be using it now: try again in a minute")
        }
        Failure::Gone | Failure::NotFound | Failure::NoReceiver => {
            (Code::NotFound, "its publisher may come back: try again later")
        }
        Failure::Closed => (Code::NotRunning, "start the node again: neblo up"),
        Failure::Invalid(_) => (Code::Usage, "make it shorter or simpler"),
        _ => (Code::Unreachable, "try again; `neblo status` shows how the node is connected"),
    };
    Problem::new(code, format!("cannot {what}: {}", describe(failure))).hint(hint)
}

/// Describes a failure to people who know nothing of subgroups and paths.
pub(super) fn describe(failure: &Failure) -> String {
    match failure {
        Failure::TooWeak { members } => {
            format!("only {members} of you are here; with fewer than 4, the others can tell what you do")
        }
        Failure::TooFew { .. } => "nobody else is here".to_owned(),
        Failure::LeadsAlone => "too few others are here to hide what you do".to_owned(),
        Failure::NoRoute | Failure::NotSubscribed => "the node is not connected to the others yet".to_owned(),
        Failure::NoPath => "the node has found no way to the others in time".to_owned(),
        Failure::StreamRefused(Refusal::Unreachable | Refusal::Unknown) => {
            "a computer on the way could not be reached".to_owned()
        }
        _ => failure.to_string(),
    }
}

/// Says that a download was stopped.
pub(super) fn cancelled() -> Problem {
    Problem::new(Code::Interrupted, FetchError::Cancelled.to_string())
}
