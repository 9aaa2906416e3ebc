//! Hands publications over to keepers, and takes them back when no keeper is here (design D38).
//!
//! ```text
//!           a keeper lists a copy, and passes a visit
//! offered ─────────────────────────────────────────────▶ handed over
//!    ◀──────── that keeper leaves, or drops the copy ────────┘
//! ```
//!
//! A publisher that has handed over has no row. So nobody can test whether it is online. If a keeper stays, but drops its copy, the row
//! returns only after hours. Otherwise, that keeper could ask at any time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use libp2p::PeerId;
use neblo_behaviour::{
    protocol::backoff::Backoff,
    swarm::{CatalogueState, Hit},
};

use super::{lessor::Lessor, visit::VisitError};
use crate::{
    formats::metadata::lease::LeaseId,
    node::{context::Keepers, publications::Publications, run_blocking},
    problem::NodeProblem,
    storage::store::{PublicationRow, PublicationState, Store},
};

/// Interval of rounds without a change. Pauses between them take ten times as long as the last one, and at least `LEAST_PAUSE`.
const ROUND_EVERY: Duration = Duration::from_secs(30);
const LEAST_PAUSE: Duration = Duration::from_millis(200);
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
/// Most visits at once.
const MAX_VISITS: usize = 4;
/// Pauses after failed visits. The third one in a row ends the trust in a copy.
const VISIT_PAUSE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(3_600) };
const MAX_FAILED_VISITS: u32 = 3;

type Visit = (PublicationRow, LeaseId, PeerId);

/// A publication that has no row, because it is handed over.
#[derive(Default)]
struct Wait {
    /// The keepers that had it when it was last covered in this session, and have been here since.
    trusted: Option<Vec<PeerId>>,
    /// When it returns, since no keeper with a copy is here.
    returns_at: Option<Instant>,
    /// When it returns, since these keepers have dropped it.
    refused_until: Option<Instant>,
}

/// The state of the rounds.
#[derive(Default)]
struct Handover {
    waits: BTreeMap<PublicationRow, Wait>,
    /// Copies that were unchecked when the session began. Their visit ends a row, so it waits like a new one.
    postponed: BTreeSet<Visit>,
    renews_at: BTreeMap<PublicationRow, Instant>,
    /// Failed visits in a row, and the time of the next.
    failures: BTreeMap<Visit, (u32, Instant)>,
    due: Vec<(Visit, Hit)>,
    visiting: BTreeSet<Visit>,
    /// The start of the session, and of its first round.
    joined_at: Option<(Option<Instant>, Instant)>,
}

/// Returns whether the publisher may leave the serving to these keepers, which list a whole copy.
fn is_covered(lessor: &Lessor, holders: &[PeerId], keepers: &Keepers, now: u64) -> bool {
    let has_copy = |keeper: &PeerId| holders.contains(keeper) && lessor.find_confirmed(keeper).is_some();
    let has_waited = lessor.first_copy_at.is_some_and(|first| now >= first.saturating_add(WAIT_FOR_KEEPERS));
    !lessor.is_revoked && keepers.present.iter().any(has_copy) && (has_waited || keepers.present.iter().all(has_copy))
}

impl Publications {
    /// Holds back the publications of the last run. Call it before any is offered.
    pub(in crate::node) async fn resume_handover(&self) -> Result<(), NodeProblem> {
        let lessors = self.node.store().run(Lessor::read_all).await?.into_iter();
        let kept = lessors.filter(|(_, it)| !it.is_revoked && it.find_confirmed_day().is_some());
        self.offers.handed_over.lock().extend(kept.map(|(row, _)| row));
        self.hold_publications().await;
        Ok(())
    }

