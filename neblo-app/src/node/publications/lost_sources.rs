//! Publications whose source has changed or is gone: withdraws them, and offers them again from another copy or once their drive is back.

use std::collections::BTreeMap;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use super::{upkeep::Upkeep, versions::Version};
use crate::{
    formats::codes::link::Kind,
    node::{mount::DriveLocation, publications::Publications, run_blocking},
    problem::NodeProblem,
    storage::{
        content::{Fingerprint, Outboards, Root, hash_file},
        store::{Details, Entry, Publication, PublicationRow, PublicationState},
    },
    streams::transfer::Status,
};

impl Publications {
    /// Withdraws a publication whose source cannot be served, and records the reason. If an earlier source still has
    /// the same content, the node offers that instead, and this returns `false`.
    pub(super) async fn withdraw_lost(&self, row: PublicationRow, reason: String, status: Status) -> bool {
        match self.switch_to_copy(row).await {
            Ok(true) => return false,
            Ok(false) => {}
            Err(problem) => {
                tracing::debug!(target: "neblo", %problem, "the other copy of a lost source cannot be offered")
            }
        }
        self.offers.source_problems().insert(row, reason);
        self.offers.announcements.withdraw(row);
        self.offers.endings.end(row, status);
        let publications = self.clone();
        let saved = run_blocking(move || {
            publications
                .node
                .store()
                .publication(row)?
                .iter()
                .for_each(|publication| publications.save_withdrawal(publication));
            Ok(publications.node.store().set_source_lost(row)?)
        });
        if let Err(error) = saved.await {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a publication");
        }
        true
    }

    /// Tells others that the source of a publication has changed. Otherwise they would wait for its publisher.
    pub(super) async fn announce_change(&self, row: PublicationRow) {
        let publication = self.node.store().run(move |store| store.publication(row)).await;
        let Ok(Some(changed)) = publication else { return };
        if changed.state != PublicationState::SourceLost || !self.offers.announcements.list(row).is_empty() {
            return;
        }
        if self.is_for_later(row).await {
            return;
        }
        // The saved key belongs to the publication itself, which returns if the user reverts the change.
        let Ok(rows) = self.offer(&Publication { secret_key: rand::random(), ..changed }, &[], None) else { return };
        let id = rows.offer.id();
        self.offers.announcements.add(row, rows);
        // The user may have unpublished or republished it meanwhile.
        let now = self.node.store().run(move |store| store.publication(row)).await;
        if !matches!(now, Ok(Some(now)) if now.state == PublicationState::SourceLost) {
            self.offers.announcements.withdraw_some(row, |other| *other == id);
        }
    }

    /// Forgets earlier versions of a file that the user edited and published again. They cannot be served any more.
    /// Another command may have published a newer version meanwhile, which stays.
    pub(super) async fn forget_earlier(&self, now: &Publication) {
        let (path, root) = (now.path.clone(), now.metadata.root);
        let at = path.clone();
        let looking = self.node.run_at(&now.path, move || {
            Ok((fs::metadata(&at).ok().map(|found| Fingerprint::of(&found)), DriveLocation::of_source(&at).ok()))
        });
        let Ok((found, place)) = looking.await else { return };
        let earlier = self.node.store().run(move |store| {
            let mut earlier = store.publications_at(&path)?;
            let is_here = |it: &Publication| {
                let before = Version::read(store, it.clone()).place;
                // The earlier file may come back with its drive.
                before.is_none_or(|before| place.as_ref().is_some_and(|place| place.is_same(&before)))
            };
            let is_outdated = |it: &Publication| found.is_some_and(|found| found != it.fingerprint) && is_here(it);
            earlier.retain(|it| it.metadata.kind == Kind::File && it.metadata.root != root && is_outdated(it));
            Ok(earlier)
        });
        for publication in earlier.await.unwrap_or_default() {
            // Another file may still have that content.
            if self.switch_to_copy(publication.row).await.unwrap_or(false) {
                continue;
            }
            if let Err(problem) = self.forget(publication.row).await {
                tracing::warn!(target: "neblo", %problem, "cannot forget an earlier version of a file");
            }
        }
    }

    /// Checks the earlier source of a publication and offers it if unchanged. Returns whether it does.
    pub(super) async fn switch_to_copy(&self, row: PublicationRow) -> Result<bool, NodeProblem> {
        let copy = self.node.store().run(move |store| Ok(store.publication(row)?.and_then(|it| it.copy))).await?;
        let Some(path) = copy else {
            return Ok(false);
        };
        let there = path.clone();
        if !self.node.run_at(&path, move || Ok(there.exists())).await? {
            // It may come back with its drive.
            return Ok(false);
        }
        self.node.store().run(move |store| store.take_copy(row)).await?;
        let _publishing = self.contents.publishing.read().await;
        let (publications, copy) = (self.clone(), path.clone());
        let checking = self.node.run_at(&copy, move || {
            let publication = publications.node.store().publication(row)?;
            let Some(publication) = publication else {
                return Ok(false);
            };
            // Only the published files are read. Others in a folder were left out, or are new.
            let outboards = &publications.contents.outboards;
            let fingerprint = match publication.metadata.kind {
                Kind::File => match_file(&path, &publication.metadata.root, outboards),
                Kind::Collection => Some(publication.fingerprint),
            };
            let entries = publications.node.store().entries(row)?.into_iter().map(|entry| {
                let path = path.join(&entry.name);
                let fingerprint = match_file(&path, &entry.root, outboards)?;
                Some(Entry { path, fingerprint, ..entry })
            });
            let (Some(fingerprint), Some(entries)) = (fingerprint, entries.collect::<Option<Vec<_>>>()) else {
                return Ok(false);
            };
            // Reading takes time. The user may have unpublished or moved it since.
            let now = publications.node.store().publication(row)?;
            let Some(now) = now.filter(|now| now.path == publication.path) else {
                return Ok(false);
            };
            let state = PublicationState::Published;
            let moved = Publication { copy: Some(now.path), path, fingerprint, state, ..now };
            let upkeep = Upkeep::read(publications.node.store(), row);
            let details = Details { lease: publications.node.store().publication_lease(row)?, ..Details::default() };
            publications.node.store().put_with_details(&moved, &entries, &details)?;
            upkeep.save(publications.node.store(), row)?;
            Ok(true)
        });
        checking.await
    }

    /// Offers lost publications again as soon as their drive is back.
    pub(super) async fn offer_returned(&self) {
        let gone = self.offers.gone().clone();
        // One file stands for all in its folder, because thousands may be on one drive.
        let mut folders = BTreeMap::<PathBuf, (PathBuf, Vec<PublicationRow>)>::new();
        for (row, path) in gone {
            let folder = path.parent().unwrap_or(&path).to_owned();
            folders.entry(folder).or_insert((path, Vec::new())).1.push(row);
        }
        for (path, rows) in folders.into_values() {
            let there = path.clone();
            if !matches!(self.node.run_at(&path, move || Ok(there.exists())).await, Ok(true)) {
                continue;
            }
            for row in rows {
                if let Ok(Some(publication)) = self.node.store().run(move |store| store.publication(row)).await {
                    self.maintain(publication).await;
                }
            }
        }
    }
}

/// Reads a file, and returns its fingerprint if its bytes are those of `root`.
fn match_file(path: &Path, root: &Root, outboards: &Outboards) -> Option<Fingerprint> {
    let hashed = hash_file(path, outboards, &mut |_| ControlFlow::Continue(())).ok()?;
    (hashed.root == *root).then_some(hashed.fingerprint)
}
