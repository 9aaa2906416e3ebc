//! The items of HEIC and AVIF: pictures, tiles, Exif and XMP.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use super::boxes;
use super::layout::{Layout, MAX_RANGES};
use crate::bytes::{Fields, Source, is_among};
use crate::error::{DAMAGED, TOO_LARGE, UNKNOWN, require};
use crate::metadata::{self, exif, iptc};
use crate::picture::icc;
use crate::scan::Scan;

const NEEDED_BOXES: &str = "hdlr dinf pitm iinf iloc iref iprp idat grpl";
/// Items that are pictures, or that derive one from others.
const PICTURES: &str = "hvc1 av01 avc1 vvc1 lhv1 hvt1 j2k1 unci mski grid iden iovl tmap sato";
/// Other properties stay only if the file calls them essential.
const NEEDED_PROPERTIES: &str = "hvcC av1C avcC vvcC lhvC jpgC j2kH uncC cmpd cmpC icef mskC ispe pixi colr irot imir clap iscl pasp auxC \
    rloc lsel oinf tols a1op a1lx clli mdcv cclv amve reve ndwt cmin cmex";
/// Readers want these items to be well formed, so they are emptied and not just zeroed.
const EMPTY_EXIF: &[u8] = b"MM\0*\0\0\0\x08\0\0\0\0\0\0";
const EMPTY_XMP: &[u8] = b"<x:xmpmeta xmlns:x=\"adobe:ns:meta/\"/>";

struct Item {
    id: usize,
    /// 0 for offsets in the file, 1 for offsets in the box `idat`.
    method: usize,
    extents: Vec<Range<u64>>,
}

/// Cleans the body of a `meta` box, and plans which data stay.
pub(crate) fn scrub(body: &mut [u8], from: &mut dyn Source, layout: &mut Layout, scan: &mut Scan) -> io::Result<()> {
    let meta = body.cut_mut(4, body.len().saturating_sub(4))?;
    let (size, kinds) = (from.measure()?, take_kinds(meta)?);
    let inline = boxes::locate(meta, "idat").unwrap_or_default();
    for item in list_items(boxes::find(meta, "iloc")?)? {
        let kind = kinds.get(&item.id).unwrap_or(b"none");
        let room = if item.method == 0 { size } else { inline.len() as u64 };
        // A length of zero means all that follows.
        let extents =
            item.extents.iter().map(|it| it.start.min(room)..if it.is_empty() { room } else { it.end.min(room) });
        if is_among(kind, PICTURES) {
            extents.filter(|_| item.method == 0).try_for_each(|it| layout.keep(it))?;
            continue;
        }
        require(item.method < 2, UNKNOWN)?;
        let locate_inline = |it: &Range<u64>| inline.start + it.start as usize..inline.start + it.end as usize;
        let extents: Vec<_> = extents.filter(|_| item.extents.iter().all(|it| !it.is_empty())).collect();
        let length: u64 = extents.iter().map(|it| it.end - it.start).sum();
        require(length <= scan.limit() / 4, TOO_LARGE)?;
        scan.spend(4 * length)?;
        let mut old = Vec::new();
        for it in &extents {
            old.extend(if item.method == 0 {
                from.read_at(it.start, it.end - it.start)?
            } else {
                meta[locate_inline(it)].to_vec()
            });
        }
        let mut new = reduce_item(kind, &old, scan).into_iter();
        for it in extents {
            let piece: Vec<_> = new.by_ref().take((it.end - it.start) as usize).collect();
            match item.method {
                0 => layout.patches.push((it.start, piece)),
                _ => meta[locate_inline(&it)].iter_mut().zip(piece).for_each(|(old, new)| *old = new),
            }
        }
    }
    for child in boxes::list_tidily(meta) {
        let inner = &mut meta[child.body.clone()];
        match &child.kind {
            b"hdlr" => inner.zero(12..inner.len()),
            b"iprp" => blank_properties(inner)?,
            kind if is_among(kind, NEEDED_BOXES) => {}
            _ => {
                metadata::search(inner, &mut scan.traces);
                child.blank(meta);
            }
        }
    }
    Ok(())
}

