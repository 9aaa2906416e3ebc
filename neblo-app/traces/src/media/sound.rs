//! MP3, AAC and FLAC. All three may have tags of ID3 and APE before and after them.

use std::io::{self, Write};
use std::ops::Range;

use super::boxes::MAX_BOXES;
use super::tags;
use crate::bytes::{Fields, Source};
use crate::error::{DAMAGED, require};
use crate::scan::Scan;
use crate::traces::Field;
use crate::{Remark, metadata};

/// Frames are read in pieces of this size.
const PIECE: u64 = 1 << 20;
/// More than the longest frame and the header of the next.
const LOOKAHEAD: usize = 16 << 10;
/// The most tags that are read at each end of a file.
const MAX_TAGS: usize = 16;

pub(crate) fn scrub(from: &mut dyn Source, to: &mut dyn Write, scan: &mut Scan) -> io::Result<()> {
    let mut sound = 0..from.measure()?;
    for _ in 0..MAX_TAGS {
        if let Some(length) = measure_id3(&from.read_at(sound.start, 10)?) {
            tags::note_id3(&from.read_at(sound.start, length.min(PIECE))?, scan);
            sound.start = sound.end.min(sound.start + length);
        }
        sound.end -= measure_last_tag(from, &sound, scan)?.min(sound.end - sound.start);
    }
    if from.read_at(sound.start, 4)? == b"fLaC" {
        copy_flac(from, sound, to, scan)
    } else if scan.is_cleaning {
        copy_frames(from, sound, to)
    } else {
        Ok(())
    }
}

fn measure_id3(bytes: &[u8]) -> Option<u64> {
    let [b'I', b'D', b'3', 2..=4, 0, flags, ..] = bytes else { return None };
    let footer = if flags & 0x10 == 0 { 0 } else { 10 };
    Some((10 + tags::read_syncsafe(bytes, 6).ok()? + footer) as u64)
}

/// Notes the traces of the tag at the end of a range, and returns its length.
fn measure_last_tag(from: &mut dyn Source, sound: &Range<u64>, scan: &mut Scan) -> io::Result<u64> {
    let mut read_last = |length: u64| {
        let length = length.min(sound.end - sound.start).min(PIECE);
        from.read_at(sound.end - length, length)
    };
    let (id3, ape, lyrics) = (read_last(128)?, read_last(32)?, read_last(15)?);
    if ape.starts_with(b"APETAGEX") {
        let length = (ape.read_le(12, 4)? + if ape.read_le(23, 1)? & 0x80 == 0 { 0 } else { 32 }) as u64;
        let tag = read_last(length)?;
        if let Some(at) = memchr::memmem::find(&tag.to_ascii_lowercase(), b"\0artist\0").filter(|&it| it >= 7) {
            scan.traces.add(Field::Author, tag.cut(at + 8, tag.read_le(at - 7, 4)?).unwrap_or_default());
        }
        Ok(length)
    } else if id3.starts_with(b"TAG") {
        scan.traces.add(Field::Author, id3.cut(33, 30).unwrap_or_default());
        Ok(if read_last(355)?.starts_with(b"TAG+") { 355 } else { 128 })
    } else if lyrics.has_at(6, b"LYRICS200") {
        Ok(15 + String::from_utf8_lossy(&lyrics[..6]).parse().unwrap_or(0))
    } else if lyrics.has_at(5, b"3DI\x04") {
        let length = 20 + tags::read_syncsafe(&lyrics, 11)? as u64;
        tags::note_id3(&read_last(length)?, scan);
        Ok(length)
    } else {
        Ok(0)
    }
}

