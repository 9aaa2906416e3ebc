//! Plain text, which needs no cleaning.

use std::io;

use crate::bytes::{Source, decode_utf16};
use crate::error::{UNKNOWN, require};

/// Whether the start of a file is text, in UTF-16 with its mark or in any encoding that builds on ASCII.
pub(crate) fn is_text(start: &[u8]) -> bool {
    continues_text(start, start)
}

fn continues_text(start: &[u8], piece: &[u8]) -> bool {
    // Logs hold bells, backspaces and escapes, and old files end with 0x1a.
    let is_plain = |bytes: &[u8]| !bytes.iter().any(|it| matches!(it, 0..=6 | 0x10..=0x19));
    match start {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => is_plain(decode_utf16(piece, start[0] == 0xfe).as_bytes()),
        _ => is_plain(piece),
    }
}

/// Checks that a file is text to its end. Some formats only begin with text.
pub(crate) fn check(from: &mut dyn Source) -> io::Result<()> {
    const PIECE: u64 = 1 << 20;
    let start = from.read_at(0, 2)?;
    for at in (0..from.measure()?).step_by(PIECE as usize) {
        let piece = from.read_at(at, PIECE)?;
        require(continues_text(&start, &piece), UNKNOWN)?;
    }
    Ok(())
}
