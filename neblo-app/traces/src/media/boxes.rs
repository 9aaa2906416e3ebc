//! The boxes that MP4, MOV, HEIF and JPEG XL consist of.

use std::io;
use std::ops::Range;

use crate::bytes::Fields;
use crate::error::{DAMAGED, refuse, require};

/// The most boxes side by side. A fragmented film of a day has fewer.
pub(crate) const MAX_BOXES: usize = 500_000;

pub(crate) struct Header {
    pub(crate) kind: [u8; 4],
    pub(crate) length: u64,
    /// The size with the header. It is cut to the room that there is.
    pub(crate) size: u64,
}

pub(crate) fn read_header(bytes: &[u8], room: u64) -> io::Result<Header> {
    let kind = (bytes.read_be(4, 4)? as u32).to_be_bytes();
    let (length, size) = match bytes.read_u64(0, 4)? {
        0 => (8, room),
        1 => (16, bytes.read_u64(8, 8)?),
        size => (8, size),
    };
    require(size.min(room) >= length, DAMAGED)?;
    Ok(Header { kind, length, size: size.min(room) })
}

/// Where a box lies among its siblings.
pub(crate) struct Child {
    pub(crate) kind: [u8; 4],
    pub(crate) start: usize,
    pub(crate) body: Range<usize>,
}

impl Child {
    /// Turns the box into free space. No byte moves, so all offsets in the file stay right.
    pub(crate) fn blank(&self, parent: &mut [u8]) {
        parent[self.start + 4..self.start + 8].copy_from_slice(b"free");
        parent.zero(self.body.clone());
    }
}

/// Lists boxes up to the first that is broken.
pub(crate) fn list(bytes: &[u8]) -> Vec<Child> {
    let mut start = 0;
    let next = || {
        let Header { kind, length, size } = read_header(&bytes[start..], (bytes.len() - start) as u64).ok()?;
        let child = Child { kind, start, body: start + length as usize..start + size as usize };
        start = child.body.end;
        Some(child)
    };
    std::iter::from_fn(next).take(MAX_BOXES).collect()
}

/// Lists boxes, and zeroes what follows the last.
pub(crate) fn list_tidily(bytes: &mut [u8]) -> Vec<Child> {
    let children = list(bytes);
    bytes.zero(children.last().map_or(0, |it| it.body.end)..bytes.len());
    children
}

/// Locates the body of the box at a path such as `mdia/hdlr`.
pub(crate) fn locate(bytes: &[u8], path: &str) -> io::Result<Range<usize>> {
    path.split('/').try_fold(0..bytes.len(), |outer, kind| {
        let child = list(&bytes[outer.clone()]).into_iter().find(|it| it.kind == kind.as_bytes());
        child.map(|it| outer.start + it.body.start..outer.start + it.body.end).ok_or_else(|| refuse(DAMAGED))
    })
}

pub(crate) fn find<'a>(bytes: &'a [u8], path: &str) -> io::Result<&'a [u8]> {
    Ok(&bytes[locate(bytes, path)?])
}
