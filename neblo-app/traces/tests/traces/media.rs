//! Tests with films and sound.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};

use memchr::memmem;
use neblo_traces::{MAX_BYTES, inspect, write_cleaned};

use crate::support::{WRITER, find, holds, read, scrub, store, try_cleaning};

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
    let folder = tempfile::tempdir().unwrap();
    write_cleaned(film.path(), &folder.path().join("copy")).unwrap();
    let (mut copy, mut end) = (File::open(folder.path().join("copy")).unwrap(), Vec::new());
    copy.seek(SeekFrom::Start(length.into())).and_then(|_| copy.read_to_end(&mut end)).unwrap();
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
