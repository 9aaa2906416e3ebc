//! One pass over a file and the files within it.
//!
//! Each format has one function, `scrub`. It keeps the parts that are known to be needed, and drops all others.
//! It notes the traces that it recognises in them. So one function serves both the warning and the copy.

use std::io::{self, Cursor, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::bytes::{Source, read_bounded};
use crate::error::{CleanError, TOO_LARGE, UNKNOWN, refuse, require};
use crate::kind::{Kind, START};
use crate::output::Output;
use crate::{MAX_BYTES, Options, Remark, Traces, document, media, metadata, picture, policy, text};

/// Levels of files within files. A photo in a table in a letter in an archive needs 3, and each object around one of them 1 more.
const MAX_DEPTH: usize = 8;
/// A file may unpack to `MAX_BYTES`, and to this many times its size on top. A small archive can unpack to terabytes.
const MAX_GROWTH: u64 = 20;
/// So many bytes at each end of a file that is not read are searched for metadata.
const UNREAD_WINDOW: u64 = 1 << 20;

#[derive(Default)]
pub(crate) struct Scan {
    pub(crate) traces: Traces,
    /// Whether the cleaned bytes are wanted. If not, formats skip the work that finds nothing.
    pub(crate) is_cleaning: bool,
    /// Whether a file in the format of MP4 has more than sound.
    pub(crate) has_picture: bool,
    options: Options,
    remarks: Vec<Remark>,
    depth: usize,
    /// The bytes that may still be unpacked.
    budget: u64,
    /// The first reason why the file cannot be cleaned.
    refusal: Option<io::Error>,
    /// The first reason why a part of the file was not searched.
    pub(crate) failure: Option<io::Error>,
}

impl Scan {
    /// Collects the traces of a file. A `failure` says that there may be more.
    pub(crate) fn search(from: &mut dyn Source, options: Options) -> Self {
        Self { options, ..Self::default() }.run(from, &mut Output::Bytes(&mut io::sink()))
    }

    /// Writes a cleaned copy. After an error, what was written is of no use.
    pub(crate) fn clean(from: &mut dyn Source, to: &mut Output<'_>, options: Options) -> io::Result<Vec<Remark>> {
        let scan = Self { is_cleaning: true, options, ..Self::default() }.run(from, to);
        scan.refusal.or(scan.failure).map_or(Ok(scan.remarks), Err)
    }

    /// Inspects a cleaned copy, so that a mistake of ours ends in a refusal.
    pub(crate) fn verify(copy: &mut dyn Source, options: Options) -> io::Result<()> {
        let scan = Self::search(copy, options);
        require(scan.traces.is_empty(), "it has traces that cannot be removed")?;
        scan.refusal.or(scan.failure).map_or(Ok(()), Err)
    }

    fn run(mut self, from: &mut dyn Source, to: &mut Output<'_>) -> Self {
        self.budget = from.measure().unwrap_or(0).saturating_mul(MAX_GROWTH).saturating_add(MAX_BYTES);
        // People publish files that strangers wrote. A library that panics on one must not end the program.
        let result = catch_unwind(AssertUnwindSafe(|| self.scrub(from, to)));
        if let Err(error) = result.unwrap_or_else(|_| Err(refuse("it made a parser fail"))) {
            self.fail(error);
        }
        self
    }

    fn scrub(&mut self, from: &mut dyn Source, to: &mut Output<'_>) -> io::Result<()> {
        let scrub = match Kind::detect(&from.read_at(0, START)?) {
            Kind::Png => picture::png::scrub,
            Kind::WebP => picture::webp::scrub,
            Kind::Gif => picture::gif::scrub,
            Kind::Tiff => picture::tiff::scrub,
            Kind::Bmp => picture::bmp::scrub,
            Kind::Psd => picture::psd::scrub,
            Kind::BoxedJpeg => picture::boxed_jpeg::scrub,
            Kind::Metafile => document::opaque::scrub_metafile,
            Kind::Svg => document::svg::scrub,
            Kind::Gzip => document::gzip::scrub,
            Kind::Pdf => document::pdf::scrub,
            Kind::Rtf => document::rtf::scrub,
            Kind::Html => document::html::scrub,
            Kind::XmlDocument => document::office::scrub_flat,
            Kind::Ole => document::ole::scrub,
            Kind::Jpeg => return picture::jpeg::scrub(self.read_whole(from)?, to, self),
            Kind::Mp4 => return media::mp4::scrub(from, to, self),
            Kind::Sound => return media::sound::scrub(from, to, self),
            Kind::Ogg => return media::ogg::scrub(from, to, self),
            Kind::Wave => return media::wave::scrub(from, to, self),
            Kind::Zip => return document::zip::scrub(from, to, self),
            Kind::Tar => return document::tar::search(from, self),
            Kind::Text | Kind::BareJxl if !self.is_cleaning => return Ok(()),
            Kind::Text => return text::check(from).and_then(|()| copy_whole(from, to)),
            Kind::BareJxl => return copy_whole(from, to),
            // A font names its designer, not the author of the document.
            Kind::Font if self.is_embedded() => return copy_whole(from, to),
            Kind::Font | Kind::Unknown => {
                self.refuse(UNKNOWN);
                return Ok(());
            }
            Kind::Xmp => {
                metadata::properties::note(&from.read_at(0, MAX_BYTES)?, &mut self.traces);
                self.refuse("it holds nothing but metadata");
                return Ok(());
            }
            Kind::Route => {
                self.traces.place = true;
                self.refuse("it is a list of places");
                return Ok(());
            }
            Kind::Unread(why) => {
                self.search_ends(from)?;
                return Err(refuse(why));
            }
        };
        let bytes = self.read_whole(from)?;
        let size = bytes.len() as u64;
        let cleaned = scrub(bytes, self)?;
        if self.is_cleaning || self.is_embedded() { to.replace(from, 0..size, &cleaned) } else { Ok(()) }
    }

    fn read_whole(&mut self, from: &mut dyn Source) -> io::Result<Vec<u8>> {
        let size = from.measure()?;
        if size > MAX_BYTES {
            self.search_ends(from)?;
        }
        from.read_at(0, size)
    }

    /// Searches a file that is not read where most formats have their metadata.
    fn search_ends(&mut self, from: &mut dyn Source) -> io::Result<()> {
        let is_matroska = from.read_at(0, 4)? == b"\x1a\x45\xdf\xa3";
        for start in [0, from.measure()?.saturating_sub(UNREAD_WINDOW)] {
            let bytes = from.read_at(start, UNREAD_WINDOW)?;
            metadata::search(&bytes, &mut self.traces);
            if is_matroska {
                media::tags::note_matroska(&bytes, &mut self.traces);
            }
        }
        Ok(())
    }

    /// Whether a file in an archive stays as it is.
    pub(crate) fn spares(&self, bytes: &[u8]) -> bool {
        !self.options.is_strict && policy::is_song(bytes)
    }

    /// Cleans a file within this one. If that fails, the search goes on, and the whole is refused at its end.
    pub(crate) fn scrub_embedded(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut cleaned = Vec::new();
        self.descend(|scan| scan.scrub(&mut Cursor::new(bytes), &mut Output::Bytes(&mut cleaned)));
        cleaned
    }

    /// Notes the traces of a file that is dropped from this one. Its faults do not matter.
    pub(crate) fn note_dropped(&mut self, bytes: &[u8]) {
        let before = (std::mem::replace(&mut self.is_cleaning, false), self.refusal.take(), self.failure.take());
        self.scrub_embedded(bytes);
        (self.is_cleaning, self.refusal, self.failure) = before;
    }

    /// Runs `work` one level further down.
    pub(crate) fn descend(&mut self, work: impl FnOnce(&mut Self) -> io::Result<()>) {
        if self.depth == MAX_DEPTH {
            return self.fail(refuse("it is nested too deeply"));
        }
        self.depth += 1;
        if let Err(error) = work(self) {
            self.fail(error);
        }
        self.depth -= 1;
    }

    pub(crate) fn is_embedded(&self) -> bool {
        self.depth > 0
    }

    /// A photo within a document never keeps its time.
    pub(crate) fn keeps_time_taken(&self) -> bool {
        self.options.keeps_time_taken && !self.is_embedded()
    }

    pub(crate) fn remark(&mut self, remark: Remark) {
        if self.is_cleaning && !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
    }

    /// Records that the file cannot be cleaned. The search for traces goes on.
    pub(crate) fn refuse(&mut self, why: &str) {
        let why = self.word(why);
        self.refusal.get_or_insert(why);
    }

    /// Records that a part of the file cannot be read.
    pub(crate) fn fail(&mut self, error: io::Error) {
        let error = match CleanError::classify(error) {
            CleanError::Refused(why) => self.word(&why),
            CleanError::Io(error) => error,
        };
        self.failure.get_or_insert(error);
    }

    fn word(&self, why: &str) -> io::Error {
        match why.strip_prefix("it ") {
            Some(rest) if self.is_embedded() => refuse(format!("a file in it {rest}")),
            _ => refuse(why),
        }
    }

    /// Fails if more work is of no use: there will be no copy.
    pub(crate) fn go_on(&self) -> io::Result<()> {
        let is_lost = self.is_cleaning && (self.refusal.is_some() || self.failure.is_some());
        require(!is_lost, UNKNOWN)
    }

    /// The most bytes that the next part may unpack to.
    pub(crate) fn limit(&self) -> u64 {
        self.budget.min(MAX_BYTES)
    }

    pub(crate) fn spend(&mut self, bytes: u64) -> io::Result<()> {
        let rest = self.budget.checked_sub(bytes);
        self.budget = rest.unwrap_or(0);
        require(rest.is_some(), TOO_LARGE)
    }

    /// Reads compressed data to their end, within the budget. What was read before an error counts too.
    pub(crate) fn unpack(&mut self, from: impl Read) -> io::Result<Vec<u8>> {
        let limit = self.limit();
        let mut counted = from.take(limit + 1);
        let bytes = read_bounded(&mut counted, limit);
        self.spend(limit + 1 - counted.limit())?;
        bytes
    }
}

fn copy_whole(from: &mut dyn Source, to: &mut Output<'_>) -> io::Result<()> {
    let size = from.measure()?;
    to.keep(from, 0..size)
}
