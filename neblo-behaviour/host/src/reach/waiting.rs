//! Callers that wait until others can reach this node.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use libp2p::PeerId;
use tokio::sync::oneshot;

/// A node joins the ring after this time even if others cannot reach it yet.
const REACHED_WITHIN: Duration = Duration::from_secs(5);
/// How long to wait for the other peers once one has answered. Some of them may be off. A round trip across the world.
const OTHERS_WITHIN: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Caller {
    reply: oneshot::Sender<()>,
    deadline: Instant,
    /// Peers that this node dials for the caller, and that have not answered yet.
    peers: BTreeSet<PeerId>,
    /// Deadline for their answers.
    peers_deadline: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Callers(Vec<Caller>);

impl Callers {
    /// Adds a caller for whom this node dials `peers`.
    pub(super) fn add(&mut self, peers: BTreeSet<PeerId>, reply: oneshot::Sender<()>, now: Instant) {
        let deadline = now + REACHED_WITHIN;
        self.0.push(Caller { reply, deadline, peers, peers_deadline: deadline });
    }

    pub(super) fn list_deadlines(&self) -> impl Iterator<Item = Instant> {
        self.0.iter().flat_map(|caller| [caller.peers_deadline, caller.deadline])
    }

    pub(super) fn record_answer(&mut self, peer: &PeerId, now: Instant) {
        for caller in &mut self.0 {
            caller.peers_deadline = caller.peers_deadline.min(now + OTHERS_WITHIN);
        }
        self.stop_waiting_for(peer);
    }

    pub(super) fn stop_waiting_for(&mut self, peer: &PeerId) {
        for caller in &mut self.0 {
            caller.peers.remove(peer);
        }
    }

    /// Answers callers if others can reach this node, or if they have waited long enough. `awaits_relay` tells whether this node has asked
    /// a relay for a reservation.
    pub(super) fn answer(&mut self, is_reachable: bool, awaits_relay: bool, now: Instant) {
        let is_done = |caller: &mut Caller| {
            let has_all_answers = caller.peers.is_empty() || now >= caller.peers_deadline;
            // Peers at home and on this machine need no relay.
            let needs_no_relay = has_all_answers && !awaits_relay;
            is_reachable || needs_no_relay || now >= caller.deadline || caller.reply.is_closed()
        };
        for caller in self.0.extract_if(.., is_done) {
            let _gone = caller.reply.send(());
        }
    }
}
