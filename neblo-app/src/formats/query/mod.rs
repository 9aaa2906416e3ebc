//! Searches, as a small typed tree that can be sent to leaders.
//!
//! A leader never parses text from the network. It gets this tree and checks it against the same limits.

mod parse;
mod wire;

use std::fmt;

use crate::formats::{names::is_deceptive, root::Root, spelling::is_symbol};

pub(crate) use parse::{ParseError, parse};
pub(crate) use wire::WireError;

/// Most nodes in a query tree.
pub(crate) const MAX_NODES: usize = 16;
/// Most words, phrases and prefixes in total.
pub(crate) const MAX_TERMS: usize = 8;
/// Longest text in bytes, both as typed and in the tree.
pub(crate) const MAX_TEXT: usize = 512;
/// Fewest characters before a `*`.
pub(crate) const MIN_PREFIX: usize = 3;

/// A condition on search results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Query {
    /// A word in the name or tags.
    Term(String),
    /// Consecutive words.
    Phrase(String),
    /// The start of a word.
    Prefix(String),
    /// All of these conditions; two or more.
    And(Vec<Query>),
    /// Any of these conditions; two or more.
    Or(Vec<Query>),
    /// Excludes this condition.
    Not(Box<Query>),
    /// Size in bytes.
    Size {
        /// Comparison.
        op: Comparison,
        /// The size to compare with.
        bytes: u64,
    },
    /// An extension, a media type or either half of one: `pdf`, `application/pdf`, `video`.
    Type(String),
    /// A tag with exactly this value, ignoring case.
    Tag {
        /// Its key.
        key: String,
        /// Its value.
        value: String,
    },
    /// Content with this root.
    Root(Root),
}

/// Comparison of sizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
    /// `=`
    Equal,
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Comparison::Less => "<",
            Comparison::LessOrEqual => "<=",
            Comparison::Greater => ">",
            Comparison::GreaterOrEqual => ">=",
            Comparison::Equal => "=",
        })
    }
}

/// The reason why a query is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QueryError {
    /// Too many conditions.
    #[error("the query has more than {MAX_NODES} conditions; make it shorter")]
    TooManyNodes,
    /// Too many words.
    #[error("the query has more than {MAX_TERMS} words or phrases; leave some out")]
    TooManyTerms,
    /// Too much text.
    #[error("the query has more than {MAX_TEXT} bytes; make it shorter")]
    TooLong,
    /// It has no letter, digit or symbol to search for.
    #[error("{0:?} has no letter or digit to search for")]
    NoWord(String),
    /// A prefix that is too short.
    #[error("{0:?} is too short: at least {MIN_PREFIX} letters or digits come before the `*`")]
    ShortPrefix(String),
    /// It only excludes, and requires nothing.
    #[error("the query only excludes results; add a word to search for")]
    OnlyNegations,
    /// `NOT NOT`.
    #[error("NOT NOT has no effect; leave both out")]
    DoubleNegation,
    /// AND or OR has only one side.
    #[error("AND and OR need two sides")]
    OneSided,
    /// A control character in the text.
    #[error("the query contains the control character {0:?}")]
    Character(char),
}

impl Query {
    /// Checks all limits. A query that passes can be encoded and searched.
    pub(crate) fn check(&self) -> Result<(), QueryError> {
        let mut tally = Tally::default();
        // Avoids recursion, because the tree may be deeper than the stack allows.
        let mut open = vec![self];
        while let Some(query) = open.pop() {
            tally.add(query)?;
            match query {
                Query::And(parts) | Query::Or(parts) => open.extend(parts),
                Query::Not(part) => open.push(part),
                _ => {}
            }
        }
        if !self.is_positive() {
            return Err(QueryError::OnlyNegations);
        }
        Ok(())
    }

    /// Whether the query requires something, so that it does not match nearly everything.
    fn is_positive(&self) -> bool {
        match self {
            Query::Not(_) => false,
            Query::And(parts) => parts.iter().any(Query::is_positive),
            Query::Or(parts) => parts.iter().all(Query::is_positive),
            _ => true,
        }
    }

    /// The same query, but each word also finds longer ones: `photo` finds `photos`. `None` if all words are too short.
    pub(crate) fn widen(&self) -> Option<Self> {
        let widen_parts = |parts: &[Query]| -> Option<Vec<Query>> {
            let widened: Vec<_> = parts.iter().map(Query::widen).collect();
            if widened.iter().all(Option::is_none) {
                return None;
            }
            Some(parts.iter().zip(widened).map(|(part, wider)| wider.unwrap_or_else(|| part.clone())).collect())
        };
        match self {
            Query::Term(text) if prefix_len(text) >= MIN_PREFIX => Some(Query::Prefix(text.clone())),
            Query::And(parts) => widen_parts(parts).map(Query::And),
            Query::Or(parts) => widen_parts(parts).map(Query::Or),
            _ => None,
        }
    }

    /// Encodes the query for a leader.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, WireError> {
        wire::encode(self)
    }

    /// Decodes and checks an untrusted query.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        wire::decode(bytes)
    }
}

impl std::str::FromStr for Query {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        parse(text)
    }
}

/// Counts the quantities that [`Query::check`] limits.
#[derive(Default)]
struct Tally {
    nodes: usize,
    terms: usize,
    text: usize,
}

