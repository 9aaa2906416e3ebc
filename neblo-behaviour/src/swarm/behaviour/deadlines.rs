//! Checks the deadlines of dials, links and waiting streams.

use std::time::Duration;

use libp2p_identity::PeerId;
use neblo_protocol::context::Time;

use super::Behaviour;
use super::link_lifetime::LinkEnd;

/// How often the behaviour checks them.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Time limit of a dial. Transports usually time out sooner.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer may take to answer our Hello with its own.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Frames move from a relayed connection to a direct one after this time without a frame, so that none overtakes another.
const MOVE_AFTER_PAUSE: Duration = Duration::from_millis(300);
/// They move after this time in any case.
const MOVE_WITHIN: Duration = Duration::from_secs(5);
/// Time for an answer to the probe on a connection that the peer has left. Tuned by hand: nothing waits for it, and a slow connection
/// needs up to 3 s.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl Behaviour {
    pub(super) fn check_deadlines(&mut self) {
        let now = self.timers.now();
        let peers = &self.peers;
        self.with_deadlines.retain(|peer| peers.get(peer).is_some_and(|state| state.has_deadline()));
        for peer in self.with_deadlines.clone() {
            self.check_move(peer, now);
            self.check_probes(peer, now);
            self.check_missing_frames(peer);
            self.check_connecting(peer, now);
            self.check_waiting_streams(peer, now);
        }
        self.start_fallback_dials(now);
        self.refuse_late_requests(now);
    }

    fn check_move(&mut self, peer: PeerId, now: Time) {
        let Some(state) = self.peers.get(&peer) else { return };
        let is_idle = state.link.lanes.are_empty() && now.since(state.sent) >= MOVE_AFTER_PAUSE;
        if state.move_pending_since.is_some_and(|since| is_idle || now.since(since) >= MOVE_WITHIN) {
            self.move_to_better_connection(peer);
        }
    }

    /// Retires the connections that a peer has left, unless they have shown that they are alive.
    fn check_probes(&mut self, peer: PeerId, now: Time) {
        let time_limit = self.probe_within + self.timers.grace(now);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let mut dead = Vec::new();
        for (id, connection) in &mut state.connections {
            let Some(probe) = connection.probe.take_if(|probe| now.since(probe.sent) > time_limit) else { continue };
            let last_activity = connection.mailbox.as_ref().and_then(|mailbox| mailbox.last_activity());
            if last_activity < Some(probe.sent) && state.frame_connection != Some(*id) {
                dead.push(*id);
            }
        }
        for id in dead {
            tracing::debug!("a connection that a peer has left is dead");
            self.retire_connection(peer, id);
        }
        self.schedule_move(peer);
    }

    /// Dials a peer whose silent connections have not answered, and gives up a dial or a Hello that takes too long.
    fn check_connecting(&mut self, peer: PeerId, now: Time) {
        let grace = self.timers.grace(now);
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if let Some(dial) = &state.dial {
            if now.since(dial.since) > DIAL_TIMEOUT + grace {
                self.report_unreachable(peer);
            }
        } else if state.dial_at.take_if(|at| *at <= now).is_some() {
            self.dial_or_report(peer);
        } else if state.link.greeted_at.is_some_and(|at| now.since(at) > HELLO_TIMEOUT + grace) {
            tracing::debug!("a peer has not answered our Hello");
            let silent = state.frame_connection;
            self.end_link(peer, LinkEnd::Unreachable);
            if let Some(id) = silent {
                self.retire_connection(peer, id);
            }
        }
    }
}
