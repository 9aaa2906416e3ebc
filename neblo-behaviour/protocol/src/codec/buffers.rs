//! Buffers for encoding and decoding without copying long byte strings.

use bytes::Bytes;
use cbor4ii::core::dec::{Read, Reference};
use cbor4ii::core::enc::Write;
use cbor4ii::core::types;
use cbor4ii::core::utils::{BufWriter, SliceReader};

use super::put;

/// Initial capacity in bytes. It is enough for most values.
const SHORT: usize = 256;
/// Length in bytes from which byte strings are shared. Tuned by hand: copying shorter ones costs no more than sharing.
const LONG: usize = 4 * 1024;

/// Reads from a slice. If it knows the whole frame, it can share parts of it.
#[allow(missing_debug_implementations)]
pub struct Reader<'a> {
    rest: SliceReader<'a>,
    whole: Option<&'a Bytes>,
}

impl<'a> Reader<'a> {
    pub(super) fn copying(bytes: &'a [u8]) -> Self {
        Self { rest: SliceReader::new(bytes), whole: None }
    }

    pub(super) fn sharing(bytes: &'a Bytes) -> Self {
        Self { rest: SliceReader::new(bytes), whole: Some(bytes) }
    }

    /// Keeps a part of the input. It shares a long part only if that is at least half of the whole, to limit the memory held.
    pub(super) fn keep(&self, part: &'a [u8]) -> Bytes {
        match self.whole {
            Some(whole) if part.len() >= LONG.max(whole.len() / 2) => whole.slice_ref(part),
            _ => Bytes::copy_from_slice(part),
        }
    }

    pub(super) fn is_at_end(&mut self) -> bool {
        self.rest.fill(1).is_ok_and(|rest| rest.as_ref().is_empty())
    }
}

impl<'a> Read<'a> for Reader<'a> {
    type Error = <SliceReader<'a> as Read<'a>>::Error;

    fn fill<'b>(&'b mut self, want: usize) -> Result<Reference<'a, 'b>, Self::Error> {
        self.rest.fill(want)
    }
    fn advance(&mut self, n: usize) {
        self.rest.advance(n);
    }
    fn step_in(&mut self) -> bool {
        self.rest.step_in()
    }
    fn step_out(&mut self) {
        self.rest.step_out();
    }
}

/// Writes to memory, or only counts bytes.
#[allow(missing_debug_implementations)]
pub struct Writer {
    written: BufWriter,
    /// The number of bytes so far, if it only counts.
    counted: Option<usize>,
    /// Whether it may share one long byte string.
    shares: bool,
    /// The shared byte string, and the number of bytes before it.
    long: Option<(usize, Bytes)>,
}

impl Writer {
    pub(super) fn copying() -> Self {
        Self { written: BufWriter::new(Vec::with_capacity(SHORT)), counted: None, shares: false, long: None }
    }

    pub(super) fn counting() -> Self {
        Self { written: BufWriter::new(Vec::new()), counted: Some(0), shares: false, long: None }
    }

    /// Returns the number of counted bytes.
    pub(super) fn count(&self) -> usize {
        self.counted.unwrap_or(0)
    }

    pub(super) fn sharing() -> Self {
        Self { shares: true, ..Self::copying() }
    }

    pub(super) fn put_bytes(&mut self, bytes: &Bytes) {
        if self.shares && self.long.is_none() && bytes.len() >= LONG {
            // Writing fails only without memory, and then everything else fails too.
            let _ = types::Bytes::bounded(bytes.len(), self);
            self.long = Some((self.written.buffer().len(), bytes.clone()));
        } else {
            put(self, types::Bytes(&**bytes));
        }
    }

    /// Returns the bytes of a copying writer.
    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.written.into_inner()
    }

    pub(super) fn into_pieces(self) -> Pieces {
        let mut head = Bytes::from(self.written.into_inner());
        match self.long {
            None => Pieces([head, Bytes::new(), Bytes::new()]),
            Some((before, long)) => {
                let tail = head.split_off(before.min(head.len()));
                Pieces([head, long, tail])
            }
        }
    }
}

impl Write for Writer {
    type Error = <BufWriter as Write>::Error;

    fn push(&mut self, input: &[u8]) -> Result<(), Self::Error> {
        let Some(counted) = &mut self.counted else { return self.written.push(input) };
        *counted = counted.saturating_add(input.len());
        Ok(())
    }
}

/// An encoded value in consecutive pieces. The middle one may be shared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pieces(pub [Bytes; 3]);

impl Pieces {
    pub fn len(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Vec<u8>> for Pieces {
    fn from(bytes: Vec<u8>) -> Self {
        Self([bytes.into(), Bytes::new(), Bytes::new()])
    }
}
