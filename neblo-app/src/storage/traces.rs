//! Warns of what files tell about their owner.

#[cfg_attr(not(feature = "clean"), path = "traces/no_reader.rs")]
mod reader;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

pub(crate) use self::reader::{check, clean};
use crate::names::is_deceptive;

/// Most files, and most people, that one warning names.
const MAX_EXAMPLES: usize = 5;

/// The names of files as others see them, by path on disk.
pub(crate) type Names = BTreeMap<PathBuf, String>;

/// The result of a check.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Sentences for the user. They name files and people.
    pub(crate) warnings: Vec<String>,
    /// The sorts of traces in them.
    pub(crate) sorts: Sorts,
}

/// The result of cleaning one file.
#[derive(Debug)]
pub(crate) enum Cleaning {
    /// There is a copy. Its user should know these things about it.
    #[cfg_attr(not(feature = "clean"), expect(dead_code, reason = "nothing is cleaned"))]
    Done(Vec<String>),
    /// There is none, for this reason.
    Refused(String),
}

/// A choice among the sorts of traces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sorts {
    places: bool,
    names: bool,
}

impl Sorts {
    pub(crate) const ALL: Self = Self { places: true, names: true };

    pub(crate) fn any(self) -> bool {
        self.places || self.names
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self { places: self.places && !other.places, names: self.names && !other.names }
    }

    /// Whether a file has traces of these sorts. Blocks on the disk.
    pub(crate) fn are_in(self, path: &Path) -> bool {
        self.any() && self.without(reader::find_sorts(path)) != self
    }
}

/// Names the files of a folder as `name/path`. Without any, `path` is a single file.
pub(crate) fn name_files(path: &Path, name: &str, files: impl IntoIterator<Item = (String, PathBuf)>) -> Names {
    let names: Names = files.into_iter().map(|(inside, path)| (path, format!("{name}/{inside}"))).collect();
    if names.is_empty() && !path.is_dir() { [(path.to_owned(), name.to_owned())].into() } else { names }
}

/// Lists the first few, and counts the others.
pub(crate) fn list_examples<'a>(all: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let mut all = all.into_iter();
    // A name with control characters could change the terminal.
    let first: Vec<_> = all.by_ref().take(MAX_EXAMPLES).map(|it| it.replace(is_deceptive, "\u{fffd}")).collect();
    match all.count() {
        0 => (!first.is_empty()).then(|| first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}
