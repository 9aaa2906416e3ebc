//! Closes codes: those who came through one stay, and nobody else gets in.
//!
//! The inviter signs who has come. But a friend may have joined while the inviter was away. So each member remembers when it first saw
//! whom, and *vouches* for those whom the inviter has missed. It signs a closing of its own for that.

use std::collections::{BTreeMap, BTreeSet};

use super::chain::{Chain, CodeKey, Removal, Step};
use crate::codec::{Blob, List, choice, record, to_bytes};
use crate::context::Peer;
use crate::hashing::{finish, hasher};
use crate::seal::Keys;

/// Most members that one record names. A closing with more has several records.
const MAX_NAMED: usize = 64;
/// Most records in one message. So many of the longest fit a frame.
pub(crate) const MAX_CLOSINGS_AT_ONCE: usize = 16;
/// Most records by the founder, and by all members behind one of the founder's codes. Any member can sign them without end.
const MAX_BY_FOUNDER: usize = 1_024;
const MAX_PER_CODE: usize = 64;
/// Most records in all, 7 KiB each at most.
pub(super) const MAX_CLOSINGS: usize = 4 * MAX_BY_FOUNDER;
/// Most arrivals behind one of the founder's codes, and in all. A node vouches for no further ones.
const MAX_ARRIVALS_PER_CODE: usize = 256;
pub(super) const MAX_ARRIVALS: usize = 4_096;

pub(super) type Identity = Blob<64>;
/// Names a code by its inviter and its key. Anybody who has a code can sign its key again, as a code of his own.
pub(super) type CodeId = (Identity, CodeKey);

record! {
    /// Names members that stay behind a code. It closes the code if its inviter has signed it.
    pub struct ClosingRecord {
        1 => by: Chain,
        2 => inviter: Identity,
        3 => code: CodeKey,
        /// When the inviter closed the code, in seconds since 1970.
        4 => closed: u64,
        5 => members: List<Identity, MAX_NAMED>,
        6 => signature: Blob<96>,
    }
}

record! {
    /// Asks a member for its closings, unless it has the same as the sender.
    pub struct CompareClosings { 1 => digest: Option<[u8; 8]>, 2 => answer: bool }
}

record! {
    /// Closings that members have signed.
    pub struct ClosingList { 1 => closings: List<ClosingRecord, MAX_CLOSINGS_AT_ONCE> }
}

choice! {
    /// Spreads closings among the members.
    pub enum ClosingMessage {
        0 => Compare(CompareClosings),
        1 => Closings(ClosingList),
    }
}

record! {
    /// An identity that has come through a code.
    pub(super) struct Arrival {
        /// The founder's code above it.
        1 => first_code: CodeKey,
        2 => inviter: Identity,
        3 => code: CodeKey,
        4 => people: u8,
        5 => member: Identity,
        /// When this node first saw it, in seconds since 1970.
        6 => seen: u64,
    }
}

/// The signed end of a code. Pass it to [`Command::AddClosing`](crate::interface::Command::AddClosing).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Closing(pub(crate) Vec<ClosingRecord>);

impl Closing {
    /// Most codes whose closings the members keep for the founder. A closing without a time gets a second record.
    pub const MAX_OF_FOUNDER: usize = MAX_BY_FOUNDER / 2;
    /// The same for all members behind one of the founder's codes.
    pub const MAX_OF_FRIEND: usize = MAX_PER_CODE / 2;

    /// Closes a code that the member at the end of `inviter` has made. The identities `members` stay. `unix` is the present time.
    pub fn sign<P: Peer>(keys: &dyn Keys<P>, inviter: &Chain, code: CodeKey, members: &[Vec<u8>], unix: u64) -> Self {
        let members: Vec<_> = members.iter().cloned().filter_map(Blob::new).collect();
        Self(sign_records(keys, inviter, &(name_identity(inviter), code), unix, &members))
    }
}

