//! Traces in XML: the parts of Office and OpenDocument files, and the XMP packets of photos and PDF files.

use std::io;
use std::ops::Range;

use memchr::memmem;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, BytesText, Event};
use quick_xml::{Reader, Writer};

use crate::refuse;
use crate::traces::{NOBODY, Traces};

enum Field {
    Author,
    /// Tells who somebody is, but says little in a warning: initials, or the id of an account.
    Alias,
    Place,
}

/// Classifies an element or an XMP property by its name without the prefix.
fn classify(name: &str) -> Option<Field> {
    match name {
        "creator" | "lastModifiedBy" | "initial-creator" | "printed-by" | "Manager" | "author" => Some(Field::Author),
        "creator-initials" | "sender-initials" | "initials" | "userId" => Some(Field::Alias),
        "GPSLatitude" | "GPSLongitude" | "GpsLatitude" | "GpsLongitude" | "City" => Some(Field::Place),
        _ => None,
    }
}

fn classify_attribute(element: &str, name: &str) -> Option<Field> {
    match (element, name) {
        ("cmAuthor" | "author", "name") | ("person", "displayName") | (_, "userName") | ("Description", "Author") => {
            Some(Field::Author)
        }
        _ => classify(name),
    }
}

/// Adds the traces of an XML text, and returns the text without them.
pub(crate) fn strip(xml: &[u8], traces: &mut Traces) -> io::Result<Vec<u8>> {
    let mut reader = Reader::from_str(str::from_utf8(xml).map_err(refuse)?);
    let mut writer = Writer::new(Vec::new());
    loop {
        match reader.read_event().map_err(refuse)? {
            Event::Eof => return Ok(writer.into_inner()),
            Event::Empty(start) => writer.write_event(Event::Empty(strip_attributes(&start, traces)?))?,
            Event::Start(start) => {
                writer.write_event(Event::Start(strip_attributes(&start, traces)?))?;
                if let Some(field) = classify(start.local_name().as_ref()) {
                    let inner = reader.read_text(start.name()).map_err(refuse)?.into_inner();
                    note_texts(&inner, &field, traces)?;
                    writer.write_event(Event::Text(BytesText::new(substitute(&field))))?;
                    writer.write_event(Event::End(start.to_end()))?;
                }
            }
            other => writer.write_event(other)?,
        }
    }
}

fn strip_attributes<'a>(start: &BytesStart<'a>, traces: &mut Traces) -> io::Result<BytesStart<'a>> {
    let mut stripped = start.clone();
    stripped.clear_attributes();
    let mut changed = false;
    for attribute in start.attributes().with_checks(false) {
        let mut attribute = attribute.map_err(refuse)?;
        if let Some(field) = classify_attribute(start.local_name().as_ref(), attribute.key.local_name().as_ref()) {
            note(&attribute.value, &field, traces);
            attribute.value = substitute(&field).into();
            changed = true;
        }
        stripped.push_attribute(attribute);
    }
    Ok(if changed { stripped } else { start.clone() })
}

fn substitute(field: &Field) -> &'static str {
    match field {
        Field::Author => NOBODY,
        Field::Alias | Field::Place => "",
    }
}

/// Notes each text within an element. XMP wraps its authors in a list.
fn note_texts(inner: &str, field: &Field, traces: &mut Traces) -> io::Result<()> {
    let mut reader = Reader::from_str(inner);
    let mut text = String::new();
    loop {
        match reader.read_event().map_err(refuse)? {
            Event::Text(it) => text += &it.into_inner(),
            Event::CData(it) => text += &it.into_inner(),
            Event::GeneralRef(it) => text += &format!("&{};", it.into_inner()),
            other => {
                note(&std::mem::take(&mut text), field, traces);
                if matches!(other, Event::Eof) {
                    return Ok(());
                }
            }
        }
    }
}

fn note(escaped: &str, field: &Field, traces: &mut Traces) {
    match field {
        Field::Author => traces.add_author(&unescape(escaped).unwrap_or(escaped.into())),
        Field::Alias => {}
        Field::Place => traces.place |= !escaped.trim().is_empty(),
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

/// Adds the traces of all XMP packets among other bytes.
pub(crate) fn find_in_xmp(bytes: &[u8], traces: &mut Traces) -> io::Result<()> {
    locate_xmp(bytes).into_iter().try_for_each(|packet| strip(&bytes[packet], traces).map(drop))
}
