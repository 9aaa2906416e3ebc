//! SVG. Editors write authors, licences and paths into it, and whole photos.

use std::io;

use quick_xml::events::BytesStart;

use super::opaque;
use super::xml::{self, Action, Rules};
use crate::scan::Scan;

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let bytes = opaque::scrub_data_urls(&bytes, scan)?;
    xml::rewrite(&bytes, &Rules { element: judge_element, attribute: judge_attribute }, scan)
}

/// Whether a name belongs to an editor. Viewers ignore these.
fn is_of_editor(name: &str) -> bool {
    let prefix = name.split_once(':').map_or("", |it| it.0);
    matches!(prefix, "sodipodi" | "inkscape" | "i" | "x" | "rdf" | "dc" | "cc" | "sketch" | "serif" | "v" | "xodm")
}

fn judge_element(_: &str, element: &BytesStart) -> Action {
    match element.local_name().as_ref() {
        "metadata" => Action::Drop,
        _ if is_of_editor(element.name().0) => Action::Drop,
        "title" | "desc" => Action::Mask,
        _ => Action::Keep,
    }
}

fn judge_attribute(element: &BytesStart, name: &str) -> Action {
    match (element.local_name().as_ref(), name) {
        // The layers of Inkscape.
        (_, "inkscape:label" | "inkscape:groupmode") => Action::Keep,
        // The source of a diagram, with the browser that saved it.
        ("svg", "content") => Action::Drop,
        _ if is_of_editor(name) => Action::Drop,
        _ => Action::Keep,
    }
}
