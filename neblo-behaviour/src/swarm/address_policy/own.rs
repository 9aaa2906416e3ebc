//! Ranks a node's own addresses, and chooses who hears of them.

use std::net::IpAddr;

use libp2p_core::{Multiaddr, multiaddr::Protocol};

use super::facts::Facts;
use super::reason::{AddressReason, OwnAddress};
use super::scope::{
    Scope, classify, classify_ip, is_benchmark_space, is_on_internet, is_public_endpoint, is_translator, share_subnet,
};
use super::selection::spread;
use crate::swarm::address::{ip, is_circuit, is_tcp, is_v6, prefix};

/// Most addresses in a contact.
const MAX_TOLD: usize = 8;
/// The first addresses of a contact, which also stand in its subgroup's member list.
const MAX_LISTED: usize = 4;
/// Most IPv6 addresses that a node advertises, each for TCP and QUIC.
const MAX_V6: usize = 2;

/// Those who hear of addresses through the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// All members.
    Members,
    /// A peer that is connected through a relay, and wants a direct connection.
    Circuit,
}

impl Facts {
    /// Records a stranger's connection to the address `own`. If it came over IPv6 from another network, no firewall blocks that address.
    pub fn record_arrival(&mut self, own: &Multiaddr, from: &Multiaddr) {
        let network = prefix(from);
        if is_v6(own) && network.is_some() && network != prefix(own) && self.listening.contains(own) {
            self.evidence.add_tested(own.clone());
        }
    }

    /// Ranks all own addresses, also those that are withheld.
    pub fn rank_own(&self) -> Vec<OwnAddress> {
        let mut ranked = self.rank_by_reach();
        for own in ranked.iter_mut().filter(|own| !self.may_tell(&own.address)) {
            if self.hides_home() {
                own.reason = AddressReason::Hidden;
            } else if own.reason.is_preferred() {
                own.reason = AddressReason::Unseen;
            }
        }
        ranked
    }

    fn rank_by_reach(&self) -> Vec<OwnAddress> {
        let mut ranked = self.list_reachable();
        for address in self.listening.iter().filter(|address| !is_circuit(address)) {
            if ranked.iter().all(|own| own.address != *address) {
                let reason = ip(address).map_or(AddressReason::Home, |own| self.judge_own(own));
                ranked.push(OwnAddress { address: without_peer(address), reason });
            }
        }
        ranked.sort_by_key(|own| (own.reason, is_v6(&own.address)));
        ranked
    }

    /// Lists the addresses that a user may pass on.
    pub fn list_usable(&self) -> Vec<OwnAddress> {
        let mut usable = self.list_working();
        usable.retain(|own| !self.hides_home() || self.may_tell(&own.address));
        usable
    }

    /// Lists the addresses that work somewhere. Short-lived ones and those of containers count only if there is no other.
    fn list_working(&self) -> Vec<OwnAddress> {
        let mut working = self.rank_by_reach();
        let has_better = working.iter().any(|own| own.reason.is_preferred());
        let worst = if has_better { AddressReason::Secondary } else { AddressReason::Container };
        working.retain(|own| own.reason <= worst || own.reason == AddressReason::Loopback);
        working
    }

    /// Lists the addresses at which others dial this node from outside. The swarm advertises them.
    pub fn list_external(&self) -> Vec<OwnAddress> {
        let mut external = self.list_reachable();
        external.retain(|own| self.may_tell(&own.address));
        external
    }

    /// Lists the addresses at which others could dial it from outside, whether or not it may tell them.
    pub(super) fn list_reachable(&self) -> Vec<OwnAddress> {
        let mut found = self.evidence.list();
        found.extend(self.list_presumed().into_iter().map(|address| (address, AddressReason::Presumed)));
        let hosts = self.choose_external_hosts(found.iter().filter_map(|(address, _)| ip(address)).collect());
        found.retain(|(address, _)| ip(address).is_none_or(|host| hosts.contains(&host)));
        let announced = self.announced.iter().map(|address| (address.clone(), self.judge_announced(address)));
        let mut external = Vec::<OwnAddress>::new();
        for (address, reason) in announced.chain(found) {
            if external.iter().all(|own| own.address != address) {
                external.push(OwnAddress { address, reason });
            }
        }
        external
    }

