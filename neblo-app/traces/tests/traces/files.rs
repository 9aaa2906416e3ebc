//! Tests with files that real programs wrote. `../files/make.py` writes them again.

use std::io::Cursor;

use neblo_traces::{MAX_BYTES, Options, find_time_taken};

use crate::support::{
    READER, WRITER, clean, clean_with, find, holds, inspect, locate, read, scrub, store, try_cleaning, unpack,
};

#[test]
fn photos_tell_place_and_author_in_exif_and_xmp() {
    for ending in ["jpg", "png", "webp", "heic", "tif"] {
        for name in [format!("place.{ending}"), format!("xmp.{ending}")] {
            let traces = inspect(&locate(&name)).unwrap();
            assert!(traces.place, "{name}");
            assert_eq!(traces.authors, [WRITER], "{name}");
        }
    }
}

#[test]
fn documents_tell_authors_commenters_and_the_places_of_their_photos() {
    for (name, place, authors) in [
        ("letter.docx", true, &[READER, WRITER, "Test Éditor & Co"][..]),
        ("table.xlsx", false, &[READER, WRITER]),
        ("letter.odt", false, &[READER, WRITER]),
        ("packed.pdf", true, &[READER, WRITER]),
        ("revised.pdf", false, &["Test Editor", WRITER]),
    ] {
        let mut traces = inspect(&locate(name)).unwrap();
        traces.authors.sort();
        assert_eq!(traces.place, place, "{name}");
        assert_eq!(traces.authors, authors, "{name}");
    }
}

#[test]
fn harmless_files_tell_nothing() {
    for name in ["plain.jpg", "plain.png", "zeros.jpg", "plain.xlsx", "plain.pdf", "plain.zip", "make.py"] {
        assert!(inspect(&locate(name)).unwrap().is_empty(), "{name}");
    }
    assert!(inspect(store(b"").path()).unwrap().is_empty());
}

#[test]
fn a_cleaned_photo_keeps_its_orientation_and_nothing_else() {
    for name in ["place.jpg", "progressive.jpg", "place.png", "place.webp", "place.heic"] {
        let cleaned = clean(&locate(name)).unwrap();
        let exif = exif::Reader::new().read_from_container(&mut Cursor::new(&cleaned)).unwrap();
        let fields: Vec<_> = exif.fields().map(|it| (it.tag, it.value.get_uint(0))).collect();
        assert_eq!(fields, [(exif::Tag::Orientation, Some(6))], "{name}");
        assert!(!holds(&cleaned, WRITER), "{name}");
    }
    for name in ["xmp.jpg", "xmp.png", "xmp.webp", "xmp.heic"] {
        let cleaned = clean(&locate(name)).unwrap();
        assert!(!holds(&cleaned, WRITER) && !holds(&cleaned, "GPS"), "{name}");
    }
}

#[test]
fn cleaning_leaves_the_picture_as_it_was() {
    assert_eq!(clean(&locate("xmp.jpg")).unwrap(), read("plain.jpg"));
    assert_eq!(clean(&locate("xmp.png")).unwrap(), read("plain.png"));
}

#[test]
fn cleaning_drops_what_a_phone_appends_to_a_jpeg() {
    let both = store(&[read("xmp.jpg"), read("place.jpg")].concat());
    assert_eq!(clean(both.path()).unwrap(), read("plain.jpg"));
}

#[test]
fn a_cleaned_document_keeps_its_parts_and_text_but_no_name() {
    for name in ["letter.docx", "table.xlsx", "letter.odt"] {
        let (before, after) = (unpack(&read(name)), unpack(&clean(&locate(name)).unwrap()));
        assert!(before.iter().map(|it| &it.0).eq(after.iter().map(|it| &it.0)), "{name}");
        assert!(after.iter().any(|it| holds(&it.1, "See you on Sunday")), "{name}");
        for (part, bytes) in after {
            assert!(!holds(&bytes, "Test ") && !holds(&bytes, "\"TR\""), "{name}: {part}");
        }
    }
}

#[test]
fn a_cleaned_pdf_keeps_its_page_but_no_name_of_any_version() {
    for name in ["packed.pdf", "revised.pdf"] {
        let cleaned = clean(&locate(name)).unwrap();
        let mut document = lopdf::Document::load_mem(&cleaned).unwrap();
        assert_eq!(document.get_pages().len(), 1, "{name}");
        document.decompress();
        let mut plain = Vec::new();
        document.save_to(&mut plain).unwrap();
        for bytes in [cleaned, plain] {
            assert!(!holds(&bytes, "Test ") && !holds(&bytes, "T\0e\0s\0t"), "{name}");
        }
    }
}

