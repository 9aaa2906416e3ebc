//! Runs of the path layer alone.

mod plan;
pub(crate) mod walks;

pub(crate) use plan::Plan;
