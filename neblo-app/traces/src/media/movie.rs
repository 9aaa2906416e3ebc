//! The tracks of a film, and the boxes that describe them.

use std::io;
use std::ops::Range;

use super::layout::{Layout, MAX_RANGES};
use super::{boxes, edits, samples, tags};
use crate::bytes::{Fields, Source, is_among};
use crate::error::{ENCRYPTED, TOO_LARGE, require};
use crate::picture::icc;
use crate::scan::Scan;
use crate::{Remark, metadata};

/// A film with many languages has dozens.
const MAX_TRACKS: usize = 256;
/// So many chunks of a track of text or data are searched for positions, and so many bytes of each.
const SEARCHED: (usize, u64) = (200, 16 << 10);
/// Fewer subtitles with exact numbers in them may be a coincidence.
const LEAST_POSITIONS: usize = 3;
/// Encoders and cameras hide a few samples of their own. More seconds than these were cut off by somebody.
const MAX_HIDDEN: f64 = 0.5;
/// The box that marks a film as a sphere.
const SPHERICAL: &[u8] = b"\xff\xcc\x82\x63\xf8\x55\x4a\x93";

/// Camcorders mark the date and the place in H.264 with the end of this id.
const CAMCORDER: &[u8] = b"\x0c\x9a\x66MDPM";

/// Returns the children that a box needs, if it has children.
fn list_needed(kind: &[u8; 4]) -> Option<&'static str> {
    Some(match kind {
        b"moov" => "mvhd trak mvex",
        b"trak" => "tkhd tref trgr edts tapt mdia",
        b"mdia" => "mdhd hdlr elng minf",
        b"minf" => "vmhd smhd nmhd sthd gmhd hdlr dinf stbl",
        b"stbl" => "stsd stts ctts cslg stsc stsz stz2 stco co64 stss stps stsh sdtp sbgp sgpd csgp subs padb stdp",
        b"moof" => "mfhd traf",
        b"traf" => "tfhd tfdt trun sdtp sbgp sgpd subs",
        _ => return None,
    })
}

/// Cleans the body of a `moov` box, and plans which data stay. Returns whether a track was dropped.
pub(crate) fn scrub(movie: &mut [u8], from: &mut dyn Source, layout: &mut Layout, scan: &mut Scan) -> io::Result<bool> {
    require(boxes::find(movie, "cmov").is_err(), "it is a film with a compressed header")?;
    let tracks: Vec<_> = boxes::list(movie).into_iter().filter(|it| &it.kind == b"trak").collect();
    require(tracks.len() <= MAX_TRACKS, TOO_LARGE)?;
    let (mut kept, mut starts, mut dropped) = (Vec::new(), Vec::new(), Vec::new());
    let timescale = boxes::find(movie, "mvhd").and_then(edits::read_timescale).unwrap_or(1);
    // Some films have their chapters in a track of text too.
    let has_chapter_track = tracks.iter().any(|it| boxes::find(&movie[it.body.clone()], "tref/chap").is_ok());
    if boxes::find(movie, "udta/chpl").is_ok() && !has_chapter_track {
        scan.remark(Remark::LostChapters);
    }
    for child in &tracks {
        let track = &movie[child.body.clone()];
        let chunks = samples::locate_chunks(track);
        let found = chunks.as_deref().unwrap_or_default();
        starts.extend(found.iter().filter(|it| !it.is_empty()).map(|it| it.start));
        require(starts.len() <= MAX_RANGES, TOO_LARGE)?;
        if is_needed(track, found, from, scan)? {
            check_edits(track, timescale, scan)?;
            kept.extend(chunks?.into_iter().filter(|it| !it.is_empty()));
        } else {
            let header = boxes::find(track, "tkhd").unwrap_or_default();
            dropped.push(header.read_be(if header.has_at(0, &[1]) { 20 } else { 12 }, 4).unwrap_or(0));
            tags::note_box(&child.kind, track, &mut scan.traces);
            child.blank(movie);
        }
    }
    // The length of a chunk of sound may be too high. It must not reach into a dropped track.
    starts.sort_unstable();
    for chunk in kept {
        let next = starts.get(starts.partition_point(|&it| it <= chunk.start));
        layout.keep(chunk.start..next.map_or(chunk.end, |&it| it.min(chunk.end)))?;
    }
    tracks.iter().for_each(|it| drop_references(&mut movie[it.body.clone()], &dropped));
    reduce(b"moov", movie, scan);
    if !tracks.is_empty() && dropped.len() == tracks.len() {
        scan.refuse("it has neither picture nor sound");
    }
    Ok(!dropped.is_empty())
}

/// Refuses a track that still has what was cut off it. Removing that would need an encoder, since later frames build on it.
fn check_edits(track: &[u8], movie_timescale: i128, scan: &mut Scan) -> io::Result<()> {
    let handler = boxes::find(track, "mdia/hdlr").and_then(|it| it.cut(8, 4)).unwrap_or_default();
    if scan.is_cleaning && is_among(handler, "vide soun auxv") {
        let hidden = edits::measure_hidden(track, movie_timescale)?;
        if hidden.seconds > MAX_HIDDEN {
            scan.refuse("it still holds parts that were cut off; export it again, so that it is encoded anew");
        } else if hidden.samples > 0 && handler == b"vide" {
            scan.remark(Remark::HiddenFrames);
        }
    }
    Ok(())
}

