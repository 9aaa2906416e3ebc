//! The kinds of metadata that many formats share.

pub(crate) mod exif;
pub(crate) mod ifd;
pub(crate) mod iptc;
pub(crate) mod makers;
pub(crate) mod paths;
pub(crate) mod properties;

use memchr::memmem;

use crate::Traces;

/// Blocks of one kind that are read from one piece of a file. Cameras write two or three.
const MAX_BLOCKS: usize = 16;

/// Notes the traces of Exif, IPTC and XMP among other bytes. Makers put them into containers of their own.
pub(crate) fn search(bytes: &[u8], traces: &mut Traces) {
    let find = |mark: &'static [u8]| memmem::find_iter(bytes, mark).take(MAX_BLOCKS).map(|at| &bytes[at..]);
    find(b"II*\0").chain(find(b"MM\0*")).for_each(|it| exif::note(it, traces));
    find(b"\x1c\x02\0\0\x02").chain(find(b"\x1c\x02\x50\0")).for_each(|it| iptc::note(it, traces));
    find(b"8BIM\x04\x04").for_each(|it| iptc::note_resources(it, traces));
    properties::locate_xmp(bytes).into_iter().for_each(|it| properties::note(&bytes[it], traces));
}
