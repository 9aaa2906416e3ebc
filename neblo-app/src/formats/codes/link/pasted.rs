//! Parses links and roots as users paste them, with changes made by mail, chats, web pages and shells.
//!
//! The root alone is enough to find content, because leaders know its name. So the parser drops every other part that
//! may be damaged, and nothing is saved under a wrong name.

use percent_encoding::percent_decode_str;

use super::{Kind, Link, LinkError, MAX_LINK, SCHEME, Target, parse_root, short};
use crate::formats::{codes::Scheme, pasted::is_stray, root::Root};

/// Number of hex digits in a root.
const DIGITS: usize = 64;
/// Longest message around a link.
const MAX_MESSAGE: usize = 64 << 10;

/// Parses a pasted link or root.
pub(crate) fn read(text: &str) -> Result<Target, LinkError> {
    if text.len() > MAX_LINK
        && (text.len() > MAX_MESSAGE || text.split_whitespace().any(|word| word.len() > MAX_LINK) || !has_root(text))
    {
        return Err(LinkError::TooLong(text.len()));
    }
    let mut text = crate::formats::pasted::unescape(text);
    if text.to_ascii_lowercase().contains("neblo%3a") {
        // Web pages embed links in other links.
        text = percent_decode_str(&text).decode_utf8_lossy().into_owned();
    }
    let (root, rest) = match split_scheme(&text) {
        Some((_, link)) => split_root(link)?,
        None => split_root(skip_word(&text)).map_err(|error| explain(error, &text))?,
    };
    // A copied web link often appears twice: as its text and as its target.
    let lower = rest.to_ascii_lowercase();
    if lower.split(SCHEME).skip(1).any(|next| split_root(next).is_ok_and(|(other, _)| other != root)) {
        return Err(LinkError::Several);
    }
    let details = split_scheme(rest).map_or(rest, |(details, _)| details);
    Ok(read_details(root, details).map_or(Target::Root(root), Target::Link))
}

/// Splits a text around its first `neblo:` before a root, or else around its first one. A subject line may name NEBLO too.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let lower = text.to_ascii_lowercase();
    let mut all =
        lower.match_indices(SCHEME).filter_map(|(at, _)| Some((text.get(..at)?, text.get(at + SCHEME.len()..)?)));
    all.clone().find(|(_, link)| begins_with_root(link)).or_else(|| all.next())
}

/// Whether the text has `neblo:` before a root, possibly a damaged one.
pub(crate) fn has_root(text: &str) -> bool {
    split_scheme(&crate::formats::pasted::unescape(text)).is_some_and(|(_, link)| begins_with_root(link))
}

fn begins_with_root(text: &str) -> bool {
    // No word has so many of the letters a to f.
    const LEAST: usize = 10;
    text.chars().filter(|c| *c != '/' && !is_stray(*c)).take(LEAST).filter(char::is_ascii_hexdigit).count() == LEAST
}

/// Explains why a text without `neblo:` has no root. `error` says what is wrong with its start.
fn explain(error: LinkError, text: &str) -> LinkError {
    match (Scheme::find(text), &error) {
        (Some(Scheme::Invitation), _) => LinkError::Invitation,
        (Some(Scheme::Connect), _) => LinkError::Service,
        (_, LinkError::Root { found, .. }) if is_half_a_root(found) => error,
        _ => LinkError::NotATarget(text.trim().chars().take(80).collect()),
    }
}

/// Skips the word that `neblo search` prints before a root.
fn skip_word(text: &str) -> &str {
    let text = text.trim_start_matches(is_stray);
    match text.get(..4) {
        Some(word) if word.eq_ignore_ascii_case("root") => text.get(4..).unwrap_or_default().trim_start_matches(':'),
        _ => text,
    }
}

fn is_half_a_root(text: &str) -> bool {
    text.len() >= DIGITS / 2 && text.bytes().all(|b| b.is_ascii_hexdigit())
}

/// Parses the root, which may contain line breaks. Returns the rest of the text.
fn split_root(text: &str) -> Result<(Root, &str), LinkError> {
    let text = text.trim_start_matches(|c| c == '/' || is_stray(c));
    let mut found = String::new();
    let mut end = text.len();
    for (at, c) in text.char_indices() {
        if matches!(c, '/' | '?' | '&' | '#') || found.len() == DIGITS && !c.is_ascii_hexdigit() {
            end = at;
            break;
        }
        if !is_stray(c) {
            found.push(c);
        }
    }
    Ok((parse_root(&found)?, text.get(end..).unwrap_or_default().trim_start_matches(is_stray)))
}

/// Parses name, length and network. `None` unless they are complete and certain.
fn read_details(root: Root, rest: &str) -> Option<Link> {
    match rest.chars().next()? {
        '/' => read_short(root, rest),
        '?' => read_queried(root, rest),
        _ => None,
    }
}

