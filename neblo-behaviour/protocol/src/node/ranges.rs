//! Ranges with a new owner: the application's handlers for migration and regeneration (NEBLO paper §4.3, design D4).
//!
//! Migration runs at the old owner after the new one has accepted. Regeneration asks everybody that may hold other copies of the
//! lost data.
//!
//! Suppose that copy i of an address was in the lost range. Its other copies lie in the same range, moved by multiples of 2^128 /
//! R. So seven intervals contain them all. Each owner of a part restores it, and passes the rest of the interval to its successor.
//! It acknowledges when both are done. The new owner repeats requests without an acknowledgement.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::ring_port::{RegenerateAsk, RingRequest};
use super::{Node, ReplyTo, Step, Timer, arm, part};
use crate::address::{AddrRange, OverlayAddr};
use crate::backoff::Backoff;
use crate::codec::to_bytes;
use crate::context::Peer;
use crate::interface::{
    Event, Failure, MAX_COPIES, Migration, RangeWork, Recipients, Regeneration, Role, lost_copy, originals, placement,
    shift_range,
};
use crate::subgroup::{COPIES as REGISTRY_COPIES, RegistryRequest};

/// Time that the owners of an interval have to restore its data.
const INTERVAL_WITHIN: Duration = Duration::from_secs(20);
/// Waits before asking the owners of an interval again.
const RETRY_INTERVAL: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(128) };
/// Requests for an interval before this node abandons it.
const MAX_INTERVAL_TRIES: u8 = 8;
/// Most intervals in progress. This node abandons further ones.
const MAX_INTERVALS: usize = 256;
/// Most regenerations for others at once. Further requests are refused, and repeated later.
const MAX_OPEN_REGENERATIONS: usize = 32;
/// Most registry rows to send to the new owner of a range. Others arrive with their next renewal. Tuned by hand: the rows that two
/// buckets return at once.
const MAX_PASSED_ROWS: usize = 128;
/// Most pending calls of the application's handlers. Further ones wait. Tuned by hand: half of the application's queue.
const MAX_HANDLER_CALLS: usize = 32;
/// Most waiting calls. Further ones are skipped and counted. Tuned by hand: 512 ranges at once.
const MAX_WAITING_CALLS: usize = 4_096;
/// Most completed parts to remember, so that a repeated request does not run the handler again.
const MAX_DONE_PARTS: usize = 256;

/// The reason for a handler's call.
#[derive(Clone, Copy, Debug)]
enum Cause {
    /// The migration of this number.
    Migration(u64),
    /// An inherited range. Nobody waits for this part.
    Inherited,
    /// A regeneration for which another peer waits.
    Regeneration(u64),
}

/// A migration that the application has not finished.
#[derive(Clone, Copy, Debug)]
struct OpenMigration {
    epoch: u64,
    unfinished_calls: usize,
}

/// A regeneration for which another peer waits.
#[derive(Debug)]
struct OpenRegeneration {
    /// The peer's request.
    ask: u64,
    unfinished_calls: usize,
    /// Whether the owners of the rest have acknowledged it, or there is no rest.
    is_rest_done: bool,
}

/// An interval whose owners must help to restore lost data.
#[derive(Debug)]
struct Interval {
    request: RegenerateAsk,
    tries: u8,
    /// The regeneration that waits for this interval. If it fails, its requester asks again. `None` if this peer inherited the range.
    regeneration: Option<u64>,
}

/// Unfinished work on ranges.
#[derive(Debug, Default)]
pub(super) struct Ranges {
    /// Calls that the application has not finished, by number.
    calls: BTreeMap<u64, Cause>,
    /// Calls that wait for an earlier one.
    waiting: VecDeque<(Cause, RangeWork)>,
    migrations: BTreeMap<u64, OpenMigration>,
    regenerations: BTreeMap<u64, OpenRegeneration>,
    intervals: BTreeMap<u64, Interval>,
    /// Restored parts of intervals.
    done: VecDeque<RegenerateAsk>,
    /// The last owned range and its epoch.
    pub(super) last: Option<(AddrRange, u64)>,
    /// A range without a handover, because this peer has lost all neighbours.
    abandoned: Option<(AddrRange, u64)>,
    /// Whether this peer leaves, and no other member has accepted its range yet.
    awaits_new_owner: bool,
    /// Whether a migration has failed, or was left out, since this peer last left.
    has_failed_migration: bool,
}

