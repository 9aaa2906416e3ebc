//! Spellings that searches treat as equal: `Müller`, `MULLER` and `Mueller`; `straße` and `strasse`; `Spider-Man` and
//! `Spiderman`; full-width and half-width letters.
//!
//! In scripts without spaces between words, each character becomes a word. A search then finds any part of a name as a phrase.

use icu_normalizer::{
    ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed, properties::CanonicalCombiningClassMapBorrowed,
};

use crate::formats::pasted::is_invisible;

/// The words of a text in their common spelling, separated by spaces.
pub(crate) fn fold(text: &str) -> String {
    let classes = CanonicalCombiningClassMapBorrowed::new();
    let apart = DecomposingNormalizerBorrowed::new_nfkd().normalize(text);
    let mut plain = String::with_capacity(apart.len());
    // Accents are separate characters now. Where each character is a word, such signs are letters and must stay.
    let kept = apart.chars().filter(|c| !is_invisible(*c) && (is_whole_word(*c) || classes.get_u8(*c) == 0));
    for c in kept.flat_map(char::to_lowercase).map(plain_digit) {
        match unaccented(c) {
            Some(letters) => plain.push_str(letters),
            None => plain.push(c),
        }
    }
    let mut words = String::with_capacity(plain.len());
    for c in ComposingNormalizerBorrowed::new_nfc().normalize(&plain).chars() {
        if is_whole_word(c) {
            words.extend([' ', c, ' ']);
        } else {
            words.push(c);
        }
    }
    words
}

/// The text with each accent and its letter as one character. macOS separates them in file names.
pub(crate) fn compose(text: &str) -> String {
    ComposingNormalizerBorrowed::new_nfc().normalize(text).into_owned()
}

/// The words of a text, followed by the same words in other usual spellings.
pub(crate) fn fold_spellings(text: &str) -> Vec<String> {
    let others = [spell_out(text), drop_inner_signs(text)].into_iter().flatten();
    std::iter::once(fold(text)).chain(others.map(|other| fold(&other))).collect()
}

/// The text without the signs inside words: `Oceans` for `Ocean's`, `MASH` for `M*A*S*H`. `None` if it has none.
fn drop_inner_signs(text: &str) -> Option<String> {
    let is_sign =
        |c: char| matches!(c, '\'' | '-' | '*' | '\u{2bc}' | '\u{2010}' | '\u{2011}' | '\u{2018}' | '\u{2019}');
    let mut joined = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let is_inside = joined.ends_with(char::is_alphabetic) && chars.peek().is_some_and(|next| next.is_alphabetic());
        if !(is_sign(c) && is_inside) {
            joined.push(c);
        }
    }
    (joined != text).then_some(joined)
}

/// The text with spaces between joined words: `holiday 2024` for `holiday2024`, `Big Bunny` for `BigBunny`. `None` if it has
/// none. Short parts stay, as in `mp4`.
pub(crate) fn split_joined_words(text: &str) -> Option<String> {
    let is_word = |c: char| c.is_alphanumeric() && !is_whole_word(c);
    let mut split = String::with_capacity(text.len());
    let mut previous = ' ';
    let mut word_len = 0_usize;
    for c in text.chars() {
        let begins_word = is_word(previous)
            && is_word(c)
            && (previous.is_numeric() != c.is_numeric() || previous.is_lowercase() && c.is_uppercase());
        if begins_word && word_len >= 3 {
            split.push(' ');
        }
        word_len = if !is_word(c) {
            0
        } else if begins_word {
            1
        } else {
            word_len.saturating_add(1)
        };
        previous = c;
        split.push(c);
    }
    (split != text).then_some(split)
}

/// Whether searches find the character although it is not a letter or digit: emoji, currencies, arrows and signs such as `÷`.
pub(crate) fn is_symbol(c: char) -> bool {
    let is_skin = matches!(c, '\u{1f3fb}'..='\u{1f3ff}');
    let is_western = matches!(c, '\u{a2}'..='\u{b6}' | '\u{d7}' | '\u{f7}' | '\u{20a0}'..='\u{20cf}');
    let is_picture = matches!(c, '\u{2100}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}');
    (is_western || is_picture) && !is_skin && !is_invisible(c) && !c.is_alphanumeric()
}

/// The text with `ue` for `ü` and the like, or `None` if it has no such letters.
fn spell_out(text: &str) -> Option<String> {
    let text = ComposingNormalizerBorrowed::new_nfkc().normalize(text);
    let mut long = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            'ä' | 'Ä' => long.push_str("ae"),
            'ö' | 'Ö' | 'ø' | 'Ø' => long.push_str("oe"),
            'ü' | 'Ü' => long.push_str("ue"),
            'å' | 'Å' => long.push_str("aa"),
            c => long.push(c),
        }
    }
    (long != text).then_some(long)
}

/// The digit as European keyboards type it.
fn plain_digit(c: char) -> char {
    match c {
        // The last four bits are the value.
        '\u{660}'..='\u{669}' | '\u{6f0}'..='\u{6f9}' => char::from_digit(u32::from(c) & 0xf, 10).unwrap_or(c),
        c => c,
    }
}

