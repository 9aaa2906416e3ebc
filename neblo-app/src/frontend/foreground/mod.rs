//! Runs a node in the foreground, as `neblo up` does, and prints its progress.

pub(crate) mod circle_notices;
#[cfg(feature = "page")]
mod clock;
pub(crate) mod joining;
pub(crate) mod readiness;
#[cfg(feature = "page")]
pub(crate) mod run;
