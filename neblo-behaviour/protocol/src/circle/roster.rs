//! The passes, removals and closings that a member knows.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::chain::{BranchId, Chain, CodeKey, Pass, Removal};
use super::closing::{Arrival, ClosingRecord, Closings, CodeId, MAX_ARRIVALS, MAX_CLOSINGS, list_codes, name_identity};
use super::people::{Lineage, People};
use super::{Circle, CircleStatus, KnownCode, KnownNode, SizeLimit};
use crate::codec::{Blob, List, from_bytes, record, to_bytes};
use crate::context::{Contact, Peer};
use crate::hashing::{finish, hasher};
use crate::seal::Keys;

/// Most passes kept, 3 KiB each at most. When there are more, the lighter half goes, except for members of the subgroup.
const MAX_PASSES: usize = 1_024;
/// Most friends: as many as the largest subgroup has members.
const MAX_FRIENDS: usize = 150;
/// Most nodes of one person among the friends: a desktop, a laptop and one more.
const FRIENDS_PER_PERSON: usize = 3;
/// Most removals by the founder, and by all members behind one of the founder's codes. Any member can sign removals without end.
const MAX_REMOVALS_BY_FOUNDER: usize = 1_024;
const MAX_REMOVALS_PER_CODE: usize = 32;
/// Most removals in all.
const MAX_REMOVALS: usize = MAX_REMOVALS_BY_FOUNDER + MAX_FRIENDS * MAX_REMOVALS_PER_CODE;

record! {
    /// The part of a roster that a node keeps over restarts.
    struct SavedRoster<P> {
        1 => removals: List<Removal, MAX_REMOVALS>,
        2 => friends: List<Pass<P>, MAX_FRIENDS>,
        3 => closings: List<ClosingRecord, MAX_CLOSINGS>,
        4 => arrivals: List<Arrival, MAX_ARRIVALS>,
        5 => size_limit: Option<SizeLimit>,
    }
}

/// Why a roster has not added a pass.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// It has this pass, or a later one.
    Known,
    /// The pass is forged, or belongs to another circle.
    Invalid,
    /// Somebody has taken back one of its codes.
    Removed(Box<Removal>),
    /// One of its codes was closed before it came. These records say so.
    Closed(Vec<ClosingRecord>),
}

/// The passes, removals and closings that a member knows.
#[derive(Debug)]
pub(crate) struct Roster<P> {
    me: P,
    chain: Chain,
    /// Passes of others.
    passes: BTreeMap<P, Pass<P>>,
    /// The same nodes, and this one.
    people: People<P>,
    /// Removals by their code and signer, each with the founder's code above the signer.
    removals: BTreeMap<(CodeKey, BranchId), (Option<BranchId>, Removal)>,
    closings: Closings,
    /// Whether one of this node's own codes was closed before it came.
    is_latecomer: bool,
    size_limit: Option<SizeLimit>,
}

impl<P: Peer> Roster<P> {
    /// Creates a roster. It ignores a damaged memory, and that of another circle.
    pub(crate) fn new(keys: &dyn Keys<P>, me: P, circle: &Circle) -> Self {
        let mut people = People::default();
        people.insert(me, &circle.chain);
        let (passes, removals, closings) = (BTreeMap::new(), BTreeMap::new(), Closings::default());
        let mut roster = Self {
            me,
            chain: circle.chain.clone(),
            passes,
            people,
            removals,
            closings,
            is_latecomer: false,
            size_limit: None,
        };
        if let Ok(SavedRoster { removals, friends, closings, arrivals, size_limit }) =
            from_bytes::<SavedRoster<P>>(&circle.memory)
        {
            removals.iter().for_each(|removal| _ = roster.add_removal(keys, removal));
            arrivals.into_inner().into_iter().for_each(|arrival| roster.closings.add_arrival(arrival));
            closings.iter().for_each(|record| _ = roster.add_closing(keys, record));
            size_limit.into_iter().for_each(|limit| _ = roster.add_size_limit(keys, limit));
            roster.closings.update();
            roster.is_latecomer = roster.closings.find_closed(&roster.chain).is_some();
            for pass in friends.into_inner() {
                // A memory that a release before 0.2.3 has stored has no arrivals.
                let seen = pass.issued;
                let _refused = roster.add_pass(keys, pass, seen);
            }
        } else if !circle.memory.is_empty() {
            tracing::warn!(target: "neblo", "the saved circle is damaged: this node learns the removals again from the first member that it meets");
        }
        roster
    }

