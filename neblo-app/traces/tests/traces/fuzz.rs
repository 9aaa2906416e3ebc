//! Feeds damaged files to each parser.

use std::io::Write;

use neblo_fuzz::{Run, fuzz_tests};
use neblo_traces::Options;

use crate::support::{clean_with, pack, read, try_cleaning};
use crate::{documents, media, pictures, policy, profiles};

/// A cleaned copy must be accepted again. The crate turns a panic into a refusal with a reason of its own.
fn check(input: &[u8]) -> bool {
    assert_ne!(clean_with(input, Options::default()).err().as_deref(), Some("it made a parser fail"));
    match try_cleaning(input) {
        Ok(cleaned) => {
            try_cleaning(&cleaned).unwrap();
            true
        }
        Err(why) => {
            assert_ne!(why, "it made a parser fail");
            false
        }
    }
}

fn read_all(names: &str) -> Vec<Vec<u8>> {
    names.split(' ').map(read).collect()
}

fn fuzz(run: Run) {
    let mut photos = read_all("wide.jpg iptc.jpg progressive.jpg place.png xmp.png place.webp place.tif xmp.gif");
    photos.extend([
        pictures::build_maker_note(),
        pictures::build_jxl(),
        pictures::build_psd(b"a"),
        pictures::build_bmp(),
        profiles::build_jpeg(),
    ]);
    run.fuzz("pictures", &photos, check);
    run.fuzz(
        "films",
        &[
            read_all("place.mp4 place.mov place.heic"),
            vec![media::build_drive(), media::build_edited(b"vide", &[(6000, 80)])],
        ]
        .concat(),
        check,
    );
    run.fuzz(
        "sound",
        &[read_all("voice.mp3 voice.flac voice.opus voice.wav"), vec![media::build_flac(&[media::MASK])]].concat(),
        check,
    );
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    gzip.write_all(documents::PAGE).unwrap();
    let mut files = vec![documents::build_rtf(), documents::build_svg(), documents::PAGE.to_vec(), read("revised.pdf")];
    files.extend([gzip.finish().unwrap(), pack(&[("a", b"text")])]);
    run.fuzz("documents", &files, check);
    let searched = [policy::build_tar(&read("place.jpg")), policy::build_matroska("MODEL")];
    run.fuzz("searched", &searched, |input| {
        check(input);
        neblo_traces::reveals(&mut std::io::Cursor::new(input)).unwrap()
    });
    // An archive has checksums, so its parts are damaged before they are packed.
    let xml = br#"<a w:author="Kim" b="/home/kim/a"><authors><author>Kim</author></authors><rsids>1</rsids></a>"#;
    let drawing = [b"\xd7\xcd\xc6\x9a".to_vec(), read("place.jpg"), read("place.png")].concat();
    let parts = [documents::build_old_office(), xml.to_vec(), drawing, b"\xf8\x04\x06\x01\0\0\0K\0".to_vec()];
    run.fuzz("parts", &parts, |part| check(&documents::build_document(&[("xl/a.bin", part)])));
}

fuzz_tests!(fuzz);
