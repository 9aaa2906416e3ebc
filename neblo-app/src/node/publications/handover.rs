//! Hands publications over to keepers, and takes them back when no keeper is here (design D38).
//!
//! ```text
//!           a keeper lists a copy, and passes a visit
//! offered ─────────────────────────────────────────────▶ handed over
//!    ◀──────── that keeper leaves, or drops the copy ────────┘
//! ```
//!
//! A publisher that has handed over has no row. So nobody can test whether it is online.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use libp2p::PeerId;
use neblo_behaviour::{
    protocol::backoff::Backoff,
    swarm::{CatalogueState, Hit},
};
use tokio::time::{Instant, sleep};

use super::{leases::Lessor, visit::VisitError};
use crate::{
    metadata::lease::LeaseId,
    node::{context::Keepers, publications::Publications, run_blocking},
    problem::NodeProblem,
    store::{PublicationRow, PublicationState, Store},
};

/// Interval of rounds without a change. Pauses between them take ten times as long as the last one, and at least `LEAST_PAUSE`.
const ROUND_EVERY: Duration = Duration::from_secs(30);
const LEAST_PAUSE: Duration = Duration::from_millis(200);
/// Time without a keeper after which a publication returns. A change of leader hides all members for a moment.
const RETURN_AFTER: Duration = Duration::from_secs(2);
/// The same after the node has joined, until it has seen the copy. Its keeper may be starting too.
const FIRST_RETURN_AFTER: Duration = Duration::from_secs(15);
/// Seconds for which a publisher waits for further keepers. A dishonest one could otherwise be the first, and then serve nobody.
const WAIT_FOR_KEEPERS: u64 = 3_600;
/// A renewal follows within this time online, so that it does not coincide with the node's start. A lease that ends within
/// `URGENT_DAYS` gets a twelfth of it.
const RENEW_WITHIN: Duration = Duration::from_secs(3_600);
const URGENT_DAYS: u32 = 7;
/// Most visits at once.
const MAX_VISITS: usize = 4;
/// Pauses after failed visits. The third one in a row ends the trust in a copy.
const VISIT_PAUSE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(3_600) };
const MAX_FAILED_VISITS: u32 = 3;

type Visit = (PublicationRow, LeaseId, PeerId);

/// The state of the rounds.
#[derive(Default)]
struct Handover {
    /// When each publication without a keeper returns.
    returns_at: BTreeMap<PublicationRow, Instant>,
    /// Publications that keepers had in the last round.
    covered: BTreeSet<PublicationRow>,
    renews_at: BTreeMap<PublicationRow, Instant>,
    /// Failed visits in a row, and the time of the next.
    failures: BTreeMap<Visit, (u32, Instant)>,
    due: Vec<(Visit, Hit)>,
    visiting: BTreeSet<Visit>,
    joined_at: Option<Instant>,
}

/// Returns whether the publisher may leave the serving to these keepers, which list a whole copy.
fn is_covered(lessor: &Lessor, holders: &[PeerId], keepers: &Keepers, today: u32, now: u64) -> bool {
    let has_copy = |keeper: &PeerId| holders.contains(keeper) && lessor.find_confirmed(keeper) >= Some(today);
    let has_waited = lessor.first_copy_at.is_some_and(|first| now >= first.saturating_add(WAIT_FOR_KEEPERS));
    !lessor.is_revoked && keepers.present.iter().any(has_copy) && (has_waited || keepers.present.iter().all(has_copy))
}

fn read_lessors(store: &Store) -> Result<Vec<(PublicationRow, Lessor)>, crate::store::StoreError> {
    let saved = store.publication_leases()?.into_iter();
    Ok(saved.filter_map(|(row, saved)| Some((row, Lessor::decode(&saved)?))).collect())
}

impl Publications {
    /// Holds back the publications that keepers had in the last run. Call it before any is offered.
    pub(in crate::node) async fn resume_handover(&self) -> Result<(), NodeProblem> {
        let (lessors, today) = (self.node.store().run(read_lessors).await?, self.node.today());
        let kept: Vec<_> = lessors.into_iter().filter(|(_, it)| it.has_copies(today)).map(|(row, _)| row).collect();
        self.offers.handed_over.lock().extend(&kept);
        // If their keeper is gone, they wait for their random time. Rows that return as the node joins would name their publisher.
        self.offers.returning.lock().extend(kept);
        Ok(())
    }

