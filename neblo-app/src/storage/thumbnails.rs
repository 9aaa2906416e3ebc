//! Makes a small JPEG from the pixels of a photo. None of its metadata gets there.

use std::io::Cursor;

use image::{DynamicImage, ImageDecoder, ImageReader, Limits, codecs::jpeg::JpegEncoder, metadata::Orientation};

use crate::metadata::{extension_of, previews::MAX_THUMBNAIL_LEN};

/// Pixels of a thumbnail's longer side. A tile of the page's grid shows about as many.
const SIDE: u32 = 360;
const QUALITY: u8 = 70;
/// Longest photo. It is read into memory.
const MAX_LEN: u64 = 100 << 20;
/// The cameras of phones have 12 to 64 million pixels.
const MAX_PIXELS: u64 = 65_000_000;
/// Most memory for the pixels.
const MAX_MEMORY: u64 = 4 * MAX_PIXELS;

/// Returns whether such a file may get a thumbnail.
pub(crate) fn is_photo(name: &str, len: u64) -> bool {
    (1..=MAX_LEN).contains(&len) && matches!(extension_of(name).as_str(), "jpg" | "jpeg" | "png" | "gif" | "webp")
}

/// Returns `None` if the photo is damaged or too large. This takes a while.
pub(crate) fn make_thumbnail(photo: &[u8]) -> Option<Vec<u8>> {
    let (mut reader, mut limits) =
        (ImageReader::new(Cursor::new(photo)).with_guessed_format().ok()?, Limits::default());
    limits.max_alloc = Some(MAX_MEMORY);
    reader.limits(limits);
    let mut decoder = reader.into_decoder().ok()?;
    let (width, height) = decoder.dimensions();
    if u64::from(width).saturating_mul(height.into()) > MAX_PIXELS || decoder.total_bytes() > MAX_MEMORY {
        return None;
    }
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let mut small = DynamicImage::from_decoder(decoder).ok()?.thumbnail(SIDE.min(width), SIDE.min(height));
    small.apply_orientation(orientation);
    let mut jpeg = Vec::new();
    JpegEncoder::new_with_quality(&mut jpeg, QUALITY).encode_image(&lay_on_white(&small)).ok()?;
    Some(jpeg).filter(|jpeg| jpeg.len() <= MAX_THUMBNAIL_LEN)
}

/// JPEG has no transparency. Dropping it would show pixels that the picture hides.
fn lay_on_white(picture: &DynamicImage) -> image::RgbImage {
    let mut white = image::RgbaImage::from_pixel(picture.width(), picture.height(), [u8::MAX; 4].into());
    image::imageops::overlay(&mut white, &picture.to_rgba8(), 0, 0);
    DynamicImage::from(white).into_rgb8()
}

#[cfg(test)]
mod tests {
    use image::{ImageEncoder, RgbImage};

    use super::*;

    #[test]
    fn a_thumbnail_is_small_upright_and_without_metadata() {
        // The left half is white. The camera was turned, so it belongs on top.
        let pixels = RgbImage::from_fn(720, 40, |x, _| [if x < 360 { 255 } else { 0 }; 3].into());
        let (mut photo, exif) = (Vec::new(), b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0Anna");
        let mut encoder = JpegEncoder::new(&mut photo);
        encoder.set_exif_metadata(exif.to_vec()).unwrap();
        encoder.encode_image(&pixels).unwrap();
        let thumbnail = make_thumbnail(&photo).unwrap();
        assert!(memchr::memmem::find(&thumbnail, b"Exif").is_none() && memchr::memmem::find(&photo, b"Anna").is_some());
        let read = image::load_from_memory(&thumbnail).unwrap().into_luma8();
        assert_eq!((read.dimensions(), read[(9, 9)].0[0] > 200, read[(9, 350)].0[0] > 200), ((20, 360), true, false));

        // The same photo claims four billion pixels.
        let frame = memchr::memmem::find(&photo, &[0xff, 0xc0]).unwrap();
        photo[frame + 5..frame + 9].fill(0xff);
        assert_eq!([&photo[..], &photo[..100], b"<svg/>"].map(make_thumbnail), [None, None, None]);
    }
}
