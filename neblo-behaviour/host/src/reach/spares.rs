//! Closes the connections that better ones have replaced, once nothing uses them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use libp2p::swarm::ConnectionId;

use super::{AddressManager, Connection};
use crate::swarm::AnySwarm;

/// Time for both sides to move their frames from a circuit to a new direct connection.
const CIRCUIT_KEPT: Duration = Duration::from_secs(15);
/// The same at a public relay, which allows a node only 16 circuits. Frames move within 5 s.
const LIMITED_KEPT: Duration = Duration::from_secs(6);
/// Time for which a crowded node keeps a peer's second connection. The peer needs it only to learn where others see it.
const SECOND_KEPT: Duration = Duration::from_secs(3);

/// A connection whose peer has a better one.
pub(super) struct Spare {
    pub(super) id: ConnectionId,
    peer: PeerId,
    pub(super) kept_until: Instant,
}

impl AddressManager {
    pub(super) fn close_spares(&self, swarm: &mut dyn AnySwarm, now: Instant) {
        for spare in self.list_spares() {
            if now >= spare.kept_until && !swarm.behaviour().neblo.uses(&spare.peer, spare.id) {
                swarm.close_connection(spare.id);
            }
        }
    }

    pub(super) fn list_spares(&self) -> Vec<Spare> {
        let mut by_age: Vec<_> = self.connections.iter().map(|(id, connection)| (*id, connection)).collect();
        by_age.sort_by_key(|(_, connection)| connection.since);
        let mut spares = list_replaced_circuits(&by_age);
        // Second connections would keep other homes out for minutes.
        let inbound = self.connections.values().filter(|connection| !connection.is_outbound);
        if inbound.count() >= self.max_reservations {
            spares.extend(list_second_connections(&by_age));
        }
        spares
    }
}

fn list_replaced_circuits(by_age: &[(ConnectionId, &Connection)]) -> Vec<Spare> {
    if by_age.iter().all(|(_, connection)| !connection.is_circuit) {
        return Vec::new();
    }
    let mut direct_since = BTreeMap::new();
    let mut unlimited_since = BTreeMap::new();
    for (_, connection) in by_age {
        if !connection.is_circuit {
            direct_since.entry(connection.peer).or_insert(connection.since);
        }
        if !connection.is_limited_relay {
            unlimited_since.entry(connection.peer).or_insert(connection.since);
        }
    }
    let circuits = by_age.iter().filter(|(_, connection)| connection.is_circuit);
    let replaced = circuits.filter_map(|(id, circuit)| {
        let kept_until = if circuit.is_limited_relay {
            *unlimited_since.get(&circuit.peer)? + LIMITED_KEPT
        } else {
            *direct_since.get(&circuit.peer)? + CIRCUIT_KEPT
        };
        Some(Spare { id: *id, peer: circuit.peer, kept_until })
    });
    replaced.collect()
}

/// Lists the incoming direct connections that are not their peer's oldest. Its reservation belongs to that one.
fn list_second_connections(by_age: &[(ConnectionId, &Connection)]) -> Vec<Spare> {
    let mut seen = BTreeSet::new();
    let mut spares = Vec::new();
    for (id, connection) in by_age.iter().filter(|(_, connection)| !connection.is_circuit) {
        if !seen.insert(connection.peer) && !connection.is_outbound {
            spares.push(Spare { id: *id, peer: connection.peer, kept_until: connection.since + SECOND_KEPT });
        }
    }
    spares
}
