//! Finds secrets in tar archives, which people use for backups.
//!
//! The loop over the headers is ours, because `tar::Archive` reads long names without a limit.

use std::{ops::ControlFlow, path::PathBuf};

use bao_tree::io::sync::ReadAt;
use tar::Header;

use super::{ContentError, secret};

/// Length of a header. The headers and files of an archive begin at its multiples.
const TAR_BLOCK: u64 = 512;
/// Where a header names its format.
const MAGIC_AT: usize = 257;
/// Number of bytes to search at the start of each file.
const SEARCH_LEN: usize = 4096;
/// Most files to search, so that a damaged archive does not take forever.
const MAX_MEMBERS: usize = 10_000;
/// Files between two reports of progress.
const REPORT_EVERY: usize = 256;

/// Describes an archive that holds keys or passwords. `None` for other files. `progress` may stop the search, which is
/// the only error.
pub(super) fn find_secret(
    archive: &impl ReadAt,
    progress: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Option<&'static str>, ContentError> {
    let mut buffer = vec![0; SEARCH_LEN];
    let mut at = 0u64;
    for number in 1..=MAX_MEMBERS {
        if number.is_multiple_of(REPORT_EVERY) && progress(0).is_break() {
            return Err(ContentError::Cancelled);
        }
        let Some(member) = read_member(archive, at, &mut buffer) else { break };
        let is_in_secret_folder = member.path.ancestors().any(|folder| secret::find_known_folder(folder).is_some());
        // A folder of source code may be called `credentials`.
        let is_secret = || !member.is_folder && secret::find_secret(&member.path, member.beginning).is_some();
        if is_in_secret_folder || is_secret() {
            return Ok(Some("an archive with keys or passwords"));
        }
        let Some(padded_len) = member.len.checked_next_multiple_of(TAR_BLOCK) else { break };
        at = at.saturating_add(TAR_BLOCK).saturating_add(padded_len);
    }
    Ok(None)
}

/// A file or folder in an archive.
struct Member<'a> {
    path: PathBuf,
    is_folder: bool,
    len: u64,
    beginning: &'a [u8],
}

/// Reads the file whose header begins at `at`. `None` at the end of the archive, or if no header is there.
fn read_member<'a>(archive: &impl ReadAt, at: u64, buffer: &'a mut [u8]) -> Option<Member<'a>> {
    let read = archive.read_at(at, buffer).ok()?;
    let (header, content) = buffer.get(..read)?.split_at_checked(usize::try_from(TAR_BLOCK).ok()?)?;
    if !header.get(MAGIC_AT..)?.starts_with(b"ustar") {
        return None;
    }
    let header = Header::from_byte_slice(header);
    let len = header.entry_size().ok()?;
    let beginning = usize::try_from(len).ok().and_then(|len| content.get(..len)).unwrap_or(content);
    // GNU's format puts a long path into an entry of its own, before that of the file.
    let path = if header.entry_type().is_gnu_longname() { beginning.into() } else { header.path_bytes() };
    let path = String::from_utf8_lossy(&path);
    let path = path.trim_end_matches('\0');
    let is_folder = header.entry_type().is_dir() || path.ends_with('/');
    Some(Member { path: path.into(), is_folder, len, beginning })
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    /// A tar archive of these files.
    fn pack(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = Header::new_gnu();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, *content).unwrap();
        }
        archive.into_inner().unwrap()
    }

    fn holds_secret(archive: &impl ReadAt) -> bool {
        matches!(find_secret(archive, &mut |_| ControlFlow::Continue(())), Ok(Some(_)))
    }

    #[test]
    fn keys_are_found_behind_large_files() {
        let bytes = vec![7_u8; 100_000];
        let photo = ("home/photo.jpg", &bytes[..]);
        let secrets: [(&str, &[u8]); 3] = [
            ("home/notes", b"-----BEGIN PRIVATE KEY-----\nMII"),
            ("home/.ssh/known_hosts", b"x"),
            ("home/.netrc", b""),
        ];
        for secret in secrets {
            assert!(holds_secret(&pack(&[photo, secret])), "{}", secret.0);
        }
        assert!(!holds_secret(&pack(&[photo, ("home/letter", b"Dear")])));
        let mut folder = pack(&[("source/credentials/", b"")]);
        folder[156] = b'5';
        assert!(!holds_secret(&folder));
        assert!(!holds_secret(&bytes));
    }

    #[test]
    fn a_key_is_found_at_the_end_of_a_long_path() {
        let folders = "a long name/".repeat(20);
        assert!(holds_secret(&pack(&[(&format!("{folders}.netrc"), b"x")])));
        assert!(!holds_secret(&pack(&[(&format!("{folders}letter"), b"x")])));
    }

    #[test]
    fn the_search_of_a_large_archive_can_be_stopped() {
        let archive = pack(&[("letter", &b"Dear"[..]); 1000]);
        let found = find_secret(&archive, &mut |_| ControlFlow::Break(()));
        assert!(matches!(found, Err(ContentError::Cancelled)));
    }

    fn fuzz(run: Run) {
        let sample = pack(&[("home/photo.jpg", &[7; 700][..]), ("home/.netrc", b"x")]);
        run.fuzz("tar archive", &[sample], |bytes| holds_secret(&bytes));
    }

    fuzz_tests!(fuzz);
}
