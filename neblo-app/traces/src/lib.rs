//! Finds and removes what files tell about their owner: places, names, devices and dates.
//!
//! [`inspect`] looks at one file, and [`survey`] at many. [`write_cleaned`] writes a copy that has only what is needed to show the file.
//! Nothing is encoded again, so nothing loses quality.
//!
//! | kind of file | a cleaned copy keeps |
//! |---|---|
//! | JPEG, PNG, WebP, HEIC, AVIF, GIF, TIFF, JPEG XL, JPEG 2000, BMP, PSD, SVG | pixels, orientation, resolution and colour profile, without its date and device |
//! | MP4, MOV, M4A, MP3, AAC, FLAC, Ogg, WAV, AIFF | picture, sound and subtitles |
//! | Office, OpenDocument, PDF, RTF, EPUB, HTML | pages, text, comments and changes; embedded files are cleaned too |
//! | ZIP, gzip | its files, each cleaned |
//! | plain text | everything |
//!
//! All else is refused, as are raw photos, signed or encrypted documents, films that still hold what was cut off, and files that hold any of these.
//!
//! The first bytes of a file decide its kind, not its name. What a reader sees or hears is not searched. So the dates beside comments and
//! tracked changes stay. The dates at which a file was taken, made, saved or printed do not. [`Options`] can keep the first of these.

mod bytes;
mod document;
mod error;
mod kind;
mod media;
mod metadata;
mod picture;
mod scan;
mod taken;
mod text;
mod traces;

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Cursor, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

pub use error::CleanError;
use error::refuse;
use scan::Scan;
pub use traces::Traces;

/// The most bytes of one picture or document that are held in memory. A larger one counts as not checked.
///
/// Films, sound, plain text and ZIP archives may be larger, since they are read piece by piece.
pub const MAX_BYTES: u64 = 128 << 20;

/// A file that tells something.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The path that [`survey`] was given.
    pub path: PathBuf,
    /// Its place and authors.
    pub traces: Traces,
}

/// The result of [`survey`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survey {
    /// The files that tell something, in the given order.
    pub findings: Vec<Finding>,
    /// Files that may tell more than was found: they are damaged, encrypted, too large or in a format that is not read.
    pub unreadable: Vec<PathBuf>,
    /// The number of files whose turn came after the deadline.
    pub skipped: usize,
}

/// Something that a user should know about a cleaned copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remark {
    /// The original has chapters in its tags, and the copy has none.
    LostChapters,
    /// The copy has frames that players skip, for up to half a second. With more, the film is refused.
    HiddenFrames,
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LostChapters => "it has lost its chapters",
            Self::HiddenFrames => "it still holds a few frames that were cut off, and others can make them visible",
        })
    }
}

/// Choices for a cleaned copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    keeps_time_taken: bool,
}

impl Options {
    /// Keeps when a film or a photo in JPEG, PNG, WebP, HEIC or AVIF was taken. A photo then tells its time zone too.
    #[must_use]
    pub fn with_time_taken(mut self, keeps: bool) -> Self {
        self.keeps_time_taken = keeps;
        self
    }

    /// Does the same as [`write_cleaned_with_remarks`], with these choices.
    ///
    /// # Errors
    ///
    /// As for [`write_cleaned`].
    pub fn write_cleaned(self, from: &Path, to: &Path) -> Result<Vec<Remark>, CleanError> {
        let mut original = open(from).map_err(CleanError::classify)?;
        let mut copy = BufWriter::new(File::create_new(to).map_err(CleanError::Io)?);
        let written = Scan::clean(&mut original, &mut copy, self).and_then(|remarks| copy.flush().map(|()| remarks));
        drop(copy);
        written.and_then(|remarks| Scan::verify(&mut open(to)?).map(|()| remarks)).map_err(|error| {
            let _ = fs::remove_file(to);
            CleanError::classify(error)
        })
    }
}

/// Returns when a photo or film was taken, in seconds since 1970. A time without a zone counts as UTC.
pub fn find_time_taken(path: &Path) -> Option<i64> {
    taken::read(&mut open(path).ok()?)
}

/// Tries to clean a file, and writes nothing. Of a film, it reads little more than the tables.
///
/// # Errors
///
/// As for [`write_cleaned`]. That also inspects its copy, so it refuses a few more files.
pub fn try_cleaning(path: &Path) -> Result<(), CleanError> {
    open(path).and_then(|mut file| Scan::rehearse(&mut file)).map_err(CleanError::classify)
}

/// Inspects files until the deadline. It blocks, so async code calls it on a thread of its own.
pub fn survey(paths: impl IntoIterator<Item = PathBuf>, deadline: Instant) -> Survey {
    let mut survey = Survey::default();
    for path in paths {
        if Instant::now() >= deadline {
            survey.skipped += 1;
            continue;
        }
        let Ok((traces, failure)) = open(&path).map(|mut file| Scan::find(&mut file, Some(deadline))) else {
            survey.unreadable.push(path);
            continue;
        };
        if failure.is_some() {
            survey.unreadable.push(path.clone());
        }
        if !traces.is_empty() {
            survey.findings.push(Finding { path, traces });
        }
    }
    survey
}

/// Returns the traces of a file. A file of an unknown kind has none.
///
/// # Errors
///
/// The file cannot be read to its end, and the part that can be read has no traces.
pub fn inspect(path: &Path) -> io::Result<Traces> {
    match Scan::find(&mut open(path)?, None) {
        (traces, Some(failure)) if traces.is_empty() => Err(failure),
        (traces, _) => Ok(traces),
    }
}

/// Returns the bytes that [`write_cleaned`] would write.
///
/// # Errors
///
/// The file cannot be cleaned, or is larger than [`MAX_BYTES`].
pub fn clean(path: &Path) -> io::Result<Vec<u8>> {
    let mut cleaned = Vec::new();
    Scan::clean(&mut Cursor::new(bytes::read_bounded(open(path)?, MAX_BYTES)?), &mut cleaned, Options::default())?;
    Scan::verify(&mut Cursor::new(&cleaned))?;
    Ok(cleaned)
}

/// Writes a cleaned copy of `from` to the new file `to`. Plain text and empty files are copied as they are.
///
/// The same input always gives the same bytes.
///
/// # Errors
///
/// The file cannot be cleaned, or reading or writing failed. No copy is left then. A file that was at `to` before stays as it is.
pub fn write_cleaned(from: &Path, to: &Path) -> Result<(), CleanError> {
    write_cleaned_with_remarks(from, to).map(drop)
}

/// Does the same as [`write_cleaned`], and returns what a user should know about the copy.
///
/// # Errors
///
/// As for [`write_cleaned`].
pub fn write_cleaned_with_remarks(from: &Path, to: &Path) -> Result<Vec<Remark>, CleanError> {
    Options::default().write_cleaned(from, to)
}

/// Opens a regular file. Opening a pipe would wait for its writer.
fn open(path: &Path) -> io::Result<BufReader<File>> {
    if !path.metadata()?.is_file() {
        return Err(refuse("it is no regular file"));
    }
    File::open(path).map(BufReader::new)
}
