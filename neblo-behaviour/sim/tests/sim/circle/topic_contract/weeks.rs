//! Plays some weeks of a circle. Between its sessions, all computers are off, which costs no time to simulate.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use neblo_protocol::leader_rpc::SEALED_SIZES;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::super::leader_of;
use super::calls::Victim;
use super::checker::LIFETIME;
use super::history::{DAY, History};
use super::world::{MEMBERS, World};

const HOUR: u64 = 3_600;
/// Seconds in which a member that starts hears of the recalls.
const MEETS_WITHIN: u64 = 60;
const SESSIONS: usize = 12;
/// A repeat misses about one evening in ten.
const EVENINGS: usize = 5;

struct Story {
    world: World,
    rng: ChaCha8Rng,
    /// Whether no computer is ever on at the time of a batch.
    sleeps_at_night: bool,
    /// A member on a long journey, and the time of its return.
    away: (u32, u64),
    floods_left: u32,
}

pub(super) fn play(seed: u64) -> History {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let holders = (0..=seed % 3).map(|_| rng.random_range(0..MEMBERS - 1)).collect();
    let (sleeps_at_night, floods_left) = (rng.random_bool(0.2), if seed % 8 == 3 { 2 } else { 0 });
    let mut story = Story { world: World::new(seed, holders), rng, sleeps_at_night, away: (0, 0), floods_left };
    story.compare_visits();
    story.attend_batch();
    for _ in 0..SESSIONS {
        story.play_session();
    }
    story.settle();
    story.meet_on_last_days();
    story.world.history
}

impl Story {
    fn list_remaining(&self) -> Vec<u32> {
        (0..MEMBERS).filter(|member| Some(*member) != self.world.history.lost).collect()
    }

    fn start(&mut self, members: &[u32]) {
        for member in members {
            self.world.start(*member);
            self.world.run(1);
        }
    }

    /// Lets all remaining members meet, with right clocks.
    fn gather(&mut self) {
        self.world.split(Vec::new());
        (0..MEMBERS).for_each(|member| self.world.set_clock_offset(member, 0));
        self.start(&self.list_remaining());
        self.world.friends.wait_until_together(&self.list_remaining(), 900);
    }

