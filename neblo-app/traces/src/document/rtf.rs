//! RTF. It looks like text, but has properties, authors of changes, photos and whole documents in it.

use std::io;

use data_encoding::HEXLOWER_PERMISSIVE;

use super::{ole, opaque};
use crate::bytes::{Fields, is_among};
use crate::error::{DAMAGED, call_damaged, require};
use crate::kind::Kind;
use crate::metadata::paths;
use crate::scan::Scan;
use crate::traces::{Field, NOBODY};

/// Groups that describe the document, its history or its program.
const DROPPED: &str =
    "info userprops template generator rsidtbl datastore docvar protusertbl filetbl mailmerge atnid author operator";

enum Token<'a> {
    Open,
    Close,
    Word(&'a [u8]),
    /// A character that is written with a backslash.
    Escaped(u8),
    Text(u8),
    Binary(&'a [u8]),
}

/// Returns the token at the start, and its length.
fn read_token(bytes: &[u8]) -> Option<(Token<'_>, usize)> {
    let count = |at: usize, test: fn(&u8) -> bool| bytes.skip(at).iter().take_while(|it| test(it)).count();
    Some(match bytes {
        [] => return None,
        [b'{', ..] => (Token::Open, 1),
        [b'}', ..] => (Token::Close, 1),
        [b'\\', b'\'', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
            (Token::Escaped(HEXLOWER_PERMISSIVE.decode(&[*high, *low]).ok()?[0]), 4)
        }
        [b'\\', first, ..] if first.is_ascii_alphabetic() => {
            let name = &bytes[1..1 + count(1, u8::is_ascii_alphabetic)];
            let sign = usize::from(bytes.has_at(1 + name.len(), b"-"));
            let end = 1 + name.len() + sign + count(1 + name.len() + sign, u8::is_ascii_digit);
            let length = end + usize::from(bytes.has_at(end, b" "));
            let number = || str::from_utf8(&bytes[1 + name.len()..end]).ok()?.parse().ok();
            match (name == b"bin").then(number).flatten().and_then(|it| bytes.cut(length, it).ok()) {
                Some(data) => (Token::Binary(data), length + data.len()),
                None => (Token::Word(name), length),
            }
        }
        [b'\\', symbol, ..] => (Token::Escaped(*symbol), 2),
        [other, ..] => (Token::Text(*other), 1),
    })
}

/// Lists tokens, each with its bytes.
fn list_tokens(mut bytes: &[u8]) -> impl Iterator<Item = (Token<'_>, &[u8])> {
    std::iter::from_fn(move || {
        let (token, length) = read_token(bytes)?;
        let source;
        (source, bytes) = bytes.split_at(length);
        Some((token, source))
    })
}

/// Returns the first word of the group that starts here.
fn name_group(bytes: &[u8]) -> &[u8] {
    let is_filler = |it: &Token| matches!(it, Token::Escaped(b'*') | Token::Text(b' ' | b'\r' | b'\n'));
    match list_tokens(bytes).skip(1).map(|it| it.0).find(|it| !is_filler(it)) {
        Some(Token::Word(name)) => name,
        _ => &[],
    }
}

/// Returns the group that starts here.
fn cut_group(bytes: &[u8]) -> io::Result<&[u8]> {
    let (mut depth, mut length) = (0, 0);
    for (token, source) in list_tokens(bytes) {
        length += source.len();
        depth += i32::from(matches!(token, Token::Open)) - i32::from(matches!(token, Token::Close));
        if depth == 0 {
            break;
        }
    }
    require(depth == 0, DAMAGED).map(|()| &bytes[..length])
}

/// Notes the people in a group that is dropped, and returns how many it lists.
fn note_people(group: &[u8], scan: &mut Scan) -> usize {
    let (mut field, mut text, mut count) = (None, Vec::new(), 0);
    let is_list = is_among(name_group(group), "revtbl protusertbl");
    for (token, _) in list_tokens(group) {
        match token {
            Token::Word(it) if is_among(it, "author operator manager atnauthor") => field = Some(Field::Author),
            Token::Word(b"copyright") => field = Some(Field::Copyright),
            Token::Text(b';') if is_list => count += 1,
            Token::Escaped(it) | Token::Text(it) if !b"*\r\n".contains(&it) => text.push(it),
            Token::Open | Token::Close => {
                match field.take().or(is_list.then_some(Field::Author)) {
                    Some(field) => scan.traces.add(field, &text),
                    None => drop(paths::mask(&mut text, &mut scan.traces)),
                }
                text.clear();
            }
            _ => {}
        }
    }
    count
}

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let (mut cleaned, mut at) = (Vec::with_capacity(bytes.len()), 0);
    while let Some((token, length)) = read_token(&bytes[at..]) {
        let name = if matches!(token, Token::Open) { name_group(&bytes[at..]) } else { &[] };
        if name.is_empty() || !(is_among(name, DROPPED) || is_among(name, "revtbl atnauthor pict objdata")) {
            match token {
                // Each names a session of editing.
                Token::Word(it) if it.ends_with(b"rsid") => cleaned.extend([b"\\", it, b"0 "].concat()),
                _ => cleaned.extend(&bytes[at..at + length]),
            }
            at += length;
            continue;
        }
        let group = cut_group(&bytes[at..])?;
        at += group.len();
        match name {
            b"pict" | b"objdata" => cleaned.extend(scrub_data(group, name == b"pict", scan)?),
            b"revtbl" => cleaned.extend(
                format!("{{\\*\\revtbl {}}}", format!("{{{NOBODY};}}").repeat(note_people(group, scan))).bytes(),
            ),
            _ => {
                note_people(group, scan);
                // An empty group ends the word before it, as the dropped one did.
                let rest = match name {
                    b"atnauthor" => format!("{{\\*\\atnauthor {NOBODY}}}"),
                    b"atnid" => "{\\*\\atnid }".into(),
                    _ => "{}".into(),
                };
                cleaned.extend(rest.bytes());
            }
        }
    }
    paths::mask(&mut cleaned, &mut scan.traces);
    Ok(cleaned)
}

