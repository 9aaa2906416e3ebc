//! Ends a publication, and says what keepers still serve of it.

use std::collections::BTreeSet;

use super::{
    executor::Scope,
    ledger::{Ending, Event, Lessor, Version},
    table::Key,
    versions::explain_unpublished,
};
use crate::{
    formats::{
        codes::link::Target,
        metadata::{Metadata, lease::LeaseId},
    },
    model::{KeptCause, StillKept, UnpublishRequest, Unpublished},
    node::{publications::Publications, run_blocking},
    problem::{Code, NextStep, NodeProblem},
    storage::{content::Root, store::PublicationRow},
};

impl Publications {
    /// Unpublishes content under all names that match the target.
    pub(crate) async fn unpublish(&self, request: UnpublishRequest) -> Result<Unpublished, NodeProblem> {
        let target = self.node.parse_target(&request.target)?;
        let root = *target.root();
        let _permit = self.permits.unpublishing.begin().await;
        let keys = Key::list_for_content(root);
        let own =
            BTreeSet::from_iter(self.executor.select_by(&keys, |it| Some(it.record.version.lessor.as_ref()?.key)));
        let chosen = self.list_meant(&target);
        if chosen.is_empty() {
            return if request.later == Some(false) {
                self.hasten_revocations(root).await
            } else {
                Err(explain_unpublished())
            };
        }
        let is_for_later = |it: &Version| it.lessor.as_ref().is_some_and(|it| it.later.is_some());
        match request.later {
            None if chosen.iter().any(is_for_later) => {
                let message = "it was published for later; if it goes at once, everybody sees who is online now";
                return Err(NodeProblem::usage(message).next(NextStep::ChooseWhen));
            }
            Some(true) if !chosen.iter().all(is_for_later) => {
                return Err(NodeProblem::usage("only what was published for later can go with a batch"));
            }
            Some(true) => {
                let lacks_consent = chosen.iter().any(|it| !self.node.has_command_consent(it.publication.allow_weak));
                if lacks_consent && !self.node.is_cut_off() && self.node.is_weak().await {
                    let message = "cannot take it back with the batch: with fewer than 4 here, the others could tell that it is yours";
                    return Err(NodeProblem::new(Code::Unreachable, message).next(NextStep::UnpublishNow));
                }
            }
            _ => {
                for version in [chosen.clone(), self.list_previews(root)].concat().into_iter().filter(is_for_later) {
                    self.executor.report(version.publication.row, Event::BatchDeclined).await;
                }
            }
        }
        let unpublished = self.describe_publications(chosen.clone()).await;
        let lost = chosen.iter().find(|it| it.is_unreadable && it.lessor.is_none()).map(|it| it.name().to_owned());
        self.permits.unpublishing.gather(self.node.clock()).await?;
        let mut kept = Vec::new();
        for Version { publication, lessor, .. } in chosen {
            // The catalogue may lose the copies meanwhile.
            kept.extend(lessor.and_then(|it| Some((publication.metadata.name, self.find_last_kept_day(&it)?, it.key))));
            self.forget(publication.row, Ending::Unpublished).await?;
        }
        let (mut batch_day, mut other) = (None, None);
        if request.later != Some(true) {
            let undelivered = self.node.wait_until_revoked().await;
            kept.retain(|(.., key)| undelivered.iter().any(|id| id.key == *key));
            other = self.node.find_irrevocable_copy(&root, &own, lost);
        } else {
            self.node.wait_for_confirmations(|key| own.contains(&key)).await;
            if own.iter().all(|key| self.node.explain_delay(*key).is_none()) {
                batch_day = u32::try_from(self.node.find_next_batch() / 86_400).ok();
            }
        }
        let cause = if batch_day.is_some() { KeptCause::NextBatch } else { KeptCause::NotTold };
        let kept = kept.into_iter().map(|(name, day, key)| StillKept {
            name,
            last_day: batch_day.unwrap_or(day),
            cause,
            reason: self.node.explain_delay(key),
        });
        Ok(Unpublished { unpublished, still_kept: kept.chain(other).collect() })
    }

    /// Lists the publications of a content. If the name in a link is published, only that one is meant.
    pub(super) fn list_meant(&self, target: &Target) -> Vec<Version> {
        if let Target::Link(link) = target {
            let is_meant = |it: &Version| it.publication.metadata.root == link.root && it.name() == link.name;
            let named = self.find_versions(&[Key::for_name(&link.name)], is_meant);
            if !named.is_empty() {
                return named;
            }
        }
        self.find_versions(&Key::list_for_content(*target.root()), |_| true)
    }

    /// Sends the revocations of a listed copy at once, which an earlier call has left to a batch.
    async fn hasten_revocations(&self, root: Root) -> Result<Unpublished, NodeProblem> {
        let node = self.node.clone();
        let revoking = run_blocking(move || {
            let listed: Vec<_> = node.catalogue.leases.read().iter().filter(|row| row.root == root).cloned().collect();
            let rows = node.list_batch_revocations(BTreeSet::from_iter(listed.iter().map(|row| row.lease.id.key)));
            let own = listed.into_iter().find(|row| rows.iter().any(|it| it.id == row.lease.id));
            node.revoke(rows, true)?;
            own.and_then(|row| Some((Metadata::decode(&row.hit.payload).ok()?, row))).ok_or_else(explain_unpublished)
        });
        let (metadata, row) = revoking.await?;
        let is_kept = self.node.wait_until_revoked().await.contains(&row.lease.id);
        let reason = self.node.explain_delay(row.lease.id.key);
        let kept =
            StillKept { name: metadata.name.clone(), last_day: row.hit.expiry_day, cause: KeptCause::NotTold, reason };
        let still_kept = Vec::from_iter(is_kept.then_some(kept));
        let publication = self.describe_row(&metadata, row.hit.expiry_day);
        Ok(Unpublished { unpublished: vec![publication], still_kept })
    }

    /// Ends a publication with its previews.
    pub(super) async fn forget(&self, row: PublicationRow, ending: Ending) -> Result<(), NodeProblem> {
        let Some(root) = self.remove_publication(row, Some(ending)).await? else { return Ok(()) };
        self.remove_previews(root).await
    }

    /// Ends a publication, and deletes the files that only it needed. Returns its root.
    pub(super) async fn remove_publication(
        &self,
        row: PublicationRow,
        ending: Option<Ending>,
    ) -> Result<Option<Root>, NodeProblem> {
        let contents = self.contents.clone();
        let removing = self.executor.run(Scope::Row(row), move |turn| {
            let store = turn.node().store();
            let (publication, roots) = (store.publication(row)?, store.roots_of(row)?);
            turn.remove(row, ending)?;
            Ok(publication.inspect(|it| contents.release(it, roots)).map(|it| it.metadata.root))
        });
        let root = removing.await?;
        self.contents.remove_released().await;
        Ok(root)
    }

    /// Returns the last day on which a keeper serves a publication unless it is renewed or revoked. `None` if none has a copy.
    pub(super) fn find_last_kept_day(&self, lessor: &Lessor) -> Option<u32> {
        let leases = self.node.catalogue.leases.read();
        let find_listed = |id: LeaseId| leases.holders(id).map(|(_, hit)| hit.expiry_day).max();
        let earlier =
            lessor.predecessors.iter().map(|it| find_listed(lessor.find_id(it.serial)).max(Some(it.last_day)));
        // A keeper's row shows a renewal some days late.
        earlier.chain([find_listed(lessor.id()), lessor.find_confirmed_day()]).max().flatten()
    }
}