/// Tries several readings. The check digits show which one is right.
fn read_short(root: Root, rest: &str) -> Option<Link> {
    let rest = rest.trim_start_matches('/');
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '%' | '/');
    let trim = |text: &str| text.trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).to_owned();
    let first_word: String = rest.chars().take_while(|c| is_part(*c)).collect();
    // A line break or a quote mark may split the link.
    let joined: String = rest.chars().filter(|c| !is_stray(*c)).take_while(|c| is_part(*c)).collect();
    // Some programs decode a link before they display it.
    let decoded = rest.trim().to_owned();
    let readings = [trim(&first_word), trim(&joined), trim(&decoded), decoded];
    readings.iter().find_map(|text| short::parse(root, text))
}

/// Parses the form for programs. It has no mark at the end of the name.
fn read_queried(root: Root, rest: &str) -> Option<Link> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || "-_.~%&=?".contains(c);
    // Punctuation before a character that links never have belongs to the surrounding text.
    let end = rest.trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).len();
    let end =
        rest.get(end..).and_then(|tail| tail.find(|c| !is_part(c))).map_or(rest.len(), |at| end.saturating_add(at));
    let rest = rest.get(..end).unwrap_or_default().trim_end_matches(['?', '&', '=']);
    let pieces: Vec<&str> = rest.split(|c| !is_part(c)).filter(|piece| !piece.is_empty()).collect();
    let (_, before) = pieces.split_last()?;
    let read = |text: String| format!("{SCHEME}{}{text}", hex::encode(root)).parse::<Link>().ok();
    if read(before.concat()).is_some() {
        // The link was complete before the last piece, which may be the rest of the name or another word.
        return None;
    }
    let mut link = read(pieces.concat())?;
    if link.kind == Kind::File && rest.ends_with(['.', '-', '_', '~']) {
        // After an extension, a dot ends the sentence. Elsewhere it may belong to the name, so do not guess.
        let name = link.name.strip_suffix('.')?;
        let (_, extension) = name.rsplit_once('.')?;
        let is_extension = (1..=5).contains(&extension.len()) && extension.bytes().all(|b| b.is_ascii_alphanumeric());
        link.name = is_extension.then(|| name.to_owned())?;
    }
    Some(link)
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    fn link(name: &str, kind: Kind) -> Link {
        Link { network: "neblo".into(), root: [0xa5; 32], len: 600, name: name.into(), kind }
    }

    /// Both forms of a link.
    fn forms(link: &Link) -> [String; 2] {
        [link.to_string(), link.short().to_string()]
    }

    #[test]
    fn a_link_survives_what_clings_to_it() {
        let link = link("My holiday.txt", Kind::File);
        for text in forms(&link) {
            let (start, end) = text.split_at(text.len() / 2);
            for pasted in [
                text.clone(),
                format!(" {text}"),
                format!("{text}\r\n"),
                format!("\"{text}\""),
                format!("'{text}',"),
                format!("<{text}>"),
                format!("({text})."),
                format!("\u{201c}{text}\u{201d}"),
                format!("`{text}`"),
                format!("**{text}**"),
                format!("{text}!"),
                format!("{text}?"),
                format!("https://example.org/?to={}&from=me", utf8_percent_encode(&text, NON_ALPHANUMERIC)),
                format!("{text}."),
                format!("{text}..."),
                format!("{text}\u{3002}"),
                format!("\u{a0}{text}\u{200b}"),
                format!("\u{feff}{text}"),
                format!("{start}\n{end}"),
                format!("> {start}\n> {end}"),
                format!("| {start} |\n| {end} |"),
                format!("\u{1b}[01;31m\u{1b}[K{}\u{1b}[m\u{1b}[K{}", &text[..6], &text[6..]),
                format!("{}=\n{}", &text[..40], &text[40..]),
                format!("Here it is: {text}"),
                format!("[holiday]({text})"),
                format!("[{text}]({text})"),
                text.replace('&', "&amp;"),
                text.replace('&', "\\&").replace('?', "\\?"),
                text.replacen("neblo:", "NEBLO:", 1),
                text.replacen("neblo:", "neblo\u{ff1a}", 1),
                text.replacen("neblo:", "neblo://", 1),
                text.replacen("neblo:", "", 1),
                text.replace("a5", "A5"),
            ] {
                // Three dots may belong to the name.
                if pasted.ends_with("...") && text == link.to_string() {
                    assert_eq!(read(&pasted), Ok(Target::Root(link.root)));
                } else {
                    assert_eq!(read(&pasted), Ok(Target::Link(link.clone())), "{pasted:?}");
                }
            }
        }
    }

    #[test]
    fn an_uncertain_name_is_dropped() {
        let root = Ok(Target::Root([0xa5; 32]));
        let file = link("My holiday.txt", Kind::File);
        let [old, new] = forms(&file);
        for pasted in [
            format!("{old} and more"),
            format!("{old}\nThanks"),
            old.replace("%20", " "),
            old.replace("&name", " &nam"),
            old.split('&').next().unwrap().to_owned(),
            new[..new.len() - 1].to_owned(),
            new[..80].to_owned(),
            format!("{new}x"),
            forms(&link("etc.", Kind::File))[0].clone(),
            "a5".repeat(32),
            format!("  root {}", "A5".repeat(32)),
            format!("\u{201e}{}\u{201c},", "a5".repeat(32)),
            format!("neblo:{}", "a5".repeat(32)),
            format!("{}\n{}", "a5".repeat(10), "a5".repeat(22)),
        ] {
            assert_eq!(read(&pasted), root, "{pasted:?}");
        }
    }

    #[test]
    fn the_new_form_knows_where_it_ends() {
        for name in ["My holiday (1).txt", "etc.", "a_", "\u{65c5}\u{884c}", "50%.txt"] {
            let link = link(name, Kind::File);
            let text = link.short().to_string();
            for pasted in
                [format!("{text} and more"), format!("{text}\nThanks"), format!("{text}\u{662f}"), text.clone()]
            {
                assert_eq!(read(&pasted), Ok(Target::Link(link.clone())), "{pasted:?}");
            }
        }
        let folder = link("photos", Kind::Collection);
        let text = folder.short().to_string();
        for pasted in [format!("{text}."), text.trim_end_matches('/').to_owned(), text.replace("%20", " ")] {
            assert_eq!(read(&pasted), Ok(Target::Link(folder.clone())), "{pasted:?}");
        }
        let decoded = link("My holiday (1).txt", Kind::File);
        let text = format!("neblo:{}/neblo/600-{}", "a5".repeat(32), "");
        let whole = decoded.short().to_string();
        let check = whole.strip_prefix(&text).and_then(|rest| rest.get(..3)).unwrap();
        assert_eq!(read(&format!("{text}{check}/My holiday (1).txt")), Ok(Target::Link(decoded)));
    }

    #[test]
    fn other_text_is_refused_and_named() {
        let says = |text: &str, part: &str| {
            let error = read(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        };
        says("holiday.mp4", "\"holiday.mp4\" is neither");
        says("", "is neither");
        says("neblo-join:aeah4", "an invitation");
        says("neblo-connect:aeah4", "a service");
        says("neblo:", "0 digits");
        says("neblo:xyz", "'x' at position 1");
        says(&"a5".repeat(31), "62 digits");
        says(&"a5".repeat(33), "66 digits");
        says(&"x".repeat(3000), "3000 characters");
        says(&format!("neblo:{} neblo:{}", "a5".repeat(32), "a6".repeat(32)), "several links");
    }

    proptest! {
        #[test]
        fn reading_never_panics(text in "\\PC*") {
            let _ = read(&text);
            let _ = read(&format!("neblo:{text}"));
            let _ = read(&format!("neblo:{}/{text}", "a5".repeat(32)));
            let _ = read(&format!("neblo:{}?{text}", "a5".repeat(32)));
        }

        #[test]
        fn the_new_form_is_never_read_under_another_name(name in "[^/\\\\\\p{C}\u{2028}\u{2029}]{1,20}", around in "[ .,;:!?)>\"'\n]{0,4}") {
            let link = link(&name, Kind::File);
            prop_assume!(link.check().is_ok());
            let pasted = format!("{around}{}{around}", link.short());
            prop_assert_eq!(read(&pasted), Ok(Target::Link(link)));
        }
    }

    fn fuzz(run: Run) {
        let [plain, typed] = forms(&link("My holiday.txt", Kind::File));
        let embedded = format!("https://example.org/?to={}&from=me", utf8_percent_encode(&plain, NON_ALPHANUMERIC));
        let samples = [format!("Here it is: <{plain}>."), format!("> {typed}\n"), embedded, "a5".repeat(32)];
        run.fuzz_text("pasted link", &samples, |text| {
            let Ok(target) = read(text) else { return false };
            let plain = target.to_string();
            if plain.to_ascii_lowercase().contains("neblo%3a") {
                // The name holds the start of a link, so this looks like a link in a link.
                return true;
            }
            assert_eq!(read(&plain).unwrap().root(), target.root());
            if let Target::Link(link) = target {
                let Ok(Target::Link(again)) = read(&link.short().to_string()) else { panic!("{plain} is lost") };
                // As in `link.rs`, a few folders are read as files.
                assert_eq!(Link { kind: link.kind, ..again }, link);
            }
            true
        });
    }

    fuzz_tests!(fuzz);
}