    /// Visits keepers, renews leases, and hands publications over, until the node stops.
    pub(super) async fn keep_handing_over(&self) {
        let clock = self.node.clock();
        let (mut changes, mut keepers) = (self.node.catalogue.watch(), self.node.keepers.subscribe());
        let mut attendance = self.node.attendance.subscribe();
        let (mut state, mut visits) = (Handover::default(), FuturesUnordered::<BoxFuture<'_, _>>::new());
        let (mut next_round, mut earliest) = (clock.now(), clock.now());
        loop {
            while visits.len() < MAX_VISITS
                && let Some((visit @ (row, id, keeper), hit)) = state.due.pop()
            {
                state.visiting.insert(visit);
                visits.push(self.visit(row, id, keeper, hit).map(move |visited| (visit, visited)).boxed());
            }
            tokio::select! {
                Some((visit, visited)) = visits.next() => self.record_visit(&mut state, visit, visited).await,
                _ = changes.changed() => {}
                _ = keepers.changed() => {}
                () = self.offers.holds.released.notified() => {}
                _ = attendance.changed() => {}
                () = clock.sleep(next_round.saturating_duration_since(clock.now())) => {
                    let began = clock.now();
                    self.run_round(&mut state).await;
                    earliest = clock.now() + clock.elapsed(began).saturating_mul(10).clamp(LEAST_PAUSE, ROUND_EVERY);
                    let returns = state.waits.values().filter_map(|wait| wait.returns_at);
                    let waiting = returns.chain(state.failures.values().map(|(_, at)| *at)).filter(|at| *at > began).min();
                    next_round = waiting.unwrap_or(began + ROUND_EVERY).min(began + ROUND_EVERY).max(earliest);
                    continue;
                }
            }
            next_round = next_round.min(earliest);
        }
    }

    async fn run_round(&self, state: &mut Handover) {
        let clock = self.node.clock();
        let keepers = self.node.keepers.borrow().clone();
        let is_idle = keepers.listed.is_empty() && self.offers.handed_over.lock().is_empty();
        if self.node.catalogue.state() == CatalogueState::Loading {
            return;
        }
        let session = self.node.attendance.borrow().session().map(|session| session.joined_at());
        let is_first_round =
            state.joined_at.take_if(|(before, _)| *before != session).is_some() || state.joined_at.is_none();
        let (_, joined_at) = *state.joined_at.get_or_insert((session, clock.now()));
        if is_first_round {
            state.waits.clear();
            state.postponed.clear();
        }
        if is_idle {
            return;
        }
        let Ok(lessors) = self.node.store().run(Lessor::read_all).await else { return };
        let (today, now) = (self.node.today(), self.node.now());
        let (mut last_waits, mut last_failures) =
            (std::mem::take(&mut state.waits), std::mem::take(&mut state.failures));
        state.due.clear();
        for (row, lessor) in lessors.into_iter().filter(|(_, lessor)| lessor.later.is_none()) {
            let is_held = self.offers.holds.contains(row);
            let (mut holders, mut listing) = (Vec::new(), Vec::new());
            for (holder, hit) in self.node.catalogue.leases.read().holders(lessor.id()) {
                let visit = (row, lessor.id(), holder.keeper);
                state.failures.extend(last_failures.remove_entry(&visit));
                listing.push(holder.keeper);
                if is_first_round && is_held && holder.is_whole {
                    state.postponed.insert(visit);
                }
                if !holder.is_whole || !keepers.present.contains(&holder.keeper) || holders.contains(&holder.keeper) {
                    continue;
                }
                holders.push(holder.keeper);
                let is_paused = state.failures.get(&visit).is_some_and(|(_, next)| clock.now() < *next)
                    || is_held && state.postponed.contains(&visit);
                let has_news =
                    lessor.is_current(today) && lessor.find_confirmed(&holder.keeper) != Some(lessor.last_day);
                if has_news && !lessor.is_revoked && !is_paused && !state.visiting.contains(&visit) {
                    state.due.push((visit, hit.clone()));
                }
            }
            if is_covered(&lessor, &holders, &keepers, now) {
                state.waits.insert(row, Wait { trusted: Some(holders), ..Wait::default() });
                self.hand_over(row, &lessor).await;
            } else if self.offers.handed_over.lock().contains(&row) {
                let mut wait = last_waits.remove(&row).unwrap_or_default();
                if lessor.find_confirmed_day() < Some(today) {
                    // Its lease has ended, so no keeper has refused it.
                    wait.trusted.iter_mut().for_each(Vec::clear);
                }
                let (wait, at) = self.choose_return_time(wait, &listing, &keepers, joined_at);
                // A row that the node offered while it is cut off would appear when it is back.
                if at <= clock.now() && !self.node.is_cut_off() {
                    // It returns because a keeper has left, and not because this node has joined.
                    if wait.trusted.is_some() {
                        self.offers.holds.release_row(row);
                    }
                    self.take_over_again(row).await;
                } else {
                    state.waits.insert(row, wait);
                }
            }
            if lessor.is_renewal_due(today) && !is_held && !keepers.present.is_empty() {
                let is_urgent = !lessor.is_current(today.saturating_add(URGENT_DAYS)) || !lessor.is_current(today);
                self.renew_when_due(state, row, is_urgent).await;
            } else {
                state.renews_at.remove(&row);
            }
        }
        *self.offers.refused.lock() =
            state.waits.iter().filter(|(_, wait)| wait.refused_until.is_some()).map(|(row, _)| *row).collect();
    }

    /// Chooses when a publication returns that is no longer covered. `listing` are the keepers that have a row for it.
    fn choose_return_time(
        &self,
        mut wait: Wait,
        listing: &[PeerId],
        keepers: &Keepers,
        joined_at: Instant,
    ) -> (Wait, Instant) {
        let clock = self.node.clock();
        // A keeper that still lists its copy wants it mended.
        let has_refused = |keeper: &PeerId| keepers.present.contains(keeper) && !listing.contains(keeper);
        wait.trusted.iter_mut().for_each(|trusted| trusted.retain(has_refused));
        let is_refused = wait.trusted.as_ref().is_some_and(|trusted| !trusted.is_empty());
        if is_refused && self.node.config().paths.return_within > 0 {
            let at = *wait.refused_until.get_or_insert_with(|| clock.now() + rand::random_range(RETURN_AFTER_REFUSAL));
            return (wait, at);
        }
        let soon = clock.now() + RETURN_AFTER;
        let may_be_starting = wait.trusted.is_none() && !keepers.listed.is_empty();
        let at = *wait.returns_at.get_or_insert(if may_be_starting {
            soon.max(joined_at + FIRST_RETURN_AFTER)
        } else {
            soon
        });
        (Wait { refused_until: None, ..wait }, at)
    }

    /// Leaves the serving to the keepers, and takes the earlier versions back from them.
    async fn hand_over(&self, row: PublicationRow, lessor: &Lessor) {
        self.offers.handed_over.lock().insert(row);
        if !self.offers.announcements.list(row).is_empty() {
            self.retire_rows(row).await;
        }
        if !lessor.predecessors.is_empty() {
            self.revoke_predecessors(row, lessor.clone()).await;
        }
    }

    async fn record_visit(&self, state: &mut Handover, visit: Visit, visited: Result<u32, VisitError>) {
        state.visiting.remove(&visit);
        let failures = state.failures.remove(&visit).map_or(0, |(count, _)| count);
        if let Err(error) = visited {
            tracing::debug!(target: "neblo", ?error, "a keeper's copy could not be checked");
            state
                .failures
                .insert(visit, (failures.saturating_add(1), self.node.clock().now() + VISIT_PAUSE.after(failures)));
            if error == VisitError::Unreachable && failures.saturating_add(1) < MAX_FAILED_VISITS {
                return;
            }
        }
        let ((row, id, keeper), now) = (visit, self.node.now());
        let confirm = move |lessor: &mut Lessor| {
            if lessor.id() == id {
                lessor.set_confirmed(&keeper, visited.ok());
                lessor.first_copy_at = lessor.first_copy_at.or(visited.ok().map(|_| now));
            }
        };
        if let Err(error) = self.node.store().run(move |store| Lessor::change(store, row, confirm)).await {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a publication");
        }
    }

    async fn renew_when_due(&self, state: &mut Handover, row: PublicationRow, is_urgent: bool) {
        let clock = self.node.clock();
        let within = if is_urgent { RENEW_WITHIN / 12 } else { RENEW_WITHIN };
        let within = if self.node.config().paths.return_within == 0 { Duration::ZERO } else { within };
        let draw = || clock.now() + rand::random_range(Duration::ZERO..=within);
        let at = state.renews_at.entry(row).or_insert_with(draw);
        if clock.now() < *at {
            return;
        }
        state.renews_at.remove(&row);
        let today = self.node.today();
        let renewed =
            self.node.store().run(move |store| Lessor::change(store, row, |lessor| lessor.renew(today))).await;
        // Keepers without a copy read the lease in the row.
        if renewed.is_ok() && !self.offers.handed_over.lock().contains(&row) && self.retire_rows(row).await {
            self.take_over_again(row).await;
        }
    }

    async fn take_over_again(&self, row: PublicationRow) {
        self.offers.handed_over.lock().remove(&row);
        if !self.offers.holds.contains(row) {
            self.renew_ended_lease(row).await;
        }
        let publication = self.node.store().run(move |store| store.publication(row)).await.ok().flatten();
        if let Some(publication) = publication.filter(|it| it.state == PublicationState::Published) {
            self.offer_if_due(publication).await;
        }
    }

    /// Renews a lease that keepers would ignore, before its row appears.
    pub(super) async fn renew_ended_lease(&self, row: PublicationRow) {
        let today = self.node.today();
        let renew = move |store: &Store| Lessor::change(store, row, |lessor| lessor.renew_if_ended(today));
        let _is_tried_again = self.node.store().run(renew).await;
    }

    /// Withdraws the rows of a publication, also those of an earlier run, and gives it another key. Returns whether it can be served.
    pub(super) async fn retire_rows(&self, row: PublicationRow) -> bool {
        let publications = self.clone();
        let retiring = run_blocking(move || {
            let store = publications.node.store();
            let Some(publication) = store.publication(row)?.filter(|it| it.state == PublicationState::Published) else {
                return Ok(false);
            };
            publications.save_withdrawal(&publication);
            publications.offers.announcements.withdraw(row);
            Ok(store.set_announced(row, &publication.secret_key, &rand::random(), publication.expiry_day)?)
        });
        retiring.await.unwrap_or(false)
    }

    /// Counts the other computers that have a checked copy.
    pub(super) fn count_copies(&self, lessor: &Lessor) -> usize {
        let (leases, me) = (self.node.catalogue.leases.read(), self.node.net.peer_id());
        let holders =
            leases.holders(lessor.id()).filter(|(holder, _)| holder.is_whole).map(|(holder, _)| holder.keeper);
        let has_copy = |keeper: &PeerId| !lessor.is_revoked && *keeper != me && lessor.find_confirmed(keeper).is_some();
        let is_hidden = !lessor.is_revoked && self.find_pending_batch(lessor).is_some();
        holders.filter(has_copy).collect::<BTreeSet<_>>().len().max(is_hidden.into())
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
        let mut lessor = Lessor::issue(None, 100);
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