/// Whether a track has picture, sound or subtitles. Notes the places in other tracks.
fn is_needed(track: &[u8], chunks: &[Range<u64>], from: &mut dyn Source, scan: &mut Scan) -> io::Result<bool> {
    let handler = boxes::find(track, "mdia/hdlr").and_then(|it| it.cut(8, 4)).unwrap_or_default();
    let formats = boxes::find(track, "mdia/minf/stbl/stsd").unwrap_or_default().skip(8);
    if is_among(handler, "vide soun pict auxv") {
        scan.has_picture |= handler != b"soun";
        if boxes::list(formats).iter().any(|it| is_among(it.kind, "encv enca drms drmi aavd")) {
            scan.refuse(ENCRYPTED);
        }
        let sources = boxes::find(track, "mdia/minf/dinf/dref").unwrap_or_default().skip(8);
        if boxes::list(sources).iter().any(|it| sources.read_be(it.body.start, 4).is_ok_and(|flags| flags & 1 == 0)) {
            scan.refuse("it refers to other files");
        }
        if let Some(first) = chunks.first().filter(|_| handler == b"vide") {
            let start = first.start.min(from.measure()?);
            let frame = from.read_at(start, (first.end - first.start).min(SEARCHED.1))?;
            if frame.holds(CAMCORDER) || (frame.starts_with(b"\xff\xd8") && frame.holds(b"Exif\0\0")) {
                metadata::search(&frame, &mut scan.traces);
                scan.refuse("it has data of the camera within its frames");
            }
        }
        return Ok(true);
    }
    // Drones and dashcams write their positions as subtitles, some of them scrambled.
    let mut is_text = is_among(handler, "text sbtl subt clcp subp");
    let mut has_place = formats.holds(b"location.ISO6709") || formats.has_at(4, b"camm") || formats.has_at(4, b"djmd");
    let size = from.measure()?;
    let mut read = |range: &Range<u64>| from.read_at(range.start.min(size), (range.end - range.start).min(SEARCHED.1));
    let mut has_numbers = false;
    for chunk in spread(chunks) {
        let bytes = read(chunk)?;
        has_place |= tags::tells_position(&bytes);
        has_numbers |= tags::has_exact_numbers(&bytes);
        is_text &= !(formats.has_at(4, b"text") || formats.has_at(4, b"tx3g")) || is_readable(&bytes);
    }
    if has_numbers && is_text && !has_place {
        // A lecture has exact numbers now and then, and a drive has them all the time.
        let (samples, mut count) = (samples::split_chunks(track, chunks), 0);
        for sample in spread(&samples) {
            count += usize::from(tags::has_exact_numbers(&read(sample)?));
        }
        has_numbers = count >= LEAST_POSITIONS && 2 * count > spread(&samples).count();
    }
    scan.traces.place |= has_place || has_numbers;
    Ok(is_text && !has_place && !has_numbers)
}

/// Chooses the ranges that are searched, evenly from all.
fn spread(ranges: &[Range<u64>]) -> impl Iterator<Item = &Range<u64>> {
    ranges.iter().step_by(ranges.len().div_ceil(SEARCHED.0).max(1))
}

/// Whether the first sample of a chunk is a length and then text.
fn is_readable(chunk: &[u8]) -> bool {
    let text = chunk.read_be(0, 2).and_then(|length| chunk.cut(2, length));
    chunk.is_empty() || text.is_ok_and(crate::text::is_text)
}

fn drop_references(track: &mut [u8], dropped: &[usize]) {
    for table in boxes::list(track).into_iter().filter(|it| &it.kind == b"tref") {
        let references = &mut track[table.body.clone()];
        let is_dropped = |id: &[u8]| id.read_be(0, 4).is_ok_and(|it| dropped.contains(&it));
        let (stale, rest): (Vec<_>, Vec<_>) =
            boxes::list(references).into_iter().partition(|it| references[it.body.clone()].chunks(4).all(is_dropped));
        stale.iter().for_each(|it| it.blank(references));
        if rest.is_empty() {
            table.blank(track);
        }
    }
}

/// Blanks what a box does not need: children, dates, and names of devices and programs.
pub(crate) fn reduce(kind: &[u8; 4], body: &mut [u8], scan: &mut Scan) {
    if kind == b"mdia" && boxes::find(body, "hdlr").is_ok_and(|it| it.has_at(8, b"vide") || it.has_at(8, b"pict")) {
        blank_encoders(body);
    }
    for child in list_needed(kind).map(|_| boxes::list_tidily(body)).unwrap_or_default() {
        let inner = &mut body[child.body.clone()];
        let is_sphere = &child.kind == b"uuid" && inner.starts_with(SPHERICAL);
        match &child.kind {
            _ if is_sphere => {}
            it if !list_needed(kind).is_some_and(|needed| is_among(it, needed)) => {
                tags::note_box(it, inner, &mut scan.traces);
                child.blank(body);
            }
            // Some programs read the time of the last change, so that becomes the time of the creation.
            b"mvhd" if scan.keeps_time_taken() && inner.len() >= 20 => match inner.has_at(0, &[1]) {
                true => inner.copy_within(4..12, 12),
                false => inner.copy_within(4..8, 8),
            },
            b"mvhd" | b"tkhd" | b"mdhd" => inner.zero(4..if inner.has_at(0, &[1]) { 20 } else { 12 }),
            b"hdlr" => inner.zero(12..inner.len()),
            it => reduce(it, inner, scan),
        }
    }
}

/// Blanks the vendor and the name of the encoder in the formats of a video track.
fn blank_encoders(media: &mut [u8]) {
    let Ok(table) = boxes::locate(media, "minf/stbl/stsd") else { return };
    let table = &mut media[table];
    icc::scrub_all(table);
    for format in boxes::list(table.skip(8)) {
        let body = &mut table[8..][format.body];
        body.zero(12..16);
        body.zero(42..74);
    }
}
