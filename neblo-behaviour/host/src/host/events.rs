//! Records the events of the swarm for other tasks.

use libp2p::{core::ConnectedPoint, identify, mdns, multiaddr::Protocol, swarm::SwarmEvent};
use neblo_behaviour::internal::address::is_circuit;
use neblo_behaviour::internal::address_policy::{Scope, classify};
use neblo_behaviour::swarm::Event;

use super::state::{Peer, Shared, SwarmState};
use crate::behaviour::BehaviourEvent;
use crate::error::{DialFailure, list_failures};

/// Most remembered nodes on the home network.
const MAX_NEIGHBOURS: usize = 64;
/// Most remembered ends of connections there. The oldest makes way.
const MAX_PRIVATE_ENDS: usize = 16;

/// Records one event.
pub(super) fn record_event(shared: &Shared, event: SwarmEvent<BehaviourEvent>) {
    let mut state = shared.lock();
    match event {
        SwarmEvent::Behaviour(BehaviourEvent::Mdns(mdns::Event::Discovered(found))) => {
            let room = MAX_NEIGHBOURS.saturating_sub(state.neighbours.len());
            state
                .neighbours
                .extend(found.into_iter().filter_map(|(peer, address)| address.with_p2p(peer).ok()).take(room));
        }
        SwarmEvent::Behaviour(BehaviourEvent::Mdns(mdns::Event::Expired(gone))) => {
            for address in gone.into_iter().filter_map(|(peer, address)| address.with_p2p(peer).ok()) {
                state.neighbours.remove(&address);
            }
        }
        SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, num_established, .. } => {
            state.dial_failures.remove(&peer_id);
            if !state.meets {
                state.connected_at = Some(shared.clock.now());
            }
            let is_relayed = endpoint.is_relayed();
            let (address, is_outbound) = match endpoint {
                ConnectedPoint::Dialer { address, .. } => (address, true),
                ConnectedPoint::Listener { send_back_addr, .. } => (send_back_addr, false),
            };
            if state.anonymous_addresses.contains(&address) {
                state.introduce(address.clone().with(Protocol::P2p(peer_id)));
            }
            if !is_relayed
                && classify(&address) == Some(Scope::Private)
                && let Ok(end) = address.clone().with_p2p(peer_id)
                && !state.private_ends.contains(&end)
            {
                state.private_ends.truncate(MAX_PRIVATE_ENDS - 1);
                state.private_ends.push_front(end);
            }
            if state.redials.remove(&connection_id).is_some() {
                state.reunions = state.reunions.wrapping_add(1);
                state.reunited.extend(address.clone().with_p2p(peer_id).map(|address| (peer_id, address)));
            }
            let known = state.peers.entry(peer_id);
            let connected = known.or_insert_with(|| Peer {
                id: peer_id,
                address: address.clone(),
                is_outbound,
                is_relayed,
                connections: 0,
                since: shared.clock.now(),
                network: None,
            });
            connected.connections = num_established.get();
            if connected.is_relayed && !is_relayed {
                (connected.address, connected.is_outbound, connected.is_relayed) = (address, is_outbound, false);
            }
        }
        SwarmEvent::ConnectionClosed { peer_id, num_established, .. } => match num_established {
            0 => {
                state.peers.remove(&peer_id);
            }
            left => {
                if let Some(connected) = state.peers.get_mut(&peer_id) {
                    connected.connections = left;
                }
            }
        },
        SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), error, connection_id } => {
            let guesses = state.redials.remove(&connection_id).unwrap_or_default();
            tracing::debug!(target: "neblo", %peer, %error, "dial failed");
            // Kept to tell the user why a bootstrap peer does not answer. At most 64 peers, because many dials fail.
            if state.dial_failures.len() < 64
                || state.dial_failures.contains_key(&peer)
                || state.networks.contains_key(&peer)
            {
                let mut failures = list_failures(error);
                failures.retain(|failure| failure.address.as_ref().is_none_or(|address| !guesses.contains(address)));
                replace_failures(state.dial_failures.entry(peer).or_default(), failures);
            }
        }
        SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received { peer_id, info, .. })) => {
            let hash = info.protocols.iter().find_map(|name| read_network_hash(name.as_ref())).map(str::to_owned);
            if hash.is_some() {
                state.connected_at = Some(shared.clock.now());
            }
            if let Some(connected) = state.peers.get_mut(&peer_id) {
                connected.network.clone_from(&hash);
            }
            state.networks.entry(peer_id).and_modify(|known| *known = hash);
        }
        SwarmEvent::Behaviour(BehaviourEvent::Neblo(event)) => {
            record_protocol_event(shared, &mut state, event);
        }
        _ => {}
    }
}

/// Keeps the failures at a peer's own addresses if only its relays were dialled. Those say more about the cause.
fn replace_failures(kept: &mut Vec<DialFailure>, latest: Vec<DialFailure>) {
    let is_relayed = |failure: &DialFailure| failure.address.as_ref().is_some_and(is_circuit);
    let has_only_relays = latest.iter().all(is_relayed);
    kept.retain(|failure| has_only_relays && !is_relayed(failure));
    kept.extend(latest);
}

/// Reads the hash of a network from the name of a protocol.
fn read_network_hash(protocol: &str) -> Option<&str> {
    protocol.strip_prefix("/neblo/1/")?.strip_suffix("/data").filter(|hash| hash.len() == 16)
}

fn record_protocol_event(shared: &Shared, state: &mut SwarmState, event: Event) {
    match event {
        Event::PathLost(_) => state.paths_lost = state.paths_lost.saturating_add(1),
        Event::FasterPaths => std::mem::take(&mut state.faster_paths).cancel(),
        Event::Twin => state.twin_reported = Some(shared.clock.now()),
        Event::FirstRelays(relays) => shared.save(|saved| saved.first_relays = relays),
        Event::CircleMemory(memory) => shared.save(|saved| saved.circle = memory),
        Event::Known { peer, addresses } => shared.save(|saved| {
            addresses.into_iter().filter_map(|it| it.with_p2p(peer).ok()).for_each(|it| saved.add_peer(it));
        }),
        _ => {}
    }
}
