//! WAV and AIFF. They differ in their byte order, and in the names of their chunks.

use std::io::{self, Write};

use super::tags;
use crate::bytes::{Fields, Source, is_among};
use crate::error::{DAMAGED, TOO_LARGE, require};
use crate::metadata;
use crate::scan::Scan;
use crate::traces::Field;

/// The format, the sound, and the marks and loops of samplers.
const NEEDED: &str = "fmt fact data cue smpl inst FVER COMM CHAN SSND INST";
const MAX_CHUNKS: usize = 1000;
/// So many bytes of a chunk that is dropped are searched for traces.
const WINDOW: u64 = 1 << 20;

pub(crate) fn scrub(from: &mut dyn Source, to: &mut dyn Write, scan: &mut Scan) -> io::Result<()> {
    let (size, start) = (from.measure()?, from.read_at(0, 12)?);
    let is_big_endian = start.starts_with(b"FORM");
    let (mut at, mut kept) = (12, Vec::new());
    for count in 0.. {
        let header = from.read_at(at, 8)?;
        let Ok(length) = header.read_ordered(4, 4, is_big_endian) else { break };
        require(count < MAX_CHUNKS, TOO_LARGE)?;
        let kind = header[..4].to_vec();
        // A recorder that was interrupted leaves the length at zero, or too high.
        let end = if length == 0 && kind == b"data" { size } else { size.min(at + 8 + length as u64) };
        if is_among(&kind, NEEDED) {
            kept.push((kind, at + 8..end));
        } else {
            note_chunk(&kind, &from.read_at(at + 8, (end - at - 8).min(WINDOW))?, scan);
        }
        at = end.next_multiple_of(2);
    }
    require(kept.iter().any(|it| is_among(&it.0, "data SSND COMM")), DAMAGED)?;
    if !scan.is_cleaning {
        return Ok(());
    }
    let encode = |length: u64| if is_big_endian { u32::to_be_bytes } else { u32::to_le_bytes }(length as u32);
    let total = 4 + kept.iter().map(|(_, it)| 8 + (it.end - it.start).next_multiple_of(2)).sum::<u64>();
    require(total <= u32::MAX.into(), TOO_LARGE)?;
    to.write_all(&[&start[..4], &encode(total), &start[8..]].concat())?;
    for (kind, range) in kept {
        let length = range.end - range.start;
        to.write_all(&[&kind[..], &encode(length)].concat())?;
        from.copy_range(range, to)?;
        to.write_all(&[0][..length as usize % 2])?;
    }
    Ok(())
}

fn note_chunk(kind: &[u8], body: &[u8], scan: &mut Scan) {
    let traces = &mut scan.traces;
    match kind {
        b"id3 " | b"ID3 " => tags::note_id3(body, scan),
        b"AUTH" => traces.add(Field::Author, body),
        b"(c) " => traces.add(Field::Copyright, body),
        b"LIST" => {
            for (name, field) in [(b"IART", Field::Author), (b"IENG", Field::Author), (b"ICOP", Field::Copyright)] {
                let Some(at) = memchr::memmem::find(body, name) else { continue };
                traces.add(field, body.read_le(at + 4, 4).and_then(|it| body.cut(at + 8, it)).unwrap_or_default());
            }
        }
        _ => metadata::search(body, traces),
    }
}
