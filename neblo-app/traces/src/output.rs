//! Where a cleaned file goes: into bytes of its own, or into a patch that refers to its original.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::ops::Range;

use crate::bytes::Source;

/// The original is indexed at this interval. Each run that is [`KEY`] bytes longer is found.
const STRIDE: usize = 512;
const KEY: usize = 16;
/// A shorter run costs about as much as its bytes.
const SHORTEST_RUN: usize = 64;
/// Bytes that are compared at once.
const BLOCK: usize = 1024;

/// Receives a cleaned file from its start to its end, as a patch of its original. New bytes arrive through [`Write`].
pub trait Recorder: Write {
    /// These bytes of the original follow.
    fn keep(&mut self, range: Range<u64>);

    /// So many zeros follow.
    fn zero(&mut self, length: u64);
}

impl Recorder for io::Sink {
    fn keep(&mut self, _: Range<u64>) {}

    fn zero(&mut self, _: u64) {}
}

pub(crate) enum Output<'a> {
    Bytes(&'a mut dyn Write),
    Patch(&'a mut dyn Recorder),
}

impl Output<'_> {
    pub(crate) fn keep(&mut self, from: &mut dyn Source, range: Range<u64>) -> io::Result<()> {
        match self {
            Self::Bytes(to) => from.copy_range(range, to)?,
            Self::Patch(to) => to.keep(range),
        }
        Ok(())
    }

    pub(crate) fn zero(&mut self, length: u64) -> io::Result<()> {
        match self {
            Self::Bytes(to) => _ = io::copy(&mut io::repeat(0).take(length), to)?,
            Self::Patch(to) => to.zero(length),
        }
        Ok(())
    }

    /// Writes the bytes that take the place of a range of the original.
    pub(crate) fn replace(&mut self, from: &mut dyn Source, range: Range<u64>, new: &[u8]) -> io::Result<()> {
        match self {
            Self::Bytes(to) => to.write_all(new),
            Self::Patch(to) => {
                record_difference(&from.read_at(range.start, range.end - range.start)?, range.start, new, *to)
            }
        }
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Bytes(to) => to.write(bytes),
            Self::Patch(to) => to.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Records `new` as runs of `old`, which begins at `offset` in the original, and the bytes between them.
fn record_difference(old: &[u8], offset: u64, new: &[u8], to: &mut dyn Recorder) -> io::Result<()> {
    if old == new {
        to.keep(offset..offset + old.len() as u64);
        return Ok(());
    }
    let mut index = HashMap::with_capacity(old.len() / STRIDE + 1);
    for (at, key) in old.windows(KEY).enumerate().step_by(STRIDE) {
        index.entry(key).or_insert(at);
    }
    let mut recorded = 0;
    let mut at = 0;
    while let Some(key) = new.get(at..at + KEY) {
        let Some(&found) = index.get(key) else {
            at += 1;
            continue;
        };
        let after = count_equal(&old[found..], &new[at..]);
        if after < SHORTEST_RUN {
            at += 1;
            continue;
        }
        let earlier = old[..found].iter().rev().zip(new[recorded..at].iter().rev());
        let before = earlier.take_while(|(old, new)| old == new).count();
        to.write_all(&new[recorded..at - before])?;
        to.keep(offset + (found - before) as u64..offset + (found + after) as u64);
        at += after;
        recorded = at;
    }
    to.write_all(&new[recorded..])
}

/// Counts the bytes with which both begin.
fn count_equal(one: &[u8], other: &[u8]) -> usize {
    let blocks = one.as_chunks::<BLOCK>().0.iter().zip(other.as_chunks::<BLOCK>().0);
    let start = BLOCK * blocks.take_while(|(one, other)| one == other).count();
    start + one[start..].iter().zip(&other[start..]).take_while(|(one, other)| one == other).count()
}
