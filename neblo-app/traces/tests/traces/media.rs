//! Tests with films and sound.

use std::io::{Seek, SeekFrom, Write};

use memchr::memmem;
use neblo_traces::{MAX_BYTES, Remark};

use crate::support::{WRITER, find, holds, inspect, list_remarks, read, scrub, store, try_cleaning};

pub(crate) fn wrap(kind: &[u8; 4], body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 8).to_be_bytes(), kind, body].concat()
}

/// Builds a track with one sample.
fn build_track(handler: &[u8; 4], format: &[u8; 4], offset: u32, length: u32) -> Vec<u8> {
    let table = |kind, numbers: &[u32]| wrap(kind, &numbers.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<_>>());
    let formats = wrap(b"stsd", &[&[0, 0, 0, 0, 0, 0, 0, 1], &wrap(format, &[0; 80])[..]].concat());
    let tables = [
        formats,
        table(b"stsc", &[0, 1, 1, 1, 1]),
        table(b"stsz", &[0, 0, 1, length]),
        table(b"stco", &[0, 1, offset]),
    ];
    let handler = wrap(b"hdlr", &[&[0; 8], &handler[..], &[0; 12], b"Test Camera"].concat());
    wrap(b"trak", &wrap(b"mdia", &[handler, wrap(b"minf", &wrap(b"stbl", &tables.concat()))].concat()))
}

pub(crate) fn build_drive() -> Vec<u8> {
    let samples: [(&[u8; 4], &[u8; 4], &[u8]); 4] = [
        (b"vide", b"avc1", b"frames"),
        (b"meta", b"gpmd", b"GPS5 secret"),
        (b"sbtl", b"tx3g", b"\0\x05Hello"),
        (b"sbtl", b"tx3g", b"\0\x1712.34567 34.5678 secret"),
    ];
    let (mut data, mut tracks) = (Vec::new(), Vec::new());
    for (handler, format, sample) in samples {
        tracks.extend(build_track(handler, format, 8 + data.len() as u32, sample.len() as u32));
        data.extend([sample, b"secret between samples"].concat());
    }
    [wrap(b"mdat", &data), wrap(b"moov", &tracks), b"secret trailer".to_vec()].concat()
}

fn cut_box<'a>(film: &'a [u8], kind: &str) -> (usize, &'a [u8]) {
    let at = memmem::find(film, kind.as_bytes()).unwrap() - 4;
    (at, &film[at..][..u32::from_be_bytes(film[at..at + 4].try_into().unwrap()) as usize])
}

#[test]
fn a_film_loses_place_owner_device_and_date_but_no_sample() {
    for name in ["place.mp4", "place.mov"] {
        let (film, cleaned) = (read(name), scrub(&read(name)));
        assert!(find(&film).place, "{name}");
        assert_eq!(find(&film).authors, [WRITER], "{name}");
        assert!(["Test ", "+12.345", "loci", "Handler"].iter().all(|it| !holds(&cleaned, it)), "{name}");
        assert_ne!(cut_box(&film, "mvhd").1[12..20], [0; 8], "{name}");
        assert_eq!(cut_box(&cleaned, "mvhd").1[12..20], [0; 8], "{name}");
        for kind in ["mdat", "stco", "stsz", "stts"] {
            assert_eq!(cut_box(&cleaned, kind), cut_box(&film, kind), "{name}: {kind}");
        }
    }
}

#[test]
fn tracks_of_positions_and_data_between_samples_are_dropped_but_subtitles_stay() {
    assert!(find(&build_drive()).place);
    let cleaned = scrub(&build_drive());
    assert!(["secret", "gpmd", "Test Camera"].iter().all(|it| !holds(&cleaned, it)));
    for sample in [&b"frames"[..], b"Hello"] {
        assert_eq!(memmem::find(&cleaned, sample), memmem::find(&build_drive(), sample));
    }
    assert_eq!(memmem::find_iter(&cleaned, b"trak").count(), 2);
}

