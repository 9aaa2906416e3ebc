//! Chooses addresses for short lists: codes, messages, and what a node remembers of a friend.

use libp2p_core::{Multiaddr, multiaddr::Protocol};

use super::facts::Facts;
use super::reason::{AddressReason, OwnAddress};
use super::scope::{Scope, classify, is_named, serves_version, share_subnet};
use crate::swarm::address::{ip, is_circuit, is_tcp, port};

/// Ports below this belong to well-known services.
const FIRST_USER_PORT: u16 = 1024;

/// Moves one item of each kind before any second one, and keeps their order otherwise.
pub(super) fn spread<T, K: PartialEq>(items: Vec<T>, find_kind: impl Fn(&T) -> K) -> Vec<T> {
    let kinds: Vec<_> = items.iter().map(find_kind).collect();
    let rounds = kinds.iter().enumerate().map(|(at, kind)| kinds[..at].iter().filter(|other| *other == kind).count());
    let mut items: Vec<_> = rounds.zip(items).collect();
    items.sort_by_key(|(round, _)| *round);
    items.into_iter().map(|(_, item)| item).collect()
}

/// Addresses of one kind work for the same people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Kind {
    scope: Option<Scope>,
    serves_v4: bool,
    is_named: bool,
    is_circuit: bool,
    /// Some networks let out only the ports of the web.
    has_web_port: bool,
}

impl Kind {
    fn of(address: &Multiaddr) -> Self {
        Self {
            scope: classify(address),
            serves_v4: serves_version(address, false),
            is_named: is_named(address),
            is_circuit: is_circuit(address),
            has_web_port: matches!(port(address), Some(Protocol::Tcp(80 | 443))),
        }
    }
}

/// TCP passes more firewalls than UDP, and the web's ports pass most. A host name survives a move.
fn rank_for_code(address: &Multiaddr) -> impl Ord + use<> {
    let kind = Kind::of(address);
    (matches!(port(address), Some(Protocol::Udp(_))), !kind.is_named, !kind.has_web_port)
}

/// Chooses the addresses under which a code names another peer, the best first. Returns from where they work.
pub fn choose_for_code(known: &[Multiaddr]) -> Option<(Scope, Vec<Multiaddr>)> {
    let direct = known.iter().filter(|address| !is_circuit(address));
    let scope = direct.clone().filter_map(classify).max()?;
    let mut chosen = Vec::new();
    for address in direct.filter(|address| classify(address) == Some(scope)) {
        let address: Multiaddr = address.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect();
        if !chosen.contains(&address) {
            chosen.push(address);
        }
    }
    chosen.sort_by_key(rank_for_code);
    Some((scope, spread(chosen, Kind::of)))
}

impl Facts {
    /// Lists those addresses of this node that work from farthest away.
    pub fn list_ways_in(&self) -> Vec<Multiaddr> {
        let mut usable = self.list_usable();
        let farthest = usable.iter().filter_map(OwnAddress::find_scope).max();
        usable.retain(|own| farthest.is_some() && own.find_scope() == farthest);
        // Friends know such an address, but it no longer leads here.
        usable.retain(|own| own.reason != AddressReason::Contradicted);
        usable.into_iter().map(|own| own.address).collect()
    }

    /// Chooses the addresses under which a code names this node: one of each kind, and others to fill `room`.
    ///
    /// Others have reached the node at the `earlier` addresses. They count while it knows no better ones.
    pub fn choose_own_for_code(&self, earlier: &[Multiaddr], room: usize) -> Option<(Scope, Vec<Multiaddr>)> {
        let mut usable = self.list_usable();
        let network = &self.network;
        let may_answer_there = network.find_vpn().is_none() && network.bound_interface.is_none() && !network.needs_vpn;
        if self.hides_home() {
            usable.retain(|own| own.reason != AddressReason::Loopback);
        } else if may_answer_there && self.list_reachable().is_empty() {
            let earlier = earlier.iter().cloned();
            usable.extend(earlier.map(|address| OwnAddress { address, reason: AddressReason::Tested }));
        }
        usable.sort_by_key(|own| rank_for_code(&own.address));
        let scope = usable.iter().filter_map(OwnAddress::find_scope).max()?;
        let (mut chosen, nearer): (Vec<_>, Vec<_>) =
            usable.into_iter().partition(|own| own.find_scope() == Some(scope));
        let find_kind = |own: &OwnAddress| (own.reason, Kind::of(&own.address));
        chosen = spread(chosen, find_kind);
        // Many routers let nobody at home dial the port that they forward.
        let home = nearer.into_iter().find(|own| own.reason == AddressReason::Home && is_tcp(&own.address));
        if let Some(home) = home.filter(|_| self.list_firewall_probes().is_empty()) {
            chosen.insert(1, home);
        }
        let is_first = |at: &usize| chosen[..*at].iter().all(|other| find_kind(other) != find_kind(&chosen[*at]));
        let kinds = (0..chosen.len()).take_while(is_first).count();
        Some((scope, chosen.into_iter().take(kinds.max(room)).map(|own| own.address).collect()))
    }
}

