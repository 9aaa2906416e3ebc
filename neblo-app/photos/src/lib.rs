//! Turns a photo into a small, upright JPEG in sRGB. None of its metadata gets there.
//!
//! It reads JPEG, PNG, GIF and WebP. The feature `heif` adds HEIC, and AVIF except on 32-bit ARM and RISC-V.

#![deny(missing_docs)]

#[cfg(feature = "heif")]
mod heif;
mod jpeg;
mod tone_mapping;

use std::io::Cursor;

use image::{
    DynamicImage, GrayImage, ImageDecoder, ImageReader, Limits, RgbImage, codecs::jpeg::JpegEncoder,
    metadata::Orientation,
};
use moxcms::{ColorProfile, DataColorSpace, Layout, TransformOptions};
use pic_scale_safe::{ImageSize, ResamplingFunction, resize_plane8, resize_rgb8};

/// Pixels of a thumbnail's longer side. A tile of the page's grid shows about as many.
const THUMBNAIL_SIDE: f64 = 360.0;
/// A tile is a square. So the shorter side of a panorama gets this many pixels, unless the longer one would exceed the second number.
const PANORAMA_SIDES: (f64, f64) = (240.0, 1080.0);
/// Pixels of a picture's longer side. That fills a laptop's screen.
const SCREEN_SIDE: f64 = 2048.0;
/// A JPEG is decoded at little more than the size of the result. Averaging so few pixels would leave jagged edges.
const FILTER: ResamplingFunction = ResamplingFunction::CatmullRom;

/// The size of a result. A photo is never enlarged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Size {
    /// For a tile in a grid.
    Thumbnail,
    /// For a whole screen.
    Screen,
}

impl Size {
    fn fit(self, width: u32, height: u32) -> (u32, u32) {
        let (long, short) = (f64::from(width.max(height)), f64::from(width.min(height)));
        let scale = match self {
            Self::Thumbnail => (THUMBNAIL_SIDE / long).max((PANORAMA_SIDES.0 / short).min(PANORAMA_SIDES.1 / long)),
            Self::Screen => SCREEN_SIDE / long,
        };
        [width, height].map(|side| (f64::from(side) * scale.min(1.0)).round().max(1.0) as u32).into()
    }

    fn choose_quality(self) -> u8 {
        match self {
            Self::Thumbnail => 70,
            Self::Screen => 85,
        }
    }
}

/// A photo as its file stores it.
struct Decoded {
    pixels: DynamicImage,
    /// `None` for sRGB.
    profile: Option<ColorProfile>,
    /// The steps that make it upright.
    turns: Vec<Orientation>,
}

/// Returns whether a file has the container of HEIC and AVIF.
///
/// A damaged one can make their decoders end the process, or take more memory than it has announced. So give it a process of its own.
pub fn is_heif(photo: &[u8]) -> bool {
    photo.get(4..8) == Some(b"ftyp")
}

/// Returns the JPEG, or `None` if the photo is damaged or its pixels need more than `max_memory` bytes. This takes a while.
pub fn render(photo: &[u8], size: Size, max_memory: u64) -> Option<Vec<u8>> {
    let Decoded { pixels, profile, turns } = decode(photo, size, max_memory)?;
    let mut small = shrink(pixels, size)?;
    turns.into_iter().for_each(|turn| small.apply_orientation(turn));
    let mut small = lay_on_white(small);
    // Browsers ignore a profile that they cannot use, too.
    if let Some(converted) = profile.and_then(|profile| convert_to_srgb(&small, &profile)) {
        small = converted;
    }
    let mut jpeg = Vec::new();
    JpegEncoder::new_with_quality(&mut jpeg, size.choose_quality()).encode_image(&small).ok()?;
    Some(jpeg)
}

fn decode(photo: &[u8], size: Size, max_memory: u64) -> Option<Decoded> {
    #[cfg(feature = "heif")]
    if is_heif(photo) {
        return heif::decode(photo, max_memory);
    }
    if jpeg::is_jpeg(photo) {
        return jpeg::decode(photo, size, max_memory);
    }
    let (mut reader, mut limits) =
        (ImageReader::new(Cursor::new(photo)).with_guessed_format().ok()?, Limits::default());
    limits.max_alloc = Some(max_memory);
    reader.limits(limits);
    let mut decoder = reader.into_decoder().ok().filter(|it| (1..=max_memory).contains(&it.total_bytes()))?;
    let turns = Vec::from_iter(decoder.orientation().ok());
    let profile = decoder.icc_profile().ok().flatten().and_then(|icc| ColorProfile::new_from_slice(&icc).ok());
    Some(Decoded { pixels: DynamicImage::from_decoder(decoder).ok()?, profile, turns })
}

fn shrink(pixels: DynamicImage, size: Size) -> Option<DynamicImage> {
    let (width, height) = size.fit(pixels.width(), pixels.height());
    if (width, height) == (pixels.width(), pixels.height()) {
        return Some(pixels);
    }
    let from = ImageSize::new(pixels.width() as usize, pixels.height() as usize);
    let to = ImageSize::new(width as usize, height as usize);
    // Each JPEG, and nearly each other photo, is of the first two kinds.
    Some(match pixels {
        DynamicImage::ImageRgb8(pixels) => {
            RgbImage::from_raw(width, height, resize_rgb8(&pixels, from, to, FILTER).ok()?)?.into()
        }
        DynamicImage::ImageLuma8(pixels) => {
            GrayImage::from_raw(width, height, resize_plane8(&pixels, from, to, FILTER).ok()?)?.into()
        }
        pixels => pixels.thumbnail_exact(width, height),
    })
}

/// JPEG has no transparency. Dropping it would show pixels that the picture hides.
fn lay_on_white(picture: DynamicImage) -> RgbImage {
    if !picture.has_alpha() {
        return picture.into_rgb8();
    }
    let picture = picture.into_rgba8();
    RgbImage::from_fn(picture.width(), picture.height(), |x, y| {
        let [red, green, blue, alpha] = picture[(x, y)].0;
        [red, green, blue].map(|value| blend_with_white(value, alpha)).into()
    })
}

fn blend_with_white(value: u8, alpha: u8) -> u8 {
    u8::MAX - (u16::from(u8::MAX - value) * u16::from(alpha) / 255) as u8
}

fn convert_to_srgb(picture: &RgbImage, profile: &ColorProfile) -> Option<RgbImage> {
    if profile.color_space != DataColorSpace::Rgb {
        return None;
    }
    if let Some(mapped) = tone_mapping::map_tones(picture, profile) {
        return Some(mapped);
    }
    let (srgb, mut converted) = (ColorProfile::new_srgb(), RgbImage::new(picture.width(), picture.height()));
    let transform = profile.create_transform_8bit(Layout::Rgb, &srgb, Layout::Rgb, TransformOptions::default()).ok()?;
    transform.transform(picture, &mut converted).ok().map(|()| converted)
}
