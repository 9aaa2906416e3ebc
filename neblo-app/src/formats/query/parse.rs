//! Parses the query language.
//!
//! ```text
//! query  = and { "OR" and }
//! and    = not { [ "AND" ] not }
//! not    = [ "NOT" | "-" ] atom
//! atom   = "(" query ")" | "phrase" | word | prefix* | size:>1MB | type:pdf | tag:k=v | root:<64 hex>
//! ```
//!
//! A `*` alone finds everything but empty files.
//!
//! Most users type names as they remember them: `Tom & Jerry`, `AC/DC: Live (1)`. The parser ignores signs without a meaning.

use std::iter::Peekable;

use super::{Comparison, MAX_TERMS, MAX_TEXT, Query, QueryError};
use crate::formats::codes::{Scheme, name_command};
use crate::formats::{
    codes::link::{self, LinkError, parse_root},
    pasted,
    spelling::{is_symbol, is_whole_word},
};

/// Deepest nesting of parentheses.
const MAX_DEPTH: usize = 16;

/// The reason why text is not a query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParseError {
    /// Nothing was typed.
    #[error("the query is empty; give at least one word, such as `neblo search holiday`")]
    Empty,
    /// The text has an error at one place.
    #[error("at character {at} of the query: {what}")]
    At {
        /// Position of the error in characters, from 1.
        at: usize,
        /// The text found and the text expected.
        what: String,
    },
    /// The text has an invitation or a link to a service. Both are secret.
    #[error("{0}; {command}", command = name_command(*.1))]
    Secret(LinkError, Scheme),
    /// The whole query exceeds a limit.
    #[error(transparent)]
    Query(#[from] QueryError),
}

/// Parses a query.
pub(crate) fn parse(text: &str) -> Result<Query, ParseError> {
    if text.trim().is_empty() {
        return Err(ParseError::Empty);
    }
    if text.len() > MAX_TEXT {
        return Err(QueryError::TooLong.into());
    }
    if text.trim() == "*" {
        return Ok(Query::Size { op: Comparison::Greater, bytes: 0 });
    }
    match link::read(text) {
        // All leaders would read it, but it is only for those who got it.
        Err(error @ LinkError::Invitation) => return Err(ParseError::Secret(error, Scheme::Invitation)),
        Err(error @ LinkError::Service) => return Err(ParseError::Secret(error, Scheme::Connect)),
        // The text is a link or root, so the query looks for other publishers of that content.
        Ok(target) if text.split_whitespace().count() == 1 => return Ok(Query::Root(*target.root())),
        _ => {}
    }
    let text = pasted::make_quotes_plain(text);
    let mut tokens = tokenize(&text)?;
    if !tokens.iter().any(|token| matches!(token.kind, TokenKind::And | TokenKind::Or | TokenKind::Not)) {
        // Without operators all words are required, and brackets mean nothing: `holiday (1`.
        tokens.retain(|token| matches!(token.kind, TokenKind::Leaf(_)));
    }
    if tokens.is_empty() {
        return Err(QueryError::NoWord(text).into());
    }
    let end = text.chars().count().saturating_add(1);
    let mut parser = Parser { tokens: tokens.into_iter().peekable(), end };
    let mut query = leave_out_symbols(parser.parse_or(0)?);
    if let Some(token) = parser.tokens.next() {
        return Err(error_at(token.at, "`)` without its `(`"));
    }
    leave_out_short_words(&mut query);
    match query.check() {
        // The leading dash belongs to a name, because a query cannot only exclude.
        Err(QueryError::OnlyNegations) if text.trim_start().starts_with('-') => {
            parse(text.trim_start_matches(|c: char| c == '-' || c.is_whitespace()))
        }
        checked => checked.map(|()| query).map_err(ParseError::Query),
    }
}

/// Drops symbols beside words. The words alone find the names.
fn leave_out_symbols(query: Query) -> Query {
    match query {
        Query::And(mut parts) => {
            if parts.iter().any(has_word) {
                parts.retain(|part| !is_symbols(part));
            }
            join(parts.into_iter().map(leave_out_symbols).collect(), Query::And)
        }
        Query::Or(parts) => Query::Or(parts.into_iter().map(leave_out_symbols).collect()),
        query => query,
    }
}

