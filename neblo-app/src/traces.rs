//! Warns of what files tell about their owner, and makes copies that do not tell it. The crate `neblo-traces` reads the formats.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use neblo_traces::{Finding, inspect, survey};

use crate::{
    content::Extras,
    names::is_deceptive,
    problem::{Code, Problem},
};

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
    /// Whether some file tells a place or a name.
    pub(crate) has_traces: bool,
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
        list(select(|it| it.traces.place)).map(|files| format!("others can see where a photo was taken in {files}"));
    let authors = list(select(|it| !it.traces.authors.is_empty())).zip(list_examples(people));
    let authors = authors.map(|(files, people)| format!("others can see names of authors ({people}) in {files}"));
    let unreadable = list(found.unreadable.iter().collect()).map(|files| {
        format!("cannot look for places and names in {files}: damaged, encrypted, too large or of an old format")
    });
    let skipped = (found.skipped > 0)
        .then(|| format!("looking for places and names took too long; files not checked: {}", found.skipped));
    Report {
        warnings: [places, authors, unreadable, skipped].into_iter().flatten().collect(),
        has_traces: !found.findings.is_empty(),
    }
}

/// Copies a file or folder to `to`, without places and names. A folder's copy lacks the files that cannot be cleaned.
///
/// Returns warnings, or `None` if nothing needs cleaning: it then makes no copy. Blocks on the disk.
pub(crate) fn copy_cleaned(
    from: &Path,
    extras: Extras,
    to: &Path,
    is_stopped: impl Fn() -> bool,
) -> Result<Option<Vec<String>>, Problem> {
    let (files, mut warnings) = if from.is_dir() {
        let folder = extras.walk(from).map_err(|error| Problem::failed(error.to_string()))?;
        let warnings = folder.left_out.sentences(from);
        (folder.files.into_iter().map(|(inside, path)| (path, to.join(inside))).collect(), warnings)
    } else {
        (vec![(from.to_owned(), to.to_owned())], Vec::new())
    };
    let is_harmless = |path: &Path| inspect(path).is_ok_and(|traces| traces.is_empty());
    let go_on =
        || if is_stopped() { Err(Problem::new(Code::Interrupted, "nobody waits for the copy")) } else { Ok(()) };
    if files.iter().all(|(path, _)| !is_stopped() && is_harmless(path)) {
        return Ok(None);
    }
    let mut left_out = Vec::new();
    for (path, copy) in &files {
        go_on()?;
        let written = match (!is_harmless(path)).then(|| neblo_traces::clean(path)) {
            None => create_parent(copy).and_then(|()| fs::copy(path, copy).map(drop)),
            Some(Ok(cleaned)) => create_parent(copy).and_then(|()| fs::write(copy, cleaned)),
            Some(Err(why)) if path == from => return Err(refuse(from, why)),
            Some(Err(_)) => {
                left_out.push(path.strip_prefix(from).unwrap_or(path).display().to_string());
                continue;
            }
        };
        written.map_err(|error| {
            Problem::failed(format!("cannot make a cleaned copy of {}: {error}", path.display()))
                .hint("check that you may read it, and that the disk of the data directory has room")
        })?;
    }
    if left_out.len() == files.len() {
        return Err(refuse(from, "none of its files can be cleaned"));
    }
    warnings.extend(
        list_examples(&left_out).map(|files| format!("left out of the copy, since NEBLO cannot clean them: {files}")),
    );
    Ok(Some(warnings))
}

fn create_parent(path: &Path) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

fn refuse(path: &Path, why: impl std::fmt::Display) -> Problem {
    Problem::failed(format!("cannot clean {}: {why}", path.display()))
        .hint("save it as JPEG, PNG or a newer kind of document, or publish it as it is")
}

/// Lists the first few, and counts the others.
fn list_examples<'a>(all: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let mut all = all.into_iter();
    // A name with control characters could change the terminal.
    let first: Vec<_> = all.by_ref().take(MAX_EXAMPLES).map(|it| it.replace(is_deceptive, "\u{fffd}")).collect();
    match all.count() {
        0 => (!first.is_empty()).then(|| first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}
