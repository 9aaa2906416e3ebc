//! Cleans up pasted codes, addresses and links after mail, chats and documents changed them.

pub(crate) use neblo_host::code::pasted::clean;
pub(crate) use neblo_host::code::pasted::{is_invisible, is_stray};
use neblo_host::code::pasted::{plain_hyphen, remove_colours};

/// Reverts escapes that web pages and shells add to a link, and removes colours and invisible characters.
pub(crate) fn unescape(text: &str) -> String {
    // Some mail programs break long lines with `=`.
    let text = remove_colours(text).replace("=\r\n", "").replace("=\n", "");
    let mut text: String = text.chars().filter(|c| *c != '\\' && !is_invisible(*c)).map(plain_hyphen).collect();
    for (escaped, plain) in ESCAPES {
        if text.contains(escaped) {
            text = text.replace(escaped, plain);
        }
    }
    text
}

/// Escapes used by web pages, and the wide colon of East Asian keyboards. Text may be escaped twice: `&amp;amp;`.
const ESCAPES: [(&str, &str); 9] = [
    ("neblo\u{ff1a}", "neblo:"),
    ("&amp;", "&"),
    ("&amp;", "&"),
    ("&#38;", "&"),
    ("&quot;", "\""),
    ("&#39;", "'"),
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&nbsp;", " "),
];

/// Makes typographic double quotes plain, and the wide signs that East Asian keyboards type. Removes invisible characters
/// except for zero-width joiners, which belong to words.
pub(crate) fn make_quotes_plain(text: &str) -> String {
    let joins = |c: char| matches!(c, '\u{200c}' | '\u{200d}');
    let text = remove_colours(text);
    let seen = text.chars().filter(|c| joins(*c) || !is_invisible(*c) && (!c.is_control() || c.is_whitespace()));
    let plain = seen.map(|c| match c {
        '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{ff02}' => '"',
        '\u{ff1a}' => ':',
        '\u{ff1c}' => '<',
        '\u{ff1d}' => '=',
        '\u{ff1e}' => '>',
        c => c,
    });
    plain.collect()
}
