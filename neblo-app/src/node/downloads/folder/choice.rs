//! Selects the files of a folder to fetch, and groups small ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    mem,
    ops::Range,
};

use super::{Item, contents::decode_list};
use crate::{
    formats::names::{
        self, fold,
        windows::{adapt_paths, describe_change, explain_renaming},
    },
    problem::NodeProblem,
    storage::content::{Attributes, ManifestEntry, consume},
};

/// Most files in one group of small files.
const GROUP_FILES: usize = 256;
/// Most bytes in such a group.
const GROUP_BYTES: u64 = 4 << 20;
/// Number of skipped files named in a message.
const NAMED: usize = 5;

/// The files and folders to fetch.
pub(super) struct Choice {
    pub(super) items: Vec<Item>,
    pub(super) empty_folders: Vec<String>,
    /// Number of folders that the download creates.
    pub(super) folders: usize,
    /// Names the hidden files that are left out, for the user.
    pub(super) left_out: Option<String>,
    /// Names the files that get other names, for the user.
    pub(super) renamed: Option<String>,
}

/// The places of items that have the same [folded](fold) path.
struct Alike {
    first: usize,
    last: usize,
}

/// Reads the list of a folder's files. This takes long for a large folder. `adapts_names` is for a disk with the rules of Windows.
pub(super) fn read_list(
    list: Vec<u8>,
    attributes: &[Attributes],
    hidden: bool,
    adapts_names: bool,
) -> Result<Choice, NodeProblem> {
    let manifest = decode_list(list)?;
    let folders = manifest.folders();
    let mut empty_folders = manifest.empty_folders().to_vec();
    let mut files = manifest.into_files();
    let mut changes = Vec::new();
    if adapts_names {
        // Only the first ones are shown.
        let record = |old: &str, new: &str| {
            changes.push(if changes.len() < NAMED { describe_change(old, new) } else { String::new() })
        };
        adapt_paths(files.iter_mut().map(|file| &mut file.path).chain(&mut empty_folders), record);
    }
    let renamed = (!changes.is_empty()).then(|| explain_renaming(&list_names(&changes)));
    empty_folders.retain(|path| hidden || !is_hidden(path));
    let (items, skipped) = choose(files, attributes, hidden);
    let left_out = (!skipped.is_empty()).then(|| {
        let number = count_files(skipped.len());
        format!("left out {number} that programs may run without asking: {}", list_names(&skipped))
    });
    Ok(Choice { items, empty_folders, folders, left_out, renamed })
}

/// Returns the files to fetch and the names of skipped hidden files.
fn choose(files: Vec<ManifestEntry>, attributes: &[Attributes], hidden: bool) -> (Vec<Item>, Vec<String>) {
    // Attributes are usable only if there is one for each file.
    let attributes = if attributes.len() == files.len() { attributes } else { &[] };
    let (mut items, mut left_out) = (Vec::<Item>::with_capacity(files.len()), Vec::new());
    let (hasher, mut places) = (RandomState::new(), BTreeMap::<u64, Alike>::new());
    let repositories = find_repositories(&files);
    for (place, entry) in consume(files).enumerate() {
        let folded = fold(&entry.path);
        let (folder, file) = split_path(&folded);
        // Without this file git sees no repository, and obeys none of its settings.
        let is_head = file == "head" && repositories.contains(folder);
        if !hidden && (is_head || is_hidden(&entry.path)) {
            left_out.push(entry.path);
            continue;
        }
        let here = items.len();
        let same = places.entry(hasher.hash_one(folded.as_str())).or_insert(Alike { first: here, last: here });
        // Each path is copied once at most. Otherwise, a publisher could have one long path copied for each short one.
        let before = items.get(mem::replace(&mut same.last, here));
        let alike = before.map(|before| before.entry.path.clone());
        items.push(Item { entry, attributes: attributes.get(place).copied(), alike });
    }
    find_folders_alike(&mut items, &places, &hasher);
    (items, left_out)
}

