//! Explains mistakes in a settings file. People paste these messages into chats, so none shows the circle's secret.

use std::ops::Range;
use std::path::Path;

use super::Config;
use crate::{formats::pasted::is_stray, problem::Problem};

/// Most letters and digits in a row that a message shows. Half a secret has 13.
const LONGEST_WORD: usize = 12;

pub(super) fn explain_error(text: &str, path: &Path, error: &toml::de::Error) -> Problem {
    let mistake = describe_mistake(text, error.span(), error.message());
    Problem::usage(format!("config {}: {mistake}", path.display())).hint(next_step(text, error))
}

/// Names the place of a mistake, and the setting there. The parser's own text would quote the whole line.
pub(super) fn describe_mistake(text: &str, span: Option<Range<usize>>, message: &str) -> String {
    let message = mask(message.trim_end());
    let Some(before) = span.and_then(|span| text.get(..span.start)) else { return message };
    let line = before.matches('\n').count() + 1;
    let line_before = before.rsplit('\n').next().unwrap_or_default();
    let column = line_before.chars().count() + 1;
    match line_before.split_once('=') {
        Some((key, _)) => format!("line {line}, column {column}, in `{}`: {message}", mask(key.trim())),
        None => format!("line {line}, column {column}: {message}"),
    }
}

/// Hides each word that may be the secret, or a code that contains it.
fn mask(text: &str) -> String {
    let mut masked = String::new();
    for part in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let separator = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
        if part.len() - separator.len() > LONGEST_WORD {
            masked.push_str("***");
            masked.push_str(separator);
        } else {
            masked.push_str(part);
        }
    }
    masked
}

/// Suggests how to fix an error in a config file.
fn next_step(text: &str, error: &toml::de::Error) -> &'static str {
    let there = error.span().and_then(|span| text.get(span)).unwrap_or_default();
    let message = error.message();
    let unknown = message.strip_prefix("unknown field `").and_then(|rest| rest.split('`').next());
    if text.replace("\r\n", "").contains('\r') {
        "its lines end as on an old Mac: save it again with the line ends of Unix or Windows"
    } else if let Some(place) = unknown.and_then(find_place) {
        place
    } else if there.contains(['\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}', '\u{ab}', '\u{bb}']) {
        "use straight quotes there: \""
    } else if there.chars().any(|c| !c.is_ascii() && is_stray(c)) {
        "a character there looks like a space or like nothing: delete it, and type a space"
    } else if message.ends_with("expected a sequence") {
        "put it into brackets: [\"...\"]"
    } else if message.ends_with("expected a string") {
        "put it into quotes: \"...\""
    } else if message.starts_with("invalid type: string") {
        "write it without quotes"
    } else {
        "correct that line, or delete it to use the default"
    }
}

/// Tells where a setting belongs that is in the wrong part of the file.
fn find_place(name: &str) -> Option<&'static str> {
    let all = toml::Value::try_from(Config::default()).ok()?;
    let is_in = |part: &str| all.get(part).is_some_and(|part| part.get(name).is_some());
    match name {
        "meet" => Some("move it below a line `[ipfs]`"),
        _ if is_in("limits") => Some("move it below a line `[limits]`"),
        _ if is_in("paths") => Some("move it below a line `[paths]`"),
        _ if matches!(name, "interface" | "secret") || all.get(name).is_some() => {
            Some("move it to the top, above the first line in brackets")
        }
        _ => None,
    }
}
