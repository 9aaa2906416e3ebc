//! Fingers: links to distant members (NEBLO paper §6.1, design D6).
//!
//! A member knows only roughly where a finger lies: between the distance d of its level and d (1 + delta). No frame carries the
//! finger's address.
//!
//! A route may take only a finger that surely lies before its target, and so falls short. In a vast ring, a member whose program uses
//! the ring therefore also keeps fingers of fine levels. They are as imprecise as the others, but one of them ends closer to the
//! target.

use std::time::Duration;

use rand::Rng;

use super::{Level, MAX_SUCCESSORS, Principal, Ring};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time};

/// Number of fingers for each whole level (design D6). A fine level has one.
const FINGERS_PER_LEVEL: usize = 2;
/// A ring is vast if the successor list covers less than one part in this many: from about 128 members on. In a smaller ring, the
/// nearest of three copies is mostly two hops away without fine levels.
const VAST_FACTOR: u128 = 16;
/// Fine levels reach this many times as far as the successor list. Farther ones would seldom have the owner among their successors.
const FINE_REACH: u128 = 8;
/// Passes over all levels when a peer is new to the ring, or its ring has grown. Tuned by hand: one for each finger of a level.
const FIRST_PASSES: u8 = 2;
/// Rounds between a new member's regular requests, and the number of these requests. Tuned by hand: minutes after many members have
/// joined, routes are as short as they can be.
const YOUNG_ROUNDS: u32 = 15;
const YOUNG_REQUESTS: u32 = 24;
/// Rounds between later requests. Tuned by hand: they replace all fingers within some hours.
const SELDOM_ROUNDS: u32 = 600;
/// Most lost fingers that a member replaces one by one. When it loses more, it requests all levels.
const MAX_LOST: usize = 16;
/// Most requests in a round.
const MAX_REQUESTS_PER_ROUND: usize = 4;
/// Factor that widens the slack, because a target lies a little before its owner.
const SLACK_MARGIN: f64 = 1.0625;
/// How long routes avoid an unreachable peer. Tuned by hand: the ring repairs its lists within a few rounds.
const BACK_OFF_FOR: Duration = Duration::from_secs(10);
/// Most peers that routes avoid at once.
const MAX_BACKED_OFF: usize = 64;

/// A link to a distant member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finger<P> {
    /// Its level.
    pub level: Level,
    /// The farthest that it may lie.
    upper: u128,
    /// The peer.
    pub contact: Contact<P>,
    /// Number of messages that it has forwarded.
    pub delivered: u64,
}

/// The fingers of a peer, at most two for each level.
#[derive(Clone, Debug)]
pub struct Fingers<P> {
    fingers: Vec<Finger<P>>,
    delta: f64,
    /// Whether to keep fingers of fine levels in a vast ring.
    has_fine_levels: bool,
    /// What the successor list covered when this member last began to fill them.
    fine_covered: u128,
    next_level: Level,
    /// Passes over all levels that are still due.
    due: u8,
    /// Levels that have lost a finger and need another one.
    lost: Vec<Level>,
    /// Regular requests since the last pass.
    regular_requests: u32,
    /// Rounds since the last regular request.
    idle_rounds: u32,
    /// Most whole levels that this peer has requested in one pass.
    levels: u32,
    /// Unreachable peers that routes avoid, and since when.
    backed_off: Vec<(P, Time)>,
    /// Peers that routes avoid for as long as an obstacle lasts.
    obstructed: Vec<P>,
}

impl<P: Peer> Fingers<P> {
    /// Creates an empty set. `delta` says how roughly a member knows a finger's distance.
    pub fn new(delta: f64) -> Self {
        Self {
            fingers: Vec::new(),
            delta,
            has_fine_levels: false,
            fine_covered: u128::MAX,
            next_level: Level::TOP,
            due: FIRST_PASSES,
            lost: Vec::new(),
            regular_requests: 0,
            idle_rounds: 0,
            levels: 0,
            backed_off: Vec::new(),
            obstructed: Vec::new(),
        }
    }

    /// Keeps fingers of fine levels from now on. They shorten routes, but each costs a connection.
    pub fn add_fine_levels(&mut self) {
        self.has_fine_levels = true;
    }

