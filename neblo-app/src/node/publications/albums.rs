//! Adds a draft to a folder that was dropped before. All functions block on the disk.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use neblo_durable::sync_all_below;
use neblo_platform::paths::allow_long;

use super::scan::Scan;
use crate::storage::content::find_root;

/// Files that got a number, each with the names that were taken.
#[derive(Debug, Default)]
pub(super) struct Renamed(Vec<(String, Vec<String>)>);

/// Copies the files of both folders into the new folder `to`. They stay as they are, in case publishing fails.
pub(super) fn merge(earlier: &Scan, draft: &Scan, to: &Path) -> io::Result<Renamed> {
    // Friends' disks may ignore case.
    let (mut taken, mut renamed) = (BTreeSet::new(), Renamed::default());
    for file in earlier.files().chain(draft.files()) {
        let (mut name, mut tried) = (file.name.to_owned(), Vec::new());
        while !taken.insert(name.to_lowercase()) {
            tried.push(name);
            name = add_number(file.name, tried.len() + 1);
        }
        let path = allow_long(&to.join(&name))?;
        fs::create_dir_all(path.parent().unwrap_or(to))?;
        fs::copy(file.path, &path)?;
        File::options().write(true).open(&path)?.set_modified(file.path.metadata()?.modified()?)?;
        renamed.0.extend((!tried.is_empty()).then_some((name, tried)));
    }
    Ok(renamed)
}

fn add_number(path: &str, number: usize) -> String {
    match path.rsplit_once('.').filter(|(_, ending)| !ending.contains('/')) {
        Some((stem, ending)) => format!("{stem} ({number}).{ending}"),
        None => format!("{path} ({number})"),
    }
}

impl Renamed {
    /// Deletes the files that the folder had already. Only cleaned copies show that, because the earlier files may be such copies.
    pub(super) fn finish(self, folder: &Path) -> io::Result<()> {
        for (name, taken) in self.0 {
            let root = find_root(&folder.join(&name));
            if root.is_some() && taken.iter().any(|other| find_root(&folder.join(other)) == root) {
                fs::remove_file(folder.join(name))?;
            }
        }
        // The node deletes the earlier folder next, which may be the last copy.
        sync_all_below(folder)
    }
}
