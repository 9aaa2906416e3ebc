//! Keeps the error behind another one, which can be cloned and compared.

use std::error::Error;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// The error of the system, of a library or of your handler that has caused one of NEBLO's. That one's `source` returns it.
///
/// Two causes are equal if their texts are.
#[derive(Clone, Debug)]
pub struct Cause(Arc<Described>);

#[derive(Debug)]
struct Described {
    text: String,
    error: Box<dyn Error + Send + Sync>,
}

impl Cause {
    /// Keeps an error, or a text.
    pub fn new(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let error = error.into();
        Self::with_text(error.to_string(), error)
    }

    /// Keeps an error, and prints another text in its place.
    #[doc(hidden)]
    pub fn with_text(text: String, error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self(Arc::new(Described { text, error: error.into() }))
    }
}

impl Deref for Cause {
    type Target = dyn Error + Send + Sync;

    fn deref(&self) -> &Self::Target {
        &*self.0.error
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.text)
    }
}

impl PartialEq for Cause {
    fn eq(&self, other: &Self) -> bool {
        self.0.text == other.0.text
    }
}

impl Eq for Cause {}

impl Hash for Cause {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.text.hash(state);
    }
}