    /// Encodes all but the lighter passes for the next start.
    pub(crate) fn write_memory(&self) -> Vec<u8> {
        let mut friends: Vec<_> = self.list_friends(|_| false).into_iter().cloned().collect();
        friends.sort_by_key(|pass| pass.contact.peer);
        to_bytes(&SavedRoster {
            removals: List::chop(self.removals().cloned().collect()),
            friends: List::chop(friends),
            closings: List::chop(self.closings().cloned().collect()),
            arrivals: List::chop(self.closings.arrivals().cloned().collect()),
            size_limit: self.size_limit.clone(),
        })
    }

    pub(crate) fn people(&self) -> &People<P> {
        &self.people
    }

    /// Returns the founder's identity.
    pub(crate) fn founder(&self) -> &[u8] {
        &self.chain.founder
    }

    pub(crate) fn pass(&self, peer: P) -> Option<&Pass<P>> {
        self.passes.get(&peer)
    }

    /// Signs this node's pass with its present addresses.
    pub(crate) fn sign_pass(&self, keys: &dyn Keys<P>, me: &Contact<P>, unix: u64) -> Pass<P> {
        Pass { chain: self.chain.clone(), contact: me.clone(), issued: unix, signature: Blob::default() }.sign(keys)
    }

    /// Checks and adds the pass of another node, which this node sees at the time `unix`.
    pub(crate) fn add_pass(&mut self, keys: &dyn Keys<P>, pass: Pass<P>, unix: u64) -> Result<(), Refused> {
        let (peer, known) = (pass.contact.peer, self.passes.get(&pass.contact.peer));
        let is_known = |known: &Pass<P>| {
            known.issued > pass.issued || known.chain == pass.chain && known.contact.is_same(&pass.contact)
        };
        if peer == self.me || known.is_some_and(is_known) {
            return Err(Refused::Known);
        }
        if pass.chain.founder != self.chain.founder {
            return Err(Refused::Invalid);
        }
        if let Some(removal) = self.find_removal(&pass.chain) {
            return Err(Refused::Removed(Box::new(removal.clone())));
        }
        let has_same_chain = known.is_some_and(|known| known.chain == pass.chain);
        if !pass.is_signed_by(keys, &peer, pass.chain.member()) || !has_same_chain && !pass.chain.is_valid(keys) {
            return Err(Refused::Invalid);
        }
        if let Some(code) = self.closings.find_closed(&pass.chain) {
            return Err(Refused::Closed(self.closings.list_about(&code)));
        }
        if !has_same_chain {
            self.closings.record_chain(&pass.chain, unix);
            self.people.insert(peer, &pass.chain);
        }
        self.passes.insert(peer, pass);
        Ok(())
    }

    /// Forgets the lighter half of the passes if there are too many. Their nodes show them again when they are asked.
    pub(crate) fn make_room(&mut self, is_needed: impl Fn(P) -> bool) {
        if self.passes.len() > MAX_PASSES {
            let light: Vec<_> =
                self.rank(is_needed).iter().skip(MAX_PASSES / 2).map(|pass| pass.contact.peer).collect();
            light.into_iter().for_each(|peer| self.forget(peer));
        }
    }

    fn forget(&mut self, peer: P) {
        self.passes.remove(&peer);
        self.people.remove(peer);
    }

    /// Orders all passes: the preferred ones, then the heaviest, then the latest.
    fn rank(&self, is_preferred: impl Fn(P) -> bool) -> Vec<&Pass<P>> {
        let weights = self.people.weigh(&self.passes.keys().copied().collect::<Vec<_>>());
        let mut ranked: Vec<_> = self.passes.values().zip(weights).collect();
        ranked.sort_by_cached_key(|(pass, weight)| Reverse((is_preferred(pass.contact.peer), *weight, pass.issued)));
        ranked.into_iter().map(|(pass, _)| pass).collect()
    }

    /// Lists a few nodes of each person.
    pub(crate) fn list_friends(&self, is_preferred: impl Fn(P) -> bool) -> Vec<&Pass<P>> {
        let mut counts = BTreeMap::new();
        let mut ranked = self.rank(is_preferred);
        ranked.retain(|pass| {
            let count = counts.entry(self.people.party(pass.contact.peer)).or_insert(0);
            *count += 1;
            *count <= FRIENDS_PER_PERSON
        });
        ranked.truncate(MAX_FRIENDS);
        ranked
    }

    pub(crate) fn removals(&self) -> impl Iterator<Item = &Removal> {
        self.removals.values().map(|(_, removal)| removal)
    }

    /// Returns a hash over all removals, or `None` without any.
    pub(crate) fn digest_removals(&self) -> Option<[u8; 8]> {
        let mut hasher = hasher!("neblo 1 removals");
        for (code, by) in self.removals.keys() {
            hasher.update(blake3::hash(code).as_bytes()).update(&by.to_be_bytes());
        }
        (!self.removals.is_empty()).then(|| finish(&hasher))
    }

