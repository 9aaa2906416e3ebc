//! Turns protocol failures into problems with a next step.

use neblo_behaviour::protocol::interface::{Failure, Refusal};

use crate::{
    problem::{Code, NextStep, NodeProblem},
    transfer::FetchError,
};

/// Explains `failure` to a user who wanted `what` (as in "cannot search").
pub(super) fn explain(what: &str, failure: &Failure) -> NodeProblem {
    let problem = |code| NodeProblem::new(code, format!("cannot {what}: {}", describe(failure)));
    let unreachable = problem(Code::Unreachable);
    match failure {
        Failure::TooFew { .. } => unreachable.next(NextStep::Invite),
        Failure::TooWeak { .. } | Failure::LeadsAlone => unreachable.next(NextStep::AllowWeak),
        Failure::NoRoute | Failure::NotSubscribed | Failure::NoBootstrap | Failure::NoPath => {
            unreachable.next(NextStep::WaitUntilReady)
        }
        Failure::Refused => unreachable.advise("the others are busy, or you have asked too often: wait some seconds"),
        Failure::StreamRefused(Refusal::Full) => {
            unreachable.advise("too many people may be using it now: try again in a minute")
        }
        Failure::Gone | Failure::NotFound | Failure::NoReceiver => {
            problem(Code::NotFound).advise("its publisher may come back: try again later")
        }
        Failure::Closed => problem(Code::NotRunning).next(NextStep::StartNode),
        Failure::Invalid(_) => problem(Code::Usage).advise("make it shorter or simpler"),
        _ => unreachable.next(NextStep::CheckConnection),
    }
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
pub(super) fn cancelled() -> NodeProblem {
    NodeProblem::new(Code::Interrupted, FetchError::Cancelled.to_string())
}
