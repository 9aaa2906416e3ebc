//! The registry of leaders (paths paper §2, design D13).
//!
//! The owner of a subgroup's id keeps its leader's row. Buckets keep a list of all leaders. The registry uses the messaging layer
//! as applications do.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::message::{FindRows, LeaderRow, MAX_ROWS, RegistryRequest, Rows, Unregister};
use super::{SubgroupConfig, SubgroupCtx};
use crate::address::OverlayAddr;
use crate::codec::{List, from_bytes, to_bytes};
use crate::context::{Peer, Time, shuffle};
use crate::hashing::{finish, hasher};
use crate::interface::Recipients;
use crate::seal::Keys;

/// How long a registration stays without renewal: more than two intervals.
pub(crate) const REGISTRATION_LASTS: Duration = Duration::from_secs(150);
/// How often a settled leader renews its row and asks each bucket for others. Tuned by hand: new leaders announce themselves to
/// the others.
pub(crate) const RENEW_EVERY: Duration = Duration::from_secs(60);
/// Number of buckets in the list of leaders.
pub(crate) const BUCKETS: u8 = 4;
/// Most rows at one address, and most addresses.
pub(crate) const MAX_ROWS_AT_ONE: usize = 1_024;
const MAX_ADDRESSES: usize = 4_096;

/// Copies of a registration. Tuned by hand: with two besides the primary, one dead or lying owner does not decide.
pub(crate) const COPIES: u8 = 3;
/// All copies at once. The first successful answer counts.
pub(super) const ALL_COPIES: Recipients = Recipients::First(COPIES);

/// Returns the address of a bucket in the list of leaders: H(network, 'leaders', bucket) (design D13).
pub(super) fn bucket_address(network: &str, bucket: u8) -> OverlayAddr {
    OverlayAddr::hash(&[network.as_bytes(), b"leaders", &[bucket % BUCKETS]])
}

/// Returns the bucket of a subgroup.
pub(super) fn bucket_number(subgroup: OverlayAddr) -> u8 {
    subgroup.0 as u8 % BUCKETS
}

/// Returns the address of a subgroup's bucket.
pub(super) fn bucket_of(network: &str, subgroup: OverlayAddr) -> OverlayAddr {
    bucket_address(network, bucket_number(subgroup))
}

/// Largest accepted jump above the known leader's term. Without it, a leader could take the highest term, and nobody could
/// succeed it.
pub(super) const TERM_STEP: u64 = 1 << 20;

/// Decides between two leaders of one subgroup: the higher term wins, then the smaller peer id. All members agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaderRank<P> {
    term: u64,
    peer: Reverse<P>,
}

impl<P: Peer> LeaderRank<P> {
    pub(super) fn new(term: u64, peer: P) -> Self {
        Self { term, peer: Reverse(peer) }
    }

    pub(super) fn of(row: &LeaderRow<P>) -> Self {
        Self::new(row.term, row.statement.contact.peer)
    }
}

/// Computes a digest of rows, given in the order of their subgroups.
///
/// It covers leaders, terms and statements, but not the number of members.
pub(super) fn digest<'a, P: Peer>(rows: impl Iterator<Item = &'a LeaderRow<P>>) -> u64 {
    let mut hasher = hasher!("neblo 1 registry rows");
    for row in rows {
        hasher.update(&row.statement.subgroup.0.to_be_bytes());
        hasher.update(&row.term.to_be_bytes());
        hasher.update(&row.statement.signature);
    }
    u64::from_be_bytes(finish(&hasher))
}

/// Returns whether a subgroup's new row may replace the known one.
pub(super) fn may_replace<P: Peer>(known: &LeaderRow<P>, new: &LeaderRow<P>) -> bool {
    LeaderRank::of(new) >= LeaderRank::of(known) && new.term <= known.term.saturating_add(TERM_STEP)
}

/// Returns whether two rows name the same peer as leader of two subgroups.
pub(super) fn is_leader_of_both<P: Peer>(one: &LeaderRow<P>, other: &LeaderRow<P>) -> bool {
    let (one, other) = (&one.statement, &other.statement);
    one.contact.peer == other.contact.peer && one.subgroup != other.subgroup
}

/// A leader's row, and when it expires.
#[derive(Clone, Debug)]
struct Registration<P> {
    row: LeaderRow<P>,
    until: Time,
}

/// The part of the registry that the owner of an address keeps.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct Registry<P> {
    /// Registrations by address, then by subgroup.
    rows: BTreeMap<OverlayAddr, BTreeMap<OverlayAddr, Registration<P>>>,
}

impl<P: Peer> Registry<P> {
    /// Answers a request to the address `at`. Returns `None` to refuse it.
    pub(super) fn on_request(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        config: &SubgroupConfig,
        at: OverlayAddr,
        payload: &[u8],
    ) -> Option<Vec<u8>> {
        match from_bytes(payload).ok()? {
            RegistryRequest::Register(row) => self.register(ctx, config, at, row).then(Vec::new),
            RegistryRequest::Unregister(unregister) => self.unregister(ctx.keys, at, &unregister).then(Vec::new),
            RegistryRequest::Find(find) => self.find(ctx, at, &find),
        }
    }