    fn find_removal(&self, chain: &Chain) -> Option<&Removal> {
        let of_code = |code: &CodeKey| self.removals.range((code.clone(), 0)..=(code.clone(), BranchId::MAX));
        let mut removals = chain.steps.iter().flat_map(|step| of_code(&step.code)).map(|(_, (_, removal))| removal);
        removals.find(|removal| removal.removes(chain))
    }

    /// Signs the removal of a code below this node.
    pub(crate) fn sign_removal(&self, keys: &dyn Keys<P>, code: CodeKey) -> Removal {
        Removal { by: self.chain.clone(), code, signature: Blob::default() }.sign(keys)
    }

    pub(crate) fn has_removal(&self, removal: &Removal) -> bool {
        self.removals.contains_key(&(removal.code.clone(), removal.by.name_member()))
    }

    /// Checks and adds a removal. Returns the peers that it removes, or `None` if it is known, invalid or one too many.
    pub(crate) fn add_removal(&mut self, keys: &dyn Keys<P>, removal: &Removal) -> Option<Vec<P>> {
        let key = (removal.code.clone(), removal.by.name_member());
        let is_new = removal.by.founder == self.chain.founder && !self.removals.contains_key(&key);
        if !is_new || self.find_removal(&removal.by).is_some() || !removal.is_valid(keys) {
            return None;
        }
        // The codes of removed members are gone with them. This frees the room that they have taken.
        self.removals.retain(|_, (_, other)| !removal.removes(&other.by));
        let branch = (!removal.by.steps.is_empty()).then(|| Lineage::of(&removal.by).code_id());
        let most = if branch.is_some() { MAX_REMOVALS_PER_CODE } else { MAX_REMOVALS_BY_FOUNDER };
        let of_branch = self.removals.values().filter(|(other, _)| *other == branch).count();
        if of_branch >= most || branch.is_some() && self.removals.len() >= MAX_REMOVALS - MAX_REMOVALS_BY_FOUNDER {
            return None;
        }
        self.removals.insert(key, (branch, removal.clone()));
        self.closings.apply_removal(removal);
        let removed = self.passes.iter().filter(|(_, pass)| removal.removes(&pass.chain));
        let removed: Vec<_> = removed.map(|(peer, _)| *peer).collect();
        removed.iter().for_each(|peer| self.forget(*peer));
        Some(removed)
    }

    pub(crate) fn closings(&self) -> impl Iterator<Item = &ClosingRecord> {
        self.closings.records()
    }

    pub(crate) fn digest_closings(&self) -> Option<[u8; 8]> {
        self.closings.digest()
    }

    pub(crate) fn has_closing(&self, record: &ClosingRecord) -> bool {
        self.closings.contains(record)
    }

    /// Checks and adds a closing. Returns false if it is known, invalid or one too many. Call `apply_closings` next.
    pub(crate) fn add_closing(&mut self, keys: &dyn Keys<P>, record: &ClosingRecord) -> bool {
        let is_of_member = record.by.founder == self.chain.founder && self.find_removal(&record.by).is_none();
        is_of_member && self.closings.add(keys, record)
    }

    /// Lists the closings that keep this node in, if the `received` ones alone would refuse it.
    pub(crate) fn list_missed_closings(&self, received: &[ClosingRecord]) -> Vec<ClosingRecord> {
        self.closings.list_missed(&self.chain, received)
    }

    /// Lets new closings and removals take effect. Returns the records by which this node vouches, and the peers that came too late.
    pub(crate) fn apply_closings(&mut self, keys: &dyn Keys<P>) -> (Vec<ClosingRecord>, Vec<P>) {
        self.closings.update();
        let is_member = self.find_removal(&self.chain).is_none();
        let vouched = if is_member { self.closings.vouch(keys, &self.chain) } else { Vec::new() };
        self.is_latecomer = self.closings.find_closed(&self.chain).is_some();
        let late = self.passes.iter().filter(|(_, pass)| self.closings.find_closed(&pass.chain).is_some());
        let late: Vec<_> = late.map(|(peer, _)| *peer).collect();
        late.iter().for_each(|peer| self.forget(*peer));
        (vouched, late)
    }

    pub(crate) fn is_latecomer(&self) -> bool {
        self.is_latecomer
    }

    /// Returns whether this node's own code was taken back, or was closed before it came.
    pub(crate) fn is_removed(&self) -> bool {
        self.refuses(&self.chain)
    }

    pub(crate) fn size_limit(&self) -> Option<&SizeLimit> {
        self.size_limit.as_ref()
    }

    /// Signs and adds a limit, if this node is the founder's.
    pub(crate) fn state_size_limit(&mut self, keys: &dyn Keys<P>, members: usize) {
        SizeLimit::sign(keys, &self.chain, members).map(|limit| self.add_size_limit(keys, limit));
    }

