//! Records the events of the swarm for other tasks.

use std::time::Instant;

use libp2p::{
    TransportError,
    core::ConnectedPoint,
    identify, mdns,
    swarm::{DialError, SwarmEvent},
};
use neblo_behaviour::swarm::Event;
use neblo_behaviour::swarm::address::is_circuit;

use super::{Connected, NO_ANSWER, Net, SwarmState};
use crate::{
    api::Direction,
    codes::address::Reach,
    node::{behaviour::BehaviourEvent, datadir::DataDir},
};

/// Most remembered nodes on the home network.
const MAX_NEIGHBOURS: usize = 64;

/// Records one event.
pub(super) fn record_event(net: &Net, data: &DataDir, event: SwarmEvent<BehaviourEvent>) {
    let mut state = net.state();
    match event {
        // A circuit address reaches only this node. Newcomers join through the relay itself, which is a member too.
        SwarmEvent::NewListenAddr { address, .. } if !state.listen.contains(&address) && !is_circuit(&address) => {
            state.listen.push(address);
        }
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
        SwarmEvent::ExpiredListenAddr { address, .. } => state.listen.retain(|it| *it != address),
        SwarmEvent::ConnectionEstablished { peer_id, endpoint, num_established, .. } => {
            state.dial_errors.remove(&peer_id);
            if !state.meets {
                state.connected_at = Some(Instant::now());
            }
            let relayed = endpoint.is_relayed();
            let (address, direction) = match endpoint {
                ConnectedPoint::Dialer { address, .. } => (address, Direction::Outbound),
                ConnectedPoint::Listener { send_back_addr, .. } => (send_back_addr, Direction::Inbound),
            };
            let known = state.peers.entry(peer_id);
            let connected = known.or_insert_with(|| Connected {
                address: address.clone(),
                direction,
                relayed,
                connections: 0,
                since: Instant::now(),
                network: None,
            });
            connected.connections = num_established.get();
            if connected.relayed && !relayed {
                (connected.address, connected.direction, connected.relayed) = (address, direction, false);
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
        SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), error, .. } => {
            tracing::debug!(target: "neblo", %peer, %error, "dial failed");
            // Kept to tell the user why a bootstrap peer does not answer. At most 64 peers, because many dials fail.
            if state.dial_errors.len() < 64
                || state.dial_errors.contains_key(&peer)
                || state.networks.contains_key(&peer)
            {
                state.dial_errors.insert(peer, explain_dial_error(&error));
            }
        }
        SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received { peer_id, info, .. })) => {
            let hash = info.protocols.iter().find_map(|name| read_network_hash(name.as_ref())).map(str::to_owned);
            if hash.is_some() {
                state.connected_at = Some(Instant::now());
            }
            if let Some(connected) = state.peers.get_mut(&peer_id) {
                connected.network.clone_from(&hash);
            }
            state.networks.entry(peer_id).and_modify(|known| *known = hash);
        }
        SwarmEvent::Behaviour(BehaviourEvent::Neblo(event)) => {
            record_protocol_event(net, data, &mut state, event);
        }
        _ => {}
    }
}

/// Reads the hash of a network from the name of a protocol.
fn read_network_hash(protocol: &str) -> Option<&str> {
    protocol.strip_prefix("/neblo/1/")?.strip_suffix("/data").filter(|hash| hash.len() == 16)
}

fn record_protocol_event(net: &Net, data: &DataDir, state: &mut SwarmState, event: Event) {
    match event {
        Event::PathLost(_) => state.paths_lost = state.paths_lost.saturating_add(1),
        Event::FasterPaths => std::mem::take(&mut state.faster_paths).cancel(),
        Event::Twin => state.twin_reported = Some(Instant::now()),
        Event::FirstRelays(relays) => data.remember(|remembered| {
            let relays = relays.iter().map(|(group, peer)| (group.to_string(), peer.to_string()));
            remembered.relays.insert(net.network.clone(), relays.collect());
        }),
        Event::CircleMemory(memory) => data.remember(|remembered| remembered.circle = hex::encode(memory).into()),
        Event::Known { peer, addresses } => {
            for address in addresses.into_iter().filter_map(|it| it.with_p2p(peer).ok()) {
                data.remember_peer(&net.network, address);
            }
        }
        _ => {}
    }
}

/// The innermost error. The outer ones tell a user nothing to act on.
pub(super) fn find_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Says in a few words why a dial failed. Of several addresses, it takes the one that works in most places.
fn explain_dial_error(error: &DialError) -> String {
    match error {
        DialError::Transport(errors) => {
            let explain = |error: &TransportError<_>| match error {
                TransportError::Other(error) => {
                    let cause = find_cause(error);
                    // Each transport has words of its own for that.
                    if cause.contains("timed out") || cause.contains("Timeout") { NO_ANSWER.to_owned() } else { cause }
                }
                TransportError::MultiaddrNotSupported(_) => "no transport for this kind of address".to_owned(),
            };
            let causes = errors.iter().map(|(address, error)| (Reach::of(address), explain(error)));
            causes.max_by_key(|(reach, cause)| (*reach, cause != NO_ANSWER)).map(|(_, cause)| cause).unwrap_or_default()
        }
        DialError::WrongPeerId { .. } => "another node answers there".to_owned(),
        error => error.to_string(),
    }
}