fn is_symbols(query: &Query) -> bool {
    matches!(query, Query::Term(text) | Query::Phrase(text) if !text.contains(char::is_alphanumeric))
}

fn has_word(query: &Query) -> bool {
    match query {
        Query::Term(_) | Query::Phrase(_) | Query::Prefix(_) => !is_symbols(query),
        Query::And(parts) | Query::Or(parts) => parts.iter().any(has_word),
        _ => false,
    }
}

/// Drops the shortest words of a long name until the limit is met. Long words are more specific.
fn leave_out_short_words(query: &mut Query) {
    let Query::And(parts) = query else { return };
    let len = |query: &Query| match query {
        Query::Term(word) => Some(word.chars().count()),
        _ => None,
    };
    while parts.iter().filter_map(len).count() > MAX_TERMS {
        let words = parts.iter().enumerate().filter_map(|(at, part)| Some((len(part)?, at)));
        let Some((_, shortest)) = words.min() else { return };
        parts.remove(shortest);
    }
}

fn error_at(at: usize, what: impl Into<String>) -> ParseError {
    ParseError::At { at, what: what.into() }
}

struct Token {
    /// Position of its first character, from 1.
    at: usize,
    kind: TokenKind,
}

enum TokenKind {
    Open,
    Close,
    And,
    Or,
    Not,
    Leaf(Query),
}

struct Parser {
    tokens: Peekable<std::vec::IntoIter<Token>>,
    end: usize,
}

impl Parser {
    fn parse_or(&mut self, depth: usize) -> Result<Query, ParseError> {
        let mut parts = vec![self.parse_and(depth)?];
        while self.tokens.next_if(|t| matches!(t.kind, TokenKind::Or)).is_some() {
            parts.push(self.parse_and(depth)?);
        }
        Ok(join(parts, Query::Or))
    }

    fn parse_and(&mut self, depth: usize) -> Result<Query, ParseError> {
        let mut parts = vec![self.parse_not(depth)?];
        while let Some(token) = self.tokens.peek() {
            match token.kind {
                TokenKind::Or | TokenKind::Close => break,
                TokenKind::And => {
                    self.tokens.next();
                }
                _ => {}
            }
            parts.push(self.parse_not(depth)?);
        }
        Ok(join(parts, Query::And))
    }

    fn parse_not(&mut self, depth: usize) -> Result<Query, ParseError> {
        let Some(token) = self.tokens.next() else {
            return Err(error_at(self.end, "the query ends here, but a word or condition was expected"));
        };
        match token.kind {
            TokenKind::Leaf(query) => Ok(query),
            TokenKind::Not => {
                let part = self.parse_not(depth)?;
                if matches!(part, Query::Not(_)) {
                    return Err(error_at(token.at, "NOT NOT has no effect; leave both out"));
                }
                Ok(Query::Not(Box::new(part)))
            }
            TokenKind::Open => self.parse_group(token.at, depth),
            TokenKind::Close => Err(error_at(token.at, "`)`, but a word or condition was expected before it")),
            TokenKind::And | TokenKind::Or => Err(error_at(
                token.at,
                "AND and OR stand between two conditions; to search for the word itself write \"and\" or \"or\" in quotes",
            )),
        }
    }

    fn parse_group(&mut self, start: usize, depth: usize) -> Result<Query, ParseError> {
        let depth = depth.saturating_add(1);
        if depth > MAX_DEPTH {
            return Err(error_at(start, format!("more than {MAX_DEPTH} parentheses inside one another")));
        }
        let query = self.parse_or(depth)?;
        match self.tokens.next() {
            Some(Token { kind: TokenKind::Close, .. }) => Ok(query),
            _ => Err(error_at(start, "this `(` has no `)`")),
        }
    }
}