    /// Checks and adds a limit. Returns false if it is invalid, or no larger than the known one.
    pub(crate) fn add_size_limit(&mut self, keys: &dyn Keys<P>, limit: SizeLimit) -> bool {
        let is_larger = self.size_limit.as_ref().is_none_or(|known| known.members < limit.members);
        let is_good = is_larger && limit.by.founder == self.chain.founder && limit.is_valid(keys);
        if is_good {
            self.size_limit = Some(limit);
        }
        is_good
    }

    /// Returns whether a code of this chain was taken back, or was closed before its member came.
    pub(crate) fn refuses(&self, chain: &Chain) -> bool {
        self.find_removal(chain).is_some() || self.closings.find_closed(chain).is_some()
    }

    /// Describes the codes of this node and of the founder.
    fn describe_codes(&self) -> Vec<KnownCode> {
        let inviters = [name_identity(&self.chain), self.chain.founder.clone()];
        let mut arrivals: Vec<_> = self.closings.arrivals().filter(|it| inviters.contains(&it.inviter)).collect();
        arrivals.sort_by_key(|arrival| arrival.seen);
        let arrived = arrivals.into_iter().map(|it| ((it.inviter.clone(), it.code.clone()), it.people, &it.member));
        // There may have been no room for their arrival.
        let known = self.passes.values().flat_map(|pass| list_codes(&pass.chain));
        let known = known.map(|(code, step)| (code, step.people, &step.member));
        let mut codes = BTreeMap::<CodeId, KnownCode>::new();
        for (id, people, member) in arrived.chain(known).filter(|((inviter, _), ..)| inviters.contains(inviter)) {
            if self.closings.admits(&id, member) {
                let code = codes.entry(id).or_default();
                code.people = people;
                if code.members.iter().all(|known| **known != **member) {
                    code.members.push(member.to_vec());
                }
            }
        }
        self.closings.list_closed().for_each(|id| codes.entry(id.clone()).or_default().is_closed = true);
        for removal in self.removals() {
            codes.entry((name_identity(&removal.by), removal.code.clone())).or_default().is_removed = true;
        }
        let own = codes.into_iter().filter(|((inviter, _), _)| inviters.contains(inviter));
        own.map(|((inviter, key), code)| KnownCode { key, inviter: inviter.into_inner(), ..code }).collect()
    }

    /// Returns a snapshot. `here` are the members of this node's subgroup.
    pub(crate) fn describe(&self, here: &[P]) -> CircleStatus {
        let describe = |(peer, pass): (&P, &Pass<P>)| KnownNode {
            codes: pass.chain.steps.iter().map(|step| step.code.clone()).collect(),
            is_here: here.contains(peer),
        };
        CircleStatus {
            is_removed: self.is_removed(),
            is_latecomer: self.is_latecomer && self.find_removal(&self.chain).is_none(),
            codes: self.describe_codes(),
            people_here: self.people.count(here.iter().copied().chain([self.me])),
            people_known: self.people.count(self.passes.keys().copied().chain([self.me])),
            nodes: self.passes.iter().map(describe).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::circle::tests::{create_roster, found, invite, remove, sign_pass};
    use crate::stand_in::StandInKeys;

    #[test]
    fn one_pass_too_many_halves_the_roster_but_needed_ones_stay() {
        let filler = sign_pass(1, found());
        for (count, left) in [(1_024, 1_024), (1_025, 512)] {
            let mut roster = create_roster(0, found());
            roster.passes =
                (1..=count).map(|peer| (peer, Pass { contact: Contact::bare(peer), ..filler.clone() })).collect();
            roster.make_room(|peer| peer == count);
            assert_eq!(roster.passes.len(), left);
            assert!(roster.pass(count).is_some());
        }
    }

    #[test]
    fn the_founder_and_all_codes_have_limited_room_for_removals() {
        let founder = found();
        let [ann, bob] = [1, 2].map(|peer| invite(&founder, 1_000 + peer, 1, peer).unwrap());
        for (earlier, count, by, has_room) in [
            (&founder, 1_023, &founder, true),
            (&founder, 1_024, &founder, false),
            (&bob, 4_799, &ann, true),
            (&bob, 4_800, &ann, false),
            (&bob, 4_800, &founder, true),
        ] {
            let keys = StandInKeys::new(0);
            let mut roster = create_roster(0, found());
            roster.add_removal(&keys, &remove(earlier, 7)).unwrap();
            let ((code, _), filler) = roster.removals.pop_first().unwrap();
            roster.removals = (0..count).map(|signer| ((code.clone(), signer), filler.clone())).collect();
            assert_eq!(roster.add_removal(&keys, &remove(by, 8)).is_some(), has_room, "after {count}");
        }
    }
}
