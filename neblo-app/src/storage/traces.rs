//! Warns of what files tell about their owner.

#[cfg_attr(not(feature = "clean"), path = "traces/no_reader.rs")]
mod reader;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

pub(crate) use self::reader::{check, clean, find_refusal, find_time_taken};
use crate::formats::{metadata::media_type_of, names::is_deceptive};

/// Most files, and most people, that one warning names.
const MAX_EXAMPLES: usize = 5;

/// Time for trying to clean a folder. People wait for it.
const REHEARSE_WITHIN: Duration = Duration::from_secs(20);

/// The names of files as others see them, by path on disk.
pub(crate) type Names = BTreeMap<PathBuf, String>;

/// The files that a cleaned copy lacks, by the reason.
pub(crate) type Refused = BTreeMap<String, Vec<String>>;

/// Whether a file of this name may say when it was taken.
pub(crate) fn may_tell_time(name: &str) -> bool {
    ["image/", "video/"].iter().any(|kind| media_type_of(name).starts_with(kind))
}

/// Says which files a cleaned copy lacks. Each one is named, because the user must not believe that it is shared.
pub(crate) fn describe_refused(refused: &Refused) -> impl Iterator<Item = String> {
    refused.iter().map(|(why, names)| {
        let names = names.join(", ").replace(is_deceptive, "\u{fffd}");
        format!("left out of the copy, since NEBLO cannot clean them: {names} ({why})")
    })
}

/// The result of a check.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Sentences for the user. They name files and people.
    pub(crate) warnings: Vec<String>,
    /// The sorts of traces in them.
    pub(crate) sorts: Sorts,
}

/// The effect that cleaning would have on some files.
#[derive(Debug, Default)]
pub(crate) struct Rehearsal {
    /// The files that would lose the time taken.
    pub(crate) timed: usize,
    pub(crate) refused: Refused,
    /// The files whose turn came too late.
    pub(crate) untried: usize,
}

/// Tries to clean files, each with its name, and writes nothing. Blocks on the disk.
#[expect(clippy::disallowed_methods, reason = "it limits real work")]
pub(crate) fn rehearse<'a>(files: impl IntoIterator<Item = (&'a str, &'a Path)>) -> Rehearsal {
    let (mut rehearsal, deadline) = (Rehearsal::default(), Instant::now() + REHEARSE_WITHIN);
    for (name, path) in files {
        let name = if name.is_empty() { path.file_name().unwrap_or_default().to_string_lossy() } else { name.into() };
        if Instant::now() >= deadline {
            rehearsal.untried += 1;
        } else if let Some(why) = find_refusal(path) {
            rehearsal.refused.entry(why).or_default().push(name.into_owned());
        } else if may_tell_time(&name) && find_time_taken(path).is_some() {
            rehearsal.timed += 1;
        }
    }
    rehearsal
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