/// Finds files that have nearly the same name as a folder. `places` has the hash of each item's [folded](fold) path. The
/// paths themselves would take several times the memory.
fn find_folders_alike(items: &mut [Item], places: &BTreeMap<u64, Alike>, hasher: &RandomState) {
    let mut before = String::new();
    for place in 0..items.len() {
        let Some(path) = items.get(place).map(|item| fold(&item.entry.path)) else { break };
        let mut below = path.as_str();
        while let Some((folder, _)) = below.rsplit_once('/') {
            // The folders above were looked up with the path before.
            if before.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/')) {
                break;
            }
            if let Some(item) = places.get(&hasher.hash_one(folder)).and_then(|same| items.get_mut(same.first)) {
                item.alike = Some(folder.to_owned());
            }
            below = folder;
        }
        before = path;
    }
}

/// Folders that may be git repositories without being hidden, [folded](fold). Shells often run git in each folder that
/// their user enters, and its settings name programs to run.
fn find_repositories(files: &[ManifestEntry]) -> BTreeSet<String> {
    let folded = files.iter().map(|entry| fold(&entry.path));
    let folders = folded.filter_map(|path| {
        let (folder, file) = split_path(&path);
        matches!(file, "config" | "commondir").then(|| folder.to_owned())
    });
    folders.collect()
}

