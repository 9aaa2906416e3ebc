//! Waits before a peer is dialled again that lies behind an [`Obstacle`], and tells the node of these peers.
//!
//! The obstacle to a fellow member lasts until a link shows that it has gone. So the node's state does not change with each attempt.

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p_identity::PeerId;
use neblo_protocol::backoff::Backoff;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Obstacle;
use neblo_protocol::node::Input;
use rand::RngExt;

use crate::swarm::behaviour::Behaviour;
use crate::swarm::behaviour::link_lifetime::LinkEnd;
use crate::swarm::behaviour::peer::PeerState;

/// Pauses before a peer is dialled again.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(600) };
/// A connection that one end gives up for lack of room counts as this many failures, which pause for half a minute.
const FAILURES_OF_PARTING: u32 = 5;
/// A circuit that no direct connection has followed gets the longest pause at once. The routers will not change soon.
const FAILURES_OF_PUNCHING: u32 = 10;
/// The pause for a peer that the node must reach grows by this much with each failure. A full swarm makes room within about ten seconds.
const URGENT_PAUSE_STEP: Duration = Duration::from_secs(1);
const LONGEST_URGENT_PAUSE: Duration = Duration::from_secs(30);
/// A connection that is still open this long after a parting is kept by another behaviour. Swarms close an idle one after 10 s by default.
pub(super) const CLOSES_WITHIN: Duration = Duration::from_secs(15);
/// A link that lasts this long ends the count of failures.
const STEADY_AFTER: Duration = Duration::from_secs(60);
/// Most peers to remember. The one whose pause ends first makes way.
const MAX_PEERS: usize = 1_024;

#[derive(Debug)]
struct BackOff {
    obstacle: Obstacle,
    failures: u32,
    /// The end of the pause.
    until: Time,
    /// The same if the node must reach the peer.
    urgent_until: Time,
    /// When to look whether the obstacle has gone. `None` once the node has heard that it has.
    review_at: Option<Time>,
    linked_at: Option<Time>,
}

#[derive(Debug, Default)]
pub(super) struct BackOffs(BTreeMap<PeerId, BackOff>);

impl BackOffs {
    /// Counts a failure, or at least `least_failures` in all. `jitter` stretches the pause, so that two peers do not dial in step.
    fn record(&mut self, now: Time, peer: PeerId, obstacle: Obstacle, least_failures: u32, jitter: f64) {
        let is_recent = |former: &&BackOff| former.linked_at.is_none_or(|at| now.since(at) < STEADY_AFTER);
        let former_failures = self.0.get(&peer).filter(is_recent).map_or(0, |former| former.failures);
        let failures = former_failures.saturating_add(1).max(least_failures);
        let until = now + PAUSE.after(failures - 1).mul_f64(jitter);
        let urgent_until = now + URGENT_PAUSE_STEP.saturating_mul(failures).min(LONGEST_URGENT_PAUSE).mul_f64(jitter);
        let review_at = Some(until.min(now + CLOSES_WITHIN));
        self.0.insert(peer, BackOff { obstacle, failures, until, urgent_until, review_at, linked_at: None });
    }

    /// Lets the node try all peers again that only circuits lead to.
    pub(super) fn end_pauses(&mut self, now: Time) {
        for back_off in self.0.values_mut().filter(|back_off| back_off.obstacle == Obstacle::LimitedCircuit) {
            back_off.until = back_off.until.min(now);
            back_off.urgent_until = back_off.urgent_until.min(now);
            back_off.review_at = back_off.review_at.map(|at| at.min(now));
        }
    }

    /// Returns the peer to forget before another one is recorded.
    fn find_surplus(&self) -> Option<PeerId> {
        let all = self.0.iter().filter(|_| self.0.len() >= MAX_PEERS);
        all.min_by_key(|(_, back_off)| back_off.until).map(|(peer, _)| *peer)
    }

    fn find_in_effect(&self, peer: &PeerId) -> Option<&BackOff> {
        self.0.get(peer).filter(|back_off| back_off.review_at.is_some())
    }
}

impl Behaviour {
    /// Backs off from a peer after a failed attempt.
    pub(in crate::swarm::behaviour) fn back_off(&mut self, peer: PeerId, obstacle: Obstacle) {
        self.record_obstacle(peer, obstacle, 1);
    }

    /// Backs off from a peer for longer, because one end gives their connection up on purpose.
    pub(super) fn part_from(&mut self, peer: PeerId, obstacle: Obstacle) {
        let is_relayed = obstacle == Obstacle::LimitedCircuit;
        self.record_obstacle(peer, obstacle, if is_relayed { FAILURES_OF_PUNCHING } else { FAILURES_OF_PARTING });
    }

    fn record_obstacle(&mut self, peer: PeerId, obstacle: Obstacle, least_failures: u32) {
        if !self.guest.backs_off() || self.guest.is_banned(&peer) {
            return;
        }
        if let Some(surplus) = self.guest.back_offs.find_surplus() {
            self.forget_obstacle(surplus);
        }
        let jitter = self.rng.random_range(0.75..1.25);
        self.guest.back_offs.record(self.timers.now(), peer, obstacle, least_failures, jitter);
        self.inputs.push_back(Input::Obstacle { peer, obstacle: Some(obstacle) });
    }

