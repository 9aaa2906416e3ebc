//! Chooses the addresses that a hole punch names.

use libp2p_core::{Multiaddr, multiaddr::Protocol};

use super::facts::Facts;
use super::scope::{is_on_internet, serves_version};
use crate::swarm::address::{ip, is_loopback, is_tcp, is_v6};

/// Most addresses to name. libp2p dials eight at once.
const MAX_NAMED: usize = 8;

fn is_v4_over(address: &Multiaddr, over_tcp: bool) -> bool {
    is_tcp(address) == over_tcp && !is_v6(address) && !is_loopback(address)
}

impl Facts {
    /// Whether the node must ask a peer where it sees this node over TCP, or else over QUIC.
    pub fn lacks_observation(&self, over_tcp: bool) -> bool {
        let is_used = |address: &Multiaddr| is_v4_over(address, over_tcp);
        let is_reachable = self.list_external().iter().any(|own| serves_version(&own.address, false));
        !self.hides_home() && !is_reachable && self.listening.iter().any(is_used) && !self.observed.iter().any(is_used)
    }

    /// Lists the addresses from which this node's packets may come, the most likely ones first.
    pub fn choose_punched(&self) -> Vec<Multiaddr> {
        let (tcp, quic): (Vec<_>, Vec<_>) = self.observed.iter().filter(|seen| !is_v6(seen)).cloned().partition(is_tcp);
        let latest: Vec<_> = quic.first().into_iter().chain(tcp.first()).cloned().collect();
        let mut candidates = latest.clone();
        candidates.extend(self.list_v6_sources());
        candidates.extend(self.list_external().into_iter().map(|own| own.address));
        // The connection may have used a port of its own. Most routers keep the ports of the nodes behind them.
        for seen in &latest {
            let own = self.listening.iter().find(|own| is_v4_over(own, is_tcp(seen)));
            candidates.extend(own.and_then(|own| own.replace(0, |_| ip(seen).map(Protocol::from))));
        }
        candidates.extend(quic.into_iter().chain(tcp));
        let mut named = Vec::new();
        for candidate in candidates {
            if named.len() < MAX_NAMED && self.may_tell(&candidate) && !named.contains(&candidate) {
                named.push(candidate);
            }
        }
        named
    }

    /// A firewall opens only for the address from which a packet has left. That is often a privacy address.
    fn list_v6_sources(&self) -> Vec<Multiaddr> {
        let is_allowed = |source: &_| is_on_internet(*source) && !self.network.is_beside_vpn(*source);
        match self.network.choose_source(true).filter(is_allowed).filter(|source| self.listens_at(*source)) {
            Some(source) => self.listening.iter().filter(|own| ip(own) == Some(source)).cloned().collect(),
            None => self.list_public_listeners().into_iter().filter(is_v6).take(MAX_NAMED / 2).collect(),
        }
    }
}
