//! Reads and cleans files with the crate `neblo-traces`. All functions block on the disk.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(crate) use neblo_traces::find_time_taken;
use neblo_traces::{CleanError, Finding, Options, inspect, survey, try_cleaning};

use super::{Cleaning, Names, Report, Sorts, list_examples};
use crate::formats::metadata::media_type_of;

/// Time for looking through a folder. Tuned by hand: it is enough for thousands of photos, and people wait for it.
const CHECK_WITHIN: Duration = Duration::from_secs(10);

/// A file that cannot be inspected may have all.
pub(super) fn find_sorts(path: &Path) -> Sorts {
    inspect(path).map_or(Sorts::ALL, |it| Sorts { places: it.place, names: !it.authors.is_empty() })
}

/// Writes a cleaned copy.
pub(crate) fn clean(from: &Path, to: &Path, keeps_time: bool) -> io::Result<Cleaning> {
    match Options::default().with_time_taken(keeps_time).write_cleaned(from, to) {
        Ok(remarks) => Ok(Cleaning::Done(remarks.iter().map(ToString::to_string).collect())),
        Err(CleanError::Io(error)) => Err(error),
        Err(refusal) => Ok(Cleaning::Refused(refusal.to_string())),
    }
}

/// Returns the reason why a file cannot be cleaned.
pub(crate) fn find_refusal(path: &Path) -> Option<String> {
    try_cleaning(path).err().map(|error| match error {
        CleanError::Io(_) => "it cannot be read".to_owned(),
        refusal => refusal.to_string(),
    })
}

/// Looks for places and names in files.
#[expect(clippy::disallowed_methods, reason = "it limits real work")]
pub(crate) fn check(names: &Names) -> Report {
    let found = survey(names.keys().cloned(), Instant::now() + CHECK_WITHIN);
    let list = |paths: Vec<&PathBuf>| list_examples(paths.into_iter().filter_map(|path| names.get(path)));
    let select = |has: fn(&Finding) -> bool| found.findings.iter().filter(|it| has(it)).map(|it| &it.path).collect();
    let people: BTreeSet<_> = found.findings.iter().flat_map(|it| &it.traces.authors).collect();
    let has_film = select(|it| it.traces.place && media_type_of(&it.path.to_string_lossy()).starts_with("video/"));
    let kind = if list(has_film).is_some() { "photo or film" } else { "photo" };
    let places =
        list(select(|it| it.traces.place)).map(|files| format!("others can see where a {kind} was taken in {files}"));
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