#[test]
fn a_film_whose_frames_have_exif_is_refused() {
    let frame = read("place.jpg");
    let film = [wrap(b"mdat", &frame), wrap(b"moov", &build_track(b"vide", b"jpeg", 8, frame.len() as u32))].concat();
    assert!(find(&film).place);
    assert_eq!(try_cleaning(&film).unwrap_err(), "it has data of the camera within its frames");
}

#[test]
fn a_film_may_be_larger_than_the_memory_that_is_used() {
    let length = MAX_BYTES as u32 + 1000;
    let mut film = store(&[&(length + 8).to_be_bytes()[..], b"mdat"].concat());
    film.seek(SeekFrom::Start(length.into())).unwrap();
    let tags = wrap(b"udta", &wrap(b"\xa9xyz", b"\0\x08\0\0+12.3-4/"));
    let movie = wrap(b"moov", &[build_track(b"vide", b"avc1", 8, length), tags].concat());
    film.write_all(&[b"last bit", &movie[..]].concat()).unwrap();
    assert!(inspect(film.path()).unwrap().place);
    let end = try_cleaning(&std::fs::read(film.path()).unwrap()).unwrap().split_off(length as usize);
    assert!(end.starts_with(b"last bit") && holds(&end, "trak") && !holds(&end, "+12.3"));
}

#[test]
fn sound_loses_its_tags() {
    for name in ["voice.mp3", "voice.flac", "voice.opus", "voice.wav"] {
        let (sound, cleaned) = (read(name), scrub(&read(name)));
        assert_eq!(find(&sound).authors, [WRITER], "{name}");
        assert!(!holds(&cleaned, WRITER) && !holds(&cleaned, "2020"), "{name}");
        assert!(cleaned.ends_with(&sound[sound.len() - 100..]) && cleaned.len() > sound.len() / 20, "{name}");
    }
}

#[test]
fn joined_songs_lose_the_tags_between_them_and_after_them() {
    let last = format!("TAG{:\0<30}{:\0<95}", "Song", "Test Singer").into_bytes();
    let joined = [read("voice.mp3"), read("voice.mp3"), last].concat();
    assert_eq!(find(&joined).authors, [WRITER, "Test Singer"]);
    assert_eq!(scrub(&joined), scrub(&read("voice.mp3")).repeat(2));
}

fn build_table(kind: &[u8; 4], numbers: &[u32]) -> Vec<u8> {
    wrap(kind, &numbers.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<_>>())
}

/// Builds a film from the samples of one track, in one chunk. Each lasts 40 ms, and is shown 80 ms after it is decoded.
fn build_film(handler: &[u8; 4], format: &[u8; 4], samples: &[Vec<u8>], edits: Vec<u8>) -> Vec<u8> {
    let (count, sizes) = (samples.len() as u32, samples.iter().map(|it| it.len() as u32));
    let tables = [
        wrap(b"stsd", &[&[0, 0, 0, 0, 0, 0, 0, 1], &wrap(format, &[0; 80])[..]].concat()),
        build_table(b"stts", &[0, 1, count, 40]),
        build_table(b"ctts", &[0, 2, 1, 80, count - 1, 80]),
        build_table(b"stsc", &[0, 1, 1, count, 1]),
        build_table(b"stsz", &[0, 0, count].into_iter().chain(sizes).collect::<Vec<_>>()),
        build_table(b"stco", &[0, 1, 8]),
    ];
    let handler = wrap(b"hdlr", &[&[0; 8], &handler[..], &[0; 12]].concat());
    let media = [build_table(b"mdhd", &[0, 0, 0, 1000]), handler, wrap(b"minf", &wrap(b"stbl", &tables.concat()))];
    let track = wrap(b"trak", &[edits, wrap(b"mdia", &media.concat())].concat());
    [wrap(b"mdat", &samples.concat()), wrap(b"moov", &[build_table(b"mvhd", &[0, 0, 0, 1000]), track].concat())]
        .concat()
}

