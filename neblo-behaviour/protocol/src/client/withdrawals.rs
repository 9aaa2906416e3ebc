//! Withdraws publications until the leader confirms that it has no row for them.
//!
//! `Withdraw` has no answer. So a `Renew` of the same registrations follows it, and the leader names those that it does not know.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use derive_where::derive_where;

use super::publications::{PATHS, REPEAT_AFTER};
use super::{Client, ClientCtx, ClientEvent};
use crate::address::OverlayAddr;
use crate::codec::List;
use crate::context::{Peer, Time};
use crate::interface::Purpose;
use crate::leader_rpc::{LeaderRequest, MAX_RENEWED, Renew, Withdraw};

type Registration = [u8; 16];

/// Most withdrawals without a confirmation: as many as a peer has publications. A further one replaces any other.
pub(super) const MAX_UNCONFIRMED: usize = 100_000;
/// Most requests on their way. The rest follow as the leader answers, so that they fill no lane.
const MAX_IN_FLIGHT: usize = 192;
/// Most confirmed withdrawals that a circle repeats to a later leader. The oldest goes first.
const MAX_CONFIRMED: usize = 256;
/// How long it does so. The copy of the table that a later leader has may be older than the withdrawal, and its row would stay for days.
const REPEATED_FOR: Duration = Duration::from_secs(3_600);

/// How long a leader of an open network may list the rows of a member that has moved to another subgroup. Their path ends only at a full
/// minute (design D21), and they stay for a repair after that.
const LISTED_AFTER_MOVE: Duration = Duration::from_secs(120);

/// Withdrawals that wait for the answer to one `Renew`.
#[derive(Debug)]
struct Batch {
    purpose: Purpose,
    sent_at: Time,
    registrations: Vec<Registration>,
}

#[derive(Debug)]
struct Confirmed<P> {
    registration: Registration,
    leader: P,
    at: Time,
}

#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Withdrawals<P> {
    unsent: BTreeSet<Registration>,
    /// By the number of their request.
    in_flight: BTreeMap<u64, Batch>,
    confirmed: VecDeque<Confirmed<P>>,
    /// When to send the unconfirmed ones again.
    next_attempt: Option<Time>,
    /// The subgroup of the last publishing path.
    subgroup: Option<OverlayAddr>,
    moved_at: Option<Time>,
    /// Until when a former leader may list a row whose withdrawal only the present one has confirmed.
    listed_until: Option<Time>,
}

impl<P: Peer> Withdrawals<P> {
    pub(super) fn add(&mut self, registration: Registration) {
        if self.unsent.len() >= MAX_UNCONFIRMED {
            self.unsent.pop_first();
        }
        self.unsent.insert(registration);
    }

    /// Stops withdrawing a registration, because it is announced again.
    pub(super) fn cancel(&mut self, registration: Registration) {
        self.unsent.remove(&registration);
        for batch in self.in_flight.values_mut() {
            batch.registrations.retain(|sent| *sent != registration);
        }
        self.confirmed.retain(|confirmed| confirmed.registration != registration);
    }

    pub(super) fn has_unconfirmed(&self) -> bool {
        !self.unsent.is_empty() || !self.in_flight.is_empty()
    }

    pub(super) fn next_attempt(&self) -> Option<Time> {
        self.next_attempt
    }

    /// Lets the withdrawals on a path wait for the next one, because it has broken or was repaired.
    pub(super) fn forget_path(&mut self, purpose: Purpose) {
        self.take_back(|batch| batch.purpose == purpose);
    }

    /// Takes back the batches that are lost. Returns the purpose of one's path.
    fn take_back(&mut self, is_lost: impl Fn(&Batch) -> bool) -> Option<Purpose> {
        let mut purpose = None;
        self.in_flight.retain(|_, batch| {
            if is_lost(batch) {
                purpose = Some(batch.purpose);
                self.unsent.extend(&batch.registrations);
            }
            !is_lost(batch)
        });
        purpose
    }

    /// Withdraws everything again that another leader than this one has confirmed lately.
    fn repeat_to(&mut self, now: Time, leader: P) {
        self.confirmed.retain(|confirmed| now.since(confirmed.at) < REPEATED_FOR);
        let of_other_leaders = self.confirmed.iter().filter(|confirmed| confirmed.leader != leader);
        self.unsent.extend(of_other_leaders.map(|confirmed| confirmed.registration));
    }

    fn record_confirmation(&mut self, now: Time, registration: Registration, leader: P) {
        if self.confirmed.iter().any(|confirmed| confirmed.registration == registration) {
            return;
        }
        if self.confirmed.len() >= MAX_CONFIRMED {
            self.confirmed.pop_front();
        }
        self.confirmed.push_back(Confirmed { registration, leader, at: now });
    }