/// Cleans a group whose own text is a file in hex digits.
fn scrub_data(group: &[u8], is_picture: bool, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let (mut cleaned, mut digits, mut data, mut depth) = (Vec::new(), Vec::new(), Vec::new(), 0);
    for (token, source) in list_tokens(&group[..group.len() - 1]) {
        depth += i32::from(matches!(token, Token::Open)) - i32::from(matches!(token, Token::Close));
        match token {
            Token::Text(it) if depth == 1 => digits.extend(it.is_ascii_hexdigit().then_some(it)),
            Token::Binary(it) if depth == 1 => data.extend(it),
            _ => cleaned.extend(source),
        }
    }
    data.extend(HEXLOWER_PERMISSIVE.decode(&digits[..digits.len() & !1]).map_err(call_damaged)?);
    let data = match Kind::detect(&data) {
        Kind::Jpeg | Kind::Png => scan.scrub_embedded(&data),
        _ if is_picture || data.is_empty() => opaque::scrub_metafile(data, scan)?,
        _ => scrub_object(data, scan)?,
    };
    for line in data.chunks(64) {
        cleaned.extend(b"\r\n".iter().chain(HEXLOWER_PERMISSIVE.encode(line).as_bytes()));
    }
    cleaned.push(b'}');
    Ok(cleaned)
}

/// Cleans an object of OLE 1: a header with three names, the data, and a preview (MS-OLEDS).
fn scrub_object(mut object: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    const EMBEDDED: usize = 2;
    if object.read_le(4, 4)? != EMBEDDED {
        return opaque::scrub_metafile(object, scan);
    }
    let start = (0..3).try_fold(8, |at, _| object.read_le(at, 4).map(|length| at + 4 + length))?;
    let data = object.cut(start + 4, object.read_le(start, 4)?)?;
    let preview = opaque::scrub_metafile(object[start + 4 + data.len()..].to_vec(), scan)?;
    let data = ole::scrub_native(data, scan)?;
    paths::mask(&mut object[..start], &mut scan.traces);
    Ok([&object[..start], &(data.len() as u32).to_le_bytes(), &data, &preview].concat())
}
