//! BMP. It has no metadata, but may link to a colour profile by its path, or have other bytes after its pixels.

use std::io;

use super::icc;
use crate::bytes::Fields;
use crate::error::{UNKNOWN, refuse, require};
use crate::scan::Scan;

pub(crate) fn scrub(mut bytes: Vec<u8>, _: &mut Scan) -> io::Result<Vec<u8>> {
    let (start, header) = (bytes.read_le(10, 4)?, bytes.read_le(14, 4)?);
    if header < 40 {
        return Ok(bytes);
    }
    let read_size = |at| bytes.read_le(at, 4).map(|it| (it as i32).unsigned_abs() as usize);
    let pixels = match bytes.read_le(30, 4)? {
        0 | 3 | 6 => {
            (read_size(18)?.saturating_mul(bytes.read_le(28, 2)?).div_ceil(32) * 4).saturating_mul(read_size(22)?)
        }
        1 | 2 => Some(bytes.read_le(34, 4)?).filter(|&it| it > 0).unwrap_or(bytes.len()),
        // The others wrap a JPEG or PNG.
        _ => return Err(refuse(UNKNOWN)),
    };
    let mut end = start.max(14 + header).saturating_add(pixels);
    if header == 124 {
        require(!bytes.has_at(70, b"KNIL"), "it links to a colour profile on your disk")?;
        let profile = 14 + bytes.read_le(126, 4)?;
        end = end.max(profile + bytes.read_le(130, 4)?);
        icc::scrub(bytes.get_mut(profile..).unwrap_or_default());
    }
    if start > 0 && end < bytes.len() {
        bytes.truncate(end);
        bytes[2..6].copy_from_slice(&(end as u32).to_le_bytes());
    }
    Ok(bytes)
}
