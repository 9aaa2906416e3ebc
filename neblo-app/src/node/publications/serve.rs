//! Serves published content. Each stream may ask only for the content of its own publication.

use std::collections::BTreeMap;
use std::fs;
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use neblo_behaviour::internal::IncomingStream;
use parking_lot::Mutex;
use tokio::runtime;

use super::{executor::StreamEnd, ledger::Event, table::Slot};
use crate::{
    formats::codes::link::Kind,
    node::{fetched::Fetched, publications::Publications, run_blocking, served_streams::Activity},
    problem::NodeProblem,
    storage::{
        content::{Attributes, Content, ContentError, Extras, Fingerprint, Manifest, ManifestEntry, Patch, Root},
        deletion::{Proof, delete_file},
        store::{Entry, Publication, PublicationRow},
    },
    streams::transfer::{Catalogue, Status},
};

/// Interval at which a stream looks whether its file has changed. What a user deletes stops within a second, and the
/// system answers from memory.
const LOOK_EVERY: Duration = Duration::from_millis(500);

impl Publications {
    /// Serves a stream to a publication of this node.
    pub(in crate::node) fn accept(&self, stream: IncomingStream) {
        let publications = self.clone();
        self.served_streams.spawn(stream, self.node.clock().now(), |stream, activity| async move {
            publications.serve_one(stream, activity).await
        });
    }

    async fn serve_one(&self, stream: IncomingStream, activity: Activity) {
        let Some(row) = self.executor.find_row(&stream.publication) else {
            return stream.refuse().await;
        };
        let publications = self.clone();
        let catalogue = run_blocking(move || publications.catalogue(row)).await;
        let Ok(catalogue) = catalogue else {
            return stream.refuse().await;
        };
        // An early request names no root, and everybody can open a stream to an unlisted row.
        let accepted = match catalogue.publication.metadata.is_unlisted() {
            true => stream.accept().await.map(|stream| (stream, Vec::new())),
            false => stream.accept_early().await,
        };
        let (stream, early) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(target: "neblo", %error, "a stream broke before it began");
                return;
            }
        };
        let source = (catalogue.publication.metadata.root, self.node.disks.find(&catalogue.publication.path));
        self.uploads.serve((stream, &early, activity), source, Arc::new(catalogue)).await;
    }

    /// The content that a stream for this publication may ask for. Blocks on the disk.
    pub(super) fn catalogue(&self, row: PublicationRow) -> Result<Offered, NodeProblem> {
        let none = || NodeProblem::failed("it is not published any more");
        let ending = self.executor.inspect(row, |slot| slot.stream_end.subscribe()).ok_or_else(none)?;
        let publication = self.node.store().publication(row)?.ok_or_else(none)?;
        Ok(Offered {
            publications: self.clone(),
            runtime: runtime::Handle::current(),
            publication,
            ending,
            reading: Mutex::default(),
            lost: Mutex::default(),
        })
    }

    /// Opens the list of files of a published folder. Version 0.1 did not save it, and it may be lost. Then it is
    /// rebuilt. Blocks on the disk.
    fn open_manifest(&self, publication: &Publication) -> Result<Arc<dyn Content>, ContentError> {
        let (root, len) = (publication.metadata.root, publication.metadata.len);
        let outboards = &self.contents.outboards;
        let opened = outboards.open_manifest(&root, len);
        if !matches!(opened, Err(ContentError::SourceGone { .. })) {
            return opened;
        }
        let entries = self.node.store().entries(publication.row).unwrap_or_default();
        if let Some(manifest) = rebuild_manifest(&root, entries, &publication.path, &self.contents.fetched) {
            outboards.keep_manifest(&manifest)?;
        }
        outboards.open_manifest(&root, len)
    }
}

/// Rebuilds the list of files of a folder that was published as `root`. The database does not name its empty folders,
/// so they are looked up. The user may have left out some of them.
fn rebuild_manifest(root: &Root, entries: Vec<Entry>, folder: &Path, fetched: &Fetched) -> Option<Vec<u8>> {
    let listed = entries.into_iter().map(|it| ManifestEntry { len: it.len(), path: it.name, root: it.root });
    let manifest = Manifest::new(listed.collect()).ok()?;
    let choices = [(false, false), (true, false), (false, true), (true, true)];
    let mut filter = fetched.create_filter(folder).ok()?;
    let found = choices.into_iter().filter_map(|(hidden, secrets)| {
        let found =
            Extras { hidden, secrets }.walk_own(folder, &mut |path, is_folder| filter.judge(path, is_folder)).ok()?;
        Some(found.empty_folders)
    });
    iter::once(Vec::new()).chain(found).find_map(|empty_folders| {
        let manifest = manifest.clone().with_empty_folders(empty_folders).ok()?.encode().ok()?;
        (blake3::hash(&manifest).as_bytes() == root).then_some(manifest)
    })
}