    fn count_room(&self) -> usize {
        let in_flight: usize = self.in_flight.values().map(|batch| batch.registrations.len() + 1).sum();
        MAX_IN_FLIGHT.saturating_sub(in_flight + 1).min(MAX_RENEWED)
    }
}

impl<P: Peer> Client<P> {
    /// Sends the withdrawals that wait, and those that the leader has not confirmed in time.
    pub(super) fn send_withdrawals(&mut self, ctx: &mut ClientCtx<'_, P>) {
        let now = ctx.now;
        if self.find_withdrawal_wait(now).is_none() && self.removals.finish_at_former_leader() {
            ctx.emit(ClientEvent::WithdrawalsEnded);
        }
        if let Some(purpose) = self.withdrawals.take_back(|batch| now.since(batch.sent_at) >= REPEAT_AFTER) {
            self.count_miss(ctx, purpose, REPEAT_AFTER);
        }
        while !self.withdrawals.unsent.is_empty() && self.withdrawals.count_room() > 0 {
            if !PATHS.into_iter().any(|purpose| self.send_batch(ctx, purpose)) {
                break;
            }
        }
        let oldest = self.withdrawals.in_flight.values().map(|batch| batch.sent_at).min();
        let waits_for_path = !self.withdrawals.unsent.is_empty();
        let waits_since = if waits_for_path { oldest.or(Some(now)) } else { oldest };
        let next_repeat = waits_since.map(|since| since + REPEAT_AFTER);
        let listed_until = self.withdrawals.listed_until.filter(|_| self.removals.waits_for_former_leader());
        self.withdrawals.next_attempt = next_repeat.into_iter().chain(listed_until).min();
    }

    /// Sends some withdrawals over the path for a purpose. Returns false if that is not ready.
    fn send_batch(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) -> bool {
        let room = self.withdrawals.count_room();
        let registrations: Vec<_> = self.withdrawals.unsent.iter().take(room).copied().collect();
        for registration in registrations.iter().copied() {
            if !self.visibility.send_request(ctx, purpose, LeaderRequest::Withdraw(Withdraw { registration })) {
                return false;
            }
            self.withdrawals.unsent.remove(&registration);
        }
        let request = self.next_number(ctx);
        let second = purpose == Purpose::PublishingAgain;
        let renew = Renew { request, registrations: List::chop(registrations.clone()), second };
        self.visibility.send_request(ctx, purpose, LeaderRequest::Renew(renew));
        self.withdrawals.in_flight.insert(request, Batch { purpose, sent_at: ctx.now, registrations });
        true
    }

    /// Prepares the withdrawals for a new publishing path, which may lead to another leader.
    pub(super) fn resume_withdrawals(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) {
        let Some((subgroup, leader)) = ctx.paths.find_leader(purpose) else { return };
        self.withdrawals.repeat_to(ctx.now, leader);
        let has_moved = self.withdrawals.subgroup.replace(subgroup).is_some_and(|former| former != subgroup);
        if has_moved && !ctx.paths.people().is_circle() {
            self.withdrawals.moved_at = Some(ctx.now);
        }
    }

    /// Returns how long a former leader may still list what this peer has withdrawn.
    pub(crate) fn find_withdrawal_wait(&self, now: Time) -> Option<Duration> {
        self.withdrawals.listed_until.filter(|until| now < *until).map(|until| until.since(now))
    }

    /// Handles the answer to a `Renew`, if that has followed withdrawals. The leader has no rows for the `unknown` registrations.
    pub(super) fn on_withdrawals_answered(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        request: u64,
        unknown: &[Registration],
    ) {
        let Some(batch) = self.withdrawals.in_flight.remove(&request) else { return };
        let leader = ctx.paths.find_leader(batch.purpose).filter(|_| ctx.paths.people().is_circle());
        let recent_move = self.withdrawals.moved_at.filter(|moved_at| ctx.now.since(*moved_at) < LISTED_AFTER_MOVE);
        let mut is_progress = false;
        for registration in batch.registrations {
            if !unknown.contains(&registration) {
                self.withdrawals.add(registration);
                continue;
            }
            is_progress = true;
            self.removals.confirm(registration, recent_move);
            if let Some((_, leader)) = leader {
                self.withdrawals.record_confirmation(ctx.now, registration, leader);
            }
        }
        // A leader that confirms nothing gets the next attempt only after a pause.
        if is_progress {
            ctx.emit(ClientEvent::WithdrawalsEnded);
            self.withdrawals.listed_until = self.withdrawals.moved_at.map(|moved_at| moved_at + LISTED_AFTER_MOVE);
            self.send_withdrawals(ctx);
            self.schedule_check(ctx);
        }
    }
}
