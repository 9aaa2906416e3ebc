//! Keeps successors and predecessor correct, by Zave's rules (design D2, rules 3 to 6).

use std::time::Duration;

use super::outgoing::NewOwner;
use super::roster::Departure;
use super::{
    ANSWER_WITHIN, Ask, Neighbours, Notify, Nudge, Principal, RangeStart, Ring, RingCtx, RingEvent, RingMessage,
    RingTimer,
};
use crate::address::AddrRange;
use crate::codec::List;
use crate::context::{Contact, Peer};

/// Wait before asking again after the answer "busy".
const RETRY_BUSY_AFTER: Duration = Duration::from_millis(150);

/// An unanswered question to another member (Zave's rule 6).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Question<P> {
    request: u64,
    pub(super) to: Contact<P>,
    goal: Goal<P>,
}

/// Why a member asks another one for its neighbours.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Goal<P> {
    /// To copy the successors of the first successor (rule 3).
    Stabilise,
    /// To adopt the first successor's predecessor as the first successor (rule 5).
    AdoptCloser,
    /// To merge with another ring. There, the other member owns this member's address.
    MergeRings,
    /// To keep the old predecessor if it is alive. Another member wants its place (rule 4).
    KeepPredecessor { old: Principal<P>, notify: Notify<P> },
}

impl<P: Peer> Question<P> {
    /// Returns the other member, unless it is the first successor.
    pub(super) fn contact(&self) -> Option<&Contact<P>> {
        (self.goal != Goal::Stabilise).then_some(&self.to)
    }
}

impl<P: Peer> Ring<P> {
    /// Asks the first successor for its neighbours (rule 3).
    pub(super) fn stabilise(&mut self, ctx: &mut RingCtx<'_, P>) {
        self.repeat_roster(ctx);
        if !self.is_member() || self.question.is_some() || self.has_given_all() {
            return;
        }
        if let Some(head) = self.successors.first().cloned() {
            self.send_ask(ctx, head.contact, Goal::Stabilise);
        }
    }

    pub(super) fn send_ask(&mut self, ctx: &mut RingCtx<'_, P>, to: Contact<P>, goal: Goal<P>) {
        let request = self.fresh_request();
        ctx.out.send(&to, RingMessage::Ask(Ask { request, known: None }));
        self.question = Some(Question { request, to, goal });
        ctx.out.arm(ANSWER_WITHIN, RingTimer::AbandonQuestion(request));
    }

    /// Handles a question without an answer. This does not mean a death: under load, an answer may be late.
    pub(super) fn abandon_question(&mut self, ctx: &mut RingCtx<'_, P>, request: u64) {
        let question = self.question.take_if(|question| question.request == request);
        if question.is_some_and(|question| question.goal == Goal::AdoptCloser) {
            self.keep_head(ctx);
        }
    }

    /// Keeps the first successor, because no closer member has answered.
    fn keep_head(&mut self, ctx: &mut RingCtx<'_, P>) {
        if self.successors.is_empty() {
            ctx.out.emit(RingEvent::Isolated);
        } else {
            self.send_notify(ctx);
        }
    }

    /// Asks again after the answer "busy", unless another question has been asked since.
    pub(super) fn retry_busy(&mut self, ctx: &mut RingCtx<'_, P>, request: u64) {
        if self.question.is_none() && self.last_request == request {
            self.stabilise(ctx);
        }
    }

    /// Answers a question, or answers "busy" while an own question is open (rule 6).
    pub(super) fn on_ask(&mut self, ctx: &mut RingCtx<'_, P>, from: P, ask: Ask) {
        let busy = self.question.is_some() && self.is_member() && self.me.is_some() && self.settings.rules.busy;
        let me = self.me.clone().filter(|_| self.is_member());
        let start = self.own_range.predecessor_start.as_ref().filter(|_| self.leaving.is_none());
        let answer = Neighbours {
            request: ask.request,
            busy,
            predecessor: self.predecessor.clone().filter(|_| me.is_some()),
            successors: List::chop(self.successors.to_vec()),
            open: self.roster.is_none(),
            epoch: Some(self.epochs.highest()),
            before: start.map(|start| start.after),
            founder: self.founder_if_member(),
            me,
            same: false,
        };
        ctx.out.send(&Contact::bare(from), RingMessage::Neighbours(answer));
    }

