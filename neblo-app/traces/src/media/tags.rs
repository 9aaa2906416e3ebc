//! Places and names in the tags of films and sound. These serve the warning only: cleaning drops all tags unread.

use std::io;

use super::boxes;
use crate::Traces;
use crate::bytes::{Fields, decode_text, decode_utf16, is_among};
use crate::metadata::{self, properties};
use crate::traces::Field;

/// Tags lie at most in `trak/udta/meta/ilst`.
const MAX_DEPTH: usize = 4;

/// Notes the traces in a box that is dropped.
pub(crate) fn note_box(kind: &[u8; 4], body: &[u8], traces: &mut Traces) {
    metadata::search(body, traces);
    // Dashcams list their blocks of positions in this box.
    traces.place |= kind == b"gps " && body.len() > 8;
    note_children(kind, body, &[], 0, traces);
}

fn note_children(kind: &[u8; 4], body: &[u8], keys: &[Option<Field>], depth: usize, traces: &mut Traces) {
    let field = match kind {
        b"\xa9xyz" | b"@xyz" => Some(Field::Coordinates),
        b"\xa9ART" | b"aART" | b"\xa9aut" | b"\xa9wrt" | b"auth" | b"perf" | b"ownr" | b"apID" => Some(Field::Author),
        b"cprt" | b"\xa9cpy" => Some(Field::Copyright),
        _ => keys.get((u32::from_be_bytes(*kind) as usize).wrapping_sub(1)).copied().flatten(),
    };
    if let Some(field) = field {
        // The headers of iTunes, of QuickTime and of 3GPP.
        let header = if body.has_at(4, b"data") {
            16
        } else if kind.is_ascii() && kind[0] != b'@' {
            6
        } else {
            4
        };
        traces.add(field, body.skip(header));
    } else if kind == b"loci" {
        let name = body.cut_c_string(6);
        traces.add(Field::Place, name);
        traces.place |= body.cut(8 + name.len(), 8).is_ok_and(|it| it != [0; 8]);
    } else if kind == b"GPMF" {
        traces.place |= tells_position(body);
    } else if depth < MAX_DEPTH && is_among(kind, "trak udta meta ilst") {
        let body = if kind == b"meta" && body.has_at(0, &[0; 4]) { body.skip(4) } else { body };
        let own_keys = boxes::find(body, "keys").map(classify_keys);
        for child in boxes::list(body) {
            note_children(&child.kind, &body[child.body], own_keys.as_deref().unwrap_or(keys), depth + 1, traces);
        }
    }
}

/// Classifies names such as `com.apple.quicktime.author`. Values refer to them by position.
fn classify_keys(table: &[u8]) -> Vec<Option<Field>> {
    let classify = |name: String| match name.rsplit('.').next() {
        Some("ISO6709") => Some(Field::Coordinates),
        Some("name") if name.contains("location") => Some(Field::Place),
        Some("displayname") | None => None,
        Some(last) => properties::classify(last),
    };
    boxes::list(table.skip(8)).into_iter().map(|it| classify(decode_text(&table[8..][it.body]))).collect()
}

/// Whether the data of a track have the marks of GoPro, NMEA or a drone for a position, or a pair of exact coordinates.
pub(crate) fn tells_position(data: &[u8]) -> bool {
    let marks: [&[u8]; 8] = [b"GPS5", b"GPS9", b"GPS(", b"GPS (", b"RMC,", b"GGA,", b"latitude:", b"latitude :"];
    let is_coordinate = |it: &&[u8]| it[0].is_ascii_digit() && it[1] == b'.' && it[2..].iter().all(u8::is_ascii_digit);
    marks.iter().any(|it| data.holds(it)) || data.windows(6).filter(is_coordinate).count() >= 2
}

/// Reads a number of ID3 that has 7 bits in each byte.
pub(crate) fn read_syncsafe(bytes: &[u8], at: usize) -> io::Result<usize> {
    Ok(bytes.cut(at, 4)?.iter().fold(0, |sum, &it| sum << 7 | usize::from(it & 0x7f)))
}

/// Notes the frames of an ID3v2 tag. They are searched by name, since many programs get their lengths wrong.
pub(crate) fn note_id3(tag: &[u8], traces: &mut Traces) {
    let is_old = tag.has_at(3, &[2]);
    let (names, header) =
        if is_old { (["TP1", "TP2", "TCM", "TCR"], 6) } else { (["TPE1", "TPE2", "TOWN", "TCOP"], 10) };
    for (name, field) in names.into_iter().zip([Field::Author, Field::Author, Field::Author, Field::Copyright]) {
        let Some(at) = memchr::memmem::find(tag, name.as_bytes()) else { continue };
        let length = tag.read_be(at + name.len(), name.len()).unwrap_or(0);
        let value = tag.skip(at + header);
        match &value[..length.min(value.len())] {
            [2, text @ ..] => traces.add(field, decode_utf16(text, true).as_bytes()),
            [_, text @ ..] => traces.add(field, text),
            [] => {}
        }
    }
    metadata::search(tag, traces);
}

/// Notes the comments of Vorbis, Opus and FLAC.
pub(crate) fn note_comments(block: &[u8], traces: &mut Traces) -> io::Result<()> {
    let mut at = 8 + block.read_le(0, 4)?;
    for _ in 0..block.read_le(at - 4, 4)? {
        let comment = block.cut(at + 4, block.read_le(at, 4)?)?;
        at += 4 + comment.len();
        if let Some((name, value)) = decode_text(comment).split_once('=')
            && let Some(field) = properties::classify(name)
        {
            traces.add_text(field, value);
        }
    }
    Ok(())
}
