//! Cleans up pasted codes, addresses and links after mail, chats and documents changed them.

/// Removes characters that no code or address contains, such as spaces, invisible characters, quotes, brackets and
/// Markdown marks. It also removes punctuation at the end, makes typographic hyphens plain, and restores the colons
/// of a code that a mail scanner has put into a link.
pub fn clean(text: &str) -> String {
    let belongs = |c: &char| !is_stray(*c) && !matches!(c, '*' | '=' | '\\');
    let plain: String = remove_colours(text).chars().filter(belongs).map(plain_sign).collect();
    let mut cleaned = plain.replace("%3A", ":").replace("%3a", ":");
    cleaned.truncate(cleaned.trim_end_matches(['.', ',', ';', '!', '?', '_', '\u{2026}', '\u{3002}']).len());
    cleaned
}

/// Removes the colours that programs such as `grep` print. With `--color=always`, they also print them into files.
pub fn remove_colours(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\u{1b}' && chars.next_if_eq(&'[').is_some() {
            // Numbers and signs come before the letter that ends the code.
            while chars.next_if(|c| matches!(c, ' '..='?')).is_some() {}
            chars.next_if(|c| matches!(c, '@'..='~'));
        } else {
            plain.push(c);
        }
    }
    plain
}

fn plain_sign(c: char) -> char {
    match c {
        '\u{ff1a}' => ':',
        c => plain_hyphen(c),
    }
}

/// Makes a typographic hyphen plain.
pub fn plain_hyphen(c: char) -> char {
    match c {
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        c => c,
    }
}

/// Whether no link, code or address contains this character.
pub fn is_stray(c: char) -> bool {
    c.is_whitespace() || c.is_control() || is_invisible(c) || is_quote(c) || is_border(c)
}

/// Whether the character draws a border. A copied line that was wrapped in a table or a part of a terminal contains some.
fn is_border(c: char) -> bool {
    matches!(c, '|' | '\u{2500}'..='\u{257f}')
}

/// Whether the character is invisible: joiners, direction marks, soft hyphens and byte-order marks.
pub fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}'
    )
}

/// Whether the character could deceive a user who reads the text.
pub fn is_deceptive(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn is_quote(c: char) -> bool {
    matches!(
        c,
        '"' | '\'' | '`' | '´' | '<' | '>' | '(' | ')' | '[' | ']' | '«' | '»' | '\u{2018}'
            ..='\u{201f}' | '\u{2039}' | '\u{203a}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use neblo_fuzz::{Run, fuzz_tests};

    const ADDRESS: &str = "/ip4/192.0.2.7/udp/4001/quic-v1/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

    #[test]
    fn an_address_survives_what_people_put_around_and_into_it() {
        let halves = ADDRESS.split_at(30);
        for text in [
            format!("  {ADDRESS}\r\n"),
            format!("\u{feff}{ADDRESS}"),
            format!("\"{ADDRESS}\","),
            format!("\u{201e}{ADDRESS}\u{201c}."),
            format!("<{ADDRESS}>"),
            format!("({ADDRESS});"),
            format!("{}\n> {}", halves.0, halves.1),
            format!("{}\u{200b}{}\u{a0}", halves.0, halves.1),
            ADDRESS.replace("quic-v1", "quic\u{2011}v1"),
            format!("**{ADDRESS}**"),
            format!("{}=\n{}", halves.0, halves.1),
            format!("{}\u{ad}{}...", halves.0, halves.1),
            format!("\u{2502} {} \u{2502}\n\u{2502} {} \u{2502}", halves.0, halves.1),
            format!("\u{1b}[01;31m\u{1b}[K{}\u{1b}[m\u{1b}[K{}", halves.0, halves.1),
        ] {
            assert_eq!(clean(&text), ADDRESS, "{text:?}");
        }
    }

    #[test]
    fn the_characters_of_an_address_stay() {
        for text in [ADDRESS, "/ip6/::/tcp/0", "/dns4/my-host_1.example.org/tcp/1", ""] {
            assert_eq!(clean(text), text);
        }
    }

    fn fuzz(run: Run) {
        run.fuzz_text("pasted text", &[format!("\u{201e}{ADDRESS}\u{201c}.")], |text| {
            let cleaned = clean(text);
            assert_eq!(clean(&cleaned), cleaned);
            !cleaned.is_empty()
        });
    }

    fuzz_tests!(fuzz);
}
