//! Finds content among the files on this computer: those that the node shares, and those that it has downloaded.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::View;
use crate::{
    formats::{
        codes::link::{Inside, Kind, Link, Target},
        names::windows::join_name,
    },
    node::downloads::Downloads,
    problem::NodeProblem,
    storage::{
        content::{Fingerprint, Manifest, ManifestEntry, Outboards, Patch, Root, find_root},
        store::{Download, DownloadId, DownloadState, Store, StoreError},
        traces::find_time_taken,
    },
};

/// Most downloaded files that the node looks among. The latest come first.
const MAX_FILES: usize = 50_000;

/// A file that had the wanted content when it had this fingerprint.
#[derive(Clone, Debug)]
pub(super) struct LocalFile {
    pub(super) path: PathBuf,
    fingerprint: Fingerprint,
    patch: Option<Patch>,
}

impl LocalFile {
    fn is_unchanged(&self) -> bool {
        self.path.metadata().is_ok_and(|found| Fingerprint::of(&found) == self.fingerprint)
    }

    /// Blocks on the disk.
    pub(super) fn read(&self, range: Range<u64>, outboards: &Outboards) -> io::Result<Vec<u8>> {
        let mut file = outboards.open_patched(&self.path, self.patch).map_err(io::Error::other)?;
        let (mut bytes, len) = (Vec::new(), range.end.saturating_sub(range.start));
        file.seek(SeekFrom::Start(range.start))?;
        file.take(len).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == len && self.is_unchanged() {
            Ok(bytes)
        } else {
            Err(io::Error::other("it has changed"))
        }
    }
}

/// The files of the complete downloads.
#[derive(Debug, Default)]
struct Downloaded {
    /// The downloads from which this was made.
    sources: Vec<(DownloadId, Root)>,
    /// The destination of a download, and the path in it.
    places: BTreeMap<Root, (Arc<Path>, String)>,
    /// Root and length of files, by their published folders and paths. The node has no list of a folder that it got only in part.
    parts: BTreeMap<(Root, String), (Root, u64)>,
    /// Those that the node has hashed. The user may have edited any.
    checked: Mutex<BTreeMap<Root, LocalFile>>,
}

impl Downloaded {
    fn read(store: &Store, data_dir: &Path, done: Vec<Download>) -> Result<Self, StoreError> {
        let mut all = Self { sources: done.iter().map(|it| (it.id, it.root)).collect(), ..Self::default() };
        for Download { id, target, root, destination, size, .. } in done.into_iter().rev() {
            let files = match target.parse() {
                Ok(Target::Link(Link { kind: Kind::Collection, .. })) => {
                    let files = Outboards::read_manifest(data_dir, &root).into_iter().flat_map(Manifest::into_files);
                    files.map(|file| (file.path, file.root, file.len)).collect()
                }
                _ => vec![(String::new(), root, size)],
            };
            let inside = store.download_inside(id)?.as_deref().and_then(Inside::read);
            let above = inside.map(|it| (it.folder.root, it.readings().nth(1).unwrap_or(it.path)));
            let destination = Arc::<Path>::from(destination);
            for (path, root, len) in
                files.into_iter().take(MAX_FILES.saturating_sub(all.places.len().max(all.parts.len())))
            {
                if let Some((folder, above)) = &above {
                    all.parts
                        .insert((*folder, format!("{above}/{path}").trim_end_matches('/').to_owned()), (root, len));
                }
                all.places.entry(root).or_insert((destination.clone(), path));
            }
        }
        Ok(all)
    }

    /// Blocks on the disk.
    fn locate(&self, root: &Root) -> Option<PathBuf> {
        let (destination, inside) = self.places.get(root)?;
        let names = inside.split_terminator('/');
        Some(names.fold(destination.to_path_buf(), |folder, name| join_name(&folder, name)))
    }

