//! Writes bytes for paper, and reads them as people type them back.
//!
//! ```text
//! neblo-recovery:
//! 8M0G 1XQ4 ... 7TZC 2KD9     seven groups of data, and one that checks this line and its number
//! ```
//!
//! The data is a length byte, the bytes, four bytes of their BLAKE3 hash, and zeros. It is in Crockford's base32, which has no look-alike
//! letters. Only letters and digits count. Each line may have one slip: a character that is wrong, missing or extra, or two swapped ones.

use std::sync::LazyLock;

use data_encoding::{Encoding, Specification};

use super::envelope::{MAX_TEXT, compute_checksum};
use super::{CodeError, Scheme};

/// Most bytes of a text.
pub(super) const MAX_BYTES: usize = 255;
const SYMBOLS: &str = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const GROUP: usize = 4;
/// Symbols of a line, and those of them that are data.
const LINE: usize = 8 * GROUP;
const DATA: usize = LINE - GROUP;
/// Bytes of the length and the checksum.
const OVERHEAD: usize = 5;
/// Symbols that look alike in handwriting.
const SIMILAR: [[u8; 2]; 3] = [*b"2Z", *b"8B", *b"6G"];
/// Most of those in a line whose combinations are tried. A line has six on average, and each try may fit its check by chance.
const MAX_SIMILAR: usize = 13;

type Line = [u8; LINE];

static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut crockford = Specification::new();
    (crockford.symbols, crockford.check_trailing_bits) = (SYMBOLS.to_owned(), false);
    crockford.encoding().unwrap_or(data_encoding::BASE32HEX_NOPAD)
});

/// Writes at most [`MAX_BYTES`].
pub(super) fn write(scheme: Scheme, bytes: &[u8]) -> String {
    let length = u8::try_from(bytes.len()).unwrap_or(u8::MAX);
    let mut data = BASE32.encode(&[&[length], bytes, &compute_checksum(bytes)].concat()).into_bytes();
    data.resize(data.len().next_multiple_of(DATA), b'0');
    let lines = (1..).zip(data.chunks(DATA)).map(|(number, data)| {
        let line = [data, &compute_check(number, data)].concat();
        line.chunks(GROUP).map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")
    });
    format!("{}\n{}", scheme.prefix(), lines.collect::<Vec<_>>().join("\n"))
}

/// Reads a typed text, with or without its prefix. It refuses two different ones.
pub(super) fn read(scheme: Scheme, text: &str) -> Result<Vec<u8>, CodeError> {
    let bytes = read_first(scheme, text)?;
    let lowercase = text.to_ascii_lowercase();
    let mut parts = lowercase.split(scheme.prefix());
    if parts.any(|part| read_first(scheme, part).is_ok_and(|other| other != bytes)) {
        return Err(CodeError::Several);
    }
    Ok(bytes)
}

fn read_first(scheme: Scheme, text: &str) -> Result<Vec<u8>, CodeError> {
    let found = (text.len() <= MAX_TEXT).then(|| Scheme::find(text)).ok_or(CodeError::Foreign(None))?;
    let symbols = list_symbols(text);
    if found.is_some_and(|found| found != scheme) || found.is_none() && symbols.len() < LINE {
        return Err(CodeError::Foreign(found));
    }
    let prefix = list_symbols(scheme.prefix());
    let first_line = symbols.windows(LINE).position(|line| is_line(1, line));
    let after_prefix = || symbols.windows(prefix.len()).rposition(|it| it == prefix).map(|at| at + prefix.len());
    let mut starts = vec![first_line.or_else(after_prefix).unwrap_or(0)];
    let (mut data, mut number, mut repaired) = (Vec::new(), 0, None);
    // The first line tells the length.
    while data.len() < count_symbols(&data) {
        number += 1;
        let (line, ends) = match find_line(number, &symbols, &starts) {
            Some(found) => found,
            None => {
                repaired = repaired.or(Some(number));
                repair_line(number, &symbols, &starts).ok_or(CodeError::Line(number.into()))?
            }
        };
        data.extend(line.iter().take(DATA));
        starts = ends;
    }
    let decoded = BASE32.decode(data.get(..count_symbols(&data)).unwrap_or_default()).unwrap_or_default();
    let checked = decoded.get(1..).and_then(<[u8]>::split_last_chunk);
    let checked = checked.filter(|(bytes, checksum)| compute_checksum(bytes) == **checksum);
    // One repair in 500 fits the check of its line only by chance.
    checked
        .map(|(bytes, _)| bytes.to_vec())
        .ok_or(repaired.map_or(CodeError::Checksum, |it| CodeError::Line(it.into())))
}