impl<P: Peer> Node<P> {
    /// Starts to migrate the data of a range that the ring has handed over.
    pub(super) fn on_handed_over(&mut self, step: &mut Step<'_, P>, range: AddrRange, epoch: u64) {
        self.pass_registry(step, range);
        self.ranges.awaits_new_owner &= self.ring.range().is_some();
        if !self.handlers.migration {
            return part!(self, step, keyless | ctx | self.ring.on_data_sent(ctx, epoch));
        }
        let migration = self.next_number();
        self.ranges.migrations.insert(migration, OpenMigration { epoch, unfinished_calls: usize::from(MAX_COPIES) });
        for copy in 0..MAX_COPIES {
            let what = Migration { range: originals(range, copy), epoch, role: Role::of_copy(copy) };
            self.queue_work(step, Cause::Migration(migration), RangeWork::Migration(what));
        }
    }

    /// Sends registry rows to the new owner of a range. The rows are signed, so anybody may deliver them.
    fn pass_registry(&mut self, step: &mut Step<'_, P>, range: AddrRange) {
        let copies = |at| (0..REGISTRY_COPIES).filter(move |copy| range.contains(placement(at, *copy)));
        let rows =
            self.subgroups.registry_rows(step.now).flat_map(|(at, row)| copies(at).map(move |copy| (at, copy, row)));
        let rows: Vec<_> = rows
            .take(MAX_PASSED_ROWS)
            .map(|(at, copy, row)| (at, copy, RegistryRequest::Register(row.clone())))
            .collect();
        for (to, copy, register) in rows {
            self.send_registry_request(step, to, Recipients::Only(copy), to_bytes(&register), ReplyTo::Nobody);
        }
    }

    /// Remembers the range after losing all neighbours. Its data goes to the new owners once this peer has rejoined.
    pub(super) fn abandon_range(&mut self) {
        self.ranges.abandoned = self.ranges.last.take();
    }

    /// Sends the data of the earlier membership to the new owners, because this peer has rejoined.
    pub(super) fn migrate_abandoned(&mut self, step: &mut Step<'_, P>) {
        if let Some((range, epoch)) = self.ranges.abandoned.take()
            && self.handlers.migration
        {
            self.on_handed_over(step, range, epoch);
        }
    }

    fn queue_work(&mut self, step: &mut Step<'_, P>, cause: Cause, what: RangeWork) {
        if self.ranges.calls.len() < MAX_HANDLER_CALLS {
            return self.start_work(step, cause, what);
        }
        if self.ranges.waiting.len() < MAX_WAITING_CALLS {
            return self.ranges.waiting.push_back((cause, what));
        }
        self.count("work on ranges left out");
        self.ranges.has_failed_migration |= matches!(cause, Cause::Migration(_));
        self.on_work_done(step, cause);
    }

    fn start_work(&mut self, step: &mut Step<'_, P>, cause: Cause, what: RangeWork) {
        let work = self.next_number();
        self.ranges.calls.insert(work, cause);
        Self::emit(step, Event::RangeWork { work, what });
    }

    /// Continues after the application's handler has finished.
    pub(super) fn on_range_work_done(&mut self, step: &mut Step<'_, P>, work: u64) {
        let Some(cause) = self.ranges.calls.remove(&work) else { return };
        if let Some((cause, what)) = self.ranges.waiting.pop_front() {
            self.start_work(step, cause, what);
        }
        self.on_work_done(step, cause);
    }

    /// Continues after the application's handler has failed.
    pub(super) fn on_range_work_failed(&mut self, step: &mut Step<'_, P>, work: u64) {
        self.ranges.has_failed_migration |= matches!(self.ranges.calls.get(&work), Some(Cause::Migration(_)));
        self.on_range_work_done(step, work);
    }

    /// Records that this peer begins to leave. The last member of a ring has nobody to give its data to.
    pub(super) fn expect_new_owner(&mut self) {
        self.ranges.awaits_new_owner = self.ring.range().is_some() && !self.ring.is_alone();
        // The last migration makes up for earlier failures.
        self.ranges.has_failed_migration &= !self.ranges.awaits_new_owner;
    }

