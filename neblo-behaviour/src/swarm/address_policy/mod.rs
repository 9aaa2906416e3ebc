//! Makes all decisions about transport addresses. It has no sockets and no clock.
//!
//! The binding knows the [`Facts`] that a swarm reports. `neblo-host` adds interfaces, routes, leases and what peers have seen.
//!
//! | question | in |
//! |---|---|
//! | From where does an address work, by its form? | `scope` |
//! | Which interface leads to the internet? Is it a VPN? Which router is on the way? | `network` |
//! | Which public addresses have been confirmed? | `evidence` |
//! | Which of them do others know already, so that the node may tell and map them? | `disclosure` |
//! | Which own addresses are there, and who hears of them? | `own`, `reason` |
//! | Can others dial a node in a swarm of others? | `dialability` |
//! | Which addresses does a hole punch name? | `punching` |
//! | Which relays does the node need, and at which address? | `relays` |
//! | May the node use a peer's address? | `guards` |
//! | Which addresses fit into a code, or into the memory of a friend? | `selection` |
//! | What keeps others out? | `obstacle` |
//! | When does the node look again? | `schedule` |

mod dialability;
mod disclosure;
mod evidence;
mod facts;
mod guards;
mod network;
mod obstacle;
mod own;
mod punching;
mod reason;
mod relays;
mod schedule;
mod scope;
mod selection;
#[cfg(test)]
mod tests;

pub(crate) use dialability::is_likely_open;
pub use disclosure::Disclosure;
pub use evidence::Evidence;
pub use facts::Facts;
pub(crate) use guards::Source;
pub use guards::{Veto, judge_stranger, translate_for_nat64};
pub use network::{Interface, InterfaceAddress, Mapping, Network, Route};
pub use obstacle::Obstacle;
pub(crate) use own::Audience;
pub use reason::{AddressReason, OwnAddress};
pub use relays::{RelayNeed, RelayVersions, choose_relay_address, list_relay_addresses};
pub use schedule::{Recheck, choose_pause};
pub use scope::{Scope, classify, is_named, is_public_endpoint, serves_version};
pub use selection::{
    choose_for_code, choose_for_recovery, choose_forgotten, choose_spare_port, has_moved, is_other_way_in,
    with_spare_port,
};
