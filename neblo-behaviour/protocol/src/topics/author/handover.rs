//! Sends a handover on a path of its own, and reads its receipt.

use std::time::Duration;

use super::outbox::Record;
use super::{Call, compute_tag};
use crate::codec::Blob;
use crate::context::Peer;
use crate::interface::{Entry, Failure, Limit, MAX_TOPIC_CALLS};
use crate::leader_rpc::{Delivery, HANDOVER_SIZE};
use crate::seal::{open_padded, seal_padded};
use crate::topics::message::{Handover, Id, Receipt, Refusal};
use crate::topics::{TopicCtx, TopicEvent, TopicTimer, Topics};

/// Time limit for a path, the recipient's disk and the receipt.
pub(in crate::topics) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Most handovers that wait for a receipt, with those of cancelled calls.
const MAX_ATTEMPTS: usize = 3 * MAX_TOPIC_CALLS;

/// A sealed handover for a one-shot path.
#[derive(Debug)]
pub(crate) struct OneShot<P> {
    pub(crate) number: u64,
    pub(crate) delivery: Delivery,
    /// Without consent, the first relay must not belong to this member's user.
    pub(crate) holder: Option<P>,
    pub(crate) allow_weak: bool,
}

/// The content of a real handover.
#[derive(Debug)]
pub(super) struct Request<P> {
    pub(super) recipient: P,
    pub(super) id: Id,
    pub(super) entry: Entry,
    pub(super) batch: Option<u64>,
    pub(super) is_recall: bool,
}

#[derive(Debug)]
struct Sent<P> {
    call: u64,
    request: Request<P>,
    allow_weak: bool,
    /// The holder, if no earlier handover can have given it the entry.
    chosen: Option<(Id, P)>,
    /// Whether a cover handover would have left now.
    fills_slot: bool,
}

/// A handover that waits for its receipt.
#[derive(Debug)]
pub(super) struct Attempt<P> {
    /// Cover traffic has none.
    sent: Option<Sent<P>>,
    /// The secret that opens the receipt.
    secret: [u8; 32],
}

fn explain_refusal(refusal: u8, room: Limit) -> Failure {
    let failures = [
        (Refusal::NoRoom, room.into()),
        (Refusal::TooFast, Limit::PostRate.into()),
        (Refusal::WrongTime, Failure::ClocksDiffer),
        (Refusal::NotHolding, Failure::NoHolder),
    ];
    failures.into_iter().find(|(known, _)| *known as u8 == refusal).map_or(Failure::Refused, |(_, failure)| failure)
}

impl<P: Peer> Topics<P> {
    /// Sends the request of a call, unless it waits for a slot.
    pub(super) fn send_when_due(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        number: u64,
        call: &mut Call<P>,
        request: Request<P>,
    ) -> Result<(), Failure> {
        let (recipient, is_for_holder) = (request.recipient, request.batch.is_some());
        let fills_slot = is_for_holder && std::mem::take(&mut self.author.cover.is_slot_open);
        if is_for_holder
            && !fills_slot
            && !call.caller.is_some_and(|it| self.borrow_slot(ctx, call.began + it.max_wait))
        {
            return Ok(());
        }
        // From now on, no other call can tell that this holder lacks the entry.
        let target = Some((request.id, recipient));
        let of_calls = self.author.calls.values_mut().map(|call| &mut call.chosen);
        let of_attempts = self.author.attempts.values_mut().filter_map(|it| Some(&mut it.sent.as_mut()?.chosen));
        of_calls.chain(of_attempts).filter(|chosen| **chosen == target).for_each(|chosen| *chosen = None);
        let chosen = call.chosen.take_if(|chosen| Some(*chosen) == target);
        call.is_sending = true;
        self.start_attempt(
            ctx,
            recipient,
            Some(Sent { call: number, request, allow_weak: call.allow_weak, chosen, fills_slot }),
        )
    }

    pub(super) fn send_cover(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if let Some(&holder) = self.people.draw(ctx.rng, &self.list_recipients(), |holder| *holder) {
            let _has_no_path = self.start_attempt(ctx, holder, None);
        }
    }

