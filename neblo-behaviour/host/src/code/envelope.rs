//! The envelope of binary codes:
//!
//! ```text
//! <scheme><base32 of the bytes below, in either case>
//! version (1)  length (2, big-endian, of all)  fields  checksum (4, the first bytes of the BLAKE3 hash of all before)
//! ```
//!
//! All versions look like this, so a program can tell damage from a newer version. Only `neblo-connect:` links have no length.

use data_encoding::BASE32_NOPAD;

use super::{CodeError, Scheme, pasted::clean};

/// Longest text that may hold a code. A code of 4 KiB fits, with line breaks and quote marks.
pub(super) const MAX_TEXT: usize = 16 * 1024;
/// Most bytes of a code without a length. Version 1 needs 117.
const MAX_WITHOUT_LENGTH: usize = 1280;
/// Fewest characters after a prefix that count as a damaged code.
const LEAST_DAMAGED: usize = 16;
/// Characters that hold the version. Words hardly ever begin with them.
const VERSION_CHARACTERS: usize = 2;
/// Bytes of version and length.
const HEADER: usize = 3;
const CHECKSUM: usize = 4;

/// Writes a code with these fields.
pub fn write(scheme: Scheme, version: u8, fields: &[u8]) -> String {
    let mut bytes = vec![version];
    if has_length(scheme) {
        bytes.extend(u16::try_from(fields.len() + HEADER + CHECKSUM).unwrap_or(u16::MAX).to_be_bytes());
    }
    bytes.extend(fields);
    bytes.extend(compute_checksum(&bytes));
    format!("{}{}", scheme.prefix(), BASE32_NOPAD.encode(&bytes).to_ascii_lowercase())
}

/// Reads a pasted code, in either case, with or without other words around it. Returns its version and its fields.
///
/// A text may repeat its code. It is refused if it also has another one, even a damaged one.
pub fn read(scheme: Scheme, text: &str) -> Result<(u8, Vec<u8>), CodeError> {
    if text.len() > MAX_TEXT {
        return Err(CodeError::Foreign(None));
    }
    let cleaned = clean(text).to_ascii_uppercase();
    // A message may also mention the prefix, before or after the code.
    let (mut codes, mut failures) = (Vec::new(), Vec::new());
    for data in cleaned.split(&scheme.prefix().to_ascii_uppercase()).skip(1) {
        let symbols = data.split(|c| !is_base32(&c)).next().unwrap_or_default();
        match read_at(scheme, data) {
            Ok(code) => codes.push((symbols, code)),
            Err(error) => failures.push((symbols, error)),
        }
    }
    let Some((symbols, code)) = codes.pop() else {
        let longest = failures.into_iter().max_by_key(|(symbols, _)| symbols.len());
        return Err(longest.map_or_else(|| CodeError::Foreign(Scheme::find(text)), |(_, error)| error));
    };
    let has_other = codes.iter().any(|(_, other)| *other != code);
    if has_other || failures.iter().any(|(damaged, _)| is_another_code(damaged, symbols)) {
        return Err(CodeError::Several);
    }
    Ok(code)
}

/// Returns whether characters that are no valid code look like another one than `valid`. A preview may show only the start of that.
fn is_another_code(damaged: &str, valid: &str) -> bool {
    let has_same_version = damaged.get(..VERSION_CHARACTERS) == valid.get(..VERSION_CHARACTERS);
    damaged.len() >= LEAST_DAMAGED && has_same_version && !valid.starts_with(damaged)
}

fn is_base32(c: &char) -> bool {
    matches!(c, 'A'..='Z' | '2'..='7')
}

/// Reads the code at the start of `data`, which follows a prefix.
fn read_at(scheme: Scheme, data: &str) -> Result<(u8, Vec<u8>), CodeError> {
    let (bytes, header) = if has_length(scheme) {
        (decode(data, read_length(data)?)?, HEADER)
    } else {
        // Words may follow, so the checksum shows where the code ends.
        let mut ends = (1..=MAX_WITHOUT_LENGTH.min(data.len())).map(|len| decode(data, len));
        (ends.find_map(Result::ok).ok_or(CodeError::Checksum)?, 1)
    };
    let (version, fields) = bytes.first().zip(bytes.get(header..)).ok_or(CodeError::Checksum)?;
    Ok((*version, fields.to_vec()))
}

/// The `neblo-connect:` links that users hold have no length, so new ones have none either.
fn has_length(scheme: Scheme) -> bool {
    scheme != Scheme::Connect
}

/// Reads how many bytes the code has.
fn read_length(data: &str) -> Result<usize, CodeError> {
    // Eight characters encode five bytes.
    match decode_start(data, 8)?[..] {
        [_, high, low, ..] => Ok(u16::from_be_bytes([high, low]).into()),
        _ => Err(CodeError::Checksum),
    }
}

/// Decodes a code of `len` bytes at the start of `data`. Returns the bytes before its checksum.
fn decode(data: &str, len: usize) -> Result<Vec<u8>, CodeError> {
    let bytes = decode_start(data, (len * 8).div_ceil(5))?;
    let checked = bytes.split_last_chunk().filter(|(content, checksum)| compute_checksum(content) == **checksum);
    checked.map(|(content, _)| content.to_vec()).ok_or(CodeError::Checksum)
}

