//! Names in the streams of Word, Excel and PowerPoint 97 (MS-DOC, MS-XLS, MS-PPT). Tables of offsets point into them, so no byte moves.

use std::io::{self, Write};

use flate2::{Compression, read::ZlibDecoder, write::ZlibEncoder};

use super::opaque;
use crate::bytes::{Fields, decode_text, decode_utf16};
use crate::error::{ENCRYPTED, refuse, require};
use crate::metadata::paths;
use crate::scan::Scan;

/// Overwrites each character with a hyphen, and returns the text.
pub(crate) fn blank_text(bytes: &mut [u8], is_wide: bool) -> String {
    let text = if is_wide { decode_utf16(bytes, false) } else { decode_text(bytes) };
    bytes.iter_mut().enumerate().for_each(|(at, it)| *it = if is_wide && at % 2 == 1 { 0 } else { b'-' });
    text
}

/// Blanks the names in the table of a document. Its header says where they are.
pub(crate) fn blank_word(header: &[u8], table: &mut [u8], scan: &mut Scan) -> io::Result<()> {
    require(header.read_le(10, 2)? & 0x100 == 0, ENCRYPTED)?;
    require(header.read_le(2, 2)? >= 0xc0, "it is in a format from before Word 97")?;
    paths::mask_binary(table, &mut scan.traces);
    // By position in FibRgFcLcb97.
    for index in [4, 27, 28, 29, 31, 32, 35, 36, 51, 71] {
        let (start, length) = (header.read_le(0x9a + 8 * index, 4)?, header.read_le(0x9e + 8 * index, 4)?);
        if length == 0 {
            continue;
        }
        let part = table.cut_mut(start, length)?;
        match index {
            // The initials of each comment.
            4 => part
                .iter_mut()
                .skip(4 * (length / 34 + 1))
                .enumerate()
                .filter(|it| it.0 % 30 < 20)
                .for_each(|it| *it.1 = 0),
            // The dates of making, saving and printing.
            31 => part.zero(20..32),
            // The properties, the authors of comments and of changes, and who saved the file where.
            32 | 36 | 51 | 71 => {
                let (mut at, extra) = if index == 36 { (0, 0) } else { (6, part.read_le(4, 2)?) };
                for position in 0.. {
                    let Ok(text) = part.read_le(at, 2).and_then(|count| part.cut_mut(at + 2, 2 * count)) else { break };
                    at += 2 + text.len() + extra;
                    let text = blank_text(text, true);
                    // Table 71 lists a name and a path in turn. Among the properties, only two name authors.
                    let is_path = index == 71 && position % 2 == 1;
                    let is_other_property = index == 32 && !matches!(position, 6 | 7);
                    if !is_path && !is_other_property {
                        scan.traces.add_author(&text);
                    }
                }
            }
            // The printer, and the path of a backup.
            _ => part.fill(0),
        }
    }
    Ok(())
}

pub(crate) fn blank_excel(stream: &mut [u8], is_excel_97: bool, scan: &mut Scan) -> io::Result<()> {
    const CONTINUE: usize = 0x3c;
    const DRAWINGS: usize = 0xeb;
    let (mut at, mut last_kind, mut drawings) = (0, 0, Vec::new());
    while let (Ok(kind), Ok(length)) = (stream.read_le(at, 2), stream.read_le(at + 2, 2)) {
        let range = at + 4..stream.len().min(at + 4 + length);
        let record = &mut stream[range.clone()];
        at = range.end;
        last_kind = if kind == CONTINUE { last_kind } else { kind };
        match last_kind {
            0x2f => return Err(refuse(ENCRYPTED)),
            DRAWINGS => drawings.push(range),
            // The printer.
            0x4d => record.zero(if kind == CONTINUE { 0..length } else { 2..66 }),
            // The user who saved the workbook. Some programs leave an earlier name in the padding.
            0x5c => {
                let _ = blank_excel_name(record, 0, scan);
                record
                    .iter_mut()
                    .skip(if is_excel_97 { 3 } else { 1 })
                    .filter(|it| **it != 0)
                    .for_each(|it| *it = b' ');
            }
            // The user who wrote a comment, reserved the workbook, or refreshed a pivot table.
            0x1c if is_excel_97 => blank_excel_name(record, 8, scan).unwrap_or_default(),
            0x5b if is_excel_97 => blank_excel_name(record, 4, scan).unwrap_or_default(),
            0xc6 if is_excel_97 => blank_excel_name(record, 18, scan).unwrap_or_default(),
            // Links to other workbooks have control characters for separators, and none after the drive.
            0x1ae | 0x17 | 0x51 => {
                let is_separator = |at: usize| {
                    matches!(record[at], 1..=4) || (at >= 2 && record[at - 2..at] == [1, 1] && record[at] > 4)
                };
                let mut path: Vec<_> =
                    (0..record.len()).map(|at| if is_separator(at) { b'\\' } else { record[at] }).collect();
                paths::mask_binary(&mut path, &mut scan.traces);
                record.iter_mut().zip(path).filter(|it| it.1 == b'-').for_each(|(old, new)| *old = new);
            }
            // Hyperlinks.
            0x1b8 => drop(paths::mask_binary(record, &mut scan.traces)),
            _ => {}
        }
    }
    // A picture is split over many records.
    let mut joined: Vec<_> = drawings.iter().flat_map(|it| &stream[it.clone()]).copied().collect();
    opaque::scrub_in_place(&mut joined, scan)?;
    drawings.into_iter().flatten().zip(joined).for_each(|(at, byte)| stream[at] = byte);
    Ok(())
}

