//! Finds a subgroup's leader through the copies of its registration.
//!
//! The owner of a copy may lie, because only members know their leader. So the searcher asks each copy separately, and first
//! tries the leader that most of them name. Two equal answers are enough. Otherwise, it waits a little longer after the first
//! answer.
//!
//! The directory also looks for leaders that it wants to ask.

use std::cmp::Reverse;
use std::time::Duration;

use super::membership::Stage;
use super::message::{AskSubgroup, FindRows, LeaderRow, RegistryRequest, SubgroupInfo, SubgroupMessage};
use super::registry::{COPIES, LeaderRank};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::address::OverlayAddr;
use crate::codec::to_bytes;
use crate::context::{Contact, Peer, Time};
use crate::interface::Recipients;

/// How long to wait for further answers after the first leader is named. Tuned by hand: a round trip over some hops.
const FURTHER_ANSWERS_WITHIN: Duration = Duration::from_millis(750);
/// Number of equal answers that is enough: more than half of three.
const ENOUGH_EQUAL: usize = 2;
/// Most open searches, and how long each stays without all answers.
const MAX_SEARCHES: usize = 1_024;
const SEARCH_LASTS: Duration = Duration::from_secs(10);
/// Most leaders to look for at once.
const MAX_WANTED: usize = 256;
/// How often, and how many times, to ask the registry for a wanted leader.
const SEEK_EVERY: Duration = Duration::from_millis(500);
const MAX_SEEKS: u32 = 12;

/// A search, sent to each copy.
#[derive(Clone, Debug)]
pub(super) struct LeaderSearch<P> {
    subgroup: OverlayAddr,
    since: Time,
    /// Requests without an answer.
    open: Vec<u64>,
    /// The rows from the copies, one from each.
    rows: Vec<LeaderRow<P>>,
    concluded: bool,
}

/// A subgroup's leader that the directory wants to ask.
#[derive(Clone, Debug)]
pub(super) struct WantedLeader<P> {
    /// A silent leader, which does not count.
    except: Option<P>,
    /// Number of the question whether that one still leads.
    question: u64,
    /// Number of requests to the registry.
    requests: u32,
}

/// Sorts the named leaders: those that more copies name come first, then those of higher rank.
fn rank_by_copies<P: Peer>(rows: &[LeaderRow<P>]) -> Vec<(usize, LeaderRow<P>)> {
    let peer = |row: &LeaderRow<P>| row.statement.contact.peer;
    let mut named: Vec<(usize, LeaderRow<P>)> = Vec::new();
    for row in rows {
        match named.iter_mut().find(|(_, other)| peer(other) == peer(row)) {
            Some((copies, other)) => {
                *copies += 1;
                if LeaderRank::of(row) > LeaderRank::of(other) {
                    *other = row.clone();
                }
            }
            None => named.push((1, row.clone())),
        }
    }
    named.sort_by_key(|(copies, row)| Reverse((*copies, LeaderRank::of(row))));
    named
}

impl<P: Peer> Subgroups<P> {
    /// Asks each copy for a subgroup's leader. Returns the search's number.
    pub(super) fn search_leader(&mut self, ctx: &mut SubgroupCtx<'_, P>, subgroup: OverlayAddr) -> u64 {
        let (now, search) = (ctx.now, self.next_number());
        self.requests.searches.retain(|_, search| now.since(search.since) < SEARCH_LASTS);
        if self.requests.searches.len() >= MAX_SEARCHES {
            return search;
        }
        let payload = to_bytes(&RegistryRequest::<P>::Find(FindRows { most: 1, known: None }));
        let mut open = Vec::new();
        for copy in 0..COPIES {
            let token = self.next_number();
            let (recipients, payload) = (Recipients::Only(copy), payload.clone());
            ctx.out.emit(SubgroupEvent::AskRegistry { token, recipients, to: subgroup, payload });
            open.push(token);
        }
        let new = LeaderSearch { subgroup, since: now, open, rows: Vec::new(), concluded: false };
        self.requests.searches.insert(search, new);
        search
    }