    /// Returns the failure of leaving, if the migration handler has not sent all data.
    pub(super) fn take_migration_failure(&mut self) -> Option<Failure> {
        let awaits_new_owner = std::mem::take(&mut self.ranges.awaits_new_owner);
        let has_failed = std::mem::take(&mut self.ranges.has_failed_migration);
        let cause = if !self.handlers.migration {
            return None;
        } else if awaits_new_owner {
            "no other node has accepted its range"
        } else if !self.ranges.migrations.is_empty() {
            "the migration handler has not finished in time"
        } else if has_failed {
            "the migration handler has failed"
        } else {
            return None;
        };
        Some(Failure::DataLeftBehind(crate::interface::Cause::new(cause)))
    }

    fn on_work_done(&mut self, step: &mut Step<'_, P>, cause: Cause) {
        match cause {
            Cause::Inherited => {}
            Cause::Migration(migration) => {
                let Some(open) = self.ranges.migrations.get_mut(&migration) else { return };
                open.unfinished_calls = open.unfinished_calls.saturating_sub(1);
                if open.unfinished_calls == 0 {
                    let epoch = open.epoch;
                    self.ranges.migrations.remove(&migration);
                    part!(self, step, keyless | ctx | self.ring.on_data_sent(ctx, epoch));
                }
            }
            Cause::Regeneration(regeneration) => {
                if let Some(open) = self.ranges.regenerations.get_mut(&regeneration) {
                    open.unfinished_calls = open.unfinished_calls.saturating_sub(1);
                }
                self.acknowledge(step, regeneration);
            }
        }
    }

    /// Restores the data of an inherited range.
    pub(super) fn on_inherited(&mut self, step: &mut Step<'_, P>, range: AddrRange, epoch: u64) {
        if self.handlers.regeneration {
            self.queue_regenerations(step, Cause::Inherited, &RegenerateAsk { range, shift: 0, epoch });
        }
        for shift in 1..MAX_COPIES {
            let request = RegenerateAsk { range: shift_range(range, shift), shift, epoch };
            self.request_interval(step, Interval { request, tries: 0, regeneration: None });
        }
    }

    /// Calls the application's handler for each copy that lies in this part of an interval.
    fn queue_regenerations(&mut self, step: &mut Step<'_, P>, cause: Cause, part: &RegenerateAsk) {
        for copy in 0..MAX_COPIES {
            let what = Regeneration {
                range: originals(part.range, copy),
                epoch: part.epoch,
                role: Role::of_copy(copy),
                lost: lost_copy(copy, part.shift),
            };
            self.queue_work(step, cause, RangeWork::Regeneration(what));
        }
    }

    /// Asks the owners of an interval to restore lost data.
    fn request_interval(&mut self, step: &mut Step<'_, P>, interval: Interval) {
        if self.ranges.intervals.len() >= MAX_INTERVALS {
            self.count("regenerations given up");
            return self.on_interval_done(step, interval.regeneration, false);
        }
        let id = self.next_number();
        let first_address = interval.request.range.after.offset(1);
        let request = RingRequest::Regenerate(interval.request.clone());
        self.ranges.intervals.insert(id, interval);
        self.send_ring_request(step, first_address, &request, INTERVAL_WITHIN, None, ReplyTo::Interval(id));
    }

    /// Handles the response for an interval. Its first owner answers for all of them.
    pub(super) fn on_interval_response(&mut self, step: &mut Step<'_, P>, id: u64, result: &Result<Vec<u8>, Failure>) {
        let Some(interval) = self.ranges.intervals.get_mut(&id) else { return };
        interval.tries += 1;
        let (tries, regeneration) = (interval.tries, interval.regeneration);
        if result.is_err() && regeneration.is_none() {
            if tries < MAX_INTERVAL_TRIES && self.ring.is_member() {
                return arm(step, RETRY_INTERVAL.after(u32::from(tries) - 1), Timer::RetryInterval(id));
            }
            self.count("regenerations given up");
        }
        self.ranges.intervals.remove(&id);
        self.on_interval_done(step, regeneration, result.is_ok());
    }

    /// Asks the owners of an interval again.
    pub(super) fn retry_interval(&mut self, step: &mut Step<'_, P>, id: u64) {
        if let Some(interval) = self.ranges.intervals.remove(&id) {
            self.request_interval(step, interval);
        }
    }

