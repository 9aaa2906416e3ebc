//! Copies of data published from standard input or from the page, and cleaned copies. There is no file to read it from later.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use futures::{Stream, StreamExt};
use neblo_durable::{Durability, persist, sync, sync_all_below, sync_folder_of};
use neblo_platform::{
    disks::has_windows_names,
    paths::allow_long,
    rights::{create_private_folder, create_private_options, ensure_private_folder},
};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::{
    formats::names::windows::{adapt_name, is_storable},
    model::UnknownCopies,
    node::run_blocking,
    problem::{Code, NodeProblem},
    storage::{
        content::{Root, write_sparse},
        deletion::{Proof, delete},
        store::{PREVIEWS_ENDING, Store},
    },
};

/// Most drafts. The node refuses more. People who share more files put them into a folder.
const MAX_DRAFTS: usize = 1000;
/// After this time, nobody looks at a draft any more. A page that was closed in order has discarded its own.
const DRAFT_LIFETIME: Duration = Duration::from_secs(86_400);

/// A copy that is not published yet. It lies in a folder of its own.
#[derive(Debug)]
struct Draft {
    path: PathBuf,
    began: Instant,
    ended: CancellationToken,
}

/// The folder of copies in the data directory.
#[derive(Debug)]
pub(in crate::node) struct Copies {
    store: Store,
    dir: PathBuf,
    has_windows_names: bool,
    drafts: Mutex<BTreeMap<u32, Draft>>,
    /// The entries that the database does not know.
    unknown: Mutex<BTreeSet<String>>,
    /// The entries that may be unused: those that were just made, and those of ended drafts and publications.
    released: Mutex<BTreeSet<String>>,
}

impl Copies {
    pub(in crate::node) fn open(store: Store) -> Result<Self, NodeProblem> {
        let dir = store.locate_copies();
        ensure_private_folder(&dir).map_err(|error| failed(&dir, &error))?;
        let has_windows_names = has_windows_names(&dir);
        let (drafts, unknown, released) = Default::default();
        Ok(Self { store, dir, has_windows_names, drafts, unknown, released })
    }

    /// Whether `path` is a copy, not a file of the user.
    pub(in crate::node) fn contains(&self, path: &Path) -> bool {
        path.starts_with(&self.dir)
    }

    /// Whether a copy can have this name.
    pub(in crate::node) fn can_store(&self, name: &str) -> bool {
        !self.has_windows_names || is_storable(name)
    }

    /// Chooses the path for a new copy, in a folder of its own. Blocks on the database.
    pub(in crate::node) fn choose_path(&self, name: &str) -> Result<PathBuf, NodeProblem> {
        let name = if self.can_store(name) { name.into() } else { adapt_name(name) };
        let path = self.dir.join(reserve_name(&self.store)?).join(&*name);
        self.release(&path);
        Ok(path)
    }

    /// Blocks on the database.
    pub(in crate::node) fn begin_draft(&self, name: &str, now: Instant) -> Result<u32, NodeProblem> {
        let mut drafts = self.drafts.lock();
        if drafts.len() >= MAX_DRAFTS {
            return Err(NodeProblem::usage(format!("{MAX_DRAFTS} files wait already"))
                .advise("share a folder with all of them"));
        }
        let number = rand::random();
        drafts.insert(number, Draft { path: self.choose_path(name)?, began: now, ended: CancellationToken::new() });
        Ok(number)
    }

    /// The path of a draft's file or folder.
    pub(in crate::node) fn find_draft(&self, number: u32) -> Result<PathBuf, NodeProblem> {
        self.read_draft(number, |draft| draft.path.clone())
    }

    /// Returns a token that is cancelled once the draft is published or discarded.
    pub(in crate::node) fn watch_draft(&self, number: u32) -> Result<CancellationToken, NodeProblem> {
        self.read_draft(number, |draft| draft.ended.clone())
    }

