//! Tests with drawn photos. `files/make.py` writes them again.

use image::{ImageEncoder, RgbImage, codecs::jpeg::JpegEncoder};
use neblo_photos::{Size, render};

const MEMORY: u64 = 64 << 20;
const QUARTERS: [[u8; 3]; 4] = [[200, 40, 40], [30, 160, 60], [40, 60, 200], [20, 20, 20]];
/// The same numbers in Display P3 are these colours in sRGB.
const FROM_P3: [[u8; 3]; 4] = [[218, 4, 27], [0, 163, 42], [34, 61, 208], [20, 20, 20]];

fn read(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/files/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn draw(photo: &[u8], size: Size) -> RgbImage {
    image::load_from_memory(&render(photo, size, MEMORY).unwrap()).unwrap().into_rgb8()
}

fn check_quarters(name: &str, photo: &[u8], wanted: [[u8; 3]; 4]) {
    let picture = draw(photo, Size::Screen);
    assert_eq!(picture.dimensions(), (192, 128), "{name}");
    check_colours(name, &picture, wanted);
}

fn check_colours(name: &str, picture: &RgbImage, wanted: [[u8; 3]; 4]) {
    let (x, y) = (picture.width() / 4, picture.height() / 4);
    let found = [(x, y), (3 * x, y), (x, 3 * y), (3 * x, 3 * y)].map(|place| picture[place].0);
    let mut pairs = found.as_flattened().iter().zip(wanted.as_flattened());
    assert!(pairs.all(|(found, wanted)| found.abs_diff(*wanted) <= 8), "{name}: {found:?}");
}

#[test]
fn a_thumbnail_is_small_upright_and_without_metadata() {
    // The left half is white. The camera was turned, so it belongs on top.
    let pixels = RgbImage::from_fn(2160, 40, |x, _| [if x < 1080 { 255 } else { 0 }; 3].into());
    let (mut photo, exif) = (Vec::new(), b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0Anna");
    let mut encoder = JpegEncoder::new(&mut photo);
    encoder.set_exif_metadata(exif.to_vec()).unwrap();
    encoder.encode_image(&pixels).unwrap();
    let find = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).position(|it| it == part);
    assert!(
        find(&render(&photo, Size::Thumbnail, MEMORY).unwrap(), b"Exif").is_none() && find(&photo, b"Anna").is_some()
    );
    let read = draw(&photo, Size::Thumbnail);
    assert_eq!((read.dimensions(), read[(9, 9)].0[0] > 200, read[(9, 1070)].0[0] > 200), ((20, 1080), true, false));

    // The same photo claims four billion pixels.
    let frame = find(&photo, &[0xff, 0xc0]).unwrap();
    photo[frame + 5..frame + 9].fill(0xff);
    assert_eq!(
        [&photo[..], &photo[..100], b"<svg/>"].map(|it| render(it, Size::Thumbnail, MEMORY)),
        [None, None, None]
    );
}

#[test]
fn a_colour_profile_is_applied() {
    let pixels = RgbImage::from_fn(192, 128, |x, y| QUARTERS[(x / 96 + y / 64 * 2) as usize].into());
    let mut photo = Vec::new();
    let mut encoder = JpegEncoder::new_with_quality(&mut photo, 100);
    encoder.set_icc_profile(moxcms::ColorProfile::new_display_p3().encode().unwrap()).unwrap();
    encoder.encode_image(&pixels).unwrap();
    check_quarters("a JPEG", &photo, FROM_P3);
}

#[test]
fn each_kind_of_jpeg_keeps_its_colours_at_a_smaller_scale() {
    let greys = [88, 110, 70, 20].map(|grey| [grey; 3]);
    for (name, wanted) in [("progressive.jpg", QUARTERS), ("cmyk.jpg", QUARTERS), ("grey.jpg", greys)] {
        let photo = read(name);
        let thumbnail = draw(&photo, Size::Thumbnail);
        assert_eq!(thumbnail.dimensions(), (360, 240), "{name}");
        check_colours(name, &thumbnail, wanted);
        assert_eq!(render(&photo, Size::Thumbnail, 1440 * 960 - 1), None, "{name} needs more memory");
        // A photo whose end is missing shows what it has, as in a browser.
        assert!(render(&photo[..photo.len() * 3 / 4], Size::Thumbnail, MEMORY).is_some(), "{name}");
    }
}

#[test]
fn a_thin_photo_keeps_its_colour() {
    for (width, height) in [(1, 9_000), (9_000, 1), (3, 1_081), (361, 361)] {
        let mut photo = Vec::new();
        JpegEncoder::new(&mut photo).encode_image(&RgbImage::from_pixel(width, height, QUARTERS[0].into())).unwrap();
        check_colours(&format!("{width} by {height}"), &draw(&photo, Size::Thumbnail), [QUARTERS[0]; 4]);
    }
}

#[test]
fn the_preview_in_a_photo_is_never_used() {
    let mut preview = Vec::new();
    JpegEncoder::new(&mut preview).encode_image(&RgbImage::from_pixel(1080, 4, [255; 3].into())).unwrap();
    // An empty first directory, and a second one with the place and the length of the preview.
    let directories = b"MM\0*\0\0\0\x08\0\0\0\0\0\x0e\0\x02\x02\x01\0\x04\0\0\0\x01\0\0\0\x2c\x02\x02\0\x04\0\0\0\x01";
    let exif = [&directories[..], &(preview.len() as u32).to_be_bytes(), &[0; 4], &preview].concat();
    // It is long enough for the smallest scale.
    let pixels = RgbImage::from_fn(17_280, 64, |x, y| QUARTERS[(x / 8_640 + y / 32 * 2) as usize].into());
    let mut photo = Vec::new();
    let mut encoder = JpegEncoder::new(&mut photo);
    encoder.set_exif_metadata(exif).unwrap();
    encoder.encode_image(&pixels).unwrap();
    let thumbnail = draw(&photo, Size::Thumbnail);
    assert_eq!(thumbnail.dimensions(), (1080, 4));
    assert!(thumbnail.pixels().all(|pixel| pixel.0.iter().any(|value| *value < 128)), "the preview is white");
}

#[cfg(feature = "heif")]
mod heif {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;

    #[test]
    fn photos_are_upright_and_in_their_colours() {
        for name in [
            "turned.heic",
            "turned.avif",
            "mirrored.heic",
            "mirrored.avif",
            "grid.heic",
            "limited.heic",
            "pq.heic",
            "hlg.heic",
        ] {
            check_quarters(name, &read(name), QUARTERS);
            assert_eq!(render(&read(name), Size::Thumbnail, 192 * 128 * 3), None, "{name} needs more memory");
        }
        check_quarters("p3.heic", &read("p3.heic"), FROM_P3);
        for name in ["transparent.heic", "transparent.avif"] {
            check_quarters(name, &read(name), [QUARTERS[0], QUARTERS[1], QUARTERS[2], [255; 3]]);
        }
    }

    /// Only the container. The decoders behind it may crash, which is why they get a process of their own.
    fn fuzz(run: Run) {
        let samples = ["grid.heic", "turned.avif"].map(read);
        run.fuzz("heif", &samples, |input| {
            assert_eq!(render(input, Size::Thumbnail, 0), None);
            neblo_photos::is_heif(input)
        });
    }

    fuzz_tests!(fuzz);
}
