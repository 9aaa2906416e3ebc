//! The answers of the address policy. They are kept until a fact changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use libp2p::Multiaddr;
use neblo_behaviour::internal::address_policy::{Facts, Obstacle, OwnAddress, RelayNeed};

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) facts: Arc<Facts>,
    pub(super) ranked: Vec<OwnAddress>,
    pub(super) external: BTreeSet<Multiaddr>,
    /// The addresses that work from outside, also those that only a code may name.
    pub(super) reachable: BTreeSet<Multiaddr>,
    pub(super) firewall_probes: Vec<Multiaddr>,
    /// Those of them that the node may name to a tester.
    pub(super) told_probes: Vec<Multiaddr>,
    /// For IPv4, and for IPv6.
    pub(super) lacks_report: [bool; 2],
    pub(super) relay_need: RelayNeed,
    pub(super) can_relay: bool,
    pub(super) obstacle: Option<Obstacle>,
    pub(super) vpn: Option<String>,
}

impl Plan {
    pub(super) fn new(facts: &Facts) -> Self {
        let reachable = facts.list_usable().into_iter().filter(|own| own.reason.is_external());
        Self {
            facts: Arc::new(facts.clone()),
            ranked: facts.rank_own(),
            external: facts.list_external().into_iter().map(|own| own.address).collect(),
            reachable: reachable.map(|own| own.address).collect(),
            firewall_probes: facts.list_firewall_probes(),
            told_probes: facts.list_firewall_probes().into_iter().filter(|own| facts.may_tell(own)).collect(),
            lacks_report: [false, true].map(|is_v6| facts.lacks_report(is_v6)),
            relay_need: facts.find_relay_need(),
            can_relay: facts.can_relay(),
            obstacle: facts.find_obstacle(),
            vpn: facts.network.find_vpn().map(|vpn| vpn.name.clone()),
        }
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self::new(&Facts::default())
    }
}