/// Returns the length of the frame of MPEG audio or AAC that starts here.
fn measure_frame(bytes: &[u8]) -> Option<usize> {
    /// Kilobits per second, for the layers I, II and III of MPEG-1, and then I, and II and III, of MPEG-2 (ISO 11172-3 and 13818-3).
    const RATES: [[usize; 14]; 5] = [
        [32, 64, 96, 128, 160, 192, 224, 256, 288, 320, 352, 384, 416, 448],
        [32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384],
        [32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320],
        [32, 48, 56, 64, 80, 96, 112, 128, 144, 160, 176, 192, 224, 256],
        [8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
    ];
    let [0xff, second @ 0xe0..=0xff, third, ..] = *bytes else { return None };
    if second & 0xf6 == 0xf0 {
        return Some(bytes.read_be(3, 3).ok()? >> 5 & 0x1fff).filter(|&it| it > 7);
    }
    let (version, layer) = (usize::from(second >> 3 & 3), 4 - usize::from(second >> 1 & 3));
    let hertz = [44100, 48000, 32000].get(usize::from(third >> 2 & 3))? >> [Some(2), None, Some(1), Some(0)][version]?;
    let row = RATES.get(if version == 3 { layer - 1 } else { 2 + layer.min(2) }).filter(|_| layer < 4)?;
    let (rate, padding) = (row.get(usize::from(third >> 4).checked_sub(1)?)? * 1000, usize::from(third >> 1 & 1));
    Some(match layer {
        1 => (12 * rate / hertz + padding) * 4,
        3 if version != 3 => 72 * rate / hertz + padding,
        _ => 144 * rate / hertz + padding,
    })
}

/// Whether a frame starts here that another frame or the end follows. One header alone occurs by chance.
pub(crate) fn starts_with_frames(bytes: &[u8]) -> bool {
    measure_frame(bytes).is_some_and(|length| length == bytes.len() || measure_frame(bytes.skip(length)).is_some())
}

/// Copies the frames, and nothing between them. Files that were joined have tags there.
fn copy_frames(from: &mut dyn Source, sound: Range<u64>, to: &mut dyn Write) -> io::Result<()> {
    let (mut start, mut is_in_step, mut copied, mut unknown) = (sound.start, true, 0, 0);
    while start < sound.end {
        let piece = from.read_at(start, PIECE.min(sound.end - start))?;
        require(!piece.is_empty(), DAMAGED)?;
        let mut at = 0;
        while at < piece.len().min(PIECE as usize - LOOKAHEAD) {
            let rest = &piece[at..];
            let frame = measure_frame(rest).filter(|_| is_in_step || starts_with_frames(rest));
            is_in_step = frame.is_some();
            at += if let Some(length) = frame {
                to.write_all(&rest[..length.min(rest.len())])?;
                copied += length;
                length
            } else if let Some(length) = measure_id3(rest) {
                length as usize
            } else {
                unknown += usize::from(rest[0] != 0);
                1
            };
        }
        start += at as u64;
    }
    require(copied > unknown, "it has no sound that NEBLO can read")
}

fn copy_flac(from: &mut dyn Source, sound: Range<u64>, to: &mut dyn Write, scan: &mut Scan) -> io::Result<()> {
    const LAST: u8 = 0x80;
    let (mut at, mut format, mut index, mut comments) = (sound.start + 4, Vec::new(), Vec::new(), vec![0; 8]);
    for _ in 0..MAX_BOXES {
        let header = from.read_at(at, 4)?;
        let block = from.read_at(at + 4, header.read_u64(1, 3)?)?;
        at += 4 + header.read_u64(1, 3)?;
        match header[0] & !LAST {
            0 => format = block,
            3 => index = block,
            4 => comments = tags::reduce_comments(&block, scan),
            5 => scan.remark(Remark::LostChapters),
            _ => metadata::search(&block, &mut scan.traces),
        }
        if header[0] & LAST != 0 {
            break;
        }
    }
    require(!format.is_empty() && at <= sound.end, DAMAGED)?;
    to.write_all(b"fLaC")?;
    for (kind, block) in [(0, format), (3, index), (4 | LAST, comments)].into_iter().filter(|it| !it.1.is_empty()) {
        to.write_all(&[&[kind], &(block.len() as u32).to_be_bytes()[1..], &block].concat())?;
    }
    if scan.is_cleaning { from.copy_range(at..sound.end, to) } else { Ok(()) }
}
