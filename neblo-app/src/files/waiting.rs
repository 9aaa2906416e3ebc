//! Waits for the network, and explains why it is not ready.

use std::time::{Duration, Instant};

use neblo_behaviour::Failure;
use tokio::time::sleep;

use super::Files;
use crate::problem::{Code, Problem};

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
    pub(super) async fn wait_again(&self, problem: Problem, since: Instant) -> Result<(), Problem> {
        if problem.code != Code::Unreachable || since.elapsed() >= self.deadline {
            return Err(drop_hint(problem));
        }
        sleep(RETRY_AFTER).await;
        Ok(())
    }

    async fn explain(&self, what: &str, failure: &Failure) -> Problem {
        let why = match failure {
            Failure::NotSubscribed => self.find_trouble().await,
            failure => failure.to_string(),
        };
        let code = if *failure == Failure::Closed { Code::NotRunning } else { Code::Unreachable };
        let problem = Problem::new(code, format!("cannot {what}: {why}"));
        match failure {
            Failure::NotSubscribed => problem.hint("check the peer's address, and that it runs on the same network"),
            Failure::TooWeak { .. } | Failure::LeadsAlone => {
                problem.hint("start more nodes, or accept fewer with `Options::with_weak_anonymity`")
            }
            _ => problem,
        }
    }

    /// Finds out why the node has not joined yet.
    async fn find_trouble(&self) -> String {
        let status = self.node.service().status().await;
        let trouble = status.ok().and_then(|status| status.trouble);
        trouble.unwrap_or_else(|| "no known peer has let this node in yet".to_owned())
    }
}

/// Removes the next step, because the node names commands of the program `neblo`.
pub(super) fn drop_hint(problem: Problem) -> Problem {
    Problem { hint: None, ..problem }
}

/// Converts a time limit for the node.
pub(super) fn milliseconds(limit: Duration) -> u64 {
    u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)
}
