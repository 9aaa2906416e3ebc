//! The program's protocols. Two run inside anonymous streams: one moves files, the other carries connections. `parting` runs directly.

pub(crate) mod parting;
pub mod transfer;
#[allow(clippy::disallowed_methods, reason = "tunnels are not on the node's clock yet")]
pub mod tunnel;
