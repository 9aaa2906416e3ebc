//! Tells a member's heirs its epoch.
//!
//! An heir needs a higher epoch than the dead owner had (design D3), but cannot ask for it. So it skips 1,024 epochs. An owner
//! that is more than 512 ahead of its successors tells them, and reports `Changing` until they have heard it. The heir's epoch is then
//! higher, unless all these successors die too.
//!
//! The owner sends its epoch to its first successor. Each member passes it on, to the end of the successor list. The last one
//! answers, and the answer returns the same way.

use std::time::Duration;

use derive_where::derive_where;

use super::epochs::HEIR_LEAP;
use super::{Hear, MAX_SUCCESSORS, Ring, RingCtx, RingMessage, RingTimer};
use crate::context::{Contact, Peer};

/// How often an owner repeats its epoch. Tuned by hand: longer than `FORWARD_WITHIN`.
const REPEAT_AFTER: Duration = Duration::from_secs(2);
/// How long a member waits for the answer to an epoch that it forwards. Tuned by hand: eight hops in each direction.
const FORWARD_WITHIN: Duration = Duration::from_millis(1_500);
/// Most epochs that a member forwards at once. A neighbour causes at most 4 r messages in that time.
const MAX_FORWARDS: usize = 4;
/// Repeats before an epoch counts as known. So a successor that forwards nothing cannot keep a range from its owner for long.
const MAX_REPEATS: u8 = 30;

/// Tracks which epoch of this member its successors know, and forwards those of other members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[derive_where(Default)]
pub(super) struct EpochAck<P> {
    /// The highest epoch that all successors know.
    acked_epoch: u64,
    announcement: Option<Announcement>,
    /// Epochs that this member forwards for its predecessor.
    forwards: Vec<Forward<P>>,
}

/// This member's epoch on its way to the successors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Announcement {
    hear: Hear,
    repeats: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Forward<P> {
    from: P,
    hear: Hear,
}

impl<P> EpochAck<P> {
    pub(super) fn new(acked_epoch: u64) -> Self {
        Self { acked_epoch, announcement: None, forwards: Vec::new() }
    }

    /// Returns the state for a new membership. The model checker's value stays.
    pub(super) fn renew(&self) -> Self {
        Self::new(if self.acked_epoch == u64::MAX { u64::MAX } else { 0 })
    }

    /// Announces the epoch again, because the first successor has changed.
    pub(super) fn restart(&mut self) {
        self.announcement = None;
    }
}

impl<P: Peer> Ring<P> {
    /// Returns whether the successors know this epoch well enough to exceed it. In a small ring, the roster contains the epoch.
    pub fn is_epoch_known(&self) -> bool {
        let far = self.epochs.own() > self.epoch_ack.acked_epoch.saturating_add(HEIR_LEAP / 2);
        !far || self.successors.is_empty() || self.roster.is_some()
    }

    /// Announces the epoch if the successors know too little of it.
    pub(super) fn send_new_epoch(&mut self, ctx: &mut RingCtx<'_, P>) {
        if self.is_epoch_known() || self.range().is_none() {
            self.epoch_ack.announcement = None;
            return;
        }
        if self.epoch_ack.announcement.is_some_and(|announcement| announcement.hear.epoch == self.epochs.own()) {
            return;
        }
        self.send_hear(ctx, 0);
    }

    fn send_hear(&mut self, ctx: &mut RingCtx<'_, P>, repeats: u8) {
        let Some(head) = self.successors.first() else { return };
        let hear = Hear { epoch: self.epochs.own(), hops: self.successors.len().min(MAX_SUCCESSORS) as u8 };
        ctx.out.send(&head.contact, RingMessage::Hear(hear));
        ctx.out.arm(REPEAT_AFTER, RingTimer::RepeatEpoch(hear.epoch));
        self.epoch_ack.announcement = Some(Announcement { hear, repeats });
    }

    /// Repeats the announcement, or ends it after too many repeats.
    pub(super) fn repeat_epoch(&mut self, ctx: &mut RingCtx<'_, P>, epoch: u64) {
        match self.epoch_ack.announcement.filter(|announcement| announcement.hear.epoch == epoch) {
            Some(Announcement { repeats, .. }) if repeats < MAX_REPEATS => self.send_hear(ctx, repeats + 1),
            Some(_) => {
                self.epoch_ack.acked_epoch = epoch;
                self.epoch_ack.announcement = None;
            }
            None => {}
        }
    }

    /// Stops waiting for the answer to a forwarded epoch.
    pub(super) fn forget_epoch(&mut self, epoch: u64) {
        self.epoch_ack.forwards.retain(|forward| forward.hear.epoch != epoch);
    }

    /// Handles an epoch of the predecessor, or of a member before it.
    pub(super) fn on_hear(&mut self, ctx: &mut RingCtx<'_, P>, from: P, hear: Hear) {
        if !self.is_member() || self.predecessor.as_ref().is_none_or(|before| before.contact.peer != from) {
            return;
        }
        self.epochs.observe(hear.epoch);
        let hops = hear.hops.min(MAX_SUCCESSORS as u8);
        let next = self.successors.first().filter(|_| hops > 1 && self.roster.is_none());
        let Some(next) = next.filter(|_| self.epoch_ack.acked_epoch < hear.epoch) else {
            return ctx.out.send(&Contact::bare(from), RingMessage::Heard(hear));
        };
        let forwards = &mut self.epoch_ack.forwards;
        if forwards.len() >= MAX_FORWARDS || forwards.iter().any(|forward| forward.hear.epoch == hear.epoch) {
            return;
        }
        // Do not forward it if this member's own announcement is as high and goes as far. One answer covers both.
        let covers = |own: Announcement| own.hear.epoch >= hear.epoch && own.hear.hops + 1 >= hops;
        if !self.epoch_ack.announcement.is_some_and(covers) {
            ctx.out.send(&next.contact, RingMessage::Hear(Hear { hops: hops - 1, ..hear }));
        }
        ctx.out.arm(FORWARD_WITHIN, RingTimer::ForgetEpoch(hear.epoch));
        forwards.push(Forward { from, hear });
    }

    /// Handles the answer that the successors know an epoch.
    pub(super) fn on_heard(&mut self, ctx: &mut RingCtx<'_, P>, from: P, heard: Hear) {
        if self.successors.first().is_none_or(|head| head.contact.peer != from) {
            return;
        }
        let EpochAck { acked_epoch, announcement, forwards } = &mut self.epoch_ack;
        if announcement.take_if(|announcement| announcement.hear == heard).is_some() {
            *acked_epoch = heard.epoch.max(*acked_epoch);
        }
        forwards.retain(|Forward { from, hear }| {
            let is_answered =
                hear.epoch == heard.epoch && hear.hops.min(MAX_SUCCESSORS as u8) <= heard.hops.saturating_add(1);
            if is_answered || hear.epoch <= *acked_epoch {
                ctx.out.send(&Contact::bare(*from), RingMessage::Heard(*hear));
            }
            !is_answered && hear.epoch > *acked_epoch
        });
    }
}
