//! Lookups of this leader's members (paths paper §3.2).
//!
//! The leader sends each lookup to all leaders, and passes their hits to the requester.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::searches::{IndexQuery, MAX_HITS};
use super::{
    Directory, DirectoryCtx, DirectoryEvent, DirectoryMessage, DirectoryTimer, LeaderHits, LeaderLookup, Leadership,
    OtherLeaders, ReturnPath, SubgroupLeader, send_reply,
};
use crate::address::OverlayAddr;
use crate::circle::Party;
use crate::codec::{Blob, List, to_bytes};
use crate::context::{Contact, Peer, Time, random_bytes};
use crate::interface::{Hit, LOOKUPS_PER_PATH};
use crate::leader_rpc::{Declined, Hits, LONGEST_WINDOW, LeaderReply, Lookup, MAX_SEALED_PLAIN, PathEnd};
use crate::rate::{Bucket, Limit, Rates};

/// Most lookups of members in progress.
const MAX_LOOKUPS: usize = 1_024;
/// Time after which a leader counts as silent. Another member may lead by then, without knowing the lookup.
///
/// Tuned by hand: leaders answer within tenths of a second.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// After a change among the leaders, publishers announce again elsewhere within this time.
const ANNOUNCED_AGAIN_WITHIN: Duration = Duration::from_secs(2);
/// Time that a lookup leaves for asking all leaders again. It waits no longer for leaders that keep changing.
const REPEAT_NEEDS: Duration = Duration::from_secs(4);
/// With more leaders, a lookup ignores such changes. Tuned by hand: one leader of dozens holds few publications, and some leader
/// always changes.
const FEW_LEADERS: usize = 64;
/// Delay for reporting answers without hits together.
///
/// Most of dozens of leaders have no hits, and each report would take a record on the path. Tuned by hand: nobody notices the
/// delay of a count.
const REPORT_COUNT_AFTER: Duration = Duration::from_millis(200);
/// Most uninvited leaders whose hits count for a lookup.
const MAX_UNINVITED: usize = 64;
/// Most unconfirmed hits of all lookups together. Tuned by hand: they take up to 64 MiB.
const MAX_UNCONFIRMED: usize = 4_096;
/// Most silent leaders to replace for one lookup. Tuned by hand: more leaders hardly ever change at once.
const MAX_SILENT: usize = 8;
/// Most lookups to send to a newly found leader. Tuned by hand: it accepts 100 at once.
const MAX_SENT_LATE: usize = 64;

/// Lookups through one last relay. Ten paths can use their whole rate.
const LOOKUPS_PER_RELAY: Limit = Limit { per_second: 50, burst: 200 };
/// Lookups that this leader sends to others. They accept 20 a second, and the rest is kept for [`FAIR_LOOKUPS`].
const LOOKUPS_TO_OTHERS: Limit = Limit { per_second: 16, burst: 70 };
/// Lookups through one last relay that pass however busy the others are. One costs [`FAIR_COST`]: 75 relays then send 19 a second.
const FAIR_LOOKUPS: Limit = Limit { per_second: 1, burst: 40 };
const FAIR_COST: u64 = 4;

/// A member's lookup.
#[derive(Debug)]
struct MemberLookup<P> {
    requester: ReturnPath<P>,
    request: u64,
    /// The leaders to ask, including this one.
    leaders: Vec<SubgroupLeader<P>>,
    /// Subgroups that have answered.
    answered: Vec<OverlayAddr>,
    /// Silent subgroups that this leader has asked directly.
    asked_directly: Vec<OverlayAddr>,
    /// Whether to ask all leaders again, because publications may have moved to one that had answered. A lookup does so once.
    repeats: bool,
    is_repeated: bool,
    /// Number of answers last reported to the requester.
    reported: usize,
    /// Whether the timer for the next report is running.
    is_timed: bool,
    /// Most hits from each leader.
    limit: usize,
    answers: BTreeMap<P, LeaderAnswer>,
    /// Hits that the requester has. A repeated lookup finds them again.
    sent_hits: BTreeSet<(OverlayAddr, u64)>,
    /// Hits from a peer that claims to lead another leader's subgroup.
    ///
    /// The requester gets them at the end, if the expected leader stays silent.
    unconfirmed: Vec<Hit>,
    /// The lookup itself, for leaders found later.
    leader_lookup: Box<LeaderLookup<P>>,
    until: Time,
}

