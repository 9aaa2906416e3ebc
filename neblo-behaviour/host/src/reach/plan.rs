//! The answers of the address policy. They are kept until a fact changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use libp2p::Multiaddr;
use neblo_behaviour::swarm::address_policy::{Facts, Obstacle, OwnAddress, RelayNeed};

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) facts: Arc<Facts>,
    pub(super) ranked: Vec<OwnAddress>,
    pub(super) external: BTreeSet<Multiaddr>,
    pub(super) firewall_probes: Vec<Multiaddr>,
    pub(super) relay_need: RelayNeed,
    pub(super) can_relay: bool,
    pub(super) obstacle: Option<Obstacle>,
    pub(super) vpn: Option<String>,
}

impl Plan {
    pub(super) fn new(facts: &Facts) -> Self {
        Self {
            facts: Arc::new(facts.clone()),
            ranked: facts.rank_own(),
            external: facts.list_external().into_iter().map(|own| own.address).collect(),
            firewall_probes: facts.list_firewall_probes(),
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
