//! WebP.

use std::io;

use img_parts::riff::{RiffChunk, RiffContent};
use img_parts::webp::WebP;

use super::icc;
use crate::bytes::is_among;
use crate::error::{DAMAGED, call_damaged, require};
use crate::metadata::{self, exif};
use crate::scan::Scan;

const NEEDED: &str = "VP8 VP8L VP8X ALPH ANIM ANMF ICCP";
/// Flags in the extended header.
const HAS_EXIF: u8 = 8;
const HAS_XMP: u8 = 4;

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let mut webp = WebP::from_bytes(bytes.into()).map_err(call_damaged)?;
    let mut kept_exif = None;
    for chunk in webp.chunks().iter().filter(|it| !is_among(it.id(), NEEDED)) {
        let Some(data) = chunk.content().data() else { continue };
        metadata::search(data, &mut scan.traces);
        kept_exif = kept_exif.or_else(|| exif::reduce(data, scan.keeps_time_taken()));
    }
    let chunks = webp.chunks_mut();
    chunks.retain(|it| is_among(it.id(), NEEDED));
    require(chunks.iter().any(|it| is_among(it.id(), "VP8 VP8L ANMF")), DAMAGED)?;
    for header in chunks.iter_mut().filter(|it| &it.id() == b"VP8X") {
        let mut data = header.content().data().map(|it| it.to_vec()).unwrap_or_default();
        if let Some(flags) = data.first_mut() {
            *flags = *flags & !(HAS_EXIF | HAS_XMP) | if kept_exif.is_some() { HAS_EXIF } else { 0 };
        }
        *header = RiffChunk::new(header.id(), RiffContent::Data(data.into()));
    }
    for chunk in chunks.iter_mut().filter(|it| &it.id() == b"ICCP") {
        let mut profile = chunk.content().data().map(|it| it.to_vec()).unwrap_or_default();
        icc::scrub(&mut profile);
        *chunk = RiffChunk::new(chunk.id(), RiffContent::Data(profile.into()));
    }
    chunks.extend(kept_exif.map(|it| RiffChunk::new(*b"EXIF", RiffContent::Data(it.into()))));
    Ok(webp.encoder().bytes().into())
}
