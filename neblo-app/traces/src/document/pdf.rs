//! PDF. The copy has only the objects that its pages and catalogue lead to, so earlier versions stay behind.

use std::collections::BTreeSet;
use std::io;

use lopdf::xref::XrefEntry;
use lopdf::{Dictionary, Document, LoadOptions, Object, ObjectId, Stream};
use memchr::memmem;

use super::opaque;
use crate::Traces;
use crate::bytes::{Fields, is_among};
use crate::error::{DAMAGED, ENCRYPTED, SIGNED, call_damaged, refuse, require};
use crate::metadata::{paths, properties};
use crate::picture::icc;
use crate::scan::Scan;
use crate::traces::Field;

/// The most that one table of objects may unpack to.
const MAX_TABLE: usize = 16 << 20;
/// The entries of the catalogue that decide what a reader sees.
const CATALOGUE: &str = "Type Version Extensions Pages PageLabels Names Dests ViewerPreferences PageLayout PageMode Outlines Threads \
    OpenAction AA URI AcroForm StructTreeRoot MarkInfo Lang OutputIntents OCProperties Collection NeedsRendering AF";

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let loaded = Document::load_mem_with_options(&bytes, LoadOptions::with_max_decompressed_size(MAX_TABLE));
    if !bytes.holds(b"/Encrypt") {
        note_earlier_versions(&bytes, &mut scan.traces);
    }
    drop(bytes);
    let mut document = loaded.map_err(call_damaged)?;
    require(!document.trailer.has(b"Encrypt"), ENCRYPTED)?;
    // It opens without a password. A copy would lose the limits that its author has set.
    if document.was_encrypted() {
        scan.refuse(ENCRYPTED);
    }
    note_metadata(&document, scan);
    drop_entries(&mut document, &mut scan.traces);
    require(document.page_iter().next().is_some(), DAMAGED)?;
    document.trailer.as_hashmap_mut().retain(|key, _| key == b"Root");
    document.catalog_mut().map_err(call_damaged)?.as_hashmap_mut().retain(|key, _| is_among(key, CATALOGUE));
    document.prune_objects();
    if has_lost_objects(&mut document) {
        scan.fail(refuse(DAMAGED));
    }
    scrub_streams(&mut document, scan)?;
    let mut cleaned = Vec::new();
    if scan.is_cleaning {
        document.save_to(&mut cleaned)?;
    }
    Ok(cleaned)
}

/// Whether the document needs an object that the library could not read. Other readers may, so a copy could lack something.
fn has_lost_objects(document: &mut Document) -> bool {
    document.traverse_objects(|_| {}).into_iter().any(|id| {
        let is_listed = match document.reference_table.get(id.0) {
            // Some programs list deleted objects at offset 0.
            Some(XrefEntry::Normal { offset, generation }) => *offset != 0 && *generation == id.1,
            other => matches!(other, Some(XrefEntry::Compressed { .. })),
        };
        is_listed && !document.has_object(id)
    })
}

/// Notes authors and XMP anywhere in the file. A program that deletes them only appends a new version.
fn note_earlier_versions(bytes: &[u8], traces: &mut Traces) {
    for at in memmem::find_iter(bytes, b"/Author") {
        let rest = bytes[at + 7..bytes.len().min(at + 300)].trim_ascii_start();
        if let Some((name, _)) = rest.strip_prefix(b"(").and_then(|it| it.split_at_checked(memchr::memchr(b')', it)?))
            && !name.contains(&b'\\')
        {
            traces.add(Field::Author, name);
        }
    }
    properties::locate_xmp(bytes).into_iter().for_each(|it| properties::note(&bytes[it], traces));
}

fn note_metadata(document: &Document, scan: &mut Scan) {
    for stream in document.objects.values().filter_map(|it| it.as_stream().ok()) {
        if stream.dict.has_type(b"Metadata") || has_name(&stream.dict, b"Subtype", "XML") {
            let packet = unpack(stream, scan).unwrap_or_default();
            properties::note(&packet, &mut scan.traces);
        }
    }
    let info = document.trailer.get_deref(b"Info", document).and_then(Object::as_dict);
    for (key, value) in info.into_iter().flat_map(Dictionary::iter).filter(|it| it.0 != b"Creator") {
        if let Some(field) = properties::classify(&String::from_utf8_lossy(key)) {
            scan.traces.add_text(field, &read_text(document, value).unwrap_or_default());
        }
    }
}

