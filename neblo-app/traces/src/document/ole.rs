//! Compound files: the objects and macros within documents, and old Office files.
//!
//! An old Office file on its own is searched, but not cleaned. It may hold deleted text, and its owner can save it in a newer format.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use cfb::CompoundFile;

use super::{old_office, opaque};
use crate::bytes::{Fields, decode_utf16, is_among};
use crate::error::{ENCRYPTED, SIGNED, TOO_LARGE, UNKNOWN, refuse, require};
use crate::metadata::paths;
use crate::scan::Scan;
use crate::traces::Field;

/// A document with a thousand formulas has five streams for each.
const MAX_ENTRIES: usize = 20_000;
const MAX_PATH: usize = 512;
/// Compound files count from 1601, and that date means none.
const NO_DATE: Duration = Duration::from_secs(11_644_473_600);
/// Streams that have no fields for people. Spaces are left out of their names.
const ANONYMOUS: &str = "EquationNative WordDocument 0Table 1Table Data Pictures Ctls XCB contents f o x";

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let mut file = CompoundFile::open(Cursor::new(bytes))?;
    require(!file.exists("EncryptedPackage") && !file.exists("EncryptedSummary"), ENCRYPTED)?;
    if !scan.is_embedded() {
        scan.refuse("it is in an old Office format");
    }
    let (mut storages, mut streams) = (Vec::new(), BTreeMap::new());
    let entries: Vec<_> =
        file.walk().take(MAX_ENTRIES).take_while(|it| it.path().as_os_str().len() < MAX_PATH).collect();
    require(file.walk().nth(entries.len()).is_none(), TOO_LARGE)?;
    for entry in entries {
        if entry.is_stream() {
            streams.insert(entry.path().to_owned(), scan.unpack(file.open_stream(entry.path())?)?);
        } else {
            storages.push(entry);
        }
    }
    blank_word_tables(&mut streams, scan)?;
    // A new file has none of the free sectors, in which deleted streams live on.
    let mut copy = CompoundFile::create_with_version(file.version(), Cursor::new(Vec::new()))?;
    for storage in storages.iter().filter(|it| !is_dropped(it.path())) {
        if !storage.is_root() {
            copy.create_storage(storage.path())?;
        }
        copy.set_storage_clsid(storage.path(), *storage.clsid())?;
        copy.set_created_time(storage.path(), UNIX_EPOCH - NO_DATE)?;
        copy.set_modified_time(storage.path(), UNIX_EPOCH - NO_DATE)?;
    }
    for (path, bytes) in streams {
        match scrub_stream(&path, bytes, scan) {
            Ok(Some(cleaned)) if scan.is_cleaning => copy.create_stream(&path)?.write_all(&cleaned)?,
            Ok(_) => {}
            Err(error) => scan.fail(error),
        }
    }
    copy.flush()?;
    Ok(copy.into_inner().into_inner())
}

/// Whether a storage holds the columns of SharePoint.
fn is_dropped(path: &Path) -> bool {
    path.iter().any(|it| it == "MsoDataStore")
}

fn blank_word_tables(streams: &mut BTreeMap<PathBuf, Vec<u8>>, scan: &mut Scan) -> io::Result<()> {
    let documents = streams.iter().filter(|(path, _)| path.ends_with("WordDocument"));
    let headers: Vec<_> = documents.map(|(path, it)| (path.clone(), it[..it.len().min(1024)].to_vec())).collect();
    for (path, header) in headers {
        let (used, stale) =
            if header.read_le(10, 2)? & 0x200 == 0 { ("0Table", "1Table") } else { ("1Table", "0Table") };
        streams.remove(&path.with_file_name(stale));
        let table = streams.get_mut(&path.with_file_name(used)).map_or(&mut [][..], |it| it);
        old_office::blank_word(&header, table, scan).unwrap_or_else(|error| scan.fail(error));
    }
    Ok(())
}

