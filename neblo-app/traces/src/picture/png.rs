//! PNG.

use std::io::{self, Read};

use data_encoding::HEXLOWER_PERMISSIVE;
use flate2::Compression;
use flate2::read::{ZlibDecoder, ZlibEncoder};
use img_parts::Bytes;
use img_parts::png::{Png, PngChunk};

use super::icc;
use crate::bytes::{Fields, decode_text, is_among};
use crate::error::{DAMAGED, call_damaged, require};
use crate::metadata::{self, exif, iptc, paths, properties};
use crate::scan::Scan;

pub(crate) const SIGNATURE: &[u8] = b"\x89PNG\r\n\x1a\n";
/// The chunks that decide how a picture looks. A cleaned copy has no others.
const NEEDED: &str =
    "IHDR PLTE IDAT IEND tRNS cHRM gAMA iCCP sBIT sRGB cICP mDCV cLLI bKGD pHYs sTER acTL fcTL fdAT CgBI npTc";

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let bytes = Bytes::from(bytes);
    let png = Png::from_bytes(bytes.clone()).map_err(call_damaged);
    let length = png.as_ref().map_or(0, Png::len);
    metadata::search(bytes.skip(length), &mut scan.traces);
    reduce(png?, scan)
}

pub(crate) fn reduce(mut png: Png, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let mut kept_exif = None;
    for chunk in png.chunks().iter().filter(|it| !is_among(it.kind(), NEEDED)) {
        let (name, value) = match &chunk.kind() {
            b"tEXt" | b"zTXt" | b"iTXt" => read_text(chunk, scan).unwrap_or_default(),
            _ => (String::new(), chunk.contents().to_vec()),
        };
        metadata::search(&value, &mut scan.traces);
        iptc::note(&value, &mut scan.traces);
        kept_exif = kept_exif.or_else(|| exif::reduce(&value, scan.keeps_time_taken()));
        match properties::classify(&name) {
            Some(field) => scan.traces.add(field, &value),
            None => drop(paths::mask(&mut value.clone(), &mut scan.traces)),
        }
    }
    let chunks = png.chunks_mut();
    chunks.retain(|it| is_among(it.kind(), NEEDED));
    if scan.is_cleaning {
        // Viewers ignore a profile that they cannot unpack.
        chunks.retain_mut(|it| &it.kind() != b"iCCP" || scrub_profile(it, scan).is_ok());
    }
    let picture = chunks.iter().position(|it| &it.kind() == b"IDAT");
    require(picture.is_some(), DAMAGED)?;
    if let Some((at, kept)) = picture.zip(kept_exif) {
        chunks.insert(at, PngChunk::new(*b"eXIf", kept.into()));
    }
    Ok(png.encoder().bytes().into())
}

/// Cleans a colour profile, and replaces its name.
fn scrub_profile(chunk: &mut PngChunk, scan: &mut Scan) -> io::Result<()> {
    let packed = chunk.contents().skip(chunk.contents().cut_c_string(0).len() + 2);
    let (mut profile, mut contents) = (scan.unpack(ZlibDecoder::new(packed))?, b"ICC profile\0\0".to_vec());
    icc::scrub(&mut profile);
    ZlibEncoder::new(&profile[..], Compression::default()).read_to_end(&mut contents)?;
    *chunk = PngChunk::new(*b"iCCP", contents.into());
    Ok(())
}

/// Returns the name and the unpacked value of a chunk of text.
fn read_text(chunk: &PngChunk, scan: &mut Scan) -> io::Result<(String, Vec<u8>)> {
    let name = chunk.contents().cut_c_string(0);
    let rest = chunk.contents().skip(name.len() + 1);
    let (is_packed, value) = match &chunk.kind() {
        b"tEXt" => (false, rest),
        b"zTXt" => (true, rest.skip(1)),
        // A language and a translated name come first.
        _ => (rest.first() == Some(&1), rest.skip(2).splitn(3, |&it| it == 0).last().unwrap_or_default()),
    };
    let mut value = if is_packed { scan.unpack(ZlibDecoder::new(value))? } else { value.to_vec() };
    // ImageMagick writes Exif, IPTC and XMP as a name, a length and hex digits.
    if name.starts_with(b"Raw profile type") {
        let words = value.split(u8::is_ascii_whitespace).filter(|it| !it.is_empty());
        let digits: Vec<_> =
            words.skip_while(|it| !it[0].is_ascii_digit() || it.ends_with(b"bim")).skip(1).flatten().copied().collect();
        value = HEXLOWER_PERMISSIVE.decode(&digits).map_err(call_damaged)?;
    }
    Ok((decode_text(name), value))
}
