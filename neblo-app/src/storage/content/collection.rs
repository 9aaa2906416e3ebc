//! Folders on disk as collections.

use std::{
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use neblo_platform::{attributes::is_hidden, file_id::identify};

use super::{
    ContentError, Fingerprint, Foreign, Hashed, LeftOut, Manifest, ManifestEntry, ManifestError, Outboards, Patch,
    Reason, Root, consume, find_secret_folder, hash_with, is_partial, litter::is_likely_litter,
};
use crate::formats::names::check_relative_path;

/// Most files in a collection, including empty folders.
pub(crate) const MAX_FILES: usize = 200_000;
/// Most directory entries that a walk visits, including links and folders.
const MAX_ENTRIES: usize = 10 * MAX_FILES;

/// Selects which unusual files of a folder to publish.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Extras {
    /// Files and folders whose names start with a dot, or that Windows hides.
    pub hidden: bool,
    /// Private keys, passwords, and folders that hold them.
    pub secrets: bool,
}

impl Extras {
    /// Everything that can be read, even lock files and other litter of programs.
    pub(crate) const ALL: Self = Self { hidden: true, secrets: true };

    /// Lists all files below `dir`. It does not follow symbolic links.
    pub(crate) fn walk(self, dir: &Path) -> Result<Collection, CollectionError> {
        self.walk_own(dir, &mut |_, _| None)
    }

    /// Does the same without the entries that `judge` calls foreign. It gets the path of each, and whether that is a folder.
    pub(crate) fn walk_own(
        self,
        dir: &Path,
        judge: &mut dyn FnMut(&Path, bool) -> Option<Foreign>,
    ) -> Result<Collection, CollectionError> {
        let id = identify(dir).map_err(|e| ContentError::read("list", dir, e))?;
        let mut found = Collection {
            dir: dir.to_owned(),
            id,
            files: Vec::new(),
            empty_folders: Vec::new(),
            left_out: LeftOut::default(),
            extras: self,
        };
        let mut entry_count = 0usize;
        let mut folders = vec![(String::new(), dir.to_owned())];
        while let Some((prefix, folder)) = folders.pop() {
            let entries = match fs::read_dir(&folder) {
                Ok(entries) => entries,
                Err(error) if prefix.is_empty() => return Err(ContentError::read("list", &folder, error).into()),
                Err(_) => {
                    found.left_out.add(Reason::Unreadable, &folder);
                    continue;
                }
            };
            // Requesters see a folder with only hidden files or links as empty.
            let mut is_empty = true;
            for entry in entries {
                entry_count = entry_count.saturating_add(1);
                if found.files.len() >= MAX_FILES || entry_count > MAX_ENTRIES {
                    return Err(CollectionError::TooManyFiles { dir: dir.to_owned() });
                }
                let Ok(entry) = entry else {
                    found.left_out.add(Reason::Unreadable, &folder);
                    continue;
                };
                let mut path = entry.path();
                if self != Self::ALL && is_likely_litter(&entry.file_name()) {
                    found.left_out.add_litter(&path);
                    continue;
                }
                if let Some(foreign) = judge(&path, entry.file_type().is_ok_and(|kind| kind.is_dir())) {
                    found.left_out.add_foreign(foreign, &path);
                    continue;
                }
                let item = inspect(&entry, &path, &prefix, self);
                is_empty &= item.is_err();
                match item {
                    Err(reason) => {
                        found.left_out.add(reason, &path);
                        // A folder such as `.ssh` needs both options.
                        if reason == Reason::Secret && !self.hidden && is_hidden(&entry) {
                            found.left_out.add(Reason::Hidden, &path);
                        }
                    }
                    Ok(Item::Folder(relative)) => folders.push((format!("{relative}/"), path)),
                    Ok(Item::File(relative)) => {
                        // Unused capacity adds up in a large folder.
                        path.shrink_to_fit();
                        found.files.push((relative, path));
                    }
                }
            }
            if is_empty && let Some(relative) = prefix.strip_suffix('/') {
                found.empty_folders.push(relative.to_owned());
            }
        }
        found.files.sort();
        found.empty_folders.sort();
        Ok(found)
    }
}

/// Lists all files below `dir`, including hidden and secret ones.
pub(crate) fn walk(dir: &Path) -> Result<Collection, CollectionError> {
    Extras::ALL.walk(dir)
}

