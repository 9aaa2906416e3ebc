//! Searches in this leader's index, for its own members and for other leaders (paths paper §3.2).

use std::collections::BTreeMap;
use std::time::Duration;

use super::{
    Directory, DirectoryCtx, DirectoryEvent, DirectoryMessage, DirectoryTimer, LeaderHits, LeaderLookup, Leadership,
};
use crate::address::OverlayAddr;
use crate::codec::{List, from_bytes};
use crate::context::{Contact, Peer, Time};
use crate::interface::{Event, Hit, Verdict, read_key_query};
use crate::rate::{Limit, Rates};
use crate::seen::Seen;

/// Most searches that the application has not answered.
const MAX_SEARCHES: usize = 256;
/// Time-out for the application's answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Most hits that a leader returns, even if the lookup allows more.
pub(super) const MAX_HITS: u16 = 256;
/// Bytes of one leader's hits in a frame.
const MAX_FRAME_OF_HITS: usize = 64 * 1024;
/// Largest age of a lookup in seconds. It allows for clock differences and slow multicast.
const FRESH_SECONDS: u64 = 600;
/// Most lookups remembered.
const MAX_SEEN: usize = 8_192;
/// How long to remember a lookup. It may repeat between the fastest and the slowest allowed clock.
const SEEN_FOR: Duration = Duration::from_secs(2 * FRESH_SECONDS + 1);
/// Lookups from one other leader, with all its members. Unknown leaders share this limit.
const LOOKUPS_PER_LEADER: Limit = Limit { per_second: 20, burst: 100 };

/// A lookup for this leader's index.
#[derive(Debug)]
pub(super) struct IndexQuery<P> {
    pub(super) nonce: [u8; 16],
    /// The leader that asked. `None` for an own member.
    pub(super) asker: Option<Contact<P>>,
    pub(super) query: Vec<u8>,
    pub(super) limit: u16,
}

/// A search that the application has not answered.
#[derive(Debug)]
struct IndexSearch<P> {
    nonce: [u8; 16],
    /// The leader that asked. `None` for an own member.
    asker: Option<Contact<P>>,
    limit: u16,
    until: Time,
}

#[derive(Debug)]
pub(super) struct IndexSearches<P> {
    open: BTreeMap<u64, IndexSearch<P>>,
    /// The number of the last search.
    last_ask: u64,
    /// Lookups that wait until this new leader can read the copied table.
    delayed: Vec<IndexQuery<P>>,
    /// Recently seen lookups.
    seen: Seen,
    leader_rate: Rates<Option<P>>,
    /// Limits lookups that a peer sends directly, before their signature is checked.
    direct_rate: Rates<P>,
}

impl<P: Peer> Default for IndexSearches<P> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            last_ask: 0,
            delayed: Vec::new(),
            seen: Seen::new(MAX_SEEN, SEEN_FOR),
            leader_rate: Rates::new(LOOKUPS_PER_LEADER),
            direct_rate: Rates::new(LOOKUPS_PER_LEADER),
        }
    }
}

impl<P: Peer> IndexSearches<P> {
    /// Drops all searches. Limits and seen lookups stay.
    pub(super) fn clear(&mut self) {
        self.open.clear();
        self.delayed.clear();
    }

    /// Returns whether a lookup has been seen lately.
    pub(super) fn has_seen(&self, nonce: &[u8; 16]) -> bool {
        self.seen.contains(nonce)
    }

    /// Remembers a lookup of this leader, so that it ignores its own one from the multicast.
    pub(super) fn remember(&mut self, now: Time, nonce: [u8; 16]) {
        self.seen.insert(now, nonce);
    }
}

impl<P: Peer> Directory<P> {
    /// Checks a lookup from the multicast before it is forwarded (design D13), and answers the asking leader directly.
    ///
    /// `is_leader` tells whether a peer is known to lead a subgroup.
    pub fn on_multicast(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        is_leader: impl FnOnce(P, OverlayAddr) -> bool,
        bytes: &[u8],
    ) -> Verdict {
        match from_bytes(bytes) {
            Ok(lookup) => self.on_leader_lookup(ctx, is_leader, lookup),
            Err(_) => Verdict::Reject,
        }
    }

    /// Handles a lookup that a leader sends to this one alone. Only the multicast may forward lookups.
    pub(super) fn on_direct_lookup(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        is_leader: impl FnOnce(P, OverlayAddr) -> bool,
        from: P,
        lookup: LeaderLookup<P>,
    ) {
        if lookup.asker.peer == from && self.leads.is_some() && self.searches.direct_rate.take(ctx.now, from, 1) {
            let _answered_or_dropped = self.on_leader_lookup(ctx, is_leader, lookup);
        }
    }

    fn on_leader_lookup(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        is_leader: impl FnOnce(P, OverlayAddr) -> bool,
        lookup: LeaderLookup<P>,
    ) -> Verdict {
        if lookup.sent.abs_diff(ctx.unix) > FRESH_SECONDS || self.searches.seen.contains(&lookup.nonce) {
            return Verdict::Ignore;
        }
        if !lookup.is_valid(ctx.keys) {
            return Verdict::Reject;
        }
        let asker = lookup.asker.peer;
        let known_asker = is_leader(asker, lookup.subgroup).then_some(asker);
        if !self.searches.leader_rate.take(ctx.now, known_asker, 1) {
            return Verdict::Ignore;
        }
        self.searches.seen.insert(ctx.now, lookup.nonce);
        if self.leads.is_some() && asker != self.me {
            let (nonce, query, limit) = (lookup.nonce, lookup.query.into_inner(), lookup.limit);
            self.search(ctx, IndexQuery { nonce, asker: Some(lookup.asker), query, limit });
        }
        Verdict::Accept
    }