    /// Returns what keeps this node from a peer, as far as it has found out by trying.
    pub(in crate::swarm::behaviour) fn find_obstacle(&self, peer: &PeerId) -> Option<Obstacle> {
        self.guest.back_offs.find_in_effect(peer).map(|back_off| back_off.obstacle)
    }

    /// Lets the node use a peer again. Its failures still count if the next attempt fails too.
    pub(super) fn lift_obstacle(&mut self, peer: PeerId) {
        let is_linked = self.peers.get(&peer).is_some_and(PeerState::can_carry_streams);
        let Some(back_off) = self.guest.back_offs.0.get_mut(&peer) else { return };
        if is_linked {
            back_off.linked_at.get_or_insert(self.timers.now());
        }
        if back_off.review_at.take().is_some() {
            self.inputs.push_back(Input::Obstacle { peer, obstacle: None });
        }
    }

    pub(super) fn forget_obstacle(&mut self, peer: PeerId) {
        self.lift_obstacle(peer);
        self.guest.back_offs.0.remove(&peer);
    }

    /// Ends the obstacle to a peer, if a link to it can carry everything and neither end is giving that up.
    pub(in crate::swarm::behaviour) fn check_obstacle(&mut self, peer: PeerId) {
        if self.peers.get(&peer).is_some_and(|state| state.can_carry_streams() && !state.is_parting()) {
            self.lift_obstacle(peer);
        }
    }

    /// Returns how the link to a peer ends if this node may not dial it now.
    pub(in crate::swarm::behaviour) fn forbid_dial(&self, peer: PeerId) -> Option<LinkEnd> {
        let now = self.timers.now();
        let paused = self.guest.back_offs.find_in_effect(&peer).filter(|back_off| now < back_off.until);
        if paused.is_none() && self.has_room_for_dial() {
            return None;
        }
        if !self.node.must_reach(peer) {
            return Some(LinkEnd::NoRoom);
        }
        // A relay also refuses circuits to a dead peer, and the node must notice that death.
        let is_relayed = paused.is_some_and(|back_off| back_off.obstacle == Obstacle::LimitedCircuit);
        let end = if is_relayed { LinkEnd::Unreachable } else { LinkEnd::NoRoom };
        paused.filter(|back_off| now < back_off.urgent_until).map(|_| end)
    }

    /// Handles a peer's word that it keeps the connection alive no more.
    pub(in crate::swarm::behaviour) fn on_parting(&mut self, peer: PeerId) {
        if self.guest.backs_off() {
            self.begin_parting(peer);
        }
        if let Some(state) = self.peers.get_mut(&peer) {
            state.is_shed_by_peer = true;
        }
    }

    /// Stops choosing a peer for anything new, because one end lacks room for the other.
    pub(super) fn begin_parting(&mut self, peer: PeerId) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| !state.is_parting()) else { return };
        state.parted_at = self.timers.now();
        self.part_from(peer, Obstacle::NoRoom);
        self.close_own_soon(peer);
        self.guest.review_soon();
    }

    /// Returns whether a peer's connections have closed for lack of room. The node then backs off, and does not take the peer for dead.
    pub(in crate::swarm::behaviour) fn accept_parting(&mut self, peer: PeerId) -> bool {
        let has_parted = self.peers.get(&peer).is_some_and(PeerState::is_parting) && !self.node.must_reach(peer);
        if has_parted && self.find_obstacle(&peer).is_none() {
            self.part_from(peer, Obstacle::NoRoom);
        }
        has_parted
    }

    /// Ends the obstacles that are over, and tries fellow members again whose pause is.
    pub(super) fn review_back_offs(&mut self, now: Time) {
        let all = self.guest.back_offs.0.iter();
        let due = all.filter(|(_, back_off)| back_off.review_at.is_some_and(|at| at <= now));
        for (peer, until) in due.map(|(peer, back_off)| (*peer, back_off.until)).collect::<Vec<_>>() {
            let is_linked = self.peers.get(&peer).is_some_and(PeerState::can_carry_streams);
            let member = self.node.find_member(peer).filter(|member| member.has_addresses()).cloned();
            if is_linked || until <= now && member.is_none() {
                self.lift_obstacle(peer);
                continue;
            }
            if let Some(back_off) = self.guest.back_offs.0.get_mut(&peer) {
                back_off.review_at = Some(if now < until { until } else { now + PAUSE.after(back_off.failures) });
            }
            if let Some(member) = member.filter(|_| until <= now && self.has_room_for_dial()) {
                self.ensure_connected(&member);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_a_link_has_lasted() {
        let (mut back_offs, peer) = (BackOffs::default(), PeerId::random());
        let fail = |back_offs: &mut BackOffs, seconds| {
            let now = Time::default() + Duration::from_secs(seconds);
            back_offs.record(now, peer, Obstacle::NoRoom, 1, 1.0);
            let back_off = &back_offs.0[&peer];
            [back_off.until, back_off.urgent_until].map(|until| until.since(now).as_secs())
        };
        let pauses: Vec<_> = (0..40).map(|_| fail(&mut back_offs, 0)).collect();
        assert_eq!([pauses[0], pauses[1], pauses[4], pauses[39]], [[2, 1], [4, 2], [32, 5], [600, 30]]);
        for (seconds, expected) in [(59, [600, 30]), (60, [2, 1])] {
            back_offs.0.get_mut(&peer).unwrap().linked_at = Some(Time::default());
            assert_eq!(fail(&mut back_offs, seconds), expected);
        }
    }
}
