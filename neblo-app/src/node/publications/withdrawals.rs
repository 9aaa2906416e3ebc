//! Withdraws rows that outlast their offers.
//!
//! A circle lists a row for a week after its publisher has left. Dropping an offer withdraws its row, but only if this run has announced
//! it, and nobody confirms that. So the node saves the keys of all rows that it ends, and watches the catalogue until they are gone.
//! It also saves a new key before it announces it, so that a crash leaves no row that nobody can withdraw.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use neblo_behaviour::internal::{CatalogueState, HandleExt};
use neblo_protocol::{
    backoff::Backoff,
    interface::{Announcement, Hit},
};

use super::executor::Scope;
use crate::{
    node::{publications::Publications, run_blocking},
    problem::NodeProblem,
    storage::store::Withdrawal,
};

/// Pauses before a withdrawal is repeated. The first lets an ordinary withdrawal arrive there.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(3), longest: Duration::from_secs(120) };
/// A withdrawal is deleted once its row has been gone for this long. A circle may have split, or a new leader may have an older list.
const GONE_FOR: Duration = Duration::from_secs(3_600);
/// Most rows withdrawn in one round, so that they do not crowd out announcements.
const AT_ONCE: usize = 128;

/// The result of one round.
enum Progress {
    /// No withdrawal is saved.
    Done,
    /// The catalogue has none of the saved rows.
    Unlisted,
    /// It has some, and a leader has taken so many withdrawals.
    Sent(usize),
}

impl Publications {
    /// Withdraws saved rows until the node stops.
    pub(super) async fn keep_withdrawing(&self) {
        let clock = self.node.clock();
        // Its leader must not see at once which rows belong to a node that has just joined.
        self.node.wait_after_start().await;
        let (mut gone_since, mut rounds) = (BTreeMap::new(), 0u32);
        let mut watcher = self.node.watcher.clone();
        loop {
            clock.sleep(PAUSE.first).await;
            let mut changes = self.node.catalogue.watch();
            let progress = self.withdraw_listed(&mut gone_since).await;
            rounds = match &progress {
                Ok(Progress::Done | Progress::Sent(AT_ONCE)) => 0,
                Ok(_) => rounds.saturating_add(1),
                Err(problem) => {
                    tracing::debug!(target: "neblo", %problem, "cannot withdraw rows yet");
                    rounds
                }
            };
            let forgets_at = gone_since.values().min().map(|since| *since + GONE_FOR);
            let next_round = async {
                clock.sleep(PAUSE.after(rounds)).await;
                match progress {
                    Ok(Progress::Done) => std::future::pending().await,
                    Ok(Progress::Unlisted) => tokio::select! {
                        biased;
                        _ = changes.changed() => {}
                        // Time in which the node is alone must not count towards `GONE_FOR`.
                        Ok(()) = watcher.changed() => {}
                        () = clock.sleep_until(forgets_at.unwrap_or(clock.now())), if forgets_at.is_some() => {}
                    },
                    Ok(Progress::Sent(_)) | Err(_) => {}
                }
            };
            tokio::select! {
                biased;
                () = self.executor.has_withdrawals.notified() => rounds = 0,
                () = next_round => {}
            }
        }
    }

    /// Withdraws rows that the catalogue still has.
    async fn withdraw_listed(&self, gone_since: &mut BTreeMap<[u8; 32], Instant>) -> Result<Progress, NodeProblem> {
        let today = self.node.today();
        let saved = self.executor.run(Scope::All, move |turn| turn.list_withdrawals(today)).await?;
        if saved.is_empty() {
            gone_since.clear();
            return Ok(Progress::Done);
        }
        // A node that is alone, or still loads, knows nothing about the circle's list.
        let is_ready = self.node.handle().clone().with_weak_anonymity(true).ready().await.is_ok();
        if !is_ready || self.node.catalogue.state() == CatalogueState::Loading {
            gone_since.clear();
            return Err(NodeProblem::failed("the node is not ready"));
        }
        let catalogue = self.node.handle().follow_rows();
        let is_whole = catalogue.state() == CatalogueState::Whole;
        let finding = run_blocking(move || {
            let mut hits = BTreeMap::<_, Vec<_>>::new();
            catalogue.list().into_iter().for_each(|hit| hits.entry(hit.key).or_default().push(hit));
            let key = |secret| Announcement { secret, payload: Vec::new(), expiry_day: 0 }.key();
            Ok(saved
                .into_iter()
                .map(|it| (it, hits.remove(&key(it.secret_key)).unwrap_or_default()))
                .collect::<Vec<_>>())
        });
        let (gone, listed): (Vec<_>, Vec<_>) = finding.await?.into_iter().partition(|(_, hits)| hits.is_empty());
        let now = self.node.clock().now();
        let since = |key| gone_since.get(&key).copied().unwrap_or(now);
        *gone_since = gone.iter().filter(|_| is_whole).map(|(it, _)| (it.secret_key, since(it.secret_key))).collect();
        let done: Vec<_> =
            gone_since.iter().filter(|(_, since)| now >= **since + GONE_FOR).map(|(key, _)| *key).collect();
        if !done.is_empty() {
            gone_since.retain(|_, since| now < *since + GONE_FOR);
            self.node.store().run(move |store| store.remove_withdrawals(&done)).await?;
        }
        if listed.is_empty() {
            return Ok(Progress::Unlisted);
        }
        let rows = listed.into_iter().flat_map(|(withdrawal, hits)| hits.into_iter().map(move |hit| (withdrawal, hit)));
        let withdrawn = join_all(rows.take(AT_ONCE).map(|(withdrawal, hit)| self.withdraw_row(withdrawal, hit))).await;
        Ok(Progress::Sent(withdrawn.into_iter().filter(|is_sent| *is_sent).count()))
    }

    async fn withdraw_row(&self, Withdrawal { secret_key, allow_weak, .. }: Withdrawal, hit: Hit) -> bool {
        let announcement =
            Announcement { secret: secret_key, payload: hit.payload.into_inner(), expiry_day: hit.expiry_day };
        self.executor.withdraw_listed(announcement, allow_weak).await
    }
}