    /// Asks the application which rows match.
    pub(super) fn search(&mut self, ctx: &mut DirectoryCtx<'_, P>, query: IndexQuery<P>) {
        if self.awaits_table_key(ctx.now) && self.searches.delayed.len() < MAX_SEARCHES {
            return self.searches.delayed.push(query);
        }
        let IndexQuery { nonce, asker, query, limit } = query;
        let limit = limit.min(MAX_HITS);
        let searches = &mut self.searches;
        searches.last_ask += 1;
        let ask = searches.last_ask;
        searches.open.insert(ask, IndexSearch { nonce, asker, limit, until: ctx.now + ANSWER_WITHIN });
        if self.rows.is_empty() || searches.open.len() > MAX_SEARCHES {
            return self.answer(ctx, ask, &[]);
        }
        if let Some(key) = read_key_query(&query) {
            let rows: Vec<_> = self.rows.owned_by(key).take(usize::from(limit)).collect();
            return self.answer(ctx, ask, &rows);
        }
        self.timers.start(&mut ctx.without_paths(), ANSWER_WITHIN, DirectoryTimer::EndSearches);
        ctx.emit(DirectoryEvent::Application(Event::DirectoryAsked { ask, query, limit }));
    }

    /// Ends searches that the application has not answered in time. Later ones keep waiting.
    pub(super) fn end_searches(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        while let Some((ask, until)) = self.searches.open.first_key_value().map(|(ask, search)| (*ask, search.until)) {
            if until > ctx.now {
                let wait = until.since(ctx.now);
                return self.timers.set(&mut ctx.without_paths(), wait, DirectoryTimer::EndSearches);
            }
            self.answer(ctx, ask, &[]);
        }
    }

    /// Runs the delayed searches, unless they still wait for the key of the copied table.
    pub(super) fn run_delayed_searches(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        if !self.awaits_table_key(ctx.now) {
            for query in std::mem::take(&mut self.searches.delayed) {
                self.search(ctx, query);
            }
        }
    }

    /// Takes the application's answer: the matching rows.
    pub fn answer(&mut self, ctx: &mut DirectoryCtx<'_, P>, ask: u64, rows: &[u64]) {
        let (Some(search), Some(Leadership { subgroup, .. })) = (self.searches.open.remove(&ask), self.leads) else {
            return;
        };
        let numbers = rows.iter().take(usize::from(search.limit));
        let mut matches: Vec<_> = numbers.filter_map(|number| Some((*number, self.rows.get(*number)?))).collect();
        // Put immediately available publications first.
        matches.sort_by_key(|(_, row)| !row.has_working_path());
        let hits = matches.into_iter().filter_map(|(number, row)| row.to_hit(ctx.now, subgroup, number));
        let mut batches: Vec<Vec<Hit>> = vec![Vec::new()];
        let mut size = 0;
        for hit in hits {
            let len = hit.payload.len() + 128;
            if size + len > MAX_FRAME_OF_HITS {
                batches.push(Vec::new());
                size = 0;
            }
            size += len;
            if let Some(batch) = batches.last_mut() {
                batch.push(hit);
            }
        }
        let count = batches.len();
        for (at, batch) in batches.into_iter().enumerate() {
            let hits = LeaderHits { nonce: search.nonce, subgroup, hits: List::chop(batch), last: at + 1 == count };
            match &search.asker {
                Some(asker) => ctx.send(asker, DirectoryMessage::Hits(hits)),
                None => self.on_leader_hits(ctx, self.me, hits),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::run_at;
    use super::*;
    use crate::codec::Blob;
    use crate::seal::Keys;
    use crate::stand_in::StandInKeys;

    const ASKER: u32 = 1;
    const UNIX: u64 = 10_000;

    /// Gives a leader a lookup in the asker's name. Returns its verdict, and whether it has answered.
    fn receive_lookup(sent: u64, signer: u32) -> (Verdict, bool) {
        let lookup = LeaderLookup {
            asker: Contact::bare(ASKER),
            identity: Blob::new(StandInKeys::new(ASKER).identity()).unwrap(),
            subgroup: OverlayAddr(1),
            term: 1,
            nonce: [1; 16],
            sent,
            query: Blob::default(),
            limit: 10,
            signature: Blob::default(),
        };
        let bytes = lookup.sign(&StandInKeys::new(signer)).to_bytes();
        let mut verdict = None;
        let done = run_at(Time(0), &mut Directory::new(0, Duration::from_secs(60)), |leader, ctx| {
            ctx.unix = UNIX;
            leader.lead(ctx, Some(Leadership { subgroup: OverlayAddr(0), term: 1 }));
            verdict = Some(leader.on_multicast(ctx, |_, _| true, &bytes));
        });
        (verdict.unwrap(), done.sent.iter().any(|(to, _)| *to == ASKER))
    }

    #[test]
    fn a_leader_answers_only_a_lookup_that_its_asker_has_signed() {
        assert_eq!(receive_lookup(UNIX, 2), (Verdict::Reject, false));
        assert_eq!(receive_lookup(UNIX, ASKER), (Verdict::Accept, true));
    }

    #[test]
    fn a_leader_answers_only_a_lookup_within_ten_minutes_of_its_own_time() {
        for (stale, fresh) in [(UNIX - 601, UNIX - 600), (UNIX + 601, UNIX + 600)] {
            assert_eq!(receive_lookup(stale, ASKER), (Verdict::Ignore, false));
            assert_eq!(receive_lookup(fresh, ASKER), (Verdict::Accept, true));
        }
    }
}
