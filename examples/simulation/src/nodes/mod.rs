//! Runs scenarios with whole nodes, and reports on them.

mod plan;
mod report;
mod run;

pub(crate) use run::run;
