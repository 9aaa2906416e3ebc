//! Publications whose source has changed or is gone: finds another copy, or notices that their drive is back.

use std::collections::BTreeMap;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use super::{
    executor::Scope,
    ledger::{Ending, Event, Version},
    table::Key,
};
use crate::{
    formats::codes::link::Kind,
    node::publications::Publications,
    problem::NodeProblem,
    storage::{
        content::{Fingerprint, Outboards, Patch, Root},
        store::{Details, Entry, Publication, PublicationRow},
    },
};

impl Publications {
    /// Forgets earlier versions of a file that the user edited and published again. They cannot be served any more.
    /// Another command may have published a newer version meanwhile, which stays.
    pub(super) async fn forget_earlier(&self, now: &Publication) {
        let (path, root) = (now.path.clone(), now.metadata.root);
        let mut earlier = self.find_versions(&[Key::Source(path.clone())], |Version { publication: it, .. }| {
            it.path == path && it.metadata.kind == Kind::File && it.metadata.root != root
        });
        if earlier.is_empty() {
            return;
        }
        let at = path.clone();
        let looking = self.node.run_at(&now.path, move || Ok(fs::metadata(&at).ok().map(|it| Fingerprint::of(&it))));
        let Ok(Some(found)) = looking.await else { return };
        earlier.retain(|it| it.publication.fingerprint != found);
        for version in earlier {
            let (publications, publication) = (self.clone(), version.publication.clone());
            let absent = self.node.run_at(&path, move || publications.list_absent(&version)).await;
            // The earlier file may come back with its drive.
            if !absent.unwrap_or_default().iter().any(|file| file.is_proven) {
                continue;
            }
            // Another file may still have that content.
            if self.switch_to_copy(publication.row).await.unwrap_or(false) {
                self.executor.report(publication.row, Event::SourceSwitched).await;
                continue;
            }
            if let Err(problem) = self.forget(publication.row, Ending::Deleted).await {
                tracing::warn!(target: "neblo", %problem, "cannot forget an earlier version of a file");
            }
        }
    }

    /// Checks the earlier source of a publication and reads from that if it is unchanged. Returns whether it does.
    pub(super) async fn switch_to_copy(&self, row: PublicationRow) -> Result<bool, NodeProblem> {
        let publication = self.node.store().run(move |store| store.publication(row)).await?;
        let Some((path, publication)) = publication.and_then(|it| Some((it.copy.clone()?, it))) else {
            return Ok(false);
        };
        let there = path.clone();
        if !self.node.run_at(&path, move || Ok(there.exists())).await? {
            // It may come back with its drive.
            return Ok(false);
        }
        self.node.store().run(move |store| store.take_copy(row)).await?;
        let _publishing = self.contents.publishing.read().await;
        self.contents.copies.release(&path);
        let (publications, copy) = (self.clone(), path.clone());
        let checking = self.node.run_at(&copy, move || {
            // Only the published files are read. Others in a folder were left out, or are new.
            let outboards = &publications.contents.outboards;
            let found = match publication.metadata.kind {
                Kind::File => match_file(&path, &publication.metadata.root, publication.patch, outboards),
                Kind::Collection => Some((publication.fingerprint, None)),
            };
            let entries = publications.node.store().entries(row)?.into_iter().map(|entry| {
                let path = path.join(&entry.name);
                let (fingerprint, patch) = match_file(&path, &entry.root, entry.patch, outboards)?;
                Some(Entry { path, fingerprint, patch, ..entry })
            });
            let (Some((fingerprint, patch)), Some(entries)) = (found, entries.collect::<Option<Vec<_>>>()) else {
                return Ok(false);
            };
            publications.executor.take_turn(Scope::Row(row), |turn| {
                // Reading takes time. The user may have unpublished or moved it since.
                let now =
                    turn.read(row)?.map(|record| record.version).filter(|now| now.publication.path == publication.path);
                let Some(now) = now.filter(|now| !now.is_unreadable) else { return Ok(false) };
                publications.contents.release(&now.publication, turn.node().store().roots_of(row)?);
                let (choices, lease) = (Some(now.choices.encode()), now.lessor.map(|lessor| lessor.encode()));
                let moved = Publication { copy: Some(publication.path), path, fingerprint, patch, ..now.publication };
                turn.node().store().put_with_details(
                    &moved,
                    &entries,
                    &Details { choices, lease, ..Details::default() },
                )?;
                turn.read(row).map(|_| true)
            })
        });
        checking.await
    }

    /// Checks lost publications as soon as their drive is back.
    pub(super) async fn check_returned(&self) {
        let gone = self.executor.select(|slot| Some((slot.record.version.publication.row, slot.record.gone.clone()?)));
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
                self.check(row).await;
            }
        }
    }
}

/// Reads a file. If it has the bytes of `root`, with this patch or as it is, it returns its fingerprint and the patch that it needs.
fn match_file(
    path: &Path,
    root: &Root,
    patch: Option<Patch>,
    outboards: &Outboards,
) -> Option<(Fingerprint, Option<Patch>)> {
    patch.map(Some).into_iter().chain([None]).find_map(|patch| {
        let hashed = outboards.hash_patched(path, patch, &mut |_| ControlFlow::Continue(())).ok()?;
        (hashed.root == *root).then_some((hashed.fingerprint, patch))
    })
}