fn sign_records<P: Peer>(
    keys: &dyn Keys<P>,
    by: &Chain,
    (inviter, code): &CodeId,
    closed: u64,
    members: &[Identity],
) -> Vec<ClosingRecord> {
    let sign = |members: &[Identity]| {
        let (by, inviter, code, members) = (by.clone(), inviter.clone(), code.clone(), List::chop(members.to_vec()));
        let unsigned = ClosingRecord { by, inviter, code, closed, members, signature: Blob::default() };
        ClosingRecord { signature: Blob::new(keys.sign(&unsigned.write_signed())).unwrap_or_default(), ..unsigned }
    };
    if members.is_empty() { vec![sign(&[])] } else { members.chunks(MAX_NAMED).map(sign).collect() }
}

pub(super) fn name_identity(chain: &Chain) -> Identity {
    chain.steps.last().map_or(&chain.founder, |step| &step.member).clone()
}

/// Lists the steps of a chain, each with its code.
pub(super) fn list_codes(chain: &Chain) -> impl Iterator<Item = (CodeId, &Step)> {
    let inviters = std::iter::once(&chain.founder).chain(chain.steps.iter().map(|step| &step.member));
    inviters.zip(chain.steps.iter()).map(|(inviter, step)| ((inviter.clone(), step.code.clone()), step))
}

impl ClosingRecord {
    fn write_signed(&self) -> Vec<u8> {
        [b"neblo 1 closing".as_slice(), &to_bytes(&Self { signature: Blob::default(), ..self.clone() })].concat()
    }

    fn code_id(&self) -> CodeId {
        (self.inviter.clone(), self.code.clone())
    }

    fn compute_id(&self) -> [u8; 16] {
        finish(hasher!("neblo 1 closing id").update(&self.write_signed()))
    }

    fn is_by_inviter(&self) -> bool {
        self.by.member() == &*self.inviter
    }

    /// Returns the founder's code above the signer, or `None` for the founder.
    fn find_first_code(&self) -> Option<&CodeKey> {
        self.by.steps.first().map(|step| &step.code)
    }
}

/// A code that its inviter has closed.
#[derive(Debug)]
struct ClosedCode {
    /// When, in seconds since 1970.
    at: u64,
    /// The identities that the inviter has named.
    named: BTreeSet<Identity>,
    /// Those that other members have named.
    vouched: BTreeSet<Identity>,
}

impl ClosedCode {
    fn admits(&self, member: &Identity) -> bool {
        self.named.contains(member) || self.vouched.contains(member)
    }
}

/// The closings and arrivals that a member knows.
#[derive(Debug, Default)]
pub(super) struct Closings {
    records: BTreeMap<[u8; 16], ClosingRecord>,
    /// The result of those records, as of the last [`update`](Self::update).
    closed: BTreeMap<CodeId, ClosedCode>,
    arrivals: BTreeMap<(CodeId, Identity), Arrival>,
}

impl Closings {
    pub(super) fn records(&self) -> impl Iterator<Item = &ClosingRecord> {
        self.records.values()
    }

    pub(super) fn arrivals(&self) -> impl Iterator<Item = &Arrival> {
        self.arrivals.values()
    }

    pub(super) fn list_closed(&self) -> impl Iterator<Item = &CodeId> {
        self.closed.keys()
    }

    pub(super) fn contains(&self, record: &ClosingRecord) -> bool {
        self.records.contains_key(&record.compute_id())
    }

    /// Returns a hash over all records, or `None` without any.
    pub(super) fn digest(&self) -> Option<[u8; 8]> {
        let mut hasher = hasher!("neblo 1 closings");
        self.records.keys().for_each(|id| _ = hasher.update(id));
        (!self.records.is_empty()).then(|| finish(&hasher))
    }

    /// Remembers the members of a valid chain, unless it knows them or has no room.
    pub(super) fn record_chain(&mut self, chain: &Chain, seen: u64) {
        let Some(first) = chain.steps.first() else { return };
        for ((inviter, code), step) in list_codes(chain) {
            let (first_code, member) = (first.code.clone(), step.member.clone());
            self.add_arrival(Arrival { first_code, inviter, code, people: step.people, member, seen });
        }
    }