/// Returns what takes the place of an item, in the same length.
fn reduce_item(kind: &[u8; 4], old: &[u8], scan: &mut Scan) -> Vec<u8> {
    metadata::search(old, &mut scan.traces);
    let (mut new, filler) = match kind {
        b"jpeg" => (scan.scrub_embedded(old), 0),
        b"Exif" => {
            let tiff = old.skip(4 + old.read_be(0, 4).unwrap_or(0));
            let kept = exif::reduce(tiff, scan.keeps_time_taken()).filter(|it| it.len() <= tiff.len());
            let start: &[u8] = if old.has_at(4, b"Exif") { b"\0\0\0\x06Exif\0\0" } else { &[0; 4] };
            ([start, kept.as_deref().unwrap_or(EMPTY_EXIF)].concat(), 0)
        }
        b"mime" if old.len() >= EMPTY_XMP.len() => (EMPTY_XMP.to_vec(), b' '),
        b"iptc" => {
            iptc::note(old, &mut scan.traces);
            (Vec::new(), 0)
        }
        _ if is_among(kind, "mime uri rgan none") => (Vec::new(), 0),
        _ => {
            scan.refuse(UNKNOWN);
            (Vec::new(), 0)
        }
    };
    new.resize(old.len(), filler);
    new
}

/// Returns the kind of each item, and overwrites its name.
fn take_kinds(meta: &mut [u8]) -> io::Result<BTreeMap<usize, [u8; 4]>> {
    let table = boxes::locate(meta, "iinf")?;
    let start = if meta.has_at(table.start, &[0]) { 6 } else { 8 };
    let entries = meta.cut_mut(table.start + start, table.len().saturating_sub(start))?;
    let mut kinds = BTreeMap::new();
    for child in boxes::list(entries) {
        let entry = &mut entries[child.body];
        require(entry.read_be(0, 1)? >= 2, UNKNOWN)?;
        let width = if entry.has_at(0, &[2]) { 2 } else { 4 };
        kinds.insert(entry.read_be(4, width)?, (entry.read_be(6 + width, 4)? as u32).to_be_bytes());
        entry.iter_mut().skip(10 + width).take_while(|it| **it != 0).for_each(|it| *it = b' ');
    }
    Ok(kinds)
}

fn list_items(table: &[u8]) -> io::Result<Vec<Item>> {
    let (version, widths) = (table.read_be(0, 1)?, table.read_be(4, 2)?);
    let [offset, length, base, index] = [12, 8, 4, 0].map(|shift| widths >> shift & 15);
    require(offset.max(length).max(base).max(index) <= 8, DAMAGED)?;
    let mut at = 6;
    let mut read = |width: usize| {
        at += width;
        table.read_u64(at - width, width)
    };
    let (id_width, mut items, mut total) = (if version < 2 { 2 } else { 4 }, Vec::new(), 0);
    for _ in 0..read(id_width)? {
        let id = read(id_width)? as usize;
        let method = if version == 0 { 0 } else { read(2)? as usize & 15 };
        require(read(2)? == 0, "it refers to other files")?;
        let (base, count) = (read(base)?, read(2)?);
        total += 4 + count as usize;
        require(total <= MAX_RANGES, TOO_LARGE)?;
        let mut extents = Vec::new();
        for _ in 0..count {
            read(if version == 0 { 0 } else { index })?;
            let start = base.saturating_add(read(offset)?);
            extents.push(start..start.saturating_add(read(length)?));
        }
        items.push(Item { id, method, extents });
    }
    Ok(items)
}

/// Blanks descriptions, dates and unknown properties. Pictures refer to properties by their position, so none may go.
fn blank_properties(body: &mut [u8]) -> io::Result<()> {
    let mut essential = BTreeSet::new();
    for table in boxes::list(body).into_iter().filter(|it| &it.kind == b"ipma").map(|it| &body[it.body]) {
        let (id_width, width) = (if table.has_at(0, &[0]) { 2 } else { 4 }, 1 + (table.read_be(3, 1)? & 1));
        let (mut at, flag) = (8, 1 << (8 * width - 1));
        for _ in 0..table.read_be(4, 4)? {
            let links = table.cut(at + id_width + 1, width * table.read_be(at + id_width, 1)?)?;
            essential.extend(links.chunks(width).filter_map(|it| it.read_be(0, width).ok()?.checked_sub(flag)));
            at += id_width + 1 + links.len();
        }
    }
    let properties = boxes::locate(body, "ipco")?;
    let properties = &mut body[properties];
    for (child, position) in boxes::list_tidily(properties).into_iter().zip(1..) {
        if is_among(child.kind, "udes altt crtt mdft") {
            properties.zero(child.body);
        } else if &child.kind == b"colr" {
            icc::scrub_all(&mut properties[child.body]);
        } else if !is_among(child.kind, NEEDED_PROPERTIES) && !essential.contains(&position) {
            child.blank(properties);
        }
    }
    Ok(())
}