fn read_text(document: &Document, value: &Object) -> Option<String> {
    let value = document.dereference(value).ok()?.1;
    lopdf::decode_text_string(value).ok().or_else(|| value.as_str().ok().map(crate::bytes::decode_text))
}

fn has_name(dictionary: &Dictionary, key: &[u8], names: &str) -> bool {
    dictionary.get(key).and_then(Object::as_name).is_ok_and(|it| is_among(it, names))
}

/// Calls `visit` for an object and each object within it.
fn visit_objects(object: &mut Object, visit: &mut impl FnMut(&mut Object)) {
    visit(object);
    match object {
        Object::Array(items) => items.iter_mut().for_each(|it| visit_objects(it, visit)),
        Object::Dictionary(dictionary) | Object::Stream(Stream { dict: dictionary, .. }) => {
            dictionary.iter_mut().for_each(|(_, it)| visit_objects(it, visit));
        }
        _ => {}
    }
}

fn visit_dictionaries(document: &mut Document, mut visit: impl FnMut(&mut Dictionary)) {
    let trailer = document.trailer.iter_mut().map(|it| it.1);
    for object in document.objects.values_mut().chain(trailer) {
        visit_objects(object, &mut |object| {
            if let Object::Dictionary(dictionary) | Object::Stream(Stream { dict: dictionary, .. }) = object {
                visit(dictionary);
            }
        });
    }
}

/// Takes authors, dates and the private data of programs out of each dictionary, and login names out of each string.
fn drop_entries(document: &mut Document, traces: &mut Traces) {
    let select = |test: fn(&Object) -> bool| document.objects.iter().filter(|it| test(it.1)).map(|it| *it.0).collect();
    let strings: BTreeSet<ObjectId> = select(|it| it.as_str().is_ok());
    let drawings: BTreeSet<ObjectId> =
        select(|it| it.as_stream().is_ok_and(|it| has_name(&it.dict, b"Subtype", "Form Image")));
    let mut authors = Vec::new();
    visit_dictionaries(document, |dictionary| {
        // In a field of a form, `T` names the field. In a film, it is the title.
        let is_comment = dictionary.has(b"Rect")
            && dictionary.has(b"Subtype")
            && !has_name(dictionary, b"Subtype", "Widget Movie Screen");
        let is_signature = dictionary.has(b"ByteRange")
            && !dictionary.get(b"Name").and_then(Object::as_str).is_ok_and(|it| it.holds(b"ARE "));
        let (is_page, is_file) = (dictionary.has_type(b"Page"), dictionary.has(b"Length") && !dictionary.has(b"Width"));
        dictionary.as_hashmap_mut().retain(|key, value| {
            // Fonts, drawings and targets of links have names of the author's choice. So the type of the value counts too.
            let is_in = |set: &BTreeSet<ObjectId>| value.as_reference().is_ok_and(|it| set.contains(&it));
            let is_string = value.as_str().is_ok() || is_in(&strings);
            let is_author =
                is_string && (key == b"Author" || (is_comment && key == b"T") || (is_signature && key == b"Name"));
            authors.extend(is_author.then(|| value.clone()));
            let is_dropped = match &key[..] {
                b"Metadata" => value.as_reference().is_ok() && !is_in(&drawings),
                b"PieceInfo" | b"OPI" | b"CreatorInfo" => true,
                b"Thumb" => is_page,
                b"Params" => is_file,
                b"CreationDate" | b"ModDate" | b"LastModified" => is_string && !is_comment,
                _ => key.starts_with(b"PTEX."),
            };
            !is_author && !is_dropped
        });
    });
    authors.iter().filter_map(|it| read_text(document, it)).for_each(|it| traces.add_author(&it));
    for object in document.objects.values_mut() {
        visit_objects(object, &mut |object| {
            if let Object::String(text, _) = object {
                paths::mask_binary(text, traces);
            }
        });
    }
}

