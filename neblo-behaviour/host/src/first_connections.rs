//! Tells a program's behaviour when a peer's first connection has been replaced.
//!
//! Behaviours such as gossipsub greet a peer only on its first connection. But a peer that has crashed may be back before its old connection
//! has ended. Its new process would then never get the greeting, and gossipsub would never let it publish. A greeting can also be lost
//! with a first connection that closes early.

use std::collections::BTreeMap;

use libp2p::PeerId;
use libp2p::core::ConnectedPoint;
use libp2p::swarm::behaviour::ConnectionEstablished;
use libp2p::swarm::{ConnectionId, FromSwarm};

/// The open connections of each peer, the oldest first. The host's limits on connections bound them.
#[derive(Debug, Default)]
pub(crate) struct FirstConnections(BTreeMap<PeerId, Vec<(ConnectionId, ConnectedPoint)>>);

impl FirstConnections {
    /// Follows an event of the swarm. If a peer's first connection has closed, it returns an event that reports the next one as the first.
    pub(crate) fn on_swarm_event(&mut self, event: FromSwarm<'_>) -> Option<FromSwarm<'_>> {
        match event {
            FromSwarm::ConnectionEstablished(opened) => {
                self.0.entry(opened.peer_id).or_default().push((opened.connection_id, opened.endpoint.clone()));
                None
            }
            FromSwarm::ConnectionClosed(closed) => self.remove(closed.peer_id, closed.connection_id),
            _ => None,
        }
    }

    fn remove(&mut self, peer_id: PeerId, closed: ConnectionId) -> Option<FromSwarm<'_>> {
        let connections = self.0.get_mut(&peer_id)?;
        let was_first = connections.first().is_some_and(|(first, _)| *first == closed);
        connections.retain(|(id, _)| *id != closed);
        if connections.is_empty() {
            self.0.remove(&peer_id);
            return None;
        }
        if !was_first {
            return None;
        }
        let (connection_id, endpoint) = self.0.get(&peer_id)?.first()?;
        Some(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id,
            connection_id: *connection_id,
            endpoint,
            failed_addresses: &[],
            other_established: 0,
        }))
    }
}
