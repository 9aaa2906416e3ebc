//! Folders that the user has moved elsewhere, with a link in their place. They may be on another disk, and that may be missing.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use neblo_durable::sync;
use neblo_platform::{attributes::mark_as_downloaded, file_id::identify, rename::rename};

use super::{Item, Mirror, Missing, list_folders_above};
use crate::storage::{
    deletion::{Proof, delete_file},
    mount::is_empty_folder,
};

impl Mirror {
    /// Finds a link above `path` whose drive seems to be missing.
    pub(super) fn find_broken_link<'a>(&self, path: &'a str) -> Option<&'a str> {
        list_folders_above(path).find(|folder| {
            let (link, find_device) = (self.base.join(folder), |path: &Path| identify(path).ok().map(|id| id.0));
            // A drive may leave the folder at which it was mounted.
            let is_unmounted = || {
                is_empty_folder(&link)
                    && find_device(&link) == find_device(&self.base)
                    && self
                        .written
                        .iter()
                        .any(|mark| !mark.path.ends_with('/') && Path::new(&mark.path).starts_with(folder))
            };
            link.is_symlink() && (!link.exists() || is_unmounted())
        })
    }

    /// Removes the items behind such links. Returns those that the follower has not written yet.
    pub(in super::super) fn leave_out_unreachable(&self, items: &mut Vec<Item>) -> Vec<Missing> {
        let (mut missing, mut links) = (Vec::new(), BTreeMap::new());
        items.retain(|Item { entry, .. }| {
            let path = self.locate(&entry.path);
            let folder = list_folders_above(&path).next_back().unwrap_or_default().to_owned();
            let Some(link) = links.entry(folder).or_insert_with(|| self.find_broken_link(&path).map(str::to_owned))
            else {
                return true;
            };
            if !self.has_placed(&path, &entry.root) {
                let why = format!("your link {link} leads to no files; connect its drive, or delete the link");
                missing.push(Missing { path: entry.path.clone(), why });
            }
            false
        });
        missing
    }
}

/// Moves a file, also to another disk.
pub(super) fn move_file(from: &Path, to: &Path) -> io::Result<()> {
    match rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            rename(&copy_beside(from, to)?, to).and_then(|()| delete_file(from, Proof::Duplicate))
        }
        renamed => renamed,
    }
}

/// Copies a file into the folder of `target`. The copy has the name of an unfinished download, and the same one after a crash.
pub(super) fn copy_beside(from: &Path, target: &Path) -> io::Result<PathBuf> {
    let name = blake3::hash(target.as_os_str().as_encoded_bytes()).to_hex();
    let path = target.with_file_name(format!(".{name:.16}.neblo-part"));
    let write = || {
        let mut original = File::open(from)?;
        let (found, mut copy) = (original.metadata()?, File::create(&path)?);
        // Some file systems have no modes, dates or marks.
        let _ = (copy.set_permissions(found.permissions()), mark_as_downloaded(&copy, &path));
        io::copy(&mut original, &mut copy)?;
        let _ = found.modified().map(|time| copy.set_modified(time));
        sync(&copy)
    };
    let _is_new = delete_file(&path, Proof::Scratch);
    write().inspect_err(|_| _ = delete_file(&path, Proof::Scratch)).map(|()| path)
}
