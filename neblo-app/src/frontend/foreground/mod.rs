//! What a running node tells its terminal or log: `neblo up`.

pub(crate) mod joining;
pub(crate) mod readiness;
#[cfg(feature = "page")]
pub(crate) mod run;
