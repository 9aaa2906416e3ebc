//! Lists the publications, with changes of their sources that the next check will record.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use neblo_behaviour::swarm::OfferState;
use tokio::sync::mpsc;

use super::{lessor::Lessor, versions::Version};
use crate::{
    formats::codes::{
        follow::FollowLink,
        link::{Kind, to_short},
    },
    model::{self, ListedPublication},
    node::{
        mount::{Drive, is_empty_folder},
        publications::Publications,
    },
    problem::NodeProblem,
    storage::store::{Publication, PublicationRow, PublicationState, Store},
    tasks,
};

/// The list does not wait longer than this for the next answer of a drive. The command says nothing for two
/// seconds.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);
/// The note while changes from the node's absence wait.
const VERSION_WAITS: &str = "its changes appear at a random time within two hours, which hides that they are yours; publishing it again ends the wait";
/// Drives that are looked at together.
const AT_ONCE: usize = 16;

/// A look at the source of a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// It seems to be unchanged.
    Same,
    Changed,
    Missing,
    /// The drive did not answer in time, for this reason.
    Unknown(String),
}

impl Look {
    /// Looks at a source, without reading it. Blocks on the disk.
    fn at(publication: &Publication, store: &Store) -> Self {
        let (path, metadata) = (&publication.path, &publication.metadata);
        let lacks_drive = || {
            let version = Version::read(store, publication.clone());
            version.original.is_none() && version.compare_drive() == Drive::Missing
        };
        match path.metadata() {
            Err(_) => Self::Missing,
            // Other files may lie in the bare mount point.
            Ok(_) if publication.state == PublicationState::SourceLost && lacks_drive() => Self::Missing,
            // The drive of this folder was removed.
            Ok(found) if found.is_dir() && metadata.size > 0 && is_empty_folder(path) => Self::Missing,
            Ok(found) if found.is_file() && found.len() != metadata.len => Self::Changed,
            _ => Self::Same,
        }
    }
}

