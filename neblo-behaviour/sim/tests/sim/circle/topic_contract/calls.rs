//! The calls of programs. They run the same [`Retries`] as `neblo_behaviour`, with its default deadline.

use std::time::Duration;

use neblo_protocol::interface::{
    Answer, BatchSchedule, Command, DEFAULT_DEADLINE, Failure, MAX_POST, Retries, Submitted, TopicEntry,
};

use super::history::{Call, DAY, Note, Situation};
use super::world::{MEMBERS, World, allows_weak_anonymity};

/// Each token with a checksum is for this circle.
const CIRCLE: [u8; 32] = [0; 32];

/// A member that dies so many milliseconds after a call has begun.
pub(super) type Victim = Option<(u32, u64)>;

/// A note, as its author keeps it between her calls.
pub(super) struct Draft {
    is_for_batch: bool,
    secret: [u8; 32],
    day: u32,
    may_have_arrived: bool,
    token: Option<TopicEntry>,
}

/// A call under way.
struct OpenCall {
    member: u32,
    is_for_batch: bool,
    victim: Victim,
    began: u64,
    situation: Situation,
    retries: Retries,
}

impl World {
    fn create_secret(&mut self) -> [u8; 32] {
        self.created += 1;
        blake3::hash(&self.created.to_be_bytes()).into()
    }

    /// Returns when an entry of this moment appears, by a member's clock.
    fn choose_time(&self, member: u32, is_for_batch: bool) -> u64 {
        let now = self.read_clock(member);
        if is_for_batch { BatchSchedule::default().find_next(now) } else { now }
    }

    fn submit(&mut self, member: u32, entry: TopicEntry, batch: Option<u64>, max_wait: Duration) -> u64 {
        let allow_weak = allows_weak_anonymity(member);
        self.friends.sim.command(member, |token| Command::SubmitEntry { token, entry, batch, allow_weak, max_wait })
    }

    fn begin_call(&self, member: u32, is_for_batch: bool, victim: Victim) -> OpenCall {
        let situation = self.describe_situation(member);
        OpenCall { member, is_for_batch, victim, began: self.now(), situation, retries: Retries::default() }
    }

    fn find_time_left(&self, call: &OpenCall) -> Duration {
        DEFAULT_DEADLINE.saturating_sub(Duration::from_secs(self.now() - call.began))
    }

    /// Makes one attempt, for the time `due`. It is cancelled at the call's deadline.
    fn attempt(&mut self, call: &mut OpenCall, entry: TopicEntry, due: u64) -> Result<Submitted, Failure> {
        let member = call.member;
        let token = self.submit(member, entry, call.is_for_batch.then_some(due), Retries::limit_wait(DEFAULT_DEADLINE));
        if let Some((victim, after)) = call.victim.take() {
            self.friends.sim.run(Duration::from_millis(after));
            self.kill(victim);
        }
        let time_left = self.find_time_left(call);
        self.friends.sim.run_until(time_left, |sim| !sim.answers(member, token).is_empty());
        self.record_sightings();
        match self.friends.sim.answers(member, token) {
            [Answer::Submitted(submitted)] => Ok(submitted.clone()),
            [Answer::Failed(failure)] => Err(failure.clone()),
            [] if !self.is_online(member) => Err(Failure::Closed),
            [] => {
                self.friends.sim.command(member, |_| Command::Cancel { token });
                Err(Failure::TimedOut)
            }
            answers => panic!("a call ends with {answers:?}"),
        }
    }

    /// Waits before another attempt, or returns the failure that ends the call.
    fn pause_after(&mut self, call: &mut OpenCall, failure: Failure) -> Result<(), Failure> {
        call.retries.record(failure.clone())?;
        self.friends.sim.run(Retries::PAUSE);
        if self.find_time_left(call).is_zero() || !self.is_online(call.member) { Err(failure) } else { Ok(()) }
    }

