//! Tells the kind of a file from its first bytes.

use quick_xml::Reader;
use quick_xml::events::Event;

use crate::bytes::{Fields, decode_text, is_among};
use crate::error::{RAW, UNKNOWN};
use crate::{document, media, text};

/// So many bytes decide. The root of an XML file may follow a long licence.
pub(crate) const START: u64 = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Jpeg,
    Png,
    WebP,
    Gif,
    /// TIFF or JPEG XR.
    Tiff,
    Bmp,
    Psd,
    /// JPEG XL or JPEG 2000, in boxes.
    BoxedJpeg,
    /// The bare picture of JPEG XL, which has no room for metadata.
    BareJxl,
    /// EMF, WMF or the like of LibreOffice.
    Metafile,
    Svg,
    /// MP4, MOV, M4A, HEIC or AVIF.
    Mp4,
    /// MP3, AAC or FLAC, with tags around it.
    Sound,
    Ogg,
    /// WAV or AIFF.
    Wave,
    Zip,
    Gzip,
    Tar,
    Pdf,
    Rtf,
    Html,
    /// A flat OpenDocument file, or the package file of an EPUB.
    XmlDocument,
    /// A compound file: an old Office file, or an embedded object.
    Ole,
    Font,
    Text,
    /// A sidecar of a photo.
    Xmp,
    /// A route in GPX, KML or TCX.
    Route,
    /// A format that can tell places or names, and is not read. It has the reason for users.
    Unread(&'static str),
    Unknown,
}

/// Raw photos that do not begin like TIFF, by offset and signature.
const RAW_PHOTOS: [(usize, &[u8]); 10] = [
    (0, b"IIRO"),
    (0, b"IIRS"),
    (0, b"MMOR"),
    (0, b"IIU\0"),
    (0, b"FUJIFILMCCD"),
    (0, b"FOVb"),
    (0, b"\0MRM"),
    (4, b"ftypcrx "),
    (4, b"RED"),
    (6, b"HEAPCCDR"),
];

/// Other formats with metadata about people.
const UNREAD: [(usize, &[u8]); 27] = [
    (8, b"AVI "),
    (0, b"\x1a\x45\xdf\xa3"), // Matroska, WebM
    (0, b"\x30\x26\xb2\x75"), // WMV, WMA
    (0, b"FLV\x01"),
    (0, b".RMF"),
    (0, b"MAC \x96"),
    (0, b"MP+\x07"),
    (0, b"MPCK"),
    (4, b"\x57\x90\x75\x36"), // Audible
    (0, b"II+\0"),            // BigTIFF
    (0, b"MM\0+"),
    (0, b"~\x10\x04\xfe"), // MIE
    (0, b"FWS"),           // Flash
    (0, b"CWS"),
    (0, b"\xc5\xd0\xd3\xc6"), // EPS
    (0, b"gimp xcf"),
    (0, b"Paint Shop Pro Image"),
    (0, b"id=ImageMagick"),
    (0, b"FLIF"),
    (0, b"BPG\xfb"),
    (0, b"SDPX"),
    (0, b"XPDS"),
    (0, b"AT&TFORM"), // DjVu
    (60, b"BOOKMOBI"),
    (128, b"DICM"),
    (0, b"\x06\x06\xed\xf5"),    // InDesign
    (0, b"L\0\0\0\x01\x14\x02"), // A shortcut of Windows
];

