//! Adds a draft to a folder that was dropped before. All functions block on the disk.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use neblo_durable::sync_all_below;
use neblo_platform::paths::allow_long;

use super::scan::Scan;
use crate::storage::{content::find_root, store::Entry, traces::Refused};

/// Copies the `earlier` files and those of the draft into the new folder `to`. Both stay as they are, in case publishing fails.
///
/// It fails if an earlier file is missing or damaged, because the new version would end a keeper's copy of it.
pub(super) fn merge(earlier: &[Entry], draft: &Scan, to: &Path) -> io::Result<()> {
    // Friends' disks may ignore case.
    let mut taken = BTreeMap::new();
    for file in earlier {
        if !file.path.metadata().is_ok_and(|found| found.len() == file.fingerprint.len) {
            return Err(io::Error::other(format!("the data directory has lost its file {}", file.name)));
        }
        copy_file(&file.path, &to.join(&file.name))?;
        taken.insert(file.name.to_lowercase(), Some(file.root));
    }
    for file in draft.files() {
        let root = find_root(file.path);
        let mut name = file.name.to_owned();
        let mut number = 1;
        while taken.get(&name.to_lowercase()).is_some_and(|other| root.is_none() || *other != root) {
            number += 1;
            name = add_number(file.name, number);
        }
        // The folder may have this very file already.
        if taken.insert(name.to_lowercase(), root).is_none() {
            copy_file(file.path, &to.join(name))?;
        }
    }
    // The node deletes the earlier folder next, which may be the last copy.
    sync_all_below(to)
}

fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let to = allow_long(to)?;
    fs::create_dir_all(to.parent().unwrap_or(&to))?;
    fs::copy(from, &to)?;
    File::options().write(true).open(&to)?.set_modified(from.metadata()?.modified()?)
}

fn add_number(path: &str, number: usize) -> String {
    match path.rsplit_once('.').filter(|(_, ending)| !ending.contains('/')) {
        Some((stem, ending)) => format!("{stem} ({number}).{ending}"),
        None => format!("{path} ({number})"),
    }
}

/// Lists the files that an album lacks after a draft was added to it.
pub(super) fn join_refused(mut earlier: Refused, added: Refused) -> Refused {
    for (why, names) in added {
        let all = earlier.entry(why).or_default();
        all.extend(names);
        all.sort();
        all.dedup();
    }
    earlier
}