    /// Handles a copy's answer. Returns whether `token` belongs to such a request.
    pub(super) fn on_copy_answer(&mut self, ctx: &mut SubgroupCtx<'_, P>, token: u64, rows: &[LeaderRow<P>]) -> bool {
        let found = self.requests.searches.iter_mut().find(|(_, search)| search.open.contains(&token));
        let Some((number, search)) = found.map(|(number, search)| (*number, search)) else { return false };
        search.open.retain(|open| *open != token);
        let all = search.open.is_empty();
        let row = rows.iter().find(|row| row.statement.subgroup == search.subgroup);
        if let Some(row) = row.filter(|_| !search.concluded) {
            if search.rows.is_empty() && !all {
                self.timers.set(ctx, FURTHER_ANSWERS_WITHIN, SubgroupTimer::ConcludeSearch(number));
            }
            search.rows.push(row.clone());
        }
        let agree = rank_by_copies(&search.rows).first().is_some_and(|(copies, _)| *copies >= ENOUGH_EQUAL);
        if agree || all {
            self.conclude_search(ctx, number);
        }
        if all {
            // All copies have answered, so no late answer needs the search.
            self.requests.searches.remove(&number);
        }
        true
    }

    /// Concludes a search: enough copies have answered, or time is up.
    pub(super) fn conclude_search(&mut self, ctx: &mut SubgroupCtx<'_, P>, number: u64) {
        let Some(search) = self.requests.searches.get_mut(&number).filter(|search| !search.concluded) else { return };
        search.concluded = true;
        let subgroup = search.subgroup;
        let named = rank_by_copies(&search.rows);
        if let Some((_, row)) = named.first() {
            self.leaders.learn(ctx.now, row.clone());
        }
        for (_, row) in &named {
            self.on_rival(ctx, subgroup, row.statement.contact.clone(), row.term);
        }
        self.report_found_leaders(ctx);
        for place in Place::BOTH {
            let is_awaited = matches!(self.state(place).stage, Stage::Finding { search, .. } if search == number);
            if is_awaited {
                let me = self.me;
                let leaders = named.iter().map(|(_, row)| (subgroup, row.statement.contact.clone()));
                self.state_mut(place).named_leaders = leaders.filter(|(_, leader)| leader.peer != me).collect();
                if !self.ask_next_named(ctx, place, subgroup) {
                    self.retry_soon(ctx, place);
                }
            }
        }
        self.greet_leaders(ctx);
    }

    /// Asks the next named leader to let this peer in. Returns false if there is none.
    pub(super) fn ask_next_named(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, subgroup: OverlayAddr) -> bool {
        let next = self.state_mut(place).named_leaders.pop_front().filter(|(of, _)| *of == subgroup);
        let Some((_, leader)) = next else { return false };
        self.ask_leader(ctx, place, subgroup, leader);
        true
    }

    // ---- for the directory ---------------------------------------------------------------------------------------

    /// Asks the registry for a subgroup's leader other than `except`, several times if necessary. Also asks `except` whether it still
    /// leads, because it may have restarted since it registered.
    ///
    /// Emits [`SubgroupEvent::LeaderFound`].
    pub fn seek_leader(&mut self, ctx: &mut SubgroupCtx<'_, P>, subgroup: OverlayAddr, except: Option<P>) {
        if self.requests.wanted.len() >= MAX_WANTED && !self.requests.wanted.contains_key(&subgroup) {
            return;
        }
        // Several lookups may wait for one answer.
        let open =
            self.requests.wanted.get(&subgroup).filter(|wanted| wanted.except == except).map(|wanted| wanted.question);
        let question = open.unwrap_or_else(|| self.next_number());
        if let Some(silent) = except {
            ctx.out.send(&Contact::bare(silent), SubgroupMessage::AskSubgroup(AskSubgroup { request: question }));
        }
        let new = self.requests.wanted.insert(subgroup, WantedLeader { except, question, requests: 0 }).is_none();
        self.report_found_leaders(ctx);
        if new && self.requests.wanted.contains_key(&subgroup) {
            self.ask_for_wanted(ctx, subgroup);
        }
    }

