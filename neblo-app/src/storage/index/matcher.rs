//! Decides whether a query finds an entry.

use memchr::memmem::Finder;
use neblo_behaviour::internal::Trigrams;

use super::entry::{Entry, join_symbols, join_words};
use crate::formats::{
    query::{Comparison, MIN_PREFIX, Query},
    spelling::{fold, fold_spellings},
};

/// How much of a word a search term must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// The whole word.
    Words,
    /// Any part of it. A term of one or two letters must still be the whole word: `track 1` does not mean `track 12`.
    Parts,
    /// The same, but such a term may begin a word.
    Typing,
}

/// A query that is ready to run.
#[derive(Debug)]
pub(crate) enum Matcher {
    /// The words contain one of these spellings.
    Words(Vec<Finder<'static>>),
    All(Vec<Matcher>),
    Any(Vec<Matcher>),
    Not(Box<Matcher>),
    Size(Comparison, u64),
    Type(String),
    Tag((String, String)),
    Root(crate::storage::content::Root),
}

impl Matcher {
    /// Prepares a query that has passed its [check](Query::check).
    pub(crate) fn new(query: &Query, strictness: Strictness) -> Self {
        let prepare = |parts: &[Query]| parts.iter().map(|part| Self::new(part, strictness)).collect();
        match query {
            Query::Term(text) => match (strictness, text.chars().count() >= MIN_PREFIX) {
                (Strictness::Words, _) | (Strictness::Parts, false) => Self::of_words(" ", text, " "),
                (Strictness::Typing, false) => Self::of_words(" ", text, ""),
                (_, true) => Self::of_words("", text, ""),
            },
            Query::Phrase(text) => Self::of_words(" ", text, " "),
            Query::Prefix(text) => Self::of_words(" ", text, ""),
            Query::And(parts) => Self::All(prepare(parts)),
            Query::Or(parts) => Self::Any(prepare(parts)),
            // `NOT art` must not hide a party.
            Query::Not(part) => Self::Not(Box::new(Self::new(part, Strictness::Words))),
            Query::Size { op, bytes } => Self::Size(*op, *bytes),
            Query::Type(text) => Self::Type(name_type(&text.to_lowercase()).to_owned()),
            Query::Tag { key, value } => Self::Tag((fold(key), fold(value))),
            Query::Root(root) => Self::Root(*root),
        }
    }

    fn of_words(before: &str, text: &str, after: &str) -> Self {
        let spellings = match text.contains(char::is_alphanumeric) {
            true => fold_spellings(text).iter().map(|spelling| join_words(spelling)).collect(),
            false => vec![join_symbols(text)],
        };
        let spellings = spellings.into_iter().filter(|words| !words.is_empty());
        Self::Words(spellings.map(|words| Finder::new(&format!("{before}{words}{after}")).into_owned()).collect())
    }

    pub(crate) fn matches(&self, entry: &Entry) -> bool {
        match self {
            Self::Words(_) => self.may_match(&[&entry.words]),
            Self::All(parts) => parts.iter().all(|part| part.matches(entry)),
            Self::Any(parts) => parts.iter().any(|part| part.matches(entry)),
            Self::Not(part) => !part.matches(entry),
            Self::Size(op, bytes) => match op {
                Comparison::Less => entry.size < *bytes,
                Comparison::LessOrEqual => entry.size <= *bytes,
                Comparison::Greater => entry.size > *bytes,
                Comparison::GreaterOrEqual => entry.size >= *bytes,
                Comparison::Equal => entry.size == *bytes,
            },
            Self::Type(name) => {
                let halves = entry.media_type.split('/');
                halves.chain([&*entry.media_type, &*entry.extension]).any(|known| known == name)
            }
            Self::Tag(tag) => entry.tags.contains(tag),
            Self::Root(root) => entry.root == *root,
        }
    }

    /// Returns the trigrams that the words of each matching entry have.
    pub(super) fn find_required_trigrams(&self) -> Trigrams {
        let required = match self {
            Self::Words(spellings) => {
                spellings.iter().map(|spelling| Trigrams::of(spelling.needle())).reduce(Trigrams::intersection)
            }
            Self::All(parts) => parts.iter().map(Self::find_required_trigrams).reduce(Trigrams::union),
            Self::Any(parts) => parts.iter().map(Self::find_required_trigrams).reduce(Trigrams::intersection),
            Self::Not(_) | Self::Size(..) | Self::Type(_) | Self::Tag(_) | Self::Root(_) => None,
        };
        required.unwrap_or_default()
    }

    /// Returns false if no entry can match whose words are among these.
    pub(crate) fn may_match(&self, words: &[&str]) -> bool {
        match self {
            Self::Words(spellings) => {
                spellings.iter().any(|spelling| words.iter().any(|words| spelling.find(words.as_bytes()).is_some()))
            }
            Self::All(parts) => parts.iter().all(|part| part.may_match(words)),
            Self::Any(parts) => parts.iter().any(|part| part.may_match(words)),
            Self::Not(_) | Self::Size(..) | Self::Type(_) => true,
            // Only publications have these.
            Self::Tag(_) | Self::Root(_) => false,
        }
    }
}

/// Returns the word of a media type for one that people use.
fn name_type(typed: &str) -> &str {
    match typed {
        "dir" | "folder" | "collection" => "directory",
        // Files with either ending have the same media type.
        "jpg" => "jpeg",
        "tif" => "tiff",
        "htm" => "html",
        "photo" | "picture" => "image",
        "music" => "audio",
        "film" | "movie" => "video",
        other => other,
    }
}
