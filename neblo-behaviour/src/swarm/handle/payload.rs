//! The payloads of the rows that programs announce:
//!
//! ```text
//! a listener     <name>
//! a publication  "offer" 0x00 <name> 0x00 <description>
//! ```
//!
//! A name has no control character, so neither can pass for the other.

use neblo_protocol::interface::{Failure, MAX_PUBLICATION};

/// Begins the payload of a publication.
const MARK: &[u8] = b"offer\0";
/// Longest name in bytes.
const MAX_NAME: usize = 255;
/// Longest description of a publication, in bytes. With the longest name, it fits into a row.
pub const MAX_DESCRIPTION: usize = 7_900;

const _: () = assert!(MARK.len() + MAX_NAME + 1 + MAX_DESCRIPTION <= MAX_PUBLICATION);

/// Returns the name if a listener may have it.
pub(crate) fn check_name(name: &str) -> Result<&str, Failure> {
    if name.is_empty() || name.len() > MAX_NAME || name.chars().any(char::is_control) {
        return Err(Failure::Invalid("a name has 1 to 255 bytes, and no control characters"));
    }
    Ok(name)
}

fn check_description(description: &str) -> Result<&str, Failure> {
    if description.len() > MAX_DESCRIPTION || description.chars().any(char::is_control) {
        return Err(Failure::Invalid("a description has at most 7,900 bytes, and no control characters"));
    }
    Ok(description)
}

/// The publications of one program. Their payloads begin with the same bytes.
#[derive(Clone, Debug)]
pub(crate) struct Namespace {
    prefix: Vec<u8>,
}

impl Namespace {
    pub(crate) fn new(name: &str) -> Result<Self, Failure> {
        Ok(Self { prefix: [MARK, check_name(name)?.as_bytes(), b"\0"].concat() })
    }

    /// Returns the query for which a leader lists these publications. It has no word of a search.
    pub(crate) fn to_query(&self) -> Vec<u8> {
        self.prefix.clone()
    }

    pub(crate) fn write_payload(&self, description: &str) -> Result<Vec<u8>, Failure> {
        Ok([&self.prefix, check_description(description)?.as_bytes()].concat())
    }

    /// Returns `None` for the row of another program, and for one that no honest publisher writes.
    pub(crate) fn read_description<'a>(&self, payload: &'a [u8]) -> Option<&'a str> {
        let description = str::from_utf8(payload.strip_prefix(self.prefix.as_slice())?).ok()?;
        check_description(description).ok()
    }
}

/// Returns the query that finds a payload at a leader. It is the whole payload, but without a publication's description.
pub(super) fn find_query(payload: &[u8]) -> &[u8] {
    let name_len = payload.strip_prefix(MARK).and_then(|rest| rest.iter().position(|byte| *byte == 0));
    name_len.and_then(|name_len| payload.get(..=MARK.len() + name_len)).unwrap_or(payload)
}

/// Returns the description of any program's publication.
pub(crate) fn find_description(payload: &[u8]) -> Option<&str> {
    let description = payload.get(find_query(payload).len()..)?;
    if description.is_empty() { None } else { str::from_utf8(description).ok() }
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    #[test]
    fn a_description_reads_back_only_for_its_own_name() {
        let files = Namespace::new("files").unwrap();
        let payload = files.write_payload("Ölberg.jpg").unwrap();
        assert_eq!(files.read_description(&payload), Some("Ölberg.jpg"));
        assert_eq!(find_query(&payload), files.to_query());
        assert_eq!(find_query(b"files"), b"files");
        for other in ["file", "files2", "offer"] {
            assert_eq!(Namespace::new(other).unwrap().read_description(&payload), None);
        }
        for name in ["", "a\0b", "a\nb", &"x".repeat(256)] {
            assert!(Namespace::new(name).is_err(), "{name}");
        }
    }

    fn fuzz(run: Run) {
        let files = Namespace::new("files").unwrap();
        run.fuzz("payload of a publication", &[files.write_payload("Ölberg.jpg").unwrap()], |payload| {
            assert!(payload.starts_with(find_query(payload)));
            let Some(description) = files.read_description(payload) else { return false };
            assert_eq!(files.write_payload(description).unwrap(), payload);
            true
        });
    }

    fuzz_tests!(fuzz);
}
