//! The state of a peer that is connected, being dialled, or held, and the role of each of its connections.

use std::collections::BTreeMap;
use std::sync::Arc;

use libp2p_core::multiaddr::Protocol;
use libp2p_core::{ConnectedPoint, Multiaddr};
use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::context::{Contact, Time};
use neblo_protocol::prefix::Prefix;

use super::link::Link;
use crate::swarm::address::find_relay;
use crate::swarm::connection::{Job, KeepAlive, Mailbox, ReaderId};
use crate::swarm::stream::StreamRequest;

/// Whether a connected peer speaks NEBLO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerKind {
    /// It has not said Hello yet.
    Unknown,
    /// It speaks NEBLO on our network.
    Neblo,
    /// It does not speak NEBLO on our network.
    Foreign,
}

/// Whether links may use a connection. It belongs to the swarm, so it can stay open after NEBLO has given it up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    #[default]
    Usable,
    /// It may be dead. It carries nothing but a `Hello` until the peer sends one on it.
    Silent,
    /// The peer has broken the protocol on it.
    Barred,
}

/// An open connection.
#[derive(Debug, Default)]
pub(super) struct Connection {
    /// `None` until its handler runs.
    pub(super) mailbox: Option<Arc<Mailbox>>,
    pub(super) standing: Standing,
    /// Whether it runs through a circuit relay of libp2p.
    pub(super) is_circuit: bool,
    /// That relay, if its address names it.
    pub(super) relay: Option<PeerId>,
    /// Whether it is a circuit on which the program wants no streams.
    pub(super) is_spared: bool,
    /// Whether it is a circuit whose relay has limits, or may have. It carries no streams either.
    pub(super) is_limited: bool,
    /// Whether it is the one to give up of two direct connections whose dials have crossed.
    pub(super) is_redundant: bool,
    /// Whether NEBLO has dialled it, and no other behaviour has wanted it.
    pub(super) is_own: bool,
    /// The peer's address without its id, if this swarm has dialled it.
    pub(super) dialled_address: Option<Multiaddr>,
    pub(super) opened_at: Time,
    /// Since when NEBLO keeps it alive no more.
    pub(super) released_at: Option<Time>,
    /// Whether its transport notices by itself when it is dead.
    pub(super) has_keep_alive: bool,
    /// The peer's end, if that is a public address.
    pub(super) public_address: Option<Vec<u8>>,
    /// Identifies the peer's process. The peer names it in its Hello on this connection.
    pub(super) incarnation: Option<u64>,
    /// The peer's lanes that belong to the present link, each with the number of frames that came before it.
    pub(super) readers: Vec<(ReaderId, u64)>,
    /// The peer now sends its frames over another connection. This probe shows whether the old one is alive.
    pub(super) probe: Option<Probe>,
}

impl Connection {
    pub(super) fn new(endpoint: &ConnectedPoint, opened_at: Time) -> Self {
        let is_circuit = endpoint.is_relayed();
        let address = endpoint.get_remote_address();
        let is_quic = address.iter().any(|part| matches!(part, Protocol::QuicV1 | Protocol::Quic));
        let public_address = Some(address.to_vec()).filter(|address| Prefix::of(address).is_some());
        let (relay, dialled_address) = match endpoint {
            ConnectedPoint::Dialer { address, .. } => (find_relay(address), Some(remove_peer_id(address.clone()))),
            ConnectedPoint::Listener { local_addr, .. } => (find_relay(local_addr), None),
        };
        let has_keep_alive = is_quic && !is_circuit;
        Self { is_circuit, relay, dialled_address, opened_at, has_keep_alive, public_address, ..Self::default() }
    }

    fn carries_streams(&self) -> bool {
        !self.is_spared && !self.is_limited
    }

    /// Gives its handler a job, if that runs.
    pub(super) fn order(&self, job: Job) {
        if let Some(mailbox) = &self.mailbox {
            mailbox.order(job);
        }
    }

