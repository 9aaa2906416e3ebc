#![deny(missing_docs)]
#![cfg_attr(feature = "swarm", doc = include_str!("../README.md"))]
#![cfg_attr(feature = "swarm", doc = include_str!("../OVERLAY.md"))]
#![cfg_attr(not(feature = "swarm"), doc = "The settings and addresses of NEBLO, without the binding to libp2p.")]

#[cfg(feature = "swarm")]
mod budget;
#[cfg(feature = "swarm")]
pub mod gossip;
#[cfg(feature = "swarm")]
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "swarm")]
pub mod net;
#[cfg(feature = "swarm")]
pub mod store;
#[cfg(feature = "swarm")]
pub mod swarm;
#[cfg(feature = "swarm")]
pub mod topic;

/// Rules of the protocol that a program can apply itself.
pub mod protocol {
    /// Where the copies of a message go.
    pub mod messaging {
        pub use neblo_protocol::interface::{originals, placement};
    }
}

#[cfg(feature = "swarm")]
pub use budget::MemoryBudget;
pub use neblo_protocol::interface::{
    Cause, FIRST_USER_PORT, Failure, Limit, MAX_COPIES, MAX_PAYLOAD, Migration, Ownership, Passage, Recipients,
    Regeneration, Role,
};
pub use neblo_protocol::{
    AddrRange, Config, Mechanism, OverlayAddr, PathPolicy, ReturnWay, address::in_range, config::Resources,
};
#[cfg(feature = "swarm")]
pub use swarm::{
    Ask, Behaviour, Clock, Delivery, Event, Handle, RangeChange, Responder, ResponseHandle, State, Transit,
};