/// Decodes the first `count` characters.
fn decode_start(data: &str, count: usize) -> Result<Vec<u8>, CodeError> {
    if let Some((at, c)) = data.chars().take(count).enumerate().find(|(_, c)| !is_base32(c)) {
        return Err(CodeError::Character(c, at + 1));
    }
    let start = data.get(..count).ok_or(CodeError::CutOff(data.len()))?;
    BASE32_NOPAD.decode(start.as_bytes()).map_err(|_| CodeError::Checksum)
}

pub(super) fn compute_checksum(bytes: &[u8]) -> [u8; CHECKSUM] {
    blake3::hash(bytes).as_bytes().first_chunk().copied().unwrap_or_default()
}

/// Appends a count in one byte.
pub(super) fn push_count(to: &mut Vec<u8>, count: usize) {
    to.push(u8::try_from(count).unwrap_or(u8::MAX));
}

/// Appends a length byte and the bytes.
pub(super) fn push_field(to: &mut Vec<u8>, bytes: &[u8]) {
    push_count(to, bytes.len());
    to.extend(bytes);
}

/// Appends a length in two bytes, and the bytes.
pub(super) fn push_long_field(to: &mut Vec<u8>, bytes: &[u8]) {
    to.extend(u16::try_from(bytes.len()).unwrap_or(u16::MAX).to_be_bytes());
    to.extend(bytes);
}

/// Reads the fields of a code in order. It holds the rest.
#[derive(Debug)]
pub struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    const ABSENT: CodeError = CodeError::Invalid("a part is absent");

    /// Begins to read.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Returns the bytes that are left.
    pub fn rest(self) -> &'a [u8] {
        self.0
    }

    /// Reads a field of a fixed length.
    pub fn read_array<const N: usize>(&mut self) -> Result<[u8; N], CodeError> {
        let (array, rest) = self.0.split_first_chunk().ok_or(Self::ABSENT)?;
        self.0 = rest;
        Ok(*array)
    }

    pub(super) fn read_byte(&mut self) -> Result<u8, CodeError> {
        self.read_array().map(|[byte]| byte)
    }

    /// Reads a length byte and as many bytes.
    pub(super) fn read_field(&mut self) -> Result<&'a [u8], CodeError> {
        let len = usize::from(self.read_byte()?);
        self.0.split_off(..len).ok_or(Self::ABSENT)
    }

    /// Reads a length in two bytes, and as many bytes.
    pub(super) fn read_long_field(&mut self) -> Result<&'a [u8], CodeError> {
        let len = usize::from(u16::from_be_bytes(self.read_array()?));
        self.0.split_off(..len).ok_or(Self::ABSENT)
    }

    /// Reads the name or title of a network.
    pub(super) fn read_name(&mut self, is_valid: fn(&str) -> bool) -> Result<String, CodeError> {
        let name = std::str::from_utf8(self.read_field()?).ok().filter(|name| is_valid(name));
        name.map(str::to_owned).ok_or(CodeError::Invalid("the name of its network is malformed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_code_of_any_version_survives_a_mail() {
        let fields: Vec<u8> = (0..=255).cycle().take(4096).collect();
        let code = write(Scheme::Invitation, 2, &fields);
        let lines: Vec<_> = code.as_bytes().chunks(60).map(|line| std::str::from_utf8(line).unwrap()).collect();
        let mail = format!("Join us:\r\n> {}\r\nSee you", lines.join("\r\n> "));
        assert_eq!(read(Scheme::Invitation, &mail), Ok((2, fields)));
    }

    #[test]
    fn a_message_may_mention_the_prefix() {
        for scheme in [Scheme::Invitation, Scheme::Connect] {
            let (code, prefix) = (write(scheme, 1, &[7; 51]), scheme.prefix());
            let send = |code: &str| read(scheme, &format!("My {prefix} code:\n{code}\nCopy it from {prefix} on. Bye"));
            assert_eq!(send(&code), Ok((1, vec![7; 51])));
            assert_eq!(send(&code.replacen("a4d", "a4e", 1)), Err(CodeError::Checksum), "{code}");
        }
    }

    #[test]
    fn a_text_may_repeat_its_code_but_has_no_other() {
        for scheme in [Scheme::Invitation, Scheme::Address, Scheme::Follow, Scheme::Connect] {
            let [code, other] = [7, 8].map(|byte| write(scheme, 1, &[byte; 51]));
            for text in [
                format!("<{code}|{code}>"),
                format!("<{code}|{}\u{2026}> Bye", &code[..50]),
                format!("https://scanner.example/?url={}&data=05", code.replace(':', "%3A")),
            ] {
                assert_eq!(read(scheme, &text), Ok((1, vec![7; 51])), "{text}");
            }
            for text in [
                format!("Fay: {code}\nGus: {other}"),
                format!("{other}\n{}", format!("> {code}\n").repeat(20)),
                format!("Fay: {}\nGus: {other}", &code[..50]),
                format!("{code} {}", other.replace(':', "%3a")),
            ] {
                assert_eq!(read(scheme, &text), Err(CodeError::Several), "{text}");
            }
        }
    }

    #[test]
    fn no_changed_or_missing_character_passes() {
        for scheme in [Scheme::Invitation, Scheme::Connect] {
            let code = write(scheme, 1, &[7; 51]);
            assert_eq!(read(scheme, &format!("{code} and more")), Ok((1, vec![7; 51])));
            for at in scheme.prefix().len()..code.len() {
                let other = if &code[at..=at] == "a" { "b" } else { "a" };
                assert!(read(scheme, &format!("{}{other}{}", &code[..at], &code[at + 1..])).is_err(), "{at}");
                assert!(read(scheme, &code[..at]).is_err(), "{at}");
            }
        }
    }
}
