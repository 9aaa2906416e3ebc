//! First relays. An owner keeps the same one for all its paths, also after a restart (design D10).
//!
//! Each new first relay learns who owns the paths. So the owner draws three when it joins a subgroup, and another only when none
//! answers. A first relay that returns is used again: it already knows the owner.
//!
//! Its first draw cannot wait until it knows all members and their routers. So it draws *for good* a little later, and once more if that
//! was among too few (design D24).
//!
//! The owner also keeps one that the member list lacks, for as long as it answers. The leader may have left it out on purpose.

use std::collections::BTreeSet;

use derive_where::derive_where;
use rand::Rng;

use super::View;
use super::backed_off::{AVOID_DEAD_FOR, BackedOff};
use super::reach::Reach;
use crate::address::OverlayAddr;
use crate::circle::People;
use crate::context::{Contact, Peer, Time};

/// Number drawn at first: one to use and two spares.
const FIRST_RELAY_COUNT: usize = 3;
/// Most first relays that a peer remembers.
const MAX_REMEMBERED: usize = 16;
/// In a circle, a first relay is saved only if it was drawn among this many other people. With the owner, they are four (design D18).
const LEAST_OTHERS: usize = 3;
/// Fewest people for a draw for good. One leaves no choice.
const LEAST_TO_DRAW: usize = 2;
/// A draw among so many people is the last one. Each further draw shows the owner to one more.
const ENOUGH_TO_DRAW: usize = 6;

/// The pool from which the first relays were drawn for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Draw {
    pub(crate) people: usize,
    /// Whether slow members filled it up.
    pub(crate) has_slow: bool,
}

/// The possible first relays, split by whether this peer draws among them.
#[derive(Debug)]
pub(super) struct FirstPool<P> {
    pub(super) members: Vec<P>,
    /// Whether slow members fill it up.
    pub(super) has_slow: bool,
    pub(super) left_out: Vec<P>,
    /// Those left out that this peer does not keep either, because they are slow.
    pub(super) slow: Vec<P>,
}

/// A first relay.
#[derive(Clone, Debug)]
struct FirstRelay<P> {
    peer: P,
    /// Its last known subgroup.
    subgroup: OverlayAddr,
    /// Its last contact from the member list. `None` if it was never listed, or if its removal was right.
    contact: Option<Contact<P>>,
    /// When it disappeared from the list.
    missing: Option<Time>,
    /// Time of its death, as reported by a link. Cleared when it is alive again.
    died: Option<Time>,
    /// It answers, but paths behind it fail. The leader or another relay can also cause that.
    doubted: bool,
    /// It was drawn among a few people, who may all have been one attacker's choice.
    is_provisional: bool,
}

impl<P: Peer> FirstRelay<P> {
    fn new(peer: P, subgroup: OverlayAddr) -> Self {
        Self { peer, subgroup, contact: None, missing: None, died: None, doubted: false, is_provisional: false }
    }

    /// Updates it from the member list.
    fn update(&mut self, view: &View<P>, now: Time) {
        match view.relays.iter().find(|relay| relay.peer == self.peer) {
            Some(member) => {
                let is_back = self.missing.take().is_some();
                self.died = self.died.filter(|since| !is_back && now.since(*since) < AVOID_DEAD_FOR);
                (self.contact, self.subgroup) = (Some(member.clone()), view.subgroup);
            }
            None => {
                self.missing.get_or_insert(now);
                self.contact.take_if(|_| self.died.is_some());
            }
        }
    }

    /// Returns whether it can be used now.
    fn is_usable(&self, candidates: &Candidates<'_, P>) -> bool {
        let is_member = self.subgroup == candidates.view.subgroup && self.peer != candidates.view.leader.peer;
        let fits = self.contact.as_ref().is_some_and(|contact| candidates.fits(contact));
        is_member && fits && self.died.is_none() && candidates.people.admits(self.peer)
    }
}