/// Splits a path into its folder and the name in it.
fn split_path(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Whether a file or one of its parent folders is hidden. Programs read such files without asking: `.git/config`,
/// `.profile`, `.config/autostart`.
fn is_hidden(path: &str) -> bool {
    path.split('/').any(names::is_hidden)
}

/// Lists the first names and counts the others.
pub(super) fn list_names(names: &[impl AsRef<str>]) -> String {
    let more = names.len().saturating_sub(NAMED);
    let first = names.iter().take(NAMED).map(AsRef::as_ref).collect::<Vec<&str>>().join(", ");
    if more == 0 { first } else { format!("{first} and {more} more") }
}

fn count_files(number: usize) -> String {
    format!("{number} file{}", if number == 1 { "" } else { "s" })
}

/// Separates files that must wait until others are complete. Returns lists to fetch one after the other.
pub(super) fn separate(mut items: Vec<Item>) -> Vec<Vec<Item>> {
    // The partial data of another file may have this name until that file is complete.
    let has_partial_name = |item: &mut Item| item.entry.path.contains(".neblo-");
    let last: Vec<_> = items.extract_if(.., has_partial_name).map(|item| vec![item]).collect();
    let alike: Vec<_> = items.extract_if(.., |item| item.alike.is_some()).collect();
    let mut lists = vec![items];
    // The list of each file that others may wait for. Files with different names can go together.
    let mut places = BTreeMap::<String, usize>::new();
    for item in alike {
        let before = item.alike.as_ref().and_then(|path| places.get(path)).copied().unwrap_or_default();
        let place = before.saturating_add(1);
        places.insert(item.entry.path.clone(), place);
        match lists.get_mut(place) {
            Some(list) => list.push(item),
            None => lists.push(vec![item]),
        }
    }
    lists.extend(last);
    lists
}

/// Groups small files to open them together. Returns the places of each group.
pub(super) fn group(items: &[Item]) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut bytes = 0u64;
    for (place, item) in items.iter().enumerate() {
        bytes = bytes.saturating_add(item.entry.len);
        match groups.last_mut().filter(|group| group.len() < GROUP_FILES && bytes <= GROUP_BYTES) {
            Some(group) => group.end = place.saturating_add(1),
            None => {
                bytes = item.entry.len;
                groups.push(place..place.saturating_add(1));
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(path: &str) -> ManifestEntry {
        ManifestEntry { path: path.into(), root: [1; 32], len: 1 }
    }

    fn choose_all<const N: usize>(paths: [&str; N]) -> Vec<Item> {
        choose(paths.map(entry).to_vec(), &[], false).0
    }

    #[test]
    fn hidden_files_come_only_when_asked_for() {
        let files = [".git/config", "a", "b/.bashrc", "c..d", "e/f"].map(entry).to_vec();
        let attributes: Vec<_> = (0..5).map(|day| Attributes(false, Some(day))).collect();
        let (items, hidden) = choose(files.clone(), &attributes, false);
        assert_eq!(hidden, [".git/config", "b/.bashrc"]);
        let days: Vec<_> = items.iter().map(|item| item.attributes.unwrap().1.unwrap()).collect();
        assert_eq!(days, [1, 3, 4]);
        assert_eq!(choose(files, &attributes[1..], true).0.len(), 5);
    }

    #[test]
    fn a_repository_in_plain_sight_comes_without_its_head() {
        let files = ["HEAD", "bin/head", "config", "x/Head", "x/commondir"].map(entry).to_vec();
        assert_eq!(choose(files.clone(), &[], false).1, ["HEAD", "x/Head"]);
        assert!(choose(files, &[], true).1.is_empty());
    }

    #[test]
    fn small_files_go_together_and_large_ones_alone() {
        let sizes = |sizes: &[u64]| -> Vec<usize> {
            let items = sizes.iter().map(|len| Item {
                entry: ManifestEntry { path: "a".into(), root: [1; 32], len: *len },
                attributes: None,
                alike: None,
            });
            group(&items.collect::<Vec<_>>()).iter().map(ExactSizeIterator::len).collect()
        };
        assert_eq!(sizes(&[1, 1, GROUP_BYTES, 1, GROUP_BYTES - 1, 1]), [2, 1, 2, 1]);
        assert_eq!(sizes(&vec![1; GROUP_FILES + 1]), [GROUP_FILES, 1]);
    }

    #[test]
    fn a_file_named_like_partial_data_comes_after_the_file_of_that_data() {
        let lists = separate(choose_all(["a", "a.neblo-part", "b"]));
        assert_eq!(lists.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
        assert_eq!(lists[1][0].entry.path, "a.neblo-part");
    }

    #[test]
    fn a_file_waits_for_a_folder_that_some_disks_cannot_tell_from_it() {
        for [waits, folder] in [["Make", "make/a/b"], ["make", "MAKE/a"], ["x/a", "x/A/b/c"]] {
            let lists = separate(choose_all([waits, folder, "b", "makes/a"]));
            assert_eq!(lists.iter().map(Vec::len).collect::<Vec<_>>(), [3, 1]);
            assert_eq!(lists[1][0].entry.path, waits);
        }
    }

    #[test]
    fn names_that_some_disks_cannot_tell_apart_are_fetched_one_after_the_other() {
        for names in [["README", "readme"], ["Cafe\u{301}", "caf\u{e9}"], ["a", "a."]] {
            let alike = choose_all(names);
            assert_eq!(alike[1].alike.as_deref(), Some(names[0]));
            assert_eq!(separate(alike).len(), 2);
        }
    }

    #[test]
    fn files_wait_only_for_those_with_nearly_the_same_name() {
        let lists = separate(choose_all(["A", "B", "C", "C.", "a", "b", "c"]));
        let names = |list: &Vec<Item>| list.iter().map(|item| item.entry.path.clone()).collect::<String>();
        assert_eq!(lists.iter().map(names).collect::<Vec<_>>(), ["ABC", "C.ab", "c"]);
    }

    #[test]
    fn a_long_path_is_copied_only_once() {
        let long = format!("a{}", ".".repeat(250));
        let alike: Vec<_> = choose_all([&long, "a", "a.", "a.."]).into_iter().map(|item| item.alike).collect();
        assert_eq!(alike, [None, Some(long), Some("a".into()), Some("a.".into())]);
    }
}