/// A folder's files, not yet hashed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Collection {
    /// The folder.
    pub dir: PathBuf,
    /// Relative path with `/`, and path on disk, sorted by the relative path.
    pub files: Vec<(String, PathBuf)>,
    /// Relative paths of empty folders, sorted.
    pub empty_folders: Vec<String>,
    /// Files left out, with the reasons.
    pub left_out: LeftOut,
    /// Device and inode number of the folder. Its path may lead to another one later.
    id: (u64, u64),
    extras: Extras,
}

/// One hashed file of a collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CollectionFile {
    /// The entry in the manifest.
    pub entry: ManifestEntry,
    /// Path on disk.
    pub path: PathBuf,
    /// Fingerprint when it was hashed.
    pub fingerprint: Fingerprint,
    pub patch: Option<Patch>,
}

/// The reason why a folder cannot be published.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CollectionError {
    /// More files than fit in a collection.
    #[error("{} contains more than {MAX_FILES} files; publish its parts, or an archive of it", dir.display())]
    TooManyFiles {
        /// The folder.
        dir: PathBuf,
    },
    /// Nothing to publish.
    #[error("{} contains no files that can be published{}", dir.display(), Because(why))]
    Empty {
        /// The folder.
        dir: PathBuf,
        /// Reasons for the files left out.
        why: Vec<String>,
    },
    /// A file of it cannot be read.
    #[error(transparent)]
    Content(#[from] ContentError),
    /// The manifest would exceed its limits.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
}

struct Because<'a>(&'a [String]);

impl std::fmt::Display for Because<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|sentence| write!(f, "\n  {sentence}"))
    }
}

/// A file or folder, with its path relative to the collection.
enum Item {
    File(String),
    Folder(String),
}

/// Decides whether to publish an entry of the folder `prefix`. An error says why not.
fn inspect(entry: &fs::DirEntry, path: &Path, prefix: &str, extras: Extras) -> Result<Item, Reason> {
    // The type of the entry itself, not of a link's target.
    let kind = entry.file_type().map_err(|_| Reason::Unreadable)?;
    if !extras.secrets && kind.is_dir() && find_secret_folder(path).is_some() {
        return Err(Reason::Secret);
    }
    let name = entry.file_name();
    if !extras.hidden && is_hidden(entry) {
        return Err(Reason::Hidden);
    }
    if is_partial(&name) {
        return Err(Reason::Unfinished);
    }
    if kind.is_symlink() {
        return Err(Reason::Link);
    }
    if !kind.is_dir() && !kind.is_file() {
        return Err(Reason::Special);
    }
    let relative = [prefix, name.to_str().ok_or(Reason::Name)?].concat();
    check_relative_path(&relative).map_err(|_| Reason::Name)?;
    Ok(if kind.is_dir() { Item::Folder(relative) } else { Item::File(relative) })
}

/// A hashed collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HashedCollection {
    /// Root of the manifest, which is the root of the collection.
    pub root: Root,
    /// The manifest as content.
    pub manifest: Vec<u8>,
    /// Bytes of all files together.
    pub size: u64,
    /// Its files.
    pub files: Vec<CollectionFile>,
    /// Files left out, with the reasons.
    pub left_out: LeftOut,
}

impl Collection {
    /// Device and inode number of the folder.
    pub(crate) fn id(&self) -> (u64, u64) {
        self.id
    }

