//! ZIP archives, and the documents that are one. A copy has no dates, owners or comments of its parts.

use std::io::{self, Write};

use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use rawzip::path::EntryPath;
use rawzip::{
    CompressionMethod, RECOMMENDED_BUFFER_SIZE, ReaderAt, ZipArchive, ZipArchiveEntryWayfinder, ZipArchiveWriter,
};

use super::office;
use crate::bytes::{Fields, Source};
use crate::error::{DAMAGED, ENCRYPTED, TOO_LARGE, refuse, require};
use crate::kind::Kind;
use crate::scan::Scan;

/// A long presentation has a few thousand parts.
const MAX_PARTS: usize = 65_000;
const MAX_NAME: usize = 1024;

struct Part {
    name: Vec<u8>,
    at: ZipArchiveEntryWayfinder,
    method: CompressionMethod,
    is_encrypted: bool,
    /// For a program or a link, which need it.
    mode: Option<u32>,
}

impl Part {
    /// Returns the name in the form in which rules compare it.
    fn normalise_name(&self) -> String {
        String::from_utf8_lossy(&self.name).replace('\\', "/").trim_start_matches('/').to_lowercase()
    }
}

fn convert(error: rawzip::Error) -> io::Error {
    match error.into_kind() {
        rawzip::ErrorKind::IO(error) => error,
        _ => refuse(DAMAGED),
    }
}

fn list_parts(archive: &ZipArchive<impl ReaderAt>) -> io::Result<Vec<Part>> {
    let (mut buffer, mut parts) = (vec![0; RECOMMENDED_BUFFER_SIZE], Vec::new());
    let mut entries = archive.entries(&mut buffer);
    while let Some(entry) = entries.next_entry().map_err(convert)? {
        let name = entry.file_path().as_ref().to_vec();
        require(parts.len() < MAX_PARTS && name.len() <= MAX_NAME, TOO_LARGE)?;
        let mode = if entry.mode().is_symlink() {
            Some(0o120777)
        } else {
            (entry.mode().permissions() & 0o100 != 0).then_some(0o100755)
        };
        let (method, is_encrypted) = (entry.compression_method(), entry.flags().is_encrypted());
        parts.push(Part { name, at: entry.wayfinder(), method, is_encrypted, mode });
    }
    Ok(parts)
}

fn unpack(archive: &ZipArchive<impl ReaderAt>, part: &Part, scan: &mut Scan) -> io::Result<Vec<u8>> {
    require(!part.is_encrypted, ENCRYPTED)?;
    let entry = archive.get_entry(part.at).map_err(convert)?;
    match part.method {
        CompressionMethod::STORE => scan.unpack(entry.verifying_reader(entry.reader())),
        CompressionMethod::DEFLATE => scan.unpack(entry.verifying_reader(DeflateDecoder::new(entry.reader()))),
        _ => Err(refuse("it is compressed in an unusual way")),
    }
}

/// Whether a part is what a file manager leaves in a folder. These hold thumbnails, and where a file came from.
fn is_litter(name: &str) -> bool {
    let file = name.rsplit('/').next().unwrap_or(name);
    name.starts_with("__macosx/") || matches!(file, ".ds_store" | "thumbs.db" | "desktop.ini") || file.starts_with("~$")
}

pub(crate) fn scrub(from: &mut dyn Source, to: &mut dyn Write, scan: &mut Scan) -> io::Result<()> {
    let archive = ZipArchive::from_seekable(from, &mut vec![0; RECOMMENDED_BUFFER_SIZE]).map_err(convert)?;
    let parts = list_parts(&archive)?;
    let is_document = parts.iter().any(|it| office::is_mark(&it.normalise_name()));
    // OpenDocument says only in its list of parts that they are encrypted.
    if let Some(manifest) = parts.iter().find(|it| it.name == b"META-INF/manifest.xml") {
        require(!unpack(&archive, manifest, scan)?.holds(b":encryption-data"), ENCRYPTED)?;
    }
    let mut copy = ZipArchiveWriter::new(to);
    for part in &parts {
        scan.go_on()?;
        let name = part.normalise_name();
        if is_litter(&name) || (is_document && !scan.is_cleaning && office::is_data(&name)) {
            continue;
        }
        if name.ends_with('/') {
            if !is_document {
                copy.new_dir(name_entry(&part.name)).create().map_err(convert)?;
            }
            continue;
        }
        let cleaned = unpack(&archive, part, scan).and_then(|bytes| {
            if is_document {
                return office::scrub_part(&name, bytes, scan);
            }
            if !scan.is_embedded() && Kind::detect(&bytes) == Kind::Ole {
                scan.refuse("it holds a file in an old Office format");
            }
            Ok(Some(if scan.spares(&bytes) { bytes } else { scan.scrub_embedded(&bytes) }))
        });
        match cleaned {
            Ok(Some(bytes)) if scan.is_cleaning => pack(&mut copy, part, &bytes).map_err(convert)?,
            Ok(_) => {}
            Err(error) => scan.fail(error),
        }
    }
    copy.finish().map(drop).map_err(convert)
}

fn name_entry(name: &[u8]) -> EntryPath<'_> {
    match str::from_utf8(name) {
        Ok(name) if !name.is_ascii() => EntryPath::conformant(name),
        _ => EntryPath::verbatim(name),
    }
}

fn pack(archive: &mut ZipArchiveWriter<&mut dyn Write>, part: &Part, bytes: &[u8]) -> Result<(), rawzip::Error> {
    // OpenDocument and EPUB want their type readable at the start of the file.
    let is_plain = part.name == b"mimetype";
    let method = if is_plain { CompressionMethod::STORE } else { CompressionMethod::DEFLATE };
    let mut builder = archive.new_file(name_entry(&part.name)).compression_method(method);
    if let Some(mode) = part.mode {
        builder = builder.unix_permissions(mode);
    }
    let (mut entry, config) = builder.start()?;
    let sums = if is_plain {
        let mut writer = config.wrap(&mut entry);
        writer.write_all(bytes)?;
        writer.finish()?.1
    } else {
        let level = if part.method == CompressionMethod::STORE { Compression::none() } else { Compression::default() };
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, level));
        writer.write_all(bytes)?;
        let (encoder, sums) = writer.finish()?;
        encoder.finish()?;
        sums
    };
    entry.finish(sums).map(drop)
}
