//! Spreads the closings of a circle's codes, as `admission` spreads removals.

use std::time::Duration;

use super::admission::Admission;
use super::{SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::circle::{Closing, ClosingList, ClosingMessage, ClosingRecord, CompareClosings, MAX_CLOSINGS_AT_ONCE};
use crate::codec::List;
use crate::context::{Contact, Peer};

/// Most latecomers that a node remembers. One makes way for the next, and is refused again when it shows its pass.
const MAX_LATECOMERS: usize = 256;
/// Most links over which a member floods closings. Every join closes a code, so a flood over all links would cost their square.
const MAX_FLOODED: usize = 10;
/// Time after which a member with more links compares its new closings with all. The leader may have withheld one.
///
/// Idle connections close sooner. Otherwise, a series of joins would keep all members connected to each other.
const COMPARE_AFTER: Duration = Duration::from_secs(60);
/// Time after which it asks those whose closings have differed. Usually, one was still on its way.
const ASK_AFTER: Duration = Duration::from_secs(2);

fn send<P: Peer>(ctx: &mut SubgroupCtx<'_, P>, to: &Contact<P>, message: ClosingMessage) {
    ctx.out.emit(SubgroupEvent::SendClosing { to: to.clone(), message });
}

pub(super) fn send_closings<P: Peer>(ctx: &mut SubgroupCtx<'_, P>, to: &Contact<P>, records: &[ClosingRecord]) {
    for records in records.chunks(MAX_CLOSINGS_AT_ONCE) {
        send(ctx, to, ClosingMessage::Closings(ClosingList { closings: List::chop(records.to_vec()) }));
    }
}

impl<P: Peer> Admission<P> {
    pub(super) fn record_latecomer(&mut self, peer: P) {
        if self.latecomers.len() >= MAX_LATECOMERS && !self.latecomers.contains(&peer) {
            self.latecomers.pop_first();
        }
        self.latecomers.insert(peer);
    }

    fn has_many_links(&self) -> bool {
        self.heard.len() > MAX_FLOODED
    }

    /// Asks a member for its closings, if this node has any. Otherwise, the member asks.
    pub(super) fn compare_closings(&self, ctx: &mut SubgroupCtx<'_, P>, with: P) {
        if let digest @ Some(_) = self.roster.digest_closings() {
            send(ctx, &Contact::bare(with), ClosingMessage::Compare(CompareClosings { digest, answer: false }));
        }
    }
}

impl<P: Peer> Subgroups<P> {
    /// Returns whether this peer has heard that its code was closed before it came.
    pub(crate) fn is_latecomer(&self) -> bool {
        self.circle.as_ref().is_some_and(|circle| circle.roster.is_latecomer())
    }

    /// Returns whether this peer has refused another one as a latecomer. A member that has missed the closing may still follow that one.
    pub(crate) fn refuses_as_latecomer(&self, peer: P) -> bool {
        self.circle.as_ref().is_some_and(|circle| circle.latecomers.contains(&peer)) && !self.admits(peer)
    }

    /// Returns whether a latecomer has shown its pass since the last call.
    pub(crate) fn take_met_latecomer(&mut self) -> bool {
        self.circle.as_mut().is_some_and(|circle| std::mem::take(&mut circle.has_met_latecomer))
    }

    /// Adds a closing of the application. Returns false in an open network, and if the members would not keep it.
    pub(crate) fn add_closing(&mut self, ctx: &mut SubgroupCtx<'_, P>, Closing(records): Closing) -> bool {
        self.add_closing_records(ctx, self.me, records.clone());
        self.circle.as_ref().is_some_and(|circle| records.iter().all(|record| circle.roster.has_closing(record)))
    }

    pub(crate) fn on_closing_message(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, message: ClosingMessage) {
        let Some(circle) = &mut self.circle else { return };
        let (party, to) = (circle.roster.people().party(from), Contact::bare(from));
        match message {
            ClosingMessage::Compare(compare) => {
                let digest = circle.roster.digest_closings();
                if digest == compare.digest {
                    return;
                }
                if circle.has_many_links() && !compare.answer {
                    circle.differing.insert(from);
                    self.timers.start(ctx, ASK_AFTER, SubgroupTimer::AskForClosings);
                } else if circle.answers.take(ctx.now, party, 1) {
                    send_closings(ctx, &to, &circle.roster.closings().cloned().collect::<Vec<_>>());
                    if !compare.answer {
                        send(ctx, &to, ClosingMessage::Compare(CompareClosings { digest, answer: true }));
                    }
                }
            }
            ClosingMessage::Closings(ClosingList { closings }) => {
                if circle.checks.take(ctx.now, party, closings.len() as u64) {
                    self.on_closings(ctx, from, closings.into_inner());
                }
            }
        }
    }

    /// An inviter with an old backup closes its codes again, and names nobody. So its friends show it the closings that name them.
    fn on_closings(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, mut records: Vec<ClosingRecord>) {
        let is_member = self.admits(from);
        let Some(circle) = &mut self.circle else { return };
        if is_member {
            let missed = circle.roster.list_missed_closings(&records);
            if !missed.is_empty() && circle.answers.take(ctx.now, circle.roster.people().party(from), 1) {
                send_closings(ctx, &Contact::bare(from), &missed);
            }
        } else {
            // A latecomer's own records must not use up the room of the friend whose code it has.
            records.retain(|record| !circle.roster.refuses(&record.by));
        }
        self.add_closing_records(ctx, from, records);
    }

    fn add_closing_records(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, mut records: Vec<ClosingRecord>) {
        let Some(circle) = &mut self.circle else { return };
        records.retain(|record| circle.roster.add_closing(ctx.keys, record));
        if records.is_empty() {
            return;
        }
        self.apply_closings(ctx);
        self.spread_closings(ctx, from, &records);
        self.save_circle(ctx);
        ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: false });
    }

    /// Vouches for those who came in time, and expels the latecomers.
    pub(super) fn apply_closings(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(circle) = &mut self.circle else { return };
        let (vouched, latecomers) = circle.roster.apply_closings(ctx.keys);
        latecomers.into_iter().for_each(|peer| ctx.out.emit(SubgroupEvent::Expel(peer)));
        // They go out before the closing that has caused them. So nobody is expelled in between.
        self.spread_closings(ctx, self.me, &vouched);
    }

    /// Passes new closings on. With many links, only their signer and the leader tell the members on the list.
    fn spread_closings(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, records: &[ClosingRecord]) {
        let mut others = self.list_to_tell(from);
        let has_many_links = self.circle.as_ref().is_some_and(Admission::has_many_links);
        let tells_all = !has_many_links || from == self.me || self.leads();
        if !tells_all && let Some(home) = self.home() {
            others.retain(|other| home.is_led_by(other.peer) || home.list.member(other.peer).is_none());
            self.timers.start(ctx, COMPARE_AFTER, SubgroupTimer::CompareClosings);
        }
        for other in others {
            send_closings(ctx, &other, records);
        }
    }

    /// Asks the members whose closings have differed. They send theirs only if these still do.
    pub(super) fn ask_for_closings(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(circle) = &mut self.circle else { return };
        let digest = circle.roster.digest_closings();
        for member in std::mem::take(&mut circle.differing).intersection(&circle.heard) {
            send(ctx, &Contact::bare(*member), ClosingMessage::Compare(CompareClosings { digest, answer: true }));
        }
    }

    pub(super) fn compare_closings_with_all(&self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(circle) = &self.circle else { return };
        for member in circle.heard.iter().filter(|member| self.admits(**member)) {
            circle.compare_closings(ctx, *member);
        }
    }
}