/// Joins conditions with AND or OR. A single one stays as it is.
fn join(mut parts: Vec<Query>, many: fn(Vec<Query>) -> Query) -> Query {
    match parts.len() {
        1 => parts.remove(0),
        _ => many(parts),
    }
}

fn tokenize(text: &str) -> Result<Vec<Token>, ParseError> {
    let mut tokens = Vec::new();
    let mut chars = text.chars().zip(1usize..).peekable();
    while let Some(&(c, start)) = chars.peek() {
        let kind = match c {
            _ if c.is_whitespace() => {
                chars.next();
                continue;
            }
            '(' => {
                chars.next();
                TokenKind::Open
            }
            ')' => {
                chars.next();
                if tokens.pop_if(|token: &mut Token| matches!(token.kind, TokenKind::Open)).is_some() {
                    continue;
                }
                TokenKind::Close
            }
            '"' => {
                chars.next();
                let phrase = read_quoted(&mut chars, start)?;
                TokenKind::Leaf(parse_text(phrase, start)?)
            }
            '-' => {
                chars.next();
                match chars.peek() {
                    Some((c, _)) if c.is_alphanumeric() || matches!(c, '"' | '(') => TokenKind::Not,
                    // A dash between spaces is common in file names and means nothing.
                    _ => continue,
                }
            }
            _ => match read_word(&mut chars, start)? {
                Some(word) => word,
                None => continue,
            },
        };
        tokens.push(Token { at: start, kind });
    }
    Ok(tokens)
}

type Chars<'a> = Peekable<std::iter::Zip<std::str::Chars<'a>, std::ops::RangeFrom<usize>>>;

/// Reads the text up to the closing quote.
fn read_quoted(chars: &mut Chars<'_>, start: usize) -> Result<String, ParseError> {
    let mut text = String::new();
    for (c, _) in chars.by_ref() {
        if c == '"' {
            return Ok(text);
        }
        text.push(c);
    }
    Err(error_at(start, "this `\"` has no closing `\"`"))
}

/// Reads a word, keyword or condition, whose value may be quoted. `None` if it has nothing to search for, as in `&`.
fn read_word(chars: &mut Chars<'_>, start: usize) -> Result<Option<TokenKind>, ParseError> {
    let mut text = String::new();
    while let Some(&(c, here)) = chars.peek() {
        if c.is_whitespace() || c == '(' || c == ')' {
            break;
        }
        chars.next();
        // Elsewhere in a word, a quote means inches.
        if c == '"' && text.ends_with([':', '=']) {
            text.push_str(&read_quoted(chars, here)?);
            break;
        }
        text.push(c);
    }
    if text.to_lowercase().starts_with("size:") && text.ends_with(|c: char| c.is_ascii_digit()) {
        add_unit(&mut text, chars);
    }
    Ok(match text.as_str() {
        "AND" => Some(TokenKind::And),
        "OR" => Some(TokenKind::Or),
        "NOT" => Some(TokenKind::Not),
        _ if !text.contains(char::is_alphanumeric) => {
            text.contains(is_symbol).then_some(TokenKind::Leaf(Query::Term(text)))
        }
        _ => Some(TokenKind::Leaf(parse_leaf(&text, start)?)),
    })
}

/// Adds the unit to a size if a space is between them, as in `size:>1 MB`.
fn add_unit(size: &mut String, chars: &mut Chars<'_>) {
    let mut ahead = chars.clone();
    while ahead.next_if(|(c, _)| c.is_whitespace()).is_some() {}
    let mut unit = String::new();
    while let Some((c, _)) = ahead.next_if(|(c, _)| c.is_ascii_alphabetic()) {
        unit.push(c);
    }
    let ends = ahead.peek().is_none_or(|(c, _)| c.is_whitespace() || matches!(*c, '(' | ')'));
    // One letter may be a word to search for.
    if ends && unit.len() > 1 && unit_bytes(&unit).is_some() {
        size.push_str(&unit);
        *chars = ahead;
    }
}

/// Names of the conditions.
const FIELDS: [&str; 4] = ["size", "type", "tag", "root"];

