//! Fits a picture with a high dynamic range (HDR) into sRGB.

use image::RgbImage;
use moxcms::{ColorProfile, TransferCharacteristics, Vector3d};

/// The brightness of white paper in an HDR picture, in cd/m² (ITU-R BT.2408). It corresponds to the white of sRGB.
const REFERENCE_WHITE: f64 = 203.0;
/// Up to this part of that white, colours stay as they are. All brighter ones share the rest.
const KNEE: f64 = 0.6;

/// Converts a picture whose profile names the curve PQ or HLG. Returns `None` for any other.
pub(crate) fn map_tones(picture: &RgbImage, profile: &ColorProfile) -> Option<RgbImage> {
    let curve = profile.cicp?.transfer_characteristics;
    let peak = match curve {
        TransferCharacteristics::Smpte2084 => 10_000.0,
        TransferCharacteristics::Hlg => 1_000.0,
        _ => return None,
    };
    let linear: [f64; 256] =
        std::array::from_fn(|value| curve.linearize(value as f64 / 255.0) * peak / REFERENCE_WHITE);
    let to_srgb = profile.transform_matrix(&ColorProfile::new_srgb());
    Some(RgbImage::from_fn(picture.width(), picture.height(), |x, y| {
        let colour = to_srgb.mul_vector(Vector3d { v: picture[(x, y)].0.map(|value| linear[usize::from(value)]) }).v;
        // One factor for all three channels keeps the hue.
        let brightest = colour.into_iter().fold(KNEE, f64::max);
        let excess = brightest - KNEE;
        let factor = (KNEE + excess * (1.0 - KNEE) / (excess + 1.0 - KNEE)) / brightest;
        colour.map(|value| (TransferCharacteristics::Srgb.gamma(value.max(0.0) * factor) * 255.0).round() as u8).into()
    }))
}