#[test]
fn files_that_cannot_be_cleaned_are_refused() {
    for (bytes, why) in [
        (read("place.dng"), "it is a raw photo"),
        (read("locked.pdf"), "it is encrypted"),
        (b"\x7fELF\x02\x01\x01\0".to_vec(), "it is of a kind that NEBLO cannot clean"),
        (["text ".repeat(300_000).into_bytes(), read("place.jpg")].concat(), "it is of a kind that NEBLO cannot clean"),
        (b"<gpx><wpt lat='1.2' lon='3.4'/></gpx>".to_vec(), "it is a list of places"),
        ([&read("plain.jpg")[..680], b"\xff\xe5\0\x04", &[7; 20], b"\xff\xd9"].concat(), "it is damaged"),
        (read("place.png")[..100].to_vec(), "it is damaged"),
    ] {
        assert_eq!(try_cleaning(&bytes).unwrap_err(), why);
    }
    assert!(inspect(&locate("place.dng")).unwrap().place);
}

#[test]
fn plain_text_is_copied_as_it_is() {
    let wide = [&[0xff, 0xfe], &crate::support::widen("Grüße")[..]].concat();
    for text in [
        &b""[..],
        b"BM is no picture, C:\\Users\\kim\\ no trace",
        b"caf\xe9\r\n",
        b"<a><author>Kim</author></a>",
        &wide,
    ] {
        assert_eq!(scrub(text), text);
    }
}

#[test]
fn a_photo_that_is_cut_off_still_tells_its_place() {
    let bytes = read("place.jpg");
    assert!(inspect(store(&bytes[..bytes.len() - 300]).path()).unwrap().place);
}

#[test]
fn a_damaged_file_is_cleaned_or_refused() {
    let (mut cleaned, mut refused) = (0, 0);
    for name in ["place.jpg", "place.png", "place.webp", "place.heic", "place.tif", "letter.odt", "packed.pdf"] {
        let whole = read(name);
        for at in (0..whole.len()).step_by(whole.len() / 40) {
            let mut flipped = whole.clone();
            flipped[at] ^= 0xff;
            for damaged in [store(&whole[..at]), store(&flipped)] {
                let _ = inspect(damaged.path());
                let Ok(bytes) = clean(damaged.path()) else {
                    refused += 1;
                    continue;
                };
                assert!(inspect(store(&bytes).path()).unwrap().is_empty(), "{name} at {at}");
                cleaned += 1;
            }
        }
    }
    assert!(cleaned > 50 && refused > 50, "{cleaned} cleaned, {refused} refused");
}

#[test]
fn a_file_beyond_the_bound_counts_as_unreadable() {
    for name in ["plain.jpg", "plain.pdf"] {
        let file = store(&read(name));
        file.as_file().set_len(MAX_BYTES + 1).unwrap();
        assert_eq!(inspect(file.path()).unwrap_err().to_string(), "the file is too large", "{name}");
    }
}

#[test]
fn the_time_taken_stays_only_if_it_is_asked_for() {
    for name in ["wide.jpg", "place.mov", "place.mp4"] {
        let original = read(name);
        assert_eq!(find_time_taken(&mut Cursor::new(&original)), Some(1_580_702_706), "{name}");
        for keeps in [false, true] {
            let copy = clean_with(&original, Options::default().with_time_taken(keeps)).unwrap().1.bytes;
            assert_eq!(find_time_taken(&mut Cursor::new(&copy)), keeps.then_some(1_580_702_706), "{name}");
            assert!(find(&copy).is_empty() && !holds(&copy, "Test 1234"), "{name}");
        }
    }
}

#[test]
fn a_copy_that_still_has_a_name_is_refused() {
    let mut tag = [&b"TAG"[..], &[0; 30], WRITER.as_bytes()].concat();
    tag.resize(128, 0);
    let add_tags = |count| [read("voice.flac"), tag.repeat(count)].concat();
    assert!(!holds(&scrub(&add_tags(1)), WRITER));
    // The cleaner takes 16 tags off the end, so only the inspection of its copy finds the last one.
    assert_eq!(try_cleaning(&add_tags(17)).err().as_deref(), Some("it has traces that cannot be removed"));
}
