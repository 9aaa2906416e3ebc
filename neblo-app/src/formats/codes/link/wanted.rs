//! Content that a user asks for: a publication, or a file or folder inside a published folder.
//!
//! The path inside a folder stands after the folder's link: `neblo:5f1c.../neblo/1048576-ekn/photos/coast/1.jpg`.

use std::{fmt, iter};

use percent_encoding::percent_decode_str;

use super::{Kind, Link, LinkError, Target, has_root, read, short::Part};
use crate::formats::names::check_name;

/// Most signs between a link and the next word, as in `(**LINK**).`
const MAX_CLOSING_SIGNS: usize = 5;

/// The content that a user wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// All of a publication.
    Whole(Target),
    /// A part of a published folder.
    Inside(Inside),
}

/// A file or folder inside a published folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Inside {
    /// The published folder.
    pub(crate) folder: Link,
    /// The path in it. Parts that a user copied may be percent-encoded.
    pub(crate) path: String,
}

impl Wanted {
    /// Parses a pasted link or root, which a path may follow.
    pub(crate) fn read(text: &str) -> Result<Self, LinkError> {
        if let Some(inside) = Inside::read(text) {
            return Ok(Self::Inside(inside));
        }
        // A path that cannot be read must not stand for its whole folder.
        let is_file =
            |link: &str| matches!(read(link.trim_end_matches('/')), Ok(Target::Link(Link { kind: Kind::File, .. })));
        match (read(text)?, split_path(text).filter(|(link, path)| begins_with_path(path) && !is_file(link))) {
            (target @ Target::Link(Link { kind: Kind::File, .. }), _) | (target, None) => Ok(Self::Whole(target)),
            (_, Some((_, path))) if has_root(path) => Err(LinkError::Several),
            _ => Err(LinkError::NotATarget(text.trim().chars().take(80).collect())),
        }
    }

    pub(crate) fn publication(&self) -> Target {
        match self {
            Self::Whole(target) => target.clone(),
            Self::Inside(inside) => Target::Link(inside.folder.clone()),
        }
    }

    /// Asks for a path inside this folder. `None` if it is no folder.
    pub(crate) fn join(self, path: &str) -> Option<Self> {
        let (folder, above) = match self {
            Self::Whole(Target::Link(folder)) if folder.kind == Kind::Collection => (folder, None),
            Self::Inside(Inside { folder, path }) => (folder, Some(path)),
            Self::Whole(_) => return None,
        };
        let path = above.map_or_else(|| path.to_owned(), |above| format!("{above}/{path}"));
        Some(Self::Inside(Inside { folder, path }))
    }
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(target) => target.fmt(f),
            Self::Inside(inside) => inside.fmt(f),
        }
    }
}

impl Inside {
    /// Splits a folder's link from the path after it. `None` if no path follows.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let (link, path) = split_path(text)?;
        match read(link.trim_end_matches('/')) {
            Ok(Target::Link(folder)) if folder.kind == Kind::Collection && is_path(path) => {
                Some(Self { folder, path: path.to_owned() })
            }
            _ => None,
        }
    }

    /// The paths that the user may mean if the link stands in a sentence: its first word, with ever fewer closing signs.
    pub(crate) fn readings_in_sentence(&self) -> Vec<String> {
        let is_sign = |sign: char| ".,;:!?'*_~`|/)]}…”’»«“".contains(sign);
        let mut paths = Vec::new();
        // A command encodes the pasted text once more. Any further decoding would split a name that has a space.
        for pasted in self.readings().take(2) {
            let word = pasted.split(|sign: char| sign.is_whitespace() || "<>\"".contains(sign)).next();
            for path in iter::successors(word, |word| word.strip_suffix(is_sign)).take(MAX_CLOSING_SIGNS + 1) {
                paths.extend(Self { folder: self.folder.clone(), path: path.to_owned() }.readings());
            }
        }
        paths
    }

    /// Guesses the name at the end of the path. Only the folder's list can confirm it.
    pub(crate) fn guess_name(&self) -> Option<String> {
        let word = self.path.split_whitespace().next()?.trim_end_matches(|sign: char| !sign.is_alphanumeric());
        let name = percent_decode_str(word.rsplit('/').next()?).decode_utf8().ok()?;
        check_name(&name).is_ok().then(|| name.into_owned())
    }

    /// The paths that the user may mean. The first is the path as typed, the others are percent-decoded.
    pub(crate) fn readings(&self) -> impl Iterator<Item = String> + use<> {
        iter::successors(Some(self.path.clone()), |path| {
            let decoded = percent_decode_str(path).decode_utf8().ok()?.into_owned();
            (decoded != *path).then_some(decoded)
        })
    }
}

