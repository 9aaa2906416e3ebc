//! Passes content on in order while it arrives, without storing it.

use std::ops::Range;

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{MAX_CONTENT_LEN, PartError, Root, Sink, empty_root, slice};

/// Passes verified bytes to a reader. A slow reader slows the download, because the next bytes wait for room.
#[derive(Debug)]
pub(crate) struct OrderedTarget {
    root: Root,
    len: u64,
    at: Mutex<u64>,
    end: u64,
    reader: mpsc::Sender<Vec<u8>>,
}

impl OrderedTarget {
    /// Passes `len` bytes to `reader`, one window at a time.
    pub(crate) fn new(root: Root, len: u64, reader: mpsc::Sender<Vec<u8>>) -> Result<Self, PartError> {
        if len > MAX_CONTENT_LEN {
            return Err(PartError::TooLarge { len, max: MAX_CONTENT_LEN });
        }
        if len == 0 && root != empty_root() {
            return Err(PartError::WrongLength { len });
        }
        Ok(Self { root, len, at: Mutex::new(0), end: len, reader })
    }

    /// Passes on only this range. It begins at a group, and ends at one or at the end of the content.
    pub(crate) fn with_range(self, range: Range<u64>) -> Self {
        Self { at: Mutex::new(range.start), end: range.end.min(self.len), ..self }
    }

    fn at(&self) -> u64 {
        *self.at.lock()
    }
}

impl Sink for OrderedTarget {
    fn root(&self) -> Root {
        self.root
    }

    fn len(&self) -> u64 {
        self.len
    }

    fn missing(&self) -> Vec<Range<u64>> {
        let rest = self.at()..self.end;
        std::iter::once(rest).filter(|rest| !rest.is_empty()).collect()
    }

    fn present(&self) -> u64 {
        self.at()
    }

    fn write_slice(&self, range: Range<u64>, slice: &[u8]) -> Result<(), PartError> {
        let bytes = slice::decode(&self.root, self.len, &range, slice)?;
        if range.start != self.at() {
            // Windows arrive in the order of the requests. Unless the publisher refused an earlier one, this is a bug.
            return Err(PartError::OutOfOrder { at: range.start });
        }
        self.reader.blocking_send(bytes).map_err(|_| PartError::ReaderGone)?;
        *self.at.lock() = range.end;
        Ok(())
    }

    fn save(&self) -> Result<(), PartError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::content::{Content, MAX_WINDOW, MemoryContent};

    #[test]
    fn bytes_come_in_order_and_a_reader_that_left_is_noticed() {
        let data: Vec<u8> = (0..100_000u32).map(|i| (i / 3) as u8).collect();
        let content = MemoryContent::new(data.clone());
        let slice = |range| {
            let mut slice = Vec::new();
            content.encode(range, &mut slice).unwrap();
            slice
        };
        let (sender, mut reader) = mpsc::channel(8);
        let target = OrderedTarget::new(content.root(), 100_000, sender).unwrap();
        let later = target.write_slice(32_768..65_536, &slice(32_768..65_536));
        assert!(matches!(later, Err(PartError::OutOfOrder { at: 32_768 })), "{later:?}");
        for range in [0..32_768, 32_768..65_536] {
            target.write_slice(range.clone(), &slice(range)).unwrap();
        }
        assert_eq!(target.missing(), std::slice::from_ref(&(65_536..100_000)));
        let got = [reader.blocking_recv().unwrap(), reader.blocking_recv().unwrap()].concat();
        assert_eq!(got, data[..65_536]);
        drop(reader);
        let gone = target.write_slice(65_536..100_000, &slice(65_536..100_000));
        assert!(matches!(gone, Err(PartError::ReaderGone)), "{gone:?}");
        assert_eq!(target.present(), 65_536);
    }

    #[test]
    fn a_reader_gets_no_byte_that_differs_from_its_hash() {
        let content = MemoryContent::new(vec![7; 40_000]);
        let mut slice = Vec::new();
        content.encode(0..40_000, &mut slice).unwrap();
        let mut changed = slice.clone();
        *changed.last_mut().unwrap() ^= 1;
        let (sender, mut reader) = mpsc::channel(8);
        let target = OrderedTarget::new(content.root(), 40_000, sender).unwrap();
        assert!(target.write_slice(0..40_000, &changed).is_err());
        assert!(reader.is_empty() && target.present() == 0);
        target.write_slice(0..40_000, &slice).unwrap();
        assert_eq!(reader.try_recv().unwrap(), [7; 40_000]);
    }

    #[test]
    fn a_reader_of_a_range_asks_for_nothing_else() {
        for (range, missing) in [(16_384..32_768, 16_384..32_768), (32_768..49_152, 32_768..40_000)] {
            let target = OrderedTarget::new([7; 32], 40_000, mpsc::channel(1).0).unwrap().with_range(range);
            assert_eq!((target.root(), target.len()), ([7; 32], 40_000));
            assert_eq!(target.missing(), [missing]);
            assert_eq!((target.limit_window(), target.wants_attributes()), (MAX_WINDOW, false));
        }
    }
}
