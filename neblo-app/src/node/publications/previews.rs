//! Makes thumbnails of a folder's photos in the background, and publishes them beside it (design D39).
//!
//! The previews are an ordinary publication that no list shows. They are signed with the keys of their folder, and end with their folder.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use neblo_traces::find_time_taken;
use rand::RngExt;

use super::executor::Scope;
use super::ledger::{Choices, Ending, Event, Lessor, Situation, Version};
use super::table::Key;
use neblo_durable::sync;

use crate::{
    formats::metadata::{
        Metadata,
        previews::{MAX_THUMBNAILS, PreviewIndex, encode_times},
    },
    node::{publications::Publications, run_blocking},
    problem::NodeProblem,
    storage::{
        content::{Fingerprint, Outboards, Root, hash_file},
        store::{Details, Entry, Publication, PublicationState},
        thumbnails::{DecoderFault, Size, is_photo},
        traces::may_tell_time,
    },
};

/// Interval of tries after a failure.
const RETRY_EVERY: Duration = Duration::from_secs(300);
/// Files whose times are read in one go.
const TIMES_AT_ONCE: usize = 100;
/// Interval of tries for photos that have given no thumbnail.
const REPAIR_EVERY: Duration = Duration::from_secs(86_400);
/// Is saved in place of a thumbnail that has failed. It says only that the photo needs another try.
pub(super) const NO_THUMBNAIL: &[u8] = b"-";

fn explain(error: impl std::fmt::Display) -> NodeProblem {
    NodeProblem::failed(error.to_string())
}

fn is_for(previews: &Version, folder: &Version) -> bool {
    let find_key = |version: &Version| version.lessor.as_ref().map(|lessor| lessor.key);
    previews.publication.state == PublicationState::Published
        && !previews.is_unreadable
        && find_key(previews) == find_key(folder)
}

impl Publications {
    pub(super) fn list_previews(&self, folder: Root) -> Vec<Version> {
        self.find_versions(&[Key::Previews(folder)], |_| true)
    }

    /// Returns why the node can decode no photo.
    pub(crate) fn find_decoder_fault(&self) -> Option<DecoderFault> {
        self.contents.decoder.fault()
    }

    /// Finds the publication of a folder that may have previews.
    fn find_folder(&self, root: Root) -> Option<Version> {
        self.find_versions(&[Key::Folder(root)], |it| it.choices.has_previews && !it.is_unreadable).into_iter().next()
    }

    /// Ends the previews of a folder. If it is still published, the node makes new ones.
    pub(super) async fn remove_previews(&self, folder: Root) -> Result<(), NodeProblem> {
        for previews in self.list_previews(folder) {
            self.remove_publication(previews.publication.row, Some(Ending::Unpublished)).await?;
        }
        if let Some(folder) = self.find_folder(folder) {
            self.executor.report(folder.publication.row, Event::PreviewsFailed(false)).await;
            self.sources.needs_previews.notify_one();
        }
        Ok(())
    }

    /// Gives each folder with photos its previews, until the node stops.
    pub(super) async fn keep_previews(&self) {
        let clock = self.node.clock();
        let _is_tried_again = self.list_folders_without_previews().await;
        self.contents.decoder.check(clock).await;
        self.node.wait_after_start().await;
        let mut repaired = BTreeSet::new();
        let mut repairs_began = clock.now();
        loop {
            let began = clock.now();
            let folders = self.list_folders_without_previews().await.unwrap_or_default();
            // Somebody may publish thousands of folders in a row.
            clock.sleep(clock.elapsed(began).saturating_mul(10).min(RETRY_EVERY)).await;
            for folder in folders {
                let row = folder.publication.row;
                repaired.insert(row);
                if let Err(problem) = self.publish_previews(folder).await {
                    tracing::debug!(target: "neblo", %problem, "cannot make the previews of a folder");
                    self.executor.report(row, Event::PreviewsFailed(true)).await;
                }
            }
            if clock.elapsed(repairs_began) > REPAIR_EVERY {
                repaired.clear();
                repairs_began = clock.now();
            }
            self.repair_previews(&mut repaired).await;
            if clock.timeout(RETRY_EVERY, self.sources.needs_previews.notified()).await.is_err() {
                for row in self
                    .executor
                    .select(|it| it.record.have_previews_failed.then_some(it.record.version.publication.row))
                {
                    self.executor.report(row, Event::PreviewsFailed(false)).await;
                }
            }
        }
    }

