//! Reads numbers, ranges and text from hostile bytes, within bounds.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;

use crate::MAX_BYTES;
use crate::error::{DAMAGED, TOO_LARGE, refuse, require};

/// Room that is reserved before a read. Most photos fit, and a hostile length costs no more.
const RESERVED: u64 = 16 << 20;

/// A file, or a part of one that is in memory.
pub(crate) trait Source: Read + Seek {
    fn measure(&mut self) -> io::Result<u64> {
        self.seek(SeekFrom::End(0))
    }

    /// Reads up to `length` bytes, and fewer at the end of the file.
    fn read_at(&mut self, start: u64, length: u64) -> io::Result<Vec<u8>> {
        require(length <= MAX_BYTES, TOO_LARGE)?;
        self.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::with_capacity(length.min(RESERVED) as usize);
        self.take(length).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn copy_range(&mut self, range: Range<u64>, to: &mut dyn Write) -> io::Result<()> {
        self.seek(SeekFrom::Start(range.start))?;
        let length = range.end.saturating_sub(range.start);
        require(io::copy(&mut self.take(length), to)? == length, DAMAGED)
    }
}

impl<T: Read + Seek> Source for T {}

pub(crate) fn read_bounded(from: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    require(from.take(limit + 1).read_to_end(&mut bytes)? as u64 <= limit, TOO_LARGE)?;
    Ok(bytes)
}

/// Bounds-checked access. What lies outside makes the file count as damaged.
pub(crate) trait Fields {
    fn cut(&self, at: usize, length: usize) -> io::Result<&[u8]>;
    fn cut_mut(&mut self, at: usize, length: usize) -> io::Result<&mut [u8]>;
    /// Returns what follows `at`, which may be nothing.
    fn skip(&self, at: usize) -> &[u8];
    /// Zeroes as much of a range as there is.
    fn zero(&mut self, range: Range<usize>);

    fn has_at(&self, at: usize, expected: &[u8]) -> bool {
        self.skip(at).starts_with(expected)
    }

    fn holds(&self, expected: &[u8]) -> bool {
        memchr::memmem::find(self.skip(0), expected).is_some()
    }

    /// Reads a big-endian number of up to 8 bytes.
    fn read_u64(&self, at: usize, width: usize) -> io::Result<u64> {
        Ok(self.cut(at, width)?.iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte)))
    }

    /// Reads a big-endian number of up to 4 bytes.
    fn read_be(&self, at: usize, width: usize) -> io::Result<usize> {
        Ok(self.read_u64(at, width)? as usize)
    }

    /// Reads a little-endian number of up to 4 bytes.
    fn read_le(&self, at: usize, width: usize) -> io::Result<usize> {
        Ok(self.cut(at, width)?.iter().rfold(0, |sum, &byte| sum << 8 | usize::from(byte)))
    }

    fn read_ordered(&self, at: usize, width: usize, is_big_endian: bool) -> io::Result<usize> {
        if is_big_endian { self.read_be(at, width) } else { self.read_le(at, width) }
    }

    /// Returns the bytes from `at` up to the next zero.
    fn cut_c_string(&self, at: usize) -> &[u8] {
        self.skip(at).split(|&it| it == 0).next().unwrap_or_default()
    }
}

impl Fields for [u8] {
    fn cut(&self, at: usize, length: usize) -> io::Result<&[u8]> {
        self.get(at..at.saturating_add(length)).ok_or_else(|| refuse(DAMAGED))
    }

    fn cut_mut(&mut self, at: usize, length: usize) -> io::Result<&mut [u8]> {
        self.get_mut(at..at.saturating_add(length)).ok_or_else(|| refuse(DAMAGED))
    }

    fn skip(&self, at: usize) -> &[u8] {
        self.get(at..).unwrap_or_default()
    }

    fn zero(&mut self, range: Range<usize>) {
        let end = range.end.min(self.len());
        self[range.start.min(end)..end].fill(0);
    }
}

pub(crate) fn decode_utf16(bytes: &[u8], is_big_endian: bool) -> String {
    let read = if is_big_endian { u16::from_be_bytes } else { u16::from_le_bytes };
    String::from_utf16_lossy(&bytes.as_chunks().0.iter().map(|&it| read(it)).collect::<Vec<_>>())
}

/// Decodes text whose encoding is not stated: UTF-16 with its mark, UTF-8, or else Latin-1.
pub(crate) fn decode_text(bytes: &[u8]) -> String {
    match bytes {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, false),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, true),
        _ => str::from_utf8(bytes).map_or_else(|_| bytes.iter().map(|&it| char::from(it)).collect(), str::to_owned),
    }
}

/// Encodes text in the way that [`decode_text`] found in `original`.
pub(crate) fn encode_like(original: &[u8], text: String) -> Vec<u8> {
    let units = || [0xfeff].into_iter().chain(text.encode_utf16());
    match original {
        [0xff, 0xfe, ..] => units().flat_map(u16::to_le_bytes).collect(),
        [0xfe, 0xff, ..] => units().flat_map(u16::to_be_bytes).collect(),
        _ if str::from_utf8(original).is_ok() => text.into_bytes(),
        _ => text.chars().map(|it| it as u8).collect(),
    }
}

/// Whether a list of words, set apart by spaces, has this one.
pub(crate) fn is_among(word: impl AsRef<[u8]>, list: &str) -> bool {
    list.split_ascii_whitespace().any(|it| it.as_bytes() == word.as_ref().trim_ascii_end())
}
