//! Reads the text of a settings file, as editors on any system save it.

use std::io::{self, ErrorKind};
use std::path::Path;

use neblo_platform::shell::suggest_taking_back;

use crate::problem::Problem;

/// Reads a settings file. `None` if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>, Problem> {
    match std::fs::read(path) {
        Ok(bytes) => decode(&bytes).map(Some).ok_or_else(|| {
            Problem::usage(format!("config {}: the file is not UTF-8 text", path.display()))
                .hint("save it again from an editor, as UTF-8")
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => {
            let problem = Problem::failed(format!("cannot read config {}: {error}", path.display()));
            Err(problem.hint(advise(path, &error)))
        }
    }
}

/// Says what helps if the system refuses a settings file.
pub(super) fn advise(path: &Path, error: &io::Error) -> String {
    if error.kind() != ErrorKind::PermissionDenied {
        return "check the path, and that its disk can be written and has room".to_owned();
    }
    // The folder of a file from `--config` may be the system's.
    let data_dir = path.parent().filter(|folder| is_data_dir(folder));
    suggest_taking_back("neblo", data_dir.unwrap_or(path))
}

/// Each data directory has a lock. If this user cannot even look for that, the folder itself is in the way.
fn is_data_dir(dir: &Path) -> bool {
    dir.join("lock").try_exists().unwrap_or(true)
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
