//! Finds samples that the edit list of a track hides (ISO 14496-12, 8.6.6). A program that trims a film without encoding it only writes
//! such a list, and the samples stay.

use std::io;
use std::ops::Range;

use super::boxes;
use crate::bytes::Fields;

/// The samples of a track that players skip.
#[derive(Default)]
pub(crate) struct Hidden {
    pub(crate) samples: u64,
    pub(crate) seconds: f64,
}

/// Reads the units of time per second from `mvhd` or `mdhd`.
pub(crate) fn read_timescale(header: &[u8]) -> io::Result<i128> {
    Ok(header.read_u64(if header.has_at(0, &[1]) { 20 } else { 12 }, 4)?.max(1).into())
}

pub(crate) fn measure_hidden(track: &[u8], movie_timescale: i128) -> io::Result<Hidden> {
    let Some(list) = boxes::find(track, "edts/elst").ok().filter(|it| it.read_be(4, 4).is_ok_and(|count| count > 0))
    else {
        return Ok(Hidden::default());
    };
    let timescale = read_timescale(boxes::find(track, "mdia/mdhd")?)?;
    let shown = Shown::new(read_edits(list, timescale, movie_timescale));
    let mut offsets = read_runs(boxes::find(track, "mdia/minf/stbl/ctts").unwrap_or_default());
    let (mut offset, mut time, mut samples, mut length) = ((0, 0), 0, 0, 0);
    for (mut count, delta) in read_runs(boxes::find(track, "mdia/minf/stbl/stts")?) {
        while count > 0 {
            while offset.0 == 0 {
                offset = offsets.next().unwrap_or((i128::MAX, 0));
            }
            // These samples are shown one right after the other.
            let together = count.min(offset.0);
            let start = time + i128::from(offset.1 as i32);
            let hidden = together * delta - shown.measure(start..start + together * delta);
            let whole = hidden.checked_div(delta).unwrap_or(0);
            (samples, length) = (samples + whole, length + whole * delta);
            (count, offset.0, time) = (count - together, offset.0 - together, time + together * delta);
        }
    }
    if time == 0 {
        // The samples of a film in fragments are in no table. They begin at zero.
        length = shown.0.first().map_or(0, |(first, _)| first.start);
    }
    Ok(Hidden { samples: samples.try_into().unwrap_or(u64::MAX), seconds: length as f64 / timescale as f64 })
}

/// Reads pairs of a number of samples and a value.
fn read_runs(table: &[u8]) -> impl Iterator<Item = (i128, i128)> {
    let runs = table.skip(8).as_chunks::<8>().0.iter().take(table.read_be(4, 4).unwrap_or(0));
    runs.map(|&run| u64::from_be_bytes(run)).map(|run| ((run >> 32).into(), (run as u32).into()))
}

/// Returns the times of the track that each edit shows.
fn read_edits(list: &[u8], timescale: i128, movie_timescale: i128) -> Vec<Range<i128>> {
    let width = if list.has_at(0, &[1]) { 8 } else { 4 };
    let read = |edit: &[u8]| {
        let (duration, start) = (i128::from(edit.read_u64(0, width).ok()?), edit.read_u64(width, width).ok()?);
        let rate = i128::from(edit.read_u64(2 * width, 4).ok()?);
        // A film in fragments does not know its length in advance.
        let length = if duration == 0 {
            i128::MAX >> 32
        } else {
            ((duration * timescale / movie_timescale + 1).saturating_mul(rate) >> 16).min(i128::MAX >> 32)
        };
        // An edit that starts below zero is a pause.
        (start >> (8 * width - 1) == 0).then(|| i128::from(start)..i128::from(start) + length.max(1))
    };
    list.skip(8).chunks_exact(2 * width + 4).take(list.read_be(4, 4).unwrap_or(0)).filter_map(read).collect()
}

/// Sorted times that do not overlap, each with the length of all before it.
struct Shown(Vec<(Range<i128>, i128)>);

impl Shown {
    fn new(mut edits: Vec<Range<i128>>) -> Self {
        edits.sort_by_key(|it| it.start);
        let (mut end, mut total) = (0, 0);
        let trim = |edit: Range<i128>| {
            let (rest, before) = (edit.start.max(end)..edit.end.max(end), total);
            (end, total) = (rest.end, total + rest.end - rest.start);
            (rest, before)
        };
        Self(edits.into_iter().map(trim).collect())
    }

    fn measure(&self, times: Range<i128>) -> i128 {
        let measure_until = |time: i128| {
            let last = self.0[..self.0.partition_point(|(it, _)| it.start < time)].last();
            last.map_or(0, |(it, before)| before + it.end.min(time) - it.start)
        };
        measure_until(times.end) - measure_until(times.start)
    }
}