/// The content of one publication.
pub(super) struct Offered {
    publications: Publications,
    runtime: runtime::Handle,
    publication: Publication,
    ending: StreamEnd,
    /// The file that is being read, as it was when it was published.
    reading: Mutex<Option<(PathBuf, Fingerprint)>>,
    /// Where to begin for contents whose first files are lost. A folder may have thousands of files with one content.
    lost: Mutex<BTreeMap<Root, String>>,
}

impl Offered {
    /// Opens a published file.
    fn open_file(
        &self,
        path: &Path,
        root: &Root,
        fingerprint: Fingerprint,
        patch: Option<Patch>,
    ) -> Result<Arc<dyn Content>, ContentError> {
        *self.reading.lock() = Some((path.to_owned(), fingerprint));
        self.publications.contents.outboards.open_published(path, root, fingerprint, patch)
    }

    /// Opens a file of a folder. Of several files with the same content, some may have changed.
    fn open_any(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        let lost = || self.lost.lock();
        let (mut before, mut after) = (String::new(), lost().get(root).cloned().unwrap_or_default());
        let mut opened = None;
        while let Ok(Some(file)) = self.publications.node.store().next_entry_of(self.publication.row, root, &after) {
            opened = Some(self.open_file(&file.path, root, file.fingerprint, file.patch));
            before = after;
            if let Some(Ok(_)) = opened {
                break;
            }
            after = file.name;
        }
        if !before.is_empty() {
            // If all are lost, the last one tells the reason again.
            lost().insert(*root, before);
        }
        opened
    }

    /// Lists the attributes of a folder's files.
    fn list_attributes(&self) -> Vec<Attributes> {
        let (store, row) = (self.publications.node.store(), self.publication.row);
        if let Ok(Some(saved)) = store.attributes(row) {
            return saved;
        }
        let files = store.entries(row).unwrap_or_default();
        let found: Vec<_> = files.iter().map(|file| Attributes::at(&file.path)).collect();
        if let Err(error) = store.set_attributes(row, &found) {
            tracing::debug!(target: "neblo", %error, "cannot save the dates of a folder's files");
        }
        found
    }

    /// Checks the publication whenever the file that is being read changes. Prepared answers would still go out otherwise.
    async fn watch_file(&self) -> ! {
        let mut last = None;
        loop {
            self.publications.node.clock().sleep(LOOK_EVERY).await;
            let reading = self.reading.lock().clone();
            let Some((path, published)) = reading else { continue };
            let (looked_at, found) = (path.clone(), move || Ok(fs::metadata(path).ok().map(|it| Fingerprint::of(&it))));
            // The drive may not answer.
            let found = self.publications.node.run_at(&looked_at, found).await.unwrap_or(None);
            let now = Some((looked_at, found));
            if found != Some(published) && now != last {
                self.start_check();
            }
            last = now;
        }
    }

    /// Starts to check the source, unless it is being checked. If all is lost, all streams end.
    fn start_check(&self) {
        let (executor, row) = (self.publications.executor.clone(), self.publication.row);
        self.runtime.spawn(async move { executor.report(row, Event::Suspected).await });
    }
}

impl Catalogue for Offered {
    fn open(&self, root: &Root) -> Option<Result<Arc<dyn Content>, ContentError>> {
        let Publication { metadata, path, fingerprint, patch, .. } = &self.publication;
        match (metadata.kind, metadata.root == *root) {
            (Kind::File, true) => Some(self.open_file(path, root, *fingerprint, *patch)),
            (Kind::File, false) => None,
            (Kind::Collection, true) => Some(self.publications.open_manifest(&self.publication)),
            (Kind::Collection, false) => self.open_any(root),
        }
    }

