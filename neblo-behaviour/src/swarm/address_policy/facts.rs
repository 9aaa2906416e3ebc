//! The facts from which a node's decisions about addresses follow.

use std::net::IpAddr;
use std::sync::Arc;

use libp2p_core::Multiaddr;

use super::disclosure::Disclosure;
use super::evidence::Evidence;
use super::network::Network;

/// The input of all decisions. A fact that nobody has collected stays empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Facts {
    /// The interfaces and routes of this machine.
    pub network: Arc<Network>,
    /// The addresses of the listeners.
    pub listening: Vec<Multiaddr>,
    /// Addresses that the user announces.
    pub announced: Vec<Multiaddr>,
    /// Announced names, each with the result of its last lookup.
    pub lookups: Vec<(Multiaddr, Vec<IpAddr>)>,
    /// The router's leases, and the tests of other nodes.
    pub evidence: Evidence,
    /// Where connected peers on the internet see the listeners, the latest first.
    pub observed: Vec<Multiaddr>,
    /// Whether tests have failed to reach this machine's own public IPv4 address.
    pub is_firewalled: bool,
    /// The addresses of this node that others know. Without it, the swarm's owner decides which addresses are told.
    pub disclosure: Option<Disclosure>,
    /// The swarm's external addresses, with those at relays.
    pub(crate) advertised: Vec<Multiaddr>,
    /// Addresses of listeners that the swarm has stopped advertising.
    pub(crate) withdrawn: Vec<Multiaddr>,
    /// Public addresses of listeners at which a connection has come in.
    pub(crate) reached: Vec<Multiaddr>,
    /// Private hosts of other nodes that the program itself has named.
    pub(crate) given: Vec<IpAddr>,
    /// Private hosts of peers that have connected, at home or in a mesh VPN.
    pub(crate) neighbours: Vec<IpAddr>,
}