    /// Begins a pass if the ring has become vast, or has grown by a third since. Regular requests would fill the new fine levels only
    /// within hours.
    pub fn follow_growth(&mut self, ring: &Ring<P>) {
        let Some(covered) = ring.measure_successors() else { return };
        if self.has_fine_levels && is_vast(covered) && covered < self.fine_covered / 4 * 3 {
            self.fine_covered = covered;
            self.next_level = Level::TOP;
            self.due = self.due.max(1);
        }
    }

    /// Returns all fingers.
    pub fn iter(&self) -> impl Iterator<Item = &Finger<P>> {
        self.fingers.iter()
    }

    /// Avoids an unreachable peer for some time.
    pub fn back_off(&mut self, peer: P, now: Time) {
        self.backed_off.retain(|(other, since)| *other != peer && now.since(*since) < BACK_OFF_FOR);
        if self.backed_off.len() >= MAX_BACKED_OFF {
            self.backed_off.remove(0);
        }
        self.backed_off.push((peer, now));
    }

    /// Stops avoiding a peer that was reached, and peers whose time is up.
    pub fn end_back_offs(&mut self, now: Time, reached: Option<P>) {
        self.backed_off.retain(|(peer, since)| Some(*peer) != reached && now.since(*since) < BACK_OFF_FOR);
    }

    /// Returns whether routes avoid a peer.
    pub fn is_backed_off(&self, peer: P) -> bool {
        self.obstructed.contains(&peer) || self.backed_off.iter().any(|(other, _)| *other == peer)
    }

    pub(crate) fn set_obstructed(&mut self, peers: Vec<P>) {
        self.obstructed = peers;
    }

    /// Removes a peer. Its level gets another finger.
    pub fn remove(&mut self, peer: P) {
        let removed = self.fingers.extract_if(.., |finger| finger.contact.peer == peer);
        self.lost.extend(removed.map(|finger| finger.level));
        if self.lost.len() > MAX_LOST {
            self.lost.clear();
            self.due = self.due.max(1);
        }
    }

    /// Removes all fingers.
    pub fn clear(&mut self) {
        let backed_off = std::mem::take(&mut self.backed_off);
        *self = Self { backed_off, has_fine_levels: self.has_fine_levels, ..Self::new(self.delta) };
    }

    /// Returns whether this peer lacks fingers, and should request some now.
    pub fn are_due(&self) -> bool {
        self.due > 0 || !self.lost.is_empty()
    }

    /// Returns the number of requests to send now, after this many rounds.
    pub fn take_due_requests(&mut self, rounds: u32) -> usize {
        if self.due > 0 {
            (self.regular_requests, self.idle_rounds) = (0, 0);
            return MAX_REQUESTS_PER_ROUND;
        }
        if !self.lost.is_empty() {
            return self.lost.len().min(MAX_REQUESTS_PER_ROUND);
        }
        self.idle_rounds = self.idle_rounds.saturating_add(rounds);
        let every = if self.regular_requests < YOUNG_REQUESTS { YOUNG_ROUNDS } else { SELDOM_ROUNDS };
        // In a quiet ring, several requests may be due at once.
        let requests = (self.idle_rounds / every).min(MAX_REQUESTS_PER_ROUND as u32);
        if requests > 0 {
            self.regular_requests = self.regular_requests.saturating_add(requests);
            self.idle_rounds = 0;
        }
        requests as usize
    }

    /// Returns the slack as a fraction of a level's distance: how far beyond a target the answering peer may lie.
    ///
    /// It is at most half the width of a level, and ends where a level of the answering peer ends. Then all parts of the level get
    /// fingers. With exactly half, routes would be 14 % longer (delta 1, 6,400 peers).
    fn slack_part(&self) -> f64 {
        // The levels below i end at (1 + delta)/2, (1 + delta)/4, and so on, of 2^i.
        let whole = (1.0 + self.delta) * SLACK_MARGIN;
        let steps = (2.0 * whole / self.delta.max(f64::MIN_POSITIVE)).log2().ceil();
        whole * (-steps).exp2()
    }

