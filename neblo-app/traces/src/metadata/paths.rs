//! Login names in paths, as in `C:\Users\NAME\` and `/home/NAME/`.

use crate::Traces;
use crate::bytes::{decode_text, is_among};
use crate::traces::is_name;

/// The folders whose children are named after their users, in lower case. The last two are on servers.
const HOMES: [&str; 10] = [
    "users",
    "home",
    "documents and settings",
    "documents%20and%20settings",
    "dokumente und einstellungen",
    "dokumente%20und%20einstellungen",
    "docume~1",
    "dokume~1",
    "my.sharepoint.com/personal",
    "d.docs.live.net",
];
/// The longest login name, and the longest start of a path before it, in bytes.
const LONGEST: usize = 120;

/// Overwrites each login name with hyphens, and returns whether there was one. No byte moves, so binary formats stay whole.
pub(crate) fn mask(bytes: &mut [u8], traces: &mut Traces) -> bool {
    let mut is_masked = false;
    let mut at = 0;
    while let Some(found) = memchr::memchr3(b'/', b'\\', b':', &bytes[at..]) {
        at += found + 1;
        if let Some(name) = locate_login(bytes, at - 1) {
            let login = decode_text(&bytes[name.clone()]).replace("%20", " ");
            if is_name(&login) {
                traces.add_author(&login);
                bytes[name].fill(b'-');
                is_masked = true;
            }
        }
    }
    is_masked
}

/// Does the same in bytes that may also hold UTF-16, in either order.
pub(crate) fn mask_binary(bytes: &mut [u8], traces: &mut Traces) -> bool {
    let mut is_masked = mask(bytes, traces);
    // Big-endian text reads as little-endian from its second byte on.
    for start in 0..bytes.len().min(2) {
        let units = bytes[start..].as_chunks_mut::<2>().0;
        let narrow = |unit: &[u8; 2]| if unit[1] == 0 { unit[0] } else { b'_' };
        let mut narrowed: Vec<_> = units.iter().map(narrow).collect();
        if mask(&mut narrowed, traces) {
            units
                .iter_mut()
                .zip(narrowed)
                .filter(|(old, new)| narrow(old) != *new)
                .for_each(|(old, new)| *old = [new, 0]);
            is_masked = true;
        }
    }
    is_masked
}

pub(crate) fn mask_text(text: &str, traces: &mut Traces) -> Option<String> {
    let mut bytes = text.as_bytes().to_vec();
    mask(&mut bytes, traces).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

/// Leaves the account and its password out of the settings for a database, and masks their paths.
pub(crate) fn mask_connection(settings: &str, traces: &mut Traces) -> String {
    let is_secret =
        |key: &str| is_among(key.to_lowercase().replace(' ', ""), "uid userid user pwd password wsid workstationid");
    let kept: Vec<_> = settings
        .split(';')
        .map(|it| match it.split_once('=') {
            // The semicolon after an ampersand ends a character of XML, and must stay.
            Some((key, value)) if is_secret(key) => format!("{key}={}", value.find('&').map_or("", |at| &value[at..])),
            _ => it.to_owned(),
        })
        .collect();
    let kept = kept.join(";");
    mask_text(&kept, traces).unwrap_or(kept)
}

/// Returns the name that follows a separator, if a folder of users comes before it.
fn locate_login(bytes: &[u8], separator: usize) -> Option<std::ops::Range<usize>> {
    let is_separator = |it: &u8| b"/\\:".contains(it);
    let ends_path = |it: &u8| *it < b' ' || b"\"<>|*?{}".contains(it);
    let before = &bytes[separator.saturating_sub(LONGEST)..separator];
    let ends_with = |it: &str| {
        before.len().checked_sub(it.len()).is_some_and(|at| before[at..].eq_ignore_ascii_case(it.as_bytes()))
    };
    let home = HOMES.into_iter().find(|it| ends_with(it))?;
    let lead = before[..before.len() - home.len()].rsplit(|it| ends_path(it) || *it == b' ').next()?;
    let is_on_server = home.contains('.');
    // Web sites have folders with the short names too.
    let is_on_web =
        home.len() <= "users".len() && lead.windows(4).any(|it| it.eq_ignore_ascii_case(b"http") || it == b"www.");
    // Old paths of macOS have colons throughout. Elsewhere, "Home:" is a word.
    let is_path = match bytes[separator] {
        b':' => lead.ends_with(b":"),
        _ => lead.last().is_none_or(is_separator),
    };
    if !is_on_server && (is_on_web || !is_path) {
        return None;
    }
    // RTF and fields of Word double each backslash.
    let start = separator + bytes[separator..].iter().take(4).take_while(|it| **it == bytes[separator]).count();
    let rest = &bytes[start..bytes.len().min(start + LONGEST)];
    // RTF writes a letter outside of ASCII as `\'e9`.
    let is_end = |at: &usize| (is_separator(&rest[*at]) && rest.get(at + 1) != Some(&b'\'')) || ends_path(&rest[*at]);
    let length = (0..rest.len()).find(is_end).or((rest.len() < LONGEST).then_some(rest.len()))?;
    let is_whole = rest.get(length).is_some_and(is_separator) || (!lead.is_empty() && !rest[..length].contains(&b' '));
    is_whole.then_some(start..start + length)
}
