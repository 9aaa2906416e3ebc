//! Archives of tar. Their files are searched, but not cleaned.

use std::io;

use crate::MAX_BYTES;
use crate::bytes::{Fields, Source};
use crate::error::{UNKNOWN, call_damaged};
use crate::kind::{Kind, START};
use crate::scan::Scan;

/// Headers and files begin at its multiples.
const BLOCK: u64 = 512;

pub(crate) fn is_header(bytes: &[u8]) -> bool {
    let Ok(header) = bytes.cut(0, BLOCK as usize) else { return false };
    // The checksum counts its own field as spaces.
    let add = || header[..148].iter().chain(b"        ").chain(&header[156..]).map(|&it| u64::from(it)).sum();
    header.has_at(257, b"ustar") && read_number(&header[148..156]).is_ok_and(|sum| sum == add())
}

pub(crate) fn search(from: &mut dyn Source, scan: &mut Scan) -> io::Result<()> {
    scan.refuse(UNKNOWN);
    let mut at = 0u64;
    // One trace decides about the whole archive.
    while !scan.is_cleaning && scan.traces.is_empty() {
        let header = from.read_at(at, BLOCK)?;
        if !is_header(&header) {
            break;
        }
        let length = read_number(header.cut(124, 12)?)?;
        at += BLOCK;
        if !matches!(Kind::detect(&from.read_at(at, length.min(START))?), Kind::Text | Kind::Unknown) {
            let file = from.read_at(at, length.min(MAX_BYTES))?;
            if !scan.spares(&file) {
                scan.note_dropped(&file);
            }
        }
        at += length.next_multiple_of(BLOCK);
    }
    Ok(())
}

/// Reads octal digits. From 8 GiB on, the number is binary.
fn read_number(field: &[u8]) -> io::Result<u64> {
    if field.has_at(0, &[0x80]) {
        return field.read_u64(6, 6);
    }
    let digits = str::from_utf8(field.cut_c_string(0)).map_err(call_damaged)?;
    u64::from_str_radix(digits.trim(), 8).map_err(call_damaged)
}