/// Candidates for a first relay.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidates<'a, P> {
    pub(super) view: &'a View<P>,
    pub(super) backed_off: &'a BackedOff<P>,
    obstructed: &'a BTreeSet<P>,
    people: &'a People<P>,
    /// The owner's own reach, if it can connect to some relays, but not to all.
    owner: Option<Reach>,
    /// Whether the owner can do without the other nodes of the leader's user. Together, leader and first relay know everything.
    avoids_leader: bool,
    /// Members that serve in the open. They see what is fetched, so they should not see who fetches.
    avoided: &'a [P],
    /// Relays that are too slow.
    slow: &'a [P],
    /// Relays outside the pool. The owner draws none of them. It keeps one that it has, unless that is slow.
    left_out: &'a [P],
}

impl<'a, P: Peer> Candidates<'a, P> {
    pub(super) fn new(view: &'a View<P>, backed_off: &'a BackedOff<P>, people: &'a People<P>, owner: Reach) -> Self {
        let fitting = view.relays.iter().filter(|relay| owner.can_connect(relay)).count();
        let owner = (fitting > 0 && fitting < view.relays.len()).then_some(owner);
        let obstructed = &backed_off.obstructed;
        let strict = Self {
            view,
            backed_off,
            obstructed,
            people,
            owner,
            avoids_leader: true,
            avoided: &[],
            slow: &[],
            left_out: &[],
        };
        Self { avoids_leader: people.is_circle() && view.relays.iter().any(|relay| strict.fits(relay)), ..strict }
    }

    /// Leaves out the people behind these members, unless they are more than half of all. The others would then be too few to hide among.
    pub(super) fn avoiding(self, avoided: &'a [P]) -> Self {
        if self.leaves_half(avoided) { Self { avoided, ..self } } else { self }
    }

    /// Returns whether at least half of the people remain without these members.
    pub(super) fn leaves_half(&self, avoided: &'a [P]) -> bool {
        let count = |candidates: &Self| self.people.count(candidates.list().map(|relay| relay.peer));
        avoided.is_empty() || count(&Self { avoided, ..*self }) * 2 >= count(self).max(1)
    }

    pub(super) fn avoids(&self, peer: P) -> bool {
        self.avoided.iter().any(|avoided| self.people.is_same(*avoided, peer))
    }

    /// Leaves out the relays outside a pool.
    pub(super) fn within(self, pool: &'a FirstPool<P>) -> Self {
        Self { slow: &pool.slow, left_out: &pool.left_out, ..self }
    }

    /// Returns the relays that the owner can use.
    pub(super) fn list(&self) -> impl Iterator<Item = &'a Contact<P>> {
        self.view.relays.iter().filter(|relay| self.fits(relay))
    }

    /// Returns whether streams can pass between the owner and this relay.
    pub(super) fn can_reach(&self, relay: &Contact<P>) -> bool {
        self.owner.is_none_or(|owner| owner.can_connect(relay))
    }

    /// Returns whether the owner can use this relay.
    fn fits(&self, relay: &Contact<P>) -> bool {
        let is_leaders = self.avoids_leader && self.people.is_same(relay.peer, self.view.leader.peer);
        let is_within_reach = self.can_reach(relay) && !self.obstructed.contains(&relay.peer);
        is_within_reach && !is_leaders && !self.avoids(relay.peer) && !self.slow.contains(&relay.peer)
    }

    /// Returns whether a circle has too few people to save a first relay.
    fn are_few(&self) -> bool {
        let others = self.view.relays.iter().chain([&self.view.leader]).map(|other| other.peer);
        self.people.is_circle() && self.people.count(others) < LEAST_OTHERS
    }
}

/// The first relays of a peer, in order of use.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub struct FirstRelays<P> {
    relays: Vec<FirstRelay<P>>,
    /// `None` until the owner has drawn for good. A saved list may have none either.
    last_draw: Option<Draw>,
    /// The time of that draw, if it was in this run.
    drawn_at: Time,
    /// The members that had a chance in each draw before it.
    early_pool: Vec<P>,
}

