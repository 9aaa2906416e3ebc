//! Learns from where this node's packets come, as others see it. Hole punching needs this for TCP and for QUIC.

use std::time::{Duration, Instant};

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use neblo_behaviour::internal::address::{is_tcp, is_v6};
use neblo_behaviour::internal::address_policy::serves_version;
use neblo_protocol::backoff::Backoff;
use rand::seq::IndexedRandom;

use super::{AddressManager, Connection};
use crate::swarm::AnySwarm;

/// Time for a relay to say where it sees this node. It takes two round trips over QUIC, and five over TCP.
pub(super) const LEARN_WITHIN: Duration = Duration::from_secs(1);
/// Pauses between the dials of a [`TcpProbe`].
const TCP_PROBE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(600) };

/// The attempts to show this node's TCP port to a relay.
#[derive(Debug)]
pub(super) struct TcpProbe {
    pub(super) next: Instant,
    dials: u32,
}

impl Connection {
    /// This node's address as a public peer sees it. Strangers could connect to this node only to lie to it.
    pub(super) fn observed_outside(&self) -> Option<&Multiaddr> {
        self.observed.as_ref().filter(|_| self.is_outbound && !self.is_circuit && self.network.is_some())
    }
}

impl AddressManager {
    /// Punches the holes that are due, once this node knows where others see it over each transport.
    pub(super) fn punch_holes(&mut self, swarm: &mut dyn AnySwarm, now: Instant) {
        if !swarm.behaviour().dcutr.inner.needs_addresses(now) {
            self.learns_since = None;
            return;
        }
        let unknown: Vec<_> =
            [true, false].into_iter().filter(|over_tcp| self.facts.lacks_observation(*over_tcp)).collect();
        let is_first = self.learns_since.is_none();
        let since = *self.learns_since.get_or_insert(now);
        if is_first {
            let asked = unknown.iter().filter(|over_tcp| self.ask_relay(swarm, **over_tcp)).count();
            if asked > 0 {
                return;
            }
        } else if !unknown.is_empty() && now < since + LEARN_WITHIN {
            return;
        }
        self.learns_since = None;
        let candidates = self.facts.choose_punched();
        swarm.behaviour_mut().dcutr.inner.punch(&candidates, now);
    }

    /// A confirmed UDP port counts only beside a TCP port. AutoNAT tests that only once a peer has seen this node over TCP.
    pub(super) fn schedule_tcp_probe(&mut self, confirmed: &Multiaddr, now: Instant) {
        if !is_tcp(confirmed) && !is_v6(confirmed) {
            self.tcp_probe.get_or_insert(TcpProbe { next: now, dials: 0 });
        }
    }

    /// Dials relays over TCP, with growing pauses, until one has said where it sees this node.
    pub(super) fn probe_tcp(&mut self, swarm: &mut dyn AnySwarm, now: Instant) {
        if self.take_due_tcp_probe(now) {
            self.ask_relay(swarm, true);
        }
    }

    /// Returns whether a dial is due, and schedules the next one in case it fails.
    fn take_due_tcp_probe(&mut self, now: Instant) -> bool {
        let Some(probe) = self.tcp_probe.take_if(|probe| now >= probe.next) else { return false };
        if !self.facts.lacks_observation(true) {
            return false;
        }
        let next = now + TCP_PROBE.after(probe.dials);
        self.tcp_probe = Some(TcpProbe { next, dials: probe.dials.saturating_add(1) });
        true
    }

    /// Opens another connection to a relay, over TCP or QUIC. The relay then says where it sees this node.
    pub(super) fn ask_relay(&self, swarm: &mut dyn AnySwarm, over_tcp: bool) -> bool {
        let relays =
            self.list_dialable().into_iter().filter(|relay| is_tcp(relay) == over_tcp && serves_version(relay, false));
        let relays: Vec<_> = relays.collect();
        let Some(mut relay) = relays.choose(&mut rand::rng()).cloned() else { return false };
        let Some(Protocol::P2p(peer)) = relay.pop() else { return false };
        let dial = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(vec![relay]);
        swarm.dial(dial.build()).is_ok()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use libp2p::{PeerId, swarm::ConnectionId};

    use neblo_behaviour::Clock;

    use super::*;
    use neblo_behaviour::internal::address::prefix;

    /// Adds a connection that this node has dialled. The peer sees it at `observed`.
    pub(in super::super) fn connect(reach: &mut AddressManager, id: usize, observed: &str) {
        let connection = Connection {
            peer: PeerId::random(),
            is_circuit: false,
            is_limited_relay: false,
            is_outbound: true,
            uses_listen_port: true,
            remote: None,
            mesh_address: None,
            is_identified: true,
            network: prefix(&"/ip4/198.51.100.7/tcp/1".parse().unwrap()),
            observed: Some(observed.parse().unwrap()),
            since: Clock::system().now(),
        };
        reach.connections.insert(ConnectionId::new_unchecked(id), connection);
        reach.read_connections();
    }

    #[test]
    fn a_confirmed_udp_port_causes_dials_until_a_peer_has_seen_the_tcp_port() {
        let mut reach = super::super::tests::listen_on(&["/ip4/192.168.1.7/tcp/1", "/ip4/192.168.1.7/udp/2/quic-v1"]);
        let start = Clock::system().now();
        reach.schedule_tcp_probe(&"/ip6/2001:db8::7/udp/2/quic-v1".parse().unwrap(), start);
        assert!(!reach.take_due_tcp_probe(start));
        reach.schedule_tcp_probe(&"/ip4/203.0.113.7/udp/2/quic-v1".parse().unwrap(), start);
        let dials = (0..20).filter(|second| reach.take_due_tcp_probe(start + Duration::from_secs(*second)));
        assert_eq!(Vec::from_iter(dials), [0, 2, 6, 14]);
        connect(&mut reach, 1, "/ip4/203.0.113.7/tcp/1");
        assert!(!reach.take_due_tcp_probe(start + TCP_PROBE.longest));
        assert!(reach.tcp_probe.is_none());
    }

    #[test]
    fn a_node_names_its_addresses_over_both_transports() {
        let listening = ["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.7/tcp/1", "/ip4/192.168.1.7/udp/2/quic-v1"];
        let mut reach = super::super::tests::listen_on(&listening);
        assert!(reach.facts.lacks_observation(true) && reach.facts.lacks_observation(false));
        connect(&mut reach, 1, "/ip4/203.0.113.7/tcp/1");
        assert!(!reach.facts.lacks_observation(true) && reach.facts.lacks_observation(false));
        connect(&mut reach, 2, "/ip4/203.0.113.7/udp/777/quic-v1");
        assert!(!reach.facts.lacks_observation(false));
        let candidates: Vec<_> = reach.facts.choose_punched().iter().map(ToString::to_string).collect();
        let udp = ["/ip4/203.0.113.7/udp/777/quic-v1", "/ip4/203.0.113.7/udp/2/quic-v1"];
        assert_eq!(candidates, [udp[0], "/ip4/203.0.113.7/tcp/1", udp[1]]);
        // A router that changes ports shows each relay another one.
        (3..99).for_each(|port| connect(&mut reach, port, &format!("/ip4/203.0.113.7/udp/{port}/quic-v1")));
        assert_eq!(reach.facts.choose_punched().len(), 8);
    }
}
