//! Traces in photos. Cleaning never decodes a picture, so it loses no quality.

use std::io::{self, BufRead, Cursor, Read, Seek, SeekFrom};

use exif::{Exif, Field, In, Tag, Value};
use img_parts::jpeg::{Jpeg, markers};
use img_parts::webp::CHUNK_XMP;
use img_parts::{Bytes, DynImage, ImageEXIF};
use memchr::memmem;

use crate::{MAX_BYTES, Traces, refuse, xml};

/// Programs put XMP before or after the picture. So many bytes are searched at each end.
const XMP_WINDOW: u64 = 256 << 10;

/// The chunks of a PNG that decide how it looks. A cleaned copy has no others.
const PNG_PICTURE: [&[u8; 4]; 17] = [
    b"IHDR", b"PLTE", b"IDAT", b"IEND", b"tRNS", b"cHRM", b"gAMA", b"iCCP", b"sBIT", b"sRGB", b"cICP", b"mDCV",
    b"bKGD", b"pHYs", b"acTL", b"fcTL", b"fdAT",
];

pub(crate) fn is_photo(start: &[u8]) -> bool {
    const STARTS: [&[u8]; 4] = [b"\xff\xd8\xff", b"\x89PNG", b"II*\0", b"MM\0*"];
    STARTS.iter().any(|it| start.starts_with(it)) || start.get(8..12) == Some(b"WEBP") || is_heif(start)
}

fn is_heif(start: &[u8]) -> bool {
    matches!(start.get(4..12), Some(b"ftypheic" | b"ftypheix" | b"ftypmif1" | b"ftypmsf1" | b"ftypavif"))
}

pub(crate) fn find(file: &mut (impl BufRead + Seek), traces: &mut Traces) -> io::Result<()> {
    let size = file.seek(SeekFrom::End(0))?;
    if size > MAX_BYTES {
        return Err(refuse("the file is too large"));
    }
    file.rewind()?;
    let exif = read_exif(file).map(|exif| exif.iter().for_each(|it| note_exif(it, traces)));
    let windows = match size.checked_sub(2 * XMP_WINDOW) {
        Some(_) => vec![(0, XMP_WINDOW), (size - XMP_WINDOW, XMP_WINDOW)],
        None => vec![(0, size)],
    };
    for (start, length) in windows {
        let mut window = Vec::with_capacity(length as usize);
        file.seek(SeekFrom::Start(start))?;
        file.by_ref().take(length).read_to_end(&mut window)?;
        xml::find_in_xmp(&window, traces)?;
    }
    exif
}

fn read_exif(file: &mut (impl BufRead + Seek)) -> io::Result<Option<Exif>> {
    // Many cameras write a broken field or two. The others count all the same.
    let read = exif::Reader::new().continue_on_error(true).read_from_container(file);
    match read.or_else(|error| error.distill_partial_result(drop)) {
        Ok(exif) => Ok(Some(exif)),
        Err(exif::Error::NotFound(_)) => Ok(None),
        Err(error) => Err(refuse(error)),
    }
}

fn note_exif(exif: &Exif, traces: &mut Traces) {
    let get = |tag| exif.get_field(tag, In::PRIMARY).map(|field| &field.value);
    for tag in [Tag::GPSLatitude, Tag::GPSLongitude] {
        // A phone that knows no place writes zeros.
        traces.place |= matches!(get(tag), Some(Value::Rational(parts)) if parts.iter().any(|it| it.num != 0));
    }
    for tag in [Tag::Artist, Tag::CameraOwnerName] {
        if let Some(Value::Ascii(names)) = get(tag) {
            names.iter().for_each(|name| traces.add_author(&String::from_utf8_lossy(name)));
        }
    }
}

/// Adds the traces of a photo within a document. A damaged one does not hide the traces of the rest.
pub(crate) fn find_embedded(bytes: &[u8], traces: &mut Traces) {
    let _ = find(&mut Cursor::new(bytes), traces);
}

