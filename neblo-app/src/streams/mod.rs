//! The program's protocols. Two run inside anonymous streams: one moves files, the other carries connections. `parting` runs directly.

pub(crate) mod parting;
pub mod transfer;
pub mod tunnel;
