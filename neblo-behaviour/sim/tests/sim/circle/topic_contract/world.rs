//! A simulated circle whose members have disks, and call topics as `neblo_behaviour` does.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use neblo_protocol::Config;
use neblo_protocol::interface::{Answer, BatchSchedule, Command, Event, Failure, MAX_POST, Submitted, TopicEntry};

use super::super::Friends;
use super::checker::{Call, DAY, History, Id, Meeting, Note, Sighting};

/// The last member runs a chatty program, and no quiet one.
pub(super) const MEMBERS: u32 = 8;

#[derive(Default)]
struct Computer {
    disk: BTreeMap<String, Vec<u8>>,
    /// What its readers can get. `true` stands for a withdrawal.
    entries: BTreeMap<Id, bool>,
    /// What it has offered since the world last looked.
    news: Vec<(Id, bool)>,
}

impl Computer {
    fn on_event(&mut self, event: &Event<u32>) {
        match event {
            Event::PostAdded { entry, .. } => {
                let (id, is_withdrawal) = (entry.compute_id(), entry.payload().is_none());
                self.entries.insert(id, is_withdrawal);
                self.news.push((id, is_withdrawal));
            }
            Event::PostExpired(id) => _ = self.entries.remove(id),
            Event::SavePosts { records, .. } => {
                for record in records {
                    self.disk.remove(&record.name);
                    self.disk.extend(record.bytes.clone().map(|bytes| (record.name.clone(), bytes)));
                }
            }
            _ => {}
        }
    }
}

pub(super) struct World {
    pub(super) friends: Friends,
    pub(super) holders: BTreeSet<u32>,
    pub(super) history: History,
    computers: Rc<RefCell<Vec<Computer>>>,
    created: u64,
}

impl World {
    pub(super) fn new(seed: u64, holders: BTreeSet<u32>) -> Self {
        let mut friends = Friends::gather(seed, MEMBERS, Config::default());
        friends.sim.model_idle_links(true);
        let computers = Rc::new(RefCell::new(Vec::from_iter((0..MEMBERS).map(|_| Computer::default()))));
        let (all, saved) = (computers.clone(), friends.saved.clone());
        friends.sim.set_application(Box::new(move |peer, event: &Event<u32>| {
            all.borrow_mut()[peer as usize].on_event(event);
            let is_post = matches!(event, Event::PostAdded { .. });
            if is_post { None } else { saved.borrow_mut().entry(peer).or_default().on_event(event) }
        }));
        (0..MEMBERS).for_each(|member| friends.sim.kill(member));
        Self { friends, holders, history: History::default(), computers, created: 0 }
    }

    pub(super) fn now(&self) -> u64 {
        self.friends.sim.unix()
    }

    pub(super) fn find_next_batch(&self) -> u64 {
        BatchSchedule::default().find_next(self.now())
    }

