//! Traces in Office and OpenDocument files. Both are ZIP archives of XML parts and pictures.

use std::io::{self, Read, Seek, Write};

use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use rawzip::{
    CompressionMethod, RECOMMENDED_BUFFER_SIZE, ReaderAt, ZipArchive, ZipArchiveEntryWayfinder, ZipArchiveWriter,
};

use crate::{MAX_BYTES, Traces, photo, read_bounded, refuse, xml};

/// Every document has one of these parts. Other archives have none.
const MARKS: [&str; 2] = ["[Content_Types].xml", "META-INF/manifest.xml"];
const PROPERTIES: [&str; 2] = ["docProps/core.xml", "meta.xml"];
/// Parts that hold cells and data, not authors. In a spreadsheet they are nearly all of its bytes.
const DATA: [&str; 4] = ["xl/worksheets/", "xl/sharedStrings", "xl/pivotCache/", "customXml/"];
const PHOTOS: [&str; 7] = [".jpg", ".jpeg", ".png", ".webp", ".heic", ".tif", ".tiff"];
/// An archive with more parts is no document. A long presentation has a few thousand.
const MAX_PARTS: usize = 20_000;
const MAX_NAME: usize = 512;

struct Part {
    name: String,
    at: ZipArchiveEntryWayfinder,
    is_packed: bool,
}

impl Part {
    fn is_xml(&self) -> bool {
        self.name.ends_with(".xml") && !DATA.iter().any(|it| self.name.starts_with(it))
    }

    fn is_photo(&self) -> bool {
        PHOTOS.iter().any(|it| self.name.to_lowercase().ends_with(it))
    }
}

/// Lists the parts of a document. Another archive has none.
fn list_parts(archive: &ZipArchive<impl ReaderAt>) -> io::Result<Vec<Part>> {
    let (mut buffer, mut parts) = (vec![0; RECOMMENDED_BUFFER_SIZE], Vec::new());
    let mut entries = archive.entries(&mut buffer);
    while let Some(entry) = entries.next_entry().map_err(refuse)? {
        let name = String::from_utf8_lossy(entry.file_path().as_ref()).into_owned();
        if parts.len() == MAX_PARTS || name.len() > MAX_NAME {
            return Ok(Vec::new());
        }
        let is_packed = entry.compression_method() != CompressionMethod::STORE;
        parts.push(Part { name, at: entry.wayfinder(), is_packed });
    }
    let is_document = parts.iter().any(|part| MARKS.contains(&part.name.as_str()));
    Ok(if is_document { parts } else { Vec::new() })
}

/// Unpacks a part, and takes its size from `budget`. A small archive can unpack to terabytes.
fn unpack(archive: &ZipArchive<impl ReaderAt>, part: &Part, budget: &mut u64) -> io::Result<Vec<u8>> {
    let entry = archive.get_entry(part.at).map_err(refuse)?;
    let bytes = if part.is_packed {
        read_bounded(entry.verifying_reader(DeflateDecoder::new(entry.reader())), *budget)?
    } else {
        read_bounded(entry.verifying_reader(entry.reader()), *budget)?
    };
    *budget -= bytes.len() as u64;
    Ok(bytes)
}

fn open<R: Read + Seek>(file: R) -> io::Result<ZipArchive<impl ReaderAt>> {
    ZipArchive::from_seekable(file, &mut vec![0; RECOMMENDED_BUFFER_SIZE]).map_err(refuse)
}

pub(crate) fn find(file: impl Read + Seek, traces: &mut Traces) -> io::Result<()> {
    let (archive, mut budget) = (open(file)?, MAX_BYTES);
    let mut parts = list_parts(&archive)?;
    // The properties come first, since a long text may use up the budget.
    parts.sort_by_key(|part| !PROPERTIES.contains(&part.name.as_str()));
    for part in parts {
        if part.is_xml() {
            xml::strip(&unpack(&archive, &part, &mut budget)?, traces)?;
        } else if part.is_photo() {
            photo::find_embedded(&unpack(&archive, &part, &mut budget)?, traces);
        }
    }
    Ok(())
}

/// Writes a new archive. The times of its parts stay behind.
pub(crate) fn clean(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let (archive, mut budget) = (open(io::Cursor::new(bytes))?, MAX_BYTES);
    let parts = list_parts(&archive)?;
    if parts.is_empty() {
        return Err(refuse("this archive is no document"));
    }
    let mut copy = ZipArchiveWriter::new(Vec::new());
    for part in parts.iter().filter(|part| !part.name.ends_with('/')) {
        let mut bytes = unpack(&archive, part, &mut budget)?;
        if part.is_xml() {
            bytes = xml::strip(&bytes, &mut Traces::default())?;
        } else if part.is_photo() {
            bytes = photo::clean_embedded(&bytes)?.unwrap_or(bytes);
        }
        pack(&mut copy, &part.name, &bytes).map_err(refuse)?;
    }
    copy.finish().map_err(refuse)
}

fn pack(archive: &mut ZipArchiveWriter<Vec<u8>>, name: &str, bytes: &[u8]) -> Result<(), rawzip::Error> {
    // OpenDocument wants its type readable at the start of the file.
    let is_plain = name == "mimetype";
    let method = if is_plain { CompressionMethod::STORE } else { CompressionMethod::DEFLATE };
    let (mut entry, config) = archive.new_file(name).compression_method(method).start()?;
    let sums = if is_plain {
        let mut writer = config.wrap(&mut entry);
        writer.write_all(bytes)?;
        writer.finish()?.1
    } else {
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::default()));
        writer.write_all(bytes)?;
        let (encoder, sums) = writer.finish()?;
        encoder.finish()?;
        sums
    };
    entry.finish(sums).map(drop)
}
