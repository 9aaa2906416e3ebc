//! Maintains the ring and the fingers in regular rounds.
//!
//! Neighbours also tell each other about changes at once, between rounds.

use std::time::Duration;

use super::{Frame, Node, Output, Step, Timer, arm, part};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, chance};
use crate::messaging::MessagingMessage;
use crate::ring::{MAX_SUCCESSORS, Nudge, RingMessage, RingTimer, Rounds};

/// Rounds between an isolated node's searches for others. Tuned by hand: 16 s. The first ones follow each other sooner, because it may only
/// have changed its network.
const ISOLATED_SEARCH_ROUNDS: u64 = 8;
/// The same after [`LONG_ISOLATED_ROUNDS`]. Tuned by hand: about two minutes.
const RARE_ISOLATED_SEARCH_ROUNDS: u64 = 64;
/// Rounds after which an isolated node searches less often. Tuned by hand: ten minutes.
const LONG_ISOLATED_ROUNDS: u64 = 300;
/// Rounds between those of a client. It has no place on the ring to keep, and only rotates its key.
const CLIENT_ROUNDS: u32 = 32;

/// The state of maintenance rounds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Upkeep {
    /// Number of the current timer.
    generation: u64,
    /// Rounds since this node became isolated, or since it had reason to search again.
    isolated_rounds: u64,
    rounds: Rounds,
    /// Length of the current timer, in rounds.
    waited: u32,
    /// Rounds until the ring asks its first successor.
    ring_due: u32,
    /// Whether the predecessor has yet to ask for this member's new successors.
    is_nudge_unanswered: bool,
}

impl Upkeep {
    /// Lets an isolated node search for others in the next round, and then as often as at first.
    pub(super) fn search_soon(&mut self) {
        self.isolated_rounds = 0;
    }

    /// Rounds until an isolated node searches for others.
    fn rounds_until_search(&self) -> u64 {
        let so_far = self.isolated_rounds;
        let next = match so_far {
            0..ISOLATED_SEARCH_ROUNDS => (so_far + 1).next_power_of_two(),
            ISOLATED_SEARCH_ROUNDS..LONG_ISOLATED_ROUNDS => (so_far + 1).next_multiple_of(ISOLATED_SEARCH_ROUNDS),
            _ => (so_far + 1).next_multiple_of(RARE_ISOLATED_SEARCH_ROUNDS),
        };
        next - so_far
    }

    /// Returns whether the node has been isolated for long enough to give up its range.
    fn is_isolated_for_long(&self) -> bool {
        self.isolated_rounds > ISOLATED_SEARCH_ROUNDS
    }

    /// Counts these rounds of isolation. Returns whether a search is due.
    fn count_isolated(&mut self, rounds: u32) -> bool {
        let is_due = self.rounds_until_search() <= u64::from(rounds);
        self.isolated_rounds = self.isolated_rounds.saturating_add(u64::from(rounds));
        is_due
    }
}

impl<P: Peer> Node<P> {
    pub(super) fn start_upkeep(&mut self, step: &mut Step<'_, P>) {
        self.upkeep = Upkeep { generation: self.upkeep.generation, ..Upkeep::default() };
        self.schedule_round(step, 1);
    }

    /// Schedules the next round after this many intervals.
    fn schedule_round(&mut self, step: &mut Step<'_, P>, rounds: u32) {
        self.upkeep.waited = rounds;
        // Half of the peers wait a little longer, so that neighbours do not act in step.
        let every = self.config.stabilise_every.saturating_mul(rounds);
        let longer = if chance(step.rng, 0.5) { every / 8 } else { Duration::ZERO };
        self.upkeep.generation += 1;
        arm(step, every + longer, Timer::RunUpkeep(self.upkeep.generation));
    }

    /// Speeds up the rounds, because the ring around this peer may have changed.
    pub(super) fn hurry_upkeep(&mut self, step: &mut Step<'_, P>) {
        if self.upkeep.rounds.hurry() && self.subscription.wanted {
            self.upkeep.ring_due = 1;
            self.schedule_round(step, 1);
        }
    }

