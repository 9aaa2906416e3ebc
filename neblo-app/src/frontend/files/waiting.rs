//! Waits for the network, and explains why it is not ready.

use std::time::{Duration, Instant};

use neblo_behaviour::Failure;

use super::{Files, hints};
use crate::problem::{Code, NextStep, NodeProblem, Problem};

/// Pause before another try.
const RETRY_AFTER: Duration = Duration::from_millis(250);

impl Files {
    /// Waits until the node can publish and search. Fails at the deadline with the reason why it cannot do `what`.
    pub(super) async fn wait_ready(&self, what: &str) -> Result<(), Problem> {
        match self.handle.ready().await {
            Ok(()) => Ok(()),
            Err(failure) => Err(self.explain(what, &failure).await),
        }
    }

    /// Pauses before another try. Returns the problem if another try cannot help, or if the deadline after `since` has passed.
    pub(super) async fn wait_again(&self, problem: NodeProblem, since: Instant) -> Result<(), Problem> {
        let clock = self.handle.clock();
        if problem.code != Code::Unreachable || clock.elapsed(since) >= self.deadline {
            return Err(hints::word(problem));
        }
        clock.sleep(RETRY_AFTER).await;
        Ok(())
    }

    async fn explain(&self, what: &str, failure: &Failure) -> Problem {
        let why = match failure {
            Failure::NotSubscribed => self.diagnose().await,
            failure => failure.to_string(),
        };
        let code = if *failure == Failure::Closed { Code::NotRunning } else { Code::Unreachable };
        let problem = NodeProblem::new(code, format!("cannot {what}: {why}"));
        hints::word(match failure {
            Failure::NotSubscribed => problem.next(NextStep::AskForMatchingCode),
            Failure::TooWeak { .. } | Failure::LeadsAlone => problem.next(NextStep::AllowWeak),
            _ => problem,
        })
    }

    /// Finds out why the node has not joined yet.
    async fn diagnose(&self) -> String {
        let status = self.node.service().status().await;
        let trouble = status.ok().and_then(|status| status.trouble);
        trouble.unwrap_or_else(|| "no known peer has let this node in yet".to_owned())
    }
}

/// Converts a time limit for the node.
pub(super) fn milliseconds(limit: Duration) -> u64 {
    u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)
}
