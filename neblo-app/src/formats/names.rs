//! Checks names from the network before they become file names, and makes paths absolute.

pub(crate) mod windows;

use std::{
    io,
    path::{Component, Path, PathBuf},
};

use neblo_platform::paths::find_real;

pub(crate) use neblo_host::code::pasted::is_deceptive;

use crate::formats::{pasted::is_invisible, spelling::compose};

/// Longest file name in bytes, as in common file systems.
pub(crate) const MAX_NAME: usize = 255;
/// Longest relative path inside a collection, in bytes.
pub(crate) const MAX_PATH: usize = 1024;

/// The reason why a name or path is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NameError {
    /// It is empty.
    #[error("the name is empty")]
    Empty,
    /// It exceeds the limit of file systems.
    #[error("the name has {len} bytes, at most {max} are allowed")]
    TooLong {
        /// Its length.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// It has a character that could leave the folder or deceive the user.
    #[error("the name contains the character {0:?}, which is not allowed in a file name")]
    Character(char),
    /// It is `.` or `..`.
    #[error("the name {0:?} is a reference to a folder, not a file name")]
    Dots(String),
    /// It is an absolute path.
    #[error("the path {0:?} is not relative")]
    NotRelative(String),
}

/// Checks a file name. It must be safe to append to a folder's path and to print on a terminal.
pub(crate) fn check_name(name: &str) -> Result<(), NameError> {
    if name.is_empty() {
        return Err(NameError::Empty);
    }
    if name.len() > MAX_NAME {
        return Err(NameError::TooLong { len: name.len(), max: MAX_NAME });
    }
    if name == "." || name == ".." {
        return Err(NameError::Dots(name.to_owned()));
    }
    match name.chars().find(|c| is_forbidden(*c)) {
        Some(c) => Err(NameError::Character(c)),
        None => Ok(()),
    }
}

/// Checks a relative path. Each part between `/` must be a safe file name.
pub(crate) fn check_relative_path(path: &str) -> Result<(), NameError> {
    if path.is_empty() {
        return Err(NameError::Empty);
    }
    if path.len() > MAX_PATH {
        return Err(NameError::TooLong { len: path.len(), max: MAX_PATH });
    }
    if path.starts_with('/') {
        return Err(NameError::NotRelative(path.to_owned()));
    }
    path.split('/').try_for_each(check_name)
}

/// Whether the character is a separator, a control character or a mark that reverses text (`cod.exe` shown as `exe.doc`).
pub(crate) fn is_forbidden(c: char) -> bool {
    c == '/' || c == '\\' || is_deceptive(c)
}

/// Whether programs treat a file or folder of this name as hidden. macOS ignores invisible characters before the dot.
pub(crate) fn is_hidden(name: &str) -> bool {
    name.trim_start_matches(is_invisible).starts_with('.')
}

/// The path as some file systems compare it. They ignore case, how accents are encoded, and dots and spaces at
/// the end of names.
pub(crate) fn fold(path: &str) -> String {
    // Greek has two small letters for one capital.
    let lower = compose(&path.to_lowercase().replace('ς', "σ"));
    let names: Vec<_> = lower.split('/').map(|name| name.trim_end_matches(['.', ' '])).collect();
    names.join("/")
}

/// The absolute form of `path`, without `..`. The folder before `..` may be deleted later.
pub(crate) fn make_absolute(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    if !path.components().any(|part| part == Component::ParentDir) {
        return Ok(path);
    }
    // The last part may be a symbolic link, or missing.
    let real = match (path.parent(), path.file_name()) {
        (Some(folder), Some(name)) => find_real(folder).map(|folder| folder.join(name)),
        _ => find_real(&path),
    };
    // The caller reports a missing folder when it opens the path.
    Ok(real.unwrap_or(path))
}

/// Lists the folders above a path inside a publication, the topmost first.
pub(crate) fn list_folders_above(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    path.match_indices('/').filter_map(|(at, _)| path.get(..at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_names_pass() {
        for name in ["a", "holiday photo.jpg", "naïve.txt", ".hidden", "a..b", "日本"] {
            check_name(name).unwrap();
        }
    }

    #[test]
    fn names_that_leave_their_folder_or_deceive_are_refused() {
        for name in ["", ".", "..", "a/b", "a\\b", "a\0", "a\n", "\u{1b}[2J", "a\u{202e}b"] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
        assert!(check_name(&"x".repeat(256)).is_err());
    }

    #[test]
    fn an_invisible_character_does_not_make_a_hidden_name_visible() {
        for name in [".git", "\u{200c}.git", "\u{feff}\u{200d}.profile"] {
            assert!(is_hidden(name), "{name:?}");
        }
        assert!(!is_hidden("a.git") && !is_hidden(""));
    }

    #[test]
    fn a_path_does_not_need_the_folder_that_it_leaves() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        std::fs::create_dir(dir.join("build")).unwrap();
        for (path, absolute) in [("build/../a.txt", "a.txt"), ("build/..", ""), ("gone/../a.txt", "gone/../a.txt")] {
            assert_eq!(make_absolute(&dir.join(path)).unwrap(), dir.join(absolute));
        }
        assert!(make_absolute(Path::new("a.txt")).unwrap().is_absolute());
    }

    #[test]
    fn paths_stay_below_their_folder() {
        check_relative_path("a/b/c.txt").unwrap();
        for path in ["", "/a", "a//b", "a/../b", "../a", "a/.", "a/", "a\\b"] {
            assert!(check_relative_path(path).is_err(), "{path:?}");
        }
    }
}
