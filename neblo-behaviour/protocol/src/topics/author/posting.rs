//! Gives an entry to the leader, or to a holder for its batch.

use std::time::Duration;

use super::handover::Request;
use super::outbox::{OUTBOX_IS_FULL, Record};
use super::{Call, Step, compute_tag};
use crate::codec::List;
use crate::context::{Peer, Time};
use crate::interface::{Entry, Failure, Limit, day_at};
use crate::topics::message::{Id, Outgoing};
use crate::topics::room::{DAY_ROOM, HOLDER_ROOM, OWN_RESERVE, measure};
use crate::topics::{TopicCtx, Topics};

/// Time for which a node repeats a refusal by itself. A program that posts on regardless would fill the relays.
const REFUSAL_LIFETIME: Duration = Duration::from_millis(500);
const SECONDS_PER_DAY: u64 = 86_400;

#[derive(Debug)]
struct Refused {
    post: Entry,
    batch: Option<u64>,
    failure: Failure,
    at: Time,
}

/// Limits this node's own posts. The leader cannot, because it does not know who sends them.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The limit for calls under way bounds these.
    refused: Vec<Refused>,
    /// A day, and the bytes that this node has posted at once for it.
    posted: (u32, usize),
}

impl Throttle {
    pub(super) fn check(&mut self, now: Time, entry: &Entry, batch: Option<u64>) -> Result<(), Failure> {
        // A withdrawal makes room.
        self.refused.retain(|it| now.since(it.at) < REFUSAL_LIFETIME && !entry.is_withdrawal());
        let applies = |it: &&Refused| {
            (it.post.topic(), it.batch) == (entry.topic(), batch) && measure(&it.post) <= measure(entry)
        };
        self.refused.iter().find(applies).map_or(Ok(()), |it| Err(it.failure.clone()))
    }

    pub(super) fn record_receipt(&mut self, at: Time, post: &Entry, batch: Option<u64>, refusal: Option<Failure>) {
        match refusal {
            _ if post.is_withdrawal() => {}
            Some(failure @ Failure::LimitReached(_)) => {
                self.refused.push(Refused { post: post.clone(), batch, failure, at });
            }
            None if batch.is_none() => self.posted = (post.day(), self.count_posted(post.day()) + measure(post)),
            _ => {}
        }
    }

    fn count_posted(&self, day: u32) -> usize {
        if self.posted.0 == day { self.posted.1 } else { 0 }
    }
}

impl<P: Peer> Topics<P> {
    pub(super) fn plan_posting(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        call: &mut Call<P>,
        entry: Entry,
        batch: Option<u64>,
    ) -> Result<Step<P>, Failure> {
        let id = entry.compute_id();
        let recipient = match batch {
            Some(_) if call.taken.contains(&id) => return Ok(Step::Finish),
            Some(batch) => match self.choose_holder(ctx, call, (id, &entry), batch)? {
                Some(holder) => holder,
                None => return Ok(Step::Finish),
            },
            // The leader's receipt alone does not prove that a member has a copy.
            None if call.taken.contains(&id) => {
                return Ok(if self.log.covers(&id, entry.is_withdrawal()) { Step::Finish } else { Step::Wait });
            }
            None => {
                // The log has less if this node has withdrawn its posts.
                let used = self.author.throttle.count_posted(entry.day()).min(self.log.count_bytes(entry.day()));
                if used > DAY_ROOM.shared + OWN_RESERVE && !entry.is_withdrawal() && !self.log.covers(&id, false) {
                    return Err(self.describe_room(ctx.unix, None).into());
                }
                self.find_leader()?
            }
        };
        Ok(Step::Send(Request { recipient, id, entry, batch, is_recall: false }))
    }

    /// Returns the limit that an entry without room has reached, with the time until there is new room.
    pub(super) fn describe_room(&self, unix: u64, batch: Option<u64>) -> Limit {
        if batch.is_some() {
            let next_batch = self.schedule.find_next(unix);
            return Limit::PostsPerBatch { retry_after: Duration::from_secs(next_batch.saturating_sub(unix)) };
        }
        let midnight = (u64::from(day_at(unix)) + 1) * SECONDS_PER_DAY;
        Limit::PostsPerDay { retry_after: Duration::from_secs(midnight.saturating_sub(unix)) }
    }

    /// Chooses a holder, and writes it into the outbox. Returns `None` if the entry needs none.
    fn choose_holder(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        call: &mut Call<P>,
        (id, entry): (Id, &Entry),
        batch: u64,
    ) -> Result<Option<P>, Failure> {
        let oldest_day = self.find_agreed_oldest_day(ctx).unwrap_or(0);
        let mut outgoing = match self.author.outbox.get(&id) {
            _ if self.log.is_settled(&id, entry, oldest_day) => return Ok(None),
            Some(record) if record.entry().is_withdrawal() && !entry.is_withdrawal() => return Ok(None),
            Some(Record::Outgoing(outgoing)) if outgoing.entry == *entry => outgoing.clone(),
            _ if !self.author.outbox.fits(entry) => return Err(OUTBOX_IS_FULL.into()),
            _ => {
                let (entry, holders, allow_weak) = (entry.clone(), List::default(), call.allow_weak);
                Outgoing { entry, batch, holders, taken_by: None, allow_weak }
            }
        };
        if outgoing.taken_by.is_some() && (call.caller.is_some() || !self.needs_repeat(&outgoing, ctx.unix)) {
            return Ok(None);
        }
        let mut holders = self.list_recipients();
        let failure = if holders.is_empty() { Failure::NoHolder } else { Failure::ServerIsFirstRelay };
        holders.retain(|holder| !call.avoided.contains(holder));
        // The fewer have it, the fewer a withdrawal must reach.
        if let Some(known) = holders.iter().find(|holder| outgoing.holders.contains(&compute_tag(**holder))) {
            return Ok(Some(*known));
        }
        if call.chosen.is_some() {
            // The holder that this call chose has gone offline.
            return Err(Failure::NoPath);
        }
        let holder = *self.people.draw(ctx.rng, &holders, |holder| *holder).ok_or(failure)?;
        if !entry.is_withdrawal()
            && self.author.outbox.count_bytes(compute_tag(holder)) > HOLDER_ROOM.shared + OWN_RESERVE
        {
            return Err(self.describe_room(ctx.unix, Some(batch)).into());
        }
        outgoing.holders =
            List::new([&outgoing.holders[..], &[compute_tag(holder)]].concat()).ok_or(Failure::NoHolder)?;
        self.change_outbox(ctx, id, |record| *record = Some(outgoing.into()));
        call.chosen = Some((id, holder));
        Ok(Some(holder))
    }

    /// Lists the holders for this node's handovers. A holder prefers the others, so that two computers have its own posts.
    pub(super) fn list_recipients(&self) -> Vec<P> {
        let mut holders = self.list_holders();
        if holders.len() > 1 {
            holders.retain(|holder| *holder != self.me);
        }
        holders
    }

    /// Removes a holder from a record, because it has not got the entry.
    pub(super) fn forget_holder(&mut self, ctx: &mut TopicCtx<'_, P>, chosen: Option<(Id, P)>) {
        let Some((id, tag)) = chosen.map(|(id, holder)| (id, compute_tag(holder))) else { return };
        self.change_outbox(ctx, id, |record| {
            let Some(Record::Outgoing(outgoing)) = record else { return };
            outgoing.holders = List::chop(outgoing.holders.iter().copied().filter(|other| *other != tag).collect());
            if outgoing.holders.is_empty() {
                *record = None;
            }
        });
    }
}
