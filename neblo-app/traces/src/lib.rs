//! Finds what files tell about their owner: places in photos, and names of authors in photos and documents.
//!
//! [`inspect`] looks at one file, and [`survey`] at many. [`clean`] gives a file's bytes without its traces. Nothing here writes to a disk.
//!
//! | kind of file | found | cleaned |
//! |---|---|---|
//! | JPEG, PNG, WebP, HEIC, AVIF | place and author, in Exif and XMP | yes; the picture and its orientation stay |
//! | TIFF, and raw photos that build on it | the same | no |
//! | Office (`.docx`, `.xlsx`, `.pptx`), OpenDocument | authors, also of comments and changes; traces of the photos in it | yes |
//! | PDF | the same | yes, unless it is encrypted |
//!
//! The first bytes of a file decide its kind, not its name. Films, archives and the visible text of a document are not searched.

mod office;
mod pdf;
mod photo;
mod traces;
mod xml;

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Instant;

pub use traces::Traces;

/// The most bytes of one file that are read, and the most that one document may unpack to. A larger file counts as not checked.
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
    /// Photos and documents that may tell something: they are damaged, encrypted, too large or in an old Office format.
    pub unreadable: Vec<PathBuf>,
    /// The number of files whose turn came after the deadline.
    pub skipped: usize,
}

/// Inspects files until the deadline. It blocks, so async code calls it on a thread of its own.
pub fn survey(paths: impl IntoIterator<Item = PathBuf>, deadline: Instant) -> Survey {
    let mut survey = Survey::default();
    for path in paths {
        if Instant::now() >= deadline {
            survey.skipped += 1;
            continue;
        }
        match inspect(&path) {
            Ok(traces) if traces.is_empty() => {}
            Ok(traces) => survey.findings.push(Finding { path, traces }),
            Err(_) => survey.unreadable.push(path),
        }
    }
    survey
}

/// Returns the traces of a file. A file of another kind has none.
///
/// # Errors
///
/// The file cannot be read to its end, and the part that can be read has no traces.
pub fn inspect(path: &Path) -> io::Result<Traces> {
    find(&mut BufReader::new(open(path)?))
}

/// Returns the bytes of a file without its traces. They are inspected again, so a trace that stays is an error.
///
/// # Errors
///
/// The file is damaged, encrypted, too large or of a kind that cannot be cleaned.
pub fn clean(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = read_bounded(open(path)?, MAX_BYTES)?;
    let cleaned = contain_panic(|| match Kind::detect(&bytes) {
        Kind::Photo => photo::clean(bytes),
        Kind::Zip => office::clean(&bytes),
        Kind::Pdf => pdf::clean(&bytes),
        Kind::OldOffice | Kind::Other => Err(refuse("this kind of file cannot be cleaned")),
    })?;
    if find(&mut Cursor::new(&cleaned))?.is_empty() {
        Ok(cleaned)
    } else {
        Err(refuse("some traces cannot be removed"))
    }
}

enum Kind {
    Photo,
    Zip,
    Pdf,
    OldOffice,
    Other,
}

impl Kind {
    fn detect(start: &[u8]) -> Self {
        match start {
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            [b'%', b'P', b'D', b'F', b'-', ..] => Self::Pdf,
            [0xd0, 0xcf, 0x11, 0xe0, ..] => Self::OldOffice,
            _ if photo::is_photo(start) => Self::Photo,
            _ => Self::Other,
        }
    }
}

/// Opens a regular file. Opening a pipe would wait for its writer.
fn open(path: &Path) -> io::Result<File> {
    if !path.metadata()?.is_file() {
        return Err(refuse("this is no regular file"));
    }
    File::open(path)
}

fn find(file: &mut (impl BufRead + Seek)) -> io::Result<Traces> {
    let mut traces = Traces::default();
    let read = contain_panic(|| match Kind::detect(file.fill_buf()?) {
        Kind::Photo => photo::find(file, &mut traces),
        Kind::Zip => office::find(file, &mut traces),
        Kind::Pdf => pdf::find(&read_bounded(file, MAX_BYTES)?, &mut traces),
        Kind::OldOffice => Err(refuse("old and encrypted Office files cannot be read")),
        Kind::Other => Ok(()),
    });
    match read {
        Err(error) if traces.is_empty() => Err(error),
        _ => Ok(traces),
    }
}

/// People publish files that strangers wrote. A parser that panics on one must not end the program.
fn contain_panic<T>(parse: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(parse)).unwrap_or_else(|_| Err(refuse("the file is damaged")))
}

fn read_bounded(from: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if from.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        return Err(refuse("the file is too large"));
    }
    Ok(bytes)
}

fn refuse(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}