    /// Stores a leader's row at an address. Returns false to refuse it.
    fn register(
        &mut self,
        ctx: &SubgroupCtx<'_, P>,
        config: &SubgroupConfig,
        at: OverlayAddr,
        row: LeaderRow<P>,
    ) -> bool {
        let subgroup = row.statement.subgroup;
        if at != subgroup && at != bucket_of(&config.network, subgroup)
            || !row.is_valid(ctx.keys, &config.cost, ctx.unix)
        {
            return false;
        }
        self.drop_expired(ctx.now);
        if !self.drop_former_subgroups(&row) {
            return false;
        }
        if !self.rows.contains_key(&at) && self.rows.len() >= MAX_ADDRESSES {
            return false;
        }
        let rows = self.rows.entry(at).or_default();
        if rows.get(&subgroup).is_some_and(|old| !may_replace(&old.row, &row))
            || !rows.contains_key(&subgroup) && rows.len() >= MAX_ROWS_AT_ONE
        {
            return false;
        }
        rows.insert(subgroup, Registration { row, until: ctx.now + REGISTRATION_LASTS });
        true
    }

    /// Removes a leader's row at its own request. Returns false to refuse it.
    fn unregister(&mut self, keys: &dyn Keys<P>, at: OverlayAddr, unregister: &Unregister) -> bool {
        let Some(rows) = self.rows.get_mut(&at) else { return false };
        let is_valid = rows.get(&unregister.subgroup).is_some_and(|old| unregister.is_valid(keys, &old.row));
        if is_valid {
            rows.remove(&unregister.subgroup);
        }
        is_valid
    }

    /// Returns some rows at an address. The answer is shorter if the sender knows them all.
    fn find(&mut self, ctx: &mut SubgroupCtx<'_, P>, at: OverlayAddr, find: &FindRows) -> Option<Vec<u8>> {
        self.drop_expired(ctx.now);
        let rows = || self.rows.get(&at).into_iter().flat_map(BTreeMap::values).map(|registration| &registration.row);
        rows().next()?;
        if find.known.is_some_and(|known| known == digest(rows())) {
            return Some(to_bytes(&Rows::<P> { rows: List::default(), same: true }));
        }
        let mut rows: Vec<_> = rows().cloned().collect();
        shuffle(ctx.rng, &mut rows);
        rows.truncate(usize::from(find.most).min(MAX_ROWS));
        Some(to_bytes(&Rows { rows: List::chop(rows), same: false }))
    }

    /// Returns all valid rows with their addresses.
    pub(super) fn rows(&self, now: Time) -> impl Iterator<Item = (OverlayAddr, &LeaderRow<P>)> {
        let all = self.rows.iter().flat_map(|(at, rows)| rows.values().map(|registration| (*at, registration)));
        all.filter(move |(_, registration)| registration.until > now).map(|(at, registration)| (at, &registration.row))
    }

    /// Removes a peer's registrations for other subgroups. Returns false if it has a later statement for another one.
    ///
    /// Otherwise, a single peer could fill the registry.
    fn drop_former_subgroups(&mut self, row: &LeaderRow<P>) -> bool {
        let of_both = |other: &LeaderRow<P>| is_leader_of_both(other, row);
        let rows = || self.rows.values().flat_map(BTreeMap::values).map(|registration| &registration.row);
        if rows().any(|other| of_both(other) && other.statement.expires > row.statement.expires) {
            return false;
        }
        self.rows.values_mut().for_each(|rows| rows.retain(|_, other| !of_both(&other.row)));
        true
    }

