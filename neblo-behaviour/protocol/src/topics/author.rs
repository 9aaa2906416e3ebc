//! Hands entries over to the leader or a holder, each on a path of its own.
//!
//! While a holder is here, every member also sends empty handovers at random times. Only the holder can tell them from real ones. So
//! neither a relay nor the leader learns when a post for a batch was handed over.

use std::time::Duration;

use super::message::{Handover, Receipt, Refusal};
use super::{TopicCtx, TopicEvent, TopicTimer, Topics};
use crate::codec::Blob;
use crate::context::{Peer, below, chance};
use crate::interface::{Entry, Failure, Token};
use crate::leader_rpc::{Delivery, HANDOVER_SIZE};
use crate::seal::{open_padded, seal_padded};

/// Most handovers of one node that wait for a receipt. Further ones fail as `Overloaded`.
const MAX_ATTEMPTS: usize = 64;
/// Time limit for a path, the recipient's disk and the receipt.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Mean time between two empty handovers. Nineteen of twenty sessions of an hour then have one.
const COVER_INTERVAL: Duration = Duration::from_secs(20 * 60);

/// A handover that waits for its receipt.
#[derive(Debug)]
pub(super) struct Attempt {
    /// Cover traffic has none.
    token: Option<Token>,
    /// The secret that opens the receipt.
    secret: [u8; 32],
}

fn explain_refusal(refusal: u8) -> Failure {
    let failures = [
        (Refusal::NoRoom, Failure::NoRoom),
        (Refusal::TooFast, Failure::Overloaded),
        (Refusal::WrongTime, Failure::ClocksDiffer),
        (Refusal::NotHolding, Failure::NoHolder),
    ];
    failures.into_iter().find(|(known, _)| *known as u8 == refusal).map_or(Failure::Refused, |(_, failure)| failure)
}

impl<P: Peer> Topics<P> {
    /// Makes one attempt to hand an entry over. Unless it `trusts_holder`, the holder's user must not be its first relay.
    pub(crate) fn hand_over(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        token: Token,
        entry: Entry,
        batch: Option<u64>,
        trusts_holder: bool,
    ) -> Result<(), Failure> {
        let leader = self.find_leader()?;
        let recipient = if batch.is_some() { self.draw_holder(ctx).ok_or(Failure::NoHolder)? } else { leader };
        let hidden_from = Some(recipient).filter(|_| batch.is_some() && !trusts_holder);
        self.start_attempt(ctx, Some(token), (recipient, hidden_from), Some(entry), batch)
    }

    fn draw_holder(&self, ctx: &mut TopicCtx<'_, P>) -> Option<P> {
        self.people.draw(ctx.rng, &self.list_holders(), |holder| *holder).copied()
    }

    fn start_attempt(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        token: Option<Token>,
        (recipient, hidden_from): (P, Option<P>),
        entry: Option<Entry>,
        batch: Option<u64>,
    ) -> Result<(), Failure> {
        if self.attempts.len() >= MAX_ATTEMPTS {
            return Err(Failure::Overloaded);
        }
        let key = self.members.get(&recipient).ok_or(Failure::NoPath)?.sealing;
        let (secret, reply) = ctx.keys.generate(ctx.rng);
        let sealed = seal_padded(ctx.keys, ctx.rng, &key, &Handover { reply, entry, batch }, &[HANDOVER_SIZE]);
        let (recipient, sealed) = Blob::new(recipient.to_bytes()).zip(sealed).ok_or(Failure::Invalid("too long"))?;
        let number = self.next_number();
        self.attempts.insert(number, Attempt { token, secret });
        ctx.out.arm(ATTEMPT_TIMEOUT, TopicTimer::EndAttempt(number));
        ctx.out.emit(TopicEvent::SendOneShot { number, delivery: Delivery { recipient, sealed }, hidden_from });
        Ok(())
    }

    /// Ends an attempt with its sealed receipt, or with the reason why there is none.
    pub(crate) fn end_attempt(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64, reply: Result<&[u8], Failure>) {
        let Some(Attempt { token: Some(token), secret }) = self.attempts.remove(&number) else { return };
        let receipt = reply.and_then(|sealed| open_padded(ctx.keys, &secret, sealed).ok_or(Failure::NoPath));
        let result = receipt.and_then(|Receipt { refusal }| refusal.map(explain_refusal).map_or(Ok(()), Err));
        ctx.out.emit(TopicEvent::Answer(token, result));
    }

    pub(super) fn time_out_attempt(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        if self.attempts.contains_key(&number) {
            ctx.out.emit(TopicEvent::CloseOneShot(number));
            self.end_attempt(ctx, number, Err(Failure::TimedOut));
        }
    }

    /// Decides whether to send cover traffic before the next tick. Each moment has the same chance, so a real handover breaks no rhythm.
    pub(super) fn plan_cover(&mut self, ctx: &mut TopicCtx<'_, P>, since_last_tick: Duration) {
        let share = since_last_tick.min(super::TICK).div_duration_f64(COVER_INTERVAL);
        if !self.list_holders().is_empty() && chance(ctx.rng, share) {
            let after = below(ctx.rng, super::TICK.as_millis() as usize);
            ctx.out.arm(Duration::from_millis(after as u64), TopicTimer::SendCover);
        }
    }

    pub(super) fn send_cover(&mut self, ctx: &mut TopicCtx<'_, P>) {
        if let Some(holder) = self.draw_holder(ctx) {
            let _has_no_path = self.start_attempt(ctx, None, (holder, None), None, None);
        }
    }
}
