//! Tells the host's task what to wait for besides the swarm's events: deadlines, states of connections, and news of the network.

use std::collections::BTreeSet;
use std::time::Instant;

use libp2p::PeerId;
use libp2p::swarm::ConnectionId;
use neblo_behaviour::Behaviour;
use tokio::sync::watch;

use super::AddressManager;
use super::observed::LEARN_WITHIN;
use crate::network_monitor::NetworkMonitor;
use crate::router::{Answers, Router};
use crate::swarm::AnySwarm;

/// A connection on whose state a decision waits.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WatchedConnection {
    id: ConnectionId,
    peer: PeerId,
    is_used: bool,
    is_closing: bool,
    is_admitted: bool,
}

impl WatchedConnection {
    fn read(neblo: &Behaviour, id: ConnectionId, peer: PeerId) -> Self {
        Self {
            id,
            peer,
            is_used: neblo.uses(&peer, id),
            is_closing: neblo.is_closing(id),
            is_admitted: neblo.node().admits(peer),
        }
    }
}

/// Changes of the machine's network, and of the router's answers.
pub(crate) struct News {
    monitor: NetworkMonitor,
    answers: Option<watch::Receiver<Answers>>,
}

impl News {
    pub(crate) async fn wait(&mut self) {
        let Some(answers) = &mut self.answers else { return std::future::pending().await };
        tokio::select! {
            true = self.monitor.wait_for_change() => {}
            Ok(()) = answers.changed() => {}
            else => std::future::pending().await,
        }
    }
}

impl AddressManager {
    pub(crate) fn watch_news(&self) -> News {
        News { monitor: self.monitor.clone(), answers: self.router.as_ref().map(Router::watch_answers) }
    }

    /// Returns the first time after `now` at which `maintain` has something to do.
    pub(crate) fn find_next_deadline(&self, swarm: &dyn AnySwarm, now: Instant) -> Option<Instant> {
        let mut deadlines = Vec::from_iter(self.list_spares().iter().map(|spare| spare.kept_until));
        deadlines.extend(self.reservations.list_deadlines());
        deadlines.extend(self.mesh_reservations.list_deadlines());
        deadlines.extend(self.meeting.iter().flat_map(|meeting| meeting.list_deadlines(now)));
        deadlines.extend(self.bridges.list_deadlines());
        deadlines.extend(self.relay_clients.list_deadlines());
        deadlines.extend(self.callers.list_deadlines());
        deadlines.extend(self.firewall.next_test());
        deadlines.extend(self.learns_since.map(|since| since + LEARN_WITHIN));
        deadlines.extend(self.tcp_probe.as_ref().map(|probe| probe.next));
        deadlines.extend(swarm.behaviour().dcutr.inner.list_deadlines());
        deadlines.into_iter().filter(|deadline| *deadline > now).min()
    }

    /// Records the states of spare connections, and of those to relays, to members without a pass, and to friends at public relays.
    pub(super) fn watch_connections(&mut self, neblo: &Behaviour) {
        let spares: BTreeSet<_> = self.list_spares().iter().map(|spare| spare.id).collect();
        let mut peers = BTreeSet::from_iter(self.reservations.list_relays());
        for connection in self.connections.values() {
            let lacks_pass = self.relay_clients.is_member(&connection.peer) && !neblo.node().admits(connection.peer);
            if lacks_pass || connection.is_limited_relay {
                peers.insert(connection.peer);
            }
        }
        let all = self.connections.iter();
        let watched = all.filter(|(id, connection)| spares.contains(id) || peers.contains(&connection.peer));
        self.watched = watched.map(|(id, connection)| WatchedConnection::read(neblo, *id, connection.peer)).collect();
    }

    /// Returns whether one of those states has changed since.
    pub(crate) fn has_watched_change(&self, neblo: &Behaviour) -> bool {
        self.watched.iter().any(|watched| *watched != WatchedConnection::read(neblo, watched.id, watched.peer))
    }
}
