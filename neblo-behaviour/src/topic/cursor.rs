//! A reader's place in a topic.

use std::fmt;
use std::str::FromStr;

use crate::swarm::posts::PostId;

/// Says which events of a topic a reader has had. To save it, use `to_string` and `parse`. The default is the topic's start.
///
/// It belongs to one topic, and to one node's storage, for 512 starts of that node. Anywhere else it means the start, so no post is skipped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// A hash of the topic's name.
    pub(super) topic: u64,
    /// The run of the node whose positions these are.
    pub(super) run: u64,
    /// The reader has had all up to this position.
    pub(super) done: u64,
    /// It is reading the posts up to this one, in the order of their appearance.
    pub(super) until: u64,
    /// The order and the id of the last of those.
    pub(super) last: (u64, [u8; 16]),
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, run, done, until, last: (order, id) } = *self;
        write!(f, "{topic:x}-{run:x}-{done:x}-{until:x}-{order:x}-{}", PostId(id))
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        let mut parts = text.trim().splitn(6, '-');
        let mut next = || parts.next().and_then(|part| u64::from_str_radix(part, 16).ok()).ok_or(InvalidCursor);
        let (topic, run, done, until, order) = (next()?, next()?, next()?, next()?, next()?);
        let id = parts.next().filter(|id| id.len() == 32).and_then(|id| u128::from_str_radix(id, 16).ok());
        Ok(Self { topic, run, done, until, last: (order, id.ok_or(InvalidCursor)?.to_be_bytes()) })
    }
}

/// A text is no [`Cursor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is no cursor of a topic")]
#[non_exhaustive]
pub struct InvalidCursor;

impl InvalidCursor {
    /// Returns whether trying again can help. It never does, because the text stays the same.
    pub fn is_retryable(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    fn fuzz(run: Run) {
        run.fuzz_text("cursor", &[Cursor { run: u64::MAX, ..Cursor::default() }.to_string()], |text| {
            let Ok(cursor) = text.parse::<Cursor>() else { return false };
            assert_eq!(cursor.to_string().parse(), Ok(cursor));
            true
        });
    }

    fuzz_tests!(fuzz);
}
