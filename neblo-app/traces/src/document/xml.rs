//! Rewrites XML by the rules of a format. What no rule touches stays byte for byte.

use std::io;

use quick_xml::events::{BytesStart, Event};

use super::opaque;
use crate::bytes::{decode_text, encode_like};
use crate::error::{TOO_LARGE, call_damaged, require};
use crate::metadata::{paths, properties};
use crate::scan::Scan;
use crate::traces::{Field, NOBODY};

/// Old drawings of Office leave a tag open for each line of their text.
const MAX_DEPTH: usize = 100_000;

/// The treatment of an element or an attribute. Login names in the attributes that stay are always masked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Keep,
    /// Notes its properties, and leaves it out.
    Drop,
    /// Leaves it without its content.
    Empty,
    /// Notes a person, and puts a placeholder there.
    Anonymise,
    /// Masks login names in the text of an element, or the account in an attribute that connects to a database.
    Mask,
    /// Cleans the file that it holds in Base64.
    Unwrap,
}

pub(crate) struct Rules {
    /// Takes the name of the parent, and the element.
    pub(crate) element: fn(&str, &BytesStart) -> Action,
    /// Takes the element, and the name of the attribute.
    pub(crate) attribute: fn(&BytesStart, &str) -> Action,
}

pub(crate) fn rewrite(bytes: &[u8], rules: &Rules, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let text = decode_text(bytes);
    let xml = text.trim_start_matches('\u{feff}');
    let mut cleaned = String::with_capacity(text.len()) + &text[..text.len() - xml.len()];
    // Old drawings of Office have conditions that are no XML. The reader takes them for text.
    let readable = xml.replace("<![if", "_![if").replace("<![endif", "_![endif");
    let (mut reader, mut parents) = (properties::open(&readable), Vec::<String>::new());
    // Excel starts each comment with its author and a colon.
    let mut labels = std::collections::BTreeSet::new();
    loop {
        let start = reader.buffer_position() as usize;
        let event = reader.read_event().map_err(call_damaged)?;
        let source = xml.get(start..reader.buffer_position() as usize).unwrap_or_default();
        let (element, is_open) = match event {
            Event::Eof => return Ok(encode_like(bytes, cleaned)),
            Event::Start(it) => (it, true),
            Event::Empty(it) => (it, false),
            // Programs sign their work there. Old drawings of Office have conditions there.
            Event::Comment(_) if !source.starts_with("<!--[") => continue,
            Event::Text(_) if labels.contains(source.trim()) => {
                cleaned += &format!("{NOBODY}:{}", &source[source.trim_end().len()..]);
                continue;
            }
            other => {
                if matches!(other, Event::End(_)) {
                    parents.pop();
                }
                cleaned += source;
                continue;
            }
        };
        let action = (rules.element)(parents.last().map_or("", String::as_str), &element);
        if action != Action::Drop {
            match rewrite_attributes(&element, rules, scan) {
                Some(tag) => cleaned += &format!("<{tag}{}>", if is_open { "" } else { "/" }),
                None => cleaned += source,
            }
        }
        if action == Action::Keep {
            require(parents.len() < MAX_DEPTH, TOO_LARGE)?;
            parents.extend(is_open.then(|| element.name().0.to_owned()));
            continue;
        }
        let inner =
            if is_open { reader.read_text(element.name()).map_err(call_damaged)?.into_inner() } else { "".into() };
        match action {
            Action::Drop | Action::Empty => properties::note([source, &inner].concat().as_bytes(), &mut scan.traces),
            // Excel links a thread of comments by such an author.
            Action::Anonymise if inner.starts_with("tc={") || inner.is_empty() => cleaned += &inner,
            Action::Anonymise => {
                properties::note(format!("<author>{inner}</author>").as_bytes(), &mut scan.traces);
                labels.extend(
                    parents.last().is_some_and(|it| it.ends_with("authors")).then(|| format!("{}:", inner.trim())),
                );
                cleaned += NOBODY;
            }
            Action::Mask => cleaned += paths::mask_text(&inner, &mut scan.traces).as_deref().unwrap_or(&inner),
            Action::Unwrap => cleaned += &opaque::scrub_base64(&inner, scan)?,
            Action::Keep => {}
        }
        if is_open && action != Action::Drop {
            cleaned += &format!("</{}>", element.name().0);
        }
    }
}

/// Returns the name and the attributes of an element, if any of them changes.
fn rewrite_attributes(element: &BytesStart, rules: &Rules, scan: &mut Scan) -> Option<String> {
    let (mut tag, mut is_changed) = (element.name().0.to_owned(), false);
    for attribute in element.html_attributes().with_checks(false).map_while(Result::ok) {
        let (name, old) = (attribute.key.0, &*attribute.value);
        let new = match (rules.attribute)(element, name) {
            Action::Drop => None,
            Action::Mask => Some(paths::mask_connection(old, &mut scan.traces).into()),
            Action::Empty => Some("".into()),
            Action::Anonymise => {
                properties::note_escaped(Field::Author, old, &mut scan.traces);
                Some(NOBODY.into())
            }
            _ => Some(paths::mask_text(old, &mut scan.traces).map_or(attribute.value.clone(), Into::into)),
        };
        is_changed |= new.as_deref() != Some(old);
        if let Some(new) = new {
            let quote = if new.contains('"') { "'" } else { "\"" };
            tag.extend([" ", name, "=", quote, &new, quote]);
        }
    }
    is_changed.then_some(tag)
}