/// Cleans a photo within a document, if it tells something.
pub(crate) fn clean_embedded(bytes: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let mut traces = Traces::default();
    find_embedded(bytes, &mut traces);
    (!traces.is_empty()).then(|| clean(bytes.to_vec())).transpose()
}

pub(crate) fn clean(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    let exif = read_exif(&mut Cursor::new(&bytes))?;
    let kept = exif.as_ref().map(keep_orientation).transpose()?;
    if is_heif(&bytes) {
        return clean_heif(bytes, exif.as_ref().map(Exif::buf).zip(kept));
    }
    let kept = kept.map(Bytes::from);
    let cleaned = match DynImage::from_bytes(bytes.into()).map_err(refuse)? {
        Some(DynImage::Jpeg(jpeg)) => clean_jpeg(jpeg, kept),
        Some(DynImage::Png(mut png)) => {
            png.chunks_mut().retain(|chunk| PNG_PICTURE.contains(&&chunk.kind()));
            png.set_exif(kept);
            png.encoder().bytes()
        }
        Some(DynImage::WebP(mut webp)) => {
            webp.remove_chunks_by_id(CHUNK_XMP);
            webp.set_exif(kept);
            webp.encoder().bytes()
        }
        None => return Err(refuse("TIFF and raw photos cannot be cleaned")),
    };
    Ok(cleaned.into())
}

/// Writes Exif data that hold the orientation alone. Without it, a photo that was taken upright lies on its side.
fn keep_orientation(exif: &Exif) -> io::Result<Vec<u8>> {
    let turn = exif.get_field(Tag::Orientation, In::PRIMARY).and_then(|field| field.value.get_uint(0));
    let value = Value::Short(vec![turn.and_then(|it| it.try_into().ok()).unwrap_or(1)]);
    let field = Field { tag: Tag::Orientation, ifd_num: In::PRIMARY, value };
    let mut writer = exif::experimental::Writer::new();
    writer.push_field(&field);
    let mut written = Cursor::new(Vec::new());
    writer.write(&mut written, exif.little_endian()).map_err(refuse)?;
    Ok(written.into_inner())
}

fn clean_jpeg(mut jpeg: Jpeg, exif: Option<Bytes>) -> Bytes {
    jpeg.segments_mut().retain(|segment| match segment.marker() {
        markers::APP0 => segment.contents().starts_with(b"JFIF\0"),
        markers::APP2 => segment.contents().starts_with(b"ICC_PROFILE\0"),
        markers::APP14 => segment.contents().starts_with(b"Adobe"),
        markers::APP0..=markers::APP15 | markers::COM => false,
        _ => true,
    });
    jpeg.set_exif(exif);
    let picture = jpeg.segments().last().map_or(0, |scan| scan.len_with_entropy() - scan.len());
    let mut bytes = jpeg.encoder().bytes();
    // Phones put a short film or more pictures after the end mark. These tell the place again.
    let start = bytes.len() - picture;
    if let Some(end) = memmem::find(&bytes[start..], &[markers::P, markers::EOI]) {
        bytes.truncate(start + end + 2);
    }
    bytes
}

/// Overwrites Exif and XMP where they lie. A HEIF file has tables of offsets, so no byte may move.
fn clean_heif(mut bytes: Vec<u8>, exif: Option<(&[u8], Vec<u8>)>) -> io::Result<Vec<u8>> {
    if let Some((old, mut new)) = exif.filter(|(old, new)| new.len() <= old.len()) {
        new.resize(old.len(), 0);
        let copies: Vec<_> = memmem::find_iter(&bytes, old).collect();
        for start in copies {
            bytes[start..start + old.len()].copy_from_slice(&new);
        }
    }
    for packet in xml::locate_xmp(&bytes) {
        let mut traces = Traces::default();
        xml::find_in_xmp(&bytes[packet.clone()], &mut traces)?;
        if !traces.is_empty() {
            bytes[packet].fill(b' ');
        }
    }
    Ok(bytes)
}