/// Returns the cleaned stream, or `None` if it is left out.
fn scrub_stream(path: &Path, mut bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Option<Vec<u8>>> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_within = |storages| path.iter().any(|it| is_among(it.as_encoded_bytes(), storages));
    match &*name {
        _ if name.contains("DigitalSignature") || is_within("_signatures _xmlsignatures") => scan.refuse(SIGNED),
        // Compiled macros are a cache.
        _ if is_dropped(path) || name.starts_with("__SRP_") => return Ok(None),
        _ if name.starts_with('\u{5}') => {
            let _ = note_properties(&bytes, &name, scan);
            return Ok(None);
        }
        "Current User" if !bytes.has_at(2, b"\xf6\x0f") => return Ok(None),
        "Current User" => old_office::blank_current_user(&mut bytes, scan)?,
        "PowerPoint Document" => old_office::blank_powerpoint(&mut bytes, scan)?,
        _ if is_among(name.to_lowercase(), "workbook book") || is_within("_SX_DB_CUR") => {
            old_office::blank_excel(&mut bytes, name != "Book", scan)?;
        }
        "\u{1}Ole10Native" => {
            let cleaned = scrub_native(bytes.skip(4), scan)?;
            bytes = [&(cleaned.len() as u32).to_le_bytes(), &cleaned[..]].concat();
        }
        "Package" | "package_stream" | "CONTENTS" | "EmbeddedOdf" => bytes = scan.scrub_embedded(&bytes),
        _ if name.starts_with("PROJECT") || is_within("VBA") => {
            // The same path is in the compressed code too.
            if paths::mask_binary(&mut bytes, &mut scan.traces) {
                scan.refuse("it has macros that tell a login name");
            }
        }
        // Names that start with a control character hold the type and the preview of an object.
        _ if name.starts_with(char::is_control) || is_among(name.replace(' ', ""), ANONYMOUS) => {
            opaque::scrub_in_place(&mut bytes, scan)?;
        }
        _ if bytes.is_empty() => {}
        _ => return Err(refuse(UNKNOWN)),
    }
    Ok(Some(bytes))
}

/// Cleans the data of an object of OLE 1. Mostly it is a file that was dropped into the document, with three paths to it.
pub(crate) fn scrub_native(bytes: &[u8], scan: &mut Scan) -> io::Result<Vec<u8>> {
    if !bytes.starts_with(&[2, 0]) {
        return Ok(scan.scrub_embedded(bytes));
    }
    let label = bytes.cut_c_string(2);
    let path = bytes.cut_c_string(3 + label.len());
    let at = 4 + label.len() + path.len();
    require(bytes.has_at(at + 2, &[3, 0]), "it links to a file on your disk")?;
    let start = at + 8 + bytes.read_le(at + 4, 4)?;
    paths::mask(&mut bytes.cut(0, start)?.to_vec(), &mut scan.traces);
    let file = scan.scrub_embedded(bytes.cut(start + 4, bytes.read_le(start, 4)?)?);
    let name = [path.rsplit(|it| b"\\/".contains(it)).next().unwrap_or(path), &[0]].concat();
    let encode = |it: &[u8]| [&(it.len() as u32).to_le_bytes(), it].concat();
    Ok([&[2, 0], &name[..], &name, &[0, 0, 3, 0], &encode(&name), &encode(&file), &[0, 0]].concat())
}

/// Notes the people in a set of properties (MS-OLEPS).
fn note_properties(bytes: &[u8], stream: &str, scan: &mut Scan) -> io::Result<()> {
    let people: &[usize] = if stream.contains("Document") { &[14] } else { &[4, 8] };
    let section = bytes.skip(bytes.read_le(44, 4)?);
    for at in (0..section.read_le(4, 4)?.min(100)).map(|index| 8 + 8 * index) {
        let value = section.skip(section.read_le(at + 4, 4)?);
        if people.contains(&section.read_le(at, 4)?) {
            let (length, is_wide) = (value.read_le(4, 4)?, value.has_at(0, &[0x1f]));
            let text = value.cut(8, if is_wide { 2 * length } else { length })?;
            match text {
                [_, 0, _, 0, ..] => scan.traces.add(Field::Author, decode_utf16(text, false).as_bytes()),
                _ => scan.traces.add(Field::Author, text),
            }
        }
    }
    Ok(())
}
