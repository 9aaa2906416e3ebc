//! Lists the publications, with changes of their sources that the next check will record.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use neblo_behaviour::internal::OfferState;
use tokio::sync::mpsc;

use super::{
    ledger::{Lessor, UNREADABLE, Version},
    table::{Key, Slot},
};
use crate::{
    formats::codes::{
        follow::FollowLink,
        link::{Kind, to_short},
    },
    formats::metadata::Metadata,
    model::{self, ListedPublication, PublicationFilter, Revealing},
    node::{failure, publications::Publications},
    problem::NodeProblem,
    storage::{
        mount::{Drive, is_empty_folder},
        store::{Publication, PublicationState},
    },
    tasks,
};

/// The list does not wait longer than this for the next answer of a drive. The command says nothing for two
/// seconds.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);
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
    fn at(version @ Version { publication, .. }: &Version) -> Self {
        let (path, metadata) = (&publication.path, &publication.metadata);
        let lacks_drive = || version.original.is_none() && version.compare_drive() == Drive::Missing;
        match path.metadata() {
            Err(_) => Self::Missing,
            // Other files may lie in the bare mount point.
            Ok(_) if publication.state == PublicationState::SourceLost && lacks_drive() => Self::Missing,
            // The drive of this folder was removed.
            Ok(found) if found.is_dir() && metadata.size > 0 && is_empty_folder(path) => Self::Missing,
            Ok(found) if found.is_file() && found.len() != publication.fingerprint.len => Self::Changed,
            _ => Self::Same,
        }
    }
}

/// Adds what cleaning has done to a version.
pub(super) fn add_cleaning(described: model::Publication, version: &Version) -> model::Publication {
    model::Publication {
        is_cleaned: version.has_cleaned_files(),
        left_out: version.choices.refused.clone(),
        ..described
    }
}

/// Writes one sentence for each reason. It names the first publication that has it, and counts the others.
fn describe_by_reason(all: Vec<(&str, String)>) -> Vec<String> {
    let mut by_reason = BTreeMap::new();
    for (reason, name) in all {
        by_reason.entry(reason).and_modify(|(_, more)| *more += 1).or_insert((name, 0_usize));
    }
    let describe = |(reason, (name, more))| match more {
        0 => format!("{name}: {reason}"),
        _ => format!("{name}, like {more} more: {reason}"),
    };
    by_reason.into_iter().map(describe).collect()
}

/// Puts the oldest first, and leaves each one in once.
fn sort_by_age(versions: &mut Vec<Version>) {
    versions.sort_by_key(|it| (it.publication.created, it.publication.row));
    versions.dedup_by_key(|it| it.publication.row);
}

impl Publications {
    /// Lists some saved versions, the oldest first.
    pub(super) fn list_versions(&self, is_meant: impl Fn(&Version) -> bool) -> Vec<Version> {
        let mut all = self.executor.select(|slot| is_meant(&slot.record.version).then(|| slot.record.version.clone()));
        sort_by_age(&mut all);
        all
    }

    /// Does the same for those with any of these keys, and reads no others.
    pub(super) fn find_versions(&self, keys: &[Key], is_meant: impl Fn(&Version) -> bool) -> Vec<Version> {
        let read = |slot: &Slot| is_meant(&slot.record.version).then(|| slot.record.version.clone());
        let mut found = self.executor.select_by(keys, read);
        sort_by_age(&mut found);
        found
    }

    pub(crate) async fn list_publications(&self) -> Result<Vec<ListedPublication>, NodeProblem> {
        self.read_records().await?;
        Ok(self.describe_listed(self.list_versions(|_| true)).await)
    }

    /// Lists some publications. It looks at the sources of no others.
    pub(crate) async fn find_publications(
        &self,
        filter: PublicationFilter,
    ) -> Result<Vec<ListedPublication>, NodeProblem> {
        let mut keys = Vec::from_iter(filter.name.as_deref().map(Key::for_name));
        if let Some(path) = filter.path {
            keys.extend([Key::Source(path.into()), Key::UnresolvedSource]);
        }
        let mut found = Vec::new();
        if let Some(link) = filter.link {
            match FollowLink::find(&link)? {
                Some(followed) => keys.push(Key::Signer(followed.key)),
                None => found = self.list_meant(&self.node.parse_target(&link)?),
            }
        }
        found.extend(self.find_versions(&keys, |_| true));
        if filter.changed {
            let read = |slot: &Slot| slot.record.has_noticed_change().then(|| slot.record.version.clone());
            found.extend(self.executor.select(read));
        }
        sort_by_age(&mut found);
        Ok(self.describe_listed(found).await)
    }

