//! Collects the public addresses at which peers know this node. It may tell only those, and those that its user has given out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::internal::address::{ip, is_tcp};
use neblo_behaviour::internal::address_policy::{is_public_endpoint, serves_version};

use super::AddressManager;
use crate::swarm::AnySwarm;

/// Most connected relays that the node asks over one IP version. That version may be broken on the way.
const MAX_ASKED: usize = 2;
/// Most addresses to take from one housemate.
const MAX_STATED: usize = 4;

/// The reports of one peer. Each array has an entry for IPv4, and one for IPv6.
#[derive(Debug, Default)]
struct PeerReport {
    /// On connections that this node has dialled.
    outbound: [Option<IpAddr>; 2],
    /// On connections that the peer has dialled.
    inbound: [Option<IpAddr>; 2],
    /// Its own public addresses, if it is in the same home.
    stated: Vec<IpAddr>,
    is_asked: [bool; 2],
}

/// The reports of the peers that are connected directly.
#[derive(Debug, Default)]
pub(super) struct Reports {
    by_peer: BTreeMap<PeerId, PeerReport>,
    /// Whether the router's address has changed since the last report over IPv4. A QUIC connection survives that.
    is_doubted: bool,
}

fn find_public_host(address: &Multiaddr) -> Option<IpAddr> {
    ip(address).filter(|_| is_public_endpoint(address))
}

impl Reports {
    /// Records where a peer on the internet sees this node on a new connection.
    pub(super) fn record_observed(&mut self, peer: PeerId, observed: &Multiaddr, is_outbound: bool) {
        let Some(host) = find_public_host(observed) else { return };
        let report = self.by_peer.entry(peer).or_default();
        let hosts = if is_outbound { &mut report.outbound } else { &mut report.inbound };
        hosts[usize::from(host.is_ipv6())] = Some(host);
        self.is_doubted &= !is_outbound || host.is_ipv6();
    }

    pub(super) fn record_housemate(&mut self, peer: PeerId, stated: &[Multiaddr]) {
        self.by_peer.entry(peer).or_default().stated =
            stated.iter().filter_map(find_public_host).take(MAX_STATED).collect();
    }

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.by_peer.remove(peer);
    }

    /// Lets the node ask for new reports, because its addresses may have changed.
    pub(super) fn doubt(&mut self) {
        self.is_doubted = true;
        self.by_peer.values_mut().for_each(|report| report.is_asked = [false; 2]);
    }

    fn list_outbound(&self) -> Vec<IpAddr> {
        BTreeSet::from_iter(self.by_peer.values().flat_map(|report| report.outbound).flatten()).into_iter().collect()
    }

    fn list_known_to(&self, is_member: impl Fn(PeerId) -> bool) -> Vec<IpAddr> {
        let mut hosts = BTreeSet::new();
        for (_, report) in self.by_peer.iter().filter(|(peer, _)| is_member(**peer)) {
            hosts.extend(report.inbound.iter().flatten().chain(&report.stated));
        }
        hosts.into_iter().collect()
    }

    /// Chooses one of the `relays` to ask over an IP version, and counts it as asked.
    fn choose_relay(&mut self, mut relays: Vec<Multiaddr>, is_v6: bool) -> Option<(PeerId, Multiaddr)> {
        let version = usize::from(is_v6);
        if self.by_peer.values().filter(|report| report.is_asked[version]).count() >= MAX_ASKED {
            return None;
        }
        relays.retain(|relay| serves_version(relay, is_v6));
        // A name may lead to both versions, and some networks drop UDP.
        relays.sort_by_key(|relay| (serves_version(relay, !is_v6), !is_tcp(relay)));
        relays.into_iter().find_map(|mut relay| {
            let Some(Protocol::P2p(peer)) = relay.pop() else { return None };
            let was_asked = std::mem::replace(&mut self.by_peer.entry(peer).or_default().is_asked[version], true);
            (!was_asked).then_some((peer, relay))
        })
    }
}

impl AddressManager {
    /// Puts the reports into the facts.
    pub(super) fn read_reports(&mut self, swarm: &dyn AnySwarm) {
        let Some(disclosure) = &mut self.facts.disclosure else { return };
        let node = swarm.behaviour().neblo.node();
        disclosure.reported = self.reports.list_outbound();
        disclosure.known_to_members.clear();
        if disclosure.reported.is_empty() {
            let is_member = |peer| self.relay_clients.is_member(&peer) && node.admits(peer);
            disclosure.known_to_members = self.reports.list_known_to(is_member);
        }
    }

    /// Dials relays over each IP version for which the node lacks a report. Its first connection has used only one of them.
    pub(super) fn ask_for_reports(&mut self, swarm: &mut dyn AnySwarm) {
        for is_v6 in [false, true] {
            let is_doubted = !is_v6 && self.reports.is_doubted && !self.facts.hides_home();
            if !is_doubted && !self.plan.lacks_report[usize::from(is_v6)] {
                continue;
            }
            let relays = self.list_dialable();
            while let Some((peer, address)) = self.reports.choose_relay(relays.clone(), is_v6) {
                let dial = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(vec![address]);
                if let Err(error) = swarm.dial(dial.allocate_new_port().build()) {
                    tracing::debug!(target: "neblo", %error, "cannot ask a relay where it sees this node");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(address: &str) -> Multiaddr {
        address.parse().unwrap()
    }

    #[test]
    fn only_a_peer_that_this_node_has_dialled_reports_and_only_while_it_is_connected() {
        let (mut reports, [dialled, member, stranger]) = (Reports::default(), [(); 3].map(|()| PeerId::random()));
        reports.record_observed(dialled, &parse("/ip4/203.0.113.1/tcp/1"), true);
        reports.record_observed(dialled, &parse("/ip4/192.168.1.1/tcp/1"), true);
        reports.record_observed(member, &parse("/ip4/203.0.113.2/tcp/1"), false);
        reports.record_observed(stranger, &parse("/ip4/203.0.113.3/tcp/1"), false);
        assert_eq!(reports.list_outbound(), [IpAddr::from([203, 0, 113, 1])]);
        assert_eq!(reports.list_known_to(|peer| peer == member), [IpAddr::from([203, 0, 113, 2])]);
        reports.remove(&dialled);
        assert!(reports.list_outbound().is_empty());
    }

    #[test]
    fn a_broken_ip_version_is_tried_at_two_relays_until_something_changes() {
        let mut reports = Reports::default();
        let relays =
            Vec::from_iter((1..5).map(|host| parse(&format!("/ip6/2001:db8::{host}/tcp/1/p2p/{}", PeerId::random()))));
        for _ in 0..2 {
            assert_eq!(reports.choose_relay(relays.clone(), false), None);
            assert_eq!(std::iter::from_fn(|| reports.choose_relay(relays.clone(), true)).count(), MAX_ASKED);
            reports.doubt();
        }
    }
}
