#![deny(missing_docs)]
#![cfg_attr(feature = "swarm", doc = include_str!("../README.md"))]
#![cfg_attr(feature = "swarm", doc = include_str!("../OVERLAY.md"))]
#![cfg_attr(not(feature = "swarm"), doc = "The pure protocol of NEBLO, without the binding to libp2p.")]

#[cfg(feature = "swarm")]
pub mod budget;
#[cfg(feature = "swarm")]
pub mod gossip;
#[cfg(feature = "swarm")]
pub mod net;
#[cfg(feature = "swarm")]
pub mod store;
#[cfg(feature = "swarm")]
pub mod swarm;
#[cfg(feature = "swarm")]
pub mod topic;

#[doc(inline)]
pub use neblo_protocol as protocol;
#[cfg(feature = "sim")]
#[doc(inline)]
pub use neblo_sim as sim;
pub use protocol::interface::{Failure, Migration, Ownership, Passage, Recipients, Regeneration, Role};
pub use protocol::{AddrRange, Config, Mechanism, OverlayAddr, PathPolicy, ReturnWay, address, address::in_range};
#[cfg(feature = "swarm")]
pub use swarm::{
    AnonymousStream, Ask, Behaviour, Clock, Delivery, Event, Handle, RangeChange, Responder, ResponseHandle, Service,
    State, Transit,
};
