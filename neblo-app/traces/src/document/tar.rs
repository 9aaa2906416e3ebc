//! Archives of tar. Their files are searched, but not cleaned.
//!
//! The loop over the headers is ours, because `tar::Archive` reads long names without a limit.

use std::io;

use tar::Header;

use crate::MAX_BYTES;
use crate::bytes::{Fields, Source};
use crate::error::{UNKNOWN, call_damaged};
use crate::kind::{Kind, START};
use crate::scan::Scan;

/// Headers and files begin at its multiples.
const BLOCK: u64 = 512;
/// Where a header names its format.
const MAGIC_AT: usize = 257;

/// Reads the header at the start of these bytes, if its checksum is right.
pub(crate) fn read_header(bytes: &[u8]) -> Option<&Header> {
    if !bytes.has_at(MAGIC_AT, b"ustar") {
        return None;
    }
    let header = Header::from_byte_slice(bytes.get(..BLOCK as usize)?);
    let mut summed = header.clone();
    summed.set_cksum();
    if header.cksum().ok()? == summed.cksum().ok()? { Some(header) } else { None }
}

pub(crate) fn search(from: &mut dyn Source, scan: &mut Scan) -> io::Result<()> {
    scan.refuse(UNKNOWN);
    let mut at = 0u64;
    // One trace decides about the whole archive.
    while !scan.is_cleaning && scan.traces.is_empty() {
        let block = from.read_at(at, BLOCK)?;
        let Some(header) = read_header(&block) else { break };
        let length = header.entry_size().map_err(call_damaged)?;
        at += BLOCK;
        if !matches!(Kind::detect(&from.read_at(at, length.min(START))?), Kind::Text | Kind::Unknown) {
            let file = from.read_at(at, length.min(MAX_BYTES))?;
            if !scan.spares(&file) {
                scan.note_dropped(&file);
            }
        }
        at = at.saturating_add(length.div_ceil(BLOCK).saturating_mul(BLOCK));
    }
    Ok(())
}
