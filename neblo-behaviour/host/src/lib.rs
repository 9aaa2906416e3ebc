#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

pub mod address;
mod behaviour;
mod budget;
mod builder;
mod cause;
pub mod circle;
pub mod code;
mod error;
mod first_connections;
mod folder;
mod host;
#[doc(hidden)]
pub mod internal;
mod membership;
mod muxer;
mod name_lookup;
mod network_monitor;
mod own_behaviour;
mod ports;
mod post_files;
mod reach;
pub mod reachability;
mod router;
mod saved_state;
mod storage;
mod swarm;
mod tcp_congestion;
mod transport;
mod udp_sockets;

pub use builder::Builder;
pub use code::{AddressMessage, JoinCode, RecoveryText};
pub use error::{DialCause, DialFailure, Error};
pub use folder::Folder;
pub use host::{ActivityWatch, Host, Joined, Peer};
pub use libp2p;
pub use neblo_behaviour::{self, Cause, Failure, Handle, MemoryBudget, State, net, topic};
pub use own_behaviour::OwnBehaviour;
pub use post_files::PostFiles;
pub use saved_state::SavedState;
pub use storage::Storage;
