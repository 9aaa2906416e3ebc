//! Tests with pictures that hide traces in less usual places.

use std::io::{Cursor, Write};

use exif::{In, Tag};
use img_parts::png::{Png, PngChunk};

use crate::media::wrap;
use crate::support::{WRITER, find, holds, read, scrub};

const XMP: &str =
    "<rdf:RDF><rdf:Description><dc:creator><rdf:li>Test Writer</rdf:li></dc:creator></rdf:Description></rdf:RDF>";

fn add_segment(marker: u8, body: &[u8]) -> Vec<u8> {
    [&[0xff, 0xd8, 0xff, marker], &(body.len() as u16 + 2).to_be_bytes()[..], body, &read("plain.jpg")[2..]].concat()
}

/// Builds a directory from tags, types, counts and values.
fn build_ifd(entries: &[(u16, u16, u32, u32)]) -> Vec<u8> {
    let mut bytes = (entries.len() as u16).to_le_bytes().to_vec();
    for (tag, kind, count, value) in entries {
        bytes
            .extend([&tag.to_le_bytes()[..], &kind.to_le_bytes(), &count.to_le_bytes(), &value.to_le_bytes()].concat());
    }
    [bytes, vec![0; 4]].concat()
}

fn add_exif(parts: &[&[u8]]) -> Vec<u8> {
    add_segment(0xe1, &[b"Exif\0\0II*\0\x08\0\0\0", &parts.concat()[..]].concat())
}

fn read_exif(bytes: &[u8]) -> exif::Exif {
    exif::Reader::new().read_from_container(&mut Cursor::new(bytes)).unwrap()
}

pub(crate) fn build_signed_fractions() -> Vec<u8> {
    add_exif(&[&build_ifd(&[(0x8825, 13, 1, 26)]), &build_ifd(&[(2, 10, 1, 44)]), &[60, 0, 0, 0, 1, 0, 0, 0]])
}

pub(crate) fn build_maker_note() -> Vec<u8> {
    let first = build_ifd(&[(0x10f, 2, 6, 38), (0x8769, 4, 1, 44)]);
    let note = [build_ifd(&[(9, 2, 32, 80)]), format!("{WRITER:\0<32}").into_bytes()].concat();
    add_exif(&[&first, b"Canon\0", &build_ifd(&[(0x927c, 7, 50, 62)]), &note])
}

pub(crate) fn build_jxl() -> Vec<u8> {
    [wrap(b"JXL ", b"\r\n\x87\n"), wrap(b"xml ", XMP.as_bytes()), wrap(b"jxlc", b"\xff\x0apixels")].concat()
}

pub(crate) fn build_psd(layers: &[u8]) -> Vec<u8> {
    let encode = |id: u16, value: &[u8]| {
        [b"8BIM", &id.to_be_bytes()[..], &[0, 0], &(value.len() as u32).to_be_bytes(), value].concat()
    };
    let resources = [encode(0x404, b"\x1c\x02\x50\0\x0bTest Writer"), encode(1039, b"colour")].concat();
    [b"8BPS\0\x01", &[0; 24][..], &(resources.len() as u32).to_be_bytes(), &resources, layers].concat()
}

pub(crate) fn build_bmp() -> Vec<u8> {
    let header = [0, 0, 54, 40, 1, 1, 24 << 16 | 1, 0, 0, 0, 0, 0, 0].map(u32::to_le_bytes);
    [b"BM", header.as_flattened(), b"rgb\0Test Writer"].concat()
}

#[test]
fn places_and_owners_are_found_in_signed_fractions_iptc_and_maker_notes() {
    for (photo, place, authors) in [
        (build_signed_fractions(), true, &[][..]),
        (read("iptc.jpg"), true, &[WRITER]),
        (build_maker_note(), false, &[WRITER]),
    ] {
        let traces = find(&photo);
        assert_eq!(traces.place, place);
        assert_eq!(traces.authors, authors);
        assert_eq!(scrub(&photo), read("plain.jpg"));
    }
}