    pub(super) fn on_neighbours(&mut self, ctx: &mut RingCtx<'_, P>, from: P, answer: Neighbours<P>) {
        // A short answer needs a digest in the question, and this member sends none.
        if answer.same {
            return;
        }
        let question = self.question.take_if(|open| open.request == answer.request && open.to.peer == from);
        let Some(Question { goal, .. }) = question else { return };
        self.epochs.observe(answer.epoch.unwrap_or(0));
        match goal {
            Goal::KeepPredecessor { old, notify } => {
                // This member only wants to know whether the peer is alive, so "busy" is enough. A new member may not know yet that
                // it has joined. Then it does not name itself.
                let is_alive = match answer.me {
                    Some(sender) => sender.is(&old),
                    None => self.outgoing.open().any(|outgoing| outgoing.to.is(&old)),
                };
                self.on_predecessor_answer(ctx, is_alive, old, notify);
            }
            Goal::Stabilise | Goal::AdoptCloser if answer.busy && self.successors.is_empty() => {
                ctx.out.emit(RingEvent::Isolated);
            }
            // A lone member copies no list from this answer. So it need not wait until the other one is free.
            Goal::MergeRings if self.is_alone() && self.is_small() => self.on_other_ring_answer(ctx, from, answer),
            _ if answer.busy => ctx.out.arm(RETRY_BUSY_AFTER, RingTimer::RetryBusy(self.last_request)),
            Goal::Stabilise => self.on_head_answer(ctx, from, answer),
            Goal::AdoptCloser => self.on_closer_answer(ctx, from, answer),
            Goal::MergeRings => self.on_other_ring_answer(ctx, from, answer),
        }
    }

    fn on_head_answer(&mut self, ctx: &mut RingCtx<'_, P>, from: P, answer: Neighbours<P>) {
        let Some(head) = self.successors.first().filter(|head| head.contact.peer == from).cloned() else { return };
        // If the peer has joined again, it is another member now.
        let Some(sender) = answer.me.clone().filter(|sender| sender.is(&head)) else {
            return self.remove_neighbour(ctx, from);
        };
        if self.roster.is_some() {
            // The roster decides in a small ring. The answer only shows whether the ring has outgrown it.
            if answer.open {
                self.roster = None;
            } else {
                self.compare_founders(ctx, &answer);
            }
            return;
        }
        self.adopt(sender, &answer.successors);
        let Some(me) = self.me.clone() else { return };
        let is_known = answer.predecessor.as_ref().is_some_and(|other| other.is(&me));
        self.successors.confirmed_start = answer.before.filter(|_| is_known);
        self.confirm(ctx);
        let closer = answer.predecessor.filter(|closer| {
            let between = AddrRange { after: me.address, to: head.address };
            between.contains_strictly(closer.address) && closer.contact.peer != me.contact.peer
        });
        match closer {
            Some(closer) if !self.settings.rules.contact_first => {
                let rest = self.successors.to_vec();
                self.adopt(closer, &rest);
                self.send_notify(ctx);
            }
            Some(closer) => self.send_ask(ctx, closer.contact, Goal::AdoptCloser),
            None => self.send_notify(ctx),
        }
        if self.waits_for_head() {
            ctx.out.arm(RETRY_BUSY_AFTER, RingTimer::RetryBusy(self.last_request));
        }
    }

    fn on_closer_answer(&mut self, ctx: &mut RingCtx<'_, P>, from: P, answer: Neighbours<P>) {
        let Some(me) = self.me.clone() else { return };
        // All successors may have died since.
        let head = self.successors.first().map_or(me.address, |head| head.address);
        let between = AddrRange { after: me.address, to: head };
        match answer.me.filter(|sender| sender.contact.peer == from && between.contains_strictly(sender.address)) {
            Some(closer) => {
                self.adopt(closer, &answer.successors);
                self.send_notify(ctx);
                // A third member may lie even closer.
                self.stabilise(ctx);
            }
            None => self.keep_head(ctx),
        }
    }

