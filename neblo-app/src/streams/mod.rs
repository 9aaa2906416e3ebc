//! The two protocols that run inside anonymous streams: one moves files, the other carries connections.

pub mod transfer;
pub mod tunnel;
