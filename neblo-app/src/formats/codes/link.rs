//! `neblo:` links. They name content and no peer, so they stay valid when someone else publishes it.
//!
//! There are two forms. Programs get this one, which every version can read:
//!
//! ```text
//! neblo:<64 hex digits>?net=<network>&len=<bytes>&name=<percent-encoded>[&dir=1]
//! ```
//!
//! Users get a form that needs no quotes, see [`Link::short`]. Links stay on the user's side: nodes exchange only roots.

mod message;
mod pasted;
mod short;
mod wanted;

use std::{fmt, str::FromStr};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

pub(crate) use message::{find_links, guess_wrapped_path};
pub(crate) use pasted::has_root;
pub(crate) use pasted::read;
pub(crate) use short::ShortLink;
pub(crate) use wanted::{Inside, Wanted};

use super::{Scheme, name_command};
use crate::formats::{
    names::{NameError, check_name},
    root::{MAX_CONTENT_LEN, Root},
};
use crate::problem::{NextStep, NodeProblem};

/// Longest text accepted as a link.
pub(crate) const MAX_LINK: usize = 2048;
/// Longest network name in a link.
pub(crate) const MAX_NETWORK: usize = 64;

const SCHEME: &str = Scheme::Content.prefix();
/// Characters to encode: all but those that RFC 3986 calls unreserved.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The kind of content behind a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// One file.
    File,
    /// A folder. Its content is a manifest of files.
    Collection,
}

/// A `neblo:` link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Link {
    /// Name of the network where the content was published.
    pub network: String,
    /// Root of the content's BLAKE3 tree.
    pub root: Root,
    /// Length of the content in bytes; for a collection, of its manifest.
    pub len: u64,
    /// Suggested file or folder name.
    pub name: String,
    /// File or collection.
    pub kind: Kind,
}

/// The reason why a link cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkError {
    /// It does not start with `neblo:`.
    #[error("a link starts with `neblo:`, this starts with {0:?}; copy the whole link")]
    Scheme(String),
    /// It is longer than the limit.
    #[error("the link has {0} characters, a real one has at most {MAX_LINK}")]
    TooLong(usize),
    /// The root is not 64 hex digits.
    #[error("64 hex digits must follow `neblo:`, not {found:?}; {why}")]
    Root {
        /// The text found instead.
        found: String,
        /// The problem with it.
        why: String,
    },
    /// Its check digits do not match the parts after the root.
    #[error("the link is damaged or cut off")]
    Damaged,
    /// A required parameter is missing.
    #[error("the link lacks `{0}=`; copy the whole link, in quotes if you are in a shell")]
    Missing(&'static str),
    /// A parameter appears twice.
    #[error("the link has `{0}=` twice; copy the link again")]
    Twice(&'static str),
    /// A parameter has an invalid value.
    #[error("`{key}={value}` in the link is malformed: {why}; copy the link again")]
    Value {
        /// Name of the parameter.
        key: &'static str,
        /// Its value in the link.
        value: String,
        /// The problem with it.
        why: String,
    },
    /// It is an invitation code.
    #[error("this is an invitation to a network, not a link")]
    Invitation,
    /// It is a link to a service.
    #[error("this is a link to a service, not to a file")]
    Service,
    /// The text has links to different content.
    #[error("there are several links in one text; enter them one by one")]
    Several,
    /// A command-line argument that is neither a link nor a root.
    #[error("{0:?} is neither a `neblo:` link nor a root of 64 hex digits")]
    NotATarget(String),
}

impl From<LinkError> for NodeProblem {
    fn from(error: LinkError) -> Self {
        let next = match error {
            LinkError::Invitation => NextStep::RunCommand { text: name_command(Scheme::Invitation).to_owned() },
            LinkError::Service => NextStep::RunCommand { text: name_command(Scheme::Connect).to_owned() },
            _ => NextStep::CopyWholeLink,
        };
        Self::usage(error.to_string()).next(next)
    }
}

impl Link {
    /// Checks that all parts survive writing and parsing the link.
    pub(crate) fn check(&self) -> Result<(), LinkError> {
        check_network_name(&self.network).map_err(|why| bad_value("net", &self.network, why))?;
        check_name(&self.name).map_err(|e| bad_name(&self.name, &e))?;
        if self.len > MAX_CONTENT_LEN {
            return Err(too_large(&self.len.to_string()));
        }
        Ok(())
    }

    /// The short form for users, which every shell reads as one word.
    pub(crate) fn short(&self) -> ShortLink<'_> {
        ShortLink(self)
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{SCHEME}{}?net={}&len={}&name={}",
            hex::encode(self.root),
            utf8_percent_encode(&self.network, ENCODED),
            self.len,
            utf8_percent_encode(&self.name, ENCODED)
        )?;
        if self.kind == Kind::Collection {
            f.write_str("&dir=1")?;
        }
        Ok(())
    }
}

