//! Leaves the serving to keepers, and takes it back when none is here (design D38). A publication for later is deposited instead.
//!
//! A publisher whose keepers have passed a visit has no row. So nobody can test whether it is online. If a keeper stays, but drops its
//! copy, the row returns only after hours. Otherwise, that keeper could ask at any time.

use std::ops::Range;
use std::time::{Duration, Instant};

use libp2p::PeerId;
use neblo_protocol::backoff::Backoff;
use rand::RngExt;

use super::lessor::Lessor;
use super::record::Kept;
use super::step::{Action, Job, Round, Step, VisitError};
use crate::{
    formats::metadata::lease::{Lease, LeaseId},
    node::context::Keepers,
};

/// Time without a keeper after which a publication returns. A change of leader hides all members for a moment.
const RETURN_AFTER: Duration = Duration::from_secs(2);
/// The same after the node has joined, until it has seen the copy. Its keeper may be starting too.
const FIRST_RETURN_AFTER: Duration = Duration::from_secs(15);
/// The same while the keeper that had the copy is still here.
const RETURN_AFTER_REFUSAL: Range<Duration> = Duration::from_secs(2 * 3_600)..Duration::from_secs(6 * 3_600);
/// Seconds for which a publisher waits for further keepers. A dishonest one could otherwise be the first, and then serve nobody.
const WAIT_FOR_KEEPERS: u64 = 3_600;
/// A renewal follows within this time online, so that it coincides neither with a keeper's joining nor with midnight. A lease that ends within
/// `URGENT_DAYS` gets a twelfth of it.
const RENEW_WITHIN: Duration = Duration::from_secs(3_600);
const URGENT_DAYS: u32 = 7;
/// Pauses after failed visits. The third one in a row ends the trust in a copy. A keeper that leaves and returns ends the pause.
const VISIT_PAUSE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(3_600) };
const MAX_FAILED_VISITS: u32 = 3;
/// Pause after a deposit that has failed.
const DEPOSIT_PAUSE: Duration = Duration::from_secs(600);
/// Time after its batch until a copy without a row counts as lost, and the pause before the node asks for it again.
const LOST_AFTER: Duration = Duration::from_secs(6 * 3_600);

/// Returns whether the publisher may leave the serving to these keepers, which list a whole copy.
fn is_covered(lessor: &Lessor, holders: &[PeerId], keepers: &Keepers, now: u64) -> bool {
    let has_copy = |keeper: &PeerId| holders.contains(keeper) && lessor.find_confirmed(keeper).is_some();
    let has_waited = lessor.first_copy_at.is_some_and(|first| now >= first.saturating_add(WAIT_FOR_KEEPERS));
    !lessor.is_revoked && keepers.present.iter().any(has_copy) && (has_waited || keepers.present.iter().all(has_copy))
}

