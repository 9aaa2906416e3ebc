//! Traces in PDF files.

use std::io;

use lopdf::{Dictionary, Document, LoadOptions, Object};

use crate::{Traces, photo, refuse, xml};

/// The most that one table of objects, or all XMP packets together, may unpack to.
const MAX_UNPACKED: usize = 16 << 20;

fn load(bytes: &[u8]) -> io::Result<Document> {
    let options = LoadOptions::with_max_decompressed_size(MAX_UNPACKED);
    let document = Document::load_mem_with_options(bytes, options).map_err(refuse)?;
    if document.is_encrypted() {
        return Err(refuse("the document is encrypted"));
    }
    Ok(document)
}

/// Returns the key of an author's name: `T` in a comment, and `Author` elsewhere. In a field of a form, `T` names the field.
fn choose_author_key(dictionary: &Dictionary) -> &'static [u8] {
    let kind = dictionary.get(b"Subtype").and_then(Object::as_name);
    if dictionary.has(b"Rect") && kind.is_ok_and(|it| it != b"Widget") { b"T" } else { b"Author" }
}

/// Calls `visit` for each dictionary in an object.
fn visit_dictionaries(object: &mut Object, visit: &mut impl FnMut(&mut Dictionary)) {
    let dictionary = match object {
        Object::Dictionary(it) => it,
        Object::Stream(it) => &mut it.dict,
        Object::Array(items) => return items.iter_mut().for_each(|it| visit_dictionaries(it, visit)),
        _ => return,
    };
    visit(dictionary);
    dictionary.iter_mut().for_each(|(_, it)| visit_dictionaries(it, visit));
}

/// Takes the authors out of a document, and returns them.
fn take_authors(document: &mut Document) -> Vec<Object> {
    let mut authors = Vec::new();
    let mut take = |dictionary: &mut Dictionary| authors.extend(dictionary.remove(choose_author_key(dictionary)));
    let trailer = document.trailer.iter_mut().map(|(_, it)| it);
    document.objects.values_mut().chain(trailer).for_each(|it| visit_dictionaries(it, &mut take));
    authors
}

pub(crate) fn find(bytes: &[u8], traces: &mut Traces) -> io::Result<()> {
    let mut document = load(bytes)?;
    for author in take_authors(&mut document) {
        if let Ok(name) = document.dereference(&author).and_then(|(_, it)| lopdf::decode_text_string(it)) {
            traces.add_author(&name);
        }
    }
    let mut budget = MAX_UNPACKED;
    for stream in document.objects.values().filter_map(|it| it.as_stream().ok()) {
        if stream.dict.has_type(b"Metadata") {
            let packet = stream.get_plain_content_with_limit(budget).map_err(refuse)?;
            budget = budget.saturating_sub(packet.len());
            xml::find_in_xmp(&packet, traces)?;
        } else if photo::is_photo(&stream.content) {
            photo::find_embedded(&stream.content, traces);
        }
    }
    Ok(())
}

/// Writes a new document. Earlier versions, which a PDF file may carry along, stay behind.
pub(crate) fn clean(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut document = load(bytes)?;
    if document.was_encrypted() {
        return Err(refuse("the document is encrypted"));
    }
    take_authors(&mut document);
    for object in document.objects.values_mut() {
        visit_dictionaries(object, &mut |it| drop((it.remove(b"Metadata"), it.remove(b"PieceInfo"))));
        if let Object::Stream(stream) = object
            && photo::is_photo(&stream.content)
            && let Some(cleaned) = photo::clean_embedded(&stream.content)?
        {
            stream.set_content(cleaned);
        }
    }
    document.prune_objects();
    let mut cleaned = Vec::new();
    document.save_to(&mut cleaned).map_err(refuse)?;
    Ok(cleaned)
}