/// Whether this is meant as a condition, possibly misspelled, and not as a name such as `Wars: A New Hope`.
fn is_condition(field: &str, value: &str) -> bool {
    let field = field.to_lowercase();
    !value.is_empty() && FIELDS.iter().any(|known| strsim::osa_distance(known, &field) <= 1)
}

fn parse_leaf(text: &str, start: usize) -> Result<Query, ParseError> {
    if let Some((field, value)) = text.split_once(':')
        && is_condition(field, value)
    {
        let value_at = start.saturating_add(field.chars().count()).saturating_add(1);
        return parse_condition(field, value, start, value_at);
    }
    // Accepts patterns from the shell: `*.mp4`.
    if let Some(extension) = text.strip_prefix("*.")
        && extension.chars().all(char::is_alphanumeric)
    {
        return check_at(Query::Type(extension.to_lowercase()), start);
    }
    if let Some(stem) = text.strip_suffix('*') {
        let query = match Query::Prefix(stem.to_owned()) {
            // In such scripts a search finds any part of a name without a `*`. In `holiday.*`, it means any ending.
            query
                if query.check().is_err()
                    && (stem.contains('*') || stem.ends_with(|c: char| is_whole_word(c) || !c.is_alphanumeric())) =>
            {
                Query::Term(stem.to_owned())
            }
            query => query,
        };
        return check_at(query, start);
    }
    parse_text(text.to_owned(), start)
}

fn parse_text(text: String, start: usize) -> Result<Query, ParseError> {
    let query = match text.split_whitespace().nth(1) {
        Some(_) => Query::Phrase(text.split_whitespace().collect::<Vec<_>>().join(" ")),
        None => Query::Term(text.trim().to_owned()),
    };
    check_at(query, start)
}

fn check_at(query: Query, start: usize) -> Result<Query, ParseError> {
    query.check().map_err(|e| error_at(start, e.to_string()))?;
    Ok(query)
}

fn parse_condition(field: &str, value: &str, start: usize, value_at: usize) -> Result<Query, ParseError> {
    let query = match field.to_ascii_lowercase().as_str() {
        "size" => parse_size(value, value_at)?,
        "type" => Query::Type(value.trim_start_matches('.').to_lowercase()),
        "tag" => match value.split_once('=') {
            Some((key, value)) if !key.is_empty() && !value.is_empty() => {
                Query::Tag { key: key.to_lowercase(), value: value.to_lowercase() }
            }
            _ => return Err(error_at(value_at, "expected key=value, such as tag:author=Chaum")),
        },
        "root" => {
            Query::Root(parse_root(value).map_err(|_| error_at(value_at, "expected the 64 hex digits of a root"))?)
        }
        _ => {
            return Err(error_at(
                start,
                format!(
                    "unknown condition `{field}:`; known are size:, type:, tag: and root:, and to search for the text itself put it in quotes"
                ),
            ));
        }
    };
    check_at(query, value_at)
}

fn parse_size(text: &str, start: usize) -> Result<Query, ParseError> {
    let expected = || error_at(start, "expected a comparison and a size, such as size:>1MB");
    let operators = [
        ("<=", Comparison::LessOrEqual),
        (">=", Comparison::GreaterOrEqual),
        ("\u{2264}", Comparison::LessOrEqual),
        ("\u{2265}", Comparison::GreaterOrEqual),
        ("<", Comparison::Less),
        (">", Comparison::Greater),
        ("=", Comparison::Equal),
    ];
    let (op, rest) =
        operators.iter().find_map(|(sign, op)| text.strip_prefix(sign).map(|rest| (*op, rest))).ok_or_else(expected)?;
    let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
    let (number, unit) = rest.split_at_checked(digits).ok_or_else(expected)?;
    if unit.starts_with(',') {
        return Err(error_at(start, "write a size with a point, not a comma, such as size:>1.5GB"));
    }
    let unit_bytes = unit_bytes(unit).ok_or_else(|| {
        error_at(start, format!("unknown unit {unit:?}; known are B, KB, MB, GB, TB, KiB, MiB, GiB and TiB"))
    })?;
    let bytes = scale(number, unit_bytes).ok_or_else(expected)?;
    Ok(Query::Size { op, bytes })
}

