//! The leaders that this peer knows, one for each subgroup.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use derive_where::derive_where;

use super::message::LeaderRow;
use super::registry;
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time};

/// Most leaders to remember.
const MAX_LEADERS: usize = 4_096;
/// How long to expect a successor for a lost leader. Tuned by hand: the time of a succession, plus two requests to the registry.
const SUCCEEDED_WITHIN: Duration = Duration::from_secs(12);
/// How long to expect one for a leader that has restarted elsewhere. Shorter, because its subgroup began to replace it before that.
const SUCCEEDED_AFTER_RESTART_WITHIN: Duration = Duration::from_secs(3);
/// How long to ignore the registration of a lost leader. The registry keeps it for longer, and each search would wait for an answer.
///
/// Tuned by hand: only the connection may have failed.
const VACANT_FOR: Duration = Duration::from_secs(30);
/// Most subgroups without a leader to remember.
const MAX_VACANT: usize = 64;
/// How long to ignore rows of an ended subgroup. The registry may list it until then.
const ENDED_FOR: Duration = registry::REGISTRATION_LASTS;
/// Most ended subgroups to remember.
const MAX_ENDED: usize = 64;

/// A leader's latest row.
#[derive(Clone, Debug)]
struct KnownLeader<P> {
    row: LeaderRow<P>,
    until: Time,
}

/// A subgroup that lost its leader.
#[derive(Clone, Debug)]
struct Vacancy<P> {
    former: Contact<P>,
    /// Expiry of the lost leader's statement. A later one shows that it is back.
    expires: u64,
    since: Time,
    /// Time by which another member should lead. `None` if it had no other.
    successor_by: Option<Time>,
}

impl<P: Peer> Vacancy<P> {
    fn is_open(&self, now: Time) -> bool {
        now.since(self.since) < VACANT_FOR
    }

    fn expects_successor(&self, now: Time) -> bool {
        self.successor_by.is_some_and(|by| now < by)
    }

    /// Returns whether this is the registration of the lost leader.
    fn is_of(&self, row: &LeaderRow<P>) -> bool {
        self.former.peer == row.statement.contact.peer && row.statement.expires <= self.expires
    }
}

/// A subgroup that its leader has closed or left.
#[derive(Clone, Debug)]
struct EndedSubgroup<P> {
    subgroup: OverlayAddr,
    leader: P,
    term: u64,
    at: Time,
}

#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct KnownLeaders<P> {
    leaders: BTreeMap<OverlayAddr, KnownLeader<P>>,
    vacancies: BTreeMap<OverlayAddr, Vacancy<P>>,
    ended: VecDeque<EndedSubgroup<P>>,
    /// When a leader last came, went or changed.
    pub(super) changed_at: Time,
    /// The last subgroup that this peer led and closed.
    pub(super) closed_here: Option<OverlayAddr>,
}

impl<P: Peer> KnownLeaders<P> {
    /// Returns the rows of all leaders, in the order of their subgroups.
    pub(super) fn rows(&self) -> impl Iterator<Item = &LeaderRow<P>> {
        self.leaders.values().map(|leader| &leader.row)
    }

    /// Returns the row of a subgroup's leader.
    pub(super) fn get(&self, subgroup: OverlayAddr) -> Option<&LeaderRow<P>> {
        self.leaders.get(&subgroup).map(|leader| &leader.row)
    }

    pub(super) fn remove(&mut self, subgroup: OverlayAddr) {
        self.leaders.remove(&subgroup);
    }

    pub(super) fn remove_expired(&mut self, now: Time) {
        self.leaders.retain(|_, leader| leader.until > now);
    }

    /// Records a subgroup's leader. Returns whether it is new.
    pub(super) fn learn(&mut self, now: Time, row: LeaderRow<P>) -> bool {
        let subgroup = row.statement.subgroup;
        let is_lost = |vacancy: &Vacancy<P>| vacancy.is_open(now) && vacancy.is_of(&row);
        if self.has_ended(now, &row) || self.vacancies.get(&subgroup).is_some_and(is_lost) {
            return false;
        }
        let known = self.leaders.get(&subgroup).filter(|leader| leader.until > now).map(|leader| &leader.row);
        if known.is_some_and(|old| !registry::may_replace(old, &row)) {
            return false;
        }
        let same = known.is_some_and(|old| old.statement.contact.peer == row.statement.contact.peer);
        if known.is_none() {
            // A peer leads one subgroup: the one in its latest statement.
            let expires = row.statement.expires;
            let has_later =
                |other: &LeaderRow<P>| registry::is_leader_of_both(other, &row) && other.statement.expires > expires;
            if self.rows().any(has_later) {
                return false;
            }
            self.leaders.retain(|_, other| !registry::is_leader_of_both(&other.row, &row));
            if self.leaders.len() >= MAX_LEADERS && !self.leaders.contains_key(&subgroup) {
                return false;
            }
        }
        self.vacancies.remove(&subgroup);
        self.leaders.insert(subgroup, KnownLeader { row, until: now + registry::REGISTRATION_LASTS });
        if !same {
            self.changed_at = now;
        }
        !same
    }