/// A leader's answer to a lookup.
#[derive(Debug)]
struct LeaderAnswer {
    /// The subgroup that it answers for.
    subgroup: OverlayAddr,
    hits: usize,
    /// Whether it has finished. It would not answer the same lookup again.
    is_complete: bool,
}

impl LeaderAnswer {
    /// Records a message. Returns the hits that count: up to `limit` in all, and only for the leader's own subgroup.
    fn record(&mut self, subgroup: OverlayAddr, mut hits: Vec<Hit>, last: bool, limit: usize) -> Vec<Hit> {
        if subgroup != self.subgroup {
            return Vec::new();
        }
        hits.retain(|hit| hit.subgroup == subgroup);
        hits.truncate(limit.saturating_sub(self.hits));
        self.hits += hits.len();
        self.is_complete |= last;
        hits
    }
}

impl<P: Peer> MemberLookup<P> {
    fn is_over(&self) -> bool {
        !self.repeats && self.has_all_answers()
    }

    fn has_all_answers(&self) -> bool {
        self.answered.len() >= self.leaders.len()
    }

    /// Plans to ask all leaders again, because they have changed.
    fn on_leaders_changed(&mut self) {
        self.repeats = !self.is_repeated && self.leaders.len() <= FEW_LEADERS;
    }

    /// Counts all subgroups of a leader as answered. It leads only one, so its other rows in the registry are old.
    fn count_answer(&mut self, leader: P) {
        let led = self.leaders.iter().filter(|other| other.contact.peer == leader).map(|other| other.subgroup);
        let silent: Vec<_> = led.filter(|subgroup| !self.answered.contains(subgroup)).collect();
        self.answered.extend(silent);
    }

    /// Returns whether this leader expects an answer for a subgroup.
    fn expects(&self, subgroup: OverlayAddr) -> bool {
        self.leaders.iter().any(|leader| leader.subgroup == subgroup)
    }

    /// Sends hits to the requester, as many in each message as fit. The unconfirmed ones follow at the end.
    fn send_hits(&mut self, ctx: &mut DirectoryCtx<'_, P>, mut hits: Vec<Hit>, ended: bool) {
        if ended {
            hits.append(&mut self.unconfirmed);
        }
        hits.retain(|hit| self.sent_hits.insert((hit.subgroup, hit.registration)));
        // A repeated lookup counts from zero, and the requester would see fewer answers than before.
        self.reported = self.answered.len().max(self.reported).min(self.leaders.len());
        loop {
            let mut size = 64;
            let fits = hits.iter().take_while(|hit| {
                size += hit.payload.len() + 128;
                size <= MAX_SEALED_PLAIN
            });
            let rest = hits.split_off(fits.count());
            let last = rest.is_empty() || hits.is_empty();
            let message = LeaderReply::Hits(Hits {
                request: self.request,
                hits: List::chop(hits),
                answered: u32::try_from(self.reported).unwrap_or(u32::MAX),
                asked: u32::try_from(self.leaders.len()).unwrap_or(u32::MAX),
                ended: ended && last,
            });
            send_reply(ctx, self.requester, message);
            if last {
                return;
            }
            hits = rest;
        }
    }
}

#[derive(Debug)]
pub(super) struct MemberLookups<P> {
    open: BTreeMap<[u8; 16], MemberLookup<P>>,
    path_rate: Rates<PathEnd<P>>,
    relay_rate: Rates<Party<P>>,
    fair_rate: Rates<Party<P>>,
    to_others: Bucket,
}

impl<P: Peer> Default for MemberLookups<P> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            path_rate: Rates::new(LOOKUPS_PER_PATH),
            relay_rate: Rates::new(LOOKUPS_PER_RELAY),
            fair_rate: Rates::new(FAIR_LOOKUPS),
            to_others: Bucket::new(LOOKUPS_TO_OTHERS, Time(0)),
        }
    }
}

impl<P: Peer> MemberLookups<P> {
    /// Drops all lookups. Their limits stay.
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    /// Counts a lookup over this path, whose last relay belongs to `relay`. Returns false if it is one too many.
    fn admit(&mut self, now: Time, end: PathEnd<P>, relay: Party<P>, has_others: bool) -> bool {
        let is_within = self.path_rate.take(now, end, 1) & self.relay_rate.take(now, relay, 1);
        if !is_within || self.open.len() >= MAX_LOOKUPS {
            return false;
        }
        if has_others && self.fair_rate.take(now, relay, FAIR_COST) {
            self.to_others.borrow(now, LOOKUPS_TO_OTHERS, 1);
            return true;
        }
        !has_others || self.to_others.take(now, LOOKUPS_TO_OTHERS, 1)
    }

