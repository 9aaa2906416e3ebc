//! Paths as people type or paste them.

use std::path::{Path, PathBuf};

use neblo_platform::paths::decode_file_address;
use percent_encoding::percent_decode_str;

use crate::problem::NodeProblem;

/// Extracts the path from a `file://` address, which browsers and file managers copy. Leaves other paths alone.
pub(crate) fn extract_path(path: PathBuf) -> PathBuf {
    let text = path.to_str().and_then(|text| text.strip_prefix("file://"));
    // The name of the machine may come before the path.
    let Some((machine, address)) = text.and_then(|text| text.split_at_checked(text.find('/')?)) else { return path };
    decode_file_address(machine, &percent_decode_str(address).collect::<Vec<_>>())
}

/// Reads a path that has passed through no shell. So it removes the quotes that file managers add, and expands `~`.
pub(crate) fn read_typed_path(text: &str, home: Option<&Path>) -> Result<PathBuf, NodeProblem> {
    let text = text.trim_start();
    let unquoted = ['"', '\''].into_iter().find_map(|quote| text.trim_end().strip_prefix(quote)?.strip_suffix(quote));
    let path = extract_path(unquoted.unwrap_or(text).into());
    let path = match (path.strip_prefix("~"), home) {
        (Ok(inside), Some(home)) => home.join(inside),
        _ => path,
    };
    if !path.is_absolute() {
        return Err(NodeProblem::usage(format!("it is unclear where {text:?} lies"))
            .advise("type the whole path, or begin it with ~/ for your home folder"));
    }
    Ok(path.components().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(unix)]
    fn a_typed_path_needs_no_shell() {
        let read = |text| read_typed_path(text, Some(Path::new("/home/me"))).map(PathBuf::into_os_string);
        for text in ["~/My photos", " /home/me/My photos/", "'/home/me/My photos' ", "file:///home/me/My%20photos"] {
            assert_eq!(read(text), Ok("/home/me/My photos".into()), "{text}");
        }
        for text in ["", "My photos", "~ann/photos"] {
            read(text).unwrap_err();
        }
    }

    #[test]
    fn an_address_of_a_file_is_a_path() {
        for (address, path) in [
            ("file:///home/me/My%20film.mp4", "/home/me/My film.mp4"),
            ("file://localhost/tmp/a", "/tmp/a"),
            ("/tmp/100%20", "/tmp/100%20"),
            ("file:", "file:"),
        ] {
            assert_eq!(extract_path(address.into()), Path::new(path), "{address}");
        }
    }
}
