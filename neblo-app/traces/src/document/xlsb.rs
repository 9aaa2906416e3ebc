//! The records of a binary workbook of Excel (MS-XLSB). No byte moves.

use std::io;

use super::old_office::blank_text;
use crate::bytes::Fields;
use crate::metadata::paths;
use crate::scan::Scan;

pub(crate) fn scrub(mut bytes: Vec<u8>, scan: &mut Scan) -> Vec<u8> {
    // Some parts hold other data. They have no names in records.
    let _ = blank_names(&mut bytes, scan);
    paths::mask_binary(&mut bytes, &mut scan.traces);
    bytes
}

fn blank_names(bytes: &mut [u8], scan: &mut Scan) -> io::Result<()> {
    let mut at = 0;
    while at < bytes.len() {
        let (kind, length) = (read_varint(bytes, &mut at)?, read_varint(bytes, &mut at)?);
        let record = bytes.cut_mut(at, length)?;
        at += length;
        let start = match kind {
            // The author of comments, and the folder of the workbook.
            632 | 2071 => 0,
            // The user who reserved the workbook.
            548 => 4,
            // The user who refreshed a pivot table.
            179 if record.read_le(16, 1)? & 1 == 1 => 21,
            _ => continue,
        };
        let Ok(text) = record.read_le(start, 4).and_then(|count| record.cut_mut(start + 4, 2 * count)) else {
            continue;
        };
        if kind == 2071 {
            paths::mask_binary(text, &mut scan.traces);
        }
        if !text.starts_with(b"t\0c\0=\0") {
            let name = blank_text(text, true);
            scan.traces.add_author(if kind == 2071 { "" } else { &name });
        }
    }
    Ok(())
}

fn read_varint(bytes: &[u8], at: &mut usize) -> io::Result<usize> {
    let mut number = 0;
    for shift in [0, 7, 14, 21] {
        let byte = bytes.read_le(*at, 1)?;
        *at += 1;
        number |= (byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    Ok(number)
}
