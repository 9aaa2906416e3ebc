//! Cleans files of what they tell about their owner, with the crate `neblo-traces`. All that takes a path blocks on the disk.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use neblo_traces::{CleanError, Options, Outcome};

use super::content::{ContentError, Outboards, Patch, PatchWriter, open_regular};
use crate::formats::{metadata::media_type_of, names::is_deceptive};

/// Most files that one warning names.
pub(crate) const MAX_EXAMPLES: usize = 5;

/// Time for a preview, which people wait for. Publishing does not depend on it.
const REHEARSE_WITHIN: Duration = Duration::from_secs(10);

/// The files that are held back, by the reason why they cannot be cleaned.
pub(crate) type Refused = BTreeMap<String, Vec<String>>;

/// The user's choices for cleaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cleaner {
    /// Whether photos and films go on saying when they were taken.
    pub(crate) keeps_time: bool,
    /// Whether it cleans every file, or holds it back. Otherwise, songs and the files that reveal nothing go as they are.
    pub(crate) is_strict: bool,
}

/// The result of cleaning one file.
#[derive(Debug)]
pub(crate) enum Cleaning {
    /// Others may get it, through this patch if it needs one. Its user should know the remarks.
    Done { patch: Option<Patch>, remarks: Vec<String> },
    /// It is held back, for this reason.
    Refused(String),
}

impl Cleaner {
    /// Saves the patch of a file, if it needs one.
    pub(crate) fn clean(self, path: &Path, outboards: &Outboards) -> Result<Cleaning, ContentError> {
        let options = Options::default().with_time_taken(self.keeps_time).with_strictness(self.is_strict);
        let (mut file, found) = open_regular(path)?;
        let mut writer = PatchWriter::new(outboards);
        let remarks = match options.clean(&mut file, &mut writer) {
            Ok(Outcome::Cleaned(remarks)) => remarks.iter().map(ToString::to_string).collect(),
            Ok(Outcome::Untouched) => return Ok(Cleaning::Done { patch: None, remarks: Vec::new() }),
            Ok(Outcome::Unsearched) => {
                let remark = "it is damaged, encrypted or too large, so NEBLO cannot look for names in all of it";
                return Ok(Cleaning::Done { patch: None, remarks: vec![remark.to_owned()] });
            }
            Err(CleanError::Io(error)) => return Err(writer.explain(path, error)),
            Err(refusal) => return Ok(Cleaning::Refused(refusal.to_string())),
        };
        let patch = writer.finish(&file, found.len).map_err(|error| writer.explain(path, error))?;
        match options.verify(&mut outboards.open_patched(path, patch)?) {
            Ok(()) => Ok(Cleaning::Done { patch, remarks }),
            Err(CleanError::Io(error)) => Err(writer.explain(path, error)),
            Err(refusal) => Ok(Cleaning::Refused(refusal.to_string())),
        }
    }
}

/// Whether a file tells a place, a name or a camera.
pub(crate) fn reveals(path: &Path) -> Result<bool, ContentError> {
    let (mut file, _) = open_regular(path)?;
    neblo_traces::reveals(&mut file).map_err(|error| ContentError::read("read", path, error))
}

/// Whether a file of this name may say when it was taken.
pub(crate) fn may_tell_time(name: &str) -> bool {
    ["image/", "video/"].iter().any(|kind| media_type_of(name).starts_with(kind))
}

/// Returns when a photo or film was taken, in seconds since 1970.
pub(crate) fn find_time_taken(path: &Path) -> Option<i64> {
    neblo_traces::find_time_taken(&mut open_regular(path).ok()?.0)
}

/// Says which files are held back. Each one is named, because the user must not believe that it is shared.
pub(crate) fn describe_refused(refused: &Refused) -> impl Iterator<Item = String> {
    refused.iter().map(|(why, names)| {
        let names = names.join(", ").replace(is_deceptive, "\u{fffd}");
        format!("held back, since they may reveal something and NEBLO cannot clean them: {names} ({why})")
    })
}

/// The effect that cleaning would have on some files.
#[derive(Debug, Default)]
pub(crate) struct Rehearsal {
    pub(crate) cleaned: usize,
    /// Those of them that would lose the time taken.
    pub(crate) timed: usize,
    pub(crate) refused: Refused,
    /// The files whose turn came too late.
    pub(crate) untried: usize,
}

/// Tries to clean files, each with its name, and writes nothing.
#[expect(clippy::disallowed_methods, reason = "it limits real work")]
pub(crate) fn rehearse<'a>(files: impl IntoIterator<Item = (&'a str, &'a Path)>) -> Rehearsal {
    let (mut rehearsal, deadline) = (Rehearsal::default(), Instant::now() + REHEARSE_WITHIN);
    for (name, path) in files {
        if Instant::now() >= deadline {
            rehearsal.untried += 1;
            continue;
        }
        let name = if name.is_empty() { path.file_name().unwrap_or_default().to_string_lossy() } else { name.into() };
        let Ok((mut file, _)) = open_regular(path) else { continue };
        match Options::default().clean(&mut file, &mut io::sink()) {
            Ok(Outcome::Cleaned(_)) => {
                rehearsal.cleaned += 1;
                rehearsal.timed += usize::from(may_tell_time(&name) && find_time_taken(path).is_some());
            }
            Err(CleanError::Refused(why)) => rehearsal.refused.entry(why).or_default().push(name.into_owned()),
            _ => {}
        }
    }
    rehearsal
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