    /// Keeps hits that the expected leader may contradict, as long as there is room.
    fn keep_unconfirmed(&mut self, nonce: &[u8; 16], mut hits: Vec<Hit>) {
        let kept: usize = self.open.values().map(|lookup| lookup.unconfirmed.len()).sum();
        hits.truncate(MAX_UNCONFIRMED.saturating_sub(kept));
        if let Some(lookup) = self.open.get_mut(nonce) {
            lookup.unconfirmed.append(&mut hits);
        }
    }

    /// Moves the lookups of a repaired path to its new end.
    pub(super) fn move_path(&mut self, old: PathEnd<P>, new: PathEnd<P>) {
        for lookup in self.open.values_mut().filter(|lookup| lookup.requester.end == old) {
            lookup.requester.end = new;
        }
    }
}

impl<P: Peer> Directory<P> {
    /// Sends a member's lookup to all leaders, and searches this leader's index.
    pub(super) fn on_lookup(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        others: OtherLeaders<P>,
        from: ReturnPath<P>,
        lookup: Lookup,
    ) {
        let relay = ctx.paths.people().party(from.end.last_relay);
        let is_admitted = self.lookups.admit(ctx.now, from.end, relay, !others.leaders.is_empty());
        let Some(Leadership { subgroup, term }) = self.leads.filter(|_| is_admitted) else {
            return send_reply(ctx, from, LeaderReply::Declined(Declined { request: lookup.request }));
        };
        let window = Duration::from_millis(u64::from(lookup.window)).min(LONGEST_WINDOW);
        let leader_lookup = LeaderLookup {
            asker: ctx.me.clone(),
            identity: Blob::new(ctx.keys.identity()).unwrap_or_default(),
            subgroup,
            term,
            nonce: [0; 16],
            sent: 0,
            query: lookup.query,
            limit: lookup.limit,
            signature: Blob::default(),
        };
        let member_lookup = MemberLookup {
            requester: from,
            request: lookup.request,
            leaders: Vec::new(),
            answered: Vec::new(),
            asked_directly: Vec::new(),
            repeats: false,
            is_repeated: false,
            reported: 0,
            is_timed: false,
            limit: usize::from(lookup.limit.min(MAX_HITS)),
            answers: BTreeMap::new(),
            sent_hits: BTreeSet::new(),
            unconfirmed: Vec::new(),
            leader_lookup: Box::new(leader_lookup),
            until: ctx.now + window,
        };
        self.ask_all_leaders(ctx, others, member_lookup);
    }

    /// Sends a lookup to all leaders, and searches this leader's index.
    fn ask_all_leaders(&mut self, ctx: &mut DirectoryCtx<'_, P>, others: OtherLeaders<P>, mut lookup: MemberLookup<P>) {
        let nonce = random_bytes(ctx.rng);
        *lookup.leader_lookup = LeaderLookup { nonce, sent: ctx.unix, ..*lookup.leader_lookup }.sign(ctx.keys);
        let this_leader = SubgroupLeader { subgroup: lookup.leader_lookup.subgroup, contact: ctx.me.clone() };
        lookup.leaders = others.leaders.into_iter().chain([this_leader]).collect();
        if ctx.now.since(others.changed_at) < ANNOUNCED_AGAIN_WITHIN || self.is_new(ctx.now, ANNOUNCED_AGAIN_WITHIN) {
            lookup.on_leaders_changed();
        }
        let knows_others = lookup.leaders.len() > 1;
        if knows_others {
            ctx.emit(DirectoryEvent::Multicast(to_bytes(&*lookup.leader_lookup)));
        }
        if knows_others || lookup.repeats {
            ctx.arm(SILENT_AFTER, DirectoryTimer::AskSilentLeaders(nonce));
        }
        let (query, limit) = (lookup.leader_lookup.query.clone().into_inner(), lookup.leader_lookup.limit);
        ctx.arm(lookup.until.since(ctx.now), DirectoryTimer::EndLookup(nonce));
        self.lookups.open.insert(nonce, lookup);
        self.searches.remember(ctx.now, nonce);
        self.search(ctx, IndexQuery { nonce, asker: None, query, limit });
    }

