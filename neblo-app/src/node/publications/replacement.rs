//! Takes back the versions that a new one replaces, and passes their leases on.

use std::collections::BTreeSet;

use tokio::sync::mpsc;

use super::{
    describing::warn,
    executor::{Scope, Turn},
    ledger::{Choices, Ending, Event, Version},
    versions::Versions,
};
use crate::{
    formats::codes::link::Kind,
    model::{self, PublishEvent},
    node::publications::Publications,
    problem::NodeProblem,
    storage::store::PublicationRow,
};

impl Version {
    fn may_pass_lease_to(&self, next: &Self) -> bool {
        [self, next].iter().all(|it| it.publication.metadata.kind == Kind::Collection) && self.may_stand_in_for(next)
    }
}

impl Publications {
    /// Waits until keepers know that a version for later is replaced, because its user may close the computer next. Warns otherwise.
    pub(super) async fn confirm_replacement(&self, now: &Version, events: &mpsc::Sender<PublishEvent>) {
        let Some(key) = now.lessor.as_ref().filter(|lessor| lessor.later.is_some()).map(|lessor| lessor.key) else {
            return;
        };
        self.node.wait_for_confirmations(|other| other == key).await;
        let describe = |reason| model::Unconfirmed { name: format!("the earlier version of {}", now.name()), reason };
        warn(events, model::describe_unconfirmed(self.node.explain_delay(key).map(describe).as_slice())).await;
    }

    /// Takes back the versions that `now` replaces. If it hides its dates or forbids copies, the remaining ones do too.
    pub(super) async fn take_back(
        &self,
        earlier: &Versions,
        now: &Version,
        again: bool,
        events: &mpsc::Sender<PublishEvent>,
    ) -> Result<(), NodeProblem> {
        for (before, warning) in earlier.list_replaced(now, again) {
            if before.may_pass_lease_to(now) {
                let (publications, versions) = (self.clone(), (before.clone(), now.clone()));
                let pass = move |turn: &Turn<'_>| publications.pass_lease_on(turn, &versions.0, &versions.1);
                for row in self.executor.run(Scope::All, pass).await? {
                    self.remove_publication(row, None).await?;
                }
            }
            self.forget(before.publication.row, choose_ending(before, now)).await?;
            warn(events, warning).await;
        }
        let rows = Vec::from_iter(earlier.iter().map(|it| it.publication.row));
        for row in rows.into_iter().filter(|row| *row != now.publication.row) {
            let Choices { no_dates, no_copies, .. } = now.choices;
            self.executor.apply(row, Event::Restricted { no_dates, no_copies }).await?;
        }
        Ok(())
    }

    /// Passes the lease of an earlier version of a folder on to the new one. Returns the publications that then end without a revocation.
    fn pass_lease_on(
        &self,
        turn: &Turn<'_>,
        before: &Version,
        now: &Version,
    ) -> Result<Vec<PublicationRow>, NodeProblem> {
        let (store, earlier) = (self.node.store(), &before.publication);
        let remaining = store.roots_of(now.publication.row)?;
        let files = store.entries(earlier.row)?.into_iter().map(|file| file.root);
        let withdrawn: BTreeSet<_> = files.filter(|root| !remaining.contains(root)).collect();
        let (has_all, mut rows) = (withdrawn.is_empty(), vec![earlier.row]);
        let mut served = turn.apply(earlier.row, Event::Superseded(withdrawn))?;
        if has_all && !served.is_empty() {
            for previews in self.list_previews(earlier.metadata.root) {
                let kept = previews
                    .lessor
                    .as_ref()
                    .filter(|it| previews.has_key_of(now) && it.is_kept(&self.node.catalogue.leases.read()));
                rows.extend(kept.map(|_| previews.publication.row));
                served.extend(kept.map(|it| it.as_predecessor(true)));
            }
        }
        turn.apply(now.publication.row, Event::Inherited(served)).map(|_| rows)
    }
}

/// Keepers reuse the files of a version whose successor has the same key.
pub(super) fn choose_ending(before: &Version, now: &Version) -> Ending {
    if before.has_key_of(now) { Ending::Replaced } else { Ending::Unpublished }
}
