//! The state of a peer that is connected, being dialled, or held, and the role of each of its connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use libp2p_core::Multiaddr;
use libp2p_core::multiaddr::Protocol;
use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;

use crate::protocol::context::{Contact, Time};
use crate::protocol::interface::Lane;
use crate::protocol::link::LinkMessage;
use crate::protocol::node::Frame;
use crate::swarm::connection::lane_queues::{APP, LaneQueues, URGENT};
use crate::swarm::connection::{Job, Mailbox};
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

/// A connection with a running handler.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) mailbox: Arc<Mailbox>,
    /// Identifies the peer's process. The peer names it in its Hello on this connection.
    pub(super) incarnation: Option<u64>,
    /// The peer now sends its frames over another connection. This probe shows whether the old one is alive.
    pub(super) probe: Option<Probe>,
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
    /// It has failed, or the dial itself goes over relays.
    Spent,
}

/// A peer that is connected, being dialled, or held.
#[derive(Debug)]
pub(in crate::swarm) struct PeerState {
    /// Ordered by age.
    pub(super) links: BTreeMap<ConnectionId, Link>,
    /// All connections except those we are closing. True for relayed ones (libp2p circuits).
    pub(super) connections: BTreeMap<ConnectionId, bool>,
    /// Relayed connections that carry frames, but no streams.
    pub(super) spared: BTreeSet<ConnectionId>,
    pub(super) kind: PeerKind,
    pub(super) lanes: Arc<LaneQueues>,
    /// The connection that carries frames.
    pub(super) frame_connection: Option<ConnectionId>,
    /// The node wants to keep the connection.
    pub(super) held: bool,
    /// The node has asked for a connection to this peer, and must hear if there is none.
    pub(super) is_requested: bool,
    pub(super) dial: Option<Dial>,
    pub(super) addresses: Vec<Multiaddr>,
    /// Streams that wait for a connection, preferably a direct one.
    pub(super) waiting: Vec<(Time, StreamRequest)>,
    /// When we last sent a frame.
    pub(super) sent: Time,
    /// Since when a direct connection could replace the relayed one that carries frames.
    pub(super) detour: Option<Time>,
    /// Until then, streams wait for a direct connection rather than take a relayed one.
    pub(super) direct_by: Time,
    /// Whether a connection was direct when the node last heard of them.
    pub(super) was_direct: Option<bool>,
}