fn unit_bytes(unit: &str) -> Option<u64> {
    Some(match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" => 1_000,
        "m" | "mb" => 1_000_000,
        "g" | "gb" => 1_000_000_000,
        "t" | "tb" => 1_000_000_000_000,
        "kib" => 1 << 10,
        "mib" => 1 << 20,
        "gib" => 1 << 30,
        "tib" => 1 << 40,
        _ => return None,
    })
}

/// Multiplies `number`, which may have a decimal point, by `unit`. Returns whole bytes.
fn scale(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if number.is_empty() || number == "." || fraction.len() > 9 {
        return None;
    }
    let parse = |digits: &str| match digits {
        "" => Some(0),
        _ if digits.bytes().all(|b| b.is_ascii_digit()) => digits.parse::<u64>().ok(),
        _ => None,
    };
    let scale = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let part = u128::from(parse(fraction)?).checked_mul(u128::from(unit))?.checked_div(scale)?;
    let bytes = u128::from(parse(whole)?).checked_mul(u128::from(unit))?.checked_add(part)?;
    u64::try_from(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};
    use proptest::prelude::*;

    fn term(text: &str) -> Query {
        Query::Term(text.into())
    }

    fn not(query: Query) -> Query {
        Query::Not(Box::new(query))
    }

    #[test]
    fn words_phrases_prefixes_and_their_combination() {
        let is = |text: &str, query: Query| assert_eq!(parse(text).unwrap(), query, "{text}");
        is("holiday", term("holiday"));
        is("a b", Query::And(vec![term("a"), term("b")]));
        is("a AND b", Query::And(vec![term("a"), term("b")]));
        is("\"a  b\"", Query::Phrase("a b".into()));
        is("\"OR\"", term("OR"));
        is("hol*", Query::Prefix("hol".into()));
        is("a b OR c", Query::Or(vec![Query::And(vec![term("a"), term("b")]), term("c")]));
        is("a (b OR c) NOT d", Query::And(vec![term("a"), Query::Or(vec![term("b"), term("c")]), not(term("d"))]));
        is("a -b", Query::And(vec![term("a"), not(term("b"))]));
        is("a - b", Query::And(vec![term("a"), term("b")]));
        is("a-b.jpg", term("a-b.jpg"));
        is("12:30", term("12:30"));
        is("旅行*", term("旅行"));
        is("千と千*", Query::Prefix("千と千".into()));
        is("*.MP4", Query::Type("mp4".into()));
        is("holiday.*", term("holiday."));
    }

    #[test]
    fn names_are_read_as_they_are_written() {
        let finds = |text: &str, words: &[&str]| {
            let words: Vec<_> = words.iter().copied().map(term).collect();
            assert_eq!(parse(text).unwrap(), join(words, Query::And), "{text}");
        };
        finds("Tom & Jerry", &["Tom", "Jerry"]);
        finds("Simon + Garfunkel – Live!", &["Simon", "Garfunkel", "Live!"]);
        finds("Star Wars: A New Hope", &["Star", "Wars:", "A", "New", "Hope"]);
        finds("AC/DC -- Re:start", &["AC/DC", "Re:start"]);
        finds("holiday (1).txt", &["holiday", "1", ".txt"]);
        finds("holiday :) (1", &["holiday", "1"]);
        finds("main() [final] ...", &["main", "[final]"]);
        finds("M*A*S*H 4077", &["M*A*S*H", "4077"]);
        finds("*NSYNC S*P*Y* F*ck", &["*NSYNC", "S*P*Y", "F*ck"]);
        finds("12\" mix", &["12\"", "mix"]);
        finds("-draft.txt", &["draft.txt"]);
        finds("\u{1f389} party \u{2764}\u{fe0f}", &["party"]);
        finds("\u{1f389}* \u{2764}", &["\u{1f389}*", "\u{2764}"]);
        finds("size: type:", &["size:", "type:"]);
        finds("\u{202a}C:\\photos\u{200b}", &["C:\\photos"]);
        finds(
            "one two three four five six seven eight a nine",
            &["two", "three", "four", "five", "six", "seven", "eight", "nine"],
        );
        assert_eq!(parse("\u{201e}summer holiday\u{201c}").unwrap(), Query::Phrase("summer holiday".into()));
        assert!(matches!(parse("& !"), Err(ParseError::Query(QueryError::NoWord(_)))));
    }

    #[test]
    fn conditions() {
        let is = |text: &str, query: Query| assert_eq!(parse(text).unwrap(), query, "{text}");
        let size = |op, bytes| Query::Size { op, bytes };
        is("size:>1MB", size(Comparison::Greater, 1_000_000));
        is("size:<=1.5GiB", size(Comparison::LessOrEqual, 3 << 29));
        is("size:=7", size(Comparison::Equal, 7));
        is("size:>=2kb", size(Comparison::GreaterOrEqual, 2000));
        is("size:\u{2265}2 KB", size(Comparison::GreaterOrEqual, 2000));
        is("size\u{ff1a}\u{ff1e}2 GB", size(Comparison::Greater, 2_000_000_000));
        is("size:>2 m", Query::And(vec![size(Comparison::Greater, 2), term("m")]));
        is("type:.PDF", Query::Type("pdf".into()));
        is("tag:Author=\"David Chaum\"", Query::Tag { key: "author".into(), value: "david chaum".into() });
        for text in ["root:{}", "neblo:{}", "<neblo:{}?net=a&len=1&name=b>", "{}"] {
            is(&text.replace("{}", &"0f".repeat(32)), Query::Root([0x0f; 32]));
        }
    }

    #[test]
    fn errors_say_where_and_what_was_expected() {
        let says = |text: &str, part: &str| {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        };
        says("  ", "empty");
        says("neblo-join:aeah4", "`neblo join CODE`");
        says("my web site neblo-connect:aeah4", "`neblo connect LINK");
        says("a OR", "character 5");
        says("OR a", "character 1");
        says("(a OR b", "character 1 of the query: this `(` has no `)`");
        says("a OR b ) c", "character 8");
        says("é OR (", "ends here");
        says("\"abc", "no closing");
        says("a size:1MB", "character 8 of the query: expected a comparison");
        says("size:>1XB", "unknown unit \"XB\"");
        says("size:>1.2.3MB", "expected a comparison");
        says("size:>1,5GB", "with a point");
        says("size:>99999999999GB", "expected a comparison");
        says("tag:author", "key=value");
        says("root:12", "64 hex digits");
        says("tpye:pdf", "unknown condition `tpye:`");
        says("ab*", "at least 3");
        says("NOT a", "only excludes results");
        says("NOT NOT a", "NOT NOT has no effect");
        says("a b c d e f g h OR i", "more than 8 words");
        says(&format!("a OR {}", "(".repeat(500)), "parentheses");
    }

    proptest! {
        #[test]
        fn parsing_never_panics_and_what_passes_can_be_sent(text in "[\\PC]{0,80}") {
            if let Ok(query) = parse(&text) {
                query.encode().unwrap();
            }
        }

        #[test]
        fn pieces_of_syntax_never_panic(parts in prop::collection::vec(
            prop::sample::select(vec!["a", "OR", "AND", "NOT", "(", ")", "\"", "-", "*", "size:", ">1", "MB", ":", "=", "tag:k=", "é*"]), 0..20,
        )) {
            if let Ok(query) = parse(&parts.join(" ")) {
                query.encode().unwrap();
            }
            let _ = parse(&parts.concat());
        }
    }

    fn fuzz(run: Run) {
        let samples =
            ["holiday size:>1.5MB", "a (b OR \"c d\") NOT e", "tag:author=me type:.pdf -hol*", "AC/DC: Live (1)"];
        run.fuzz_text("typed query", &samples.map(String::from), |text| {
            let Ok(query) = parse(text) else { return false };
            assert_eq!(Query::decode(&query.encode().unwrap()).unwrap(), query);
            true
        });
    }

    fuzz_tests!(fuzz);
}
