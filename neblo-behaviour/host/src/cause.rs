//! Puts the errors of the system and of libp2p into words that a user can act on.

use std::error::Error;
use std::path::Path;

use neblo_behaviour::Cause;

/// Keeps an error of libp2p, with the words of its innermost source. The outer ones tell a user nothing to act on.
pub(crate) fn explain_by_source(error: impl Error + Send + Sync + 'static) -> Cause {
    let mut innermost: &dyn Error = &error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    let text = innermost.to_string();
    Cause::with_text(text, error)
}

/// Keeps the error of a file or folder, and names that.
pub(crate) fn explain_file(path: &Path, error: impl Error + Send + Sync + 'static) -> Cause {
    Cause::with_text(format!("cannot use {}: {error}", path.display()), error)
}