impl<P: Peer> FirstRelays<P> {
    /// Returns the first relays to keep, with their subgroups. The preferred one comes first.
    pub fn all(&self) -> Vec<(OverlayAddr, P)> {
        self.relays.iter().filter(|relay| !relay.is_provisional).map(|relay| (relay.subgroup, relay.peer)).collect()
    }

    /// Adds the first relays of an earlier run, with their draw.
    pub(crate) fn prefer(&mut self, relays: Vec<(OverlayAddr, P)>, draw: Option<Draw>) {
        if self.relays.is_empty() {
            self.last_draw = draw;
        }
        for (subgroup, peer) in relays {
            if self.relays.len() < MAX_REMEMBERED && self.find(peer).is_none() {
                self.relays.push(FirstRelay::new(peer, subgroup));
            }
        }
    }

    pub(crate) fn last_draw(&self) -> Option<Draw> {
        self.last_draw
    }

    /// Returns whether to draw for good, if the pool has so many people.
    pub(super) fn is_draw_due(&self, count_people: impl FnOnce() -> usize) -> bool {
        match self.last_draw {
            None => count_people() >= LEAST_TO_DRAW,
            Some(draw) => draw.people < ENOUGH_TO_DRAW && count_people() >= ENOUGH_TO_DRAW,
        }
    }

    /// Draws the first relays for good among the members of a pool.
    ///
    /// If each of them had its chance in the early draws, their result stands. Then nobody else learns whose paths these are.
    pub(super) fn draw_for_good(
        &mut self,
        rng: &mut dyn Rng,
        now: Time,
        candidates: Candidates<'_, P>,
        pool: &[P],
        draw: Draw,
    ) {
        let was_fair = self.last_draw.is_none() && pool.iter().all(|peer| self.early_pool.contains(peer));
        self.relays.retain(|relay| was_fair && pool.contains(&relay.peer) && !relay.is_provisional);
        // Members that have failed lately take part too. Otherwise, somebody could win by making all others fail.
        let backed_off = &BackedOff::default();
        while self.relays.len() < FIRST_RELAY_COUNT && self.draw(rng, now, &Candidates { backed_off, ..candidates }) {}
        (self.last_draw, self.drawn_at, self.early_pool) = (Some(draw), now, Vec::new());
    }

    /// Returns whether a path has its first relay from before the last draw, and that has chosen another.
    pub(super) fn is_former(&self, first: P, set_up_at: Time) -> bool {
        set_up_at < self.drawn_at && self.relays.first().is_some_and(|relay| relay.peer != first)
    }

    fn find(&mut self, peer: P) -> Option<&mut FirstRelay<P>> {
        self.relays.iter_mut().find(|relay| relay.peer == peer)
    }

    /// Marks a first relay as dead or unreachable.
    ///
    /// If the member list lacks it, the list was right, so the owner drops all others that the list lacks. Otherwise it would try
    /// them one by one.
    pub(super) fn mark_dead(&mut self, now: Time, peer: P) {
        let Some(relay) = self.find(peer) else { return };
        relay.died = Some(now);
        if relay.missing.is_some() {
            self.relays.iter_mut().filter(|relay| relay.missing.is_some()).for_each(|relay| relay.contact = None);
        }
    }

    /// Returns whether a first relay died lately.
    pub(super) fn is_dead(&self, now: Time, peer: P) -> bool {
        let died = |relay: &FirstRelay<P>| relay.died.is_some_and(|since| now.since(since) < AVOID_DEAD_FOR);
        self.relays.iter().any(|relay| relay.peer == peer && died(relay))
    }

    /// Marks a first relay that answers but carries no working path.
    pub(super) fn doubt(&mut self, peer: P) {
        if let Some(relay) = self.find(peer) {
            relay.doubted = true;
        }
    }

