//! The result of a command with several targets.

use std::fmt::Display;

use futures::stream::{self, BoxStream, StreamExt};

use crate::{
    formats::codes::hide_codes,
    frontend::output::Output,
    problem::{Code, Problem},
};

/// Most calls that a command has under way. They share round trips to the leader, and syncs of the database.
const MAX_CALLS: usize = 128;
/// Targets for each call under way.
const TARGETS_PER_CALL: usize = 8;

/// Returns how many of so many targets the node gets at once. A few go one after the other, so that lists keep their order.
pub(super) fn count_calls_at_once(targets: usize) -> usize {
    (targets / TARGETS_PER_CALL).clamp(1, MAX_CALLS)
}

/// Runs so many calls at once, and yields their results in the order of the calls.
pub(super) fn run_in_order<'a, F: Future<Output: Send> + Send + 'a>(
    calls: impl Iterator<Item = F> + Send + 'a,
    at_once: usize,
) -> BoxStream<'a, F::Output> {
    stream::iter(calls).buffered(at_once).boxed()
}

/// Counts the targets of a command that are done, and reports those that fail.
#[derive(Debug)]
pub(super) struct Batch {
    out: Output,
    targets: usize,
    done: usize,
    last_failure: Option<Problem>,
}

impl Batch {
    pub(super) fn new(out: Output, targets: usize) -> Self {
        Self { out, targets, done: 0, last_failure: None }
    }

    /// Records the result for one target. Returns an error that ends the command: its only target failed, or the user pressed Ctrl-C.
    pub(super) fn record(&mut self, target: impl Display, result: Result<(), Problem>) -> Result<(), Problem> {
        match result {
            Ok(()) => self.done = self.done.saturating_add(1),
            Err(problem) if self.targets == 1 || problem.code == Code::Interrupted => return Err(problem),
            Err(problem) => {
                self.out.say(hide_codes(&format!("{target}: {problem}")));
                self.last_failure = Some(problem);
            }
        }
        Ok(())
    }

    /// Fails if any target failed. The message says what is `done`, as in "published 2 of 3", and suggests the `next` step.
    pub(super) fn finish(self, done: &str, next: &str) -> Result<(), Problem> {
        match self.last_failure {
            None => Ok(()),
            Some(problem) if self.done == 0 => Err(problem),
            Some(_) => Err(Problem::new(Code::Partial, format!("{done} {} of {}", self.done, self.targets)).hint(next)),
        }
    }
}
