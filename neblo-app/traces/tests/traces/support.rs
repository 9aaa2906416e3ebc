//! Reads, builds and cleans test files.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use neblo_traces::{CleanError, Remark, Traces, inspect, write_cleaned, write_cleaned_with_remarks};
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

pub(crate) fn find(bytes: &[u8]) -> Traces {
    inspect(store(bytes).path()).unwrap()
}

/// Returns the cleaned copy, or the reason for the refusal.
pub(crate) fn try_cleaning(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let folder = tempfile::tempdir().unwrap();
    let copy = folder.path().join("copy");
    match write_cleaned(store(bytes).path(), &copy) {
        Ok(()) => Ok(std::fs::read(copy).unwrap()),
        Err(CleanError::Refused(why)) => {
            assert!(!copy.exists(), "{why}");
            Err(why)
        }
        Err(other) => panic!("{other}"),
    }
}

pub(crate) fn list_remarks(bytes: &[u8]) -> Vec<Remark> {
    write_cleaned_with_remarks(store(bytes).path(), &tempfile::tempdir().unwrap().path().join("copy")).unwrap()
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