    pub(super) fn mark_working(&mut self, peer: P) {
        if let Some(relay) = self.find(peer) {
            (relay.doubted, relay.died) = (false, None);
        }
    }

    /// Records a failed path setup. If the member list lacks this relay, the owner stops using it.
    pub(super) fn record_refusal(&mut self, peer: P) {
        if let Some(relay) = self.find(peer).filter(|relay| relay.missing.is_some()) {
            relay.doubted = true;
        }
    }

    /// Moves a first relay behind all others, because its paths keep breaking.
    pub(super) fn put_last(&mut self, peer: P) {
        if let Some(at) = self.relays.iter().position(|relay| relay.peer == peer) {
            let relay = self.relays.remove(at);
            self.relays.push(FirstRelay { doubted: true, ..relay });
            self.early_pool.clear();
        }
    }

    /// Picks the first relay for a path in a subgroup.
    ///
    /// A `second` path uses the last spare. While there are others, the two paths do not fail together.
    pub(super) fn choose(
        &mut self,
        rng: &mut dyn Rng,
        now: Time,
        candidates: Candidates<'_, P>,
        second: bool,
    ) -> Option<Contact<P>> {
        if !candidates.are_few() {
            self.relays.retain(|relay| !relay.is_provisional);
        }
        self.update(candidates.view, now);
        while !self.has_enough(&candidates, second) {
            if !self.draw(rng, now, &candidates) {
                break;
            }
        }
        let chosen = self.find_sound(&candidates, second).or_else(|| self.retry_doubted(&candidates));
        if chosen.is_none() && !candidates.left_out.is_empty() {
            return self.choose(rng, now, Candidates { slow: &[], left_out: &[], ..candidates }, second);
        }
        if chosen.is_none() && !candidates.avoided.is_empty() {
            return self.choose(rng, now, Candidates { avoided: &[], ..candidates }, second);
        }
        if chosen.is_none() && (candidates.owner.is_some() || candidates.avoids_leader) {
            // No fitting member is alive. A path over others carries everything except streams.
            return self.choose(rng, now, Candidates { owner: None, avoids_leader: false, ..candidates }, second);
        }
        chosen
    }

    /// Updates all first relays from the member list.
    fn update(&mut self, view: &View<P>, now: Time) {
        self.relays.iter_mut().for_each(|relay| relay.update(view, now));
        // Keep only three unlisted relays. A leader that hides more gains nothing.
        let missing = self.relays.iter_mut().filter(|relay| relay.missing.is_some() && relay.contact.is_some());
        missing.skip(FIRST_RELAY_COUNT).for_each(|relay| relay.contact = None);
    }

    /// Returns whether the owner need not draw another first relay.
    fn has_enough(&self, candidates: &Candidates<'_, P>, second: bool) -> bool {
        // A young subgroup may have had fewer than three members to draw.
        let is_here =
            |relay: &&FirstRelay<P>| relay.subgroup == candidates.view.subgroup || candidates.people.is_circle();
        let drawn = self.relays.iter().filter(is_here).count();
        if drawn < FIRST_RELAY_COUNT {
            return false;
        }
        let usable = || self.relays.iter().filter(|relay| relay.is_usable(candidates));
        // If three first relays answer and still fail, others may be the cause. So do not show the owner to another one.
        let listed = usable().filter(|relay| relay.missing.is_none()).count();
        let sound = usable().filter(|relay| !relay.doubted).count();
        listed >= FIRST_RELAY_COUNT || sound > usize::from(second)
    }

    /// Finds a usable first relay whose paths have not failed.
    fn find_sound(&self, candidates: &Candidates<'_, P>, second: bool) -> Option<Contact<P>> {
        let sound = self.relays.iter().filter(|relay| relay.is_usable(candidates) && !relay.doubted);
        let mut sound = sound.take(FIRST_RELAY_COUNT);
        let chosen = if second { sound.last() } else { sound.next() };
        chosen.and_then(|relay| relay.contact.clone())
    }

