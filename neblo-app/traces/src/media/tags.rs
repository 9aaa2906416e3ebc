//! Places and names in the tags of films and sound. These serve the warning only: cleaning drops all tags that players do not need.

use std::io;
use std::ops::Range;

use super::boxes;
use crate::bytes::{Fields, decode_text, decode_utf16, is_among};
use crate::metadata::{self, properties};
use crate::scan::Scan;
use crate::traces::Field;
use crate::{Remark, Traces};

/// Tags lie at most in `trak/udta/meta/ilst`.
const MAX_DEPTH: usize = 4;

/// Most bytes between two coordinates: further decimals, signs, and a word such as "longitude".
const MAX_BETWEEN: usize = 32;
/// Begins the comment that says which speaker each channel of FLAC is for (RFC 9639, 8.6.2).
const CHANNEL_MASK: &[u8] = b"WAVEFORMATEXTENSIBLE_CHANNEL_MASK=0X";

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
        b"\xa9mak" | b"\xa9mod" => Some(Field::Device),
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
        traces.place |= tells_position(body) || has_exact_numbers(body);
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
        Some("make" | "model") => Some(Field::Device),
        Some("displayname") | None => None,
        Some(last) => properties::classify(last),
    };
    boxes::list(table.skip(8)).into_iter().map(|it| classify(decode_text(&table[8..][it.body]))).collect()
}

/// Whether the data of a track have the marks of GoPro, NMEA or a drone for a position, or two exact numbers with no other words between them.
pub(crate) fn tells_position(data: &[u8]) -> bool {
    let marks: [&[u8]; 8] = [b"GPS5", b"GPS9", b"GPS(", b"GPS (", b"RMC,", b"GGA,", b"latitude:", b"latitude :"];
    let is_label = |word: &[u8]| {
        is_among(word, "N S E W O") || is_among(word.to_ascii_lowercase(), "lat lon lng long latitude longitude")
    };
    let is_pair = |(first, second): (Range<usize>, Range<usize>)| {
        let between = data.get(first.end..second.start).unwrap_or_default();
        between.len() <= MAX_BETWEEN
            && between.split(|it| !it.is_ascii_alphabetic()).all(|word| word.is_empty() || is_label(word))
    };
    marks.iter().any(|it| data.holds(it)) || list_exact_numbers(data).zip(list_exact_numbers(data).skip(1)).any(is_pair)
}

/// Whether two numbers anywhere in the data are as exact as coordinates.
pub(crate) fn has_exact_numbers(data: &[u8]) -> bool {
    list_exact_numbers(data).nth(1).is_some()
}

/// Locates the numbers with at least four decimals, from the last digit before the point to the fourth after it.
fn list_exact_numbers(data: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let is_exact = |it: &[u8]| it[0].is_ascii_digit() && it[1] == b'.' && it[2..].iter().all(u8::is_ascii_digit);
    data.windows(6).enumerate().filter(move |(_, it)| is_exact(it)).map(|(at, _)| at..at + 6)
}

/// Notes the tags of Matroska and WebM among other bytes. Programs that convert a phone's film carry its place and model over.
pub(crate) fn note_matroska(bytes: &[u8], traces: &mut Traces) {
    const TAG_NAME: &[u8] = b"\x45\xa3";
    for at in memchr::memmem::find_iter(bytes, TAG_NAME).map(|it| it + TAG_NAME.len()) {
        // The first byte of a length says how many it has. The last is enough for a name.
        let width = bytes.get(at).map_or(1, |it| it.leading_zeros() as usize + 1);
        let length = bytes.read_be(at + width - 1, 1).unwrap_or(0) & 0x7f;
        let name = bytes.cut(at + width, length).unwrap_or_default().to_ascii_uppercase();
        let last = name.rsplit(|it| matches!(it, b'.' | b'_')).next().unwrap_or_default();
        traces.place |= is_among(last, "LOCATION LOCATION-ENG ISO6709");
        traces.device |= is_among(last, "MODEL");
    }
}

/// Reads a number of ID3 that has 7 bits in each byte.
pub(crate) fn read_syncsafe(bytes: &[u8], at: usize) -> io::Result<usize> {
    Ok(bytes.cut(at, 4)?.iter().fold(0, |sum, &it| sum << 7 | usize::from(it & 0x7f)))
}

/// Notes the frames of an ID3v2 tag. They are searched by name, since many programs get their lengths wrong.
pub(crate) fn note_id3(tag: &[u8], scan: &mut Scan) {
    // The first byte of the frame's length follows its name.
    if tag.holds(b"CHAP\0") {
        scan.remark(Remark::LostChapters);
    }
    let traces = &mut scan.traces;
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

/// Notes the comments of Vorbis, Opus and FLAC. Returns a block that has only the channel mask, if there is one.
pub(crate) fn reduce_comments(block: &[u8], scan: &mut Scan) -> Vec<u8> {
    let mut mask = None;
    for comment in list_comments(block) {
        if let Some((name, value)) = decode_text(comment).split_once('=')
            && let Some(field) = properties::classify(name)
        {
            scan.traces.add_text(field, value);
        }
        let upper = comment[..comment.len().min(CHANNEL_MASK.len() + 9)].to_ascii_uppercase();
        if upper.starts_with(b"CHAPTER") || upper.starts_with(b"CUESHEET=") {
            scan.remark(Remark::LostChapters);
        }
        let is_number = |digits: &[u8]| (1..=8).contains(&digits.len()) && digits.iter().all(u8::is_ascii_hexdigit);
        mask = mask.or(upper.strip_prefix(CHANNEL_MASK).is_some_and(is_number).then_some(comment));
    }
    // The name of the encoder is empty.
    mask.map_or(vec![0; 8], |mask| [&[0, 0, 0, 0, 1, 0, 0, 0], &(mask.len() as u32).to_le_bytes()[..], mask].concat())
}

/// Lists comments up to the first that is broken.
fn list_comments(block: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut at = block.read_le(0, 4).unwrap_or(0).saturating_add(8);
    (0..block.read_le(at - 4, 4).unwrap_or(0)).map_while(move |_| {
        let comment = block.cut(at + 4, block.read_le(at, 4).ok()?).ok()?;
        at += 4 + comment.len();
        Some(comment)
    })
}