    /// Asks the registry for a wanted leader, and schedules the next request.
    pub(super) fn ask_for_wanted(&mut self, ctx: &mut SubgroupCtx<'_, P>, subgroup: OverlayAddr) {
        let Some(wanted) = self.requests.wanted.get_mut(&subgroup) else { return };
        wanted.requests += 1;
        if wanted.requests > MAX_SEEKS {
            self.requests.wanted.remove(&subgroup);
            return;
        }
        self.search_leader(ctx, subgroup);
        self.timers.set(ctx, SEEK_EVERY, SubgroupTimer::AskForLeader(subgroup));
    }

    /// Handles the answer of a silent leader. If it is in another subgroup, or in none, its registration does not
    /// count.
    pub(super) fn on_silent_leader_answer(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, answer: &SubgroupInfo<P>) {
        let is_asked = |wanted: &WantedLeader<P>| wanted.except == Some(from) && wanted.question == answer.request;
        let wanted = self.requests.wanted.iter().find(|(_, wanted)| is_asked(wanted));
        let Some(subgroup) = wanted.map(|(subgroup, _)| *subgroup) else { return };
        if answer.subgroup == Some(subgroup) {
            // If it has a successor, the higher term replaces the registration.
            return self.leaders.revive(from);
        }
        self.leaders.resign(ctx.now, subgroup, from);
        if answer.leader.as_ref().is_none_or(|leader| leader.peer != from) {
            self.unlink(ctx, from);
        }
    }

    /// Reports the wanted leaders that are known by now.
    pub(super) fn report_found_leaders(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let leader = |subgroup: &OverlayAddr, wanted: &WantedLeader<P>| {
            self.leader_of(*subgroup).filter(|leader| Some(leader.peer) != wanted.except).cloned()
        };
        let wanted = self.requests.wanted.iter();
        let found: Vec<_> =
            wanted.filter_map(|(subgroup, wanted)| Some((*subgroup, leader(subgroup, wanted)?))).collect();
        for (subgroup, leader) in found {
            self.requests.wanted.remove(&subgroup);
            ctx.out.emit(SubgroupEvent::LeaderFound { subgroup, leader });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::Statement;
    use super::*;
    use crate::stand_in::StandInKeys;

    fn row(peer: u32, term: u64) -> LeaderRow<u32> {
        let keys = StandInKeys::new(peer);
        let statement = Statement::of(&keys, &Contact::bare(peer), [0; 32], OverlayAddr(5), 3_600, false);
        LeaderRow { statement: statement.into(), term, size: 3, full: 75, signature: Default::default() }.sign(&keys)
    }

    #[test]
    fn leaders_named_by_more_copies_come_first_then_higher_terms() {
        for (rows, wanted) in [
            (vec![(4, 2), (9, 40), (4, 2)], vec![(2, 4), (1, 9)]),
            (vec![(9, 40), (4, 2)], vec![(1, 9), (1, 4)]),
            (vec![(4, 2), (3, 2)], vec![(1, 3), (1, 4)]),
            (vec![(4, 2), (4, 3), (3, 9)], vec![(2, 4), (1, 3)]),
            (vec![], vec![]),
        ] {
            let rows: Vec<_> = rows.into_iter().map(|(peer, term)| row(peer, term)).collect();
            let order: Vec<_> =
                rank_by_copies(&rows).into_iter().map(|(copies, row)| (copies, row.statement.contact.peer)).collect();
            assert_eq!(order, wanted);
        }
    }
}