    /// Hashes all files without saving hash trees, for comparisons.
    pub(crate) fn hash_only(
        self,
        progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<HashedCollection, CollectionError> {
        self.hash_files(None, progress)
    }

    /// Hashes all files as they are. It saves hash trees only if `outboards` is given.
    pub(crate) fn hash_files(
        self,
        outboards: Option<&Outboards>,
        progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<HashedCollection, CollectionError> {
        let mut read_before = 0u64;
        self.hash_each(&mut |path| {
            let hashed = hash_with(path, outboards, &mut |read| progress(read_before.saturating_add(read)))?;
            read_before = read_before.saturating_add(hashed.len);
            Ok(Some(hashed))
        })
    }

    /// Calls `hash` once for each file, in the order of their names. The collection lacks those for which that returns `None`.
    pub(crate) fn hash_each(
        mut self,
        hash: &mut dyn FnMut(&Path) -> Result<Option<Hashed>, ContentError>,
    ) -> Result<HashedCollection, CollectionError> {
        // Manifests are sorted, and each file is matched with its entry by position.
        self.files.sort();
        let mut entries = Vec::with_capacity(self.files.len());
        let mut sources = Vec::with_capacity(self.files.len());
        let mut left_out = self.left_out;
        let folder = fs::canonicalize(&self.dir).map_err(|e| ContentError::read("list", &self.dir, e))?;
        for (relative, path) in self.files {
            let hashed = hash(&path);
            // The walk found no link there, but hashing may come hours later.
            if fs::canonicalize(&path).is_ok_and(|found| found != folder.join(&relative)) {
                left_out.add(Reason::Link, &path);
                continue;
            }
            let hashed = match hashed {
                Ok(Some(hashed)) => hashed,
                Ok(None) => continue,
                Err(error) if error.is_about(&path) => {
                    left_out.add(if error.is_change() { Reason::Changing } else { Reason::Unreadable }, &path);
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            // Another folder may have had this name while the file was opened.
            let id_at = |path: &Path| identify(path).ok();
            if id_at(&path) != Some(hashed.file) {
                left_out.add(Reason::Changing, &path);
                continue;
            }
            if id_at(&self.dir) != Some(self.id) {
                return Err(ContentError::changed(&self.dir, "another folder took its place").into());
            }
            if !self.extras.secrets && hashed.secret.is_some() {
                left_out.add(Reason::Secret, &path);
                continue;
            }
            entries.push(ManifestEntry { path: relative, root: hashed.root, len: hashed.len });
            sources.push((path, hashed.fingerprint, hashed.patch));
        }
        if entries.is_empty() {
            let why = left_out.sentences(&self.dir);
            return Err(CollectionError::Empty { dir: self.dir.clone(), why });
        }
        let listed = Manifest::new(entries)?.with_empty_folders(self.empty_folders)?;
        let (manifest, size) = (listed.encode()?, listed.size());
        let mut files = Vec::with_capacity(sources.len());
        let pairs = consume(listed.into_files()).zip(consume(sources));
        files.extend(pairs.map(|(entry, (path, fingerprint, patch))| CollectionFile {
            entry,
            path,
            fingerprint,
            patch,
        }));
        Ok(HashedCollection { root: *blake3::hash(&manifest).as_bytes(), manifest, size, files, left_out })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, path: &str, text: &str) {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn hash(dir: &Path, extras: Extras) -> HashedCollection {
        extras.walk(dir).unwrap().hash_only(&mut |_| ControlFlow::Continue(())).unwrap()
    }

    fn names(hashed: &HashedCollection) -> Vec<&str> {
        hashed.files.iter().map(|file| file.entry.path.as_str()).collect()
    }

    #[test]
    fn a_folder_becomes_a_sorted_manifest_with_verified_roots() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "b/two.txt", "two");
        write(dir.path(), "a.txt", "one");
        write(dir.path(), "b/empty", "");
        fs::create_dir_all(dir.path().join("c/nothing")).unwrap();
        write(dir.path(), "drafts/.gitkeep", "");
        let hashed = hash(dir.path(), Extras::default());
        assert_eq!(names(&hashed), ["a.txt", "b/empty", "b/two.txt"]);
        let manifest = Manifest::decode(&hashed.manifest).unwrap();
        assert_eq!(manifest.empty_folders(), ["c/nothing", "drafts"]);
        assert_eq!(hashed.size, 6);
        assert_eq!(manifest.files().last().unwrap().root, *blake3::hash(b"two").as_bytes());
        assert_eq!(hashed.left_out.count(Reason::Hidden), 1);
    }

    #[cfg(unix)]
    #[test]
    fn links_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        write(other.path(), "secret", "x");
        write(dir.path(), "a", "x");
        std::os::unix::fs::symlink(other.path(), dir.path().join("folder")).unwrap();
        std::os::unix::fs::symlink(other.path().join("secret"), dir.path().join("file")).unwrap();
        std::os::unix::fs::symlink(dir.path(), dir.path().join("loop")).unwrap();
        let hashed = hash(dir.path(), Extras::ALL);
        assert_eq!(names(&hashed), ["a"]);
        assert_eq!(hashed.left_out.count(Reason::Link), 3);
    }

    #[test]
    fn files_that_change_meanwhile_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        ["a", "gone", "log"].iter().for_each(|name| write(dir.path(), name, "x"));
        let walked = Extras::ALL.walk(dir.path()).unwrap();
        fs::remove_file(dir.path().join("gone")).unwrap();
        write(dir.path(), "log", &"x".repeat(3 << 20));
        let hashed = walked.hash_only(&mut |_| {
            let mut log = fs::File::options().append(true).open(dir.path().join("log")).unwrap();
            std::io::Write::write_all(&mut log, b"line").unwrap();
            ControlFlow::Continue(())
        });
        let hashed = hashed.unwrap();
        assert_eq!(names(&hashed), ["a"]);
        assert_eq!(hashed.left_out.count(Reason::Changing), 2);
    }

    #[cfg(unix)]
    #[test]
    fn a_link_made_after_the_walk_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        write(other.path(), "b", "secret");
        write(dir.path(), "a", "x");
        write(dir.path(), "folder/b", "x");
        let walked = Extras::ALL.walk(dir.path()).unwrap();
        fs::remove_dir_all(dir.path().join("folder")).unwrap();
        std::os::unix::fs::symlink(other.path(), dir.path().join("folder")).unwrap();
        let hashed = walked.hash_only(&mut |_| ControlFlow::Continue(())).unwrap();
        assert_eq!(names(&hashed), ["a"]);
        assert_eq!(hashed.left_out.count(Reason::Link), 1);
    }