    /// Passes a leader's hits to the requester at once, and answers without hits a little later.
    ///
    /// Only the leader that was asked can finish its subgroup's answer. Each leader answers for one subgroup, so it gets one turn
    /// when the requester tries subgroups in turn. Hits from unknown leaders count equally.
    pub(super) fn on_leader_hits(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, message: LeaderHits) {
        let LeaderHits { nonce, subgroup, hits, last } = message;
        let lookup = self.lookups.open.get_mut(&nonce);
        let is_expected = lookup.as_deref().is_some_and(|lookup| lookup.expects(subgroup));
        if !is_expected && self.searches.has_seen(&nonce) {
            // The next lookup then waits for this leader too.
            ctx.emit(DirectoryEvent::SeekLeader { subgroup, except: None });
        }
        let Some(lookup) = lookup.filter(|lookup| !lookup.answered.contains(&subgroup)) else { return };
        let was_asked = lookup.leaders.contains(&SubgroupLeader { subgroup, contact: Contact::bare(from) });
        if last && was_asked {
            lookup.count_answer(from);
            lookup.unconfirmed.retain(|hit| hit.subgroup != subgroup);
        }
        let is_new = !lookup.answers.contains_key(&from);
        if !was_asked && is_new && lookup.answers.len() >= lookup.leaders.len() + MAX_UNINVITED {
            return;
        }
        let new = LeaderAnswer { subgroup, hits: 0, is_complete: false };
        let answer = lookup.answers.entry(from).or_insert(new);
        let hits = answer.record(subgroup, hits.into_inner(), last, lookup.limit);
        if is_expected && !was_asked {
            // It may lead that subgroup by now, or lie.
            return self.lookups.keep_unconfirmed(&nonce, hits);
        }
        let ended = lookup.is_over();
        if !ended && hits.iter().all(|hit| lookup.sent_hits.contains(&(hit.subgroup, hit.registration))) {
            if !std::mem::replace(&mut lookup.is_timed, true) {
                ctx.arm(REPORT_COUNT_AFTER, DirectoryTimer::ReportCount(nonce));
            }
            return;
        }
        lookup.send_hits(ctx, hits, ended);
        if ended {
            self.lookups.open.remove(&nonce);
        }
    }

    /// Reports the number of answers without hits to the requester.
    pub(super) fn report_count(&mut self, ctx: &mut DirectoryCtx<'_, P>, nonce: [u8; 16]) {
        let Some(lookup) = self.lookups.open.get_mut(&nonce) else { return };
        lookup.is_timed = false;
        if lookup.answered.len() > lookup.reported {
            lookup.send_hits(ctx, Vec::new(), false);
        }
    }

    /// Asks silent and newly known leaders directly, because the multicast may not have reached them. Also looks for their
    /// successors. Repeats the lookup if leaders have changed, or ends it.
    pub(super) fn ask_silent_leaders(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        others: &dyn Fn() -> OtherLeaders<P>,
        nonce: [u8; 16],
    ) {
        let Some(lookup) = self.lookups.open.get_mut(&nonce) else { return };
        let others = others();
        if ctx.now.since(others.changed_at) < ANNOUNCED_AGAIN_WITHIN {
            lookup.on_leaders_changed();
        }
        let me = self.me;
        let MemberLookup { leaders, answered, .. } = lookup;
        // A subgroup has ended if nobody expects a leader there any more.
        leaders.retain(|leader| {
            leader.contact.peer == me
                || answered.contains(&leader.subgroup)
                || others.leaders.iter().any(|other| other.subgroup == leader.subgroup)
        });
        let is_settled = ctx.now.since(others.changed_at) >= ANNOUNCED_AGAIN_WITHIN;
        if lookup.repeats && lookup.has_all_answers() && (is_settled || lookup.until.since(ctx.now) < REPEAT_NEEDS) {
            return self.repeat_lookup(ctx, others, nonce);
        }
        let mut others = others.leaders;
        others.retain(|other| !lookup.expects(other.subgroup));
        if lookup.leaders.len() == 1 && !others.is_empty() {
            // This leader knew no other one before, so it has sent the lookup to nobody.
            ctx.emit(DirectoryEvent::Multicast(to_bytes(&*lookup.leader_lookup)));
        }
        lookup.leaders.append(&mut others);
        if lookup.is_over() {
            lookup.send_hits(ctx, Vec::new(), true);
            self.lookups.open.remove(&nonce);
            return;
        }
        let MemberLookup { leaders, answered, asked_directly, .. } = lookup;
        for SubgroupLeader { subgroup, contact } in leaders.iter().filter(|leader| leader.contact.peer != me) {
            if answered.contains(subgroup) || asked_directly.contains(subgroup) || asked_directly.len() >= MAX_SILENT {
                continue;
            }
            asked_directly.push(*subgroup);
            ctx.send(contact, DirectoryMessage::Lookup((*lookup.leader_lookup).clone()));
            ctx.emit(DirectoryEvent::SeekLeader { subgroup: *subgroup, except: Some(contact.peer) });
        }
        // The requester replaces its path if these reports stop.
        lookup.send_hits(ctx, Vec::new(), false);
        ctx.arm(SILENT_AFTER, DirectoryTimer::AskSilentLeaders(nonce));
    }