/// Cleans photos, attached files and the XML of forms.
fn scrub_streams(document: &mut Document, scan: &mut Scan) -> io::Result<()> {
    let (mut files, mut forms) = (Vec::new(), Vec::new());
    visit_dictionaries(document, |dictionary| {
        files.extend(dictionary.get(b"EF").ok().cloned());
        forms.extend(dictionary.get(b"XFA").ok().cloned());
        if dictionary.has(b"ByteRange") && dictionary.has(b"Contents") {
            scan.refuse(SIGNED);
        }
    });
    let (files, forms) = (list_streams(document, &files), list_streams(document, &forms));
    for (id, object) in &mut document.objects {
        let Object::Stream(stream) = object else { continue };
        scan.go_on()?;
        let filters: Vec<_> = stream.filters().unwrap_or_default().into_iter().map(<[u8]>::to_vec).collect();
        if let Some((last, outer)) = filters.split_last().filter(|it| is_among(it.0, "DCTDecode DCT JPXDecode")) {
            scrub_photo(stream, outer, last, scan)?;
        } else if files.contains(id) || forms.contains(id) || stream.dict.has_type(b"EmbeddedFile") {
            let mut bytes = unpack(stream, scan)?;
            if forms.contains(id) {
                opaque::scrub_in_place(&mut bytes, scan)?;
            } else {
                bytes = scan.scrub_embedded(&bytes);
            }
            stream.dict.remove(b"DL");
            stream.set_plain_content(bytes);
            if scan.is_cleaning {
                stream.compress().map_err(call_damaged)?;
            }
        } else if scan.is_cleaning && stream.dict.has(b"N") && !stream.dict.has(b"Type") {
            // A colour profile states its number of colours.
            let mut profile = unpack(stream, scan).unwrap_or_default();
            if icc::scrub(&mut profile) > 0 {
                stream.set_plain_content(profile);
                stream.compress().map_err(call_damaged)?;
            }
        }
    }
    Ok(())
}

/// Returns the objects that values refer to, directly or through one array or dictionary.
fn list_streams(document: &Document, values: &[Object]) -> BTreeSet<ObjectId> {
    let mut found = BTreeSet::new();
    for (id, value) in values.iter().filter_map(|it| document.dereference(it).ok()) {
        if id.is_none_or(|id| found.insert(id)) {
            let entries = value.as_dict().into_iter().flat_map(|it| it.iter().map(|it| it.1));
            found.extend(entries.chain(value.as_array().into_iter().flatten()).filter_map(|it| it.as_reference().ok()));
        }
    }
    found
}

/// Cleans a JPEG or JPEG 2000, which more filters may wrap.
fn scrub_photo(stream: &mut Stream, outer: &[Vec<u8>], format: &[u8], scan: &mut Scan) -> io::Result<()> {
    let mut wrapped = stream.clone();
    if !outer.is_empty() {
        wrapped.dict.set("Filter", outer.iter().cloned().map(Object::Name).collect::<Vec<_>>());
        wrapped.content = unpack(&wrapped, scan)?;
    }
    // Readers skip what comes before the first marker.
    let start = memmem::find(&wrapped.content[..wrapped.content.len().min(64)], b"\xff\xd8\xff");
    let Some(start) = start.or(wrapped.content.has_at(4, b"jP  ").then_some(0)) else { return Ok(()) };
    let cleaned = scan.scrub_embedded(&wrapped.content[start..]);
    if cleaned != wrapped.content {
        if let Ok(Object::Array(parameters)) = stream.dict.get_mut(b"DecodeParms") {
            parameters.drain(..outer.len().min(parameters.len()));
        }
        if !outer.is_empty() {
            stream.dict.set("Filter", vec![Object::Name(format.to_vec())]);
        }
        stream.set_content(cleaned);
    }
    Ok(())
}

fn unpack(stream: &Stream, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let bytes = stream.get_plain_content_with_limit(scan.limit() as usize);
    // A failure may have used up the whole limit.
    scan.spend(bytes.as_ref().map_or(scan.limit() / 4, |it| it.len() as u64))?;
    bytes.map_err(call_damaged)
}
