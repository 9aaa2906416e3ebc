//! The parts of Office and OpenDocument files.

use std::io;

use quick_xml::events::BytesStart;

use super::xml::{self, Action, Rules};
use super::{opaque, xlsb};
use crate::bytes::{Fields, decode_text, is_among};
use crate::error::SIGNED;
use crate::kind::Kind;
use crate::metadata::properties::{self, get_attribute};
use crate::scan::Scan;

const RULES: Rules = Rules { element: judge_element, attribute: judge_attribute };

/// Whether a part makes an archive a document. Like all names here, it is in lower case.
pub(crate) fn is_mark(name: &str) -> bool {
    matches!(name, "[content_types].xml" | "_rels/.rels" | "meta-inf/manifest.xml")
}

/// Whether a part holds cells, not authors. In a spreadsheet these are nearly all bytes, so the search for traces skips them.
pub(crate) fn is_data(name: &str) -> bool {
    ["xl/worksheets/sheet", "xl/sharedstrings", "xl/pivotcache/pivotcacherecords"].iter().any(|it| name.starts_with(it))
}

/// Whether a part is left out: previews, earlier versions, custom properties, labels and lists of people. Takes a link to it as well.
fn is_dropped(name: &str) -> bool {
    const PLACES: [&str; 7] = [
        "[trash]/",
        "docprops/thumbnail",
        "thumbnails/",
        "versions/",
        "docmetadata/",
        "changesinfos/",
        "docprops/custom.xml",
    ];
    let file = name.rsplit('/').next().unwrap_or(name);
    let is_within = |place: &&str| name.match_indices(place).any(|(at, _)| at == 0 || name[..at].ends_with('/'));
    PLACES.iter().any(is_within) || is_among(file, "people.xml revisioninfo.xml versionlist.xml layout-cache")
}