impl Step<'_> {
    pub(super) fn review_keepers(&mut self, round: Round) {
        let lessor = self.record.version.lessor.clone().filter(|_| !self.record.version.is_unreadable);
        let Some((lessor, loaded_at)) = lessor.zip(round.loaded_at) else { return };
        if self.record.version.choices.is_later {
            return self.plan_deposit(&lessor, round.has_holder);
        }
        if round.is_first {
            self.record.kept.iter_mut().for_each(|kept| *kept = Kept::default());
        }
        let holders = self.plan_visits(&lessor, round.is_first);
        if let Some(first_copy_at) = lessor.first_copy_at {
            self.wake_at_unix(first_copy_at.saturating_add(WAIT_FOR_KEEPERS));
        }
        if is_covered(&lessor, &holders, self.at.keepers, self.at.unix) {
            // Among few, the end of a row or of an earlier version would name its publisher.
            if self.record.is_among_few && self.record.row.is_some() {
                return;
            }
            self.record.kept = Some(Kept { trusted: Some(holders), ..Kept::default() });
            if self.record.row.is_some() {
                self.retire_row();
            }
            if !self.record.is_among_few {
                self.revoke_predecessors();
            }
        } else if let Some(mut kept) = self.record.kept.take() {
            let time = self.choose_return_time(&mut kept, &lessor, loaded_at);
            // A row that the node offered while it is cut off would appear when it is back.
            if self.is_due(time) && !self.at.is_cut_off {
                // If a trusted keeper has left, the row does not return because this node has joined.
                self.record.wait.iter_mut().for_each(|wait| wait.is_listed |= kept.trusted.is_some());
                self.renew_ended_lease();
            } else {
                self.record.kept = Some(kept);
            }
        }
        self.renew_when_due();
    }

    /// Starts the visits that are due. Returns the keepers that are here, and list a whole copy.
    fn plan_visits(&mut self, lessor: &Lessor, is_first_round: bool) -> Vec<PeerId> {
        let (at, mut holders, before) = (self.at, Vec::new(), std::mem::take(&mut self.record.visits));
        for (holder, hit) in at.leases.holders(lessor.id()) {
            let keeper = holder.keeper;
            let mut visits = self.record.visits.get(&keeper).or(before.get(&keeper)).copied().unwrap_or_default();
            visits.is_postponed =
                !self.record.may_show_news() && if is_first_round { holder.is_whole } else { visits.is_postponed };
            if holder.is_whole && at.keepers.present.contains(&keeper) {
                holders.push(keeper);
                let has_news = lessor.is_current(at.today()) && lessor.find_confirmed(&keeper) != Some(lessor.last_day);
                let is_paused = visits.is_postponed
                    || self.record.is_among_few
                    || visits.paused_until.is_some_and(|time| !self.is_due(time));
                if has_news && !lessor.is_revoked && !is_paused && !std::mem::replace(&mut visits.is_running, true) {
                    self.actions.push(Action::Start(Job::Visit(lessor.id(), keeper, Box::new(hit.clone()))));
                }
            } else if !at.keepers.present.contains(&keeper) {
                // The network may have caused the failures, so its return ends the long pauses.
                visits.paused_until = None;
                visits.failures = visits.failures.min(MAX_FAILED_VISITS);
            }
            self.record.visits.insert(keeper, visits);
        }
        holders
    }

    pub(super) fn on_visited(&mut self, id: LeaseId, keeper: PeerId, result: Result<u32, VisitError>) {
        let visits = self.record.visits.entry(keeper).or_default();
        visits.is_running = false;
        visits.paused_until = result.is_err().then(|| self.at.now + VISIT_PAUSE.after(visits.failures));
        visits.failures = if result.is_ok() { 0 } else { visits.failures.saturating_add(1) };
        let is_unclear = result == Err(VisitError::Unreachable) && visits.failures < MAX_FAILED_VISITS;
        if let Some(lessor) = self.record.version.lessor.as_mut().filter(|lessor| lessor.id() == id && !is_unclear) {
            lessor.set_confirmed(&keeper, result.ok());
            lessor.first_copy_at = lessor.first_copy_at.or(result.ok().map(|_| self.at.unix));
        }
    }

    /// Chooses when a publication returns that is no longer covered.
    fn choose_return_time(&mut self, kept: &mut Kept, lessor: &Lessor, loaded_at: Instant) -> Instant {
        let at = self.at;
        // A keeper that still lists its copy wants it mended. None has refused a copy whose lease has ended.
        let is_listing = |keeper: &PeerId| at.leases.holders(lessor.id()).any(|(holder, _)| holder.keeper == *keeper);
        let is_leased = lessor.find_confirmed_day() >= Some(at.today());
        let has_refused = |keeper: &PeerId| is_leased && at.keepers.present.contains(keeper) && !is_listing(keeper);
        kept.trusted.iter_mut().for_each(|trusted| trusted.retain(has_refused));
        if at.has_delays && kept.trusted.as_ref().is_some_and(|trusted| !trusted.is_empty()) {
            return *kept.refused_until.get_or_insert_with(|| at.now + self.rng.random_range(RETURN_AFTER_REFUSAL));
        }
        kept.refused_until = None;
        let may_be_starting = kept.trusted.is_none() && !at.keepers.listed.is_empty();
        let earliest = if may_be_starting { loaded_at + FIRST_RETURN_AFTER } else { at.now };
        *kept.returns_at.get_or_insert(earliest.max(at.now + RETURN_AFTER))
    }

    fn renew_when_due(&mut self) {
        let (today, planned) = (self.at.today(), self.record.renews_at.take());
        let may_renew = self.record.may_show_news() && !self.record.is_among_few && !self.at.keepers.present.is_empty();
        let Some(lessor) = self.record.version.lessor.as_mut().filter(|it| may_renew && it.is_renewal_due(today))
        else {
            return;
        };
        let within = match lessor.is_current(today) && lessor.is_current(today.saturating_add(URGENT_DAYS)) {
            _ if !self.at.has_delays => Duration::ZERO,
            true => RENEW_WITHIN,
            false => RENEW_WITHIN / 12,
        };
        let time = planned.unwrap_or_else(|| self.at.now + self.rng.random_range(Duration::ZERO..=within));
        if self.at.now < time {
            self.record.renews_at = Some(time);
            return self.wake_at(time);
        }
        lessor.renew(today, self.rng);
        self.record.due_at = Some(self.at.now);
        // Keepers without a copy read the lease in the row.
        if self.record.kept.is_none() {
            self.retire_row();
        }
    }

    /// Revokes the earlier versions of a publication for later, once a keeper holds this one.
    pub(super) fn revoke_predecessors_if_deposited(&mut self) {
        let is_deposited = |lessor: &Lessor| {
            lessor.later.is_some() && !lessor.is_revoked && lessor.find_confirmed_day() == Some(lessor.last_day)
        };
        if self.record.version.lessor.as_ref().is_some_and(is_deposited) {
            self.revoke_predecessors();
        }
    }

    fn plan_deposit(&mut self, lessor: &Lessor, has_holder: bool) {
        let Some(later) = lessor.later.filter(|_| !lessor.is_revoked) else {
            return self.record.deposit_problem = None;
        };
        let is_held = lessor.find_confirmed_day() == Some(lessor.last_day);
        self.revoke_predecessors_if_deposited();
        let is_listed = self.at.leases.holders(lessor.id()).any(|(holder, _)| holder.is_whole);
        let lost_at = later.batch.unwrap_or(0).saturating_add(LOST_AFTER.as_secs());
        let is_lost = !is_listed && lost_at <= self.at.unix;
        self.wake_at_unix(lost_at);
        // The day of the last batch changes only with a batch.
        if self.at.window_day != self.at.today() {
            self.wake_at_unix(self.at.next_batch);
        }
        let is_needed = !is_held || is_lost || lessor.is_renewal_due(self.at.window_day);
        let may_start = has_holder
            && self.record.may_show_news()
            && !self.record.is_among_few
            && self.record.deposits.paused_until.is_none_or(|time| self.is_due(time));
        if is_needed && may_start && !std::mem::replace(&mut self.record.deposits.is_running, true) {
            self.record.deposits.paused_until = is_held.then(|| self.at.now + LOST_AFTER);
            self.actions.push(Action::Start(Job::Deposit));
        }
    }

    pub(super) fn on_deposit_began(&mut self, keeper: PeerId) {
        if let Some(lessor) = &mut self.record.version.lessor {
            lessor.renew(self.at.window_day, self.rng);
            lessor.deposited_at.insert(keeper.to_base58());
        }
    }

    pub(super) fn on_deposit_ended(&mut self, result: Result<(PeerId, Lease, Option<u64>), String>) {
        let record = &mut *self.record;
        (record.deposits.is_running, record.deposit_problem) = (false, result.clone().err());
        match (result, &mut record.version.lessor) {
            (Ok((keeper, lease, batch)), Some(lessor)) if lessor.id() == lease.id => {
                lessor.set_confirmed(&keeper, Some(lease.last_day));
                lessor.later.iter_mut().for_each(|later| later.batch = batch.or(later.batch));
                record.kept = (!lessor.is_revoked).then(Kept::default);
            }
            (Ok(_), _) => {}
            (Err(_), _) => record.deposits.paused_until = Some(self.at.now + DEPOSIT_PAUSE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_publisher_steps_back_only_for_checked_copies_of_keepers_that_are_here() {
        let [one, two] = [PeerId::random(), PeerId::random()];
        let here =
            |present: &[PeerId]| Keepers { listed: [one, two].into(), present: present.iter().copied().collect() };
        let mut lessor = Lessor::issue(None, 100, &mut rand::rng());
        assert!(!is_covered(&lessor, &[one], &here(&[one]), 0), "anybody can claim a copy");

        lessor.set_confirmed(&one, Some(130));
        lessor.first_copy_at = Some(0);
        assert!(is_covered(&lessor, &[one], &here(&[one]), 0));
        assert!(!is_covered(&lessor, &[], &here(&[one]), 0), "it has dropped the copy, or its lease has ended");
        assert!(!is_covered(&lessor, &[one], &here(&[two]), WAIT_FOR_KEEPERS), "it is away");
        assert!(!is_covered(&lessor, &[one], &here(&[one, two]), 0), "another keeper is still fetching");
        assert!(is_covered(&lessor, &[one], &here(&[one, two]), WAIT_FOR_KEEPERS));
    }
}