    /// Returns how far beyond a target of this level the answering peer may lie.
    pub fn slack(&self, level: Level) -> u128 {
        level.scale(self.slack_part())
    }

    /// Returns the farthest that a finger of this level may lie.
    fn upper(&self, level: Level) -> u128 {
        level.scale(1.0 + self.delta)
    }

    /// Returns the next level to request. It skips levels that the successor list covers.
    ///
    /// Returns `None` at the end of a pass. The next call begins another pass.
    pub fn next_level(&mut self, ring: &Ring<P>) -> Option<Level> {
        let covered = ring.measure_successors()?;
        if self.due == 0
            && let Some(level) = self.lost.pop()
        {
            return Some(level).filter(|level| level.distance() > covered);
        }
        self.lost.clear();
        while self.next_level.distance() > covered {
            let level = self.next_level;
            self.next_level = level.below();
            if level.is_whole() || self.wants_fine(level, covered) {
                return Some(level);
            }
        }
        self.next_level = Level::TOP;
        let levels = covered.leading_zeros();
        // The ring has grown if there are more levels than before. The new ones need two fingers each.
        self.due = if levels > self.levels { self.due.max(FIRST_PASSES) } else { self.due }.saturating_sub(1);
        self.levels = self.levels.max(levels);
        None
    }

    /// Returns whether to request this fine level. The first passes only fill the empty ones.
    fn wants_fine(&self, level: Level, covered: u128) -> bool {
        let is_near = level.distance() / FINE_REACH < covered && self.upper(level) < u128::MAX;
        let is_useful = self.has_fine_levels && is_vast(covered) && is_near;
        is_useful && (self.due == 0 || self.fingers.iter().all(|finger| finger.level != level))
    }

    /// Draws a target for a level of distance d, uniformly from [d, d (1 + delta)) after `me`, minus the slack.
    pub fn target(&self, me: OverlayAddr, level: Level, rng: &mut dyn Rng) -> OverlayAddr {
        let width = level.scale(self.delta - self.slack_part());
        me.offset(level.distance().wrapping_add(random_u128(rng) % width.max(1)))
    }

    /// Adds a finger. In a full level, it replaces the least used one. Returns whether the finger is new.
    pub fn add(&mut self, level: Level, contact: Contact<P>) -> bool {
        let known = self.fingers.iter().find(|finger| finger.contact == contact);
        if known.is_some_and(|known| self.choose_level(known.level, level) == known.level) {
            return false;
        }
        self.fingers.retain(|finger| finger.contact != contact);
        let same_level = self.fingers.iter().enumerate().filter(|(_, finger)| finger.level == level);
        let most = if level.is_whole() { FINGERS_PER_LEVEL } else { 1 };
        if same_level.clone().count() >= most
            && let Some((least_used, _)) = same_level.min_by_key(|(_, finger)| finger.delivered)
        {
            self.fingers.remove(least_used);
        }
        self.fingers.push(Finger { level, upper: self.upper(level), contact, delivered: 0 });
        true
    }

    /// Chooses the level of a peer that two levels have found.
    ///
    /// If they overlap, the lower one serves more targets. Otherwise, only the higher one surely keeps routes before their targets.
    fn choose_level(&self, one: Level, other: Level) -> Level {
        let (lower, higher) = (one.min(other), one.max(other));
        if self.upper(lower) > higher.distance() { lower } else { higher }
    }

    /// Counts a message that a finger has forwarded.
    pub fn count_forwarded(&mut self, peer: P) {
        if let Some(finger) = self.fingers.iter_mut().find(|finger| finger.contact.peer == peer) {
            finger.delivered += 1;
        }
    }

    /// Returns the farthest finger whose upper bound is within `distance`, with its lower bound. It leaves out the avoided ones.
    pub fn farthest_within(&self, distance: u128, is_avoided: &dyn Fn(P) -> bool) -> Option<(u128, &Contact<P>)> {
        let within = self.fingers.iter().filter(|finger| finger.upper <= distance);
        let within =
            within.filter(|finger| !self.is_backed_off(finger.contact.peer) && !is_avoided(finger.contact.peer));
        within
            .max_by_key(|finger| (finger.level, finger.delivered))
            .map(|finger| (finger.level.distance(), &finger.contact))
    }
}

