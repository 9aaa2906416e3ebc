//! Withdraws a post. One that has not appeared is *recalled* from each holder that may have it.
//!
//! Only the author's node knows all those holders. Another node goes by the token, which names them until the post is due.
//!
//! Each recall also publishes a tombstone, which tells neither topic nor payload. It stops a holder or author who has missed the recall,
//! or whose storage comes back from a backup.
//!
//! A token without a checksum may be mistyped, or be from another circle. So it succeeds only if somebody knows its post, or if that has expired.

use super::handover::Request;
use super::outbox::{OUTBOX_IS_FULL, Record};
use super::{Call, Step, compute_tag};
use crate::codec::List;
use crate::context::Peer;
use crate::interface::{Failure, HolderTag, day_at};
use crate::topics::log::find_oldest_day;
use crate::topics::markers::{MAX_DELAY_DAYS, create_tombstone, is_marker};
use crate::topics::message::{Id, PostState, Recall};
use crate::topics::{TopicCtx, Topics};

impl Recall {
    /// Records a holder's confirmation.
    pub(super) fn record_receipt(&mut self, holder: HolderTag, state: Option<u8>) {
        self.untold = List::chop(self.untold.iter().copied().filter(|other| *other != holder).collect());
        self.was_held |= state == Some(PostState::Held as u8);
        self.has_appeared |= state == Some(PostState::Appeared as u8);
    }
}

impl<P> Call<P> {
    fn has_checksum(&self) -> bool {
        self.custody.as_ref().is_some_and(|custody| custody.checksum.is_some())
    }

    fn names_no_holder(&self) -> bool {
        self.custody.as_ref().is_some_and(|custody| custody.holders.is_empty())
    }
}

impl<P: Peer> Topics<P> {
    pub(super) fn plan_withdrawal(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        call: &mut Call<P>,
        secret: [u8; 32],
    ) -> Result<Step<P>, Failure> {
        let recall = match self.author.outbox.get(&call.id) {
            Some(Record::Recall(recall)) if !self.is_recall_too_late(&call.id, recall) => {
                if recall.is_dormant {
                    self.start_recall(ctx, call)
                } else {
                    recall.clone()
                }
            }
            None if !self.log.covers(&call.id, false) && self.is_gone(call, find_oldest_day(ctx.unix)) => {
                return self.confirm_expiry(ctx, call);
            }
            _ if self.has_appeared(call) => return self.plan_posting(ctx, call, call.entry.clone(), call.batch),
            None if self.find_caught_up_since().is_none() => return Ok(Step::Wait),
            None if call.names_no_holder() => return Err(Failure::UnknownPost),
            None if !self.author.outbox.fits(&call.entry) => return Err(OUTBOX_IS_FULL.into()),
            _ => self.start_recall(ctx, call),
        };
        if let Some(recipient) = self.list_untold(&recall).into_iter().find(|holder| !call.avoided.contains(holder)) {
            let batch = Some(self.schedule.find_next(ctx.unix));
            return Ok(Step::Send(Request {
                recipient,
                id: call.id,
                entry: call.entry.clone(),
                batch,
                is_recall: true,
            }));
        }
        if call.caller.is_none() {
            return Ok(Step::Finish);
        }
        let is_post_known = call.has_checksum() || recall.was_held;
        let knows_holders = match &call.custody {
            Some(custody) => is_post_known && ctx.unix < custody.batch,
            // A token without custody is from release 0.2.3, whose author has stored nothing to repeat.
            None => is_post_known || Some(call.entry.day()) < self.find_agreed_oldest_day(ctx),
        };
        let is_sure = recall.untold.is_empty() && (recall.is_complete || knows_holders);
        let entry = create_tombstone(secret, recall.day);
        // The moment of a tombstone tells nothing if its post never appears.
        match self.plan_posting(ctx, call, entry, call.batch.filter(|_| !is_sure))? {
            Step::Finish if !is_sure => {
                if call.custody.is_none() && !recall.is_complete && recall.untold.is_empty() {
                    // The next call asks the holders that are here then.
                    self.change_outbox(ctx, call.id, |record| *record = None);
                }
                let is_before_batch = call.custody.as_ref().is_some_and(|custody| ctx.unix < custody.batch);
                // It has told all holders that are here, except one that is its first relay.
                Err(if !self.list_untold(&recall).is_empty() {
                    Failure::ServerIsFirstRelay
                } else if is_before_batch && recall.untold.is_empty() {
                    Failure::UnknownPost
                } else {
                    Failure::Unconfirmed
                })
            }
            Step::Finish if !recall.is_complete => {
                let complete = Recall { is_complete: true, ..recall };
                self.change_outbox(ctx, call.id, |record| *record = Some(complete.into()));
                Ok(Step::Finish)
            }
            step => Ok(step),
        }
    }

