//! Keeps the released path of a front end.

pub use crate::frontend::foreground::run::run;