    /// Describes versions for a list, which shows no previews.
    async fn describe_listed(&self, mut all: Vec<Version>) -> Vec<ListedPublication> {
        all.retain(|it| it.publication.metadata.find_previewed().is_none());
        let ask = self.node.read_keeper_answers();
        let is_settled = |it: &Lessor| match it.later {
            Some(_) => it.find_confirmed_day().is_some(),
            None => self.count_copies(it) > 0 || ask(it.id()) == Some(model::KeeperAnswer::Declined),
        };
        let has_failed = |row| self.executor.inspect(row, |slot| slot.record.deposit_problem.is_some()) == Some(true);
        let is_kept = |it: &Version| it.lessor.as_ref().is_none_or(is_settled) || has_failed(it.publication.row);
        let has_settled_previews = |root| {
            let failures = self.executor.select_by(&[Key::Folder(root)], |it| Some(it.record.have_previews_failed));
            failures.contains(&true) || self.list_previews(root).iter().any(is_kept)
        };
        let described = self.describe_publications(all.clone()).await;
        let list = |(publication, version): (model::Publication, Version)| {
            let publication = add_cleaning(publication, &version);
            let has_user_files = !self.is_dropped(&version);
            let Version { publication: saved, choices, lessor, original, is_unreadable, .. } = version;
            let follow_link = choices.signer.as_ref().map(|signer| {
                let network = self.node.config().network.clone();
                FollowLink { network, key: signer.key(), is_unlisted: saved.metadata.is_unlisted() }.to_string()
            });
            let lasting_link = follow_link.clone().filter(|_| choices.follow || !has_user_files);
            ListedPublication {
                unlisted: saved.metadata.is_unlisted(),
                share_link: lasting_link.unwrap_or_else(|| to_short(&publication.link)),
                follow_link,
                has_new_files: self.executor.inspect(saved.row, |slot| slot.record.has_new_files) == Some(true),
                drive_silent: publication.reason == Some(self.explain_silence(&saved.path))
                    || self.overdue.contains(saved.row),
                undecided: !choices.follow && !choices.declined && has_user_files && !is_unreadable,
                reveals: choices.revealing.as_deref().and_then(Revealing::describe),
                tells_dates: !choices.no_dates,
                keeps_time: choices.keeps_time,
                original: original.map(|path| path.display().to_string()),
                note: self.executor.inspect(saved.row, |slot| slot.record.find_note()).flatten().or(choices.note),
                later: choices.is_later,
                appears_at: lessor.as_ref().and_then(|lessor| self.find_pending_batch(lessor)),
                kept_until: lessor
                    .as_ref()
                    .filter(|it| self.may_be_kept(it))
                    .and_then(|it| self.find_last_kept_day(it)),
                is_dropped: !has_user_files,
                awaits_previews: choices.has_previews
                    && publication.reason.is_none()
                    && !has_settled_previews(saved.metadata.root),
                publication,
                follow: choices.follow,
                keeper_answer: lessor.as_ref().and_then(|lessor| ask(lessor.id())),
                copies: lessor.map(|lessor| self.count_copies(&lessor)),
            }
        };
        described.into_iter().zip(all).map(list).collect()
    }

    /// Names the publications that nobody can fetch while this node is off.
    pub(crate) async fn list_only_here(&self) -> Result<Vec<String>, NodeProblem> {
        Ok(self.executor.select(|Slot { record, .. }| {
            let Version { publication: Publication { state, metadata, .. }, lessor, .. } = &record.version;
            let is_shared = *state == PublicationState::Published && metadata.find_previewed().is_none();
            (is_shared && lessor.as_ref().is_none_or(|it| self.count_copies(it) == 0)).then(|| metadata.name.clone())
        }))
    }

    /// Counts the files and folders on offer, and those of them that a leader or keeper holds.
    pub(in crate::node) fn count_publications(&self) -> (usize, usize) {
        let table = self.executor.lock_refreshed();
        let (mut offered, mut held) = (table.count_listed(), table.count_listed());
        for slot in table.iter_unsettled().filter(|slot| !slot.is_previews() && !slot.record.is_kept()) {
            let state = slot.state();
            held -= usize::from(state != OfferState::Held);
            offered -= usize::from(slot.offers.is_empty() || matches!(state, OfferState::Failed(_)));
        }
        (offered, held)
    }

    /// Lists each reason for which publications wait on purpose, with one of their names.
    pub(in crate::node) fn list_waits(&self) -> Vec<String> {
        let waiting = self.executor.select_unsettled(|Slot { record, offers, .. }| {
            let Publication { state, metadata, .. } = &record.version.publication;
            let is_awaited = *state == PublicationState::Published
                && offers.is_empty()
                && !record.version.choices.is_later
                && metadata.find_previewed().is_none();
            let reason = record.explain_wait().filter(|_| is_awaited).or(record.explain_waiting_edits())?;
            Some((reason, metadata.name.clone()))
        });
        describe_by_reason(waiting)
    }

    /// Lists each reason for which the node cannot tell whether its user has deleted a source, with one of their names.
    pub(in crate::node) fn list_doubts(&self) -> Vec<String> {
        describe_by_reason(
            self.executor.select_unsettled(|Slot { record, .. }| {
                Some((record.explain_doubt()?, record.version.name().to_owned()))
            }),
        )
    }

