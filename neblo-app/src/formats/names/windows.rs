//! The names that files get on a disk with the rules of Windows. This is the only place that decides it.
//!
//! | name | problem | becomes |
//! |---|---|---|
//! | `12:30?.txt` | `<>:"\|?*` are refused, or mean another disk or a hidden part of a file | `12_30_.txt` |
//! | `notes.`, `notes ` | the last character is dropped | `notes_` |
//! | `NUL`, `com1.txt` | it is a device | `_NUL`, `_com1.txt` |
//! | `REPORT~1.DOC` | it may be the short name of another file | `REPORT_1.DOC` |
//! | `desktop.ini`, `a.lnk` | Explorer obeys it unasked, and may then contact the publisher | `desktop.ini_`, `a.lnk_` |
//!
//! If another file of the folder has the new name, a number follows: `12_30_ (2).txt`.

use std::borrow::Cow;
use std::collections::{BTreeMap, btree_map::Entry};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};

use neblo_platform::disks::has_windows_names;

use super::fold;

const REFUSED: [char; 7] = ['<', '>', ':', '"', '|', '?', '*'];
const DEVICES: [&str; 6] = ["con", "prn", "aux", "nul", "conin$", "conout$"];
/// Files that Explorer reads when it shows their folder or drive. They can name an icon on any server, and hide or disguise files.
const OBEYED: [&str; 2] = ["desktop.ini", "autorun.inf"];
const OBEYED_ENDINGS: [&str; 5] = [".lnk", ".url", ".scf", ".library-ms", ".searchconnector-ms"];

/// Whether Windows stores a file under exactly this name.
pub(crate) fn is_storable(name: &str) -> bool {
    !name.contains(REFUSED) && !name.ends_with(['.', ' ']) && !is_device(name)
}

/// Any ending may follow the name of a device.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end_matches(' ').to_lowercase();
    let number = stem.strip_prefix("com").or_else(|| stem.strip_prefix("lpt"));
    let is_digit = |c: char| c.is_ascii_digit() || matches!(c, '¹' | '²' | '³');
    DEVICES.contains(&stem.as_str()) || number.is_some_and(|number| number.strip_prefix(is_digit) == Some(""))
}

/// Whether it has the form of the second name that Windows gives to files with long names.
fn is_short_name(name: &str) -> bool {
    let (stem, ending) = name.split_once('.').unwrap_or((name, ""));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    stem.chars().count() <= 8
        && ending.chars().count() <= 3
        && stem.rsplit_once('~').is_some_and(|(_, number)| is_number(number))
}

fn is_obeyed(name: &str) -> bool {
    let lower = name.to_lowercase();
    OBEYED.contains(&lower.as_str()) || OBEYED_ENDINGS.iter().any(|ending| lower.ends_with(ending))
}

/// The name that a file or folder gets. A second call changes nothing.
pub(crate) fn adapt_name(name: &str) -> Cow<'_, str> {
    if is_storable(name) && !is_short_name(name) && !is_obeyed(name) {
        return name.into();
    }
    let mut name = name.replace(REFUSED, "_");
    if name.ends_with(['.', ' ']) {
        name.pop();
        name.push('_');
    }
    if is_device(&name) {
        name.insert(0, '_');
    }
    if is_short_name(&name) {
        name = name.replace('~', "_");
    }
    if is_obeyed(&name) {
        name.push('_');
    }
    name.into()
}

/// The path of a file or folder called `name` in `folder`, whichever rules its disk has. Blocks on the disk.
pub(crate) fn join_name(folder: &Path, name: &str) -> PathBuf {
    match adapt_name(name) {
        Cow::Owned(adapted) if has_windows_names(folder) => folder.join(adapted),
        _ => folder.join(name),
    }
}

/// Adapts the relative paths of a folder's files and empty folders. `renamed` gets each old and new path that differ.
pub(crate) fn adapt_paths<'a>(paths: impl Iterator<Item = &'a mut String>, mut renamed: impl FnMut(&str, &str)) {
    let is_kept = |path: &str| path.split('/').all(|name| matches!(adapt_name(name), Cow::Borrowed(_)));
    let (kept, changing): (Vec<_>, Vec<_>) = paths.partition(|path| is_kept(path));
    if changing.is_empty() {
        return;
    }
    // The hash of each path that is taken, and the last number tried for it. The paths would take several times the memory.
    let hasher = RandomState::new();
    let hash = |path: &str| hasher.hash_one(fold(path));
    let mut taken: BTreeMap<u64, usize> = kept.iter().map(|path| (hash(path), 1)).collect();
    for path in changing {
        let wanted = path.split('/').map(adapt_name).collect::<Vec<_>>().join("/");
        let mut new = wanted.clone();
        loop {
            if let Entry::Vacant(free) = taken.entry(hash(&new)) {
                free.insert(1);
                break;
            }
            let number = taken.entry(hash(&wanted)).or_default();
            *number = number.saturating_add(1);
            new = add_number(&wanted, *number);
        }
        renamed(path, &new);
        *path = new;
    }
}

/// Adds a number before the ending of the last name.
fn add_number(path: &str, number: usize) -> String {
    let name_begins = path.rfind('/').map_or(0, |slash| slash.saturating_add(1));
    let (stem, ending) = path.split_at(path.rfind('.').filter(|dot| *dot > name_begins).unwrap_or(path.len()));
    format!("{stem} ({number}){ending}")
}

/// Tells the user the new names. `changes` lists them.
pub(crate) fn explain_renaming(changes: &str) -> String {
    format!("some names are not safe on Windows and its disks: {changes}")
}

/// Describes one change, for [`explain_renaming`].
pub(crate) fn describe_change(old: &str, new: &str) -> String {
    format!("\"{old}\" becomes \"{new}\"")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ordinary_names_stay() {
        for name in ["a.txt", ".git", "console", "com10", "nul-1", "backup~", "version~12.txt", "a.lnk.txt", "日本"] {
            assert_eq!(adapt_name(name), name);
        }
    }

    #[test]
    fn names_that_mean_something_else_change() {
        for (name, adapted) in [
            ("C:x", "C_x"),
            ("12:30?.txt", "12_30_.txt"),
            ("notes.", "notes_"),
            (".. ", ".._"),
            ("NUL", "_NUL"),
            ("Com1 .tar.gz", "_Com1 .tar.gz"),
            ("lpt²", "_lpt²"),
            ("GIT~1", "GIT_1"),
            ("Desktop.INI", "Desktop.INI_"),
            ("photo.jpg.lnk", "photo.jpg.lnk_"),
        ] {
            assert_eq!(adapt_name(name), adapted);
        }
    }

    #[test]
    fn a_new_name_takes_the_place_of_no_other_file() {
        let mut paths = ["a*.txt", "a:.txt", "A_ (2).txt", "a_.txt", "b:/c", "b_/c", "b:/d"].map(str::to_owned);
        let mut count = 0;
        adapt_paths(paths.iter_mut(), |_, _| count += 1);
        assert_eq!(paths, ["a_ (3).txt", "a_ (4).txt", "A_ (2).txt", "a_.txt", "b_/c (2)", "b_/c", "b_/d"]);
        assert_eq!(count, 4);
    }

    proptest! {
        #[test]
        fn every_name_becomes_a_safe_one(name in r"(nul|COM1|a|~1|\.lnk|[:?. _]){1,6}") {
            let adapted = adapt_name(&name);
            prop_assert!(is_storable(&adapted));
            prop_assert!(matches!(adapt_name(&adapted), Cow::Borrowed(_)));
        }
    }
}
