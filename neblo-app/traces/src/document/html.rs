//! Web pages. They are code as much as documents, so only their metadata and their inline photos change.

use std::io;

use memchr::memmem;
use quick_xml::events::BytesStart;

use super::opaque;
use crate::bytes::{decode_text, encode_like};
use crate::metadata::properties::{self, get_attribute};
use crate::scan::Scan;

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let mut page = decode_text(&bytes);
    // Word writes these two.
    for name in ["o:documentproperties", "o:customdocumentproperties"] {
        page = cut_out(&page, &format!("<{name}>"), &format!("</{name}>"), |block| {
            properties::note(block.as_bytes(), &mut scan.traces);
            true
        });
    }
    page = cut_out(&page, "<meta", ">", |tag| {
        let element = BytesStart::from_content(&tag[1..tag.len() - 1], "meta".len());
        let name = get_attribute(&element, "name").or_else(|| get_attribute(&element, "property")).unwrap_or_default();
        let Some(field) = properties::classify(&name) else {
            return ["date", "created", "changed", "modified", "generator"]
                .iter()
                .any(|it| name.to_lowercase().ends_with(it));
        };
        properties::note_escaped(field, &get_attribute(&element, "content").unwrap_or_default(), &mut scan.traces);
        true
    });
    let mut cleaned = opaque::scrub_data_urls(&encode_like(&bytes, page), scan)?;
    let links: Vec<_> = memmem::find_iter(&cleaned, b"file:/").collect();
    for at in links {
        let end = cleaned.len().min(at + 256);
        crate::metadata::paths::mask(&mut cleaned[at..end], &mut scan.traces);
    }
    Ok(cleaned)
}

/// Leaves out each piece from `open` to `close`, in any case, for which `is_dropped` says so.
fn cut_out(page: &str, open: &str, close: &str, mut is_dropped: impl FnMut(&str) -> bool) -> String {
    let (lower, mut cleaned, mut at) = (page.to_ascii_lowercase(), String::new(), 0);
    while let Some(start) = lower[at..].find(open).map(|it| at + it)
        && let Some(end) = lower[start..].find(close).map(|it| start + it + close.len())
    {
        cleaned += &page[at..if is_dropped(&page[start..end]) { start } else { end }];
        at = end;
    }
    cleaned + &page[at..]
}