    fn read_draft<T>(&self, number: u32, read: impl FnOnce(&Draft) -> T) -> Result<T, NodeProblem> {
        let found = self.drafts.lock().get(&number).map(read);
        found
            .ok_or_else(|| NodeProblem::new(Code::NotFound, "the node no longer has this copy").advise("drop it again"))
    }

    pub(in crate::node) fn end_draft(&self, number: u32) {
        if let Some(draft) = self.drafts.lock().remove(&number) {
            draft.ended.cancel();
            self.release(&draft.path);
        }
    }

    /// Returns whether there were any.
    pub(in crate::node) fn end_old_drafts(&self, now: Instant) -> bool {
        let mut drafts = self.drafts.lock();
        let old = drafts.extract_if(.., |_, draft| now.saturating_duration_since(draft.began) >= DRAFT_LIFETIME);
        old.map(|(_, draft)| self.release(&draft.path)).count() > 0
    }

    /// Notes that the entry with this path in it may be unused. It ignores a user's own file.
    pub(in crate::node) fn release(&self, path: &Path) {
        self.released.lock().extend(self.find_entry(path));
    }

    pub(super) fn take_released(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.released.lock())
    }

    fn find_entry(&self, path: &Path) -> Option<String> {
        Some(path.strip_prefix(&self.dir).ok()?.iter().next()?.to_string_lossy().into_owned())
    }

    /// Saves `bytes` in a new file that only the user can read.
    pub(in crate::node) async fn save<B, E>(
        &self,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<PathBuf, NodeProblem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let store = self.store.clone();
        let name = run_blocking(move || reserve_name(&store)).await?;
        self.release(&self.dir.join(&name));
        let file = self.write(self.dir.clone(), Some(name), bytes).await?;
        run_blocking(move || {
            let path = file.path().to_owned();
            persist(file, &path, Durability::Durable).map_err(|error| failed(&path, &error))?;
            Ok(path)
        })
        .await
    }

    /// Like `save`, for a file of a draft. Publishing syncs all of them together.
    pub(in crate::node) async fn save_as<B, E>(
        &self,
        path: PathBuf,
        modified: Option<SystemTime>,
        bytes: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<(), NodeProblem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let path = allow_long(&path).map_err(|error| failed(&path, &error))?;
        let file = self.write(path.parent().unwrap_or(&self.dir).to_owned(), None, bytes).await?;
        run_blocking(move || {
            let dated = modified.map_or(Ok(()), |modified| file.as_file().set_modified(modified));
            dated.and_then(|()| persist(file, &path, Durability::Batched)).map_err(|error| failed(&path, &error))
        })
        .await
    }

    /// Saves a small file of a draft. Publishing syncs all of them together. Blocks on the disk.
    pub(in crate::node) fn save_small(
        path: &Path,
        modified: Option<SystemTime>,
        bytes: &[u8],
    ) -> Result<(), NodeProblem> {
        let save = || {
            let path = allow_long(path)?;
            let create = || create_private_options().write(true).truncate(true).open(&path);
            let mut file =
                create().or_else(|_| fs::create_dir_all(path.parent().unwrap_or(&path)).and_then(|()| create()))?;
            file.write_all(bytes)?;
            modified.map_or(Ok(()), |modified| file.set_modified(modified))
        };
        save().map_err(|error| failed(path, &error))
    }

    /// Makes a new copy outlast a power cut. Blocks on the disk.
    pub(in crate::node) fn sync(&self, path: &Path) -> io::Result<()> {
        if !path.is_file() {
            return sync_all_below(path.parent().unwrap_or(path));
        }
        // Syncing all at once would also wait for the data of other programs.
        sync(&fs::File::options().write(true).open(allow_long(path)?)?)?;
        path.ancestors().take_while(|entry| self.contains(entry)).try_for_each(sync_folder_of)
    }

    /// Returns the path of a folder's previews.
    pub(in crate::node) fn locate_previews(&self, folder: &Root) -> PathBuf {
        self.dir.join(format!("{}{PREVIEWS_ENDING}", hex::encode(folder)))
    }

    /// Writes a file that is deleted unless the caller keeps it. Without a `name`, it gets a random one.
    async fn write<B, E>(
        &self,
        dir: PathBuf,
        name: Option<String>,
        mut bytes: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<tempfile::NamedTempFile, NodeProblem>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: std::fmt::Display,
    {
        let created = run_blocking(move || {
            // The user may have deleted the folder of copies.
            let _exists = create_private_folder(&dir);
            let mut builder = tempfile::Builder::new();
            if let Some(name) = &name {
                builder.prefix(name).rand_bytes(0);
            }
            builder.tempfile_in(&dir).map_err(|error| failed(&dir, &error))
        });
        let (mut file, mut at) = (created.await?, 0u64);
        while let Some(part) = bytes.next().await {
            let part = part.map_err(|error| NodeProblem::failed(format!("the input ended early: {error}")))?;
            let dir = self.dir.clone();
            let (start, part_len) = (at, part.as_ref().len() as u64);
            file = run_blocking(move || match write_sparse(file.as_file(), start, part.as_ref()) {
                Ok(()) => Ok(file),
                Err(error) => Err(failed(&dir, &error)),
            })
            .await?;
            at = at.saturating_add(part_len);
        }
        Ok(file)
    }

    /// Deletes those of these entries that this database has made, and that neither a draft nor a publication needs. Blocks on the disk.
    ///
    /// All others stay. They may be younger than a restored database, and nothing else may have their data.
    pub(super) fn delete_unused(&self, names: BTreeSet<String>) -> Result<(), NodeProblem> {
        let explain = |error| failed(&self.dir, &error);
        let drafts: BTreeSet<_> = self.drafts.lock().values().filter_map(|it| self.find_entry(&it.path)).collect();
        let mut deleted = Vec::new();
        for name in names.difference(&drafts) {
            if self.store.is_copy_used(name)? {
                self.unknown.lock().remove(name);
                continue;
            }
            let proof = if self.store.has_made_copy(name)? {
                Proof::Ended
            } else if name.ends_with(PREVIEWS_ENDING) {
                Proof::Scratch
            } else {
                self.unknown.lock().insert(name.clone());
                continue;
            };
            let path = self.dir.join(name);
            if path.symlink_metadata().is_ok() {
                delete(&path, proof).map_err(explain)?;
            }
            deleted.push(name.clone());
        }
        let Some(any) = deleted.first() else { return Ok(()) };
        // The user may have deleted the folder of copies.
        if self.dir.exists() {
            sync_folder_of(&self.dir.join(any)).map_err(explain)?;
        }
        Ok(self.store.forget_copies(&deleted)?)
    }

    /// Does the same for all entries.
    pub(super) fn delete_all_unused(&self) -> Result<(), NodeProblem> {
        let mut names = list_names(&self.dir).map_err(|error| failed(&self.dir, &error))?;
        names.extend(self.store.list_copies()?);
        self.delete_unused(names)
    }

    /// Names the entries that deletions have left, because the database does not know them.
    pub(in crate::node) fn describe_unknown(&self) -> Option<UnknownCopies> {
        let mut names = Vec::from_iter(self.unknown.lock().clone());
        // The user may have moved them away since.
        names.retain(|name| self.dir.join(name).symlink_metadata().is_ok());
        if names.is_empty() {
            return None;
        }
        Some(UnknownCopies { dir: self.dir.display().to_string(), names })
    }
}