    /// Draws another first relay. Returns false if there is none.
    fn draw(&mut self, rng: &mut dyn Rng, now: Time, candidates: &Candidates<'_, P>) -> bool {
        let is_known = |peer: P| self.relays.iter().any(|known| known.peer == peer);
        let is_new = |relay: &&Contact<P>| !candidates.left_out.contains(&relay.peer) && !is_known(relay.peer);
        let others: Vec<_> = candidates.list().filter(is_new).cloned().collect();
        let people = candidates.people;
        let is_other = |relay: &Contact<P>| !self.relays.iter().any(|known| people.is_same(known.peer, relay.peer));
        let Some(drawn) = candidates.backed_off.choose_best(rng, now, others.iter(), people, is_other) else {
            return false;
        };
        let had_chance =
            others.iter().map(|other| other.peer).filter(|peer| !candidates.backed_off.contains(now, *peer));
        let had_chance: Vec<P> = had_chance.collect();
        match self.relays.is_empty() {
            true => self.early_pool = had_chance,
            false => self.early_pool.retain(|peer| had_chance.contains(peer) || is_known(*peer)),
        }
        if self.relays.len() >= MAX_REMEMBERED {
            // The first three stay, however long they are away. Of the others, the one missing for longest goes, or else the last.
            let missing = self.relays.iter().enumerate().filter_map(|(at, relay)| Some((relay.missing?, at)));
            let longest = missing.skip_while(|(_, at)| *at < FIRST_RELAY_COUNT).min();
            self.relays.remove(longest.map_or(MAX_REMEMBERED - 1, |(_, at)| at));
        }
        let relay = FirstRelay::new(drawn.peer, candidates.view.subgroup);
        self.relays.push(FirstRelay { contact: Some(drawn.clone()), is_provisional: candidates.are_few(), ..relay });
        true
    }