    /// Notifies the first successor. In a small ring, this tells the founder that this peer has joined.
    pub(super) fn send_notify(&self, ctx: &mut RingCtx<'_, P>) {
        let founder = self.roster.as_ref().map(|roster| roster.members.first());
        if let (Some(me), Some(head)) = (&self.me, founder.unwrap_or(self.successors.first())) {
            if head.is(me) {
                return;
            }
            let notify = Notify { me: me.clone(), epoch: Some(self.epochs.highest()), start: Some(self.start()) };
            ctx.out.send(&head.contact, RingMessage::Notify(notify));
        }
    }

    /// Replaces the whole list with one peer's answer (rule 3). It never merges two lists (rule 5).
    pub(super) fn adopt(&mut self, head: Principal<P>, rest: &[Principal<P>]) {
        let Some(me) = &self.me else { return };
        if self.successors.replace(me, head, rest, self.settings.max_successors) {
            self.epoch_ack.restart();
        }
    }

    /// Handles a notification. Only this can give a member another predecessor (rule 4).
    pub(super) fn on_notify(&mut self, ctx: &mut RingCtx<'_, P>, from: P, notify: Notify<P>) {
        let notifier = &notify.me;
        let Some(me) = self.me.clone().filter(|_| self.is_member()) else { return };
        if notifier.contact.peer != from || from == me.contact.peer || notifier.address == me.address {
            return;
        }
        self.epochs.observe(notify.epoch.unwrap_or(0));
        if self.roster.is_some() {
            return self.on_notify_founder(ctx, notifier);
        }
        if self.leaving.is_some() || self.incoming.departed().iter().any(|departed| departed.is(notifier)) {
            return;
        }
        let Some(old) = self.predecessor.clone() else { return self.replace_dead_predecessor(ctx, notify) };
        let is_closer = AddrRange { after: old.address, to: me.address }.contains_strictly(notifier.address);
        if is_closer || old.is(notifier) {
            self.take_predecessor(ctx, notify.me, notify.start);
        } else if old.contact.peer == from {
            // The old predecessor has joined again at another address.
            self.remove_neighbour(ctx, from);
            self.replace_dead_predecessor(ctx, notify);
        } else if self.question.is_none() {
            self.send_ask(ctx, old.contact.clone(), Goal::KeepPredecessor { old, notify });
        }
    }

    /// Replaces a dead predecessor by a notifier, and inherits the dead member's range.
    ///
    /// A living member may own the range before that one. If this member knows it, it asks it first (rule 5).
    fn replace_dead_predecessor(&mut self, ctx: &mut RingCtx<'_, P>, notify: Notify<P>) {
        let gap = AddrRange { after: notify.me.address, to: self.own_range.after() };
        let is_skipped = |at| gap.after != gap.to && (gap.contains_strictly(at) || at == gap.to);
        let Some(skipped) = self.own_range.predecessor_start.clone().filter(|start| is_skipped(start.after)) else {
            return self.take_predecessor(ctx, notify.me, notify.start);
        };
        self.inherit(ctx, skipped.after);
        match skipped.owner {
            // This peer was that owner before it started again. No answer would ever come.
            Some(owner) if self.me.as_ref().is_some_and(|me| me.contact.peer == owner.contact.peer) => {
                self.on_predecessor_answer(ctx, false, owner, notify);
            }
            Some(owner) if self.question.is_none() => {
                self.send_ask(ctx, owner.contact.clone(), Goal::KeepPredecessor { old: owner, notify });
            }
            Some(_) => {}
            None => self.take_predecessor(ctx, notify.me, notify.start),
        }
    }