impl Tally {
    fn add(&mut self, query: &Query) -> Result<(), QueryError> {
        self.nodes = self.nodes.saturating_add(1);
        if self.nodes > MAX_NODES {
            return Err(QueryError::TooManyNodes);
        }
        match query {
            Query::Term(text) | Query::Phrase(text) => self.add_term(text)?,
            Query::Prefix(text) => {
                self.add_term(text)?;
                if prefix_len(text) < MIN_PREFIX {
                    return Err(QueryError::ShortPrefix(text.clone()));
                }
            }
            Query::And(parts) | Query::Or(parts) if parts.len() < 2 => {
                return Err(QueryError::OneSided);
            }
            Query::Not(part) if matches!(**part, Query::Not(_)) => {
                return Err(QueryError::DoubleNegation);
            }
            Query::Type(text) => self.add_text(text)?,
            Query::Tag { key, value } => {
                self.add_text(key)?;
                self.add_text(value)?;
            }
            Query::And(_) | Query::Or(_) | Query::Not(_) | Query::Size { .. } | Query::Root(_) => {}
        }
        Ok(())
    }

    fn add_term(&mut self, text: &str) -> Result<(), QueryError> {
        self.terms = self.terms.saturating_add(1);
        if self.terms > MAX_TERMS {
            return Err(QueryError::TooManyTerms);
        }
        self.add_text(text)
    }

    fn add_text(&mut self, text: &str) -> Result<(), QueryError> {
        self.text = self.text.saturating_add(text.len());
        if self.text > MAX_TEXT {
            return Err(QueryError::TooLong);
        }
        if let Some(c) = text.chars().find(|c| is_deceptive(*c)) {
            return Err(QueryError::Character(c));
        }
        if !text.contains(|c: char| c.is_alphanumeric() || is_symbol(c)) {
            return Err(QueryError::NoWord(text.to_owned()));
        }
        Ok(())
    }
}

/// Number of letters and digits at the end of the text, which form the word before the `*`.
fn prefix_len(text: &str) -> usize {
    text.chars().rev().take_while(|c| c.is_alphanumeric()).count()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;

    /// An arbitrary tree, valid or not.
    pub(crate) fn any_query() -> impl Strategy<Value = Query> {
        let word = "[a-zé0-9]{1,8}";
        let leaf = prop_oneof![
            word.prop_map(Query::Term),
            "[a-z]{1,5} [a-z]{1,5}".prop_map(Query::Phrase),
            "[a-z]{1,8}".prop_map(Query::Prefix),
            (comparison(), any::<u64>()).prop_map(|(op, bytes)| Query::Size { op, bytes }),
            word.prop_map(Query::Type),
            (word, word).prop_map(|(key, value)| Query::Tag { key, value }),
            any::<[u8; 32]>().prop_map(Query::Root),
        ];
        leaf.prop_recursive(4, 20, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 1..4).prop_map(Query::And),
                prop::collection::vec(inner.clone(), 1..4).prop_map(Query::Or),
                inner.prop_map(|q| Query::Not(Box::new(q))),
            ]
        })
    }

    fn comparison() -> impl Strategy<Value = Comparison> {
        prop::sample::select(vec![
            Comparison::Less,
            Comparison::LessOrEqual,
            Comparison::Greater,
            Comparison::GreaterOrEqual,
            Comparison::Equal,
        ])
    }

    fn term(text: &str) -> Query {
        Query::Term(text.into())
    }

    #[test]
    fn bounds_are_checked() {
        let many = |n| Query::Or((0..n).map(|i| Query::Type(format!("t{i}"))).collect());
        many(MAX_NODES - 1).check().unwrap();
        assert_eq!(many(MAX_NODES).check(), Err(QueryError::TooManyNodes));
        let words = |n| Query::And((0..n).map(|i| term(&format!("w{i}"))).collect());
        words(MAX_TERMS).check().unwrap();
        assert_eq!(words(MAX_TERMS + 1).check(), Err(QueryError::TooManyTerms));
        assert_eq!(term(&"x".repeat(513)).check(), Err(QueryError::TooLong));
        assert!(matches!(term("--").check(), Err(QueryError::NoWord(_))));
        assert!(matches!(Query::Prefix("ab".into()).check(), Err(QueryError::ShortPrefix(_))));
        assert!(matches!(Query::Prefix("long ab".into()).check(), Err(QueryError::ShortPrefix(_))));
        assert_eq!(Query::And(vec![term("a")]).check(), Err(QueryError::OneSided));
        assert_eq!(term("a\0").check(), Err(QueryError::Character('\0')));
    }

    #[test]
    fn a_query_says_what_is_wanted() {
        let not = |q| Query::Not(Box::new(q));
        assert_eq!(not(term("a")).check(), Err(QueryError::OnlyNegations));
        assert_eq!(not(not(term("a"))).check(), Err(QueryError::DoubleNegation));
        assert_eq!(Query::Or(vec![term("a"), not(term("b"))]).check(), Err(QueryError::OnlyNegations));
        Query::And(vec![term("a"), not(term("b"))]).check().unwrap();
    }

    #[test]
    fn a_wider_query_finds_words_that_begin_alike() {
        let query: Query = "photo a \"of me\" NOT draft".parse().unwrap();
        assert_eq!(query.widen(), "photo* a \"of me\" NOT draft".parse().ok());
        for same in ["\"of me\"", "me", "pho*", "size:>1"] {
            assert_eq!(same.parse::<Query>().unwrap().widen(), None, "{same}");
        }
    }

    #[test]
    fn a_tree_deeper_than_the_stack_is_refused_without_recursion() {
        let mut query = term("a");
        for _ in 0..100 {
            query = Query::And(vec![query, term("b")]);
        }
        assert!(query.check().is_err());
    }
}