    fn attributes(&self, root: &Root) -> Vec<Attributes> {
        let Publication { metadata, path, .. } = &self.publication;
        let mut all = match (metadata.kind, metadata.root == *root) {
            (Kind::File, _) => vec![Attributes::at(path)],
            (Kind::Collection, false) => {
                let file = self.publications.node.store().next_entry_of(self.publication.row, root, "").ok().flatten();
                file.iter().map(|file| Attributes::at(&file.path)).collect()
            }
            (Kind::Collection, true) => self.list_attributes(),
        };
        let tells_dates = |slot: &Slot| !slot.record.version.is_unreadable && !slot.record.version.choices.no_dates;
        if self.publications.executor.inspect(self.publication.row, tells_dates) != Some(true) {
            all.iter_mut().for_each(|Attributes(_, day)| *day = None);
        }
        all
    }

    fn wait_for_end(&self) -> BoxFuture<'_, Status> {
        let mut ending = self.ending.clone();
        async move {
            tokio::select! {
                Ok(why) = ending.wait_for(Option::is_some) => why.unwrap_or(Status::NotOffered),
                never = self.watch_file() => never,
            }
        }
        .boxed()
    }

    fn report_failure(&self, root: &Root, error: &ContentError) {
        if !error.is_source_lost() {
            return;
        }
        match error {
            ContentError::SourceChanged { path, .. } => self.publications.sources.edited.note(path, root),
            // The next check of the source rebuilds it.
            ContentError::OutboardDamaged { outboard, .. } => drop(delete_file(outboard, Proof::Scratch)),
            _ => {}
        }
        // A folder may have lost all its files, and each request for one fails.
        self.start_check();
    }
}

#[cfg(test)]
mod tests {
    use super::{super::source::Source, *};
    use crate::{
        formats::metadata::Metadata,
        node::tests::start_node,
        storage::{content::Outboards, store::PublicationState},
    };

    #[test]
    fn of_many_files_with_one_content_any_intact_one_is_served() {
        neblo_testing::run(async |net| {
            let dir = tempfile::tempdir().unwrap();
            let node = start_node(&net, dir.path()).await;
            let (publications, folder) = (&node.service.publications, dir.path().join("folder"));
            fs::create_dir(&folder).unwrap();
            let path = |name: &str| folder.join(name);
            ["a", "b", "c", "d"].iter().for_each(|name| fs::write(path(name), "same").unwrap());
            let source = Source::read_all(&folder, Extras::default(), &publications.contents.outboards).unwrap();
            let publication = Publication {
                row: 0,
                metadata: Metadata::collection("folder".into(), source.root, source.len, source.size),
                path: folder.clone(),
                copy: None,
                fingerprint: source.fingerprint,
                patch: None,
                secret_key: [7; 32],
                expiry_day: publications.node.today() + 20,
                created: 1,
                state: PublicationState::Published,
                allow_weak: false,
            };
            let row = publications.node.store().put_publication(&publication, &source.entries).unwrap();
            publications.read_records().await.unwrap();
            let offered = publications.catalogue(row).unwrap();
            let root = blake3::hash(b"same").into();
            ["a", "b"].iter().for_each(|name| fs::remove_file(path(name)).unwrap());
            for _ in 0..2 {
                assert!(offered.open(&root).unwrap().is_ok());
            }
            // The lost ones are not tried again for each file.
            assert_eq!(offered.lost.lock()[&root], "b");
            ["c", "d"].iter().for_each(|name| fs::remove_file(path(name)).unwrap());
            for _ in 0..2 {
                assert!(matches!(offered.open(&root), Some(Err(ContentError::SourceGone { .. }))));
            }
            assert!(offered.open(&[9; 32]).is_none());
        });
    }

    #[test]
    fn a_lost_list_of_files_is_rebuilt_with_its_empty_folders() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("folder");
        for empty in ["empty", ".hidden/empty"] {
            fs::create_dir_all(folder.join(empty)).unwrap();
        }
        fs::write(folder.join("a.txt"), "a").unwrap();
        let outboards = Outboards::open(dir.path()).unwrap();
        for hidden in [false, true] {
            let extras = Extras { hidden, secrets: false };
            let source = Source::read_all(&folder, extras, &outboards).unwrap();
            let rebuilt =
                rebuild_manifest(&source.root, source.entries, &folder, &Fetched::open(dir.path()).unwrap()).unwrap();
            assert_eq!(rebuilt.len() as u64, source.len);
        }
    }
}
