//! Checks that a source has some content, by one group of it.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rand::{Rng, RngExt};

use super::{Attributes, GROUP, PartError, Root, Sink, slice};

/// A random group of some content. It is verified, and then dropped.
#[derive(Debug)]
pub(crate) struct Sample {
    root: Root,
    len: u64,
    range: Range<u64>,
    has_arrived: AtomicBool,
    attributes: Mutex<Option<Vec<Attributes>>>,
}

impl Sample {
    pub(crate) fn random(root: Root, len: u64, rng: &mut impl Rng) -> Self {
        let start = rng.random_range(0..len.div_ceil(GROUP).max(1)).saturating_mul(GROUP);
        let range = start..start.saturating_add(GROUP).min(len);
        Self { root, len, range, has_arrived: AtomicBool::new(len == 0), attributes: Mutex::default() }
    }

    /// Returns the attributes that came with it.
    pub(crate) fn attributes(&self) -> Vec<Attributes> {
        self.attributes.lock().take().unwrap_or_default()
    }
}

impl Sink for Sample {
    fn root(&self) -> Root {
        self.root
    }

    fn len(&self) -> u64 {
        self.len
    }

    fn missing(&self) -> Vec<Range<u64>> {
        std::iter::once(self.range.clone()).filter(|_| !self.has_arrived.load(Ordering::Relaxed)).collect()
    }

    fn present(&self) -> u64 {
        0
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        slice::decode(&self.root, self.len, &range, slice)?;
        self.has_arrived.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn save(&self) -> Result<(), PartError> {
        Ok(())
    }

    fn wants_attributes(&self) -> bool {
        self.attributes.lock().is_none()
    }

    fn describe(&self, attributes: Vec<Attributes>) {
        *self.attributes.lock() = Some(attributes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::{Content, MemoryContent, empty_root};

    #[test]
    fn a_sample_is_missing_until_its_group_matches_the_root() {
        let content = MemoryContent::new(vec![7; 49_152]);
        let sample = Sample::random(content.root(), 49_152, &mut rand::rng());
        assert_eq!((sample.root(), sample.len(), sample.present()), (content.root(), 49_152, 0));
        let range = sample.missing().remove(0);
        assert_eq!(range.end - range.start, GROUP);
        for (source, is_honest) in [(MemoryContent::new(vec![8; 49_152]), false), (content, true)] {
            let mut slice = Vec::new();
            source.encode(range.clone(), &mut slice).unwrap();
            assert_eq!(sample.write_slice(range.clone(), &slice).is_ok(), is_honest);
            assert_eq!(sample.missing().is_empty(), is_honest);
        }
        assert!(Sample::random(empty_root(), 0, &mut rand::rng()).missing().is_empty());
    }

    #[test]
    fn a_sample_asks_for_attributes_until_it_has_them() {
        let sample = Sample::random([7; 32], 9, &mut rand::rng());
        assert!(sample.wants_attributes());
        sample.describe(vec![Attributes(true, Some(5))]);
        assert!(!sample.wants_attributes());
        assert_eq!(sample.attributes(), [Attributes(true, Some(5))]);
    }
}
