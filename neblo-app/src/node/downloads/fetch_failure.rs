//! The failure of a download, and its explanation for the user.

use std::path::Path;

use super::{
    progress::DownloadProgress,
    recovery::{Cause, FailedDownload},
};
use crate::{
    formats::units::human,
    problem::{Code, NextStep, NodeProblem},
    storage::content::PartError,
    streams::transfer::FetchError,
};

impl From<NodeProblem> for FailedDownload {
    fn from(problem: NodeProblem) -> Self {
        Self { problem, is_weak: false, is_away: false, cause: Cause::Local }
    }
}

impl From<FetchFailure> for FailedDownload {
    fn from(failed: FetchFailure) -> Self {
        match failed {
            FetchFailure::NodeProblem(problem) => problem.into(),
            FetchFailure::Fetch(error) => NodeProblem::failed(error.to_string()).into(),
        }
    }
}

/// The cause of a failed download.
pub(super) enum FetchFailure {
    NodeProblem(NodeProblem),
    Fetch(FetchError),
}

impl From<NodeProblem> for FetchFailure {
    fn from(problem: NodeProblem) -> Self {
        Self::NodeProblem(problem)
    }
}

impl From<FetchError> for FetchFailure {
    fn from(error: FetchError) -> Self {
        Self::Fetch(error)
    }
}

impl From<PartError> for FetchFailure {
    fn from(error: PartError) -> Self {
        Self::Fetch(FetchError::Part(error))
    }
}

/// Explains a failed download to its user. `part` is the path of the partial data, if any.
pub(super) fn explain(
    error: &FetchError,
    why: Option<NodeProblem>,
    at: &DownloadProgress,
    part: Option<&Path>,
) -> NodeProblem {
    let done = at.transfer.done;
    let why = why.filter(|_| matches!(error, FetchError::NoSources { .. }));
    let kept = part.filter(|_| done > 0).map(|part| format!("{} are kept in {}", human(done), part.display()));
    let id = at.transfer.id;
    if let Some(why) = &why
        && (done == 0 || why.code == Code::Integrity)
    {
        return match kept {
            Some(kept) => why.clone().next(NextStep::RetryOrCancel { id, kept }),
            None => why.clone(),
        };
    }
    let is_lost = why.as_ref().is_some_and(|why| why.code == Code::NotFound);
    let code = match error {
        _ if error.is_integrity() => Code::Integrity,
        FetchError::Cancelled => Code::Interrupted,
        FetchError::Part(
            PartError::TargetExists { .. }
            | PartError::TargetIsDirectory { .. }
            | PartError::TargetIsSpecial { .. }
            | PartError::NoName { .. }
            | PartError::NoDirectory { .. }
            | PartError::OtherContent { .. }
            | PartError::WrongLength { .. },
        ) => Code::Usage,
        FetchError::Part(_) if done == 0 => Code::Failed,
        FetchError::NoSources { .. } | FetchError::Stalled { .. } if done == 0 => Code::Unreachable,
        _ => Code::Partial,
    };
    let message = match (why, error, &at.transfer.reason) {
        (Some(why), ..) => why.message,
        (None, FetchError::Stalled { after, .. }, Some(reason)) => {
            format!("nothing arrived for {} s: {reason}", after.as_secs())
        }
        _ => error.to_string(),
    };
    let problem = NodeProblem::new(code, message);
    if let FetchError::Part(error) = error
        && let Some(step) = error.suggest_step()
    {
        return problem.next(step);
    }
    match (code, kept) {
        // If the publisher has edited the file, nobody may ever offer this version again.
        (Code::Partial, Some(kept)) if is_lost => problem.next(NextStep::RetryOrCancel { id, kept }),
        (Code::Partial, Some(kept)) => problem.next(NextStep::Retry { kept: Some(kept) }),
        (Code::Partial, None) if is_lost => {
            problem.advise(format!("{} had been written: ask the publisher for a new link", human(done)))
        }
        (Code::Partial, None) => {
            problem.next(NextStep::Retry { kept: Some(format!("{} had been written", human(done))) })
        }
        (Code::Unreachable, _) => problem.next(NextStep::Retry { kept: None }),
        _ => problem,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{super::progress::progress_at, *};

    #[test]
    fn partial_data_survives_a_lost_publisher() {
        let error = FetchError::NoSources { why: "it is gone".into(), last: None };
        let why = || Some(NodeProblem::new(Code::NotFound, "it is gone"));
        let part = Some(Path::new("/a/b.neblo-part"));
        assert_eq!(explain(&error, why(), &progress_at(0, None), part).code, Code::NotFound);
        let problem = explain(&error, why(), &progress_at(2048, None), part);
        assert_eq!(problem.code, Code::Partial);
        let said = crate::problem::Problem::from(problem).to_string();
        assert!(said.contains("it is gone") && said.contains("2.0 KiB are kept in /a/b.neblo-part"), "{said}");
        assert!(said.contains("--cancel 3"), "{said}");
        // A command has received the data, so none is kept.
        let problem = explain(&error, why(), &progress_at(2048, None), None);
        assert_eq!(problem.code, Code::Partial);
        assert!(crate::problem::Problem::from(problem).hint.unwrap().contains("ask the publisher for a new link"));
        let wrong = NodeProblem::new(Code::Integrity, "wrong data");
        let problem = explain(&error, Some(wrong), &progress_at(2048, None), part);
        assert_eq!(problem.code, Code::Integrity);
        assert!(crate::problem::Problem::from(problem).hint.unwrap().contains("--cancel 3"));
    }

    #[test]
    fn a_cancelled_download_offers_no_data_to_resume() {
        let problem = explain(&FetchError::Cancelled, None, &progress_at(2048, None), None);
        assert_eq!((problem.code, crate::problem::Problem::from(problem.clone()).hint), (Code::Interrupted, None));
        assert_eq!(problem.message, "the download was cancelled");
    }

    #[test]
    fn a_stalled_download_names_what_it_waited_for() {
        let error = FetchError::Stalled { after: Duration::from_secs(180), last: None };
        let problem = explain(&error, None, &progress_at(0, Some("its publisher does not answer")), None);
        assert_eq!(problem.code, Code::Unreachable);
        assert_eq!(problem.message, "nothing arrived for 180 s: its publisher does not answer");
    }
}