/// Chooses one address of each friend for a text on paper. A host name lasts longest, and IPv6 would take a whole line.
pub fn choose_for_recovery(friends: impl Iterator<Item = Vec<Multiaddr>>) -> Vec<Multiaddr> {
    let rank = |address: &Multiaddr| (!is_named(address), address.len());
    let mut chosen: Vec<_> = friends.filter_map(|addresses| addresses.into_iter().min_by_key(rank)).collect();
    chosen.sort_by_key(rank);
    chosen
}

/// Returns the index of the address to forget, if a friend has too many. They are ordered by age, the oldest first.
pub fn choose_forgotten(known: &[Multiaddr]) -> usize {
    let rank = |at: &usize| {
        let address = &known[*at];
        let kind = Kind::of(address);
        let mut newer = known[at + 1..].iter();
        let is_replaced = newer.any(|newer| Kind::of(newer) == kind && is_tcp(newer) == is_tcp(address));
        (!is_replaced, kind.is_named && !kind.is_circuit, is_tcp(address), !kind.is_circuit, kind.scope)
    };
    (0..known.len()).min_by_key(rank).unwrap_or_default()
}

/// Returns the outside port that a node asks for if its own is taken.
///
/// A router keeps a port for a machine's former address until the lease ends, and lets no other address free it. Friends can derive
/// the spare port, so they need no message. Each of the two ports is the other's spare.
pub fn choose_spare_port(port: u16) -> Option<u16> {
    (port >= FIRST_USER_PORT).then_some(port ^ 1)
}

/// Returns the address with its spare port, if a router may forward it.
pub fn with_spare_port(address: &Multiaddr) -> Option<Multiaddr> {
    // No router changes the ports of IPv6.
    let may_be_mapped =
        classify(address) == Some(Scope::Internet) && serves_version(address, false) && !is_circuit(address);
    address.replace(1, |part| match part {
        Protocol::Tcp(port) if may_be_mapped => choose_spare_port(*port).map(Protocol::Tcp),
        _ => None,
    })
}

/// Returns whether a connected relay lets friends in who have lost this node. `own` are this node's former and present addresses.
///
/// A relay in the same home has moved too. One with IPv6 alone leaves out those who have come over IPv4.
pub fn is_other_way_in(relay: &Multiaddr, own: &[Multiaddr]) -> bool {
    let is_same_home = |own: &Multiaddr| match ip(own).zip(ip(relay)) {
        Some((own, relay)) if own.is_ipv6() => share_subnet(own, relay),
        _ => own.iter().next() == relay.iter().next(),
    };
    let needs_v4 = own.iter().any(|own| serves_version(own, false));
    !own.iter().any(is_same_home) && (!needs_v4 || serves_version(relay, false))
}

/// Returns whether friends who know the addresses `before` cannot reach a node that has those of `now`.
pub fn has_moved(before: &[Multiaddr], now: &[Multiaddr]) -> bool {
    let serves_v4 = |address: &Multiaddr| serves_version(address, false);
    let find_scope = |addresses: &[Multiaddr]| addresses.iter().filter_map(classify).max();
    // Many friends have no IPv6.
    let needs_v4 = before.iter().any(serves_v4) && now.iter().any(serves_v4);
    let still_works = |address: &Multiaddr| now.contains(address) && (!needs_v4 || serves_v4(address));
    let mut tried = before.iter().cloned().chain(before.iter().filter_map(with_spare_port));
    !now.is_empty() && find_scope(before) == find_scope(now) && !tried.any(|address| still_works(&address))
}