    #[test]
    fn a_folder_that_takes_the_place_of_another_is_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let photos = dir.path().join("photos");
        write(&photos, "a", "x");
        let walked = Extras::ALL.walk(&photos).unwrap();
        fs::rename(&photos, dir.path().join("old")).unwrap();
        write(&photos, "a", "secret");
        let error = walked.hash_only(&mut |_| ControlFlow::Continue(())).unwrap_err();
        assert!(matches!(error, CollectionError::Content(ContentError::SourceChanged { .. })), "{error}");
    }

    #[test]
    fn hidden_files_and_keys_are_published_only_on_request() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "readme.txt", "read me");
        write(dir.path(), "src/.DS_Store", "x");
        write(dir.path(), ".git/config", "password");
        write(dir.path(), "deploy/server.key", "-----BEGIN PRIVATE KEY-----\nMII");
        write(dir.path(), "backup/.ssh/config", "Host x");
        let plain = hash(dir.path(), Extras::default());
        assert_eq!(names(&plain), ["readme.txt"]);
        assert_eq!((plain.left_out.count(Reason::Hidden), plain.left_out.count(Reason::Secret)), (3, 2));
        let hidden = hash(dir.path(), Extras { hidden: true, secrets: false });
        assert_eq!(names(&hidden), [".git/config", "readme.txt", "src/.DS_Store"]);
        assert_eq!(hash(dir.path(), Extras::ALL).files.len(), 5);
    }

    #[test]
    fn a_hidden_folder_with_keys_names_both_options() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), ".ssh/config", "Host x");
        let counts = |hidden, secrets| {
            let left_out = Extras { hidden, secrets }.walk(dir.path()).unwrap().left_out;
            (left_out.count(Reason::Hidden), left_out.count(Reason::Secret))
        };
        assert_eq!(counts(false, false), (1, 1));
        assert_eq!(counts(true, false), (0, 1));
        assert_eq!(counts(false, true), (1, 0));
        assert_eq!(counts(true, true), (0, 0));
    }

    #[test]
    fn unfinished_downloads_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["a", "b.neblo-part", "b.neblo-ranges", "b.neblo-ranges~", "c.0a.neblo-part/d"] {
            write(dir.path(), name, "x");
        }
        let hashed = hash(dir.path(), Extras::ALL);
        assert_eq!(names(&hashed), ["a"]);
        assert_eq!(hashed.left_out.count(Reason::Unfinished), 4);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_with_an_invalid_name_does_not_stop_the_others() {
        use std::os::unix::ffi::OsStrExt;
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "a.txt", "a");
        write(dir.path(), "back\\slash", "x");
        write(dir.path(), "line\nbreak", "x");
        fs::write(dir.path().join(std::ffi::OsStr::from_bytes(b"caf\xe9.txt")), "x").unwrap();
        let hashed = hash(dir.path(), Extras::default());
        assert_eq!(names(&hashed), ["a.txt"]);
        assert_eq!(hashed.left_out.count(Reason::Name), 3);
    }

    #[test]
    fn a_missing_folder_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let error = walk(&dir.path().join("none")).unwrap_err();
        assert!(matches!(error, CollectionError::Content(ContentError::NotFound { .. })));
    }
}
