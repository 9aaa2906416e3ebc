//! Owners and places in the formats of camera makers. These serve the warning only: cleaning drops all of them unread.

use std::io;

use super::ifd::{Entry, Tiff};
use crate::Traces;
use crate::bytes::Fields;
use crate::traces::Field;

/// The most entries that are read from one table of CIFF or FLIR. Real ones have dozens.
const MAX_ENTRIES: usize = 64;

pub(crate) fn note_maker_note(tiff: &Tiff, make: &[u8], note: &Entry, traces: &mut Traces) {
    let (Some(start), bytes) = (note.offset, &note.value[..]) else { return };
    if bytes.starts_with(b"Panasonic\0") {
        let ifd = tiff.read_ifd(start + 12);
        [0x67, 0x6d, 0x6f, 0x80].into_iter().for_each(|tag| traces.add(Field::Place, ifd.get_bytes(tag)));
        // The names of a baby, and of the first face that the camera has recognised.
        [0x66, 0x65].into_iter().for_each(|tag| traces.add(Field::Author, ifd.get_bytes(tag)));
        traces.add(Field::Author, ifd.get_bytes(0x61).cut(4, 20).unwrap_or_default());
    } else if bytes.starts_with(b"AOC\0") || bytes.starts_with(b"PENTAX \0") {
        let ifd = match bytes[0] {
            b'A' => Tiff { is_big_endian: bytes.has_at(4, b"MM"), ..*tiff }.read_ifd(start + 6),
            _ => Tiff { bytes, is_big_endian: bytes.has_at(8, b"MM") }.read_ifd(10),
        };
        traces.add(Field::Author, ifd.get_bytes(0x22e));
        traces.add(Field::Copyright, ifd.get_bytes(0x22f));
    } else if bytes.starts_with(b"Nikon\0\x02") {
        let ifd = Tiff::open(bytes.skip(10)).map(|it| it.read_first()).unwrap_or_default();
        traces.add(Field::Place, ifd.get_bytes(0x39).skip(9));
    } else if make.starts_with(b"Canon") {
        traces.add(Field::Author, find_canon_owner(bytes).unwrap_or_default());
    }
}

/// Editors move a maker note without mending its offsets, and change the byte order around it. So both are guessed from the note.
fn find_canon_owner(note: &[u8]) -> Option<&[u8]> {
    let ifd = Tiff { bytes: note, is_big_endian: note.first() == Some(&0) }.read_ifd(0);
    let first = ifd.entries.iter().filter_map(|it| it.offset).filter(|&it| it != 0).min()?;
    let owner = ifd.get(9)?.offset?.checked_sub(first)?;
    note.cut(2 + 12 * ifd.entries.len() + 4 + owner, 32).ok()
}

/// Notes the owner in CIFF, which early cameras of Canon wrote in place of Exif.
pub(crate) fn note_ciff(bytes: &[u8], traces: &mut Traces) -> io::Result<()> {
    let is_big_endian = bytes.starts_with(b"MM");
    let mut heaps = vec![bytes.skip(bytes.read_ordered(2, 4, is_big_endian)?)];
    for _ in 0..MAX_ENTRIES {
        let Some(heap) = heaps.pop() else { break };
        let read = |at, width| heap.read_ordered(at, width, is_big_endian);
        let table = read(heap.len().saturating_sub(4), 4)?;
        for at in (0..read(table, 2)?.min(MAX_ENTRIES)).map(|index| table + 2 + 10 * index) {
            let value = heap.cut(read(at + 6, 4)?, read(at + 2, 4)?).unwrap_or_default();
            match read(at, 2)? {
                0x0810 => traces.add(Field::Author, value),
                0x2800..0x3800 => heaps.push(value),
                _ => {}
            }
        }
    }
    Ok(())
}

/// Notes the place in the records of a thermal camera of FLIR.
pub(crate) fn note_flir(bytes: &[u8], traces: &mut Traces) -> io::Result<()> {
    const GPS: usize = 0x2b;
    // The version is about 100.
    let is_big_endian = bytes.read_be(0x14, 4)? < 0x100;
    let read = |at, width| bytes.read_ordered(at, width, is_big_endian);
    let table = read(0x18, 4)?;
    for at in (0..read(0x1c, 4)?.min(MAX_ENTRIES)).map(|index| table + 32 * index) {
        if read(at, 2)? == GPS {
            traces.place |= bytes.cut(read(at + 12, 4)? + 0x10, 16)?.iter().any(|&it| it != 0);
        }
    }
    Ok(())
}