    /// Continues the regeneration that has waited for an interval.
    fn on_interval_done(&mut self, step: &mut Step<'_, P>, regeneration: Option<u64>, acknowledged: bool) {
        let Some(regeneration) = regeneration else { return };
        if acknowledged {
            if let Some(open) = self.ranges.regenerations.get_mut(&regeneration) {
                open.is_rest_done = true;
            }
            self.acknowledge(step, regeneration);
        } else if let Some(open) = self.ranges.regenerations.remove(&regeneration) {
            self.respond(step, open.ask, Err(Failure::NextHopDied));
        }
    }

    /// Answers the requester of a regeneration if everything is restored.
    fn acknowledge(&mut self, step: &mut Step<'_, P>, regeneration: u64) {
        let Some(open) = self.ranges.regenerations.get(&regeneration) else { return };
        if open.unfinished_calls == 0 && open.is_rest_done {
            let ask = open.ask;
            self.ranges.regenerations.remove(&regeneration);
            self.respond(step, ask, Ok(Vec::new()));
        }
    }

    /// Restores this peer's part of an interval, and passes the rest on. The request was sent to the address `to`.
    pub(super) fn on_regenerate_request(
        &mut self,
        step: &mut Step<'_, P>,
        ask: u64,
        to: OverlayAddr,
        request: RegenerateAsk,
    ) {
        // An interval must be as long as the range of one dead member, or of a few.
        let is_valid = to == request.range.after.offset(1)
            && (1..MAX_COPIES).contains(&request.shift)
            && self.ring.is_plausible(request.range);
        let own = self.ring.range().map(|(range, _)| range);
        let Some(own) = own.filter(|own| is_valid && own.contains(to)) else {
            return self.respond(step, ask, Err(Failure::Refused));
        };
        if self.ranges.regenerations.len() >= MAX_OPEN_REGENERATIONS {
            return self.respond(step, ask, Err(Failure::Overloaded));
        }
        let (range, rest) = cut(request.range, own);
        let part = RegenerateAsk { range, ..request };
        let id = self.next_number();
        let is_new = self.handlers.regeneration && !self.ranges.done.contains(&part);
        let unfinished_calls = if is_new { usize::from(MAX_COPIES) } else { 0 };
        let open = OpenRegeneration { ask, unfinished_calls, is_rest_done: rest.is_none() };
        self.ranges.regenerations.insert(id, open);
        if is_new {
            self.ranges.done.push_back(part.clone());
            if self.ranges.done.len() > MAX_DONE_PARTS {
                self.ranges.done.pop_front();
            }
            self.queue_regenerations(step, Cause::Regeneration(id), &part);
        }
        match rest {
            Some(range) => {
                let request = RegenerateAsk { range, ..request };
                self.request_interval(step, Interval { request, tries: 0, regeneration: Some(id) });
            }
            None => self.acknowledge(step, id),
        }
    }
}

/// Splits `range` into the part that lies in `own` and the rest. The first address of `range` must lie in `own`.
fn cut(range: AddrRange, own: AddrRange) -> (AddrRange, Option<AddrRange>) {
    let length = |range: AddrRange| range.after.distance_to(range.to).wrapping_sub(1);
    // The length of the whole circle is 0 - 1, which wraps to the largest value.
    let reach = AddrRange { after: range.after, to: own.to };
    if own.after == own.to || length(reach) >= length(range) {
        return (range, None);
    }
    (reach, Some(AddrRange { after: own.to, to: range.to }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_cut_range_loses_no_address(after: u128, to: u128, own_after: u128, own_to: u128, x: u128) {
            let range = AddrRange { after: OverlayAddr(after), to: OverlayAddr(to) };
            let own = AddrRange { after: OverlayAddr(own_after), to: OverlayAddr(own_to) };
            prop_assume!(own.contains(range.after.offset(1)));
            let x = OverlayAddr(x);
            let (piece, rest) = cut(range, own);
            let held = [piece.contains(x), rest.is_some_and(|rest| rest.contains(x))];
            prop_assert_eq!(range.contains(x), held[0] ^ held[1]);
            prop_assert!(!piece.contains(x) || own.contains(x));
        }
    }
}
