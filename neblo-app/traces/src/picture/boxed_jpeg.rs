//! JPEG XL and JPEG 2000. Both keep metadata in boxes beside the picture, whose header has the orientation and the colours.

use std::io;

use brotli_decompressor::Decompressor;

use super::icc;
use crate::bytes::{Fields, is_among};
use crate::error::{DAMAGED, UNKNOWN, refuse, require};
use crate::media::boxes;
use crate::metadata;
use crate::scan::Scan;

const NEEDED: &str = "JXL jP ftyp jxll jxli jxlc jxlp jhgm rreq jp2h jpch jplh jp2c";

pub(crate) fn scrub(mut bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let (mut cleaned, mut has_picture) = (Vec::new(), false);
    for it in boxes::list(&bytes) {
        let body = &mut bytes[it.body.clone()];
        match &it.kind {
            b"jp2c" => blank_comments(body),
            b"jp2h" | b"jplh" => icc::scrub_all(body),
            b"brob" => {
                let unpacked = scan.unpack(Decompressor::new(body.skip(4), 4096)).unwrap_or_default();
                metadata::search(&unpacked, &mut scan.traces);
            }
            // Films and pages of JPEG 2000 have offsets, so no box could be left out.
            b"moov" | b"page" | b"ftbl" => return Err(refuse(UNKNOWN)),
            kind if !is_among(kind, NEEDED) => metadata::search(body, &mut scan.traces),
            _ => {}
        }
        has_picture |= is_among(it.kind, "jxlc jxlp jp2c");
        if is_among(it.kind, NEEDED) {
            cleaned.extend(&bytes[it.start..it.body.end]);
        }
    }
    require(has_picture, DAMAGED)?;
    Ok(cleaned)
}

/// Overwrites the comments before the first tile of JPEG 2000.
fn blank_comments(picture: &mut [u8]) {
    let mut at = 2;
    while let [0xff, marker @ 0x50..0x90, high, low, ..] = *picture.skip(at) {
        let end = at + 2 + usize::from(u16::from_be_bytes([high, low]));
        if marker == 0x64 {
            picture.zero(at + 4..end);
        }
        at = end;
    }
}
