//! Exif: what it tells, and the few fields that decide how a picture looks.

use super::ifd::{Entry, Ifd, SHORT, Tiff, Writer};
use super::{iptc, makers, paths, properties};
use crate::Traces;
use crate::bytes::{Fields, decode_utf16};
use crate::traces::{Field, MAX_FIELD};

const ORIENTATION: usize = 0x112;
const RESOLUTION: [usize; 3] = [0x11a, 0x11b, 0x128];
const EXIF_IFD: usize = 0x8769;
const GPS_IFD: usize = 0x8825;
const INTEROP_IFD: usize = 0xa005;
const COLOUR_SPACE: usize = 0xa001;
const GAMMA: usize = 0xa500;
/// When the photo was taken, its time zone, and the fraction of its second.
const TIME_TAKEN: [usize; 3] = [0x9003, 0x9011, 0x9291];
/// The white point and the primary colours.
const CHROMATICITIES: [usize; 2] = [0x13e, 0x13f];

/// Opens Exif data. Some programs write the prefix of JPEG in other formats too.
fn open(bytes: &[u8]) -> Option<Tiff<'_>> {
    Tiff::open(if bytes.starts_with(b"Exif\0") { bytes.skip(6) } else { bytes })
}

pub(crate) fn note(bytes: &[u8], traces: &mut Traces) {
    let Some(tiff) = open(bytes) else { return };
    let first = tiff.read_first();
    note_ifd(&tiff, &first, traces);
    if first.next != 0 {
        note_ifd(&tiff, &tiff.read_ifd(first.next), traces);
    }
}

/// Notes the traces of the directory of one picture, and of those that it points to.
pub(crate) fn note_ifd(tiff: &Tiff, ifd: &Ifd, traces: &mut Traces) {
    let exif = tiff.follow(ifd, EXIF_IFD);
    for ifd in [ifd, &exif] {
        let text = |tag| &ifd.get_bytes(tag)[..ifd.get_bytes(tag).len().min(MAX_FIELD)];
        // The artist, the owner of the camera, the photographer and the editor.
        [0x13b, 0xa430, 0xa437, 0xa438].into_iter().for_each(|tag| traces.add(Field::Author, text(tag)));
        traces.add(Field::Copyright, text(0x8298));
        // The maker, the model, and the serial numbers of body and lens.
        [0x10f, 0x110, 0xa431, 0xa435].into_iter().for_each(|tag| traces.add(Field::Device, text(tag)));
        traces.add_author(&decode_utf16(text(0x9c9d), false));
        paths::mask(&mut text(0x10d).to_vec(), traces);

        let gps = tiff.follow(ifd, GPS_IFD);
        // Latitude and longitude, of the camera and of its target. A phone that knows no place writes zeros.
        traces.place |=
            [2, 4, 20, 22].iter().any(|&tag| tiff.list_numbers(&gps, tag).step_by(2).take(3).any(|it| it != 0));
    }
    properties::note(ifd.get_bytes(0x2bc), traces);
    iptc::note(ifd.get_bytes(0x83bb), traces);
    iptc::note_resources(ifd.get_bytes(0x8649), traces);
    if let Some(note) = exif.get(0x927c) {
        makers::note_maker_note(tiff, ifd.get_bytes(0x10f), note, traces);
    }
}

/// Writes Exif data with the orientation, the resolution the mark of Adobe RGB, and perhaps the time taken.
/// Returns `None` if viewers assume the same without.
pub(crate) fn reduce(bytes: &[u8], keeps_time: bool) -> Option<Vec<u8>> {
    let tiff = open(bytes)?;
    let (first, mut writer) = (tiff.read_first(), Writer::new(tiff.is_big_endian));
    let turn = tiff.get_number(&first, ORIENTATION).filter(|it| (2..=8).contains(it));
    let mut kept: Vec<_> = turn.map(|it| writer.make_entry(ORIENTATION, SHORT, &[it])).into_iter().collect();
    let fraction: Vec<_> = tiff.list_numbers(&first, RESOLUTION[0]).take(2).collect();
    if matches!(fraction[..], [dots, per] if dots.checked_div(per).is_some_and(|it| it > 1 && it != 72)) {
        kept.extend(select(&first, &RESOLUTION));
    }
    let (exif, is_adobe_rgb) = (tiff.follow(&first, EXIF_IFD), is_adobe_rgb(&tiff, &first));
    let mut inner = select(&exif, if keeps_time { &TIME_TAKEN } else { &[] });
    inner.retain(|it| it.value.iter().all(|byte| b"0123456789:+- \0".contains(byte)));
    if is_adobe_rgb {
        kept.extend(select(&first, &CHROMATICITIES));
        inner.extend(select(&exif, &[COLOUR_SPACE, GAMMA]));
    }
    let has_inner = is_adobe_rgb || !inner.is_empty();
    if kept.is_empty() && !has_inner {
        return None;
    }
    let mut pointer = writer.append_ifd(Writer::FIRST, kept, has_inner.then_some(EXIF_IFD));
    if has_inner {
        pointer = writer.append_ifd(pointer, inner, is_adobe_rgb.then_some(INTEROP_IFD));
    }
    if is_adobe_rgb {
        writer.append_ifd(pointer, select(&tiff.follow(&exif, INTEROP_IFD), &[1]), None);
    }
    Some(writer.bytes)
}

/// Cameras mark Adobe RGB in Exif alone. Without the mark, viewers take the colours for sRGB.
fn is_adobe_rgb(tiff: &Tiff, first: &Ifd) -> bool {
    let exif = tiff.follow(first, EXIF_IFD);
    tiff.follow(&exif, INTEROP_IFD).get_bytes(1).starts_with(b"R03") || tiff.get_number(&exif, COLOUR_SPACE) == Some(2)
}

/// Copies entries. The longest that is kept has six fractions.
fn select<'a>(ifd: &Ifd<'a>, tags: &[usize]) -> Vec<Entry<'a>> {
    tags.iter().filter_map(|&tag| ifd.get(tag)).filter(|it| (1..=48).contains(&it.value.len())).cloned().collect()
}
