//! The program's protocols. Two run inside anonymous streams: one moves files, the other carries connections. `parting` runs directly.

pub(crate) mod parting;
pub(crate) mod transfer;
#[cfg_attr(test, allow(clippy::disallowed_methods, reason = "its tests use real sockets"))]
pub(crate) mod tunnel;
