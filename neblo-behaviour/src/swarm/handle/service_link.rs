//! Links to services. A link holds the service's name and key:
//!
//! ```text
//! neblo-service:<64 hex digits>/<name>
//! ```

use neblo_protocol::interface::{Failure, Hit};

#[cfg(test)]
mod fuzz;

const SCHEME: &str = "neblo-service:";
/// Longest name of a service in bytes.
const MAX_NAME: usize = 255;

/// The service that a program opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// The query for the leaders.
    pub(super) query: Vec<u8>,
    /// The service's key. Without one, every service of this name may answer.
    pub(super) key: Option<[u8; 32]>,
}

impl Target {
    /// Reads a link or a name.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        // Never treat a damaged link as a name, because anybody could answer for that name.
        let damaged = Failure::Invalid("the link to the service is damaged: copy it again");
        let Some(rest) = text.strip_prefix(SCHEME) else {
            if has_scheme(text) {
                return Err(damaged);
            }
            return Ok(Self { query: check_name(text)?.into(), key: None });
        };
        let (key, name) = rest.split_once('/').ok_or(damaged.clone())?;
        Ok(Self { query: check_name(name)?.into(), key: Some(parse_key(key).ok_or(damaged)?) })
    }

    /// Whether a hit belongs to this service.
    pub(super) fn matches(&self, hit: &Hit) -> bool {
        match self.key {
            Some(key) => hit.key == key,
            None => hit.payload == self.query,
        }
    }
}

/// Writes the link to a service.
pub(super) fn write_link(key: &[u8; 32], name: &str) -> String {
    let key: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{SCHEME}{key}/{name}")
}

/// Returns the name if a service may have it.
pub(crate) fn check_name(name: &str) -> Result<&str, Failure> {
    if name.is_empty() || name.len() > MAX_NAME || has_scheme(name) || name.chars().any(char::is_control) {
        return Err(Failure::Invalid(
            "the name of a service has 1 to 255 bytes, no control characters, and no link in it",
        ));
    }
    Ok(name)
}

/// Whether a text contains a link, even after a space or a quotation mark that somebody copied with it.
fn has_scheme(text: &str) -> bool {
    text.to_ascii_lowercase().contains(SCHEME)
}

fn parse_key(text: &str) -> Option<[u8; 32]> {
    let mut key = [0; 32];
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    for (at, byte) in key.iter_mut().enumerate() {
        *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
    }
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_reads_back_and_a_damaged_one_is_no_name() {
        let link = write_link(&[0xa7; 32], "phone book/1");
        assert_eq!(Target::parse(&link), Ok(Target { query: b"phone book/1".into(), key: Some([0xa7; 32]) }));
        assert_eq!(Target::parse("phone book/1"), Ok(Target { query: b"phone book/1".into(), key: None }));
        let (spaced, loud) = (format!(" {link}"), link.replacen('n', "N", 1));
        let (zeds, short) = (link.replace("a7a7", "a7zz"), link.replacen('a', "", 1));
        for damaged in [&link[..40], &zeds, &short, &spaced, &loud, SCHEME, "", "a\nb"] {
            assert!(matches!(Target::parse(damaged), Err(Failure::Invalid(_))), "{damaged}");
        }
        assert!(check_name(&"x".repeat(256)).is_err() && check_name(&link).is_err());
    }
}