    /// Leaves out hosts that are withheld, and IPv6 addresses that will not last.
    fn choose_external_hosts(&self, mut hosts: Vec<IpAddr>) -> Vec<IpAddr> {
        let source = self.network.choose_source(true);
        hosts.sort_by_key(|host| (!source.is_some_and(|source| share_subnet(source, *host)), *host));
        hosts.dedup();
        let is_kept = |host: &IpAddr| match self.judge_own(*host) {
            // This is the address of a router.
            _ if host.is_ipv4() && !self.listens_at(*host) => true,
            AddressReason::Temporary => !hosts.contains(&self.network.find_stable(*host)),
            reason => reason.is_preferred() || reason == AddressReason::Loopback,
        };
        let (v6, v4): (Vec<_>, Vec<_>) = hosts.iter().copied().filter(is_kept).partition(IpAddr::is_ipv6);
        v4.into_iter().chain(v6.into_iter().take(MAX_V6)).collect()
    }

    /// Lists this machine's public addresses, whether or not a firewall blocks them.
    pub fn list_public_listeners(&self) -> Vec<Multiaddr> {
        let is_public = |own: &&Multiaddr| ip(own).is_some_and(|own| self.judge_own(own) == AddressReason::Untested);
        self.listening.iter().filter(|own| is_public_endpoint(own)).filter(is_public).cloned().collect()
    }

    /// Lists the addresses that the test for a firewall uses. It ignores UDP, because many networks drop it.
    pub fn list_firewall_probes(&self) -> Vec<Multiaddr> {
        self.list_public_listeners().into_iter().filter(|own| is_tcp(own) && !is_v6(own)).collect()
    }

    /// A machine with a public IPv4 address is not behind a home router. With IPv6 alone it may be.
    fn list_presumed(&self) -> Vec<Multiaddr> {
        let public = self.list_public_listeners();
        if self.is_firewalled || public.iter().all(is_v6) { Vec::new() } else { public }
    }

    /// Returns the address to which a user should forward ports by hand.
    pub fn find_forwarding_target(&self) -> Option<IpAddr> {
        let mut private = self.listening.iter().filter_map(ip).filter(IpAddr::is_ipv4);
        let routed = self.network.find_address_behind_nat().filter(|own| self.listens_at(*own));
        routed.or_else(|| {
            private.find(|own| matches!(self.judge_own(*own), AddressReason::Home | AddressReason::Secondary))
        })
    }

    /// Whether this machine itself has the address. Otherwise it belongs to a router.
    pub fn listens_at(&self, host: IpAddr) -> bool {
        self.listening.iter().any(|own| ip(own) == Some(host))
    }

    fn judge_announced(&self, address: &Multiaddr) -> AddressReason {
        let is_seen = self.observed.iter().any(|seen| ip(seen) == ip(address));
        let differs = self.evidence.find_router_address().is_some_and(|actual| ip(address) != Some(actual));
        if is_public_endpoint(address) && !is_v6(address) && differs && !is_seen {
            AddressReason::Contradicted
        } else {
            AddressReason::Announced
        }
    }

    /// Judges an address of this machine by its interface.
    pub(super) fn judge_own(&self, own: IpAddr) -> AddressReason {
        let network = &self.network;
        let is_public = is_on_internet(own);
        match classify_ip(own).filter(|_| !is_translator(own)) {
            None => return AddressReason::Undialable,
            Some(Scope::Machine) => return AddressReason::Loopback,
            Some(_) if is_public && network.is_beside_vpn(own) => return AddressReason::BesideVpn,
            Some(_) => {}
        }
        let Some((interface, address)) = network.locate(own) else {
            return if is_public { AddressReason::Untested } else { AddressReason::Home };
        };
        let is_uplink = network.is_uplink(interface);
        let stable = network.find_stable(own);
        if interface.is_container_bridge() && !is_uplink {
            AddressReason::Container
        } else if address.is_deprecated || !interface.is_up && !is_uplink {
            AddressReason::Deprecated
        } else if stable != own && self.listens_at(stable) {
            AddressReason::Temporary
        } else if network.is_overlay(interface) && !(is_public && is_uplink && !is_benchmark_space(own)) {
            AddressReason::Overlay
        } else if is_public {
            AddressReason::Untested
        } else if is_uplink {
            AddressReason::Home
        } else {
            AddressReason::Secondary
        }
    }

