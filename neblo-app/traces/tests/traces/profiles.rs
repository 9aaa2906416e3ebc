//! Tests with the colour profile of a monitor.

use std::io::{Read, Write};

use img_parts::png::{Png, PngChunk};

use crate::media::wrap;
use crate::support::{holds, read, scrub};

fn build_profile() -> Vec<u8> {
    let tags: [(&[u8], &[u8]); 5] = [
        (b"desc", b"desc\0\0\0\0\0\0\0\x0fsecret monitor\0\0"),
        (b"mmod", b"mmod\0\0\0\0secret serial..."),
        (b"rXYZ", b"XYZ \0\0\0\0the reds"),
        (b"dmdd", b"desc\0\0\0\0secret model"),
        (b"meta", b"dict\0\0\0\0secret.."),
    ];
    let (mut table, mut data) = (5u32.to_be_bytes().to_vec(), Vec::new());
    for (name, value) in tags {
        table.extend([name, &(192 + data.len() as u32).to_be_bytes(), &(value.len() as u32).to_be_bytes()].concat());
        data.extend(value);
    }
    let header =
        [&b"appl\x02\x10\0\0mntrRGB XYZ secret date.acsp"[..], &[0; 44], b"secret hash.....", &[0; 28]].concat();
    [&(192 + data.len() as u32).to_be_bytes()[..], &header, &table, &data].concat()
}

/// The profile is split in its table, and the second piece comes first.
pub(crate) fn build_jpeg() -> Vec<u8> {
    let profile = build_profile();
    let encode = |number: u8, piece: &[u8]| {
        [&[0xff, 0xe2], &(piece.len() as u16 + 16).to_be_bytes()[..], b"ICC_PROFILE\0", &[number, 2], piece].concat()
    };
    [&[0xff, 0xd8], &encode(2, &profile[160..])[..], &encode(1, &profile[..160]), &read("plain.jpg")[2..]].concat()
}

#[track_caller]
fn check(cleaned: &[u8]) {
    assert!(
        holds(cleaned, "the reds") && holds(cleaned, "rXYZ") && !holds(cleaned, "secret") && !holds(cleaned, "mmod")
    );
}

#[test]
fn a_profile_keeps_its_colours_and_loses_its_device_and_date() {
    let profile = build_profile();
    let length = profile.len() as u32;
    check(&scrub(&build_jpeg()));
    let chunks = [b"WEBPICCP", &length.to_le_bytes()[..], &profile, b"VP8L\x02\0\0\0ab"].concat();
    check(&scrub(&[b"RIFF", &(chunks.len() as u32).to_le_bytes()[..], &chunks].concat()));
    let header = wrap(b"jp2h", &wrap(b"colr", &[&[2, 0, 0], &profile[..]].concat()));
    check(&scrub(&[wrap(b"jP  ", b"\r\n\x87\n"), header, wrap(b"jp2c", b"pixels")].concat()));

    let mut packed = flate2::write::ZlibEncoder::new(b"secret name\0\0".to_vec(), flate2::Compression::fast());
    packed.write_all(&profile).unwrap();
    let mut png = Png::from_bytes(read("plain.png").into()).unwrap();
    png.chunks_mut().insert(1, PngChunk::new(*b"iCCP", packed.finish().unwrap().into()));
    let cleaned = Png::from_bytes(scrub(&png.encoder().bytes()).into()).unwrap();
    let packed = cleaned.chunk_by_type(*b"iCCP").unwrap().contents().strip_prefix(b"ICC profile\0\0").unwrap();
    let mut unpacked = Vec::new();
    flate2::read::ZlibDecoder::new(packed).read_to_end(&mut unpacked).unwrap();
    check(&unpacked);
}