    /// Closes all substreams of a link.
    pub(super) fn end_link(&mut self) {
        for (reader, _) in std::mem::take(&mut self.readers) {
            self.order(Job::CloseReader(reader));
        }
        self.order(Job::EndLink);
    }

    /// Ranks it, the best first: direct, redundant, relayed, and relayed without streams.
    fn rank_way(&self) -> (bool, bool, bool) {
        (self.is_circuit, !self.carries_streams(), self.is_redundant)
    }
}

fn remove_peer_id(mut address: Multiaddr) -> Multiaddr {
    if matches!(address.iter().last(), Some(Protocol::P2p(_))) {
        address.pop();
    }
    address
}

/// A probe without an answer so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) nonce: u64,
    pub(super) sent: Time,
}

#[derive(Debug)]
pub(super) struct Dial {
    pub(super) connection: ConnectionId,
    pub(super) since: Time,
    /// Another dial was running, so the swarm refused this one. We dial again if the other one fails.
    pub(super) is_blocked: bool,
    /// Our first dial has failed.
    pub(super) is_retry: bool,
    pub(super) fallback: Fallback,
}

/// The dial over relays that runs beside a slow direct dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fallback {
    /// It starts after the direct dial's head start, if the peer has relays.
    Waiting,
    Running(ConnectionId),
    /// No dial is running, and this one waits until fewer circuits are open.
    Queued,
    /// It has failed, or the dial itself goes over relays.
    Spent,
}

/// A peer that is connected, being dialled, or held.
#[derive(Debug)]
pub(in crate::swarm) struct PeerState {
    pub(super) link: Link,
    /// All connections except those we are closing, ordered by age.
    pub(super) connections: BTreeMap<ConnectionId, Connection>,
    pub(super) kind: PeerKind,
    /// Whether the peer is refused because its Hello shows a release that is too old.
    pub(super) is_outdated: bool,
    /// How often the peer has closed our lane without ever saying Hello.
    pub(super) unanswered_hellos: u8,
    /// The connection that carries our frames.
    pub(super) frame_connection: Option<ConnectionId>,
    /// The connection on which the peer has last opened a lane.
    pub(super) peer_frame_connection: Option<ConnectionId>,
    /// The node wants to keep the connection.
    pub(super) held: bool,
    /// The node has asked for this link, and must hear if it does not begin.
    pub(super) is_requested: bool,
    pub(super) dial: Option<Dial>,
    /// When to dial, unless a silent connection has answered by then.
    pub(super) dial_at: Option<Time>,
    pub(super) addresses: Vec<Multiaddr>,
    /// Streams that wait for a connection, preferably a direct one.
    pub(super) waiting: Vec<(Time, StreamRequest)>,
    /// When we last sent a frame.
    pub(super) sent: Time,
    /// Since when a better connection could replace the one that carries frames.
    pub(super) move_pending_since: Option<Time>,
    /// Until then, streams wait for a direct connection rather than take a relayed one.
    pub(super) direct_by: Time,
    /// Since when the peer has had a connection.
    pub(super) connected_at: Time,
    /// The peer is banned, or this node has left.
    pub(super) is_unwelcome: bool,
    /// This node has no room for the peer, and keeps its connections alive no more.
    pub(super) is_shed: bool,
    /// The peer has said the same.
    pub(super) is_shed_by_peer: bool,
    /// When the first of the two did so.
    pub(super) parted_at: Time,
}

impl PeerState {
    pub(super) fn new(link: Link, held: bool) -> Self {
        Self {
            link,
            connections: BTreeMap::new(),
            kind: PeerKind::Unknown,
            is_outdated: false,
            unanswered_hellos: 0,
            frame_connection: None,
            peer_frame_connection: None,
            held,
            is_requested: held,
            dial: None,
            dial_at: None,
            addresses: Vec::new(),
            waiting: Vec::new(),
            sent: Time::default(),
            move_pending_since: None,
            direct_by: Time::default(),
            connected_at: Time::default(),
            is_unwelcome: false,
            is_shed: false,
            parted_at: Time::default(),
            is_shed_by_peer: false,
        }
    }

