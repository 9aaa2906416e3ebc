//! Keeps the error behind a host's [`Error`](crate::Error), which can be cloned and compared.

use std::error::Error;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// The error of the system or of a library that has caused an [`Error`](crate::Error). That one's `source` returns it.
///
/// Two causes are equal if their texts are.
#[derive(Clone, Debug)]
pub struct Cause {
    text: String,
    error: Arc<dyn Error + Send + Sync>,
}

impl Cause {
    /// Keeps an error, or a text.
    pub fn new(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let error = error.into();
        Self { text: error.to_string(), error: error.into() }
    }

    /// Keeps an error of libp2p, with the words of its innermost source. The outer ones tell a user nothing to act on.
    pub(crate) fn with_innermost_text(error: impl Error + Send + Sync + 'static) -> Self {
        Self { text: find_cause(&error), error: Arc::new(error) }
    }

    /// Keeps the error of a file or folder, and names that.
    pub(crate) fn of_file(path: &std::path::Path, error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let cause = Self::new(error);
        Self { text: format!("cannot use {}: {cause}", path.display()), ..cause }
    }

    /// Adds advice to its text.
    pub(crate) fn with_advice(self, advice: &str) -> Self {
        Self { text: format!("{self}; {advice}"), ..self }
    }
}

impl Deref for Cause {
    type Target = dyn Error + Send + Sync;

    fn deref(&self) -> &Self::Target {
        &*self.error
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl PartialEq for Cause {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Cause {}

/// Returns the words of the innermost error.
pub(crate) fn find_cause(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
