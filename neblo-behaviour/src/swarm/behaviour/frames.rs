//! Passes frames between the node and its links.

use libp2p_identity::PeerId;
use libp2p_swarm::ConnectionId;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Lane, MAX_FRAME};
use neblo_protocol::link::LinkMessage;
use neblo_protocol::node::{Frame, Input};

use super::Behaviour;
use super::link_lifetime::LinkEnd;
use crate::swarm::connection::lane_queues::{APP, DIALLING, QueuedFrame, URGENT};
use crate::swarm::connection::{InboundFrame, ReaderId};
use crate::swarm::counters::count;

impl Behaviour {
    /// Sends a frame and dials the peer first if necessary.
    pub(super) fn send(&mut self, to: &Contact<PeerId>, lane: Lane, frame: &Frame<PeerId>) {
        let queued = QueuedFrame { bytes: frame.to_pieces(), is_counted: !matches!(frame, Frame::Link(_)) };
        let kind = frame.kind();
        let is_best_effort = frame.is_best_effort();
        if queued.bytes.len() > MAX_FRAME {
            count(&self.shared.counters.frames_dropped);
            tracing::error!(bytes = queued.bytes.len(), "a frame of ours is too long");
            return;
        }
        // The node has written this frame for a link that has ended.
        if self.unreported_ends.contains(&to.peer) || !self.ensure_connected(to) {
            return;
        }
        self.shared.counters.count_sent(kind, queued.bytes.len());
        let now = self.timers.now();
        let Some(state) = self.peers.get_mut(&to.peer) else { return };
        state.sent = now;
        let cap = match lane {
            _ if !state.is_connected() => DIALLING,
            Lane::Urgent => URGENT,
            Lane::App => APP,
        };
        if state.link.lanes.push(lane, queued, if is_best_effort { cap } else { cap.with_reserve() }) {
            return;
        }
        count(&self.shared.counters.frames_dropped);
        if !is_best_effort {
            tracing::debug!(kind, "a full lane has lost a frame");
            self.end_link(to.peer, LinkEnd::Reset);
        }
    }

    /// Passes a batch of frames to the node, as far as they belong to the present link.
    pub(super) fn on_frames(&mut self, peer: PeerId, connection: ConnectionId, frames: Vec<InboundFrame>) {
        for InboundFrame { reader, frame } in frames {
            let probe = match frame.as_deref() {
                Some(Frame::Hello(hello)) => {
                    self.on_hello(peer, connection, reader, hello);
                    continue;
                }
                Some(Frame::Link(message)) => Some(message),
                _ => None,
            };
            if !self.count_frame(peer, connection, reader, probe.is_none()) {
                continue;
            }
            if let Some(LinkMessage { nonce, answer: true, .. }) = probe {
                self.on_probe_answered(peer, *nonce);
            }
            self.inputs.extend(frame.map(|frame| Input::Received { from: peer, frame }));
        }
        self.check_missing_frames(peer);
    }

    /// Counts a frame that has arrived. Returns false if its lane belongs to no present link.
    fn count_frame(&mut self, peer: PeerId, connection: ConnectionId, reader: ReaderId, is_counted: bool) -> bool {
        let Some(state) = self.peers.get_mut(&peer) else { return false };
        let mut readers = state.connections.get(&connection).into_iter().flat_map(|connection| &connection.readers);
        let Some((_, start)) = readers.find(|(known, _)| *known == reader) else { return false };
        if is_counted {
            state.link.count_frame(self.timers.now(), *start);
        }
        true
    }

    /// Ends a link that has lost a frame. While another connection may still bring that frame, the link waits for it.
    pub(super) fn check_missing_frames(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get(&peer).filter(|state| state.link.misses_frames()) else { return };
        let now = self.timers.now();
        if state.connections.len() > 1 && !state.link.has_lost_frames(now, self.timers.grace(now)) {
            self.with_deadlines.insert(peer);
        } else {
            tracing::debug!("a frame was lost with a connection");
            self.end_link(peer, LinkEnd::Reset);
        }
    }
}
