//! Which files are cleaned by default, which are refused, and which stay as they are.

use std::io::{Cursor, Write};

use neblo_traces::{Options, Outcome, reveals};

use crate::support::{WRITER, clean_with, holds, pack, read, unpack};

pub(crate) fn build_tar(file: &[u8]) -> Vec<u8> {
    let mut header = vec![0; 512];
    header[0] = b'a';
    header[124..135].copy_from_slice(format!("{:011o}", file.len()).as_bytes());
    header[148..156].fill(b' ');
    header[257..262].copy_from_slice(b"ustar");
    let sum: u32 = header.iter().map(|&it| u32::from(it)).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    [&header, file, &[0; 1536]].concat()
}

pub(crate) fn build_matroska(tag: &str) -> Vec<u8> {
    [b"\x1a\x45\xdf\xa3\0\0\x45\xa3", &[0x80 | tag.len() as u8][..], tag.as_bytes(), b"\x44\x87\x81a"].concat()
}

fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn judge(bytes: &[u8]) -> Result<Outcome, String> {
    clean_with(bytes, Options::default()).map(|(outcome, _)| outcome)
}

#[test]
fn photos_films_and_documents_that_name_somebody_are_cleaned() {
    for name in ["place.jpg", "plain.jpg", "place.heic", "plain.gif", "place.mov", "letter.docx", "revised.pdf"] {
        assert!(matches!(judge(&read(name)), Ok(Outcome::Cleaned(_))), "{name}");
        assert_eq!(reveals(&mut Cursor::new(read(name))).unwrap(), !name.starts_with("plain"), "{name}");
    }
}

#[test]
fn all_other_files_stay_as_they_are() {
    let mut files = ["voice.mp3", "voice.flac", "plain.pdf", "plain.xlsx", "plain.zip", "make.py"].map(read).to_vec();
    files.extend([
        b"\x7fELF\x02\x01\x01\0".to_vec(),
        build_matroska("TITLE"),
        build_tar(b"notes"),
        build_tar(&read("voice.mp3")),
        compress(b"a log"),
        pack(&[("song.mp3", &read("voice.mp3"))]),
    ]);
    for (number, file) in files.iter().enumerate() {
        assert_eq!(judge(file), Ok(Outcome::Untouched), "{number}");
        assert!(!reveals(&mut Cursor::new(file)).unwrap(), "{number}");
    }
    assert_eq!(judge(&read("locked.pdf")), Ok(Outcome::Unsearched));
}

#[test]
fn what_reveals_something_and_cannot_be_cleaned_is_refused() {
    let archive = build_tar(&read("place.jpg"));
    let files = [
        read("place.dng"),
        b"FUJIFILMCCD\0".to_vec(),
        read("place.png")[..100].to_vec(),
        b"<gpx><wpt lat='1.2' lon='3.4'/></gpx>".to_vec(),
        build_matroska("COM.APPLE.QUICKTIME.LOCATION.ISO6709"),
        compress(&archive),
        archive,
    ];
    for (number, file) in files.iter().enumerate() {
        assert!(judge(file).is_err(), "{number}");
    }
}

#[test]
fn a_song_keeps_its_tags_in_a_cleaned_archive() {
    let archive = pack(&[("cover.jpg", &read("place.jpg")), ("song.mp3", &read("voice.mp3"))]);
    let parts = unpack(&clean_with(&archive, Options::default()).unwrap().1.bytes);
    assert!(!holds(&parts[0].1, WRITER));
    assert_eq!(parts[1].1, read("voice.mp3"));
}

#[test]
fn the_patch_of_a_photo_or_film_holds_few_bytes() {
    let small = read("place.jpg");
    let (start, end) = small.split_at(small.len() - 2);
    let pixels: Vec<_> = (0..500_000u64).map(|it| (it * it / 7 % 251 + it / 999 % 3) as u8).collect();
    let photo = [start, &pixels, end].concat();
    let (_, copy) = clean_with(&photo, Options::default()).unwrap();
    assert!(copy.bytes.ends_with(&[&pixels, end].concat()));
    assert!(copy.added < 2000, "{}", copy.added);
    assert_eq!(clean_with(&read("plain.jpg"), Options::default()).unwrap().1.added, 0);
    let film = read("place.mp4");
    let (_, copy) = clean_with(&film, Options::default()).unwrap();
    assert!(copy.added < copy.bytes.len());
}
