//! Properties in XML: the XMP packets of photos, films and PDF files, and the properties of documents.

use std::ops::Range;

use memchr::memmem;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

use super::paths;
use crate::Traces;
use crate::bytes::{decode_text, is_among};
use crate::traces::Field;

const AUTHORS: &str = "creator author artist by-line owner ownername cameraownername captionwriter photographer personinimage \
    persondisplayname personname ciemailwork creatorname imagecreatorname copyrightownername lastmodifiedby lastauthor initial-creator \
    printed-by manager editor checkedby contributor displayname";
const COORDINATES: &str = "gpslatitude gpslongitude gpslongtitude gpsdestlatitude gpsdestlongitude gpscoordinates latitude longitude \
    geo.position icbm";
const PLACES: &str = "city location sublocation ciadrcity ciadrextadr shotlocation geo.placename";

/// Classifies a property by its name, with or without a prefix.
pub(crate) fn classify(name: &str) -> Option<Field> {
    let name = name.to_lowercase().replace(' ', "");
    let local = name.rsplit(':').next()?;
    let local = local.strip_prefix("dc.").or(local.strip_prefix("dcterms.")).unwrap_or(local);
    match name.as_str() {
        // PDF calls the program so.
        "pdf:creator" => None,
        "tiff:make" | "tiff:model" | "aux:serialnumber" | "exifex:bodyserialnumber" => Some(Field::Device),
        "mwg-rs:name" => Some(Field::Author),
        _ if is_among(local, AUTHORS) => Some(Field::Author),
        // Outlook, SharePoint and labels of sensitivity add these to documents.
        _ if name.starts_with("_author") || name.starts_with("display_urn") => Some(Field::Author),
        _ if name.ends_with("_owner") || name.ends_with("_setby") => Some(Field::Author),
        _ if is_among(local, "rights copyright") => Some(Field::Copyright),
        _ if is_among(local, COORDINATES) => Some(Field::Coordinates),
        _ if is_among(local, PLACES) => Some(Field::Place),
        _ => None,
    }
}

/// Opens XML in a way that bears the faults of real files.
pub(crate) fn open(xml: &str) -> Reader<&[u8]> {
    let mut reader = Reader::from_str(xml);
    let config = reader.config_mut();
    (config.check_end_names, config.allow_unmatched_ends, config.allow_dangling_amp) = (false, true, true);
    reader
}

/// Returns an attribute by its name without the prefix, as it is written.
pub(crate) fn get_attribute(element: &BytesStart, name: &str) -> Option<String> {
    let mut attributes = element.html_attributes();
    let found = attributes
        .with_checks(false)
        .map_while(Result::ok)
        .find(|it| it.key.local_name().as_ref().eq_ignore_ascii_case(name));
    found.map(|it| it.value.into_owned())
}

pub(crate) fn note_escaped(field: Field, escaped: &str, traces: &mut Traces) {
    traces.add_text(field, &unescape(escaped).unwrap_or(escaped.into()));
}

/// Notes the traces of properties, as far as they can be read.
pub(crate) fn note(xml: &[u8], traces: &mut Traces) {
    let xml = decode_text(xml);
    let mut reader = open(&xml);
    // For each open element, the field that it is or lies in. XMP wraps values in lists.
    let mut fields: Vec<Option<Field>> = Vec::new();
    let mut text = String::new();
    loop {
        let event = reader.read_event().unwrap_or(Event::Eof);
        match event {
            Event::Text(it) => text += &it.into_inner(),
            Event::CData(it) => text += &it.into_inner(),
            Event::GeneralRef(it) => text += &format!("&{};", it.into_inner()),
            _ => {
                let outer = fields.last().copied().flatten();
                note_value(outer, &std::mem::take(&mut text), traces);
                match event {
                    Event::Start(it) => fields.push(note_element(&it, traces).or(outer)),
                    Event::Empty(it) => drop(note_element(&it, traces)),
                    Event::End(_) => drop(fields.pop()),
                    Event::Eof => return,
                    _ => {}
                }
            }
        }
    }
}

/// Notes the attributes of an element, and classifies it.
fn note_element(element: &BytesStart, traces: &mut Traces) -> Option<Field> {
    for attribute in element.attributes().with_checks(false).map_while(Result::ok) {
        note_value(
            classify(attribute.key.0).filter(|_| !attribute.key.0.starts_with("xmlns")),
            &attribute.value,
            traces,
        );
    }
    if let Some((field, link)) = classify(element.name().0).zip(get_attribute(element, "resource")) {
        note_escaped(field, &link, traces);
    }
    match element.local_name().as_ref() {
        "property" | "user-defined" => classify(&get_attribute(element, "name")?),
        _ => classify(element.name().0),
    }
}

fn note_value(field: Option<Field>, escaped: &str, traces: &mut Traces) {
    match field {
        Some(field) => note_escaped(field, escaped, traces),
        None => drop(paths::mask_text(escaped, traces)),
    }
}

/// Locates the XMP packets among other bytes. XMP is made to be found this way, in any kind of file.
pub(crate) fn locate_xmp(bytes: &[u8]) -> Vec<Range<usize>> {
    const END: &[u8] = b"</rdf:RDF>";
    let mut packets = Vec::new();
    let mut at = 0;
    while let Some(start) = memmem::find(&bytes[at..], b"<rdf:RDF").map(|it| at + it) {
        let Some(length) = memmem::find(&bytes[start..], END) else { break };
        at = start + length + END.len();
        packets.push(start..at);
    }
    packets
}