    pub(in crate::node) fn describe_unknown_copies(&self) -> Option<model::UnknownCopies> {
        self.contents.copies.describe_unknown()
    }

    pub(in crate::node) fn count_unreadable(&self) -> usize {
        self.executor.select_unsettled(|slot| slot.record.version.is_unreadable.then_some(())).len()
    }

    /// Counts the other computers that have a checked copy.
    fn count_copies(&self, lessor: &Lessor) -> usize {
        let (is_hidden, me) = (self.find_pending_batch(lessor).is_some(), self.node.net.peer_id());
        let leases = self.node.catalogue.leases.read();
        let holders = leases.holders(lessor.id()).filter(|(it, _)| it.is_whole).map(|(holder, _)| holder.keeper);
        let checked: BTreeSet<_> = holders.filter(|it| *it != me && lessor.find_confirmed(it).is_some()).collect();
        if lessor.is_revoked { 0 } else { checked.len().max(is_hidden.into()) }
    }

    /// Returns when a version appears that a keeper holds. If that keeper has missed the batch, it is the next one.
    fn find_pending_batch(&self, lessor: &Lessor) -> Option<u64> {
        let is_listed = self.node.catalogue.leases.read().holders(lessor.id()).next().is_some();
        lessor.later?.batch.filter(|_| !is_listed).map(|batch| batch.max(self.node.find_next_batch()))
    }

    /// Describes publications. It looks at their sources, but does not wait for a drive that does not answer.
    pub(super) async fn describe_publications(&self, all: Vec<Version>) -> Vec<model::Publication> {
        let mut drives = BTreeMap::<_, (_, Vec<_>)>::new();
        for (place, Version { publication, .. }) in all.iter().enumerate() {
            let disk = self.node.disks.find(&publication.path);
            drives.entry(disk.path().to_owned()).or_insert_with(|| (disk, Vec::new())).1.push(place);
        }
        // All looks fit, so no drive waits for another.
        let (sender, mut looks) = mpsc::channel(all.len().max(1));
        let all = Arc::new(all);
        let looked_at = all.clone();
        // Goes on after this method has returned, and finds out which drives do not answer.
        tasks::spawn(stream::iter(drives.into_values()).for_each_concurrent(AT_ONCE, move |(disk, places)| {
            let (all, sender) = (looked_at.clone(), sender.clone());
            async move {
                let look = move || {
                    let publications = places.into_iter().filter_map(|place| Some((place, all.get(place)?)));
                    // Fails if the list is complete without it.
                    publications.map(|(place, it)| sender.try_send((place, Look::at(it)))).all(|sent| sent.is_ok())
                };
                let _silent = disk.run(look).await;
            }
        }));
        let mut found = BTreeMap::new();
        while let Ok(Some((place, look))) = self.node.clock().timeout(ANSWER_WITHIN, looks.recv()).await {
            found.insert(place, look);
        }
        let describe = |(place, Version { publication, .. }): (usize, &Version)| {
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

    fn explain_silence(&self, path: &Path) -> String {
        format!("the drive at {} does not answer", self.node.disks.find(path).path().display())
    }

    pub(super) fn describe_publication(&self, publication: &Publication, look: &Look) -> model::Publication {
        let describe = |slot @ Slot { record, .. }: &Slot| match (slot.state(), record.find_problem()) {
            _ if record.version.is_unreadable => (false, Some(UNREADABLE.to_owned())),
            (OfferState::Held, problem) => (true, problem),
            (OfferState::Failed(failure), problem) => (false, problem.or_else(|| Some(failure::describe(&failure)))),
            (_, problem) => (
                record.is_kept() && record.explain_wait().is_none(),
                problem.or(record.explain_wait().map(str::to_owned)),
            ),
        };
        let (offered, reason) = self.executor.inspect(publication.row, describe).unwrap_or_default();
        let is_lost = publication.state == PublicationState::SourceLost;
        let silence = if let Look::Unknown(reason) = look { Some(reason.clone()) } else { None };
        let state = match look {
            Look::Missing => model::PublicationState::Missing,
            Look::Unknown(_) if is_lost => model::PublicationState::Missing,
            _ if is_lost || *look == Look::Changed => model::PublicationState::Changed,
            _ if offered => model::PublicationState::Offered,
            _ => model::PublicationState::Announcing,
        };
        let (path, reason) = (publication.path.display().to_string(), silence.or(reason));
        model::Publication { path, state, reason, ..self.describe_row(&publication.metadata, publication.expiry_day) }
    }

    pub(super) fn describe_row(&self, metadata: &Metadata, expiry_day: u32) -> model::Publication {
        model::Publication {
            link: metadata.link(&self.node.config().network).to_string(),
            root: hex::encode(metadata.root),
            name: metadata.name.clone(),
            size: metadata.size,
            collection: metadata.kind == Kind::Collection,
            path: String::new(),
            state: model::PublicationState::Offered,
            reason: None,
            expiry_day,
            is_cleaned: false,
            left_out: BTreeMap::new(),
        }
    }
}