    /// Adds a connection. A parting held only for the earlier ones.
    pub(super) fn add_connection(&mut self, id: ConnectionId, connection: Connection) {
        if self.connections.is_empty() {
            self.connected_at = connection.opened_at;
            self.is_shed = false;
            self.is_shed_by_peer = false;
        }
        self.connections.insert(id, connection);
    }

    /// Returns whether NEBLO may be the reason why the peer is connected.
    pub(super) fn is_kept(&self) -> bool {
        self.kind == PeerKind::Neblo && self.is_connected() && !self.is_shed && !self.is_unwelcome
    }

    /// Returns whether one end lacks room for the other.
    pub(super) fn is_parting(&self) -> bool {
        self.is_shed || self.is_shed_by_peer
    }

    /// Returns whether the link has begun, and has a connection for streams.
    pub(super) fn can_carry_streams(&self) -> bool {
        self.link.is_established() && self.choose_stream_connection().is_some()
    }

    pub(super) fn has_streams(&self) -> bool {
        self.connections
            .values()
            .filter_map(|connection| connection.mailbox.as_ref())
            .any(|mailbox| mailbox.has_streams())
    }

    /// Lists the connections with this standing.
    pub(super) fn list(&self, standing: Standing) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        let all = self.connections.iter().map(|(id, connection)| (*id, connection));
        all.filter(move |(_, connection)| connection.standing == standing)
    }

    /// Lists the usable connections whose handler runs.
    pub(super) fn list_ready(&self) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        self.list(Standing::Usable).filter(|(_, connection)| connection.mailbox.is_some())
    }

    /// Returns whether a connection is usable.
    pub(super) fn is_connected(&self) -> bool {
        self.list(Standing::Usable).next().is_some()
    }

    /// The connection that carries frames, if it is direct.
    #[cfg(test)]
    pub(in crate::swarm) fn direct_frame_connection(&self) -> Option<ConnectionId> {
        self.frame_connection.filter(|connection| !self.is_circuit(*connection))
    }

    /// Any relayed connection.
    #[cfg(test)]
    pub(in crate::swarm) fn any_circuit(&self) -> Option<ConnectionId> {
        self.connections.keys().copied().find(|id| self.is_circuit(*id))
    }

    /// Marks a connection as relayed.
    #[cfg(test)]
    pub(in crate::swarm) fn relay(&mut self, connection: ConnectionId) {
        self.connections.get_mut(&connection).unwrap().is_circuit = true;
    }

    /// Queues bytes as if they were a frame.
    #[cfg(test)]
    pub(in crate::swarm) fn push_raw(&self, bytes: Vec<u8>) {
        use crate::swarm::connection::lane_queues::{QueuedFrame, URGENT};

        let frame = QueuedFrame { bytes: bytes.into(), is_counted: true };
        assert!(self.link.lanes.push(neblo_protocol::interface::Lane::Urgent, frame, URGENT));
    }

    /// Takes a waiting frame as a connection would, and loses it.
    #[cfg(test)]
    pub(in crate::swarm) fn lose_frame(&self, lane: neblo_protocol::interface::Lane) {
        assert!(self.link.lanes.pop(lane).is_some());
    }

    /// Whether anything waits that has a deadline: a dial, a Hello, a missing frame, a stream, the move of frames or a probe.
    pub(super) fn has_deadline(&self) -> bool {
        let is_connecting = self.dial.is_some() || self.dial_at.is_some() || self.link.greeted_at.is_some();
        let is_moving = self.move_pending_since.is_some() || self.has_probes() || self.link.misses_frames();
        is_connecting || is_moving || !self.waiting.is_empty()
    }

    /// True while a probe on a connection waits for its answer.
    pub(in crate::swarm) fn has_probes(&self) -> bool {
        self.connections.values().any(|connection| connection.probe.is_some())
    }

    /// Whether the connection runs through a relay.
    pub(super) fn is_circuit(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|connection| connection.is_circuit)
    }

    pub(super) fn mailbox(&self, id: ConnectionId) -> Option<&Arc<Mailbox>> {
        self.connections.get(&id)?.mailbox.as_ref()
    }

    /// Whether the connection carries frames or streams.
    pub(super) fn uses(&self, id: ConnectionId) -> bool {
        self.frame_connection == Some(id) || self.mailbox(id).is_some_and(|mailbox| mailbox.has_streams())
    }

    /// True if frames take a relayed or redundant connection although a better one is open.
    pub(super) fn has_better_connection(&self) -> bool {
        let Some(current) = self.frame_connection.and_then(|id| self.connections.get(&id)) else { return false };
        let is_better = |other: &Connection| other.probe.is_none() && other.rank_way() < current.rank_way();
        self.link.is_established() && self.list_ready().any(|(_, other)| is_better(other))
    }

    /// Whether a direct connection is open, and the peer has not left it.
    pub(super) fn has_direct_connection(&self) -> bool {
        self.list_ready().any(|(_, connection)| connection.probe.is_none() && !connection.is_circuit)
    }

    /// Chooses the connection for frames.
    ///
    /// Connections without a pending probe come first, then direct ones, then those with a lane of the peer, then the oldest.
    pub(super) fn choose_frame_connection(&self) -> Option<ConnectionId> {
        let rank = |(id, connection): &(ConnectionId, &Connection)| {
            (connection.probe.is_some(), connection.rank_way(), connection.readers.is_empty(), *id)
        };
        self.list_ready().min_by_key(rank).map(|(id, _)| id)
    }

    /// Chooses the connection for streams: a direct one if possible, for example after hole punching, then the one with the frames.
    pub(super) fn choose_stream_connection(&self) -> Option<ConnectionId> {
        let rank = |(id, connection): &(ConnectionId, &Connection)| {
            (connection.probe.is_some(), connection.is_circuit, self.frame_connection != Some(*id))
        };
        self.list_ready().filter(|(_, connection)| connection.carries_streams()).min_by_key(rank).map(|(id, _)| id)
    }

    /// Tells each handler whether to keep its idle connection.
    ///
    /// The connection with the frames stays if the node holds the peer. A separate connection for streams stays as long as frames have
    /// one.
    pub(super) fn update_keep_alive(&self) {
        let stream_connection = self.choose_stream_connection();
        for (id, connection) in &self.connections {
            let is_needed = match self.frame_connection {
                None => false,
                Some(current) if current == *id => self.held,
                Some(_) => stream_connection == Some(*id),
            };
            let keep_alive = if self.is_unwelcome || self.is_shed || connection.released_at.is_some() {
                KeepAlive::Never
            } else if is_needed {
                KeepAlive::Always
            } else {
                KeepAlive::WhileUsed
            };
            if let Some(mailbox) = &connection.mailbox {
                mailbox.set_keep_alive(keep_alive);
            }
        }
    }

    /// The peer's incarnation on the newest connection on which it has said Hello.
    pub(super) fn incarnation(&self) -> Option<(ConnectionId, u64)> {
        self.connections.iter().rev().find_map(|(id, connection)| Some((*id, connection.incarnation?)))
    }

    pub(super) fn learn_addresses(&mut self, contact: &Contact<PeerId>) {
        let addresses = contact.addresses().filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok());
        let addresses: Vec<_> = addresses.map(remove_peer_id).filter(|address| !address.is_empty()).collect();
        if !addresses.is_empty() {
            self.addresses = addresses;
        }
    }
}