    /// Also ends the previews that a crash has left without their folder. The smallest folder comes first.
    async fn list_folders_without_previews(&self) -> Result<Vec<Version>, NodeProblem> {
        let describe = |it: &Version| Some((it.publication.metadata.find_previewed()?, it.clone()));
        let mut done = BTreeSet::new();
        for (root, previews) in self.executor.select(|slot| describe(&slot.record.version)) {
            match self.find_folder(root) {
                Some(folder) if is_for(&previews, &folder) => _ = done.insert(root),
                _ => self.remove_previews(root).await?,
            }
        }
        let mut folders =
            self.executor.select(|slot| slot.record.wants_previews().then(|| slot.record.version.clone()));
        folders.retain(|folder| done.insert(folder.publication.metadata.root));
        folders.sort_by_key(|it| it.publication.metadata.size);
        Ok(folders)
    }

    async fn publish_previews(&self, folder: Version) -> Result<(), NodeProblem> {
        let row = folder.publication.row;
        let mut photos = self.node.store().run(move |store| store.entries(row)).await?;
        let times = self.list_times_taken(&folder.publication.path, &photos).await?;
        let (time_lists, mut index) = (encode_times(&times).map_err(explain)?, Vec::new());
        photos.retain(|file| is_photo(&file.name, file.len()));
        let data_dir = self.node.data.path().to_owned();
        let mut body = run_blocking(move || tempfile::tempfile_in(data_dir).map_err(explain)).await?;
        for photo in photos.into_iter().take(MAX_THUMBNAILS - time_lists.len()) {
            if self.node.store().run(move |store| store.publication(row)).await?.is_none() {
                return Ok(());
            }
            let thumbnail = self.read_thumbnail(&photo).await?;
            if thumbnail != NO_THUMBNAIL {
                index.push((photo.name, thumbnail.len()));
                body = run_blocking(move || body.write_all(&thumbnail).map(|()| body).map_err(explain)).await?;
            }
        }
        for (name, list) in time_lists {
            index.push((name, list.len()));
            body = run_blocking(move || body.write_all(&list).map(|()| body).map_err(explain)).await?;
        }
        let publications = self.clone();
        let saved = {
            let _publishing = self.contents.publishing.read().await;
            run_blocking(move || publications.save_previews(&folder, &index, body)).await
        };
        // Others could delete nothing meanwhile.
        self.contents.remove_released().await;
        saved
    }

    /// Reads when photos and films were taken. It tells only what the published files tell.
    async fn list_times_taken(&self, folder: &Path, files: &[Entry]) -> Result<Vec<(String, i64)>, NodeProblem> {
        let files: Vec<_> = files.iter().filter(|it| may_tell_time(&it.name)).take(MAX_THUMBNAILS).cloned().collect();
        let read = |Entry { name, path, fingerprint, patch, .. }, outboards: &Outboards| {
            let mut file = match outboards.open_patched(&path, patch) {
                Ok(file) => file,
                Err(error) => return Some(Err(explain(error))),
            };
            let Some(time) = find_time_taken(&mut file) else {
                // A file that cannot be read now may still have a time.
                let failure = file.rewind().and_then(|()| file.read(&mut [0])).err()?;
                return Some(Err(explain(failure)));
            };
            (Fingerprint::of(&path.metadata().ok()?) == fingerprint).then_some(Ok((name, time)))
        };
        let mut times = Vec::new();
        // A drive that is silent for long counts as gone.
        for some in files.chunks(TIMES_AT_ONCE).map(<[_]>::to_vec) {
            let contents = self.contents.clone();
            let read_all = move || some.into_iter().filter_map(|file| read(file, &contents.outboards)).collect();
            times.extend(self.node.run_in::<Vec<_>>(folder, read_all).await?);
        }
        Ok(times)
    }

