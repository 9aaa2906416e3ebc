//! Sorts the staging folder before a download goes on. Its data may come from an earlier version, with other names and contents.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use neblo_platform::rename::rename_new;

use super::Item;
use crate::{
    problem::{NextStep, NodeProblem},
    storage::{
        content::{ManifestEntry, PartialData, Root, find_root, is_partial},
        deletion::{Proof, delete_file, delete_folder},
        mount::remove_empty_folders,
    },
};

/// Data that a wanted file needs under another name.
enum Spare {
    Whole(Root, PathBuf),
    Partial(PartialData),
}

impl Spare {
    fn move_to(self, destination: &Path) -> io::Result<Self> {
        fs::create_dir_all(destination.parent().unwrap_or(destination))?;
        match self {
            Self::Whole(root, path) => {
                rename_new(&path, destination).map(|()| Self::Whole(root, destination.to_owned()))
            }
            Self::Partial(data) => data.move_to(destination).map(Self::Partial),
        }
    }
}

/// Gives the data in `staging` the names of the `wanted` files, and deletes the rest. Returns the complete files. Blocks on the disk.
pub(super) fn sort_staging(staging: &Path, wanted: &[Item]) -> Result<BTreeSet<String>, NodeProblem> {
    sort(staging, wanted).map_err(|error| {
        NodeProblem::failed(format!("cannot tidy up {}: {error}", staging.display()))
            .next(NextStep::ChooseWritableFolder)
    })
}

fn sort(staging: &Path, wanted: &[Item]) -> io::Result<BTreeSet<String>> {
    let (found, mut complete) = (list_files(staging)?, BTreeSet::new());
    prune(staging);
    if found.is_empty() {
        return Ok(complete);
    }
    let (mut by_root, mut lengths) = (BTreeMap::<Root, Vec<&ManifestEntry>>::new(), BTreeSet::new());
    for Item { entry, .. } in wanted {
        by_root.entry(entry.root).or_default().push(entry);
        lengths.insert(entry.len);
    }
    let by_path: BTreeMap<_, _> = wanted.iter().map(|item| (staging.join(&item.entry.path), &item.entry)).collect();
    let (mut in_place, mut spares) = (BTreeSet::new(), Vec::new());
    for (path, len) in &found {
        let entry = by_path.get(path);
        if entry.is_none() && path.file_name().is_some_and(is_partial) {
            let Some(data) = PartialData::read(path) else { continue };
            match by_root.get(&data.root) {
                Some(same) if same.iter().any(|it| data.is_for(&staging.join(&it.path))) => {
                    in_place.extend([data.part, data.ranges])
                }
                Some(_) => spares.push(Spare::Partial(data)),
                None => {}
            }
        } else if let Some(root) = lengths.contains(len).then(|| find_root(path)).flatten() {
            if let Some(entry) = entry.filter(|entry| entry.root == root) {
                complete.insert(entry.path.clone());
                in_place.insert(path.clone());
            } else if by_root.contains_key(&root) {
                spares.push(Spare::Whole(root, path.clone()));
            }
        }
    }
    if in_place.len() == found.len() {
        return Ok(complete);
    }
    // Two files may have swapped their names, so all leave first. After a crash, the next call finds them there.
    let aside = staging.join(hex::encode(rand::random::<[u8; 8]>()));
    let moved = spares.into_iter().enumerate().map(|(number, spare)| spare.move_to(&aside.join(number.to_string())));
    let mut spares: Vec<_> = moved.filter_map(Result::ok).collect();
    for (path, _) in found.iter().filter(|(path, _)| !in_place.contains(path)) {
        delete_file(path, Proof::Scratch).or_else(ignore_missing)?;
    }
    prune(staging);
    spares.sort_by_key(|spare| matches!(spare, Spare::Partial(_)));
    for spare in spares {
        let (Spare::Whole(root, _) | Spare::Partial(PartialData { root, .. })) = spare;
        let Some(same) = by_root.get_mut(&root) else { continue };
        let Some(entry) = std::iter::from_fn(|| same.pop()).find(|it| !complete.contains(&it.path)) else { continue };
        // If the disk refuses the name, the download says so.
        if let Ok(Spare::Whole(..)) = spare.move_to(&staging.join(&entry.path)) {
            complete.insert(entry.path.clone());
        }
    }
    delete_folder(aside, Proof::Scratch).or_else(ignore_missing).map(|()| complete)
}

/// Removes empty folders. One may have the name of a file in this version.
fn prune(staging: &Path) {
    fs::read_dir(staging).into_iter().flatten().flatten().for_each(|entry| remove_empty_folders(&entry.path()));
}

/// Lists all files below a folder, with their lengths.
pub(super) fn list_files(folder: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let (mut files, mut folders) = (Vec::new(), Vec::from_iter(folder.is_dir().then(|| folder.to_owned())));
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let (path, found) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
            if found.is_dir() { folders.push(path) } else { files.push((path, found.len())) }
        }
    }
    Ok(files)
}

pub(super) fn ignore_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::{Content, MemoryContent, PartFile, Sink};

    #[test]
    fn data_follows_its_file_to_a_new_name_and_the_rest_goes() {
        let dir = tempfile::tempdir().unwrap();
        let (staging, film) = (dir.path(), MemoryContent::new(vec![7; 3 << 20]));
        fs::create_dir(staging.join("old")).unwrap();
        for (name, text) in [("a", "one"), ("b", "two"), ("same", "three"), ("old/gone", "four"), ("titles", "none")] {
            fs::write(staging.join(name), text).unwrap();
        }
        let (part, mut slice) =
            (PartFile::open(&staging.join("old/film"), film.root(), film.len(), false).unwrap(), Vec::new());
        film.encode(0..1 << 20, &mut slice).unwrap();
        part.write_slice(0..1 << 20, &slice).unwrap();
        part.save().unwrap();
        drop(part);
        let mut wanted = [("a", "two"), ("b", "one"), ("same", "three"), ("titles", "some"), ("new/film", "")]
            .map(|(path, text)| Item::of(path, text.as_bytes()));
        (wanted[4].entry.root, wanted[4].entry.len) = (film.root(), film.len());
        for _again in 0..2 {
            assert_eq!(Vec::from_iter(sort_staging(staging, &wanted).unwrap()), ["a", "b", "same"]);
            assert_eq!(fs::read(staging.join("a")).unwrap(), b"two");
            assert_eq!(PartFile::find_kept(&staging.join("new/film"), &film.root(), film.len()), 1 << 20);
            assert_eq!(list_files(staging).unwrap().len(), 5);
            assert!(!staging.join("old").exists());
        }
    }
}