impl Publications {
    /// Lists the publications.
    pub(crate) async fn list_publications(&self) -> Result<Vec<ListedPublication>, NodeProblem> {
        let read = |store: &Store| Ok(store.publications()?.into_iter().map(|it| Version::read(store, it)).collect());
        let all: Vec<Version> = self.node.store().run(read).await?;
        let (previews, all): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| it.publication.metadata.find_previewed().is_some());
        let ask = self.node.read_keeper_answers();
        let is_settled = |it: &Lessor| match it.later {
            Some(_) => it.find_confirmed_day().is_some(),
            None => self.count_copies(it) > 0 || ask(it.id()) == Some(model::KeeperAnswer::Declined),
        };
        let problems = self.offers.deposits.problems.lock().clone();
        let is_kept =
            |it: &&Version| it.lessor.as_ref().is_none_or(is_settled) || problems.contains_key(&it.publication.row);
        let mut settled: BTreeSet<_> =
            previews.iter().filter(is_kept).filter_map(|it| it.publication.metadata.find_previewed()).collect();
        settled.extend(self.offers.previews.failed.lock().iter());
        let described = self.describe_publications(all.iter().map(|it| it.publication.clone()).collect()).await;
        let list = |(publication, version): (model::Publication, Version)| {
            let Version { publication: saved, upkeep, lessor, original, .. } = version;
            let has_user_files = original.is_some() || !self.contents.copies.contains(&saved.path);
            ListedPublication {
                unlisted: saved.metadata.is_unlisted(),
                share_link: match upkeep.signer {
                    Some(signer) => {
                        FollowLink { network: self.node.config().network.clone(), key: signer.key() }.to_string()
                    }
                    None => to_short(&publication.link),
                },
                drive_silent: publication.reason == Some(self.explain_silence(&saved.path)),
                undecided: !upkeep.follow && !upkeep.declined && has_user_files,
                is_cleaned: original.is_some() || upkeep.is_cleaned,
                keeps_time: upkeep.keeps_time,
                left_out: upkeep.refused,
                original: original.map(|path| path.display().to_string()),
                note: problems.get(&saved.row).cloned().or(self.find_note(saved.row, upkeep.follow)).or(upkeep.note),
                later: upkeep.is_later,
                appears_at: lessor.as_ref().and_then(|lessor| self.find_pending_batch(lessor)),
                kept_until: lessor
                    .as_ref()
                    .filter(|it| self.may_be_kept(it))
                    .and_then(|it| self.find_last_kept_day(it)),
                is_dropped: !has_user_files,
                awaits_previews: upkeep.has_previews
                    && publication.reason.is_none()
                    && !settled.contains(&saved.metadata.root),
                publication,
                follow: upkeep.follow,
                keeper_answer: lessor.as_ref().and_then(|lessor| ask(lessor.id())),
                copies: lessor.map(|lessor| self.count_copies(&lessor)),
            }
        };
        Ok(described.into_iter().zip(all).map(list).collect())
    }

    /// Names the publications that nobody can fetch while this node is off.
    pub(crate) async fn list_only_here(&self) -> Result<Vec<String>, NodeProblem> {
        let read =
            |store: &Store| Ok(store.publications()?.into_iter().map(|it| (Lessor::read(store, it.row), it)).collect());
        let mut all: Vec<(Option<Lessor>, Publication)> = self.node.store().run(read).await?;
        all.retain(|(lessor, it)| {
            it.state == PublicationState::Published
                && it.metadata.find_previewed().is_none()
                && lessor.as_ref().is_none_or(|lessor| self.count_copies(lessor) == 0)
        });
        Ok(all.into_iter().map(|(_, it)| it.metadata.name).collect())
    }

    /// Describes publications. It looks at their sources, but does not wait for a drive that does not answer.
    pub(super) async fn describe_publications(&self, all: Vec<Publication>) -> Vec<model::Publication> {
        let mut drives = BTreeMap::<_, (_, Vec<_>)>::new();
        for (place, publication) in all.iter().enumerate() {
            let disk = self.node.disks.find(&publication.path);
            drives.entry(disk.path().to_owned()).or_insert_with(|| (disk, Vec::new())).1.push(place);
        }
        // All looks fit, so no drive waits for another.
        let (sender, mut looks) = mpsc::channel(all.len().max(1));
        let all = Arc::new(all);
        let (looked_at, store) = (all.clone(), self.node.store().clone());
        // Goes on after this method has returned, and finds out which drives do not answer.
        tasks::spawn(stream::iter(drives.into_values()).for_each_concurrent(AT_ONCE, move |(disk, places)| {
            let (all, sender, store) = (looked_at.clone(), sender.clone(), store.clone());
            async move {
                let look = move || {
                    let publications = places.into_iter().filter_map(|place| Some((place, all.get(place)?)));
                    // Fails if the list is complete without it.
                    publications
                        .map(|(place, it)| sender.try_send((place, Look::at(it, &store))))
                        .all(|sent| sent.is_ok())
                };
                let _silent = disk.run(look).await;
            }
        }));
        let mut found = BTreeMap::new();
        while let Ok(Some((place, look))) = self.node.clock().timeout(ANSWER_WITHIN, looks.recv()).await {
            found.insert(place, look);
        }
        let describe = |(place, publication): (usize, &Publication)| {
            let look = found.remove(&place).unwrap_or_else(|| Look::Unknown(self.explain_silence(&publication.path)));
            self.describe_publication(publication, &look)
        };
        all.iter().enumerate().map(describe).collect()
    }

    /// Returns whether keepers serve a publication or an earlier version. A node that is cut off knows only that they did.
    fn may_be_kept(&self, lessor: &Lessor) -> bool {
        let has_row = self.node.catalogue.leases.read().holders(lessor.id()).next().is_some();
        !lessor.is_revoked && (has_row || !lessor.predecessors.is_empty() || self.node.is_cut_off())
    }

    /// Says why a source has no new version.
    fn find_note(&self, row: PublicationRow, is_followed: bool) -> Option<String> {
        if let Some(path) = self.offers.moved.get(row) {
            return Some(format!(
                "it has moved to {}; keepers serve their copies until you stop sharing it",
                path.display()
            ));
        }
        let is_waiting = is_followed && self.offers.holds.has_waiting_changes(row);
        is_waiting.then(|| VERSION_WAITS.to_owned()).or_else(|| self.offers.obstacles.lock().get(&row).cloned())
    }

    fn explain_silence(&self, path: &Path) -> String {
        format!("the drive at {} does not answer", self.node.disks.find(path).path().display())
    }

    pub(super) fn describe_publication(&self, publication: &Publication, look: &Look) -> model::Publication {
        let metadata = &publication.metadata;
        let offered = self.offers.announcements.state(publication.row) == OfferState::Held
            || self.offers.is_left_to_keepers(publication.row);
        let is_lost = publication.state == PublicationState::SourceLost;
        let silence = if let Look::Unknown(reason) = look { Some(reason.clone()) } else { None };
        model::Publication {
            link: metadata.link(&self.node.config().network).to_string(),
            root: hex::encode(metadata.root),
            name: metadata.name.clone(),
            size: metadata.size,
            collection: metadata.kind == Kind::Collection,
            path: publication.path.display().to_string(),
            state: match look {
                Look::Missing => model::PublicationState::Missing,
                Look::Unknown(_) if is_lost => model::PublicationState::Missing,
                Look::Changed => model::PublicationState::Changed,
                _ if is_lost => model::PublicationState::Changed,
                _ if offered => model::PublicationState::Offered,
                _ => model::PublicationState::Announcing,
            },
            reason: silence.or_else(|| self.offers.explain(publication.row)),
            expiry_day: publication.expiry_day,
        }
    }
}