    /// Returns the saved thumbnail of a photo, or makes it. Fails if the file is no longer the published one.
    pub(super) async fn read_thumbnail(&self, photo: &Entry) -> Result<Vec<u8>, NodeProblem> {
        let clock = self.node.clock();
        let (contents, Entry { path, root, fingerprint, patch, .. }) = (self.contents.clone(), photo.clone());
        let len = photo.len();
        let reading = self.node.run_at(&photo.path, move || {
            let file = contents.outboards.open_patched(&path, patch).map_err(explain)?;
            let is_same = Fingerprint::of(&path.metadata().map_err(explain)?) == fingerprint;
            if let Some(saved) =
                contents.outboards.read_thumbnail(&root).filter(|saved| is_same && saved != NO_THUMBNAIL)
            {
                return Ok(ControlFlow::Break(saved));
            }
            let mut bytes = Vec::new();
            file.take(len).read_to_end(&mut bytes).map_err(explain)?;
            if *blake3::hash(&bytes).as_bytes() == root {
                Ok(ControlFlow::Continue(bytes))
            } else {
                Err(explain("a photo has changed"))
            }
        });
        let bytes = match reading.await? {
            ControlFlow::Break(saved) => return Ok(saved),
            ControlFlow::Continue(bytes) => bytes,
        };
        let thumbnail = match self.contents.decoder.decode(root, bytes, Size::Thumbnail, clock).await {
            Ok(Some(thumbnail)) => thumbnail,
            // One photo must not hold up the others.
            Ok(None) | Err(DecoderFault::Stopped) => NO_THUMBNAIL.to_vec(),
            Err(fault) => return Err(explain(fault)),
        };
        let contents = self.contents.clone();
        run_blocking(move || {
            if let Err(error) = contents.outboards.save_thumbnail(&root, &thumbnail) {
                tracing::debug!(target: "neblo", %error, "cannot save a thumbnail");
            }
            Ok(thumbnail)
        })
        .await
    }

    /// Writes the previews, and publishes them. Blocks on the disk.
    fn save_previews(&self, folder: &Version, index: &[(String, usize)], mut body: File) -> Result<(), NodeProblem> {
        let (store, Publication { row, metadata, allow_weak, .. }) = (self.node.store(), &folder.publication);
        if index.is_empty() {
            return self
                .executor
                .take_turn(Scope::Row(*row), |turn| turn.apply(*row, Event::HasPreviews(false)).map(drop));
        }
        let (path, head) =
            (self.contents.copies.locate_previews(&metadata.root), PreviewIndex::encode(index).map_err(explain)?);
        self.contents.copies.release(&path);
        let mut write = || {
            fs::create_dir_all(path.parent().unwrap_or(&path))?;
            let mut file = File::create(&path)?;
            file.write_all(&head)?;
            body.rewind()?;
            io::copy(&mut body, &mut file)?;
            sync(&file)
        };
        write().map_err(explain)?;
        let hashed = hash_file(&path, &self.contents.outboards, &mut |_| ControlFlow::Continue(())).map_err(explain)?;
        let mut previews = Metadata::previews(&metadata.root, hashed.root, hashed.len);
        if let Some(signer) = &folder.choices.signer {
            signer.sign_previews(&mut previews);
        }
        let publication = Publication {
            row: 0,
            metadata: previews,
            path,
            copy: None,
            fingerprint: hashed.fingerprint,
            patch: None,
            secret_key: self.node.rng().random(),
            expiry_day: Situation::choose_last_day(self.node.today()),
            created: 0,
            state: PublicationState::Published,
            allow_weak: *allow_weak,
        };
        self.executor.take_turn(Scope::All, |turn| {
            // The user may have unpublished the folder meanwhile, or changed its choices.
            let Some(folder) = turn.read(*row)?.filter(|it| it.wants_previews()).map(|it| it.version) else {
                return Ok(());
            };
            let choices =
                Choices { no_dates: true, declined: true, is_later: folder.choices.is_later, ..Choices::default() };
            let lease =
                folder.lessor.map(|it| Lessor::issue(Some(&it), self.node.today(), &mut self.node.rng()).encode());
            let details = Details { choices: Some(choices.encode()), lease, ..Details::default() };
            let row = store.put_with_details(&publication, &[], &details)?;
            turn.read(row)?;
            turn.apply(row, Event::Published).map(drop)
        })
    }
}
