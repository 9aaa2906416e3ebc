//! Locates the data of a track.

use std::io;
use std::ops::Range;

use super::boxes;
use super::layout::MAX_RANGES;
use crate::bytes::{Fields, is_among};
use crate::error::{TOO_LARGE, require};

/// Returns where each chunk of a track lies. For uncompressed sound, a chunk may end later than it really does.
pub(crate) fn locate_chunks(track: &[u8]) -> io::Result<Vec<Range<u64>>> {
    let tables = boxes::find(track, "mdia/minf/stbl")?;
    let find = |kind| boxes::find(tables, kind);
    let (offsets, width) = find("stco").map(|it| (it, 4)).or_else(|_| find("co64").map(|it| (it, 8)))?;
    let (sizes, size_width) = match find("stsz") {
        Ok(sizes) => (sizes, 4),
        Err(_) => find("stz2").and_then(|it| Ok((it, it.read_be(7, 1)? / 8)))?,
    };
    require(matches!(size_width, 1 | 2 | 4), "it is a film with an unusual table of sizes")?;
    let mut common_size = if size_width == 4 { sizes.read_u64(4, 4)? } else { 0 };
    if common_size > 0 && boxes::find(track, "mdia/hdlr")?.has_at(8, b"soun") {
        common_size = common_size.max(measure_frame(find("stsd")?)?);
    }
    let (runs, count) = (find("stsc")?, offsets.read_be(4, 4)?);
    require(count <= MAX_RANGES, TOO_LARGE)?;
    let (run_count, sample_count) = (runs.read_be(4, 4)?, sizes.read_be(8, 4)?);
    let (mut chunks, mut run, mut sample) = (Vec::new(), 0, 0);
    for index in 0..count {
        while run + 1 < run_count && runs.read_be(8 + 12 * (run + 1), 4)? <= index + 1 {
            run += 1;
        }
        let samples = runs.read_be(12 + 12 * run, 4)?;
        let end = sample_count.min(sample + samples);
        let length = match common_size {
            0 => (sample..end).map(|it| sizes.read_u64(12 + size_width * it, size_width)).sum::<io::Result<u64>>()?,
            size => size * samples as u64,
        };
        let start = offsets.read_u64(8 + width * index, width)?;
        chunks.push(start..start.saturating_add(length));
        sample = end;
    }
    Ok(chunks)
}

/// Returns the most bytes of one frame of sound. QuickTime states a size of 1 in its table, and the real one in the format.
fn measure_frame(table: &[u8]) -> io::Result<u64> {
    let format = table.skip(16);
    let channels = format.read_u64(16, 2)?;
    Ok(match format.read_be(8, 2)? {
        1 if table.has_at(0, &[0]) => format.read_u64(36, 4)?.div_ceil(format.read_u64(28, 4)?.max(1)),
        2 => format.read_u64(56, 4)?,
        _ if is_among(table.cut(12, 4)?, "in24 in32 fl32 fl64") => channels * 8,
        _ => channels * format.read_u64(18, 2)?.max(16).div_ceil(8),
    })
}

/// Returns where the samples of a track of text lie, without those that are too short for any.
pub(crate) fn split_chunks(track: &[u8], chunks: &[Range<u64>]) -> Vec<Range<u64>> {
    /// A pause between two subtitles has up to so many bytes.
    const EMPTY: u64 = 8;
    let Ok(sizes) = boxes::find(track, "mdia/minf/stbl/stsz") else { return chunks.to_vec() };
    let common = sizes.read_u64(4, 4).ok().filter(|&it| it > 0);
    let mut sizes = (0..MAX_RANGES).map_while(|sample| common.or_else(|| sizes.read_u64(12 + 4 * sample, 4).ok()));
    let mut samples = Vec::new();
    for chunk in chunks {
        let mut at = chunk.start;
        while at < chunk.end
            && let Some(size) = sizes.next()
        {
            samples.extend((size > EMPTY).then_some(at..at.saturating_add(size)));
            at = at.saturating_add(size);
        }
    }
    samples
}