/// Builds a track of six seconds. Each edit has a length and a start, in milliseconds.
pub(crate) fn build_edited(handler: &[u8; 4], edits: &[(u32, u32)]) -> Vec<u8> {
    let entries = edits.iter().flat_map(|&(length, start)| [length, start, 1 << 16]);
    let list = build_table(b"elst", &[0, edits.len() as u32].into_iter().chain(entries).collect::<Vec<_>>());
    build_film(handler, b"avc1", &vec![b"a".to_vec(); 150], wrap(b"edts", &list))
}

#[test]
fn a_film_that_holds_what_was_cut_off_is_refused_or_gets_a_remark() {
    const PAUSE: u32 = u32::MAX;
    for whole in [&[(6000, 80)][..], &[], &[(0, 80)], &[(900, PAUSE), (3000, 3080), (3500, 0)], &[(5990, 90)]] {
        assert_eq!(list_remarks(&build_edited(b"vide", whole)), [], "{whole:?}");
    }
    for cut in [&[(2000, 4080)][..], &[(2000, 80)], &[(2000, 80), (2000, 4080)], &[(3000, 80), (3000, 80)]] {
        for handler in [b"vide", b"soun"] {
            assert!(try_cleaning(&build_edited(handler, cut)).unwrap_err().contains("cut off"), "{cut:?}");
        }
    }
    assert_eq!(list_remarks(&build_edited(b"vide", &[(5800, 280)])), [Remark::HiddenFrames]);
    // Encoders of sound begin with samples that nobody should hear.
    assert_eq!(list_remarks(&build_edited(b"soun", &[(5950, 130)])), []);
}

#[test]
fn subtitles_with_numbers_stay_unless_those_are_positions() {
    let tells_place = |lines: &[&str]| {
        let samples = lines.iter().flat_map(|it| [[&[0, it.len() as u8], it.as_bytes()].concat(), vec![0, 0]]);
        find(&build_film(b"sbtl", b"tx3g", &samples.collect::<Vec<_>>(), Vec::new())).place
    };
    let (lecture, drive) = ("pi is 3.1415, e is 2.7182", "Breite 12.34567 Laenge 34.56789");
    assert!(!tells_place(&[lecture]) && !tells_place(&[lecture, "and so on", lecture, "and so forth"]));
    assert!(tells_place(&[drive, drive, "no signal", drive]));
    assert!(tells_place(&["we are here now", "N 12.34567, E 34.56789", "see you there"]));
}

pub(crate) const MASK: &str = "WAVEFORMATEXTENSIBLE_CHANNEL_MASK=0x000B";

pub(crate) fn build_flac(comments: &[&str]) -> Vec<u8> {
    let encode = |text: &&str| [&(text.len() as u32).to_le_bytes(), text.as_bytes()].concat();
    let block =
        [vec![0; 4], (comments.len() as u32).to_le_bytes().to_vec(), comments.iter().flat_map(encode).collect()]
            .concat();
    [&read("voice.flac")[..42], &[0x84, 0, 0, block.len() as u8], &block, b"frames"].concat()
}

#[test]
fn sound_keeps_its_speakers_and_says_that_it_loses_its_chapters() {
    let flac = build_flac(&["TITLE=secret", &format!("{MASK} secret"), MASK]);
    assert_eq!((scrub(&flac), list_remarks(&flac)), (build_flac(&[MASK]), Vec::new()));
    let mp3 = [&b"ID3\x04\0\0\0\0\0\x0bCHAP\0\0\0\x01\0\0a"[..], &read("voice.mp3")].concat();
    for book in [build_flac(&["CHAPTER000=00:00:00.000"]), mp3] {
        assert_eq!(list_remarks(&book), [Remark::LostChapters]);
    }
}

#[test]
fn a_photo_with_an_item_of_iptc_is_cleaned() {
    let mut photo = read("place.heic");
    let kind = memmem::find(&photo, b"Exif").unwrap();
    photo[kind..kind + 4].copy_from_slice(b"iptc");
    assert!(find(&photo).place && find(&scrub(&photo)).is_empty());
}