    /// Asks all leaders again.
    fn repeat_lookup(&mut self, ctx: &mut DirectoryCtx<'_, P>, others: OtherLeaders<P>, nonce: [u8; 16]) {
        let Some(lookup) = self.lookups.open.remove(&nonce) else { return };
        let lookup = MemberLookup {
            answered: Vec::new(),
            asked_directly: Vec::new(),
            repeats: false,
            is_repeated: true,
            is_timed: false,
            answers: BTreeMap::new(),
            ..lookup
        };
        self.ask_all_leaders(ctx, others, lookup);
    }

    /// Asks the new leader of a subgroup whose old leader has not answered.
    pub(super) fn ask_found_leader(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        subgroup: OverlayAddr,
        leader: &Contact<P>,
    ) {
        let mut over = Vec::new();
        let waiting = self.lookups.open.iter_mut().filter(|(_, lookup)| !lookup.answered.contains(&subgroup));
        for (nonce, lookup) in waiting.take(MAX_SENT_LATE) {
            let is_former = |other: &&mut SubgroupLeader<P>| other.subgroup == subgroup && other.contact != *leader;
            let Some(former) = lookup.leaders.iter_mut().find(is_former) else { continue };
            former.contact = leader.clone();
            lookup.on_leaders_changed();
            // The multicast may have reached the new leader already.
            let hits: Vec<_> = lookup.unconfirmed.extract_if(.., |hit| hit.subgroup == subgroup).collect();
            let answer = lookup.answers.get(&leader.peer);
            let is_complete = answer.is_some_and(|answer| answer.is_complete);
            if is_complete {
                lookup.answered.push(subgroup);
            }
            let ended = lookup.is_over();
            if is_complete || !hits.is_empty() {
                lookup.send_hits(ctx, hits, ended);
            }
            if ended {
                over.push(*nonce);
            } else if !is_complete {
                ctx.send(leader, DirectoryMessage::Lookup((*lookup.leader_lookup).clone()));
            }
        }
        over.iter().for_each(|nonce| _ = self.lookups.open.remove(nonce));
    }

