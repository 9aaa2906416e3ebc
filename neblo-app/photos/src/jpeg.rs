//! Decodes a JPEG at a smaller scale, which saves most of the work. It never reads the preview in a photo, which can show what was cropped.

use image::{DynamicImage, GrayImage, RgbImage, metadata::Orientation};
use moxcms::ColorProfile;
use zune_jpeg::zune_core::{bytestream::ZCursor, colorspace::ColorSpace, options::DecoderOptions};
use zune_jpeg::{JpegDecoder, JpegScale};

use crate::{Decoded, Size};

pub(crate) fn is_jpeg(photo: &[u8]) -> bool {
    photo.starts_with(&[0xff, 0xd8, 0xff])
}

pub(crate) fn decode(photo: &[u8], size: Size, max_memory: u64) -> Option<Decoded> {
    let options = DecoderOptions::default().set_strict_mode(false).set_max_width(usize::MAX).set_max_height(usize::MAX);
    let mut decoder = JpegDecoder::new_with_options(ZCursor::new(photo), options);
    decoder.decode_headers().ok()?;
    let (width, height) = decoder.dimensions()?;
    let is_grey = decoder.input_colorspace()? == ColorSpace::Luma;
    let colours = if is_grey { ColorSpace::Luma } else { ColorSpace::RGB };
    // The full size counts, because a progressive file needs its memory at any scale.
    let full_bytes = width as u64 * height as u64 * colours.num_components() as u64;
    if !(1..=max_memory).contains(&full_bytes) {
        return None;
    }
    let turns = Vec::from_iter(decoder.exif().and_then(|exif| Orientation::from_exif_chunk(exif)));
    let profile = decoder.icc_profile().and_then(|icc| ColorProfile::new_from_slice(&icc).ok());

    let scale = choose_scale(&decoder, size.fit(width as u32, height as u32));
    let (width, height) = scale.map_or(Some((width, height)), |scale| decoder.scaled_dimensions(scale))?;
    decoder.set_options(options.jpeg_set_out_colorspace(colours).jpeg_set_scale(scale));
    let mut samples = vec![0; width * height * colours.num_components()];
    decoder.decode_into(&mut samples).ok()?;
    let pixels = if is_grey {
        DynamicImage::from(GrayImage::from_raw(width as u32, height as u32, samples)?)
    } else {
        DynamicImage::from(RgbImage::from_raw(width as u32, height as u32, samples)?)
    };
    Some(Decoded { pixels, profile, turns })
}

/// Returns the smallest scale that leaves enough pixels. A lossless JPEG has none.
fn choose_scale(decoder: &JpegDecoder<ZCursor<&[u8]>>, (width, height): (u32, u32)) -> Option<JpegScale> {
    let least = (width as usize, height as usize);
    [JpegScale::Eighth, JpegScale::Quarter, JpegScale::Half]
        .into_iter()
        .find(|scale| decoder.scaled_dimensions(*scale).is_some_and(|sides| sides.0 >= least.0 && sides.1 >= least.1))
}