    pub(super) fn is_recall_too_late(&self, id: &Id, recall: &Recall) -> bool {
        recall.has_appeared || self.log.get(id).is_some_and(|stamped| !stamped.entry.is_withdrawal())
    }

    /// Returns whether a withdrawal may be published as it is, because its post is no secret.
    fn has_appeared(&self, call: &Call<P>) -> bool {
        self.log.covers(&call.id, false)
            || is_marker(&call.entry)
            || call.names_no_holder() && call.has_checksum()
            || self.author.outbox.get(&call.id).is_some_and(|record| record.entry().is_withdrawal())
    }

    fn is_gone(&self, call: &Call<P>, oldest_day: u32) -> bool {
        let delay = if call.names_no_holder() { 0 } else { MAX_DELAY_DAYS };
        // The token's day alone may be mistyped.
        let due_day = call.custody.as_ref().map(|custody| day_at(custody.batch).max(call.entry.day()));
        let has_expired = due_day.is_some_and(|day| day.saturating_add(delay) < oldest_day);
        self.log.is_outlived(&call.id, &call.entry, oldest_day)
            || has_expired && self.log.list_posts_with_lock(call.entry.compute_lock()).is_empty()
    }

    /// Ends a withdrawal whose post has expired by this node's clock, once another member agrees on the date.
    fn confirm_expiry(&self, ctx: &TopicCtx<'_, P>, call: &Call<P>) -> Result<Step<P>, Failure> {
        match self.find_caught_up_since().and(self.find_agreed_oldest_day(ctx)) {
            None => Ok(Step::Wait),
            Some(oldest_day) if self.is_gone(call, oldest_day) => Ok(Step::Finish),
            Some(_) => Err(Failure::ClocksDiffer),
        }
    }

    /// Puts a recall into the outbox. It takes the place of the post, which the node then repeats no more.
    fn start_recall(&mut self, ctx: &mut TopicCtx<'_, P>, call: &Call<P>) -> Recall {
        let own = self.author.outbox.find_holders(&call.id);
        let named = own.or(call.custody.as_ref().map(|custody| &custody.holders)).cloned();
        let recall = Recall {
            withdrawal: call.entry.clone(),
            day: day_at(self.schedule.find_last(ctx.unix)),
            untold: named.unwrap_or_else(|| List::chop(self.list_holders().into_iter().map(compute_tag).collect())),
            is_complete: own.is_some(),
            allow_weak: call.allow_weak,
            was_held: false,
            has_appeared: false,
            is_dormant: false,
        };
        self.change_outbox(ctx, call.id, |record| *record = Some(recall.clone().into()));
        recall
    }

    /// Replaces each post that another member has recalled with a dormant recall, which has no payload.
    ///
    /// The node sends nothing for it, because a holder could compare who is online.
    pub(super) fn apply_foreign_recalls(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let day = day_at(self.schedule.find_last(ctx.unix));
        let create_recall = |(id, record): (&Id, &Record)| {
            let Record::Outgoing(outgoing) = record else { return None };
            let secret = self.log.markers.find_secret(&outgoing.entry)?;
            let recall = Recall {
                withdrawal: outgoing.entry.create_withdrawal(secret),
                day,
                untold: outgoing.holders.clone(),
                is_complete: true,
                allow_weak: outgoing.allow_weak,
                was_held: false,
                has_appeared: false,
                is_dormant: true,
            };
            (!self.log.covers(id, false)).then_some((*id, recall))
        };
        for (id, recall) in self.author.outbox.iter().filter_map(create_recall).collect::<Vec<_>>() {
            self.change_outbox(ctx, id, |record| *record = Some(recall.into()));
        }
    }

    /// Lists the members that are here, and have yet to confirm a recall.
    pub(super) fn list_untold(&self, recall: &Recall) -> Vec<P> {
        let is_untold = |member: &P| !recall.untold.is_empty() && recall.untold.contains(&compute_tag(*member));
        self.members.keys().copied().filter(is_untold).collect()
    }
}