    /// Returns whether a row belongs to an ended subgroup.
    fn has_ended(&self, now: Time, row: &LeaderRow<P>) -> bool {
        let (subgroup, leader) = (row.statement.subgroup, row.statement.contact.peer);
        let is_it = |ended: &EndedSubgroup<P>| ended.subgroup == subgroup && ended.leader == leader;
        row.size == 0
            || self.ended.iter().any(|ended| is_it(ended) && row.term <= ended.term && now.since(ended.at) < ENDED_FOR)
    }

    /// Records the end of a subgroup. Returns false if its leader is unknown or has a higher term.
    pub(super) fn end(&mut self, now: Time, row: &LeaderRow<P>) -> bool {
        let subgroup = row.statement.subgroup;
        if self.get(subgroup).is_none_or(|known| known.term > row.term) {
            return false;
        }
        self.leaders.remove(&subgroup);
        self.changed_at = now;
        self.ignore(now, row);
        true
    }

    /// Ignores this registration, and earlier ones, until the registry has dropped it.
    fn ignore(&mut self, now: Time, row: &LeaderRow<P>) {
        if self.ended.len() >= MAX_ENDED {
            self.ended.pop_front();
        }
        let (subgroup, leader) = (row.statement.subgroup, row.statement.contact.peer);
        self.ended.push_back(EndedSubgroup { subgroup, leader, term: row.term, at: now });
    }

    /// Records that a subgroup's leader leads it no longer. Another member may soon lead it.
    pub(super) fn resign(&mut self, now: Time, subgroup: OverlayAddr, leader: P) {
        if let Some(row) = self.get(subgroup).filter(|row| row.statement.contact.peer == leader).cloned() {
            self.lose_for(now, leader, SUCCEEDED_AFTER_RESTART_WITHIN);
            self.ignore(now, &row);
        }
    }

    /// Records that a subgroup's leader has closed it.
    pub(super) fn close(&mut self, now: Time, subgroup: OverlayAddr) {
        if let Some(row) = self.get(subgroup).cloned() {
            self.end(now, &row);
        }
    }

    /// Removes a lost leader, and expects a successor for a while. Only the connection may have failed.
    pub(super) fn lose(&mut self, now: Time, peer: P) {
        self.lose_for(now, peer, SUCCEEDED_WITHIN);
    }

    /// Removes a lost leader, and expects a successor for the time `within`.
    fn lose_for(&mut self, now: Time, peer: P, within: Duration) {
        self.vacancies.retain(|_, vacancy| vacancy.is_open(now));
        self.leaders.retain(|subgroup, leader| {
            let statement = &leader.row.statement;
            let stays = statement.contact.peer != peer;
            if !stays && self.vacancies.len() < MAX_VACANT {
                let (former, expires) = (statement.contact.clone(), statement.expires);
                let successor_by = (leader.row.size > 1).then_some(now + within);
                let vacancy = Vacancy { former, expires, since: now, successor_by };
                self.vacancies.insert(*subgroup, vacancy);
            }
            if !stays {
                self.changed_at = now;
            }
            stays
        });
    }

    /// Trusts a lost leader's registration again, because the leader is alive.
    pub(super) fn revive(&mut self, peer: P) {
        self.vacancies.retain(|_, vacancy| vacancy.former.peer != peer);
    }

    /// Returns the subgroups that expect a successor, each with its lost leader.
    pub(super) fn vacant_subgroups(&self, now: Time) -> impl Iterator<Item = (OverlayAddr, &Contact<P>)> {
        let open = self.vacancies.iter().filter(move |(_, vacancy)| vacancy.expects_successor(now));
        open.map(|(subgroup, vacancy)| (*subgroup, &vacancy.former))
    }

    /// Returns a digest of the leaders in a bucket of the registry.
    pub(super) fn digest_of_bucket(&self, now: Time, bucket: u8) -> u64 {
        let is_listed = |subgroup: &OverlayAddr| registry::bucket_number(*subgroup) == bucket;
        let listed = self.leaders.iter().filter(|(subgroup, leader)| is_listed(subgroup) && leader.until > now);
        registry::digest(listed.map(|(_, leader)| &leader.row))
    }

    /// Keeps all leaders in a bucket for longer, because it still lists them.
    pub(super) fn extend_bucket(&mut self, now: Time, bucket: u8) {
        for (subgroup, leader) in &mut self.leaders {
            if leader.until > now && registry::bucket_number(*subgroup) == bucket {
                leader.until = now + registry::REGISTRATION_LASTS;
            }
        }
    }
}
