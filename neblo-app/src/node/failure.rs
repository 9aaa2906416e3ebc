//! Turns failures of protocol and host into problems with a next step.

use std::io::ErrorKind;

use neblo_protocol::interface::{Failure, Refusal};

use crate::{
    problem::{Code, NextStep, NodeProblem},
    streams::transfer::FetchError,
};

/// Explains `failure` to a user who wanted `what` (as in "cannot search").
pub(super) fn explain(what: &str, failure: &Failure) -> NodeProblem {
    let problem =
        |code| NodeProblem::new(code, format!("cannot {what}: {}", describe(failure))).caused_by(failure.clone());
    let unreachable = problem(Code::Unreachable);
    match failure {
        Failure::TooFew { .. } => unreachable.next(NextStep::Invite),
        Failure::TooWeak { .. } | Failure::LeadsAlone | Failure::ServerIsFirstRelay => {
            unreachable.next(NextStep::AllowWeak)
        }
        Failure::NoRoute | Failure::NotSubscribed | Failure::NoBootstrap | Failure::NoPath => {
            unreachable.next(NextStep::WaitUntilReady)
        }
        Failure::CircleFull => unreachable.advise(
            "wait until another computer goes offline, or ask the founder to set `subgroup_size = 150` in neblo.toml and to restart",
        ),
        Failure::CodeRefused | Failure::Removed => unreachable.next(NextStep::AskForNewCode),
        Failure::LimitReached(_) | Failure::Overloaded | Failure::StreamRefused(Refusal::Full) => {
            match failure.retry_after() {
                Some(wait) => unreachable.retry_after(wait),
                None => problem(Code::Failed).advise("remove some first"),
            }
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
        // It counts people, who may have more computers.
        Failure::TooWeak { members } => {
            format!(
                "too few of you are here: you count as {members}; with fewer than 4, the others can tell what you do"
            )
        }
        Failure::ServerIsFirstRelay => "its keeper is also your first relay, and would learn who you are".to_owned(),
        Failure::CircleFull => "the circle is full: as many computers are online as it has room for".to_owned(),
        Failure::CodeRefused => "your code was closed or taken back before you came".to_owned(),
        Failure::Removed => "your invitation has been taken back, or that of the friend who invited you".to_owned(),
        Failure::LimitReached(limit) => limit.to_string(),
        Failure::Overloaded => "a computer on the way is overloaded".to_owned(),
        Failure::StreamRefused(Refusal::Full) => {
            "it is at its limit of 200 callers, or a relay on the way is at its limit of streams".to_owned()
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

impl From<neblo_host::Error> for NodeProblem {
    fn from(error: neblo_host::Error) -> Self {
        use neblo_host::Error;
        let problem = |code| Self::new(code, error.to_string()).caused_by(error.clone());
        let usage = problem(Code::Usage);
        match &error {
            Error::Protocol(failure) => explain("read the state of the node", failure),
            Error::Listen { kind: Some(ErrorKind::AddrNotAvailable), .. } => {
                problem(Code::Failed).next(NextStep::ListenOnOwnAddress)
            }
            Error::Listen { kind: Some(ErrorKind::PermissionDenied), .. } => problem(Code::Failed)
                .advise("choose a port above 1023: the system keeps the others for its administrator"),
            Error::Listen { .. } => problem(Code::Failed).next(NextStep::ListenElsewhere),
            Error::DamagedPass => problem(Code::Failed)
                .advise("restore the data directory from a backup, or join with a new code and another directory"),
            Error::OtherNetwork | Error::MayMerge => usage.next(NextStep::UseAnotherDirectory),
            Error::OwnCode => usage.advise("send it to a friend; this node needs no code to start"),
            Error::WrongSignatures => usage.advise("ask for a new code"),
            Error::InvalidName | Error::PaperPolicy => usage,
            Error::NoCircle => usage.next(NextStep::FoundCircle),
            Error::NoAddress => {
                problem(Code::Unreachable).advise("check the network connection of this machine, then invite again")
            }
            Error::NotFounder | Error::ChainTooLong => usage.advise("ask the founder for a code"),
            Error::TooManyCodes => usage.advise("let another member invite"),
            Error::NoFounderKey => usage.advise("you need none: a new code replaces your computer"),
            Error::NewIdentity => problem(Code::Failed).next(NextStep::RestoreIdentity),
            Error::NoMember => usage.advise("its code was taken back or closed; ask another friend"),
            Error::UnknownCode => problem(Code::NotFound).next(NextStep::ListCodes),
            _ => problem(Code::Failed),
        }
    }
}

/// Says that a download was stopped.
pub(super) fn cancelled() -> NodeProblem {
    NodeProblem::new(Code::Interrupted, FetchError::Cancelled.to_string())
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use super::*;
    use crate::problem::Problem;

    #[test]
    fn a_problem_keeps_its_failure_and_says_whether_to_try_again() {
        for (failure, is_retryable) in [(Failure::NoPath, true), (Failure::Removed, false)] {
            let problem = Problem::from(explain("search", &failure));
            assert_eq!(problem.source().and_then(|source| source.downcast_ref()), Some(&failure));
            assert_eq!((problem.code, problem.is_retryable()), (Code::Unreachable, is_retryable));
        }
        assert!(Problem::new(Code::NotRunning, "no node runs").is_retryable());
        assert!(!Problem::usage("no such option").is_retryable());
    }
}
