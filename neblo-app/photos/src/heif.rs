//! HEIC and AVIF. Both are one coded picture, or a grid of them, in the same container.
//!
//! The tiles are decoded one by one, so only the finished pixels are in memory together.

#[cfg(not(any(target_arch = "arm", target_arch = "riscv32", target_arch = "riscv64")))]
mod av1;

use heic_rs::{
    Brand, ChromaFormat, MatrixCoefficients, Mirror, Nclx, PixelLayout, Range, Rotation, Transform, context::Context,
    ftyp::FileType, hevc, props::ItemProps, transform::crop_rect,
};
use image::{GenericImageView, RgbImage, imageops, metadata::Orientation};
use moxcms::ColorProfile;

use crate::{Decoded, blend_with_white};

/// Bytes for each pixel of a tile while it is decoded: three planes of 16 bits, and the pixel in RGB.
const TILE_COST: u64 = 9;
/// Codes of primary colours in ITU-T H.273.
const BT_2020: u16 = 9;
const DISPLAY_P3: u16 = 12;
/// Its codes of the transfer curves for HDR.
const PQ: u16 = 16;
const HLG: u16 = 18;
/// JPEG's default applies if a file names none.
const USUAL_CODING: Coding = (MatrixCoefficients::Bt601, Range::Full);

/// Says how the planes of a frame give red, green and blue.
type Coding = (MatrixCoefficients, Range);

pub(crate) fn decode(file: &[u8], max_memory: u64) -> Option<Decoded> {
    // `Context::open` refuses the brand of AVIF. The kind of each item decides here.
    let ftyp = FileType { major: Brand::Mif1, effective: Brand::Mif1, minor_version: 0, compatible_count: 0 };
    let context = Context { file, ftyp, meta: heic_rs::meta::parse(file).ok()? };
    let (item, properties) = (context.meta.primary, context.props(context.meta.primary).ok()?);
    let mut pixels = decode_item(&context, item, max_memory)?;
    if let Some(alpha) = context.alpha_item(item).ok()? {
        let alpha = decode_item(&context, alpha, max_memory.checked_sub(pixels.len() as u64)?)?;
        let alpha = Some(alpha).filter(|it| it.dimensions() == pixels.dimensions())?;
        for (pixel, alpha) in pixels.pixels_mut().zip(alpha.pixels()) {
            pixel.0 = pixel.0.map(|value| blend_with_white(value, alpha[0]));
        }
    }
    // The standard puts the crop first.
    if let Some(crop) = properties.clap() {
        let (left, top, width, height) = crop_rect(pixels.width(), pixels.height(), crop).ok()?;
        pixels = pixels.view(left, top, width, height).to_image();
    }
    let turns = [properties.rotation()].into_iter().map(Transform::Rotate);
    let turns = turns.chain(properties.mirror().map(Transform::Mirror)).map(name_turn).collect();
    Some(Decoded { pixels: pixels.into(), profile: read_profile(&properties), turns })
}

fn name_turn(transform: Transform) -> Orientation {
    match transform {
        // HEIF turns anticlockwise.
        Transform::Rotate(Rotation::Ccw90) => Orientation::Rotate270,
        Transform::Rotate(Rotation::Ccw180) => Orientation::Rotate180,
        Transform::Rotate(Rotation::Ccw270) => Orientation::Rotate90,
        // Browsers and libheif read this bit the other way round than `heic-rs`.
        Transform::Mirror(Mirror::LeftRight) => Orientation::FlipVertical,
        Transform::Mirror(Mirror::TopBottom) => Orientation::FlipHorizontal,
        Transform::Rotate(Rotation::None) | Transform::Crop(_) => Orientation::NoTransforms,
    }
}

fn read_profile(properties: &ItemProps) -> Option<ColorProfile> {
    if let Some(icc) = properties.icc {
        return ColorProfile::new_from_slice(icc).ok();
    }
    let nclx = properties.nclx?;
    let hdr = match nclx.transfer {
        PQ => ColorProfile::new_bt2020_pq().cicp,
        HLG => ColorProfile::new_bt2020_hlg().cicp,
        _ => None,
    };
    let mut profile = match nclx.primaries {
        DISPLAY_P3 => ColorProfile::new_display_p3(),
        BT_2020 => ColorProfile::new_bt2020(),
        _ => hdr.map(|_| ColorProfile::new_srgb())?,
    };
    profile.cicp = hdr.or(profile.cicp);
    Some(profile)
}

fn decode_item(context: &Context, item: u32, max_memory: u64) -> Option<RgbImage> {
    let nclx = context.props(item).ok()?.nclx;
    let Some((grid, tiles)) = context.grid(item).ok()? else { return decode_tile(context, item, nclx, max_memory) };
    let (width, height) = (grid.output_width, grid.output_height);
    let rest = max_memory.checked_sub((u64::from(width) * u64::from(height)).checked_mul(3).filter(|it| *it > 0)?)?;
    let mut whole = RgbImage::new(width, height);
    for (tile, nth) in tiles.into_iter().zip(0..) {
        let tile = decode_tile(context, tile, nclx, rest)?;
        let (column, row) = (i64::from(nth % grid.columns), i64::from(nth / grid.columns));
        imageops::replace(&mut whole, &tile, column * i64::from(tile.width()), row * i64::from(tile.height()));
    }
    Some(whole)
}

fn decode_tile(context: &Context, item: u32, nclx: Option<Nclx>, max_memory: u64) -> Option<RgbImage> {
    let (properties, data) = (context.props(item).ok()?, context.item_data(item).ok()?);
    let max_pixels = max_memory / TILE_COST;
    let (frame, coding) = match &properties.hvcc {
        Some(config) => {
            let sets = config.parameter_sets();
            hevc::probe(&sets).ok().filter(|it| u64::from(it.width) * u64::from(it.height) <= max_pixels)?;
            let frame = hevc::decode_still(&sets, &config.split_nals(&data).ok()?).ok()?;
            // A plane of transparency always has the full range.
            let signal = hevc::video_signal(&sets).ok()?.filter(|_| frame.chroma != ChromaFormat::Monochrome);
            (frame, signal.map(Nclx::from).map_or(USUAL_CODING, |it| (it.matrix, it.range)))
        }
        #[cfg(not(any(target_arch = "arm", target_arch = "riscv32", target_arch = "riscv64")))]
        None if &context.meta.item(item)?.item_type == b"av01" => av1::decode(data.into_owned(), max_pixels)?,
        None => return None,
    };
    // The container overrules the stream.
    let (matrix, range) = nclx.or(properties.nclx).map_or(coding, |it| (it.matrix, it.range));
    let matrix =
        [matrix, coding.0].into_iter().find(|it| *it != MatrixCoefficients::Unspecified).unwrap_or(USUAL_CODING.0);
    frame.validate().ok()?;
    let nclx = Nclx { matrix, range, ..Nclx::default() };
    let image = heic_rs::color::convert(&frame, None, nclx, PixelLayout::Rgb8, max_pixels, None).ok()?;
    RgbImage::from_raw(image.width, image.height, image.data)
}