/// Returns the letters and digits of a text, each as the symbol that it looks like.
fn list_symbols(text: &str) -> Vec<u8> {
    let look_alike = |symbol: u8| match symbol.to_ascii_uppercase() {
        b'O' => b'0',
        b'I' | b'L' => b'1',
        b'U' => b'V',
        symbol => symbol,
    };
    text.bytes().filter(u8::is_ascii_alphanumeric).map(look_alike).collect()
}

/// Returns how many symbols the data has that begins like this.
fn count_symbols(data: &[u8]) -> usize {
    let length = data.get(..2).and_then(|start| BASE32.decode(start).ok()?.first().copied());
    BASE32.encode_len(usize::from(length.unwrap_or(0)) + OVERHEAD)
}

fn compute_check(number: u8, data: &[u8]) -> [u8; GROUP] {
    let [a, b, c, d, ..] = *blake3::keyed_hash(&[number; 32], data).as_bytes();
    let symbol = |byte: u8| SYMBOLS.as_bytes().get(usize::from(byte % 32)).copied().unwrap_or_default();
    [symbol(a), symbol(b), symbol(c), symbol(d)]
}

fn is_line(number: u8, line: &[u8]) -> bool {
    line.split_last_chunk().is_some_and(|(data, check)| compute_check(number, data) == *check)
}

/// Finds a line without a slip at one of these positions. Returns it with its end.
fn find_line(number: u8, symbols: &[u8], starts: &[usize]) -> Option<(Line, Vec<usize>)> {
    starts.iter().find_map(|start| {
        let line: &Line = symbols.get(*start..)?.first_chunk()?;
        is_line(number, line).then(|| (*line, vec![start + LINE]))
    })
}

/// Finds a line with one slip. A slip at its end may be of any kind, so it returns each position at which the line may end.
fn repair_line(number: u8, symbols: &[u8], starts: &[usize]) -> Option<(Line, Vec<usize>)> {
    let is_right = |line: &Line| is_line(number, line);
    let mut found = Vec::new();
    for start in starts {
        for length in LINE - 1..=LINE + 1 {
            let typed = symbols.get(*start..start + length).unwrap_or_default();
            found.extend(
                undo_slip(typed, is_right)
                    .or_else(|| undo_misreading(typed, is_right))
                    .map(|line| (line, start + length)),
            );
        }
    }
    let (line, _) = *found.first()?;
    let mut ends: Vec<_> = found.into_iter().filter(|(other, _)| *other == line).map(|(_, end)| end).collect();
    ends.sort_unstable();
    ends.dedup();
    Some((line, ends))
}

/// Tries each line that one slip would turn into `typed`.
fn undo_slip(typed: &[u8], is_right: impl Fn(&Line) -> bool) -> Option<Line> {
    (0..LINE).find_map(|at| {
        let (before, rest) = typed.split_at_checked(at)?;
        let join = |middle: &[u8], skipped: usize| Line::try_from([before, middle, rest.get(skipped..)?].concat()).ok();
        let try_symbols = |mut line: Line| {
            SYMBOLS.bytes().find_map(|symbol| {
                *line.get_mut(at)? = symbol;
                is_right(&line).then_some(line)
            })
        };
        let swapped = rest.first_chunk().and_then(|[one, other]| join(&[*other, *one], 2));
        // Only the repairs that give the right length remain.
        let without_choice = swapped.or_else(|| join(&[], 1)).filter(&is_right);
        without_choice.or_else(|| try_symbols(join(b"0", 1).or_else(|| join(b"0", 0))?))
    })
}