    /// Visits keepers, renews leases, and hands publications over, until the node stops.
    pub(super) async fn keep_handing_over(&self) {
        let (mut changes, mut keepers) = (self.node.catalogue.watch(), self.node.keepers.subscribe());
        let (mut state, mut visits) = (Handover::default(), FuturesUnordered::<BoxFuture<'_, _>>::new());
        let (mut next_round, mut earliest) = (Instant::now(), Instant::now());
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
                () = sleep(next_round.saturating_duration_since(Instant::now())) => {
                    let began = Instant::now();
                    self.run_round(&mut state).await;
                    earliest = Instant::now() + began.elapsed().saturating_mul(10).clamp(LEAST_PAUSE, ROUND_EVERY);
                    let waiting = state.returns_at.values().chain(state.failures.values().map(|(_, at)| at));
                    let waiting = waiting.copied().filter(|at| *at > began).min();
                    next_round = waiting.unwrap_or(began + ROUND_EVERY).min(began + ROUND_EVERY).max(earliest);
                    continue;
                }
            }
            next_round = next_round.min(earliest);
        }
    }

    async fn run_round(&self, state: &mut Handover) {
        let keepers = self.node.keepers.borrow().clone();
        let is_idle = keepers.listed.is_empty() && self.offers.handed_over.lock().is_empty();
        if self.node.catalogue.state() == CatalogueState::Loading {
            return;
        }
        let joined_at = *state.joined_at.get_or_insert_with(Instant::now);
        if is_idle {
            return;
        }
        let Ok(lessors) = self.node.store().run(read_lessors).await else { return };
        let (today, now) = (self.node.today(), self.node.now());
        let (mut returns_at, mut failures) = (BTreeMap::new(), BTreeMap::new());
        let was_covered = std::mem::take(&mut state.covered);
        state.due.clear();
        for (row, lessor) in lessors {
            let mut holders = Vec::new();
            for (holder, hit) in self.node.catalogue.leases.read().holders(lessor.id()) {
                let visit = (row, lessor.id(), holder.keeper);
                failures.extend(state.failures.remove_entry(&visit));
                if !holder.is_whole || !keepers.present.contains(&holder.keeper) || holders.contains(&holder.keeper) {
                    continue;
                }
                holders.push(holder.keeper);
                let is_paused = failures.get(&visit).is_some_and(|(_, next)| Instant::now() < *next);
                let is_informed = lessor.is_revoked || lessor.find_confirmed(&holder.keeper) == Some(lessor.last_day);
                if !is_informed && !is_paused && !state.visiting.contains(&visit) {
                    state.due.push((visit, hit.clone()));
                }
            }
            let is_offered = !self.offers.announcements.list(row).is_empty();
            if is_covered(&lessor, &holders, &keepers, today, now) {
                state.covered.insert(row);
                self.offers.handed_over.lock().insert(row);
                if is_offered {
                    self.retire_rows(row).await;
                }
            } else if self.offers.handed_over.lock().contains(&row) {
                let soon = Instant::now() + RETURN_AFTER;
                let may_be_starting = !was_covered.contains(&row) && !keepers.listed.is_empty();
                let first = if may_be_starting { soon.max(joined_at + FIRST_RETURN_AFTER) } else { soon };
                match state.returns_at.get(&row).copied().unwrap_or(first) {
                    at if Instant::now() < at => drop(returns_at.insert(row, at)),
                    _ => self.take_over_again(row).await,
                }
            }
            if today >= lessor.renewal_day && !lessor.is_revoked && !keepers.present.is_empty() {
                self.renew_when_due(state, row, lessor.last_day < today.saturating_add(URGENT_DAYS)).await;
            }
        }
        (state.returns_at, state.failures) = (returns_at, failures);
    }

    async fn record_visit(&self, state: &mut Handover, visit: Visit, visited: Result<u32, VisitError>) {
        state.visiting.remove(&visit);
        let failures = state.failures.remove(&visit).map_or(0, |(count, _)| count);
        if let Err(error) = visited {
            tracing::debug!(target: "neblo", ?error, "a keeper's copy could not be checked");
            state.failures.insert(visit, (failures.saturating_add(1), Instant::now() + VISIT_PAUSE.after(failures)));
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
        let within = if is_urgent { RENEW_WITHIN / 12 } else { RENEW_WITHIN };
        let at =
            state.renews_at.entry(row).or_insert_with(|| Instant::now() + rand::random_range(Duration::ZERO..within));
        if Instant::now() < *at {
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
        let publication = self.node.store().run(move |store| store.publication(row)).await.ok().flatten();
        if let Some(publication) = publication.filter(|it| it.state == PublicationState::Published) {
            self.offer_if_due(publication).await;
        }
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
        let (leases, me, today) = (self.node.catalogue.leases.read(), self.node.net.peer_id(), self.node.today());
        let holders =
            leases.holders(lessor.id()).filter(|(holder, _)| holder.is_whole).map(|(holder, _)| holder.keeper);
        let has_copy =
            |keeper: &PeerId| !lessor.is_revoked && *keeper != me && lessor.find_confirmed(keeper) >= Some(today);
        holders.filter(has_copy).collect::<BTreeSet<_>>().len()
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
        assert!(!is_covered(&lessor, &[one], &here(&[one]), 100, 0), "anybody can claim a copy");

        lessor.set_confirmed(&one, Some(130));
        lessor.first_copy_at = Some(0);
        assert!(is_covered(&lessor, &[one], &here(&[one]), 130, 0));
        assert!(!is_covered(&lessor, &[one], &here(&[one]), 131, 0), "its lease has ended");
        assert!(!is_covered(&lessor, &[], &here(&[one]), 100, 0), "it has dropped the copy");
        assert!(!is_covered(&lessor, &[one], &here(&[two]), 100, WAIT_FOR_KEEPERS), "it is away");
        assert!(!is_covered(&lessor, &[one], &here(&[one, two]), 100, 0), "another keeper is still fetching");
        assert!(is_covered(&lessor, &[one], &here(&[one, two]), 100, WAIT_FOR_KEEPERS));
    }
}
