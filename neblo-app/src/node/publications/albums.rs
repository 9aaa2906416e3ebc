//! Adds a draft to a folder that was dropped before.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::Path;

use neblo_durable::sync_all_below;
use neblo_platform::paths::allow_long;

use super::{Publications, scan::Scan};
use crate::{
    formats::metadata::media_type_of,
    model::Namesakes,
    node::run_blocking,
    problem::NodeProblem,
    storage::{
        content::{Extras, find_root},
        store::Entry,
        traces::Refused,
    },
};

/// Whether a file replaces one of the same name. That is its correction, unless a camera or a recorder may have used a name twice.
fn replaces_namesake(name: &str) -> bool {
    const DOCUMENT_TYPES: [&str; 9] = [
        "text/",
        "application/pdf",
        "application/rtf",
        "application/msword",
        "application/epub",
        "application/json",
        "application/vnd.ms-",
        "application/vnd.oasis.",
        "application/vnd.openxmlformats-",
    ];
    let media_type = media_type_of(name);
    DOCUMENT_TYPES.iter().any(|kind| media_type.starts_with(kind))
}

impl Publications {
    /// Says what adding a draft to a dropped folder does to files of the same name.
    pub(crate) async fn list_namesakes(&self, draft: u32, album: &str) -> Result<Namesakes, NodeProblem> {
        let draft = self.contents.copies.find_draft(draft)?;
        let Some(album) = self.list_dropped_albums(album).pop() else { return Ok(Namesakes::default()) };
        let store = self.node.store().clone();
        run_blocking(move || {
            let earlier = store.entries(album.publication.row)?;
            let taken: BTreeSet<_> = earlier.iter().map(|file| file.name.to_lowercase()).collect();
            let draft = Scan::take(&draft, Extras::default())?;
            let names =
                draft.files().map(|file| file.name.to_owned()).filter(|name| taken.contains(&name.to_lowercase()));
            let (replacing, numbered) = names.partition(|name| replaces_namesake(name));
            Ok(Namesakes { numbered, replacing })
        })
        .await
    }
}

/// Copies the `earlier` files and those of the draft into the new folder `to`. Both stay as they are, in case publishing fails.
///
/// It fails if an earlier file is missing or damaged, because the new version would end a keeper's copy of it. Blocks on the disk.
pub(super) fn merge(earlier: &[Entry], draft: &Scan, to: &Path) -> io::Result<()> {
    // Friends' disks may ignore case.
    let mut taken = BTreeMap::new();
    let replaced: BTreeSet<_> =
        draft.files().filter(|file| replaces_namesake(file.name)).map(|file| file.name.to_lowercase()).collect();
    for file in earlier.iter().filter(|file| !replaced.contains(&file.name.to_lowercase())) {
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
