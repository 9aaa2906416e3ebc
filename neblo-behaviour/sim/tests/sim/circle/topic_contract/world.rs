//! A simulated circle whose members have disks. It writes down what happens to them, and what their readers get.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use neblo_protocol::Config;
use neblo_protocol::interface::{BatchSchedule, Command, Event};
use neblo_sim::Conditions;

use super::super::Friends;
use super::calls::Draft;
use super::history::{History, Id, Meeting, RELEASED_WITHIN, Sighting, Situation};

/// The last member runs a chatty program, and no quiet one.
pub(super) const MEMBERS: u32 = 8;

/// Half of the members accept weak anonymity.
pub(super) fn allows_weak_anonymity(member: u32) -> bool {
    member % 2 == 1
}

#[derive(Default)]
struct Computer {
    disk: BTreeMap<String, Vec<u8>>,
    /// The entries that its readers can get. `true` stands for a withdrawal.
    entries: BTreeMap<Id, bool>,
    /// The entries that it has offered since the world last looked.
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

pub(super) struct Backup {
    member: u32,
    disk: BTreeMap<String, Vec<u8>>,
    entries: BTreeMap<Id, bool>,
}

pub(super) struct World {
    pub(super) friends: Friends,
    pub(super) holders: BTreeSet<u32>,
    pub(super) history: History,
    computers: Rc<RefCell<Vec<Computer>>>,
    clock_offsets: BTreeMap<u32, i64>,
    /// One for each note of the history.
    pub(super) drafts: Vec<Draft>,
    /// The number of secrets so far.
    pub(super) created: u64,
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
        Self {
            friends,
            holders,
            history: History::default(),
            computers,
            clock_offsets: BTreeMap::new(),
            drafts: Vec::new(),
            created: 0,
        }
    }

    pub(super) fn now(&self) -> u64 {
        self.friends.sim.unix()
    }

    pub(super) fn find_next_batch(&self) -> u64 {
        BatchSchedule::default().find_next(self.now())
    }

    pub(super) fn read_clock(&self, member: u32) -> u64 {
        self.now().saturating_add_signed(self.clock_offsets.get(&member).copied().unwrap_or(0))
    }

    pub(super) fn set_clock_offset(&mut self, member: u32, seconds: i64) {
        self.friends.sim.set_clock_offset(member, seconds);
        self.clock_offsets.insert(member, seconds);
    }

    /// Corrects the first member's clock once it reaches two others, because a real node takes the median of its peers' clocks.
    ///
    /// All come back through that member. The other clocks stay wrong, which is harder than real life.
    fn correct_first_clock(&mut self) {
        let living = self.friends.sim.living();
        let Some(&first) = living.first() else { return };
        let find_side = |member: u32| self.friends.sim.conditions().partition.get(member as usize);
        if living.iter().filter(|member| find_side(**member) == find_side(first)).count() > 2 {
            self.set_clock_offset(first, 0);
        }
    }

    pub(super) fn is_online(&self, member: u32) -> bool {
        self.friends.sim.living().contains(&member)
    }

    pub(super) fn describe_situation(&self, caller: u32) -> Situation {
        let mut online = self.friends.sim.living();
        // A member with a wrong clock may be kept out. The others must do without it.
        online.retain(|member| self.read_clock(*member) == self.now());
        let partition = &self.friends.sim.conditions().partition;
        Situation {
            online: online.len(),
            has_holder: self.holders.iter().any(|holder| online.contains(holder)),
            other_holders: self.holders.iter().filter(|holder| self.is_online(**holder) && **holder != caller).count(),
            allows_weak: allows_weak_anonymity(caller),
            has_all_holders: self.history.holder_lost_at.is_none()
                && self.holders.iter().all(|holder| online.contains(holder)),
            is_split: !partition.is_empty(),
            has_wrong_clock: self.read_clock(caller) != self.now(),
        }
    }

    /// Gives each member a side of the network. Without any, the network heals.
    pub(super) fn split(&mut self, partition: Vec<u8>) {
        if partition != self.friends.sim.conditions().partition {
            self.history.accidents.push(self.now());
            self.friends.sim.set_conditions(Conditions { partition, ..Conditions::default() });
        }
    }

    pub(super) fn kill(&mut self, member: u32) {
        self.history.accidents.push(self.now());
        self.friends.sim.kill(member);
    }

    /// Kills a member, and tells nobody.
    pub(super) fn vanish(&mut self, member: u32) {
        self.history.accidents.push(self.now());
        self.friends.sim.vanish(member);
    }

    /// Starts a member, or starts it again.
    pub(super) fn start(&mut self, member: u32) {
        self.record_sightings();
        self.history.accidents.push(self.now());
        self.friends.restart(member);
        let computer = std::mem::take(&mut self.computers.borrow_mut()[member as usize]);
        let saved = computer.disk.values().cloned().collect();
        self.computers.borrow_mut()[member as usize].disk = computer.disk;
        self.friends.sim.command(member, |_| Command::RestorePosts { saved });
        self.computers.borrow_mut()[member as usize].news.retain(|(id, kind)| computer.entries.get(id) != Some(kind));
        let on = self.holders.contains(&member);
        self.friends.sim.command(member, |token| Command::HoldPosts { token, on });
    }

    pub(super) fn back_up(&self, member: u32) -> Backup {
        let computer = &self.computers.borrow()[member as usize];
        Backup { member, disk: computer.disk.clone(), entries: computer.entries.clone() }
    }

    /// Starts a member with its backup. Returns false, and does nothing, if its readers have got more since.
    pub(super) fn restore(&mut self, backup: Backup) -> bool {
        if self.computers.borrow()[backup.member as usize].entries != backup.entries {
            return false;
        }
        self.kill(backup.member);
        self.computers.borrow_mut()[backup.member as usize].disk = backup.disk;
        self.start(backup.member);
        true
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.friends.sim.run(Duration::from_secs(1));
            self.correct_first_clock();
            self.record_sightings();
            self.record_attendance();
        }
    }

    fn record_attendance(&mut self) {
        let batch = BatchSchedule::default().find_last(self.now());
        let is_attending = |holder: &u32| {
            let situation = self.describe_situation(*holder);
            self.is_online(*holder) && situation.online > 1 && !situation.is_split && !situation.has_wrong_clock
        };
        if self.now() == batch + RELEASED_WITHIN && self.holders.iter().all(is_attending) {
            self.history.attended_batches.insert(batch);
        }
    }

    /// Turns all computers off until this time.
    pub(super) fn sleep_until(&mut self, time: u64) {
        self.friends.sim.living().into_iter().for_each(|member| self.friends.sim.kill(member));
        self.record_sightings();
        self.friends.sim.run(Duration::from_secs(time.saturating_sub(self.now())));
    }

    pub(super) fn record_sightings(&mut self) {
        let at = self.now();
        for (member, computer) in (0..).zip(self.computers.borrow_mut().iter_mut()) {
            for (id, is_withdrawal) in computer.news.drain(..) {
                self.history.sightings.entry(id).or_default().push(Sighting { member, at, is_withdrawal });
            }
        }
    }

    pub(super) fn record_meeting(&mut self, is_last: bool) {
        let computers = self.computers.borrow();
        let list = |member: u32| {
            let entries = computers[member as usize].entries.iter();
            entries.filter(|(_, is_withdrawal)| !**is_withdrawal).map(|(id, _)| *id).collect()
        };
        let posts = self.friends.sim.living().into_iter().map(|member| (member, list(member))).collect();
        self.history.meetings.push(Meeting { at: self.now(), is_last, posts });
    }
}