    fn start_attempt(&mut self, ctx: &mut TopicCtx<'_, P>, to: P, sent: Option<Sent<P>>) -> Result<(), Failure> {
        if self.author.attempts.len() >= MAX_ATTEMPTS {
            return Err(Limit::Calls { what: "posts, with cancelled ones,", max: MAX_ATTEMPTS }.into());
        }
        let key = self.members.get(&to).ok_or(Failure::NoPath)?.sealing;
        let ((secret, reply), request) = (ctx.keys.generate(ctx.rng), sent.as_ref().map(|sent| &sent.request));
        let (entry, batch) = (request.map(|it| it.entry.clone()), request.and_then(|it| it.batch));
        let handover = Handover { reply, entry, batch, is_recall: request.is_some_and(|it| it.is_recall) };
        let sealed = seal_padded(ctx.keys, ctx.rng, &key, &handover, &[HANDOVER_SIZE]);
        let (recipient, sealed) = Blob::new(to.to_bytes()).zip(sealed).ok_or(Failure::Invalid("too long"))?;
        let (number, allow_weak) = (self.next_number(), sent.as_ref().is_none_or(|sent| sent.allow_weak));
        self.author.attempts.insert(number, Attempt { sent, secret });
        ctx.out.arm(ATTEMPT_TIMEOUT, TopicTimer::EndAttempt(number));
        let (delivery, holder) = (Delivery { recipient, sealed }, batch.map(|_| to));
        ctx.out.emit(TopicEvent::SendOneShot(OneShot { number, delivery, holder, allow_weak }));
        Ok(())
    }

    /// Ends an attempt whose handover has not left this node.
    pub(crate) fn on_unsent(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, failure: Failure) {
        let Some(Attempt { sent: Some(sent), .. }) = self.author.attempts.remove(&number) else { return };
        self.forget_holder(ctx, sent.chosen);
        if sent.fills_slot {
            self.send_cover(ctx);
        }
        self.resume_call(ctx, &sent, Some(failure));
    }

    /// Ends an attempt with its sealed receipt. Without one, nobody knows whether the handover has arrived.
    pub(crate) fn end_attempt(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, reply: Option<&[u8]>) {
        let Some(Attempt { sent, secret }) = self.author.attempts.remove(&number) else { return };
        if let Some(sent) = &sent {
            let receipt = reply.and_then(|sealed| open_padded(ctx.keys, &secret, sealed));
            let failure = receipt.map_or(Some(Failure::TimedOut), |receipt| self.record_receipt(ctx, sent, &receipt));
            self.resume_call(ctx, sent, failure);
        }
        if sent.is_none_or(|sent| sent.fills_slot) {
            self.continue_series(ctx);
        }
    }

    pub(in crate::topics) fn time_out_attempt(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        if self.author.attempts.contains_key(&number) {
            ctx.out.emit(TopicEvent::CloseOneShot(number));
            self.end_attempt(ctx, number, None);
        }
    }

    /// Updates the outbox, also if the call has ended. Returns the refusal.
    fn record_receipt(&mut self, ctx: &mut TopicCtx<'_, P>, sent: &Sent<P>, receipt: &Receipt) -> Option<Failure> {
        let Request { recipient, id, ref entry, batch, is_recall } = sent.request;
        let room = self.describe_room(ctx.unix, batch);
        let refusal = receipt.refusal.map(|refusal| explain_refusal(refusal, room));
        let tag = compute_tag(recipient);
        self.author.throttle.record_receipt(ctx.now, entry, batch, refusal.clone());
        let Some(batch) = batch else { return refusal };
        // A refused repeat also waits for the next batch. Each further one would show the holder again who is online.
        let is_repeat = self.author.outbox.find_outgoing(&id).is_some_and(|outgoing| outgoing.taken_by.is_some());
        if refusal.is_some() && !is_repeat {
            self.forget_holder(ctx, sent.chosen);
            return refusal;
        }
        self.change_outbox(ctx, id, |record| match record {
            Some(Record::Recall(recall)) if is_recall => recall.record_receipt(tag, receipt.state),
            Some(Record::Outgoing(outgoing)) if !is_recall && outgoing.entry == *entry => {
                // An earlier handover without a receipt may have given it to a holder, for an earlier batch.
                let is_only_copy = sent.chosen.is_some() && outgoing.holders.len() == 1;
                if is_repeat || is_only_copy || entry.is_withdrawal() {
                    outgoing.batch = batch;
                }
                outgoing.taken_by = Some(tag);
            }
            _ => {}
        });
        refusal
    }

    fn resume_call(&mut self, ctx: &mut TopicCtx<'_, P>, sent: &Sent<P>, failure: Option<Failure>) {
        let Some(mut call) = self.author.calls.remove(&sent.call) else { return };
        call.is_sending = false;
        match failure {
            None if sent.request.is_recall => {}
            None => call.taken.push(sent.request.id),
            Some(Failure::ServerIsFirstRelay) => call.avoided.push(sent.request.recipient),
            Some(failure) => return self.end_call(ctx, call, Err(failure)),
        }
        self.author.calls.insert(sent.call, call);
        self.advance_calls(ctx);
    }
}
