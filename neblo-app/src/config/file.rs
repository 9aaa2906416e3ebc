//! Reads the text of a settings file, as editors on any system save it.

use std::io::ErrorKind;
use std::path::Path;

use crate::problem::{Code, Problem};

/// Reads a settings file. `None` if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>, Problem> {
    match std::fs::read(path) {
        Ok(bytes) => decode(&bytes).map(Some).ok_or_else(|| {
            Problem::usage(format!("config {}: the file is not UTF-8 text", path.display()))
                .hint("save it again from an editor, as UTF-8")
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Problem::new(Code::Failed, format!("cannot read config {}: {error}", path.display()))
            .hint("check the path and that you may read the file")),
    }
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark, which some editors write.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |bytes: &[u8], read: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        rest.is_empty().then(|| String::from_utf16(&pairs.iter().copied().map(read).collect::<Vec<_>>()).ok())?
    };
    match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => String::from_utf8(text.to_vec()).ok(),
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        text => String::from_utf8(text.to_vec()).ok(),
    }
}
