//! GIF.

use std::io;

use super::icc;
use crate::bytes::Fields;
use crate::error::{DAMAGED, refuse, require};
use crate::metadata;
use crate::scan::Scan;

const PICTURE: u8 = 0x2c;
const EXTENSION: u8 = 0x21;
const END: u8 = 0x3b;
/// The extensions that time a frame, draw text, repeat an animation or hold a colour profile.
const NEEDED: [&[u8]; 5] = [b"\xf9", b"\x01", b"\xff\x0bNETSCAPE2.0", b"\xff\x0bANIMEXTS1.0", PROFILE];
const PROFILE: &[u8] = b"\xff\x0bICCRGBG1012";

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let mut at = 13 + measure_palette(bytes.read_be(10, 1)?);
    let mut cleaned = bytes.cut(0, at)?.to_vec();
    let mut has_picture = false;
    loop {
        let (header, is_needed) = match bytes.get(at) {
            Some(&PICTURE) => (11 + measure_palette(bytes.read_be(at + 9, 1)?), true),
            Some(&EXTENSION) => (2, NEEDED.iter().any(|it| bytes.has_at(at + 1, it))),
            // Some programs pad between blocks.
            Some(0) => {
                at += 1;
                continue;
            }
            Some(&END) | None => break,
            Some(_) => return Err(refuse(DAMAGED)),
        };
        let block = &bytes[at..skip_data(&bytes, at + header)];
        if is_needed {
            cleaned.extend(block);
            if block.has_at(1, PROFILE) {
                let start = cleaned.len() - block.len();
                scrub_profile(&mut cleaned[start + 1 + PROFILE.len()..]);
            }
        } else {
            metadata::search(block, &mut scan.traces);
        }
        has_picture |= block[0] == PICTURE;
        at += block.len();
    }
    metadata::search(bytes.skip(at), &mut scan.traces);
    require(has_picture, DAMAGED)?;
    cleaned.extend(bytes.get(at));
    Ok(cleaned)
}

fn scrub_profile(chain: &mut [u8]) {
    let (mut pieces, mut at) = (Vec::new(), 0);
    while let Some(&length @ 1..) = chain.get(at) {
        pieces.push(at + 1..chain.len().min(at + 1 + usize::from(length)));
        at += 1 + usize::from(length);
    }
    icc::scrub_pieces(chain, &pieces);
}

fn measure_palette(flags: usize) -> usize {
    if flags & 0x80 == 0 { 0 } else { 6 << (flags & 7) }
}

/// Returns the end of a chain of sub-blocks. Each begins with its length.
fn skip_data(bytes: &[u8], mut at: usize) -> usize {
    while let Some(&length @ 1..) = bytes.get(at) {
        at += 1 + usize::from(length);
    }
    bytes.len().min(at + 1)
}
