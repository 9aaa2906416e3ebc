//! Finds and removes what files tell about their owner: places, names, devices and dates.
//!
//! [`Options::clean`] describes a copy that has only what is needed to show a file, as a patch of the original. [`inspect`] only looks.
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
mod output;
mod picture;
mod policy;
mod scan;
mod taken;
mod text;
mod traces;

use std::fmt;
use std::io::{self, Read, Seek};

use bytes::Source;
pub use error::CleanError;
use kind::{Kind, START};
use output::Output;
pub use output::Recorder;
use policy::Finding;
use scan::Scan;
pub use traces::Traces;

/// The most bytes of one picture or document that are held in memory. A larger one counts as not checked.
///
/// Films, sound, plain text and ZIP archives may be larger, since they are read piece by piece.
pub const MAX_BYTES: u64 = 128 << 20;

/// What has become of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It needs no cleaning.
    Untouched,
    /// It is a document that cannot be read to its end, such as an encrypted one. The rest tells nothing.
    Unsearched,
    /// The recorder has its cleaned copy.
    Cleaned(Vec<Remark>),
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
    is_strict: bool,
}

impl Options {
    /// Keeps when a film or a photo in JPEG, PNG, WebP, HEIC or AVIF was taken. A photo then tells its time zone too.
    #[must_use]
    pub fn with_time_taken(mut self, keeps: bool) -> Self {
        self.keeps_time_taken = keeps;
        self
    }

    /// Cleans every file, or refuses it. Otherwise, only photos, films and the files that [reveal](reveals) something are cleaned.
    #[must_use]
    pub fn with_strictness(mut self, is_strict: bool) -> Self {
        self.is_strict = is_strict;
        self
    }

    /// Cleans a file if it needs that. Of a film, it reads little more than the tables. The same input always gives the same bytes.
    ///
    /// [Verify](Self::verify) the copy before anybody gets it.
    ///
    /// # Errors
    ///
    /// The file needs cleaning and cannot be cleaned, or reading or writing failed. What the recorder has is then of no use.
    pub fn clean(self, file: &mut (impl Read + Seek), to: &mut dyn Recorder) -> Result<Outcome, CleanError> {
        self.try_clean(file, to).map_err(CleanError::classify)
    }

    fn try_clean(self, file: &mut dyn Source, to: &mut dyn Recorder) -> io::Result<Outcome> {
        if !self.is_strict && !policy::is_photo(Kind::detect(&file.read_at(0, START)?)) {
            match policy::search(file)? {
                Finding::Nothing | Finding::Song => return Ok(Outcome::Untouched),
                Finding::Unsearched => return Ok(Outcome::Unsearched),
                Finding::Traces | Finding::Picture => {}
            }
        }
        Scan::clean(file, &mut Output::Patch(to), self).map(Outcome::Cleaned)
    }

    /// Inspects a cleaned copy, so that a mistake in cleaning ends in a refusal.
    ///
    /// # Errors
    ///
    /// The copy has traces, or cannot be read.
    pub fn verify(self, copy: &mut (impl Read + Seek)) -> Result<(), CleanError> {
        Scan::verify(copy, self).map_err(CleanError::classify)
    }
}

/// Returns when a photo or film was taken, in seconds since 1970. A time without a zone counts as UTC.
pub fn find_time_taken(file: &mut (impl Read + Seek)) -> Option<i64> {
    taken::read(file)
}

/// Whether a file tells a place, a name or a camera. The artist of a song does not count.
///
/// # Errors
///
/// The disk failed.
pub fn reveals(file: &mut (impl Read + Seek)) -> io::Result<bool> {
    Ok(policy::search(file)? == Finding::Traces)
}

/// Returns the traces of a file. A file of an unknown kind has none.
///
/// # Errors
///
/// The file cannot be read to its end, and the part that can be read has no traces.
pub fn inspect(file: &mut (impl Read + Seek)) -> io::Result<Traces> {
    let Scan { traces, failure, .. } = Scan::search(file, Options::default().with_strictness(true));
    match failure {
        Some(failure) if traces.is_empty() => Err(failure),
        _ => Ok(traces),
    }
}
