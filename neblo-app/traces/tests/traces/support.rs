//! Reads, builds and cleans test files.

use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use neblo_traces::{CleanError, Options, Outcome, Recorder, Remark, Traces};
use tempfile::NamedTempFile;

pub(crate) const WRITER: &str = "Test Writer";
pub(crate) const READER: &str = "Test Reader";

pub(crate) fn locate(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files").join(name)
}

pub(crate) fn read(name: &str) -> Vec<u8> {
    std::fs::read(locate(name)).unwrap()
}

pub(crate) fn store(bytes: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    file
}

pub(crate) fn holds(bytes: &[u8], text: &str) -> bool {
    memchr::memmem::find(bytes, text.as_bytes()).is_some()
}

pub(crate) fn unpack(archive: &[u8]) -> Vec<(String, Vec<u8>)> {
    let archive = rawzip::ZipArchive::from_slice(archive).unwrap();
    let (mut entries, mut parts) = (archive.entries(), Vec::new());
    while let Some(entry) = entries.next_entry().unwrap() {
        let (part, mut bytes) = (archive.get_entry(entry.wayfinder()).unwrap(), Vec::new());
        let reader: Box<dyn Read> = match entry.compression_method() {
            rawzip::CompressionMethod::STORE => Box::new(part.data()),
            _ => Box::new(flate2::read::DeflateDecoder::new(part.data())),
        };
        part.verifying_reader(reader).read_to_end(&mut bytes).unwrap();
        parts.push((String::from_utf8(entry.file_path().as_ref().to_vec()).unwrap(), bytes));
    }
    parts
}

pub(crate) fn pack(parts: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = rawzip::ZipArchiveWriter::new(Vec::new());
    for (name, bytes) in parts {
        let (mut entry, config) = archive.new_file(*name).start().unwrap();
        let mut writer = config.wrap(&mut entry);
        writer.write_all(bytes).unwrap();
        let sums = writer.finish().unwrap().1;
        entry.finish(sums).unwrap();
    }
    archive.finish().unwrap()
}

pub(crate) fn inspect(path: &Path) -> io::Result<Traces> {
    neblo_traces::inspect(&mut File::open(path)?)
}

pub(crate) fn find(bytes: &[u8]) -> Traces {
    neblo_traces::inspect(&mut Cursor::new(bytes)).unwrap()
}

/// A cleaned copy that is put together from its patch.
pub(crate) struct Cleaned<'a> {
    original: &'a [u8],
    pub(crate) bytes: Vec<u8>,
    /// The number of bytes that the patch has to hold.
    pub(crate) added: usize,
}

impl Write for Cleaned<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.added += bytes.len();
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Recorder for Cleaned<'_> {
    fn keep(&mut self, range: Range<u64>) {
        self.bytes.extend(&self.original[range.start as usize..range.end as usize]);
    }

    fn zero(&mut self, length: u64) {
        self.bytes.resize(self.bytes.len() + length as usize, 0);
    }
}

/// Cleans a file and verifies its copy. An error is the reason for the refusal.
pub(crate) fn clean_with(original: &[u8], options: Options) -> Result<(Outcome, Cleaned<'_>), String> {
    let explain = |error| match error {
        CleanError::Refused(why) => why,
        other => panic!("{other}"),
    };
    let mut copy = Cleaned { original, bytes: Vec::new(), added: 0 };
    let outcome = options.clean(&mut Cursor::new(original), &mut copy).map_err(explain)?;
    if let Outcome::Cleaned(_) = outcome {
        options.verify(&mut Cursor::new(&copy.bytes)).map_err(explain)?;
    }
    Ok((outcome, copy))
}

/// Returns the strictly cleaned copy, or the reason for the refusal.
pub(crate) fn try_cleaning(bytes: &[u8]) -> Result<Vec<u8>, String> {
    Ok(clean_with(bytes, Options::default().with_strictness(true))?.1.bytes)
}

pub(crate) fn clean(path: &Path) -> Result<Vec<u8>, String> {
    try_cleaning(&std::fs::read(path).unwrap())
}

pub(crate) fn list_remarks(bytes: &[u8]) -> Vec<Remark> {
    match clean_with(bytes, Options::default().with_strictness(true)).unwrap().0 {
        Outcome::Cleaned(remarks) => remarks,
        other => panic!("{other:?}"),
    }
}

/// Cleans a file twice, and checks that both copies are the same.
pub(crate) fn scrub(bytes: &[u8]) -> Vec<u8> {
    let cleaned = try_cleaning(bytes).unwrap();
    assert!(cleaned == try_cleaning(bytes).unwrap());
    cleaned
}

pub(crate) fn widen(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}
