//! JPEG.
//!
//! Libraries stop at the first scan. Metadata also lie between scans, and phones put films and more pictures after the end mark.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Write};
use std::ops::Range;

use memchr::{memchr_iter, memmem};

use super::icc;
use crate::bytes::{Fields, decode_utf16};
use crate::error::{DAMAGED, require};
use crate::metadata::{self, exif, iptc, makers, properties};
use crate::output::Output;
use crate::scan::Scan;
use crate::traces::Field;

const START: u8 = 0xd8;
const END: u8 = 0xd9;
const SCAN: u8 = 0xda;
const APP1: u8 = 0xe1;
const APP2: u8 = 0xe2;
const COMMENT: u8 = 0xfe;

/// The number of the piece and the number of all pieces follow it.
const PROFILE: &[u8] = b"ICC_PROFILE\0";
const MORE_XMP: &[u8] = b"http://ns.adobe.com/xmp/extension/\0";
/// Data that are split over segments: the start of each segment, and the length of its header.
const SPLIT: [(&[u8], usize); 4] = [(b"Exif\0", 6), (b"Photoshop 3.0\0", 14), (MORE_XMP, 75), (b"FLIR\0", 8)];

/// Returns what a decoder needs of a segment, if anything.
fn reduce(marker: u8, body: &[u8]) -> Option<Vec<u8>> {
    match marker {
        // The last two bytes are the size of a thumbnail.
        0xe0 if body.starts_with(b"JFIF\0") => Some([body.get(..12)?, &[0, 0]].concat()),
        APP2 if body.starts_with(PROFILE) => Some(body.to_vec()),
        0xee if body.starts_with(b"Adobe") => Some(body[..body.len().min(12)].to_vec()),
        // The parameters of JPEG-LS.
        0xf7 | 0xf8 | 0xc0..=0xdf => Some(body.to_vec()),
        _ => None,
    }
}

/// Finds the next marker that has a meaning outside of a scan.
fn find_marker(bytes: &[u8], from: usize) -> Option<usize> {
    let is_marker = |at: &usize| matches!(bytes.get(at + 1), Some(0xc0..=0xcf | 0xd8..=0xfe));
    memchr_iter(0xff, bytes.skip(from)).map(|it| from + it).find(is_marker)
}

fn read_body(bytes: &[u8], marker_at: usize) -> io::Result<&[u8]> {
    bytes.cut(marker_at + 4, bytes.read_be(marker_at + 2, 2)?.saturating_sub(2))
}

fn encode_segment(marker: u8, body: &[u8]) -> Vec<u8> {
    [&[0xff, marker], &(body.len() as u16 + 2).to_be_bytes(), body].concat()
}

/// Cleans the colour profile in the segments whose bodies lie at these places.
fn scrub_profile(bytes: &mut [u8], mut bodies: Vec<Range<usize>>) {
    bodies.retain(|it| bytes.has_at(it.start, PROFILE) && it.len() > PROFILE.len() + 2);
    bodies.sort_by_key(|it| bytes[it.start + PROFILE.len()]);
    bodies.iter_mut().for_each(|it| it.start += PROFILE.len() + 2);
    icc::scrub_pieces(bytes, &bodies);
}

pub(crate) fn scrub(bytes: Vec<u8>, to: &mut Output<'_>, scan: &mut Scan) -> io::Result<()> {
    // It lacks the pixels of each scan. `scans` has their place in it, and their range in the original.
    let (mut cleaned, mut profile) = (vec![0xff, START], Vec::new());
    let mut scans = Vec::new();
    let mut pieces = BTreeMap::<&[u8], Vec<(usize, &[u8])>>::new();
    let (mut at, mut has_scan, mut has_exif, mut is_broken) = (2, false, false, false);
    while let Some(start) = find_marker(&bytes, at) {
        let marker = bytes[start + 1];
        if marker == END && has_scan {
            cleaned.extend([0xff, END]);
            break;
        } else if marker == START && has_scan {
            break;
        } else if matches!(marker, START | END) {
            at = start + 2;
            continue;
        }
        let Ok(body) = read_body(&bytes, start) else {
            is_broken = true;
            break;
        };
        at = start + 4 + body.len();
        // A flipped bit in a scan looks like a marker. Viewers may show what follows it, so it must not be dropped.
        is_broken |= has_scan && marker != SCAN && !bytes.has_at(at, &[0xff]);
        if let Some(needed) = reduce(marker, body) {
            cleaned.extend(encode_segment(marker, &needed));
            profile.extend((marker == APP2).then_some(cleaned.len() - needed.len()..cleaned.len()));
        } else if let Some((name, header)) = SPLIT.iter().find(|(name, _)| body.starts_with(name)) {
            // Pieces of XMP may come in any order. Each has its offset.
            let offset = if *name == MORE_XMP { body.read_be(71, 4).unwrap_or(0) } else { 0 };
            pieces.entry(name).or_default().push((offset, body.skip(*header)));
        } else {
            note_segment(body, scan);
        }
        if marker == APP1
            && !has_exif
            && body.starts_with(b"Exif\0")
            && let Some(kept) = exif::reduce(body, scan.keeps_time_taken())
        {
            cleaned.extend(encode_segment(APP1, &[b"Exif\0\0", &kept[..]].concat()));
            has_exif = true;
        }
        if marker == SCAN {
            let end = find_marker(&bytes, at).unwrap_or(bytes.len());
            scans.extend(scan.is_cleaning.then_some((cleaned.len(), at..end)));
            (at, has_scan) = (end, true);
        }
    }
    for mut pieces in pieces.into_values() {
        pieces.sort_by_key(|it| it.0);
        note_segment(&pieces.into_iter().map(|it| it.1).collect::<Vec<_>>().concat(), scan);
    }
    note_trailer(bytes.skip(at), scan);
    require(has_scan && !is_broken, DAMAGED)?;
    scrub_profile(&mut cleaned, profile);
    let mut original = Cursor::new(&bytes[..]);
    if is_unchanged(&bytes, &cleaned, &scans) {
        return to.keep(&mut original, 0..bytes.len() as u64);
    }
    let mut written = 0;
    for (place, pixels) in scans {
        to.write_all(&cleaned[written..place])?;
        to.keep(&mut original, pixels.start as u64..pixels.end as u64)?;
        written = place;
    }
    to.write_all(&cleaned[written..])
}