    pub(super) fn run_upkeep(&mut self, step: &mut Step<'_, P>, generation: u64) {
        if generation != self.upkeep.generation || !self.subscription.wanted {
            return;
        }
        self.rotate_sealing_key(step);
        if self.ring_client.is_wanted() && self.ring_client.gateway().is_some() {
            return self.schedule_round(step, CLIENT_ROUNDS);
        }
        let waited = self.upkeep.waited;
        let is_search_due = self.upkeep.count_isolated(waited);
        if !self.ring.is_alone() {
            self.upkeep.isolated_rounds = 0;
        } else if is_search_due {
            self.find_ring_while_isolated(step, self.upkeep.is_isolated_for_long());
        }
        self.fingers.end_back_offs(step.now, None);
        self.fingers.follow_growth(&self.ring);
        self.find_other_rings(step, waited);
        self.ask_candidates(step);
        self.upkeep.ring_due = self.upkeep.ring_due.saturating_sub(waited);
        if self.upkeep.ring_due == 0 {
            // In a ring without long links, no finger is missing.
            let has_fingers = !self.fingers.are_due() || self.ring.successors().len() < MAX_SUCCESSORS;
            self.upkeep.ring_due = self.upkeep.rounds.next(self.ring.is_settled() && has_fingers);
            part!(self, step, keyless | ctx | self.ring.on_timer(ctx, RingTimer::Stabilise));
            if self.upkeep.is_nudge_unanswered && self.upkeep.rounds.interval() > 1 {
                // The nudge is lost, and the predecessor's own round may be minutes away.
                self.send_nudge(step);
            }
        }
        let mut next = self.upkeep.ring_due.min(self.other_rings.rounds_left());
        if self.ring.is_alone() {
            next = next.min(u32::try_from(self.upkeep.rounds_until_search()).unwrap_or(u32::MAX));
        }
        if self.known_peers.has_unasked() {
            next = 1;
        }
        self.schedule_round(step, next);
        for _ in 0..self.fingers.take_due_requests(waited) {
            self.request_finger(step);
        }
        self.leave_range_if_due(step);
    }

    /// Passes a message to the ring, and speeds up the rounds if it may change this peer's neighbours.
    pub(super) fn on_ring_message(&mut self, step: &mut Step<'_, P>, from: P, message: RingMessage<P>) {
        if matches!(message, RingMessage::Give(_)) && !self.offer_rates.take(step.now, from, 1) {
            return self.count("ranges given faster than they can be taken");
        }
        if self.leads_to_latecomer(from, &message) {
            return self.count("rings run by a latecomer");
        }
        if matches!(message, RingMessage::Ask(_)) && self.ring.predecessor().is_some_and(|it| it.contact.peer == from) {
            self.upkeep.is_nudge_unanswered = false;
        }
        if let RingMessage::Nudge(nudge) = &message {
            // A pending answer may be older than this message.
            self.hurry_upkeep(step);
            if nudge.leaving {
                self.fingers.remove(from);
                self.replace_gateway(step, from, false);
                self.refresh_soon(step);
            }
        }
        part!(self, step, keyless | ctx | self.ring.on_message(ctx, from, message));
        self.refresh_if_ring_changed(step);
    }

    /// Passes a timer to the ring.
    pub(super) fn on_ring_timer(&mut self, step: &mut Step<'_, P>, timer: RingTimer) {
        let was_asking = self.ring.is_asking();
        part!(self, step, keyless | ctx | self.ring.on_timer(ctx, timer));
        if was_asking && !self.ring.is_asking() {
            // The question has no answer. The next round asks again.
            self.hurry_upkeep(step);
        }
    }

    /// Returns this member's successor list, as its predecessor stores it.
    pub(super) fn successor_list(&self) -> impl Iterator<Item = (P, OverlayAddr)> {
        self.ring.successors().iter().map(|member| (member.contact.peer, member.address))
    }

    /// Tells the predecessor that this member's successors have changed, so that it asks for them now.
    ///
    /// Otherwise, it would ask in its next round, and the member before it one round later. Until then, messages would go to former
    /// owners.
    pub(super) fn nudge_predecessor(&mut self, step: &mut Step<'_, P>) {
        if !self.ring.is_member() || self.successor_list().eq(self.connections.list_at_predecessor.iter().copied()) {
            return;
        }
        self.connections.list_at_predecessor = self.successor_list().collect();
        if self.ring.is_small() {
            // After a restart, each member should know all others, not only the one that let it in.
            let members: Vec<_> = self.ring.successors().iter().map(|member| member.contact.clone()).collect();
            members.into_iter().for_each(|member| self.remember_member(step, member));
        }
        self.send_nudge(step);
    }

    fn send_nudge(&mut self, step: &mut Step<'_, P>) {
        if let Some(before) = self.ring.predecessor().filter(|_| !self.ring.is_leaving()) {
            self.upkeep.is_nudge_unanswered = true;
            let frame = Frame::Ring(RingMessage::Nudge(Nudge { leaving: false }));
            step.out.push(Output::Send { to: before.contact.clone(), lane: frame.lane(), frame: Box::new(frame) });
        }
    }

    /// Tells the sender of a message in transit that this peer has left.
    ///
    /// Only neighbours know that it left. The sender still uses this peer as a finger, and its messages would end here.
    pub(super) fn tell_left(&self, step: &mut Step<'_, P>, from: P, message: &MessagingMessage) {
        let passing = match message {
            MessagingMessage::Message(_) => true,
            MessagingMessage::Request(request) => !request.last,
            _ => false,
        };
        if passing && self.ring.me().is_none() {
            let frame = Frame::Ring(RingMessage::Nudge(Nudge { leaving: true }));
            step.out.push(Output::Send { to: Contact::bare(from), lane: frame.lane(), frame: Box::new(frame) });
        }
    }
}