/// Chooses the name for a new entry, and records that the node makes it.
fn reserve_name(store: &Store) -> Result<String, NodeProblem> {
    let name = hex::encode(rand::random::<[u8; 8]>());
    store.add_copy(&name)?;
    Ok(name)
}

fn list_names(dir: &Path) -> io::Result<BTreeSet<String>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
    }
}

fn failed(path: &Path, error: &io::Error) -> NodeProblem {
    let problem = NodeProblem::failed(format!("cannot keep a copy in {}: {error}", path.display()));
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => problem.advise("free some space and try again"),
        _ => problem.advise("check that the data directory is yours and writable"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(unix)]
    use std::os::unix::fs::PermissionsExt;

    use crate::{
        formats::metadata::Metadata,
        storage::{
            content::Fingerprint,
            store::{Publication, PublicationState},
        },
    };

    fn describe(path: &Path) -> Publication {
        Publication {
            row: 0,
            metadata: Metadata::file("notes".into(), [1; 32], 10),
            path: path.to_owned(),
            copy: None,
            fingerprint: Fingerprint { len: 10, mtime_ns: 0 },
            patch: None,
            secret_key: [9; 32],
            expiry_day: 20_000,
            created: 1,
            state: PublicationState::Published,
            allow_weak: false,
        }
    }

    #[test]
    fn a_released_folder_stays_while_a_publication_has_it_as_its_source_or_its_earlier_one() {
        let dir = tempfile::tempdir().unwrap();
        let copies = Copies::open(Store::open(dir.path()).unwrap()).unwrap();
        let paths = [(); 3].map(|()| copies.choose_path("album").unwrap());
        paths.iter().for_each(|path| fs::create_dir_all(path).unwrap());
        let publication = Publication { copy: Some(paths[1].clone()), ..describe(&paths[0]) };
        copies.store.put_publication(&publication, &[]).unwrap();
        copies.delete_unused(copies.take_released()).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [true, true, false]);
    }

    #[tokio::test]
    async fn a_copy_is_private_and_goes_when_nothing_needs_it() {
        let dir = tempfile::tempdir().unwrap();
        let copies = Copies::open(Store::open(dir.path()).unwrap()).unwrap();
        let parts = futures::stream::iter(["some ", "notes"].map(Ok::<_, std::io::Error>));
        let path = copies.save(parts).await.unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"some notes");
        #[cfg(unix)]
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
        let row = copies.store.put_publication(&describe(&path), &[]).unwrap();
        copies.delete_all_unused().unwrap();
        assert!(path.exists());
        copies.store.remove_publication(row).unwrap();
        copies.delete_all_unused().unwrap();
        assert!(!path.exists());
        fs::remove_dir(dir.path().join("copies")).unwrap();
        copies.delete_all_unused().unwrap();
        copies.save(futures::stream::iter([Ok::<_, std::io::Error>("more")])).await.unwrap();
    }

    #[tokio::test]
    async fn a_copy_that_is_younger_than_a_restored_database_stays_and_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Copies::open(Store::open(dir.path()).unwrap()).unwrap();
        let (database, backup) = (dir.path().join("neblo.sqlite"), dir.path().join("backup"));
        drop(open());
        fs::copy(&database, &backup).unwrap();
        let path = open().save(futures::stream::iter([Ok::<_, std::io::Error>("notes")])).await.unwrap();
        fs::rename(&backup, &database).unwrap();
        let copies = open();
        copies.delete_all_unused().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"notes");
        assert_eq!(copies.describe_unknown().unwrap().names, [path.file_name().unwrap().to_str().unwrap()]);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_copy_of_a_disk_image_has_holes() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().unwrap();
        let copies = Copies::open(Store::open(dir.path()).unwrap()).unwrap();
        let parts = [vec![7; 1000], vec![0; 1 << 20], vec![7; 1000], vec![0; 1 << 20]];
        let path = copies.save(futures::stream::iter(parts.clone().map(Ok::<_, std::io::Error>))).await.unwrap();
        assert!(fs::read(&path).unwrap() == parts.concat());
        assert!(fs::metadata(&path).unwrap().blocks() < 100);
    }

    #[tokio::test]
    async fn an_interrupted_input_leaves_no_copy() {
        let dir = tempfile::tempdir().unwrap();
        let copies = Copies::open(Store::open(dir.path()).unwrap()).unwrap();
        let parts = futures::stream::iter([Ok("half"), Err(std::io::Error::other("gone"))]);
        assert!(copies.save(parts).await.unwrap_err().message.contains("gone"));
        assert_eq!(fs::read_dir(dir.path().join("copies")).unwrap().count(), 0);
    }
}
