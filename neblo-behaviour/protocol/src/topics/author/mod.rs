//! Carries out the calls of an author. Each call plans its next step from the log and the outbox, so another call can go on with it.
//!
//! | an author | in |
//! |---|---|
//! | gives an entry to the leader or a holder | `posting` |
//! | takes back a post that has not appeared | `recall` |
//! | sends one handover, and reads its receipt | `handover` |
//! | hides it among empty ones | `cover` |
//! | keeps an entry until it appears | `outbox` |
//! | hands it over again if its holder is gone | `repeats` |

mod cover;
mod handover;
mod outbox;
mod posting;
mod recall;
mod repeats;

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use self::cover::Cover;
pub(super) use self::handover::ATTEMPT_TIMEOUT;
pub(crate) use self::handover::OneShot;
use self::handover::{Attempt, Request};
use self::outbox::{Outbox, SaveState};
use self::posting::Throttle;
use super::message::Id;
use super::{TopicCtx, TopicEvent, TopicTimer, Topics};
use crate::context::{Peer, Time};
use crate::hashing::{finish, hasher};
use crate::interface::{
    Answer, Custody, Entry, Failure, HolderTag, Limit, MAX_CALLS_PER_TOPIC, MAX_TOPIC_CALLS, Submitted, Token,
};

/// The command that waits for a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub(crate) token: Token,
    pub(crate) max_wait: Duration,
}

#[derive(Debug)]
struct Call<P> {
    /// The node's own repeats have none.
    caller: Option<Caller>,
    began: Time,
    id: Id,
    entry: Entry,
    /// The holders that a withdrawal's token names.
    custody: Option<Custody>,
    batch: Option<u64>,
    allow_weak: bool,
    /// Whether it waits for a receipt.
    is_sending: bool,
    /// The entries for which it has got one.
    taken: Vec<Id>,
    /// A holder that it has written into this record of the outbox, but that has not got the entry yet.
    chosen: Option<(Id, P)>,
    /// Holders that are its first relay, and would learn who sends.
    avoided: Vec<P>,
}

impl<P> Call<P> {
    fn new(caller: Option<Caller>, began: Time, mut entry: Entry, batch: Option<u64>, allow_weak: bool) -> Self {
        let (id, custody, taken, avoided) = (entry.compute_id(), entry.take_custody(), Vec::new(), Vec::new());
        Self { caller, began, id, entry, custody, batch, allow_weak, is_sending: false, taken, chosen: None, avoided }
    }
}

enum Step<P> {
    Send(Request<P>),
    Wait,
    Finish,
}

#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Author<P> {
    calls: BTreeMap<u64, Call<P>>,
    /// The handovers that wait for a receipt.
    attempts: BTreeMap<u64, Attempt<P>>,
    outbox: Outbox,
    /// When to repeat each record of the outbox that needs it.
    repeats: BTreeMap<Id, Time>,
    cover: Cover,
    throttle: Throttle,
}

fn compute_tag(holder: impl Peer) -> HolderTag {
    finish(hasher!("neblo 1 post holder").update(&holder.to_bytes()))
}

impl<P: Peer> Topics<P> {
    /// Starts a call. It ends with the first handover that fails.
    pub(crate) fn submit(
        &mut self,
        ctx: &mut TopicCtx<'_, P>,
        caller: Caller,
        entry: Entry,
        batch: Option<u64>,
        allow_weak: bool,
    ) -> Result<(), Failure> {
        self.find_leader()?;
        let entries = self.author.calls.values().filter(|call| call.caller.is_some()).map(|call| &call.entry);
        let alike = entries.filter(|other| other.is_withdrawal() == entry.is_withdrawal());
        let in_topic = alike.clone().filter(|other| other.topic() == entry.topic());
        if in_topic.count() >= MAX_CALLS_PER_TOPIC {
            return Err(Limit::Calls { what: "posts of one topic", max: MAX_CALLS_PER_TOPIC }.into());
        }
        if alike.count() >= MAX_TOPIC_CALLS {
            return Err(Limit::Calls { what: "posts", max: MAX_TOPIC_CALLS }.into());
        }
        self.author.throttle.check(ctx.now, &entry, batch)?;
        let max_wait = caller.max_wait.min(self.find_max_wait());
        let call = Call::new(Some(Caller { max_wait, ..caller }), ctx.now, entry, batch, allow_weak);
        if self.author.outbox.find_save_state(&call.id) == Some(SaveState::Failed) {
            self.change_outbox(ctx, call.id, |_| {});
        }
        let number = self.next_number();
        self.author.calls.insert(number, call);
        ctx.out.arm(max_wait + ATTEMPT_TIMEOUT, TopicTimer::EndCall(number));
        self.advance_call(ctx, number);
        Ok(())
    }