fn blank_excel_name(record: &mut [u8], at: usize, scan: &mut Scan) -> io::Result<()> {
    let (count, is_wide) = (record.read_le(at, 2)?, record.read_le(at + 2, 1)? & 1 == 1);
    scan.traces.add_author(&blank_text(record.cut_mut(at + 3, count << usize::from(is_wide))?, is_wide));
    Ok(())
}

/// Blanks who saved a presentation. The name is there twice.
pub(crate) fn blank_current_user(stream: &mut [u8], scan: &mut Scan) -> io::Result<()> {
    require(stream.read_le(12, 4)? != 0xf3d1_c4df, ENCRYPTED)?;
    let count = stream.read_le(20, 2)?;
    scan.traces.add_author(&blank_text(stream.cut_mut(28, count)?, false));
    stream.zero(32 + count..stream.len());
    if let Ok(name) = stream.cut_mut(32 + count, 2 * count) {
        blank_text(name, true);
    }
    Ok(())
}

pub(crate) fn blank_powerpoint(stream: &mut [u8], scan: &mut Scan) -> io::Result<()> {
    const TAG_DATA: usize = 0x138b;
    const TEXT: usize = 0xfba;
    const OBJECT: usize = 0x1011;
    let (mut at, mut comment_end) = (0, 0);
    while let (Ok(head), Ok(length)) = (stream.read_le(at, 4), stream.read_le(at + 4, 4)) {
        let (kind, instance, has_children) = (head >> 16, head >> 4 & 0xfff, head & 15 == 15);
        at += 8;
        // A comment, or an entry in the list of their authors.
        if matches!(kind, 0x2ee0 | 0x2ee4) {
            comment_end = at + length;
        }
        if has_children || kind == TAG_DATA {
            continue;
        }
        let Ok(record) = stream.cut_mut(at, length) else { break };
        match (kind, instance) {
            (TEXT, 0) if at < comment_end => scan.traces.add_author(&blank_text(record, true)),
            (TEXT, 2) if at < comment_end => drop(blank_text(record, true)),
            (OBJECT, _) => scrub_object(record, instance == 1, scan)?,
            _ => drop(paths::mask_binary(record, &mut scan.traces)),
        }
        at += length;
    }
    Ok(())
}

/// Cleans an object within a presentation.
fn scrub_object(record: &mut [u8], is_packed: bool, scan: &mut Scan) -> io::Result<()> {
    let mut unpacked = record.to_vec();
    if is_packed {
        let mut decoder = ZlibDecoder::new(record.skip(4));
        // PowerPoint leaves out the end of the compressed data.
        unpacked = scan.unpack(io::Read::take(&mut decoder, record.read_le(0, 4)? as u64))?;
    }
    let mut cleaned = scan.scrub_embedded(&unpacked);
    if !scan.is_cleaning {
        return Ok(());
    }
    if is_packed {
        let mut encoder = ZlibEncoder::new((cleaned.len() as u32).to_le_bytes().to_vec(), Compression::best());
        encoder.write_all(&cleaned)?;
        cleaned = encoder.finish()?;
    }
    require(cleaned.len() <= record.len(), "it holds an object that cannot be cleaned")?;
    cleaned.resize(record.len(), 0);
    record.copy_from_slice(&cleaned);
    Ok(())
}
