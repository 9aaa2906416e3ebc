//! Warns of what files tell about their owner. The crate `neblo-traces` reads the formats.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use neblo_traces::{Finding, Traces, inspect, survey};
use serde::{Deserialize, Serialize};

use crate::names::is_deceptive;

/// Time for looking through a folder. Tuned by hand: it is enough for thousands of photos, and people wait for it.
const CHECK_WITHIN: Duration = Duration::from_secs(10);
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

/// A choice among the sorts of traces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sorts {
    places: bool,
    names: bool,
}

impl Sorts {
    pub(crate) const ALL: Self = Self { places: true, names: true };

    fn of(traces: &Traces) -> Self {
        Self { places: traces.place, names: !traces.authors.is_empty() }
    }

    pub(crate) fn any(self) -> bool {
        self.places || self.names
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self { places: self.places && !other.places, names: self.names && !other.names }
    }

    /// Whether a file has traces of these sorts. Blocks on the disk.
    pub(crate) fn are_in(self, path: &Path) -> bool {
        self.any() && inspect(path).is_ok_and(|traces| self.without(Self::of(&traces)) != self)
    }
}

/// Names the files of a folder as `name/path`. Without any, `path` is a single file.
pub(crate) fn name_files(path: &Path, name: &str, files: impl IntoIterator<Item = (String, PathBuf)>) -> Names {
    let names: Names = files.into_iter().map(|(inside, path)| (path, format!("{name}/{inside}"))).collect();
    if names.is_empty() && !path.is_dir() { [(path.to_owned(), name.to_owned())].into() } else { names }
}

/// Looks for places and names in files. Blocks on the disk.
pub(crate) fn check(names: &Names) -> Report {
    let found = survey(names.keys().cloned(), Instant::now() + CHECK_WITHIN);
    let list = |paths: Vec<&PathBuf>| list_examples(paths.into_iter().filter_map(|path| names.get(path)));
    let select = |has: fn(&Finding) -> bool| found.findings.iter().filter(|it| has(it)).map(|it| &it.path).collect();
    let people: BTreeSet<_> = found.findings.iter().flat_map(|it| &it.traces.authors).collect();
    let places =
        list(select(|it| it.traces.place)).map(|files| format!("others can see where a photo or film was taken in {files}"));
    let authors = list(select(|it| !it.traces.authors.is_empty())).zip(list_examples(people));
    let authors = authors.map(|(files, people)| format!("others can see names of authors ({people}) in {files}"));
    let sorts = Sorts { places: places.is_some(), names: authors.is_some() };
    let unreadable = list(found.unreadable.iter().collect()).map(|files| {
        format!("cannot look for places and names in {files}: damaged, encrypted, too large or of a format that NEBLO does not read")
    });
    let skipped = (found.skipped > 0)
        .then(|| format!("looking for places and names took too long; files not checked: {}", found.skipped));
    Report { warnings: [places, authors, unreadable, skipped].into_iter().flatten().collect(), sorts }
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