/// Plain spellings of lower-case letters that Unicode does not decompose.
fn unaccented(c: char) -> Option<&'static str> {
    Some(match c {
        'ß' => "ss",
        'æ' => "ae",
        'œ' => "oe",
        'ø' => "o",
        'ł' => "l",
        'đ' | 'ð' => "d",
        'ħ' => "h",
        'ı' => "i",
        'þ' => "th",
        'ς' => "σ",
        // Arabic and Persian keyboards have different letters for one. The first sign only stretches a word.
        '\u{640}' => "",
        '\u{643}' => "\u{6a9}",
        '\u{649}' | '\u{64a}' => "\u{6cc}",
        '\u{629}' => "\u{647}",
        _ => return None,
    })
}

/// Whether the index treats the character as a word. Some scripts have no spaces between words, and the index would
/// treat signs of others as spaces. These are the scripts of India and South-East Asia, Tibetan, Chinese, Japanese and
/// Korean.
pub(crate) fn is_whole_word(c: char) -> bool {
    matches!(
        c,
        '\u{900}'..='\u{109f}'
            | '\u{1100}'..='\u{11ff}'
            | '\u{1700}'..='\u{17ff}'
            | '\u{1900}'..='\u{1aaf}'
            | '\u{1b00}'..='\u{1c4f}'
            | '\u{2e80}'..='\u{a4cf}'
            | '\u{a8e0}'..='\u{a8ff}'
            | '\u{a930}'..='\u{aaff}'
            | '\u{abc0}'..='\u{d7ff}'
            | '\u{f900}'..='\u{faff}'
            | '\u{11000}'..='\u{11fff}'
            | '\u{20000}'..='\u{3ffff}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_word_are_one() {
        for (word, others) in [
            ("muller", &["Müller", "MU\u{308}LLER", "Ｍüller", "Mül\u{ad}ler"][..]),
            ("strasse", &["Straße", "STRASSE", "stra\u{1e9e}e"]),
            ("cafe", &["café", "cafe\u{301}", "ＣＡＦＥ"]),
            ("lodz", &["Łódź"]),
            ("istanbul", &["İstanbul", "ıstanbul"]),
            ("еще", &["Ещё"]),
            ("οδοσ", &["Οδός", "ΟΔΟΣ"]),
            ("\u{6a9}\u{62a}\u{627}\u{628}", &["كتاب", "كِتَاب", "كـتاب"]),
            ("2024", &["\u{662}\u{660}\u{662}\u{664}", "\u{6f2}\u{6f0}\u{6f2}\u{6f4}"]),
            ("שלום", &["שָׁלוֹם"]),
            ("final file", &["ﬁnal ﬁle"]),
        ] {
            for other in others {
                assert_eq!(fold(other), word, "{other}");
            }
        }
    }

    #[test]
    fn scripts_without_spaces_become_single_characters() {
        let words = |text: &str| fold(text).split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(words("2024年旅行.jpg"), ["2024", "年", "旅", "行", ".jpg"]);
        assert_eq!(words("ｶﾞが"), ["ガ", "が"]);
        assert_eq!(words("한국"), ["한", "국"]);
        assert_eq!(words("ที่"), ["ท", "ี", "่"]);
    }

    #[test]
    fn signs_inside_words_can_be_left_out() {
        assert_eq!(fold_spellings("Ocean\u{2019}s T-Shirt"), ["ocean\u{2019}s t-shirt", "oceans tshirt"]);
        assert_eq!(fold_spellings("a - b 'c' 3-4"), ["a - b 'c' 3-4"]);
    }

    #[test]
    fn joined_words_are_parted() {
        for (joined, parted) in [
            ("holiday2024.mp4", "holiday 2024.mp4"),
            ("BigBuckBunny_1080p", "Big Buck Bunny_1080 p"),
            ("IMG20240102", "IMG 20240102"),
        ] {
            assert_eq!(split_joined_words(joined).as_deref(), Some(parted));
        }
        for whole in ["S01E02 x264.mp4", "2024年の写真", "Holiday plans", ""] {
            assert_eq!(split_joined_words(whole), None, "{whole}");
        }
    }

    #[test]
    fn an_emoji_is_one_word_in_each_skin() {
        let find_symbols = |text: &str| text.chars().filter(|c| is_symbol(*c)).collect::<String>();
        assert_eq!(find_symbols("a \u{1f44d}\u{1f3fd} b\u{2764}\u{fe0f}."), "\u{1f44d}\u{2764}");
        assert_eq!(find_symbols("Tom & Jerry \u{2013} (1) \u{1f3fd}"), "");
    }

    #[test]
    fn umlauts_can_be_spelled_out() {
        assert_eq!(spell_out("Mu\u{308}ller & Søn").as_deref(), Some("Mueller & Soen"));
        assert_eq!(spell_out("Muller"), None);
    }
}
