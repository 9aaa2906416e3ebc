//! Names of partial downloads, beside their destination.

use std::{
    ffi::{OsStr, OsString},
    fs,
    path::{Path, PathBuf},
};

use super::PartError;
use crate::{formats::names::MAX_NAME, storage::content::Root};

pub(super) const PART: &str = ".neblo-part";
pub(super) const RANGES: &str = ".neblo-ranges";
/// Length of the longest suffix, that of the temporary ranges file.
const LONGEST: usize = RANGES.len() + 1;

/// Whether an unfinished download uses this name.
pub(crate) fn is_partial(name: &OsStr) -> bool {
    let name = name.as_encoded_bytes();
    let name = name.strip_suffix(b"~").unwrap_or(name);
    name.ends_with(PART.as_bytes()) || name.ends_with(RANGES.as_bytes())
}

/// Path of a file's partial data.
pub(crate) fn part_file(destination: &Path, root: &Root) -> Result<PathBuf, PartError> {
    Ok(part_and_ranges(destination, root)?.0)
}

/// Path of a folder's partial data. It contains the root, so that files of different contents never mix.
pub(crate) fn part_folder(destination: &Path, root: &Root) -> Result<PathBuf, PartError> {
    Ok(beside(destination, &with_root(name(destination)?, root), PART))
}

/// The files, or the folder, that an unfinished download has left.
pub(crate) fn list_parts(destination: &Path, root: &Root) -> Vec<PathBuf> {
    let folder = part_folder(destination, root).ok().filter(|part| part.is_dir());
    let find_files = || {
        let (part, ranges) = part_and_ranges(destination, root).ok()?;
        (part.is_file() && ranges.is_file()).then(|| vec![part, ranges])
    };
    folder.map(|folder| vec![folder]).or_else(find_files).unwrap_or_default()
}

/// Follows symbolic links, even if the last target is missing. Like `cp` and `curl`, a download writes the target and keeps the link.
pub(crate) fn through_links(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    // Linux follows the same number of links.
    for _ in 0..40 {
        let Ok(target) = fs::read_link(&path) else { break };
        // `join` discards the folder if the target is absolute.
        path = path.parent().unwrap_or(Path::new("")).join(target);
    }
    path
}

/// Paths of the partial data and its ranges file. They contain the root if the name is long, or if the usual one belongs
/// to the user or to other content.
pub(super) fn part_and_ranges(destination: &Path, root: &Root) -> Result<(PathBuf, PathBuf), PartError> {
    let name = name(destination)?;
    let paths = |stem: &OsStr| (beside(destination, stem, PART), beside(destination, stem, RANGES));
    let (part, ranges) = paths(&with_root(name, root));
    if name.len().saturating_add(LONGEST) > MAX_NAME || part.is_file() {
        return Ok((part, ranges));
    }
    let usual = paths(name);
    Ok(if super::is_taken(&usual.0, &usual.1, root) { (part, ranges) } else { usual })
}

fn name(destination: &Path) -> Result<&OsStr, PartError> {
    destination.file_name().ok_or_else(|| PartError::NoName { path: destination.to_owned() })
}

/// The name and 16 hex digits of the root, short enough for any suffix. If the name is cut, the digits depend on all of
/// it, because files with the same bytes may have names that differ only at the end.
fn with_root(name: &OsStr, root: &Root) -> OsString {
    let digits = |id: &Root| format!(".{}", hex::encode(id.get(..8).unwrap_or_default()));
    let mut stem = name.to_owned();
    stem.push(digits(root));
    if stem.len().saturating_add(LONGEST) > MAX_NAME {
        stem = cut(&name.to_string_lossy(), 200).into();
        stem.push(digits(blake3::keyed_hash(root, name.as_encoded_bytes()).as_bytes()));
    }
    stem
}

fn beside(destination: &Path, stem: &OsStr, ending: &str) -> PathBuf {
    let mut name = stem.to_owned();
    name.push(ending);
    destination.with_file_name(name)
}

/// Cuts `text` to at most `max` bytes, at a character boundary.
fn cut(text: &str, max: usize) -> &str {
    let end = text.char_indices().map(|(at, c)| at.saturating_add(c.len_utf8())).take_while(|end| *end <= max).last();
    text.get(..end.unwrap_or(0)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn links_lead_to_what_they_name_even_if_it_is_not_there() {
        use std::os::unix::fs::symlink;
        let dir = tempfile::tempdir().unwrap();
        let at = |name| dir.path().join(name);
        symlink("second", at("first")).unwrap();
        symlink(at("file"), at("second")).unwrap();
        assert_eq!(through_links(&at("first")), at("file"));
        assert_eq!(through_links(&at("file")), at("file"));
        symlink("loop", at("loop")).unwrap();
        assert_eq!(through_links(&at("loop")), at("loop"));
    }

    #[test]
    fn files_with_the_same_bytes_and_long_names_are_kept_apart() {
        let [one, other] = ["a", "b"].map(|end| {
            let destination = Path::new("/some").join("x".repeat(250) + end);
            part_file(&destination, &[1; 32]).unwrap()
        });
        assert_ne!(one, other);
        assert!(one.file_name().unwrap().len() <= MAX_NAME);
    }

    #[test]
    fn folders_of_different_content_are_kept_apart_whatever_their_name() {
        for length in [1, 227, 228, 255] {
            let destination = Path::new("/some").join("x".repeat(length));
            let [one, other] = [[1; 32], [2; 32]].map(|root| part_folder(&destination, &root).unwrap());
            assert_ne!(one, other);
            assert_eq!(one.parent(), destination.parent());
            assert!(one.file_name().unwrap().len() <= MAX_NAME, "{length}");
        }
        let folder = part_folder(Path::new("/a/photos"), &[0xab; 32]).unwrap();
        assert_eq!(folder, Path::new("/a/photos.abababababababab.neblo-part"));
    }
}
