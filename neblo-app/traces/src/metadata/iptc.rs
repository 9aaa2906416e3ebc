//! IPTC, and the resources of Photoshop that carry it.

use std::io;

use crate::Traces;
use crate::bytes::Fields;
use crate::error::{DAMAGED, require};
use crate::traces::Field;

pub(crate) fn note(mut bytes: &[u8], traces: &mut Traces) {
    while let [0x1c, record, number, high, low, rest @ ..] = bytes {
        let Some((value, rest)) = rest.split_at_checked(u16::from_be_bytes([*high, *low]).into()) else { return };
        match (record, number) {
            (2, 80 | 118 | 122) => traces.add(Field::Author, value),
            (2, 116) => traces.add(Field::Copyright, value),
            (2, 27 | 90 | 92) => traces.add(Field::Place, value),
            _ => {}
        }
        bytes = rest;
    }
}

pub(crate) struct Resource<'a> {
    pub(crate) id: usize,
    pub(crate) value: &'a [u8],
    /// The resource with its header and padding.
    pub(crate) whole: &'a [u8],
}

pub(crate) fn list_resources(mut bytes: &[u8]) -> impl Iterator<Item = Resource<'_>> {
    std::iter::from_fn(move || {
        let resource = read_resource(bytes).ok()?;
        bytes = bytes.skip(resource.whole.len());
        Some(resource)
    })
}

fn read_resource(bytes: &[u8]) -> io::Result<Resource<'_>> {
    require(bytes.cut(0, 4)?.iter().all(u8::is_ascii_alphanumeric), DAMAGED)?;
    let at = 6 + (1 + bytes.read_be(6, 1)?).next_multiple_of(2);
    let value = bytes.cut(at + 4, bytes.read_be(at, 4)?)?;
    let end = (at + 4 + value.len().next_multiple_of(2)).min(bytes.len());
    Ok(Resource { id: bytes.read_be(4, 2)?, value, whole: &bytes[..end] })
}

pub(crate) fn note_resources(bytes: &[u8], traces: &mut Traces) {
    list_resources(bytes).filter(|it| it.id == 0x404).for_each(|it| note(it.value, traces));
}
