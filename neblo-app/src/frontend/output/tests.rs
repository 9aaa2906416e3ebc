//! Records the output of a command that runs inside a test.

use parking_lot::Mutex;

use super::Output;

/// A command's output so far, without trailing line breaks.
#[derive(Debug, Default)]
pub(crate) struct Transcript {
    pub(crate) stdout: Mutex<Vec<String>>,
    pub(crate) stderr: Mutex<Vec<String>>,
}

impl Output {
    /// Returns the same output for a script that reads `transcript`.
    pub(crate) fn record_in(self, transcript: &'static Transcript) -> Self {
        Self { transcript: Some(transcript), ..self }
    }
}