    fn drop_expired(&mut self, now: Time) {
        self.rows.retain(|_, rows| {
            rows.retain(|_, registration| registration.until > now);
            !rows.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Blob, Wire};
    use crate::context::{Contact, Outputs};
    use crate::seal::KeyCtx;
    use crate::stand_in::StandInKeys;
    use crate::subgroup::{Statement, Subgroups};
    use rand::SeedableRng;

    const SUBGROUP: OverlayAddr = OverlayAddr(5);

    fn row(peer: u32, term: u64) -> LeaderRow<u32> {
        let keys = StandInKeys::new(peer);
        let statement = Statement::of(&keys, &Contact::bare(peer), [0; 32], SUBGROUP, 3_600, false);
        LeaderRow { statement: statement.into(), term, size: 3, full: 75, signature: Blob::default() }.sign(&keys)
    }

    fn ask_at<T: Wire>(registry: &mut Registry<u32>, at: OverlayAddr, request: &T) -> Option<Vec<u8>> {
        let (mut rng, mut out) = (rand_chacha::ChaCha8Rng::seed_from_u64(1), Outputs::<_, Subgroups<u32>>::default());
        let keys = StandInKeys::new(9);
        let me = &Contact::bare(1);
        let mut ctx = KeyCtx { now: Time(0), unix: 0, rng: &mut rng, keys: &keys, me, out: &mut out };
        let config = SubgroupConfig::new("test", 75);
        registry.on_request(&mut ctx, &config, at, &to_bytes(request))
    }

    fn ask<T: Wire>(registry: &mut Registry<u32>, request: &T) -> Option<Vec<u8>> {
        ask_at(registry, SUBGROUP, request)
    }

    fn registered(registry: &mut Registry<u32>) -> Vec<u32> {
        let found = ask(registry, &RegistryRequest::<u32>::Find(FindRows { most: 9, known: None }));
        let rows = found.map(|bytes| from_bytes::<Rows<u32>>(&bytes).unwrap().rows.into_inner());
        rows.unwrap_or_default().iter().map(|row| row.statement.contact.peer).collect()
    }

    #[test]
    fn the_higher_term_stays_registered_then_the_smaller_peer() {
        let mut registry = Registry::default();
        for (peer, term, then) in [(4, 2, 4), (3, 1, 4), (7, 2, 4), (3, 2, 3), (4, 2, 3), (8, 3, 8)] {
            ask(&mut registry, &RegistryRequest::Register(row(peer, term)));
            assert_eq!(registered(&mut registry), [then], "{peer} of term {term}");
        }
    }

    #[test]
    fn a_peer_is_registered_only_for_the_subgroup_of_its_latest_statement() {
        let mut registry = Registry::default();
        let of = |peer: u32, subgroup, expires| {
            let keys = StandInKeys::new(peer);
            let statement = Statement::of(&keys, &Contact::bare(peer), [0; 32], OverlayAddr(subgroup), expires, false);
            LeaderRow { statement: statement.into(), term: 1, size: 3, full: 75, signature: Blob::default() }
                .sign(&keys)
        };
        for (row, counts) in
            [(of(4, 5, 100), true), (of(4, 9, 101), true), (of(4, 13, 100), false), (of(3, 5, 1), true)]
        {
            let at = row.statement.subgroup;
            let answer = ask_at(&mut registry, at, &RegistryRequest::Register(row));
            assert_eq!(answer.is_some(), counts, "{at:?}");
        }
        let rows: Vec<_> = registry.rows(Time(0)).map(|(at, row)| (at.0, row.statement.contact.peer)).collect();
        assert_eq!(rows, [(5, 3), (9, 4)]);
    }

    #[test]
    fn a_matching_digest_saves_sending_the_rows() {
        let mut registry = Registry::default();
        let find = |known| RegistryRequest::<u32>::Find(FindRows { most: 9, known });
        assert_eq!(ask(&mut registry, &find(Some(0))), None);
        let (one, grown, next) = (row(4, 2), LeaderRow { size: 9, ..row(4, 2) }, row(4, 3));
        ask(&mut registry, &RegistryRequest::Register(one.clone()));
        for (known, same) in [(&one, true), (&grown, true), (&next, false)] {
            let answer = ask(&mut registry, &find(Some(digest(std::iter::once(known)))));
            let rows: Rows<u32> = from_bytes(&answer.unwrap()).unwrap();
            assert_eq!((rows.same, rows.rows.len()), (same, usize::from(!same)));
        }
    }

    #[test]
    fn a_new_owner_gets_no_expired_rows() {
        let mut registry = Registry::default();
        ask(&mut registry, &RegistryRequest::Register(row(4, 2)));
        for (now, rows) in [(REGISTRATION_LASTS - Duration::from_secs(1), 1), (REGISTRATION_LASTS, 0)] {
            assert_eq!(registry.rows(Time(0) + now).count(), rows, "{now:?}");
        }
    }

    #[test]
    fn the_registry_refuses_forged_rows_and_terms_out_of_reach() {
        let mut registry = Registry::default();
        ask(&mut registry, &RegistryRequest::Register(row(4, 2)));
        // The statements are real, but somebody else has created or changed the rest of these rows.
        let forged = LeaderRow { term: 3, ..row(3, 2) };
        let by_another = LeaderRow { term: 3, ..row(3, 2) }.sign(&StandInKeys::new(9));
        let larger = LeaderRow { size: 75, ..row(4, 2) };
        for forged in [forged, by_another, larger] {
            assert_eq!(ask(&mut registry, &RegistryRequest::Register(forged)), None);
        }
        for term in [u64::MAX, 3 + TERM_STEP] {
            assert_eq!(ask(&mut registry, &RegistryRequest::Register(row(3, term))), None);
        }
        assert_eq!(registered(&mut registry), [4]);
    }

    #[test]
    fn only_the_leader_removes_its_registration() {
        let mut registry = Registry::default();
        ask(&mut registry, &RegistryRequest::Register(row(4, 2)));
        for (peer, term, there) in [(3, 2, true), (4, 1, true), (4, 2, false)] {
            let unregister = Unregister::of::<u32>(&StandInKeys::new(peer), SUBGROUP, term);
            ask(&mut registry, &RegistryRequest::<u32>::Unregister(unregister));
            assert_eq!(registered(&mut registry) == [4], there, "{peer} of term {term}");
        }
    }
}