#[test]
fn compressed_xmp_is_found() {
    let mut packed =
        flate2::write::ZlibEncoder::new(b"XML:com.adobe.xmp\0\x01\0\0\0".to_vec(), flate2::Compression::best());
    packed.write_all(XMP.as_bytes()).unwrap();
    let mut png = Png::from_bytes(read("plain.png").into()).unwrap();
    png.chunks_mut().insert(1, PngChunk::new(*b"iTXt", packed.finish().unwrap().into()));
    let photo = png.encoder().bytes();
    assert_eq!(find(&photo).authors, [WRITER]);
    assert_eq!(scrub(&photo), read("plain.png"));
}

#[test]
fn what_the_warning_does_not_recognise_is_dropped_too() {
    let plain = read("plain.jpg");
    let after_scan = [&plain[..plain.len() - 2], b"\xff\xfe\0\x08secret\xff\xd9"].concat();
    for photo in [add_segment(0xe7, b"secret"), add_segment(0xe2, b"MPF\0secret"), after_scan] {
        assert!(find(&photo).is_empty());
        assert_eq!(scrub(&photo), plain);
    }
}

#[test]
fn the_film_of_a_motion_photo_tells_its_place_and_is_dropped() {
    let photo = [read("plain.jpg"), read("place.mp4")].concat();
    assert!(find(&photo).place);
    assert_eq!(scrub(&photo), read("plain.jpg"));
    let photo = [read("xmp.heic"), wrap(b"mpvd", &read("place.mp4"))].concat();
    assert_eq!(scrub(&photo), scrub(&read("xmp.heic")));
}

#[test]
fn the_mark_of_adobe_rgb_stays_but_no_serial_number_or_date() {
    let exif = read_exif(&scrub(&read("wide.jpg")));
    let mut tags: Vec<_> = exif.fields().map(|it| it.tag).collect();
    tags.sort_by_key(|it| it.number());
    assert_eq!(tags, [Tag::InteroperabilityIndex, Tag::Orientation, Tag::ColorSpace]);
    assert_eq!(exif.get_field(Tag::InteroperabilityIndex, In::PRIMARY).unwrap().display_value().to_string(), "\"R03\"");
}

#[test]
fn a_cleaned_tiff_keeps_its_pixels_and_orientation() {
    let describe = |bytes: &[u8]| {
        let exif = read_exif(bytes);
        let get = |tag| exif.get_field(tag, In::PRIMARY).unwrap().value.get_uint(0).unwrap() as usize;
        (
            get(Tag::ImageWidth),
            get(Tag::Orientation),
            bytes[get(Tag::StripOffsets)..][..get(Tag::StripByteCounts)].to_vec(),
        )
    };
    let cleaned = scrub(&read("place.tif"));
    assert_eq!(describe(&cleaned), describe(&read("place.tif")));
    assert!(!holds(&cleaned, WRITER) && read_exif(&cleaned).get_field(Tag::GPSLatitude, In::PRIMARY).is_none());
}

#[test]
fn other_kinds_of_pictures_keep_only_their_pixels_and_colours() {
    assert_eq!(find(&read("xmp.gif")).authors, [WRITER]);
    // The version in the header has grown with the comment.
    assert_eq!(scrub(&read("xmp.gif"))[6..], read("plain.gif")[6..]);
    assert_eq!(find(&build_jxl()).authors, [WRITER]);
    assert_eq!(scrub(&build_jxl()), [wrap(b"JXL ", b"\r\n\x87\n"), wrap(b"jxlc", b"\xff\x0apixels")].concat());
    assert!(scrub(&build_bmp()).ends_with(b"rgb\0"));
    let cleaned = scrub(&build_psd(b"pixels"));
    assert_eq!(find(&build_psd(b"pixels")).authors, [WRITER]);
    assert!(cleaned.ends_with(b"colourpixels") && !holds(&cleaned, WRITER));
    assert!(crate::support::try_cleaning(&build_psd(b"8BIMlnk2\0\0\x01\0")).unwrap_err().contains("smart objects"));
}