    fn on_predecessor_answer(
        &mut self,
        ctx: &mut RingCtx<'_, P>,
        is_alive: bool,
        old: Principal<P>,
        notify: Notify<P>,
    ) {
        // Another member may have become the predecessor since.
        if self.leaving.is_some() || self.predecessor.as_ref().is_some_and(|predecessor| !predecessor.is(&old)) {
            return;
        }
        if !is_alive {
            self.predecessor = None;
            self.own_range.drop_pending();
            self.own_range.forget_start_at(&old);
            self.replace_dead_predecessor(ctx, notify);
        } else if self.predecessor.is_none() {
            self.take_predecessor(ctx, old, None);
        }
    }

    /// Adopts a predecessor, and moves the start of this member's range to its address. `start` is the start of its own range.
    fn take_predecessor(&mut self, ctx: &mut RingCtx<'_, P>, new: Principal<P>, start: Option<RangeStart<P>>) {
        if self.leaving.is_some() {
            return;
        }
        ctx.out.emit(RingEvent::Seen(new.contact.clone()));
        if self.successors.is_empty() {
            self.successors.push(new.clone());
        }
        self.replace_predecessor(ctx, new.clone());
        if !self.set_pending_range(ctx, new.address) {
            self.move_start(ctx, &new, NewOwner::Member);
        }
        let borders = self.own_range.claimed_after() == new.address;
        self.own_range.predecessor_start = start.filter(|_| borders);
    }

    /// Sets the predecessor, and tells the old one. Otherwise, that one would learn of the new member in its next round, perhaps a
    /// minute later.
    pub(super) fn replace_predecessor(&mut self, ctx: &mut RingCtx<'_, P>, new: Principal<P>) {
        let old = self.predecessor.replace(new.clone());
        if let Some(old) = old.filter(|old| !old.is(&new)) {
            ctx.out.send(&old.contact, RingMessage::Nudge(Nudge { leaving: false }));
        }
    }

    pub(super) fn on_nudge(&mut self, ctx: &mut RingCtx<'_, P>, from: P, nudge: &Nudge) {
        if nudge.leaving && self.roster.is_some() {
            self.remove_from_roster(ctx, from, Departure::Left);
        } else if nudge.leaving {
            self.remove_neighbour(ctx, from);
        } else if self.successors.first().is_some_and(|head| head.contact.peer == from) {
            self.stabilise(ctx);
        }
    }

    pub(super) fn remove_neighbour(&mut self, ctx: &mut RingCtx<'_, P>, peer: P) {
        if !self.is_member() {
            return;
        }
        let head_lost = self.successors.remove(peer);
        if head_lost {
            self.epoch_ack.restart();
        }
        // This member's range does not grow before another predecessor appears.
        if self.predecessor.take_if(|old| old.contact.peer == peer).is_some() {
            self.own_range.drop_pending();
        }
        let question = self.question.take_if(|question| question.to.peer == peer);
        self.end_handovers_with(ctx, peer);
        if !self.is_member() {
            return;
        }
        let mut closer_lost = false;
        match question.map(|question| question.goal) {
            Some(Goal::KeepPredecessor { old, notify }) => self.on_predecessor_answer(ctx, false, old, notify),
            Some(Goal::AdoptCloser) => {
                closer_lost = true;
                self.send_notify(ctx);
            }
            _ => {}
        }
        // This member may still wait for the answer of a closer successor.
        let waits_for_closer = self.question.as_ref().is_some_and(|open| open.goal == Goal::AdoptCloser);
        if (head_lost || closer_lost) && self.successors.is_empty() && !waits_for_closer {
            // If the list covered the whole ring, only the predecessor is left. Otherwise, other members live beyond the dead ones.
            // This member and its predecessors would then form a second ring (design D2, rule 7).
            match self.predecessor.clone().filter(|_| self.successors.covers_ring()) {
                Some(last) => self.successors.push(last),
                None => return ctx.out.emit(RingEvent::Isolated),
            }
        }
        if head_lost {
            self.stabilise(ctx);
        }
    }
}
