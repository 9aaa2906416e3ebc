//! Tries again to make the thumbnails that a folder's previews lack.
//!
//! A photo may have failed only because the computer was busy, had too little memory, or refused the decoder's sandbox.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::ledger::{Event, Version};
use super::previews::NO_THUMBNAIL;
use crate::{
    formats::{
        codes::link::Kind,
        metadata::previews::{HEADER, MAX_THUMBNAILS, PreviewIndex},
    },
    node::{publications::Publications, run_blocking},
    problem::NodeProblem,
    storage::{store::Entry, thumbnails::is_photo},
};

impl Publications {
    /// Repairs the folders whose rows are not in `checked`, and adds them. A folder waits until others may see news of it.
    pub(super) async fn repair_previews(&self, checked: &mut BTreeSet<i64>) {
        let folders = self.executor.select(|slot| {
            let publication = &slot.record.version.publication;
            let is_listed = publication.metadata.kind == Kind::Collection && !publication.metadata.is_unlisted();
            let is_due = is_listed && slot.record.may_get_previews() && !checked.contains(&publication.row);
            is_due.then(|| slot.record.version.clone())
        });
        for folder in folders {
            match self.repair_folder(&folder).await {
                Ok(()) => _ = checked.insert(folder.publication.row),
                Err(problem) => tracing::debug!(target: "neblo", %problem, "cannot repair the previews of a folder"),
            }
        }
    }

    async fn repair_folder(&self, folder: &Version) -> Result<(), NodeProblem> {
        for photo in self.list_missing_thumbnails(folder).await? {
            if self.read_thumbnail(&photo).await? != NO_THUMBNAIL {
                self.executor.report(folder.publication.row, Event::HasPreviews(true)).await;
                return self.remove_previews(folder.publication.metadata.root).await;
            }
        }
        Ok(())
    }

    /// Lists the photos that the node has tried before, and that the previews lack.
    async fn list_missing_thumbnails(&self, folder: &Version) -> Result<Vec<Entry>, NodeProblem> {
        let previews = self.list_previews(folder.publication.metadata.root).pop();
        if previews.is_none() && folder.choices.has_previews {
            // They are still to be made.
            return Ok(Vec::new());
        }
        let row = folder.publication.row;
        let mut photos = self.node.store().run(move |store| store.entries(row)).await?;
        photos.retain(|file| is_photo(&file.name, file.len()));
        let contents = self.contents.clone();
        run_blocking(move || {
            let Some(previews) = previews else {
                photos.retain(|photo| contents.outboards.read_thumbnail(&photo.root).is_some());
                return Ok(photos);
            };
            let index = read_index(&previews.publication.path);
            let index = index.ok_or_else(|| NodeProblem::failed("cannot read the previews"))?;
            photos.truncate(MAX_THUMBNAILS.saturating_sub(index.list_time_lists().len()));
            photos.retain(|photo| index.find(&photo.name).is_none());
            Ok(photos)
        })
        .await
    }
}

fn read_index(previews: &Path) -> Option<PreviewIndex> {
    let file = File::open(previews).ok()?;
    let read = |len: u64| {
        let mut bytes = Vec::new();
        (&file).take(len).read_to_end(&mut bytes).ok().map(|_| bytes)
    };
    let place = PreviewIndex::locate(&read(HEADER.end)?)?;
    PreviewIndex::decode(&read(place.end - place.start)?)
}