/// Tries each line that differs from `typed` only in symbols that look alike.
fn undo_misreading(typed: &[u8], is_right: impl Fn(&Line) -> bool) -> Option<Line> {
    let find_difference = |(at, symbol): (usize, &u8)| {
        SIMILAR.iter().find(|pair| pair.contains(symbol)).map(|[digit, letter]| (at, digit ^ letter))
    };
    let mut line = Line::try_from(typed).ok()?;
    let swaps: Vec<_> = typed.iter().enumerate().filter_map(find_difference).take(MAX_SIMILAR).collect();
    // A Gray code visits all combinations, and swaps only one symbol in each step.
    (1..1_usize << swaps.len()).find_map(|step| {
        let (at, difference) = swaps.get(step.trailing_zeros() as usize)?;
        *line.get_mut(*at)? ^= difference;
        is_right(&line).then_some(line)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_different_texts_are_refused() {
        let [one, other] = [1, 2].map(|byte| write(Scheme::Recovery, &[byte; 60]));
        assert_eq!(read(Scheme::Recovery, &format!("{one}\n\n{one}")), Ok(vec![1; 60]));
        assert_eq!(read(Scheme::Recovery, &format!("{one}\n\n{other}")), Err(CodeError::Several));
    }

    fn list_bytes() -> Vec<u8> {
        (0..64u8).map(|at| at.wrapping_mul(37)).collect()
    }

    #[test]
    fn symbols_that_look_alike_may_be_misread_throughout() {
        let misread = write_lines().join("\n").replace('Z', "2").replace('8', "B").replace('G', "6");
        assert_eq!(read(Scheme::Recovery, &misread), Ok(list_bytes()));
    }

    fn write_lines() -> Vec<String> {
        write(Scheme::Recovery, &list_bytes()).lines().map(str::to_owned).collect()
    }

    fn read_lines(lines: &[String]) -> Result<Vec<u8>, CodeError> {
        read(Scheme::Recovery, &lines.join("\n"))
    }

    #[test]
    fn case_spaces_look_alikes_and_other_words_do_not_matter() {
        let lines = write_lines();
        let text = lines.join("\n");
        let numbered: Vec<_> = (1..).zip(&lines[1..]).map(|(number, line)| format!("{number}. {line}")).collect();
        for typed in [
            text.to_lowercase(),
            text.replace([' ', '\n'], ""),
            text.replace(' ', "-").replace('\n', "\r\n\r\n"),
            text.replace('0', "O").replace('1', "l").replace('V', "u"),
            lines[1..].join(" "),
            numbered.join("\n"),
            format!("From my drawer, neblo recover\n{}\nwritten in May", lines[1..].join("\n")),
        ] {
            assert_eq!(read(Scheme::Recovery, &typed), Ok(list_bytes()), "{typed}");
        }
        for length in [0, 12, 13, MAX_BYTES] {
            assert_eq!(read(Scheme::Recovery, &write(Scheme::Recovery, &vec![7; length])), Ok(vec![7; length]));
        }
    }

    #[test]
    fn each_line_may_have_one_slip() {
        let slips: [fn(&mut Vec<u8>, usize); 4] = [
            |line, at| line[at] = if line[at] == b'S' { b'5' } else { b'S' },
            |line, at| _ = line.remove(at),
            |line, at| line.insert(at, b'X'),
            |line, at| line.swap(at.min(LINE - 2), at.min(LINE - 2) + 1),
        ];
        for at in 0..LINE {
            let mut lines = write_lines();
            for (number, line) in lines[1..].iter_mut().enumerate() {
                let mut symbols = list_symbols(line);
                slips[(number + at) % slips.len()](&mut symbols, at);
                *line = String::from_utf8(symbols).unwrap();
            }
            assert_eq!(read_lines(&lines), Ok(list_bytes()), "{lines:?}");
        }
    }

    #[test]
    fn a_line_that_is_past_repair_or_missing_is_named() {
        let mut lines = write_lines();
        lines[3].replace_range(5..9, "XXXX");
        assert_eq!(read_lines(&lines), Err(CodeError::Line(3)));
        lines.remove(2);
        assert_eq!(read_lines(&lines), Err(CodeError::Line(2)));
        assert_eq!(read_lines(&write_lines()[..4]), Err(CodeError::Line(4)));
        assert_eq!(read(Scheme::Recovery, "neblo-join:aeah"), Err(CodeError::Foreign(Some(Scheme::Invitation))));
    }
}