    pub(super) fn add_arrival(&mut self, arrival: Arrival) {
        let key = ((arrival.inviter.clone(), arrival.code.clone()), arrival.member.clone());
        let count_alike = || self.arrivals().filter(|other| other.first_code == arrival.first_code).count();
        let is_new = !self.arrivals.contains_key(&key);
        if is_new && self.arrivals.len() < MAX_ARRIVALS && count_alike() < MAX_ARRIVALS_PER_CODE {
            self.arrivals.insert(key, arrival);
        }
    }

    /// Checks and adds a record. Returns false if it is known, invalid or one too many. It takes effect with the next update.
    pub(super) fn add<P: Peer>(&mut self, keys: &dyn Keys<P>, record: &ClosingRecord) -> bool {
        let (id, first_code) = (record.compute_id(), record.find_first_code());
        let has_room = || {
            let alike = self.records().filter(|other| other.find_first_code() == first_code).count();
            match first_code {
                None => alike < MAX_BY_FOUNDER,
                Some(_) => alike < MAX_PER_CODE && self.records.len() < MAX_CLOSINGS - MAX_BY_FOUNDER,
            }
        };
        let is_signed = || keys.verify_key(record.by.member(), &record.write_signed(), &record.signature);
        let is_good = !self.records.contains_key(&id) && has_room() && is_signed() && record.by.is_valid(keys);
        is_good && self.records.insert(id, record.clone()).is_none()
    }

    /// Forgets the records of removed members, and those who came through the removed code.
    pub(super) fn apply_removal(&mut self, removal: &Removal) {
        self.records.retain(|_, record| !removal.removes(&record.by));
        self.arrivals.retain(|_, arrival| match removal.by.steps.is_empty() {
            true => arrival.first_code != removal.code && arrival.code != removal.code,
            false => arrival.code != removal.code || *arrival.inviter != *removal.by.member(),
        });
    }

    /// Works out which codes are closed, and who stays.
    pub(super) fn update(&mut self) {
        let mut closed = BTreeMap::new();
        for record in self.records().filter(|record| record.is_by_inviter()) {
            let empty = || ClosedCode { at: record.closed, named: BTreeSet::new(), vouched: BTreeSet::new() };
            let code = closed.entry(record.code_id()).or_insert_with(empty);
            code.at = code.at.min(record.closed);
            code.named.extend(record.members.iter().cloned());
        }
        for record in self.records().filter(|record| !record.is_by_inviter()) {
            if may_vouch(&closed, &record.by)
                && let Some(code) = closed.get_mut(&record.code_id())
            {
                code.vouched.extend(record.members.iter().cloned());
            }
        }
        self.closed = closed;
    }

    /// Signs for those whom this node saw before their code was closed, and whom nobody has named.
    pub(super) fn vouch<P: Peer>(&mut self, keys: &dyn Keys<P>, own: &Chain) -> Vec<ClosingRecord> {
        let mut missed = BTreeMap::<_, Vec<_>>::new();
        for ((id, member), arrival) in self.arrivals.iter().filter(|_| may_vouch(&self.closed, own)) {
            if let Some(code) = self.closed.get(id).filter(|code| arrival.seen <= code.at && !code.admits(member)) {
                missed.entry((id.clone(), code.at)).or_default().push(member.clone());
            }
        }
        let signed = missed.iter().flat_map(|((id, at), members)| sign_records(keys, own, id, *at, members));
        let added: Vec<_> = signed.filter(|record| self.add(keys, record)).collect();
        if !added.is_empty() {
            self.update();
        }
        added
    }

    /// Returns whether this identity may use this code.
    pub(super) fn admits(&self, code: &CodeId, member: &Identity) -> bool {
        self.closed.get(code).is_none_or(|code| code.admits(member))
    }

    /// Finds a code that was closed before somebody in this chain came through it.
    pub(super) fn find_closed(&self, chain: &Chain) -> Option<CodeId> {
        list_codes(chain).find(|(code, step)| !self.admits(code, &step.member)).map(|(code, _)| code)
    }

    /// Lists the records that let this chain through codes which the `received` records close to it. Their sender may lack them.
    pub(super) fn list_missed(&self, chain: &Chain, received: &[ClosingRecord]) -> Vec<ClosingRecord> {
        let mut missed = Vec::new();
        for (code, step) in list_codes(chain) {
            let mut about = received.iter().filter(|record| record.code_id() == code);
            let is_closed = about.clone().any(ClosingRecord::is_by_inviter);
            let is_named = about.any(|record| record.members.contains(&step.member));
            if is_closed && !is_named && self.admits(&code, &step.member) {
                missed.extend(self.list_about(&code));
            }
        }
        missed
    }

