//! Leaving the ring. A member gives its range to its first successor, then tells its neighbours (design D3, D4).

use super::outgoing::{Outgoing, Stage};
use super::{Nudge, Ring, RingCtx, RingEvent, RingMessage};
use crate::context::Peer;

/// Rounds of a second that the successor has to accept the range.
const OFFER_ROUNDS: u8 = 6;
/// The same if the range has data. A successor that leaves too accepts nothing until it has sent its own data.
const OFFER_ROUNDS_WITH_DATA: u8 = 30;
/// Rounds without a flow of data after which the member leaves the rest behind.
const MIGRATE_ROUNDS: u8 = 60;

/// Progress of a member that leaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Leaving {
    /// Rounds since it began to leave, or since data last flowed.
    rounds: u8,
}

impl<P: Peer> Ring<P> {
    /// Returns whether another member has accepted the whole range.
    pub(super) fn has_given_all(&self) -> bool {
        self.leaving.is_some() && self.find_own_offer().is_some_and(|outgoing| outgoing.stage != Stage::Offered)
    }

    fn find_own_offer(&self) -> Option<&Outgoing<P>> {
        let me = self.me.as_ref()?;
        self.outgoing.iter().find(|outgoing| outgoing.range.to == me.address)
    }

    /// Records whether the application keeps data at this member's addresses.
    pub(crate) fn set_has_data(&mut self, has_data: bool) {
        self.settings.has_data = has_data;
    }

    /// Leaves the ring. The successor gets the range, then [`RingEvent::Left`] follows.
    pub fn leave(&mut self, ctx: &mut RingCtx<'_, P>) {
        if !self.is_member() || self.successors.is_empty() && !self.awaits_first_successor() {
            return self.finish_leaving(ctx);
        }
        if self.leaving.is_none() {
            self.leaving = Some(Leaving::default());
            self.question = None;
            self.own_range.drop_pending();
            self.continue_leaving(ctx);
            self.arm_repeat(ctx);
            self.send_deferred(ctx);
        }
    }

    /// Returns whether this lone member has data, and is letting in a newcomer that can take it.
    fn awaits_first_successor(&self) -> bool {
        self.settings.has_data && self.successors.is_empty() && self.is_admitting()
    }

    /// Takes the next step of leaving.
    pub(super) fn continue_leaving(&mut self, ctx: &mut RingCtx<'_, P>) {
        if self.leaving.is_none() || self.awaits_first_successor() {
            return;
        }
        let Some(head) = self.successors.first().cloned() else { return self.finish_leaving(ctx) };
        match self.find_own_offer().map(|outgoing| outgoing.stage) {
            // Wait for open offers first. This member may have to take those ranges back.
            None if self.outgoing.iter().all(|outgoing| outgoing.stage != Stage::Offered) => {
                self.hand_over_all(ctx, head)
            }
            Some(_) if self.outgoing.open().next().is_none() => self.finish_leaving(ctx),
            _ => {}
        }
    }

    /// Counts a round of leaving. After too many rounds, the member leaves without a handover.
    pub(super) fn count_leaving_round(&mut self, ctx: &mut RingCtx<'_, P>) {
        let offer_rounds = if self.settings.has_data { OFFER_ROUNDS_WITH_DATA } else { OFFER_ROUNDS };
        let max_rounds = if self.has_given_all() { MIGRATE_ROUNDS } else { offer_rounds };
        let Some(leaving) = &mut self.leaving else { return };
        leaving.rounds = leaving.rounds.saturating_add(1);
        if leaving.rounds > max_rounds {
            return self.finish_leaving(ctx);
        }
        self.continue_leaving(ctx);
        // Another member may have become the first successor.
        self.stabilise(ctx);
    }

    fn finish_leaving(&mut self, ctx: &mut RingCtx<'_, P>) {
        let leaves = self.is_member();
        self.send_leaving(ctx);
        self.reset();
        if leaves {
            ctx.out.emit(RingEvent::Left);
        }
    }

    /// Tells all neighbours that this member has left.
    pub(super) fn send_leaving(&self, ctx: &mut RingCtx<'_, P>) {
        if !self.is_member() {
            return;
        }
        let small = self.roster.iter().flat_map(|roster| roster.members.iter());
        let mut recipients: Vec<_> = self.me.iter().map(|me| me.contact.peer).collect();
        for neighbour in small.chain(self.successors()).chain(&self.predecessor) {
            if !recipients.contains(&neighbour.contact.peer) {
                recipients.push(neighbour.contact.peer);
                ctx.out.send(&neighbour.contact, RingMessage::Nudge(Nudge { leaving: true }));
            }
        }
    }
}