    /// Retries doubtful relays when no good one is left. If all are dead, it picks the one that died first.
    ///
    /// An avoided member is no substitute for one that is still listed. Otherwise, one failed dial would show the owner to a keeper.
    fn retry_doubted(&mut self, candidates: &Candidates<'_, P>) -> Option<Contact<P>> {
        self.relays.iter_mut().for_each(|relay| relay.doubted = false);
        let listed =
            || self.relays.iter().filter(|relay| relay.subgroup == candidates.view.subgroup && relay.missing.is_none());
        let chosen = listed().find(|relay| relay.is_usable(candidates));
        let chosen = chosen.or_else(|| {
            listed()
                .filter(|_| candidates.owner.is_none() && candidates.left_out.is_empty())
                .filter(|relay| !candidates.avoids(relay.peer))
                .min_by_key(|relay| relay.died)
        });
        chosen.and_then(|relay| relay.contact.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    fn dialable(peer: u32) -> Contact<u32> {
        Contact::new(peer, vec![vec![0]])
    }

    fn view(relays: &[u32]) -> View<u32> {
        let relays = relays.iter().map(|peer| dialable(*peer)).collect();
        View { subgroup: OverlayAddr(1), leader: Contact::bare(0), leader_key: Some([0; 32]), relays }
    }

    fn at(seconds: u64) -> Time {
        Time(seconds * 1_000_000)
    }

    struct Owner {
        rng: StdRng,
        first_relays: FirstRelays<u32>,
        relayed: bool,
    }

    impl Owner {
        fn new(seed: u64) -> Self {
            Self { rng: StdRng::seed_from_u64(seed), first_relays: FirstRelays::default(), relayed: false }
        }

        fn choose(&mut self, now: Time, view: &View<u32>, second: bool) -> u32 {
            let (backed_off, people) = (BackedOff::default(), People::default());
            let candidates =
                Candidates::new(view, &backed_off, &people, Reach { is_dialable: !self.relayed, ..Reach::default() });
            self.first_relays.choose(&mut self.rng, now, candidates, second).expect("there are members").peer
        }

        fn kept(&self) -> Vec<u32> {
            self.first_relays.all().into_iter().map(|(_, peer)| peer).collect()
        }
    }

    #[test]
    fn a_relay_that_keeps_breaking_paths_moves_to_the_end() {
        let (mut owner, members) = (Owner::new(2), view(&(1..=30).collect::<Vec<u32>>()));
        let first = owner.choose(at(0), &members, false);
        let before = owner.kept();
        assert_eq!((before.len(), first), (FIRST_RELAY_COUNT, before[0]));
        owner.first_relays.put_last(first);
        assert_eq!(owner.choose(at(0), &members, false), before[1]);
        assert_eq!(owner.kept(), [before[1], before[2], before[0]]);
    }

    #[test]
    fn a_dead_relay_is_avoided_for_a_while() {
        let (mut owner, members) = (Owner::new(5), view(&[1, 2, 3]));
        let first = owner.choose(at(0), &members, false);
        assert!(!owner.first_relays.is_dead(at(0), first));
        owner.first_relays.mark_dead(at(0), first);
        assert!(owner.first_relays.is_dead(at(1), first) && !owner.first_relays.is_dead(at(0) + AVOID_DEAD_FOR, first));
    }

    #[test]
    fn a_second_path_starts_at_another_relay() {
        let (mut owner, members) = (Owner::new(3), view(&(1..=30).collect::<Vec<u32>>()));
        let both = |owner: &mut Owner| [false, true].map(|second| owner.choose(at(0), &members, second));
        let [first, second] = both(&mut owner);
        let kept = owner.kept();
        assert_eq!((kept[0], kept[2]), (first, second));
        owner.first_relays.mark_dead(at(0), first);
        assert_eq!(both(&mut owner), [kept[1], kept[2]]);
        assert_eq!(owner.kept(), kept, "two are left");
        owner.first_relays.mark_dead(at(0), second);
        let [first, second] = both(&mut owner);
        assert_eq!((first, second), (kept[1], owner.kept()[3]), "another one is drawn for it");
    }

    #[test]
    fn a_new_relay_is_drawn_only_when_none_answers() {
        let mut owner = Owner::new(4);
        let mut members: Vec<u32> = (1..=200).collect();
        owner.choose(at(0), &view(&members), false);
        let spares = owner.kept();
        // Kill the current first relay every minute.
        let mut seen = BTreeSet::new();
        for minute in 0..60 {
            let first = owner.choose(at(minute * 60), &view(&members), false);
            assert!(members.contains(&first) && seen.insert(first), "minute {minute}: {first}");
            assert_eq!(owner.kept().len(), seen.len().clamp(FIRST_RELAY_COUNT, MAX_REMEMBERED));
            owner.first_relays.mark_dead(at(minute * 60), first);
            members.retain(|member| *member != first);
        }
        assert!(spares.iter().all(|spare| seen.contains(spare)));
        assert_eq!(owner.kept().len(), MAX_REMEMBERED);
        // Two of them return.
        let back = [owner.kept()[7], owner.kept()[12]];
        members.extend(back);
        assert_eq!(owner.choose(at(3_600), &view(&members), false), back[0]);
        owner.first_relays.mark_dead(at(3_600), back[0]);
        assert_eq!(owner.choose(at(3_600), &view(&members), false), back[1]);
        // The first one was away briefly. The list never showed it.
        assert_eq!(owner.choose(at(3_600) + AVOID_DEAD_FOR, &view(&members), false), back[0]);
    }

    #[test]
    fn no_fourth_relay_is_drawn_while_three_answer() {
        let (mut owner, members) = (Owner::new(1), view(&(1..=30).collect::<Vec<u32>>()));
        let mut seen = BTreeSet::new();
        for second in 0..60 {
            let first = owner.choose(at(second), &members, false);
            seen.insert(first);
            owner.first_relays.doubt(first);
        }
        assert_eq!(seen.len(), FIRST_RELAY_COUNT);
        // A single relay may be the cause.
        let kept = owner.kept();
        kept[..2].iter().for_each(|peer| owner.first_relays.mark_dead(at(60), *peer));
        owner.first_relays.mark_working(kept[2]);
        assert_eq!(owner.choose(at(60), &members, false), kept[2]);
        owner.first_relays.doubt(kept[2]);
        assert!(!kept.contains(&owner.choose(at(60), &members, false)));
    }

    #[test]
    fn unlisted_relays_are_used_until_path_setup_fails() {
        let mut owner = Owner::new(5);
        let all: Vec<u32> = (1..=30).collect();
        owner.choose(at(0), &view(&all), false);
        let before = owner.kept();
        // The leader hides all of them.
        let forged: Vec<u32> = all.iter().copied().filter(|peer| !before.contains(peer)).collect();
        for wanted in &before {
            assert_eq!(owner.choose(at(60), &view(&forged), false), *wanted);
            owner.first_relays.record_refusal(*wanted);
        }
        assert!(!before.contains(&owner.choose(at(120), &view(&forged), false)));
        // The correct list returns, and they open paths again.
        before.iter().for_each(|peer| owner.first_relays.mark_working(*peer));
        assert_eq!(owner.choose(at(180), &view(&all), false), before[0]);
    }

    #[test]
    fn after_one_unlisted_relay_is_dead_no_other_is_tried() {
        let mut owner = Owner::new(6);
        let all: Vec<u32> = (1..=30).collect();
        owner.choose(at(0), &view(&all), false);
        let before = owner.kept();
        let rest: Vec<u32> = all.iter().copied().filter(|peer| !before.contains(peer)).collect();
        assert_eq!(owner.choose(at(60), &view(&rest), false), before[0]);
        owner.first_relays.mark_dead(at(61), before[0]);
        let other = owner.choose(at(61), &view(&rest), false);
        assert!(rest.contains(&other));
        assert_eq!(owner.choose(at(62), &view(&all), false), before[0], "they are members again");
    }

    #[test]
    fn a_home_node_starts_at_a_relay_with_an_address_if_there_is_one() {
        let circuit = [&[54, 1, b'x', 6, 0x10, 0x01, 0xa5, 0x03, 3][..], &[0, 1, 7], &[0xa2, 0x02]].concat();
        let mut members = view(&(1..=30).collect::<Vec<u32>>());
        // One home node has a circuit relay. The others state no address.
        for relay in members.relays.iter_mut().filter(|relay| relay.peer > 1) {
            let addresses = if relay.peer == 2 { vec![circuit.clone()] } else { Vec::new() };
            *relay = Contact::new(relay.peer, addresses);
        }
        for seed in 0..20 {
            let mut owner = Owner { relayed: true, ..Owner::new(seed) };
            let first = owner.choose(at(0), &members, false);
            assert!(first <= 2);
            owner.first_relays.mark_dead(at(0), first);
            assert_eq!(owner.choose(at(0), &members, false), 3 - first);
            owner.first_relays.mark_dead(at(0), 3 - first);
            members.relays.retain(|relay| relay.peer > 2);
            assert!(owner.choose(at(0), &members, false) > 2, "nobody else is left");
            members.relays.extend([dialable(1), Contact::new(2, vec![circuit.clone()])]);
            assert!(owner.choose(at(1), &members, false) <= 2, "they are back");
            [1, 2].iter().for_each(|peer| owner.first_relays.mark_dead(at(1), *peer));
            assert!(owner.choose(at(1), &members, false) > 2, "they are dead, and the list does not say so yet");
        }
        let begin_anywhere = |seed| Owner::new(seed).choose(at(0), &members, false) > 2;
        assert!((0..20).any(begin_anywhere));
    }
}