impl fmt::Display for Inside {
    /// Writes one word for every shell.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.folder.short())?;
        for (nth, part) in self.path.split('/').enumerate() {
            let slash = if nth == 0 { "" } else { "/" };
            write!(f, "{slash}{}", Part(part))?;
        }
        Ok(())
    }
}

/// Splits a text at the place where a folder's link would end.
fn split_path(text: &str) -> Option<(&str, &str)> {
    const LAST: &str = "&dir=1/";
    let (text, lower) = (text.trim(), text.trim().to_ascii_lowercase());
    let start = lower.find("neblo:").unwrap_or_default();
    // Root, network, length and name come first.
    let after_name = lower.get(start..)?.match_indices('/').nth(3).map(|(at, _)| start.saturating_add(at));
    let end = lower.find(LAST).map(|at| at.saturating_add(LAST.len())).or(after_name.map(|at| at.saturating_add(1)))?;
    text.split_at_checked(end).map(|(link, path)| (link, path.trim_matches('/')))
}

/// Whether a path begins here, whatever follows it.
fn begins_with_path(text: &str) -> bool {
    text.split("neblo:").next().and_then(|before| before.split(char::is_whitespace).next()).is_some_and(is_path)
}

/// Whether the text after a folder's link is a path. It may also be a sign or a word that surrounds the link.
fn is_path(text: &str) -> bool {
    let begins = |c: char| c.is_alphanumeric() || "._-+=~#@&%$([{".contains(c);
    text.starts_with(begins) && text.contains(char::is_alphanumeric) && !text.contains("neblo:")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn folder() -> Link {
        Link { network: "neblo".into(), root: [0xa5; 32], len: 600, name: "My photos".into(), kind: Kind::Collection }
    }

    fn inside(path: &str) -> Inside {
        Inside { folder: folder(), path: path.into() }
    }

    #[test]
    fn a_path_follows_each_form_of_a_link() {
        let (short, long) = (folder().short().to_string(), folder().to_string());
        for path in ["1.jpg", "coast/1.jpg", "été (2).jpg", "(1).jpg", ".hidden", "50% off.jpg"] {
            for text in [format!("{short}{path}"), format!("{long}/{path}"), format!(" {short}{path}/\n")] {
                assert_eq!(Wanted::read(&text), Ok(Wanted::Inside(inside(path))), "{text}");
            }
        }
    }

    #[test]
    fn text_around_a_link_is_no_path() {
        let short = folder().short().to_string();
        for text in [
            short.clone(),
            format!("({short})."),
            format!("[{short}]({short})"),
            format!("{short} and more"),
            format!("{short}..."),
            format!("> {}\n> {}", &short[..40], &short[40..]),
        ] {
            assert_eq!(Wanted::read(&text), Ok(Wanted::Whole(Target::Link(folder()))), "{text}");
        }
        let file = Link { kind: Kind::File, ..folder() }.short().to_string();
        assert!(matches!(Wanted::read(&format!("{file}/1.jpg")), Ok(Wanted::Whole(_))));
    }

    #[test]
    fn a_path_that_was_copied_is_decoded() {
        for sentence in
            ["My%20a.txt.", "My%20a.txt is nice", "My%20a.txt), see", "My%20a.txt\">here</a>", "My%20a.txt**!"]
        {
            let readings = Inside::read(&inside(sentence).to_string()).unwrap().readings_in_sentence();
            assert!(readings.contains(&"My a.txt".into()) && !readings.contains(&"My".into()), "{readings:?}");
        }
        let readings: Vec<_> = inside("My%20photo%2525.jpg").readings().collect();
        assert_eq!(readings, ["My%20photo%2525.jpg", "My photo%25.jpg", "My photo%.jpg"]);
    }

    proptest! {
        #[test]
        fn what_was_written_is_read(path in "[a-z0-9é%][^/\\\\\\p{C}\u{2028}\u{2029}]{0,20}(/[a-zü ]{1,9}x)?") {
            let text = inside(&path).to_string();
            prop_assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.%:/".contains(&b)), "{}", text);
            let Ok(Wanted::Inside(read)) = Wanted::read(&text) else { panic!("{text}") };
            prop_assert!(read.readings().any(|reading| reading == path), "{}", text);
        }

        #[test]
        fn reading_never_panics(text in "\\PC*") {
            let _ = Wanted::read(&text);
            let _ = Wanted::read(&format!("{}{text}", folder().short()));
        }
    }
}
