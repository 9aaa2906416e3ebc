//! The form of a link for users:
//!
//! ```text
//! neblo:<64 hex digits>/<network>/<bytes>-<check>/<percent-encoded name>[/]
//! ```
//!
//! It needs no quotes, because its characters have no meaning in any shell. It is plain ASCII and ends in a letter, a
//! digit, or the slash of a folder, so surrounding text is never mistaken for a part of it. The check digits show
//! whether the parts after the root are complete.

use std::fmt;

use data_encoding::BASE32_NOPAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{Kind, Link, SCHEME};

/// Characters that need no percent-encoding. `~` must be encoded, because zsh may treat it as a pattern.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// Number of check digits. They have 32,768 possible values.
const CHECK: usize = 3;

/// Displays a link in the form for users.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShortLink<'a>(pub(super) &'a Link);

impl fmt::Display for ShortLink<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Link { network, root, len, name, kind } = self.0;
        write!(f, "{SCHEME}{}/{}/{len}-{}/", hex::encode(root), Part(network), check(self.0))?;
        write!(f, "{}{}", Part(name), if *kind == Kind::Collection { "/" } else { "" })
    }
}

/// A part of a link, percent-encoded so that it ends in a letter or digit.
pub(super) struct Part<'a>(pub(super) &'a str);

impl fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = self.0.char_indices().next_back().map_or(0, |(at, _)| at);
        let (body, last) = self.0.split_at(end);
        write!(f, "{}{}", utf8_percent_encode(body, PLAIN), utf8_percent_encode(last, NON_ALPHANUMERIC))
    }
}

/// Parses the text after the root and its slash. `None` if a part is missing or changed.
pub(super) fn parse(root: [u8; 32], text: &str) -> Option<Link> {
    let mut parts = text.trim_end_matches('/').splitn(3, '/');
    let network = decode(parts.next()?)?;
    let (len, given) = parts.next()?.split_once('-')?;
    let name = decode(parts.next()?)?;
    let len = Some(len).filter(|len| len.bytes().all(|b| b.is_ascii_digit()))?.parse().ok()?;
    let mut link = Link { network, root, len, name, kind: Kind::File };
    // The slash of a folder is easily lost, so the check digits decide. One link in 32,768 has the same digits as a
    // file and as a folder; there the slash decides.
    let kinds = [Kind::File, Kind::Collection];
    let first = usize::from(text.ends_with('/'));
    for kind in [kinds[first], kinds[1 - first]] {
        link.kind = kind;
        if check(&link).eq_ignore_ascii_case(given) {
            return link.check().is_ok().then_some(link);
        }
    }
    None
}

fn decode(text: &str) -> Option<String> {
    percent_decode_str(text).decode_utf8().ok().map(|text| text.into_owned())
}

fn check(link: &Link) -> String {
    let kind = if link.kind == Kind::Collection { "folder" } else { "file" };
    let parts = format!("{}\0{}\0{kind}\0{}", link.network, link.len, link.name);
    let mut check = BASE32_NOPAD.encode(blake3::hash(parts.as_bytes()).as_bytes()).to_ascii_lowercase();
    check.truncate(CHECK);
    check
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn link(name: &str, kind: Kind) -> Link {
        Link { network: "neblo".into(), root: [0x5f; 32], len: 1_048_576, name: name.into(), kind }
    }

    #[test]
    fn the_form_is_stable() {
        let root = "5f".repeat(32);
        for (name, kind, text) in [
            ("holiday.mp4", Kind::File, "1048576-zs7/holiday.mp4"),
            ("photos", Kind::Collection, "1048576-ekn/photos/"),
            ("a b~!.", Kind::File, "1048576-72i/a%20b%7E%21%2E"),
        ] {
            assert_eq!(link(name, kind).short().to_string(), format!("neblo:{root}/neblo/{text}"));
        }
    }

    #[test]
    fn a_part_that_was_changed_or_cut_is_noticed() {
        let text = link("holiday.mp4", Kind::File).short().to_string();
        let (_, rest) = text.split_once('/').unwrap();
        assert_eq!(parse([0x5f; 32], rest), Some(link("holiday.mp4", Kind::File)));
        for damaged in
            [&rest[..rest.len() - 1], &rest.replace("holiday", "Holiday"), &format!("{rest}and"), "neblo", ""]
        {
            assert_eq!(parse([0x5f; 32], damaged), None, "{damaged}");
        }
    }

    #[test]
    fn a_folder_without_its_slash_is_a_folder() {
        let text = link("photos", Kind::Collection).short().to_string();
        let (_, rest) = text.trim_end_matches('/').split_once('/').unwrap();
        assert_eq!(parse([0x5f; 32], rest), Some(link("photos", Kind::Collection)));
    }

    #[test]
    fn the_slash_decides_where_file_and_folder_have_the_same_check_digits() {
        for kind in [Kind::File, Kind::Collection] {
            let link = Link { len: 27_801_704_209, ..link("*", kind) };
            assert_eq!(link.short().to_string().parse::<Link>().unwrap(), link);
        }
    }

    proptest! {
        #[test]
        fn every_link_is_one_plain_word_and_reads_back(name in "[^/\\\\\\p{C}\u{2028}\u{2029}]{1,60}", folder: bool, len in 0..=1_u64 << 40) {
            let kind = if folder { Kind::Collection } else { Kind::File };
            let link = Link { len, ..link(&name, kind) };
            prop_assume!(link.check().is_ok());
            let text = link.short().to_string();
            prop_assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.%:/".contains(&b)), "{}", text);
            prop_assert!(text.ends_with(|c: char| c.is_ascii_alphanumeric() || c == '/'), "{}", text);
            prop_assert_eq!(text.parse::<Link>().unwrap(), link);
        }
    }
}
