//! The result of a command with several targets.

use std::fmt::Display;

use crate::{
    formats::codes::hide_codes,
    frontend::output::Output,
    problem::{Code, Problem},
};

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
