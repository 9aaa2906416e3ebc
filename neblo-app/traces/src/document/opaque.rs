//! Finds photos, PDF files and paths within bytes whose structure is not read, such as the drawings of Office.

use std::io;

use data_encoding::{BASE64, BASE64_NOPAD};
use img_parts::Bytes;
use img_parts::png::Png;
use memchr::memmem;

use crate::bytes::Fields;
use crate::error::{call_damaged, require};
use crate::metadata::{paths, properties};
use crate::picture::{jpeg, png};
use crate::scan::Scan;

pub(crate) const DOES_NOT_FIT: &str = "it holds a picture that cannot be cleaned";

/// Each PNG that cannot be read may cost a pass over all bytes.
const MAX_BROKEN: usize = 64;

pub(crate) fn scrub_metafile(mut bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    // Office for Mac keeps each pasted drawing as a PDF file too.
    let mut at = 0;
    while let Some(start) = memmem::find(&bytes[at..], b"%PDF-").map(|it| at + it) {
        let next = memmem::find(&bytes[start + 1..], b"%PDF-").map_or(bytes.len(), |it| start + 1 + it);
        at = next;
        let Some(end) = memmem::rfind(&bytes[start..next], b"%%EOF").map(|it| start + it + 5) else { continue };
        let mut cleaned = scan.scrub_embedded(&bytes[start..end]);
        if let Some(last) = memmem::rfind(&cleaned, b"startxref") {
            require(cleaned.len() <= end - start, DOES_NOT_FIT)?;
            cleaned.splice(last..last, vec![b'\n'; end - start - cleaned.len()]);
            bytes[start..end].copy_from_slice(&cleaned);
        }
    }
    scrub_in_place(&mut bytes, scan)?;
    Ok(bytes)
}

/// Cleans the JPEG and PNG pictures, the XMP and the paths among other bytes. No byte moves.
pub(crate) fn scrub_in_place(bytes: &mut [u8], scan: &mut Scan) -> io::Result<()> {
    let mut at = 0;
    while let Some(start) = memmem::find(bytes.skip(at), b"\xff\xd8\xff").map(|it| at + it) {
        at = start
            + if jpeg::starts_with_metadata(&bytes[start..]) { jpeg::blank(&mut bytes[start..], scan)? } else { 3 };
    }
    if bytes.holds(png::SIGNATURE) {
        let (original, mut end, mut broken) = (Bytes::copy_from_slice(bytes), 0, 0);
        for start in memmem::find_iter(&original, png::SIGNATURE) {
            if start < end {
                continue;
            }
            let Ok(picture) = Png::from_bytes(original.slice(start..)) else {
                // The format around it has split it, or it is none.
                broken += 1;
                require(broken <= MAX_BROKEN, DOES_NOT_FIT)?;
                continue;
            };
            end = start + picture.len();
            let cleaned = png::reduce(picture, scan)?;
            require(cleaned.len() <= end - start, DOES_NOT_FIT)?;
            bytes.zero(start..end);
            bytes[start..start + cleaned.len()].copy_from_slice(&cleaned);
        }
    }
    for packet in properties::locate_xmp(bytes) {
        properties::note(&bytes[packet.clone()], &mut scan.traces);
        // A zero is part of a header that the format around it has put in between.
        require(!bytes[packet.clone()].contains(&0), DOES_NOT_FIT)?;
        bytes[packet].fill(b' ');
    }
    paths::mask_binary(bytes, &mut scan.traces);
    Ok(())
}

/// Cleans a file that is written in Base64. The text stays as it is if the file does.
pub(crate) fn scrub_base64(text: &str, scan: &mut Scan) -> io::Result<String> {
    // XML writes the breaks between lines as references, such as `&#10;`.
    let lines = text
        .split('&')
        .enumerate()
        .map(|(index, it)| if index == 0 { it } else { it.split_once(';').map_or(it, |it| it.1) });
    let digits: Vec<_> = lines.flat_map(str::bytes).filter(|it| !it.is_ascii_whitespace() && *it != b'=').collect();
    let mut lenient = BASE64_NOPAD.specification();
    lenient.check_trailing_bits = false;
    let file = lenient.encoding().map_err(call_damaged)?.decode(&digits).map_err(call_damaged)?;
    let cleaned = scan.scrub_embedded(&file);
    Ok(if cleaned == file { text.to_owned() } else { BASE64.encode(&cleaned) })
}

/// Cleans the pictures, films and documents in `data:` links.
pub(crate) fn scrub_data_urls(text: &[u8], scan: &mut Scan) -> io::Result<Vec<u8>> {
    const MARK: &[u8] = b";base64,";
    let (mut cleaned, mut at) = (Vec::new(), 0);
    while let Some(start) = memmem::find(&text[at..], MARK).map(|it| at + it + MARK.len()) {
        let length =
            text[start..].iter().take_while(|it| it.is_ascii_alphanumeric() || b"+/=&#; \t\r\n".contains(it)).count();
        let data = String::from_utf8_lossy(&text[start..start + length]);
        let data = data.split("&quot").next().unwrap_or_default();
        let data = data.find('=').map_or(data, |end| &data[..end + if data[end..].starts_with("==") { 2 } else { 1 }]);
        let kind = &text[start.saturating_sub(48).max(at)..start];
        let is_media =
            ["image/", "video/", "audio/", "/pdf"].iter().any(|it| kind.holds(it.as_bytes())) && !kind.holds(b"icon");
        cleaned.extend(&text[at..start]);
        cleaned.extend(if is_media { scrub_base64(data, scan)? } else { data.to_owned() }.as_bytes());
        at = start + data.len();
    }
    cleaned.extend(&text[at..]);
    Ok(cleaned)
}
