//! The program's protocols. Two run inside anonymous streams: one moves files, the other carries connections. `parting` runs directly.
//! `local_users` guards the local ports at which connections begin.

pub(crate) mod local_users;
pub(crate) mod parting;
pub(crate) mod transfer;
#[cfg_attr(test, allow(clippy::disallowed_methods, reason = "its tests use real sockets"))]
pub(crate) mod tunnel;
