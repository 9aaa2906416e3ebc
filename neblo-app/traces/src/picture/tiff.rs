//! TIFF, and JPEG XR, in which Office keeps photos with effects.
//!
//! Raw photos that build on TIFF are searched, but not cleaned: their programs need the maker's notes.

use std::collections::BTreeSet;
use std::io;

use super::icc;
use crate::bytes::Fields;
use crate::error::{DAMAGED, RAW, TOO_LARGE, require};
use crate::metadata::exif;
use crate::metadata::ifd::{Entry, Ifd, LONG, Tiff, Writer};
use crate::scan::Scan;

/// A long fax or a stack from a microscope has thousands.
const MAX_PAGES: usize = 20_000;
/// At most, a page has a strip for each line.
const MAX_PIECES: usize = 1 << 20;
const COMPRESSION: usize = 259;
const PROFILE: usize = 34675;
const JPEG: usize = 7;
/// The tags with the offsets and the lengths of strips and tiles, and of the picture and its transparency in JPEG XR.
const PIECES: [(usize, usize); 4] = [(273, 279), (324, 325), (0xbcc0, 0xbcc1), (0xbcc2, 0xbcc3)];

/// Whether a tag says how to decode or show the pixels.
fn is_needed(tag: usize) -> bool {
    matches!(tag, 254..=259 | 262..=266 | 274 | 277 | 278 | 280..=284 | 286 | 287 | 290..=293 | 296 | 297 | 301 | 317..=323)
        || matches!(tag, 332..=334 | 336 | 338..=342 | 346 | 347 | 529..=532 | 32995..=32998 | PROFILE | 42113 | 50674)
        || matches!(tag, 0xbc01..=0xbc83 | 0xbcc4..=0xbcc6)
}

fn is_raw(tiff: &Tiff, page: &Ifd) -> bool {
    const DNG_VERSION: usize = 50706;
    let has_sub_pictures = page.get(330).is_some() && page.get(271).is_some();
    let has_sensor_data = matches!(tiff.get_number(page, 262), Some(32803 | 34892));
    let is_marked = [&b"CR\x02"[..], b"IIII", b"MMMM"].iter().any(|it| tiff.bytes.has_at(8, it));
    page.get(DNG_VERSION).is_some() || has_sub_pictures || has_sensor_data || is_marked
}

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let tiff = Tiff { bytes: &bytes, is_big_endian: bytes.starts_with(b"MM") };
    let (mut writer, mut pointer) = (Writer::new(tiff.is_big_endian), Writer::FIRST);
    let (mut at, mut seen) = (tiff.read_number(4, 4)?, BTreeSet::new());
    writer.bytes[..4].copy_from_slice(&bytes[..4]);
    while at != 0 && seen.insert(at) {
        require(seen.len() <= MAX_PAGES, TOO_LARGE)?;
        let page = tiff.read_ifd(at);
        // Pages may share their values, and so multiply the work.
        scan.spend(page.entries.iter().map(|it| it.value.len() as u64).sum())?;
        exif::note_ifd(&tiff, &page, &mut scan.traces);
        // A thumbnail may show what was cut from the picture.
        let is_thumbnail = tiff.get_number(&page, 254).is_some_and(|it| it & 1 == 1) || page.get(256).is_none();
        if is_raw(&tiff, &page) {
            scan.refuse(RAW);
        } else if tiff.get_number(&page, COMPRESSION) == Some(6) && (seen.len() == 1 || !is_thumbnail) {
            scan.refuse("it is a TIFF with an obsolete kind of JPEG");
        } else if scan.is_cleaning && (seen.len() == 1 || !is_thumbnail) {
            scan.go_on()?;
            let entries = copy_page(&tiff, &page, &mut writer, scan)?;
            pointer = writer.append_ifd(pointer, entries, None);
        }
        at = page.next;
    }
    require(!seen.is_empty() && u32::try_from(writer.bytes.len()).is_ok(), DAMAGED)?;
    Ok(writer.bytes)
}

/// Copies the pixels of a page, and returns its new entries.
fn copy_page<'a>(tiff: &Tiff, page: &Ifd<'a>, writer: &mut Writer, scan: &mut Scan) -> io::Result<Vec<Entry<'a>>> {
    let mut entries: Vec<_> =
        page.entries.iter().filter(|it| is_needed(it.tag) && !it.value.is_empty()).cloned().collect();
    entries.iter_mut().filter(|it| it.tag == PROFILE).for_each(|it| _ = icc::scrub(it.value.to_mut()));
    let mut has_pixels = false;
    for (offsets_tag, lengths_tag) in PIECES {
        let (mut offsets, mut lengths) = (Vec::new(), Vec::new());
        for (offset, length) in tiff.list_numbers(page, offsets_tag).zip(tiff.list_numbers(page, lengths_tag)) {
            // Some programs state the last strip as long as the others.
            let rest = tiff.bytes.skip(offset);
            let mut piece = rest[..length.min(rest.len())].to_vec();
            require(length == 0 || !piece.is_empty(), DAMAGED)?;
            require(offsets.len() < MAX_PIECES, TOO_LARGE)?;
            require(writer.bytes.len() <= 2 * tiff.bytes.len() + (1 << 20), TOO_LARGE)?;
            if tiff.get_number(page, COMPRESSION) == Some(JPEG) && piece.starts_with(b"\xff\xd8\xff") {
                piece = scan.scrub_embedded(&piece);
            }
            offsets.push(writer.append(&piece));
            lengths.push(piece.len());
        }
        require(offsets.len() == tiff.list_numbers(page, offsets_tag).count(), DAMAGED)?;
        if !offsets.is_empty() {
            entries.extend([
                writer.make_entry(offsets_tag, LONG, &offsets),
                writer.make_entry(lengths_tag, LONG, &lengths),
            ]);
            has_pixels = true;
        }
    }
    require(has_pixels, DAMAGED)?;
    Ok(entries)
}