impl<P: Peer> Ring<P> {
    /// Returns the distance to the last successor, if the list is full.
    fn measure_successors(&self) -> Option<u128> {
        let last = self.successors.get(MAX_SUCCESSORS - 1)?;
        Some(self.me()?.address.distance_to(last.address))
    }

    /// Picks the peer that answers a finger request: this member or one that it knows, at most `slack` beyond `target`.
    ///
    /// All places within the slack are equally likely. If only successors answered, fingers would lie next to their targets. The
    /// requester would know their addresses almost exactly, and routes would take 12 % more hops (6,400 peers).
    pub fn finger_answerer(
        &self,
        target: OverlayAddr,
        slack: u128,
        fingers: &Fingers<P>,
        rng: &mut dyn Rng,
    ) -> Option<Contact<P>> {
        let me = self.me()?;
        // No request has more slack than this. It keeps sums below 2^128.
        let slack = slack.min(1 << 126);
        let near = |principal: &&Principal<P>| target.distance_to(principal.address) <= slack;
        let list: Vec<_> = std::iter::once(me).chain(self.successors()).take_while(near).collect();
        let covered = target.distance_to(list.last()?.address);
        let here = target.distance_to(me.address);
        // Each peer's share of the draw is the part of the slack that it stands for. For a finger, this is as wide as its lower
        // bound.
        let mut candidates: Vec<(u128, &Contact<P>)> = Vec::new();
        let share = (covered / list.len() as u128).max(1);
        candidates.extend(list.iter().map(|principal| (share, &principal.contact)));
        for finger in fingers.fingers.iter().filter(|finger| finger.level.is_whole()) {
            let lower = finger.level.distance();
            let upper = here.saturating_add(finger.upper);
            if upper <= slack && here.saturating_add(lower) > covered {
                let twins = fingers.fingers.iter().filter(|other| other.level == finger.level).count();
                candidates.push((lower / twins.max(1) as u128, &finger.contact));
            }
        }
        let all: u128 = candidates.iter().map(|(share, _)| share).sum();
        let mut draw = random_u128(rng) % all.max(1);
        for (share, contact) in candidates {
            match draw.checked_sub(share) {
                Some(left) => draw = left,
                None => return Some(contact.clone()),
            }
        }
        None
    }
}

/// Returns whether a ring is vast, if a full successor list covers this distance.
fn is_vast(covered: u128) -> bool {
    covered <= u128::MAX / VAST_FACTOR
}

fn random_u128(rng: &mut dyn Rng) -> u128 {
    (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64())
}

#[cfg(test)]
mod tests {
    use super::super::successors::Successors;
    use super::super::tests::{member, principal};
    use super::*;

    #[test]
    fn a_lost_finger_is_replaced_alone_and_many_together() {
        let mut ring = member();
        let successors = (2..10).map(|peer| principal(peer, u128::from(peer) * 100)).collect();
        ring.successors = Successors::new(successors, false);
        let mut fingers = Fingers::new(0.5);
        while fingers.are_due() {
            fingers.next_level(&ring);
        }
        for (level, peer) in [(40, 20), (60, 21), (60, 22)] {
            assert!(fingers.add(Level::whole(level), Contact::bare(peer)));
        }
        fingers.remove(21);
        assert!(fingers.are_due());
        assert_eq!(fingers.take_due_requests(1), 1);
        assert_eq!(fingers.next_level(&ring), Some(Level::whole(60)));
        assert!(!fingers.are_due());
        // Removing an unknown peer loses nothing, and the successor list now covers level 5.
        fingers.remove(99);
        assert!(fingers.add(Level::whole(5), Contact::bare(23)));
        assert!(!fingers.are_due());
        fingers.remove(23);
        assert_eq!((fingers.next_level(&ring), fingers.are_due()), (None, false));
        for peer in 30..60 {
            fingers.add(Level::whole(40 + peer as u8), Contact::bare(peer));
        }
        (30..60).for_each(|peer| fingers.remove(peer));
        assert_eq!((fingers.are_due(), fingers.next_level(&ring)), (true, Some(Level::HALF)));
    }
}