    /// Starts a member, or starts it again.
    pub(super) fn start(&mut self, member: u32) {
        self.record_sightings();
        self.friends.restart(member);
        let computer = std::mem::take(&mut self.computers.borrow_mut()[member as usize]);
        let saved = computer.disk.values().cloned().collect();
        self.computers.borrow_mut()[member as usize].disk = computer.disk;
        self.friends.sim.command(member, |_| Command::RestorePosts { saved });
        self.computers.borrow_mut()[member as usize].news.retain(|(id, kind)| computer.entries.get(id) != Some(kind));
        let on = self.holders.contains(&member);
        self.friends.sim.command(member, |token| Command::HoldPosts { token, on });
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.friends.sim.run(Duration::from_secs(1));
            self.record_sightings();
        }
    }

    /// Turns all computers off until this time.
    pub(super) fn sleep_until(&mut self, time: u64) {
        self.friends.sim.living().into_iter().for_each(|member| self.friends.sim.kill(member));
        self.record_sightings();
        self.friends.sim.run(Duration::from_secs(time.saturating_sub(self.now())));
    }

    fn record_sightings(&mut self) {
        let at = self.now();
        for (member, computer) in (0..).zip(self.computers.borrow_mut().iter_mut()) {
            for (id, is_withdrawal) in computer.news.drain(..) {
                self.history.sightings.entry(id).or_default().push(Sighting { member, at, is_withdrawal });
            }
        }
    }

    pub(super) fn record_meeting(&mut self, is_last: bool) {
        let computers = self.computers.borrow();
        let list = |member: u32| computers[member as usize].entries.iter().filter(|it| !it.1).map(|it| *it.0).collect();
        let posts = self.friends.sim.living().into_iter().map(|member| (member, list(member))).collect();
        self.history.meetings.push(Meeting { at: self.now(), is_last, posts });
    }

    fn create(&mut self, topic: &str, size: usize, is_for_batch: bool) -> (TopicEntry, TopicEntry) {
        self.created += 1;
        let day = if is_for_batch { self.find_next_batch() } else { self.now() } / DAY;
        let secret = blake3::hash(&self.created.to_be_bytes()).into();
        TopicEntry::create(topic.as_bytes(), &vec![7; size], day as u32, secret).unwrap()
    }

    fn submit(&mut self, member: u32, entry: TopicEntry, batch: Option<u64>, max_wait: Duration) -> u64 {
        // Half of the members accept weak anonymity.
        let allow_weak = member % 2 == 1;
        self.friends.sim.command(member, |token| Command::SubmitEntry { token, entry, batch, allow_weak, max_wait })
    }

    /// Makes up to three attempts. `victim` is a member that dies after so many milliseconds.
    fn call(
        &mut self,
        member: u32,
        entry: &TopicEntry,
        is_for_batch: bool,
        mut victim: Option<(u32, u64)>,
    ) -> (Call, Option<Submitted>) {
        let mut failure = Failure::TimedOut;
        for _ in 0..3 {
            let batch = is_for_batch.then(|| self.find_next_batch());
            let token = self.submit(member, entry.clone(), batch, Duration::from_secs(15));
            if let Some((victim, after)) = victim.take() {
                self.friends.sim.run(Duration::from_millis(after));
                self.friends.sim.kill(victim);
            }
            self.friends.sim.run_until(Duration::from_secs(26), |sim| !sim.answers(member, token).is_empty());
            self.record_sightings();
            match self.friends.sim.answers(member, token) {
                [Answer::Submitted(submitted)] => {
                    let result = Ok(submitted.batch().or(batch).unwrap_or(self.now()));
                    return (
                        Call { member, ended: self.now(), has_second_copy: submitted.has_second_copy(), result },
                        Some(submitted.clone()),
                    );
                }
                [Answer::Failed(answer)] => failure = answer.clone(),
                answers => assert!(!self.friends.sim.living().contains(&member), "a call ends with {answers:?}"),
            }
            if !matches!(failure, Failure::TimedOut | Failure::NoPath | Failure::ClocksDiffer) {
                break;
            }
            self.run(2);
        }
        (Call { member, ended: self.now(), has_second_copy: false, result: Err(failure) }, None)
    }

    pub(super) fn post(&mut self, member: u32, is_for_batch: bool, victim: Option<(u32, u64)>) {
        let (post, token) = self.create("board", 100, is_for_batch);
        let (calls, withdrawals) = (Vec::new(), Vec::new());
        self.history.notes.push(Note { post, token, is_for_batch, calls, withdrawals });
        self.try_post(member, self.history.notes.len() - 1, victim);
    }

    pub(super) fn try_post(&mut self, member: u32, number: usize, victim: Option<(u32, u64)>) {
        let Note { ref post, is_for_batch, .. } = self.history.notes[number];
        let (call, submitted) = self.call(member, &post.clone(), is_for_batch, victim);
        let note = &mut self.history.notes[number];
        note.calls.push(call);
        if let Some(submitted) = submitted {
            let token = submitted.complete_withdrawal(note.token.clone());
            // Every fourth token is like those of release 0.2.4.
            note.token = if number.is_multiple_of(4) { token } else { token.with_checksum(&[0; 32]) };
        }
    }

    pub(super) fn withdraw(&mut self, member: u32, number: usize, is_for_batch: bool, victim: Option<(u32, u64)>) {
        let (call, _) = self.call(member, &self.history.notes[number].token.clone(), is_for_batch, victim);
        self.history.notes[number].withdrawals.push(call);
    }

    /// Lets the chatty program take all the room that it can, in one topic or in many.
    pub(super) fn flood(&mut self, is_for_batch: bool, topics: u64) {
        for size in [MAX_POST, 500, 0] {
            for _ in 0..40 {
                let batch = is_for_batch.then(|| self.find_next_batch());
                let tokens = [(); 30].map(|()| {
                    let (post, _) = self.create(&format!("sensor {}", self.created % topics), size, is_for_batch);
                    self.submit(MEMBERS - 1, post, batch, Duration::ZERO)
                });
                self.run(3);
                let has_failed = |token| matches!(self.friends.sim.answers(MEMBERS - 1, token), [Answer::Failed(_)]);
                if tokens.into_iter().all(has_failed) {
                    break;
                }
            }
        }
    }
}
