//! The plan of a cleaned film or HEIF photo. Each byte keeps its offset, since tables point to it.

use std::io;
use std::ops::Range;

use crate::bytes::Source;
use crate::error::{TOO_LARGE, require};
use crate::output::Output;

/// The most ranges, at 16 bytes each. A film of ten hours with a chunk for each frame has half as many.
pub(crate) const MAX_RANGES: usize = 4_000_000;

/// A byte is taken from a patch, or else from the original if it is kept, or else it is zero.
#[derive(Default)]
pub(crate) struct Layout {
    pub(crate) patches: Vec<(u64, Vec<u8>)>,
    kept: Vec<Range<u64>>,
}

impl Layout {
    pub(crate) fn keep(&mut self, range: Range<u64>) -> io::Result<()> {
        self.kept.push(range);
        require(self.kept.len() <= MAX_RANGES, TOO_LARGE)
    }

    /// Writes the copy. It reaches at least to `end`, and no further than the original.
    pub(crate) fn write(mut self, from: &mut dyn Source, to: &mut Output<'_>, end: u64) -> io::Result<()> {
        let size = from.measure()?;
        self.kept.retain(|it| it.start < it.end.min(size));
        self.kept.sort_by_key(|it| it.start);
        self.patches.sort_by_key(|it| it.0);
        let end = self.kept.iter().map(|it| it.end).fold(end, u64::max).min(size);
        let (mut kept, mut at) = (self.kept.into_iter().peekable(), 0);
        for (start, patch) in self.patches.into_iter().filter(|it| it.0 < end).chain([(end, Vec::new())]) {
            while at < start {
                while kept.next_if(|it| it.end <= at).is_some() {}
                let next = kept.peek().map_or(start..start, |it| it.start.clamp(at, start)..it.end.min(start));
                to.zero(next.start - at)?;
                to.keep(from, next.clone())?;
                at = next.end;
            }
            let rest = patch.get((at - start) as usize..).unwrap_or_default();
            to.replace(from, at..at + rest.len() as u64, rest)?;
            at += rest.len() as u64;
        }
        Ok(())
    }
}