    /// Returns the addresses for an audience.
    ///
    /// A node that needs a relay, or whose public addresses are blocked, tells members no private address. They would take it for a
    /// public node.
    pub(crate) fn tell(&self, audience: Audience) -> Vec<Multiaddr> {
        let advertised = self.advertised.iter().map(without_peer);
        let (circuits, mut told): (Vec<_>, Vec<_>) = advertised.partition(is_circuit);
        let is_public = |address: &Multiaddr| classify(address) == Some(Scope::Internet);
        let is_in_mesh = |circuit: &Multiaddr| ip(circuit).is_some_and(|relay| self.network.is_in_mesh(relay));
        let (mesh_circuits, circuits): (Vec<_>, Vec<_>) = circuits.into_iter().partition(is_in_mesh);
        let is_blocked = self.list_public_listeners().iter().any(|own| self.withdrawn.contains(own));
        if audience == Audience::Circuit || circuits.is_empty() && !is_blocked && !told.iter().any(is_public) {
            let is_advertised = |own: &Multiaddr| self.advertised.iter().any(|other| without_peer(other) == *own);
            let is_allowed = |own: &Multiaddr| is_advertised(own) || self.may_tell(own);
            // Nodes on one server have seen none of its addresses, and need loopback. A hidden home names no substitute.
            told = if self.hides_home() { self.list_direct() } else { self.select_direct(is_allowed) };
            told.retain(|own| !self.withdrawn.contains(own) && is_allowed(own));
            if audience == Audience::Members {
                let at = told.len().min(MAX_LISTED - 2);
                told.splice(at..at, mesh_circuits);
            }
        } else {
            told.retain(is_public);
            told.sort_by_key(|address| (is_v6(address), !is_tcp(address)));
            told = spread(told, |address| (is_v6(address), is_tcp(address)));
            if !told.is_empty() {
                let at = told.len().min(MAX_LISTED - 2);
                told.splice(at..at, self.list_for_neighbours());
            }
            // A relay must stand in the member list, because a forwarded port may be blocked.
            let unlisted = told.split_off(told.len().min(MAX_LISTED - 1));
            told.extend(circuits.into_iter().chain(mesh_circuits).chain(unlisted));
        }
        told.truncate(MAX_TOLD);
        told
    }

    /// Lists the private addresses at which peers have connected. Those peers may not reach the public ones.
    fn list_for_neighbours(&self) -> Vec<Multiaddr> {
        let has_neighbour = |own: IpAddr| self.neighbours.iter().any(|peer| self.network.is_near(own, *peer));
        let mut private = self.list_usable();
        private.retain(|own| matches!(own.reason, AddressReason::Home | AddressReason::Overlay));
        private.retain(|own| is_tcp(&own.address) && ip(&own.address).is_some_and(has_neighbour));
        private.dedup_by_key(|own| own.reason);
        // A mesh has more members than a home.
        private.into_iter().rev().map(|own| own.address).collect()
    }

    /// Lists the addresses that need no relay, one of each kind first. Loopback counts only if there is no other.
    pub(super) fn list_direct(&self) -> Vec<Multiaddr> {
        self.select_direct(|_| true)
    }

    /// Does the same among those that `is_allowed` accepts.
    fn select_direct(&self, is_allowed: impl Fn(&Multiaddr) -> bool) -> Vec<Multiaddr> {
        let advertised = self.advertised.iter().filter(|address| !is_circuit(address));
        let advertised =
            advertised.map(|address| OwnAddress { address: without_peer(address), reason: AddressReason::Announced });
        let mut direct = Vec::<OwnAddress>::new();
        for own in advertised.chain(self.list_working()) {
            if is_allowed(&own.address) && direct.iter().all(|other| other.address != own.address) {
                direct.push(own);
            }
        }
        let is_loopback = |own: &OwnAddress| own.find_scope() == Some(Scope::Machine);
        if !direct.iter().all(is_loopback) {
            direct.retain(|own| !is_loopback(own));
        }
        spread(direct, |own| (own.reason, is_v6(&own.address))).into_iter().map(|own| own.address).collect()
    }
}

/// Removes a trailing `/p2p`.
pub(super) fn without_peer(address: &Multiaddr) -> Multiaddr {
    let mut address = address.clone();
    if matches!(address.iter().last(), Some(Protocol::P2p(_))) {
        address.pop();
    }
    address
}