    /// Blocks on the disk.
    fn check(&self, root: Root, len: u64) -> Option<LocalFile> {
        let known = self.checked.lock().get(&root).cloned();
        known.filter(LocalFile::is_unchanged).or_else(|| {
            let path = self.locate(&root)?;
            let file = LocalFile { fingerprint: Fingerprint::of(&path.metadata().ok()?), path, patch: None };
            let is_same = file.fingerprint.len == len && find_root(&file.path) == Some(root);
            is_same.then_some(file).inspect(|file| drop(self.checked.lock().insert(root, file.clone())))
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct LocalFiles(Mutex<Arc<Downloaded>>);

impl LocalFiles {
    pub(super) fn clear(&self) {
        *self.0.lock() = Arc::default();
    }
}

impl Downloads {
    async fn list_downloaded(&self) -> Result<Arc<Downloaded>, NodeProblem> {
        let (known, data_dir) = (self.viewing.local.0.lock().clone(), self.node.data.path().to_owned());
        let read = move |store: &Store| {
            let mut done = store.downloads()?;
            done.retain(|it| it.state == DownloadState::Done);
            let is_current = done.iter().map(|it| (it.id, it.root)).eq(known.sources.iter().copied());
            if is_current { Ok(known) } else { Downloaded::read(store, &data_dir, done).map(Arc::new) }
        };
        let downloaded = self.node.store().run(read).await?;
        *self.viewing.local.0.lock() = downloaded.clone();
        Ok(downloaded)
    }

    /// Finds a file that was downloaded without its folder.
    pub(super) async fn find_downloaded_part(&self, inside: &Inside) -> Option<(Link, Inside)> {
        let (downloaded, folder) = (self.list_downloaded().await.ok()?, inside.folder.clone());
        let find = |path: String| Some((*downloaded.parts.get(&(folder.root, path.clone()))?, path));
        let ((root, len), path) = inside.readings().find_map(find)?;
        let name = path.rsplit('/').next()?.to_owned();
        Some((Link { network: folder.network.clone(), root, len, name, kind: Kind::File }, Inside { folder, path }))
    }

    /// Reads when these files were taken. `None` unless all of them were downloaded.
    pub(super) async fn read_downloaded_times(&self, files: Vec<ManifestEntry>) -> Option<Vec<(String, i64)>> {
        let downloaded = self.list_downloaded().await.ok()?;
        let is_here = files.iter().all(|file| downloaded.places.contains_key(&file.root));
        let destination = downloaded.places.get(&files.first().filter(|_| is_here)?.root)?.0.clone();
        let read = move |file: ManifestEntry| Some((file.path, find_time_taken(&downloaded.locate(&file.root)?)?));
        self.node.run_at(&destination, move || Ok(files.into_iter().filter_map(read).collect())).await.ok()
    }

    /// Finds a file with the content of a view.
    pub(super) async fn find_local(&self, View { link, inside, .. }: &View) -> Option<LocalFile> {
        let (root, len, folder) = (link.root, link.len, inside.as_ref().map(|it| it.folder.root));
        let find_shared = move |store: &Store| {
            let Some(own) = store.publications_of(&folder.unwrap_or(root))?.pop() else { return Ok(None) };
            Ok(match folder {
                Some(_) => store.next_entry_of(own.row, &root, "")?.map(|it| (it.path, it.fingerprint, it.patch)),
                None => Some((own.path, own.fingerprint, own.patch)),
            })
        };
        if let Some((path, fingerprint, patch)) = self.node.store().run(find_shared).await.ok()? {
            let file = LocalFile { path: path.clone(), fingerprint, patch };
            return self.node.run_at(&path, move || Ok(Some(file).filter(LocalFile::is_unchanged))).await.ok()?;
        }
        let downloaded = self.list_downloaded().await.ok()?;
        let destination = downloaded.places.get(&root)?.0.clone();
        self.node.run_at(&destination, move || Ok(downloaded.check(root, len))).await.ok()?
    }
}