impl FromStr for Link {
    type Err = LinkError;

    fn from_str(text: &str) -> Result<Self, LinkError> {
        if text.len() > MAX_LINK {
            return Err(LinkError::TooLong(text.len()));
        }
        let rest = text.strip_prefix(SCHEME).ok_or_else(|| LinkError::Scheme(text.chars().take(12).collect()))?;
        if let Some((root, details)) = rest.split_once('/') {
            return short::parse(parse_root(root)?, details).ok_or(LinkError::Damaged);
        }
        let (root, query) = rest.split_once('?').unwrap_or((rest, ""));
        let root = parse_root(root)?;
        let (mut network, mut len, mut name, mut dir) = (None, None, None, None);
        for pair in query.split('&').filter(|p| !p.is_empty()) {
            let (key, text) = pair.split_once('=').unwrap_or((pair, ""));
            match key {
                "net" => set_once(&mut network, "net", parse_network(text)?)?,
                "len" => set_once(&mut len, "len", parse_len(text)?)?,
                "name" => set_once(&mut name, "name", parse_name(text)?)?,
                "dir" => set_once(&mut dir, "dir", parse_dir(text)?)?,
                // Ignores parameters of newer versions.
                _ => {}
            }
        }
        Ok(Link {
            network: network.ok_or(LinkError::Missing("net"))?,
            root,
            len: len.ok_or(LinkError::Missing("len"))?,
            name: name.ok_or(LinkError::Missing("name"))?,
            kind: dir.unwrap_or(Kind::File),
        })
    }
}

/// Converts a link from the form for programs to the form for users.
pub(crate) fn to_short(link: &str) -> String {
    link.parse::<Link>().map_or_else(|_| link.to_owned(), |link| link.short().to_string())
}

/// A user's request for content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// A whole link.
    Link(Link),
    /// Only a root. The leaders know its name and length.
    Root(Root),
}

impl Target {
    /// Root of the requested content.
    pub(crate) fn root(&self) -> &Root {
        match self {
            Target::Link(link) => &link.root,
            Target::Root(root) => root,
        }
    }
}

impl fmt::Display for Target {
    /// Writes the form for programs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Link(link) => link.fmt(f),
            Target::Root(root) => f.write_str(&hex::encode(root)),
        }
    }
}

impl FromStr for Target {
    type Err = LinkError;

    fn from_str(text: &str) -> Result<Self, LinkError> {
        if text.starts_with(SCHEME) {
            return text.parse().map(Target::Link);
        }
        parse_root(text).map(Target::Root).map_err(|e| match e {
            LinkError::Root { ref found, .. } if found.len() >= 32 && found.bytes().all(|b| b.is_ascii_hexdigit()) => e,
            _ => LinkError::NotATarget(text.chars().take(80).collect()),
        })
    }
}

/// Parses a root of 64 hex digits.
pub(crate) fn parse_root(text: &str) -> Result<Root, LinkError> {
    let mut root = [0; 32];
    hex::decode_to_slice(text, &mut root).map_err(|_| {
        let why = match text.char_indices().find(|(_, c)| !c.is_ascii_hexdigit()) {
            Some((at, c)) => format!("{c:?} at position {} is not a hex digit", at.saturating_add(1)),
            None => format!("{} digits", text.len()),
        };
        LinkError::Root { found: text.chars().take(80).collect(), why }
    })?;
    Ok(root)
}

fn parse_network(text: &str) -> Result<String, LinkError> {
    let network = decode_value("net", text)?;
    check_network_name(&network).map_err(|why| bad_value("net", text, why))?;
    Ok(network)
}

fn parse_len(text: &str) -> Result<u64, LinkError> {
    // `u64::from_str` accepts a plus sign, which links never have.
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(bad_value("len", text, "expected a number of bytes"));
    }
    match text.parse() {
        Ok(len) if len <= MAX_CONTENT_LEN => Ok(len),
        _ => Err(too_large(text)),
    }
}

fn parse_name(text: &str) -> Result<String, LinkError> {
    let name = decode_value("name", text)?;
    check_name(&name).map_err(|e| bad_name(text, &e))?;
    Ok(name)
}

fn parse_dir(text: &str) -> Result<Kind, LinkError> {
    match text {
        "1" => Ok(Kind::Collection),
        "0" => Ok(Kind::File),
        _ => Err(bad_value("dir", text, "expected 0 or 1")),
    }
}

