//! Decides which entries of a shared folder are not its user's own.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{Fetched, Key, derive_entry_keys, derive_path_key, explain, read_identity, read_keys};
use crate::{problem::NodeProblem, storage::content::Foreign};

/// Marks the data directory of any node.
const DATABASE: &str = "neblo.sqlite";
/// Marks a keeper's folder. Release 0.2.2 wrote none.
const KEPT_LABEL: &str = ".neblo-kept";
/// The entries of a data directory that hold other people's files, or tell which ones its user has looked at.
const STORES: [&str; 4] = ["kept", "outboards", "copies", "catalogue"];

/// Judges the entries of one shared folder, as a walk meets them.
#[derive(Debug)]
pub(in crate::node) struct Filter<'a> {
    fetched: &'a Fetched,
    /// The keys of the user's other nodes.
    other_keys: BTreeSet<Key>,
    /// The real paths of the [`STORES`] of all the user's nodes. A link may lead from a data directory into a shared folder.
    stores: BTreeSet<PathBuf>,
    source: &'a Path,
    real_source: PathBuf,
    /// The folder of the last entry, and its identity if a download has gone there.
    folder: (PathBuf, Option<Key>),
}

impl Fetched {
    /// Creates the filter for the shared folder `source`.
    pub(in crate::node) fn create_filter<'a>(&'a self, source: &'a Path) -> Result<Filter<'a>, NodeProblem> {
        let (others, mut other_keys) = (list_other_nodes(&self.data_dir), BTreeSet::new());
        for dir in &others {
            match read_keys(dir) {
                // Another user owns that node.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                read => other_keys.extend(read.map_err(|error| explain(&error))?),
            }
        }
        let stores = others.iter().chain([&self.data_dir]).flat_map(|dir| STORES.map(|name| dir.join(name)));
        let stores = stores.filter_map(|it| it.canonicalize().ok()).collect();
        let real_source = source.canonicalize().unwrap_or_else(|_| source.to_owned());
        Ok(Filter { fetched: self, other_keys, stores, source, real_source, folder: Default::default() })
    }
}

impl Filter<'_> {
    pub(in crate::node) fn judge(&mut self, path: &Path, is_folder: bool) -> Option<Foreign> {
        let (real_path, folder) = (self.real_source.join(path.strip_prefix(self.source).ok()?), path.parent()?);
        let is_store = || STORES.iter().any(|it| path.ends_with(it)) && folder.join(DATABASE).exists();
        if self.stores.contains(&real_path) || is_store() || is_folder && is_node_folder(path) {
            return Some(Foreign::OfNode);
        }
        if self.folder.0 != folder {
            self.folder = (folder.to_owned(), read_identity(folder).filter(|it| self.has(it)));
        }
        let is_entry = |folder| derive_entry_keys(&folder, path).any(|it| self.has(&it));
        (self.has(&derive_path_key(&real_path)) || self.folder.1.is_some_and(is_entry)).then_some(Foreign::Fetched)
    }

    fn has(&self, key: &Key) -> bool {
        // Its own node may begin a download during the walk.
        self.other_keys.contains(key) || self.fetched.keys.lock().contains(key)
    }
}

/// Whether a folder is a data directory, or holds a keeper's copies. Its user may have renamed it, so its content counts too.
fn is_node_folder(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    let is_copy = name.len() == 64 && name.iter().all(u8::is_ascii_hexdigit) && path.join("outboards").is_dir();
    is_copy || name.starts_with(b"neblo-kept-") || [DATABASE, KEPT_LABEL].iter().any(|it| path.join(it).exists())
}

/// Lists the data directories of the user's other circles, which lie beside this one, and of the circles that the user has left.
fn list_other_nodes(data_dir: &Path) -> Vec<PathBuf> {
    let list = |folder: &Path, prefix: &str| -> Vec<PathBuf> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.filter(|it| it.file_name().to_string_lossy().starts_with(prefix)).map(|it| it.path()).collect()
    };
    let mut all = data_dir.parent().map(|parent| list(parent, "neblo")).unwrap_or_default();
    all.retain(|dir| dir != data_dir);
    let left: Vec<_> = all.iter().map(PathBuf::as_path).chain([data_dir]).flat_map(|dir| list(dir, "left-")).collect();
    all.into_iter().chain(left).filter(|dir| dir.join(DATABASE).exists()).collect()
}