    /// Ends a lookup with the hits so far.
    pub(super) fn end_lookup(&mut self, ctx: &mut DirectoryCtx<'_, P>, nonce: [u8; 16]) {
        if let Some(mut lookup) = self.lookups.open.remove(&nonce) {
            debug_assert!(lookup.until <= ctx.now);
            lookup.send_hits(ctx, Vec::new(), true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Done, END, run_at};
    use super::*;
    use crate::path::PathMessage;
    use crate::stand_in::StandInKeys;

    fn leader(peer: u32, subgroup: u128) -> SubgroupLeader<u32> {
        SubgroupLeader { subgroup: OverlayAddr(subgroup), contact: Contact::bare(peer) }
    }

    /// Returns a leader's whole answer, which is one hit.
    fn answer(nonce: [u8; 16], subgroup: OverlayAddr) -> LeaderHits {
        let payload = Blob::default();
        let hit = Hit { key: [7; 32], expiry_day: 0, payload, subgroup, registration: 5, reference: None };
        LeaderHits { nonce, subgroup, hits: List::chop(vec![hit]), last: true }
    }

    /// Searches at `leaders`. The peers in `answers` answer at once, each time.
    ///
    /// Returns the number of times that the leaders are asked, and the replies to the requester.
    fn look_up(
        leaders: &[SubgroupLeader<u32>],
        answers: &[SubgroupLeader<u32>],
        keep_changing: bool,
    ) -> (usize, Vec<Hits>) {
        let mut directory = Directory::new(0, Duration::from_secs(60));
        let others =
            |now| OtherLeaders { leaders: leaders.to_vec(), changed_at: if keep_changing { now } else { Time(0) } };
        let from = ReturnPath { end: END, reply: [0; 32] };
        let lookup = Lookup { request: 1, query: Blob::default(), limit: 20, window: 10_000 };
        let mut now = Time(10_000_000);
        let Done { mut events, mut over_paths, .. } = run_at(now, &mut directory, |directory, ctx| {
            directory.lead(ctx, Some(Leadership { subgroup: OverlayAddr(0), term: 1 }));
            directory.on_lookup(ctx, others(now), from, lookup);
        });
        for _ in 0..10 {
            let last_lookup = events.iter().rev().find_map(|event| match event {
                DirectoryEvent::Multicast(bytes) => LeaderLookup::<u32>::from_bytes(bytes).ok(),
                _ => None,
            });
            let nonce = last_lookup.unwrap().nonce;
            let hits = run_at(now, &mut directory, |directory, ctx| {
                for leader in answers {
                    directory.on_leader_hits(ctx, leader.contact.peer, answer(nonce, leader.subgroup));
                }
            });
            events.extend(hits.events);
            over_paths.extend(hits.over_paths);
            now = now + SILENT_AFTER;
            let later = run_at(now, &mut directory, |directory, ctx| {
                directory.ask_silent_leaders(ctx, &|| others(now), nonce);
            });
            events.extend(later.events);
            over_paths.extend(later.over_paths);
        }
        let asked = events.iter().filter(|event| matches!(event, DirectoryEvent::Multicast(_))).count();
        (asked, read_hits(over_paths))
    }

    fn read_hits(over_paths: Vec<PathMessage<u32>>) -> Vec<Hits> {
        let replies = over_paths.into_iter().filter_map(|message| match message {
            PathMessage::Down(down) => StandInKeys::read_reply(&down.sealed),
            _ => None,
        });
        let hits = replies.filter_map(|reply| match reply {
            LeaderReply::Hits(hits) => Some(hits),
            _ => None,
        });
        hits.collect()
    }

    #[test]
    fn a_lookup_asks_all_leaders_twice_at_most() {
        for (others, expected) in [(63, 2), (64, 1)] {
            let leaders: Vec<_> = (1..=others).map(|peer| leader(peer, peer.into())).collect();
            let (asked, replies) = look_up(&leaders, &leaders, true);
            assert_eq!(asked, expected, "{others} others");
            // The second answers bring no hit again, and the requester never sees fewer answers than before.
            assert_eq!(replies.iter().map(|reply| reply.hits.len()).sum::<usize>(), leaders.len());
            assert!(replies.is_sorted_by_key(|reply| (reply.ended, reply.answered)));
            assert_eq!(replies.iter().filter(|reply| reply.ended).count(), 1);
        }
    }

    #[test]
    fn only_the_leader_that_was_asked_contradicts_the_hits_of_its_successor() {
        let subgroup = OverlayAddr(2);
        for (contradicting, hits) in [(1, 1), (2, 0)] {
            let others = OtherLeaders { leaders: vec![leader(1, 1), leader(2, 2)], changed_at: Time(0) };
            let lookup = Lookup { request: 1, query: Blob::default(), limit: 20, window: 10_000 };
            let mut directory = Directory::new(0, Duration::from_secs(60));
            let done = run_at(Time(10_000_000), &mut directory, |directory, ctx| {
                directory.lead(ctx, Some(Leadership { subgroup: OverlayAddr(0), term: 1 }));
                directory.on_lookup(ctx, others, ReturnPath { end: END, reply: [0; 32] }, lookup);
                let nonce = *directory.lookups.open.keys().next().unwrap();
                directory.on_leader_hits(ctx, 3, answer(nonce, subgroup));
                let nothing = LeaderHits { nonce, subgroup, hits: List::default(), last: true };
                directory.on_leader_hits(ctx, contradicting, nothing);
                ctx.now = ctx.now + Duration::from_secs(10);
                directory.end_lookup(ctx, nonce);
            });
            let replies = read_hits(done.over_paths);
            assert_eq!(replies.iter().map(|reply| reply.hits.len()).sum::<usize>(), hits, "{contradicting}");
        }
    }

    /// The registry lists a former leader until its successor registers.
    #[test]
    fn hits_of_an_unknown_successor_count() {
        let (moved, successor) = (leader(1, 1), leader(2, 2));
        let (asked, replies) = look_up(&[moved.clone(), leader(1, 2)], &[successor, moved], false);
        let [reply] = &replies[..] else { panic!("{replies:?}") };
        assert_eq!((asked, reply.hits.len(), reply.answered, reply.asked, reply.ended), (1, 2, 3, 3, true));
    }
}