    pub(crate) fn cancel_call(&mut self, ctx: &mut TopicCtx<'_, P>, token: Token) {
        let found = self.author.calls.iter_mut().find(|(_, call)| call.caller.is_some_and(|it| it.token == token));
        if let Some((&number, call)) = found {
            call.caller = None;
            self.time_out_call(ctx, number);
        }
    }

    pub(super) fn time_out_call(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        if let Some(call) = self.author.calls.remove(&number) {
            self.end_call(ctx, call, Err(Failure::TimedOut));
        }
    }

    /// Lets all calls go on that can, the node's own ones last.
    pub(super) fn advance_calls(&mut self, ctx: &mut TopicCtx<'_, P>) {
        let waiting = self.author.calls.iter().filter(|(_, call)| !call.is_sending);
        let mut waiting: Vec<_> = waiting.map(|(number, call)| (call.caller.is_none(), *number)).collect();
        waiting.sort_unstable();
        waiting.into_iter().for_each(|(_, number)| self.advance_call(ctx, number));
    }

    fn advance_call(&mut self, ctx: &mut TopicCtx<'_, P>, number: u64) {
        let Some(mut call) = self.author.calls.remove(&number) else { return };
        let went_on = match self.plan_step(ctx, &mut call) {
            Ok(Step::Finish) => return self.end_call(ctx, call, Ok(())),
            Ok(Step::Send(request)) => self.send_when_due(ctx, number, &mut call, request),
            Ok(Step::Wait) => Ok(()),
            Err(failure) => Err(failure),
        };
        match went_on {
            Ok(()) => _ = self.author.calls.insert(number, call),
            Err(failure) => self.end_call(ctx, call, Err(failure)),
        }
    }

    /// Plans the next step. The outbox must be saved before a post leaves, and before any call succeeds.
    fn plan_step(&mut self, ctx: &mut TopicCtx<'_, P>, call: &mut Call<P>) -> Result<Step<P>, Failure> {
        let step = match call.entry.secret() {
            Some(secret) => self.plan_withdrawal(ctx, call, secret)?,
            None => self.plan_posting(ctx, call, call.entry.clone(), call.batch)?,
        };
        match (self.author.outbox.find_save_state(&call.id), &step) {
            (None, _) => Ok(step),
            (_, Step::Send(_) | Step::Wait) if call.entry.is_withdrawal() => Ok(step),
            (Some(SaveState::Pending(_)), _) => Ok(Step::Wait),
            (Some(SaveState::Failed), _) if call.taken.is_empty() => Err(Failure::NotSaved),
            (Some(SaveState::Failed), _) => Err(Failure::TimedOut),
        }
    }

    fn end_call(&mut self, ctx: &mut TopicCtx<'_, P>, call: Call<P>, result: Result<(), Failure>) {
        self.forget_holder(ctx, call.chosen);
        let Some(Caller { token, .. }) = call.caller else { return };
        let answer = match result {
            Ok(()) => Answer::Submitted(self.describe_submission(&call)),
            Err(failure) => Answer::Failed(failure),
        };
        ctx.out.emit(TopicEvent::Answer(token, Box::new(answer)));
    }

    fn describe_submission(&self, call: &Call<P>) -> Submitted {
        let Some(outgoing) = self.author.outbox.find_outgoing(&call.id) else {
            // An earlier call's post may have appeared with its batch.
            let appeared = self.log.get(&call.id).filter(|_| call.batch.is_some() && !call.entry.is_withdrawal());
            let batch = appeared.map_or(0, |stamped| stamped.order / 1_000);
            let custody = Custody { batch, holders: Default::default(), checksum: None };
            return Submitted { custody, has_second_copy: true };
        };
        let custody = Custody { batch: outgoing.batch, holders: outgoing.holders.clone(), checksum: None };
        Submitted { custody, has_second_copy: outgoing.taken_by != Some(compute_tag(self.me)) }
    }
}