fn decode_value(key: &'static str, text: &str) -> Result<String, LinkError> {
    percent_decode_str(text).decode_utf8().map(|s| s.into_owned()).map_err(|_| bad_value(key, text, "not UTF-8"))
}

fn check_network_name(network: &str) -> Result<(), &'static str> {
    if network.is_empty() || network.len() > MAX_NETWORK {
        return Err("a network name has 1 to 64 bytes");
    }
    if network.chars().any(crate::formats::names::is_deceptive) {
        return Err("a network name has no control characters");
    }
    Ok(())
}

fn set_once<T>(slot: &mut Option<T>, key: &'static str, value: T) -> Result<(), LinkError> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(LinkError::Twice(key)),
    }
}

fn bad_value(key: &'static str, text: &str, why: impl Into<String>) -> LinkError {
    LinkError::Value { key, value: text.chars().take(80).collect(), why: why.into() }
}

fn bad_name(text: &str, error: &NameError) -> LinkError {
    bad_value("name", text, error.to_string())
}

fn too_large(text: &str) -> LinkError {
    bad_value("len", text, format!("at most {MAX_CONTENT_LEN} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    fn link() -> Link {
        Link {
            network: "main".into(),
            root: [0xab; 32],
            len: 12,
            name: "a b&c=d?#é.txt".into(),
            kind: Kind::Collection,
        }
    }

    #[test]
    fn text_form_is_stable() {
        let root = "ab".repeat(32);
        assert_eq!(
            link().to_string(),
            format!("neblo:{root}?net=main&len=12&name=a%20b%26c%3Dd%3F%23%C3%A9.txt&dir=1")
        );
    }

    #[test]
    fn each_defect_is_named() {
        let good = link().to_string();
        let root = "ab".repeat(32);
        let says = |text: &str, part: &str| {
            let error = text.parse::<Link>().unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        };
        says("http://x", "starts with `neblo:`");
        says("neblo:abcd?net=a", "4 digits");
        says(&good.replacen("ab", "xb", 1), "'x' at position 1");
        says(&format!("neblo:{root}"), "lacks `net=`");
        says(&good.replace("len=12", "len=1e3"), "number of bytes");
        says(&good.replace("len=12", "len=99999999999999999999"), "at most");
        says(&good.replace("len=12", "len=12&len=13"), "twice");
        says(&good.replace("name=a", "name=a%2F"), "'/'");
        says(&good.replace("name=a", "name=%ff"), "UTF-8");
        says(&good.replace("dir=1", "dir=yes"), "0 or 1");
    }

    #[test]
    fn unknown_parameters_are_left_for_later_versions() {
        let text = format!("{}&via=x", link());
        assert_eq!(text.parse::<Link>().unwrap(), link());
    }

    #[test]
    fn target_is_a_link_or_a_root() {
        let root = "AB".repeat(32);
        assert_eq!(root.parse::<Target>().unwrap(), Target::Root([0xab; 32]));
        assert_eq!(link().to_string().parse::<Target>().unwrap(), Target::Link(link()));
        assert!(matches!("film.mkv".parse::<Target>(), Err(LinkError::NotATarget(_))));
        let short = "ab".repeat(31).parse::<Target>().unwrap_err().to_string();
        assert!(short.contains("62 digits"), "{short}");
    }

    proptest! {
        #[test]
        fn printed_links_read_back(
            root: [u8; 32],
            len in 0..=MAX_CONTENT_LEN,
            name in "[^/\\\\\\p{C}\u{2028}\u{2029}]{1,60}",
            network in "[a-z0-9 &=é-]{1,20}",
            dir: bool,
        ) {
            let link = Link { network, root, len, name, kind: if dir { Kind::Collection } else { Kind::File } };
            prop_assume!(link.check().is_ok());
            prop_assert_eq!(link.to_string().parse::<Link>().unwrap(), link);
        }

        #[test]
        fn parsing_never_panics(text in "\\PC*") {
            let _ = text.parse::<Target>();
            let _ = format!("neblo:{text}").parse::<Target>();
            let _ = format!("neblo:{}?{text}", "00".repeat(32)).parse::<Target>();
        }
    }

    fn fuzz(run: Run) {
        let samples = [link().to_string(), link().short().to_string()];
        run.fuzz_text("link", &samples, |text| {
            let Ok(link) = text.parse::<Link>() else { return false };
            assert_eq!(link.to_string().parse(), Ok(link.clone()));
            // One folder in 32,768 has the check digits of a file of the same name, and is read as one.
            let typed: Link = link.short().to_string().parse().unwrap();
            assert_eq!(Link { kind: link.kind, ..typed }, link);
            true
        });
    }

    fuzz_tests!(fuzz);
}