    /// A success has the time at which the entry is due, and whether it has a second copy.
    fn end_call(&self, call: OpenCall, result: Result<(u64, bool), Failure>) -> Call {
        let OpenCall { member, is_for_batch, began, situation, .. } = call;
        let has_second_copy = matches!(result, Ok((_, true)));
        // A program with a wrong clock is told a wrong time for what appears at once.
        let result = result.map(|(due, _)| if is_for_batch { due } else { self.now() });
        Call { member, is_for_batch, began, ended: self.now(), situation, has_second_copy, result }
    }

    pub(super) fn post(&mut self, member: u32, is_for_batch: bool, victim: Victim) {
        let secret = self.create_secret();
        self.drafts.push(Draft { is_for_batch, secret, day: 0, may_have_arrived: false, token: None });
        self.history.notes.push(Note::default());
        self.try_post(member, self.drafts.len() - 1, victim);
    }

    pub(super) fn try_post(&mut self, member: u32, number: usize, victim: Victim) {
        let mut call = self.begin_call(member, self.drafts[number].is_for_batch, victim);
        let result = self.keep_posting(&mut call, number);
        let call = self.end_call(call, result);
        self.history.notes[number].calls.push(call);
    }

    fn keep_posting(&mut self, call: &mut OpenCall, number: usize) -> Result<(u64, bool), Failure> {
        loop {
            let due = self.choose_time(call.member, call.is_for_batch);
            let draft = &mut self.drafts[number];
            if !draft.may_have_arrived {
                draft.day = (due / DAY) as u32;
            }
            let (post, withdrawal) = TopicEntry::create(b"board", &[7; 100], draft.day, draft.secret).unwrap();
            let ids = &mut self.history.notes[number].ids;
            ids.retain(|id| *id != post.compute_id());
            ids.push(post.compute_id());
            let result = self.attempt(call, post.clone(), due);
            let draft = &mut self.drafts[number];
            match result {
                Ok(submitted) => {
                    let token = submitted.complete_withdrawal(withdrawal);
                    // Every fourth token has no checksum, like those that users hold from release 0.2.4.
                    draft.token = Some(if number.is_multiple_of(4) { token } else { token.with_checksum(&CIRCLE) });
                    return Ok((submitted.batch().unwrap_or(due), submitted.has_second_copy()));
                }
                Err(failure) => {
                    draft.may_have_arrived =
                        call.retries.may_have_arrived(&post, due, &failure, draft.may_have_arrived);
                    self.pause_after(call, failure)?;
                }
            }
        }
    }

    pub(super) fn withdraw(&mut self, member: u32, number: usize, is_for_batch: bool, victim: Victim) {
        let mut call = self.begin_call(member, is_for_batch, victim);
        let result = self.keep_withdrawing(&mut call, &self.drafts[number].token.clone().unwrap());
        let call = self.end_call(call, result);
        self.history.notes[number].withdrawals.push(call);
    }

    fn keep_withdrawing(&mut self, call: &mut OpenCall, token: &TopicEntry) -> Result<(u64, bool), Failure> {
        loop {
            let due = self.choose_time(call.member, call.is_for_batch);
            match self.attempt(call, token.clone(), due) {
                Ok(submitted) => return Ok((submitted.batch().unwrap_or(due), submitted.has_second_copy())),
                Err(failure) => self.pause_after(call, failure)?,
            }
        }
    }

    /// Lets the chatty program take all the room that it can, in one topic or in many. It waits for nothing, and repeats nothing.
    pub(super) fn flood(&mut self, is_for_batch: bool, topics: u64) {
        let member = MEMBERS - 1;
        for size in [MAX_POST, 500, 0] {
            for _ in 0..40 {
                let due = self.choose_time(member, is_for_batch);
                let tokens = [(); 30].map(|()| {
                    let secret = self.create_secret();
                    let topic = format!("sensor {}", self.created % topics);
                    let (post, _) =
                        TopicEntry::create(topic.as_bytes(), &vec![7; size], (due / DAY) as u32, secret).unwrap();
                    self.submit(member, post, is_for_batch.then_some(due), Duration::ZERO)
                });
                self.run(3);
                let has_failed = |token| matches!(self.friends.sim.answers(member, token), [Answer::Failed(_)]);
                if tokens.into_iter().all(has_failed) {
                    break;
                }
            }
        }
        self.history.floods.push(self.now());
    }
}