impl Kind {
    pub(crate) fn detect(bytes: &[u8]) -> Self {
        let start = &bytes[..bytes.len().min(START as usize)];
        let is_any = |list: &[(usize, &[u8])]| list.iter().any(|(at, it)| start.has_at(*at, it));
        let is_text = text::is_text(start);
        match start {
            // It begins with the name of its first file, which may look like any signature.
            _ if document::tar::read_header(start).is_some() => Self::Tar,
            [b'%', b'P', b'D', b'F', b'-', ..] => Self::Pdf,
            // PostScript and FITS begin as text.
            _ if is_any(&[(0, b"%!PS"), (0, b"SIMPLE  =")]) => Self::Unread(UNKNOWN),
            _ if start.trim_ascii_start().starts_with(b"{\\rt") => Self::Rtf,
            _ if is_text && has_late_pdf_header(start) => Self::Pdf,
            _ if is_text => detect_markup(start),
            _ if is_any(&RAW_PHOTOS) => Self::Unread(RAW),
            _ if is_any(&UNREAD) => Self::Unread(UNKNOWN),
            [0xff, 0xd8, 0xff, ..] => Self::Jpeg,
            [0x89, b'P', b'N', b'G', ..] => Self::Png,
            [b'G', b'I', b'F', b'8', ..] => Self::Gif,
            [b'I', b'I', b'*', 0, ..] | [b'I', b'I', 0xbc, 1, ..] | [b'M', b'M', 0, b'*', ..] => Self::Tiff,
            [b'B', b'M', _, _, _, _, _, _, _, _, _, _, _, _, 12..=124, 0, 0, 0, ..] => Self::Bmp,
            [b'8', b'B', b'P', b'S', ..] => Self::Psd,
            [0xff, 0x0a, ..] => Self::BareJxl,
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Self::Zip,
            [0x1f, 0x8b, 8, ..] => Self::Gzip,
            [0xd0, 0xcf, 0x11, 0xe0, ..] => Self::Ole,
            [b'O', b'g', b'g', b'S', ..] => Self::Ogg,
            [b'I', b'D', b'3', 2..=4, ..] | [b'f', b'L', b'a', b'C', ..] => Self::Sound,
            _ if is_any(&[(0, b"\0\0\0\x0cJXL "), (0, b"\0\0\0\x0cjP  ")]) => Self::BoxedJpeg,
            _ if start.has_at(0, b"RIFF") && start.has_at(8, b"WEBP") => Self::WebP,
            _ if start.has_at(0, b"RIFF") && start.has_at(8, b"WAVE") => Self::Wave,
            _ if start.has_at(0, b"FORM") && start.has_at(8, b"AIF") => Self::Wave,
            _ if start.cut(4, 4).is_ok_and(|it| is_among(it, "ftyp moov mdat wide free skip pnot")) => Self::Mp4,
            _ if is_any(&[(40, b" EMF"), (0, b"\xd7\xcd\xc6\x9a"), (0, b"\x01\0\x09\0\0"), (0, b"VCLMTF")]) => {
                Self::Metafile
            }
            _ if is_any(&[(0, b"\0\x01\0\0\0"), (0, b"OTTO"), (0, b"wOFF"), (0, b"wOF2"), (0, b"true\0")]) => {
                Self::Font
            }
            _ if media::sound::starts_with_frames(start) => Self::Sound,
            _ if has_late_pdf_header(start) => Self::Pdf,
            _ => Self::Unknown,
        }
    }
}

/// Readers accept a PDF file with up to a kilobyte of other bytes before it.
fn has_late_pdf_header(start: &[u8]) -> bool {
    let Some(at) = memchr::memmem::find(&start[..start.len().min(1024)], b"%PDF-") else { return false };
    let is_in_line = start[..at].last().is_some_and(|it| it.is_ascii_graphic());
    !is_in_line && start[at..].holds(b" 0 obj")
}

/// Tells documents in XML and HTML from other text, by their root.
fn detect_markup(start: &[u8]) -> Kind {
    let text = decode_text(start);
    // A cut within a character makes UTF-8 read as Latin-1, and its mark with it.
    let text = text.trim_start_matches(['\u{feff}', 'ï', '»', '¿']).trim_start();
    let mut reader = Reader::from_str(text);
    loop {
        match reader.read_event() {
            Ok(Event::DocType(it)) if it.clone().into_inner().to_lowercase().starts_with("html") => return Kind::Html,
            Ok(Event::Decl(_) | Event::PI(_) | Event::Comment(_) | Event::DocType(_)) => {}
            Ok(Event::Text(it)) if it.clone().into_inner().trim().is_empty() => {}
            Ok(Event::Start(root) | Event::Empty(root)) => {
                let is_in = |space: &str| root.attributes_raw().contains(space);
                return match root.local_name().as_ref() {
                    "svg" => Kind::Svg,
                    "html" | "HTML" | "head" | "HEAD" => Kind::Html,
                    "xmpmeta" | "xapmeta" => Kind::Xmp,
                    "RDF" if text.contains("ns.adobe.com") || text.contains("ns.exiftool.") => Kind::Xmp,
                    "gpx" | "kml" | "TrainingCenterDatabase" => Kind::Route,
                    "document" if is_in("opendocument") => Kind::XmlDocument,
                    "package" if is_in("idpf.org") => Kind::XmlDocument,
                    "wordDocument" | "Workbook" | "package" if is_in("schemas.microsoft.com/office") => {
                        Kind::Unread(UNKNOWN)
                    }
                    "Workbook" if is_in("schemas-microsoft-com") => Kind::Unread(UNKNOWN),
                    _ => Kind::Text,
                };
            }
            _ => return Kind::Text,
        }
    }
}
