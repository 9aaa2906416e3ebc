//! Reads a value from its owners. It asks all at once, and ends with the first answers that decide.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use neblo_protocol::address::OverlayAddr;
use neblo_protocol::interface::Failure;

use super::error::Error;
use super::message::{Reading, Request, Response, encode, write_address};
use super::owners::{Call, Owners};
use super::record::{Merge, Record, locate};
use super::rule::Rule;
use super::view::tag;

/// Time for the owners of a mutable value to settle, or to break a tie. After that, one settled owner among most of them is enough.
const ALL_ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The owners' valid answers.
pub(super) struct Tally<'a> {
    owners: &'a Owners,
    address: OverlayAddr,
    answers: BTreeMap<OverlayAddr, Reading>,
}

impl<'a> Tally<'a> {
    pub(super) fn new(owners: &'a Owners, address: OverlayAddr) -> Self {
        Self { owners, address, answers: BTreeMap::new() }
    }

    fn rule(&self) -> &dyn Rule {
        &*self.owners.settings.rule
    }

    fn list_records(&self) -> impl Iterator<Item = &Record> {
        self.answers.values().filter_map(|answer| answer.record.as_ref())
    }

    /// Adds an owner's answer. Returns whether that owner is settled.
    pub(super) fn add(&mut self, owner: OverlayAddr, response: Response) -> Result<bool, Error> {
        let Response::Read(mut answer) = response else { return Err(Error::BadAnswer) };
        if let Some(record) = &answer.record
            && !self.list_records().any(|checked| checked == record)
            && (record.address() != self.address || record.check(self.rule()).is_err())
        {
            return Err(Error::BadAnswer);
        }
        let (now, is_settled) = (self.owners.read_time().confirmed, answer.is_settled);
        answer.record = answer.record.and_then(|record| record.age(self.rule(), now));
        answer.record.take_if(|record| record.is_marker() && self.rule().is_immutable());
        self.answers.insert(owner, answer);
        Ok(is_settled)
    }

    /// Lists the newest records, each with the number of owners that have it. Of several, the one with the most owners is last.
    pub(super) fn list_newest(&self) -> Vec<(Record, usize)> {
        let mut newest: Vec<(Record, usize)> = Vec::new();
        'records: for record in self.list_records() {
            for (rival, votes) in &mut newest {
                match rival.merge(self.rule(), record) {
                    Merge::Same(merged) => (*rival, *votes) = (merged, *votes + 1),
                    Merge::Newer(newer) => newest = vec![(newer, 1)],
                    Merge::Older => {}
                    Merge::Tied => continue,
                }
                continue 'records;
            }
            newest.push((record.clone(), 1));
        }
        newest.sort_by(|one, other| (one.1, &one.0.value).cmp(&(other.1, &other.0.value)));
        newest
    }

    /// Returns the result if the answers decide it. `is_late` says that no further ones are awaited.
    ///
    /// A confirmed value lies at all its owners. So of two settled owners, one has it even if the other lies.
    fn decide(&self, owner_count: usize, is_late: bool) -> Option<Result<Option<Record>, Error>> {
        let settled = self.answers.values().filter(|answer| answer.is_settled).count();
        let mut newest = self.list_newest();
        let is_decided = settled == owner_count
            || !newest.is_empty() && self.rule().is_immutable()
            || newest.len() == 1 && 2 * settled > owner_count
            || !newest.is_empty() && is_late && settled > 0 && 2 * self.answers.len() > owner_count;
        if !is_decided {
            return None;
        } else if newest.is_empty() && self.answers.values().all(|answer| answer.is_full) {
            return Some(Err(Error::Full));
        }
        Some(Ok(newest.pop().map(|(record, _)| record).filter(|record| !record.is_marker())))
    }
}

pub(super) fn encode_read(address: OverlayAddr, owners: &[OverlayAddr]) -> Vec<u8> {
    encode(&Request::Read { address: write_address(address), owners: tag(owners.iter().copied()) })
}

pub(super) async fn read(owners: &Owners, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let rule = &owners.settings.rule;
    let call = Call::new(owners, locate(rule.public_key(key)));
    let record = call.run(|owners| read_from(&call, owners).boxed()).await?;
    record.map(|record| rule.open(key, record.value).ok_or(Error::Invalid)).transpose()
}

async fn read_from(call: &Call<'_>, owners: Vec<OverlayAddr>) -> Result<Option<Record>, Error> {
    let (clock, request) = (call.owners.handle.clock(), &encode_read(call.address, &owners));
    let ask = |owner, is_repeat| async move { (owner, call.ask(owner, request, is_repeat).await) };
    let mut asking = FuturesUnordered::new();
    for owner in &owners {
        asking.push(ask(*owner, false));
    }
    let (mut tally, mut failure) = (Tally::new(call.owners, call.address), None);
    let late = clock.now() + ALL_ANSWER_WITHIN;
    while !asking.is_empty() {
        let next = if clock.now() < late {
            clock.timeout_at(late, asking.next()).await.ok().flatten()
        } else {
            asking.next().await
        };
        if let Some((owner, response)) = next {
            match response.and_then(|response| tally.add(owner, response)) {
                Ok(true) => {}
                Ok(false) => {
                    call.note(Failure::NotYet);
                    asking.push(ask(owner, true));
                }
                Err(error) => _ = failure.get_or_insert(error),
            }
        }
        if let Some(result) = tally.decide(owners.len(), asking.is_empty() || clock.now() >= late) {
            return result;
        }
    }
    Err(failure.unwrap_or(Error::BadAnswer))
}