    /// Lists the records about a code.
    pub(super) fn list_about(&self, code: &CodeId) -> Vec<ClosingRecord> {
        self.records().filter(|record| record.code_id() == *code).cloned().collect()
    }
}

/// Returns whether a member needs nobody to vouch for itself. Otherwise, two latecomers could let each other in.
fn may_vouch(closed: &BTreeMap<CodeId, ClosedCode>, chain: &Chain) -> bool {
    list_codes(chain).all(|(id, step)| closed.get(&id).is_none_or(|code| code.named.contains(&step.member)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::circle::tests::{close, code_id, found, invite, remove};
    use crate::stand_in::StandInKeys;

    #[test]
    fn the_founder_each_code_and_all_codes_have_limited_room_for_records() {
        let founder = found();
        let [ann, bob] = [1, 2].map(|peer| invite(&founder, 1_000 + peer, 1, peer).unwrap());
        for (earlier, count, by, has_room) in [
            (&founder, 1_023, &founder, true),
            (&founder, 1_024, &founder, false),
            (&ann, 63, &ann, true),
            (&ann, 64, &ann, false),
            (&bob, 3_071, &ann, true),
            (&bob, 3_072, &ann, false),
            (&bob, 3_072, &founder, true),
        ] {
            let filler = close(earlier, 7, &[]).remove(0);
            let records = (0..count).map(|id| (u128::to_be_bytes(id), filler.clone())).collect();
            let mut closings = Closings { records, ..Closings::default() };
            assert_eq!(closings.add(&StandInKeys::new(0), &close(by, 8, &[])[0]), has_room, "after {count}");
        }
    }

    #[test]
    fn each_code_and_all_codes_have_limited_room_for_arrivals() {
        for (code, count, has_room) in [(1_000, 255, true), (1_000, 256, false), (7, 4_095, true), (7, 4_096, false)] {
            let mut closings = Closings::default();
            closings.record_chain(&invite(&found(), code, 1, 1).unwrap(), 1);
            let ((id, _), filler) = closings.arrivals.pop_first().unwrap();
            let members = (0..count).map(|member| Blob::new(usize::to_be_bytes(member).to_vec()).unwrap());
            closings.arrivals = members.map(|member| ((id.clone(), member), filler.clone())).collect();
            closings.record_chain(&invite(&found(), 1_000, 1, 2).unwrap(), 1);
            assert_eq!(closings.arrivals().count() > count, has_room, "after {count}");
        }
    }

    #[test]
    fn an_arrival_keeps_the_time_at_which_it_was_first_seen() {
        let mut closings = Closings::default();
        for seen in [1, 2] {
            closings.record_chain(&invite(&found(), 1_000, 1, 1).unwrap(), seen);
        }
        let arrivals: Vec<_> = closings.arrivals().map(|arrival| (arrival.code.clone(), arrival.seen)).collect();
        assert_eq!(arrivals, [(code_id(1_000), 1)]);
    }

    #[test]
    fn a_removal_forgets_only_the_arrivals_through_its_code_below_its_signer() {
        let founder = found();
        let [ann, bob] = [1, 2].map(|peer| invite(&founder, 1_000 + peer, 1, peer).unwrap());
        for (by, code, expected) in
            [(&founder, 1_001, vec![2, 4]), (&founder, 7, vec![1, 2, 5]), (&ann, 7, vec![1, 2, 4, 5])]
        {
            let mut closings = Closings::default();
            for (inviter, code, member) in [(&ann, 7, 3), (&bob, 7, 4), (&ann, 8, 5)] {
                closings.record_chain(&invite(inviter, code, 0, member).unwrap(), 1);
            }
            closings.apply_removal(&remove(by, code));
            let left: BTreeSet<u8> = closings.arrivals().map(|arrival| arrival.member[0]).collect();
            assert_eq!(Vec::from_iter(left), expected);
        }
    }
}