/// Returns the cleaned part, or `None` if it is left out.
pub(crate) fn scrub_part(name: &str, mut bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Option<Vec<u8>>> {
    let kind = Kind::detect(&bytes);
    let ending = name.rsplit('.').next().unwrap_or(name);
    let is_text = matches!(kind, Kind::Text | Kind::XmlDocument) || is_among(ending, "xml rels vml");
    if is_text && bytes.holds(b"SignatureValue") && bytes.holds(b"xmldsig#") {
        note_signers(&bytes, scan);
        scan.refuse(SIGNED);
        return Ok(None);
    }

    if name.contains("vbaprojectsignature") {
        scan.refuse("it has signed macros");
        return Ok(None);
    }
    if is_dropped(name) {
        match ending {
            "xml" if name.starts_with("docprops/") => properties::note(&bytes, &mut scan.traces),
            "xml" => drop(xml::rewrite(&bytes, &RULES, scan)),
            _ => scan.note_dropped(&bytes),
        }
        return Ok(None);
    }
    Ok(Some(match kind {
        _ if name.contains("printersettings") && ending == "bin" => {
            blank_printer(&mut bytes);
            bytes
        }
        _ if is_text && decode_text(&bytes[..bytes.len().min(64)]).contains('<') && kind != Kind::Svg => {
            let is_web_page = is_among(ending, "htm html mht");
            if is_web_page { scan.scrub_embedded(&bytes) } else { xml::rewrite(&bytes, &RULES, scan)? }
        }
        _ if is_among(ending, "odttf fntdata") => bytes,
        // Only Google's programs read it, and they need none.
        _ if is_among(name, "xl/metadata ppt/metadata word/metadata") => Vec::new(),
        _ if name.starts_with("xl/") && ending == "bin" && kind != Kind::Ole && !name.contains("/embeddings/") => {
            xlsb::scrub(bytes, scan)
        }
        // The state of controls, and drawings in formats of their own.
        Kind::Unknown if name.contains("/activex/") || name.contains("legacy") || is_among(ending, "wmf pict pct") => {
            opaque::scrub_metafile(bytes, scan)?
        }
        _ => scan.scrub_embedded(&bytes),
    }))
}

/// Cleans a document that is one XML file.
pub(crate) fn scrub_flat(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    xml::rewrite(&bytes, &RULES, scan)
}

fn note_signers(signature: &[u8], scan: &mut Scan) {
    for name in decode_text(signature).split("CN=").skip(1) {
        scan.traces.add_author(name.split([',', '<']).next().unwrap_or(name));
    }
}

/// Blanks the name of a printer and the data of its driver. Paper and orientation stay.
fn blank_printer(settings: &mut [u8]) {
    let public = settings.read_le(68, 2).ok().filter(|it| (72..=220).contains(it)).unwrap_or(0);
    settings.zero(0..64);
    settings.zero(public..settings.len());
}

fn judge_element(parent: &str, element: &BytesStart) -> Action {
    let (name, get) = (element.name(), |attribute| get_attribute(element, attribute).unwrap_or_default());
    let (local, is_field) = (name.local_name(), name.0.starts_with("text:"));
    let is_link_to_dropped = |attribute| get("TargetMode") != "External" && is_dropped(&get(attribute).to_lowercase());
    let drop_if = |condition| if condition { Action::Drop } else { Action::Keep };
    // In OpenDocument, `text:meta` wraps visible text.
    let parent = if parent == "text:meta" { parent } else { parent.rsplit(':').next().unwrap_or(parent) };
    match (parent, local.as_ref()) {
        // A cover page may show these.
        ("coreProperties" | "meta", "title" | "subject") => Action::Mask,
        ("coreProperties" | "meta" | "documentManagement", _) => Action::Drop,
        ("Properties", it) if !is_among(it, "AppVersion Application") => Action::Drop,
        ("Relationships", "Relationship") => drop_if(is_link_to_dropped("Target")),
        ("Types", "Override") => drop_if(is_link_to_dropped("PartName")),
        ("manifest", "file-entry") => drop_if(is_link_to_dropped("full-path")),
        // These link documents to each other, to a folder or to an account.
        (_, "rsids" | "rsid" | "docId" | "docVars" | "absPath" | "revisionPtr" | "alternateUrls" | "presenceInfo") => {
            Action::Drop
        }
        (_, "config-item") if is_among(get("name"), "PrinterName PrinterSetup FaxName Rsid RsidRoot") => Action::Drop,
        (_, "config-item" | "instrText" | "delInstrText") => Action::Mask,
        (_, "binary-data") => Action::Unwrap,
        (_, "creator-initials" | "sender-initials" | "AccountId") => Action::Empty,
        (_, "creator" | "initial-creator" | "printed-by" | "lastModifiedBy" | "author") if !is_field => {
            Action::Anonymise
        }
        ("UserInfo", "DisplayName") | ("metadata", "contributor") => Action::Anonymise,
        _ => Action::Keep,
    }
}

fn judge_attribute(element: &BytesStart, name: &str) -> Action {
    match (element.local_name().as_ref(), name.rsplit(':').next().unwrap_or(name)) {
        _ if name.starts_with("xmlns") => Action::Keep,
        (_, "author" | "userName" | "refreshedBy" | "creator")
        | ("cmAuthor" | "author" | "userInfo" | "chgData", "name")
        | ("person", "displayName")
        | ("AuthorEntry", "Name")
        | ("scenario", "user") => Action::Anonymise,
        // Excel names such a view after its user.
        ("customWorkbookView", "name") if get_attribute(element, "personalView").is_some() => Action::Anonymise,
        (_, "initials" | "userId" | "providerId" | "userProvider") | ("AuthorEntry", "Initials" | "ResolutionID") => {
            Action::Empty
        }
        // The comment of a scenario says who made it.
        (_, "refreshedDate" | "refreshedDateIso" | "file-as") | ("scenario", "comment") | ("permStart", "ed") => {
            Action::Drop
        }
        ("dbPr", "connection") => Action::Mask,
        // Each names a session of editing.
        (_, it) if it.starts_with("rsid") => Action::Drop,
        _ => Action::Keep,
    }
}
