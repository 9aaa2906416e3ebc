//! Reads and writes the directories (IFDs) of TIFF, on which Exif and maker notes build.
//!
//! Exif libraries read no maker notes, and stop at faults that many cameras have.

use std::borrow::Cow;
use std::io;

use crate::bytes::Fields;

pub(crate) const SHORT: usize = 3;
pub(crate) const LONG: usize = 4;
/// Real directories have up to a few hundred entries.
const MAX_ENTRIES: usize = 1000;

#[derive(Clone, Copy)]
pub(crate) struct Tiff<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) is_big_endian: bool,
}

#[derive(Clone)]
pub(crate) struct Entry<'a> {
    pub(crate) tag: usize,
    kind: usize,
    /// Empty if it lies outside of the file.
    pub(crate) value: Cow<'a, [u8]>,
    /// Where the value lies, unless it fits into the entry.
    pub(crate) offset: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Ifd<'a> {
    pub(crate) entries: Vec<Entry<'a>>,
    pub(crate) next: usize,
}

impl<'a> Ifd<'a> {
    pub(crate) fn get(&self, tag: usize) -> Option<&Entry<'a>> {
        self.entries.iter().find(|it| it.tag == tag)
    }

    pub(crate) fn get_bytes(&self, tag: usize) -> &[u8] {
        self.get(tag).map_or(&[], |it| &it.value)
    }
}

/// Returns the bytes that one value of a type takes.
fn measure(kind: usize) -> usize {
    match kind {
        3 | 8 => 2,
        4 | 9 | 11 | 13 => 4,
        5 | 10 | 12 | 16..=18 => 8,
        _ => 1,
    }
}

impl<'a> Tiff<'a> {
    pub(crate) fn open(bytes: &'a [u8]) -> Option<Self> {
        let is_big_endian = bytes.starts_with(b"MM");
        (is_big_endian || bytes.starts_with(b"II")).then_some(Self { bytes, is_big_endian })
    }

    pub(crate) fn read_number(&self, at: usize, width: usize) -> io::Result<usize> {
        self.bytes.read_ordered(at, width, self.is_big_endian)
    }

    pub(crate) fn read_first(&self) -> Ifd<'a> {
        self.read_ifd(self.read_number(4, 4).unwrap_or(0))
    }

    /// Reads as many entries as there are.
    pub(crate) fn read_ifd(&self, at: usize) -> Ifd<'a> {
        let count = self.read_number(at, 2).unwrap_or(0).min(MAX_ENTRIES);
        let entries = (0..count).map_while(|index| self.read_entry(at + 2 + 12 * index).ok()).collect();
        Ifd { entries, next: self.read_number(at + 2 + 12 * count, 4).unwrap_or(0) }
    }

    fn read_entry(&self, at: usize) -> io::Result<Entry<'a>> {
        let (tag, kind) = (self.read_number(at, 2)?, self.read_number(at + 2, 2)?);
        let length = self.read_number(at + 4, 4)?.saturating_mul(measure(kind));
        let offset = (length > 4).then_some(self.read_number(at + 8, 4)?);
        let value = self.bytes.cut(offset.unwrap_or(at + 8), length).unwrap_or_default().into();
        Ok(Entry { tag, kind, value, offset })
    }

    /// Returns the values of an entry. A fraction gives two.
    pub(crate) fn list_numbers<'b>(&self, ifd: &'b Ifd, tag: usize) -> impl Iterator<Item = usize> + 'b {
        let (width, is_big_endian) = (ifd.get(tag).map_or(1, |it| measure(it.kind).min(4)), self.is_big_endian);
        ifd.get_bytes(tag).chunks(width).map_while(move |it| it.read_ordered(0, width, is_big_endian).ok())
    }

    pub(crate) fn get_number(&self, ifd: &Ifd, tag: usize) -> Option<usize> {
        self.list_numbers(ifd, tag).next()
    }

    /// Reads the directory to which an entry points.
    pub(crate) fn follow(&self, ifd: &Ifd, tag: usize) -> Ifd<'a> {
        self.get_number(ifd, tag).filter(|&at| at != 0).map(|at| self.read_ifd(at)).unwrap_or_default()
    }
}

/// Writes a new TIFF structure.
pub(crate) struct Writer {
    pub(crate) bytes: Vec<u8>,
    is_big_endian: bool,
}

impl Writer {
    /// Where the header points to the first directory.
    pub(crate) const FIRST: usize = 4;

    pub(crate) fn new(is_big_endian: bool) -> Self {
        Self { bytes: if is_big_endian { b"MM\0*\0\0\0\0" } else { b"II*\0\0\0\0\0" }.to_vec(), is_big_endian }
    }

    fn encode(&self, number: usize, width: usize) -> Vec<u8> {
        let mut bytes = (number as u32).to_le_bytes()[..width].to_vec();
        if self.is_big_endian {
            bytes.reverse();
        }
        bytes
    }

    pub(crate) fn make_entry(&self, tag: usize, kind: usize, numbers: &[usize]) -> Entry<'static> {
        let value = numbers.iter().flat_map(|&it| self.encode(it, measure(kind))).collect();
        Entry { tag, kind, value, offset: None }
    }

    /// Appends bytes at an even offset, and returns that offset.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> usize {
        let at = self.bytes.len().next_multiple_of(2);
        self.bytes.resize(at, 0);
        self.bytes.extend(bytes);
        at
    }

    fn set_pointer(&mut self, at: usize, target: usize) {
        let target = self.encode(target, 4);
        self.bytes[at..at + 4].copy_from_slice(&target);
    }

    /// Appends a directory, and makes `pointer` point to it. Returns where the value of the entry `child` lies, or else the pointer to the
    /// next directory.
    pub(crate) fn append_ifd(&mut self, pointer: usize, mut entries: Vec<Entry>, child: Option<usize>) -> usize {
        entries.extend(child.map(|tag| self.make_entry(tag, LONG, &[0])));
        entries.sort_by_key(|it| it.tag);
        entries.dedup_by_key(|it| it.tag);
        let mut table = self.encode(entries.len(), 2);
        for Entry { tag, kind, value, .. } in &entries {
            table.extend(
                [self.encode(*tag, 2), self.encode(*kind, 2), self.encode(value.len() / measure(*kind), 4)].concat(),
            );
            table.extend(value.iter().chain(&[0; 4]).take(4));
        }
        table.extend([0; 4]);
        let start = self.append(&table);
        self.set_pointer(pointer, start);
        let locate = |index: usize| start + 2 + 12 * index + 8;
        for (index, entry) in entries.iter().enumerate().filter(|(_, it)| it.value.len() > 4) {
            let at = self.append(&entry.value);
            self.set_pointer(locate(index), at);
        }
        entries.iter().position(|it| Some(it.tag) == child).map_or(start + table.len() - 4, locate)
    }
}