impl PeerState {
    pub(super) fn new(held: bool) -> Self {
        Self {
            links: BTreeMap::new(),
            connections: BTreeMap::new(),
            spared: BTreeSet::new(),
            kind: PeerKind::Unknown,
            lanes: LaneQueues::new(),
            frame_connection: None,
            held,
            is_requested: held,
            dial: None,
            addresses: Vec::new(),
            waiting: Vec::new(),
            sent: Time::default(),
            detour: None,
            direct_by: Time::default(),
            was_direct: None,
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        !self.connections.is_empty()
    }

    /// The connection that carries frames, if it is direct.
    #[cfg(test)]
    pub(in crate::swarm) fn direct_frame_connection(&self) -> Option<ConnectionId> {
        self.frame_connection.filter(|connection| !self.is_circuit(*connection))
    }

    /// Any relayed connection.
    #[cfg(test)]
    pub(in crate::swarm) fn any_circuit(&self) -> Option<ConnectionId> {
        self.connections.iter().find(|(_, relayed)| **relayed).map(|(connection, _)| *connection)
    }

    /// Marks a connection as relayed.
    #[cfg(test)]
    pub(in crate::swarm) fn relay(&mut self, connection: ConnectionId) {
        self.connections.insert(connection, true);
    }

    /// Queues bytes as if they were a frame.
    #[cfg(test)]
    pub(in crate::swarm) fn push_raw(&self, bytes: Vec<u8>) {
        assert!(self.lanes.push(Lane::Urgent, bytes.into(), URGENT));
    }

    /// Whether a dial, a waiting stream, the move of frames or a probe has a deadline.
    pub(super) fn has_deadline(&self) -> bool {
        self.dial.is_some() || !self.waiting.is_empty() || self.detour.is_some() || self.has_probes()
    }

    /// True while a probe on a connection waits for its answer.
    pub(in crate::swarm) fn has_probes(&self) -> bool {
        self.links.values().any(|link| link.probe.is_some())
    }

    /// Whether the connection runs through a relay.
    pub(super) fn is_circuit(&self, connection: ConnectionId) -> bool {
        self.connections.get(&connection) == Some(&true)
    }

    /// Whether the connection carries frames or streams.
    pub(super) fn uses(&self, connection: ConnectionId) -> bool {
        self.frame_connection == Some(connection)
            || self.links.get(&connection).is_some_and(|link| link.mailbox.has_streams())
    }

    /// Ranks a connection, the best first: direct, relayed, and relayed without streams.
    fn rank_way(&self, connection: ConnectionId) -> (bool, bool) {
        (self.is_circuit(connection), self.spared.contains(&connection))
    }

    /// True if frames take a relayed connection although a better one is open.
    pub(super) fn takes_detour(&self) -> bool {
        let Some(current) = self.frame_connection.map(|connection| self.rank_way(connection)) else { return false };
        self.kind == PeerKind::Neblo
            && self.links.iter().any(|(connection, link)| link.probe.is_none() && self.rank_way(*connection) < current)
    }

    /// Whether a direct connection is open, and the peer has not left it.
    pub(super) fn has_direct_link(&self) -> bool {
        self.links.iter().any(|(connection, link)| link.probe.is_none() && !self.is_circuit(*connection))
    }

    /// Moves frames from a relayed connection to a direct one.
    pub(super) fn move_to_direct(&mut self) {
        self.detour = None;
        if let Some(link) = self.frame_connection.take().and_then(|connection| self.links.get(&connection)) {
            let _gone_already = link.mailbox.push(Job::Detach);
        }
        self.pick_frame_connection();
        self.update_keep_alive();
    }

    /// Moves frames to a newer connection, on which the peer has just said Hello. Returns whether it did.
    ///
    /// A peer sends its frames over one connection. It leaves that one when its address has changed. Nothing else reports that the old
    /// connection is dead. After simultaneous dials the old one may still work, so it keeps the frames that it has taken, and gets a
    /// probe. We never follow to an older connection, or both sides could switch forever.
    pub(super) fn follow(&mut self, connection: ConnectionId, probe: Probe) -> bool {
        if self.takes_detour() {
            return false;
        }
        let Some(current) = self.frame_connection.filter(|current| *current < connection) else { return false };
        let Some(old) = self.links.get_mut(&current).filter(|link| link.incarnation.is_some()) else { return false };
        old.probe = Some(probe);
        let old_lanes = std::mem::replace(&mut self.lanes, LaneQueues::new());
        for (lane, cap) in [(Lane::Urgent, URGENT), (Lane::App, APP)] {
            while let Some(frame) = old_lanes.pop(lane) {
                self.lanes.push(lane, frame, cap);
            }
        }
        let frame = Frame::<PeerId>::Link(LinkMessage { nonce: probe.nonce, answer: false, patient: true });
        old_lanes.push(Lane::Urgent, frame.to_pieces(), URGENT);
        self.use_for_frames(connection);
        true
    }

    /// Picks the connection for frames, if the peer needs one and has none.
    ///
    /// Connections without a pending probe come first, then direct ones, then those on which the peer has said Hello, then the oldest.
    pub(super) fn pick_frame_connection(&mut self) {
        let is_needed = self.is_requested || self.held || self.kind == PeerKind::Neblo || !self.lanes.are_empty();
        if self.frame_connection.is_some() || self.kind == PeerKind::Foreign || !is_needed {
            return;
        }
        let rank = |(connection, link): &(&ConnectionId, &Link)| {
            (link.probe.is_some(), self.rank_way(**connection), link.incarnation.is_none(), **connection)
        };
        if let Some(connection) = self.links.iter().min_by_key(rank).map(|(connection, _)| *connection) {
            self.use_for_frames(connection);
        }
    }

    /// Sends frames over this connection from now on.
    fn use_for_frames(&mut self, connection: ConnectionId) {
        if let Some(link) = self.links.get(&connection) {
            let _ = link.mailbox.push(Job::Attach(self.lanes.clone()));
            self.frame_connection = Some(connection);
            self.update_keep_alive();
        }
    }

    /// Picks the connection for streams: a direct one if possible, for example after hole punching, then the one with the frames.
    pub(super) fn stream_connection(&self) -> Option<(ConnectionId, &Link)> {
        let rank = |(connection, link): &(&ConnectionId, &Link)| {
            (link.probe.is_some(), self.is_circuit(**connection), self.frame_connection != Some(**connection))
        };
        let able = self.links.iter().filter(|(connection, _)| !self.spared.contains(connection));
        able.min_by_key(rank).map(|(connection, link)| (*connection, link))
    }

    /// Tells each handler whether to keep its idle connection.
    ///
    /// The connection with the frames stays if the node holds the peer. A separate connection for streams stays as long as frames have
    /// one.
    pub(super) fn update_keep_alive(&self) {
        let stream_connection = self.stream_connection().map(|(connection, _)| connection);
        for (connection, link) in &self.links {
            let keep_alive = match self.frame_connection {
                None => false,
                Some(current) if current == *connection => self.held,
                Some(_) => stream_connection == Some(*connection),
            };
            link.mailbox.set_keep_alive(keep_alive);
        }
    }

    /// The peer's incarnation on the newest connection on which it has said Hello.
    pub(super) fn incarnation(&self) -> Option<(ConnectionId, u64)> {
        self.links.iter().rev().find_map(|(connection, link)| Some((*connection, link.incarnation?)))
    }

    pub(super) fn learn_addresses(&mut self, contact: &Contact<PeerId>) {
        let addresses = contact.addresses().filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok());
        let addresses: Vec<_> = addresses
            .map(|mut address| {
                if matches!(address.iter().last(), Some(Protocol::P2p(_))) {
                    address.pop();
                }
                address
            })
            .filter(|address| !address.is_empty())
            .collect();
        if !addresses.is_empty() {
            self.addresses = addresses;
        }
    }
}