    /// Counts a member's handovers in visits of two minutes, with posts and without.
    fn compare_visits(&mut self) {
        self.gather();
        let visitor = (1..MEMBERS).find(|member| !self.world.holders.contains(member)).unwrap();
        let senders = Rc::<RefCell<BTreeMap<[u8; 32], u32>>>::default();
        let seen = senders.clone();
        self.world.friends.sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Up(up)) = sent.frame
                && up.sealed.len() == SEALED_SIZES[1]
            {
                seen.borrow_mut().entry(blake3::hash(&up.sealed).into()).or_insert(sent.from);
            }
        });
        for visit in 0..4 {
            let end = self.world.now() + 120;
            self.world.start(visitor);
            self.world.run(20);
            (0..3).filter(|_| visit % 2 == 0).for_each(|_| self.world.post(visitor, true, None));
            self.world.run(end.saturating_sub(self.world.now()));
            self.world.history.visits[visit % 2] +=
                senders.take().values().filter(|sender| **sender == visitor).count();
        }
        self.world.friends.sim.watch_frames(|_| {});
    }

    /// Lets all meet for the next batch, unless no computer is ever on then.
    fn attend_batch(&mut self) {
        self.world.sleep_until(self.world.now() + HOUR);
        let batch = self.world.find_next_batch();
        self.world.sleep_until(if self.sleeps_at_night { batch + 12 * HOUR } else { batch - 120 });
        self.gather();
        self.world.run(300);
    }

    /// Sleeps until shortly before the next batch, or until an evening. Sometimes the whole circle pauses for weeks.
    fn sleep(&mut self) {
        let days = if self.rng.random_bool(0.08) { self.rng.random_range(15..40) } else { 0 };
        self.world.sleep_until(self.world.now() + days * DAY + HOUR);
        let time = match self.rng.random_bool(0.4) && !self.sleeps_at_night {
            true => self.world.find_next_batch() - self.rng.random_range(30..200),
            false => (self.world.now() / DAY + 1) * DAY + self.rng.random_range(11 * HOUR..22 * HOUR),
        };
        self.world.sleep_until(time);
    }

    fn play_session(&mut self) {
        self.sleep();
        let now = self.world.now();
        if self.away.1 < now && self.rng.random_bool(0.2) {
            self.gather();
            self.world.run(480);
            return self.world.record_meeting(false);
        }
        if self.away.1 < now && self.rng.random_bool(0.15) {
            self.away =
                (*self.world.holders.iter().choose(&mut self.rng).unwrap(), now + self.rng.random_range(5..45) * DAY);
        }
        let mut online = self.list_remaining();
        online.retain(|member| (*member != self.away.0 || self.away.1 < now) && self.rng.random_bool(0.75));
        let wrong = self.rng.random_range(0..3 * MEMBERS);
        for member in 0..MEMBERS {
            let offset = *[900, 3_600, 3 * DAY as i64, 400 * DAY as i64].choose(&mut self.rng).unwrap();
            let sign = if self.rng.random() { 1 } else { -1 };
            self.world.set_clock_offset(member, if member == wrong { sign * offset } else { 0 });
        }
        self.world.split(Vec::new());
        self.start(&online);
        self.world.run(20);
        for _ in 0..self.rng.random_range(4..14) {
            self.act(&online);
        }
        // Some sessions last long enough for repeats.
        self.world.run(if self.rng.random_bool(0.2) { 2_400 } else { 200 });
    }

    fn act(&mut self, online: &[u32]) {
        let living = self.world.friends.sim.living();
        let Some(&member) = living.iter().filter(|member| **member < MEMBERS - 1).choose(&mut self.rng) else { return };
        let leader = leader_of(&self.world.friends.sim, member).unwrap_or(member);
        let holder = *self.world.holders.iter().choose(&mut self.rng).unwrap();
        let important = *[member, leader, holder].choose(&mut self.rng).unwrap();
        let victim = self.rng.random_bool(0.1).then(|| (important, self.rng.random_range(0..1_500)));
        let is_for_batch = self.rng.random_bool(0.6);
        match self.rng.random_range(0..20) {
            0..8 => self.world.post(member, is_for_batch, victim),
            8..14 => self.withdraw_or_retry(member, is_for_batch, victim),
            14 => {
                let sides = (0..MEMBERS).map(|_| self.rng.random_range(0..2)).collect();
                self.world.split(sides);
                self.world.run(self.rng.random_range(0..60));
            }
            15 => self.world.split(Vec::new()),
            16 => self.world.vanish(important),
            17 | 18 if self.floods_left > 0 => {
                self.floods_left -= 1;
                let topics = *[1, 1_000].choose(&mut self.rng).unwrap();
                [false, true].into_iter().for_each(|is_for_batch| self.world.flood(is_for_batch, topics));
            }
            _ => {
                let member = online.choose(&mut self.rng).filter(|member| Some(**member) != self.world.history.lost);
                member.into_iter().for_each(|member| self.world.start(*member));
            }
        }
        if self.world.history.lost.is_none() && self.rng.random_bool(0.03) {
            self.lose(important);
        }
    }

    /// Picks a note, mostly a recent one. Its author tries it again if its call has failed. Otherwise, she or this member withdraws it.
    fn withdraw_or_retry(&mut self, member: u32, is_for_batch: bool, victim: Victim) {
        let notes = &self.world.history.notes;
        let recent = if self.rng.random_bool(0.6) { 4 } else { notes.len() };
        let number = notes.len() - 1 - self.rng.random_range(0..recent);
        let (first, is_posted) = (&notes[number].calls[0], notes[number].calls.iter().any(|call| call.result.is_ok()));
        let author = Some(first.member).filter(|author| self.world.friends.sim.living().contains(author));
        if is_posted {
            let member = author.filter(|_| self.rng.random_bool(0.8)).unwrap_or(member);
            self.withdraw_and_restore(member, number, is_for_batch, victim);
        } else if let Some(author) = author.filter(|_| self.world.now() < first.ended + 7 * DAY) {
            self.world.try_post(author, number, victim);
        }
    }

    /// Withdraws a note. After some recalls, the caller or a holder restores a backup from before it, and meets the others before the batch.
    fn withdraw_and_restore(&mut self, member: u32, number: usize, is_for_batch: bool, victim: Victim) {
        let holder = self.world.holders.iter().copied().find(|holder| self.world.is_online(*holder));
        let restorer = if number.is_multiple_of(2) { member } else { holder.unwrap_or(member) };
        let backup = self.world.back_up(restorer);
        self.world.withdraw(member, number, is_for_batch, victim);
        let history = &self.world.history;
        let note = &history.notes[number];
        let has_appeared = note.ids.iter().any(|id| history.sightings.contains_key(id));
        let is_recalled = !has_appeared && note.withdrawals.last().is_some_and(|call| call.result.is_ok());
        let situation = self.world.describe_situation(restorer);
        let meets_others = victim.is_none() && !situation.is_split && !situation.has_wrong_clock;
        let is_before_batch = self.world.now() + MEETS_WITHIN < self.world.find_next_batch();
        if is_recalled && number.is_multiple_of(3) && meets_others && is_before_batch && self.world.restore(backup) {
            self.world.history.notes[number].is_restored = true;
            self.world.run(MEETS_WITHIN);
        }
    }

    /// A computer is lost for good, or the founder removes its user. Another member holds if it was the last holder.
    fn lose(&mut self, member: u32) {
        if member != 0 && self.world.friends.sim.living().contains(&0) && self.rng.random_bool(0.3) {
            self.world.friends.remove(0, member);
            self.world.run(5);
        }
        self.world.kill(member);
        self.world.history.lost = Some(member);
        if self.world.holders.remove(&member) {
            self.world.history.holder_lost_at = Some(self.world.now());
        }
        if self.world.holders.is_empty() {
            let successor = (member + 1) % (MEMBERS - 1);
            self.world.holders.insert(successor);
            if self.world.is_online(successor) {
                self.world.start(successor);
            }
        }
    }

    /// All remaining members meet for each of four batches.
    fn settle(&mut self) {
        for round in 0..4 {
            self.attend_batch();
            if round == 0 && self.world.history.holder_lost_at.is_some() {
                self.spend_evenings();
            }
        }
        self.world.record_meeting(true);
    }

    /// Gives authors the time to repeat what a lost holder had. A repeat usually leaves in the first hour online, but has no deadline.
    fn spend_evenings(&mut self) {
        for _ in 0..EVENINGS {
            self.world.sleep_until(self.world.now() + HOUR);
            self.gather();
            self.world.run(3 * HOUR / 4);
        }
    }

    /// For each day on which posts have appeared, all meet shortly before the last of those may go.
    fn meet_on_last_days(&mut self) {
        let mut appearances = Vec::from_iter(self.world.history.sightings.values().map(|sightings| sightings[0].at));
        appearances.sort_unstable();
        let last_of_days: BTreeMap<_, _> = appearances.into_iter().map(|time| (time / DAY, time)).collect();
        for time in last_of_days.into_values().map(|appeared| appeared + LIFETIME - HOUR / 2) {
            if time > self.world.now() {
                self.world.sleep_until(time);
                self.gather();
                self.world.run(130);
                self.world.record_meeting(true);
            }
        }
    }
}
