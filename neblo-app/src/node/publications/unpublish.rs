//! Ends a publication, and says what keepers still serve of it.

use std::collections::BTreeSet;

use super::{lessor::Lessor, versions::explain_unpublished};
use crate::{
    formats::{
        codes::link::Target,
        metadata::{Metadata, lease::LeaseId},
    },
    model::{KeptCause, StillKept, UnpublishOptions, UnpublishResult, Unpublished},
    node::publications::Publications,
    problem::{NextStep, NodeProblem},
    storage::{
        content::Root,
        store::{Publication, Store},
    },
};

impl Publications {
    /// Unpublishes content under all names that match the target.
    pub(crate) async fn unpublish(&self, request: UnpublishOptions) -> Result<UnpublishResult, NodeProblem> {
        let target = self.node.parse_target(&request.target)?;
        let root = *target.root();
        let read = move |store: &Store| {
            Ok(store.publications_of(&root)?.into_iter().map(|it| (Lessor::read(store, it.row), it)).collect())
        };
        let same: Vec<(Option<Lessor>, Publication)> = self.node.store().run(read).await?;
        let own = same.iter().filter_map(|(lessor, _)| Some(lessor.as_ref()?.key)).collect();
        let chosen = choose_matching(same, &target);
        if chosen.is_empty() {
            return Err(explain_unpublished());
        }
        let is_for_later = |(lessor, _): &(Option<Lessor>, _)| lessor.as_ref().is_some_and(|it| it.later.is_some());
        match request.later {
            None if chosen.iter().any(is_for_later) => {
                let message = "it was published for later; if it goes at once, everybody sees who is online now";
                return Err(NodeProblem::usage(message).next(NextStep::ChooseWhen));
            }
            Some(true) if !chosen.iter().all(is_for_later) => {
                return Err(NodeProblem::usage("only what was published for later can go with a batch"));
            }
            Some(true) => return self.unpublish_later(chosen).await,
            _ => self.end_waiting_for_batches(chosen.iter().map(|(_, it)| it.clone()).collect()).await?,
        }
        let unpublished = self.describe_publications(chosen.iter().map(|(_, it)| it.clone()).collect()).await;
        // The catalogue may lose the copies meanwhile.
        let last_days: Vec<_> = chosen.iter().map(|(lessor, _)| self.find_last_kept_day(lessor.as_ref()?)).collect();
        for (_, Publication { row, .. }) in &chosen {
            self.forget(*row).await?;
        }
        let undelivered = self.node.wait_until_revoked().await;
        let describe_own = |((lessor, publication), last_day): ((Option<Lessor>, Publication), Option<u32>)| {
            let lessor = lessor?;
            lessor.list_versions().iter().find(|it| undelivered.contains(&lessor.find_id(it.serial)))?;
            Some(StillKept { name: publication.metadata.name, last_day: last_day?, cause: KeptCause::NotTold })
        };
        let mut still_kept: Vec<_> = chosen.into_iter().zip(last_days).filter_map(describe_own).collect();
        still_kept.extend(self.find_other_copy(&root, &own));
        Ok(UnpublishResult { unpublished: Unpublished { unpublished }, still_kept })
    }

    /// Ends publications here at once, and at their keepers with the next batch.
    async fn unpublish_later(
        &self,
        chosen: Vec<(Option<Lessor>, Publication)>,
    ) -> Result<UnpublishResult, NodeProblem> {
        let unpublished = self.describe_publications(chosen.iter().map(|(_, it)| it.clone()).collect()).await;
        for (_, Publication { row, .. }) in &chosen {
            self.forget(*row).await?;
        }
        let is_held = self.node.wait_until_revoked_later().await;
        let batch_day = u32::try_from(self.node.find_next_batch() / 86_400).unwrap_or(u32::MAX);
        let describe = |(lessor, publication): (Option<Lessor>, Publication)| {
            let last_day = self.find_last_kept_day(&lessor?)?;
            let (last_day, cause) =
                if is_held { (batch_day, KeptCause::NextBatch) } else { (last_day, KeptCause::NotTold) };
            Some(StillKept { name: publication.metadata.name, last_day, cause })
        };
        let still_kept = chosen.into_iter().filter_map(describe).collect();
        Ok(UnpublishResult { unpublished: Unpublished { unpublished }, still_kept })
    }

    /// Lets the revocations of these publications and of their previews go out at once.
    async fn end_waiting_for_batches(&self, mut all: Vec<Publication>) -> Result<(), NodeProblem> {
        let previews: Vec<_> = all.iter().map(|it| self.contents.copies.locate_previews(&it.metadata.root)).collect();
        let change = move |store: &Store| {
            for path in previews {
                all.extend(store.publications_at(&path)?);
            }
            all.retain(|it| Lessor::read(store, it.row).is_some_and(|lessor| lessor.later.is_some()));
            all.iter().try_for_each(|it| Lessor::change(store, it.row, |lessor| lessor.later = None))
        };
        Ok(self.node.store().run(change).await?)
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

    /// Finds a copy of some content under a lease that this node cannot revoke.
    fn find_other_copy(&self, root: &Root, own: &BTreeSet<[u8; 32]>) -> Option<StillKept> {
        let leases = self.node.catalogue.leases.read();
        let copies = leases.iter().filter(|row| row.root == *root && row.holder.is_some());
        let served =
            copies.filter(|row| !own.contains(&row.lease.id.key) && leases.find_revocation(row.lease.id).is_none());
        let hit = &served.max_by_key(|row| row.hit.expiry_day)?.hit;
        let name = Metadata::decode(&hit.payload).ok()?.name;
        Some(StillKept { name, last_day: hit.expiry_day, cause: KeptCause::OtherPublisher })
    }
}

/// Selects among the publications of one content. If the name in the link is published, only that one is selected.
fn choose_matching<T>(mut same: Vec<(T, Publication)>, target: &Target) -> Vec<(T, Publication)> {
    if let Target::Link(link) = target
        && same.iter().any(|(_, it)| it.metadata.name == link.name)
    {
        same.retain(|(_, it)| it.metadata.name == link.name);
    }
    same
}