/// Whether the original has just these segments around its scans.
fn is_unchanged(original: &[u8], segments: &[u8], scans: &[(usize, Range<usize>)]) -> bool {
    let (mut in_original, mut in_segments) = (0, 0);
    for (place, pixels) in scans {
        if original[in_original..pixels.start] != segments[in_segments..*place] {
            return false;
        }
        (in_original, in_segments) = (pixels.end, *place);
    }
    original[in_original..] == segments[in_segments..]
}

fn note_segment(body: &[u8], scan: &mut Scan) {
    let traces = &mut scan.traces;
    metadata::search(body, traces);
    // A broken table does no harm, since the segment is dropped.
    if body.starts_with(b"FFF\0") {
        let _ = makers::note_flir(body, traces);
    } else if let Some(xmp) = body.strip_prefix(b"http://ns.adobe.com/xap/1.0/\0").filter(|it| it.holds(b"\0r\0d\0f")) {
        properties::note(decode_utf16(xmp, xmp.starts_with(b"\0") || xmp.starts_with(b"\xfe")).as_bytes(), traces);
    } else if body.has_at(6, b"HEAPJPGM") {
        let _ = makers::note_ciff(body, traces);
    } else if body.starts_with(b"Adobe_Photoshop2.5") {
        iptc::note_resources(body.skip(27), traces);
    } else if body.starts_with(b"JP") {
        // Content credentials are JSON or CBOR.
        traces.place |= body.holds(b"GPSLatitude");
        if body.holds(b"\"author\"") || body.holds(b"c2pa.signature") {
            traces.add_text(Field::Author, "the signer of its content credentials");
        }
    }
}

/// Notes the traces of what follows the picture: more pictures, or the film of a motion photo.
fn note_trailer(trailer: &[u8], scan: &mut Scan) {
    metadata::search(trailer, &mut scan.traces);
    if let Some(at) = memmem::find_iter(trailer, b"ftyp").find(|&at| at >= 4 && trailer.has_at(at - 4, &[0; 3])) {
        scan.note_dropped(&trailer[at - 4..]);
    }
}

/// Whether a JPEG with metadata starts here. Other bytes do not look so by chance.
pub(crate) fn starts_with_metadata(bytes: &[u8]) -> bool {
    let names: [&[u8]; 6] = [b"JFIF\0", b"Exif\0", b"http:", b"Photo", b"Adobe", b"ICC_P"];
    matches!(bytes, [0xff, START, 0xff, 0xe0..=0xef, ..]) && names.iter().any(|it| bytes.has_at(6, it))
}

/// Turns the metadata before the first scan into empty comments. No byte moves, so the format around it stays whole.
pub(crate) fn blank(bytes: &mut [u8], scan: &mut Scan) -> io::Result<usize> {
    let (mut at, mut profile) = (2, Vec::new());
    while let [0xff, marker @ (0xc0..=0xcf | 0xdb..=0xfe), ..] = *bytes.skip(at) {
        let body = read_body(bytes, at)?;
        let end = at + 4 + body.len();
        if reduce(marker, body).is_none() {
            // The format around it may have put a header of its own into the segment.
            require(bytes.has_at(end, &[0xff]), "it holds a picture that cannot be cleaned")?;
            note_segment(body, scan);
            bytes[at + 1] = COMMENT;
            bytes.zero(at + 4..end);
        }
        profile.extend((marker == APP2).then_some(at + 4..end));
        at = end;
    }
    scrub_profile(bytes, profile);
    Ok(at)
}
