//! Decodes one picture of AV1.

use heic_rs::{ChromaFormat, MatrixCoefficients, Range, hevc::Frame};
use re_rav1d::{Decoder, PlanarImageComponent, Settings, pixel};

use super::Coding;

pub(super) fn decode(data: Vec<u8>, max_pixels: u64) -> Option<(Frame, Coding)> {
    if data.is_empty() {
        return None;
    }
    let mut settings = Settings::new();
    settings.set_n_threads(1);
    settings.set_max_frame_delay(1);
    settings.set_all_layers(false);
    // Zero would mean no limit.
    settings.set_frame_size_limit(u32::try_from(max_pixels).unwrap_or(u32::MAX).max(1));
    let mut decoder = Decoder::with_settings(&settings).ok()?;
    decoder.send_data(data, None, None, None).or_else(|it| if it.is_again() { Ok(()) } else { Err(it) }).ok()?;
    let picture = decoder.get_picture().ok()?;
    let chroma = match picture.pixel_layout() {
        re_rav1d::PixelLayout::I400 => ChromaFormat::Monochrome,
        re_rav1d::PixelLayout::I420 => ChromaFormat::Yuv420,
        re_rav1d::PixelLayout::I422 => ChromaFormat::Yuv422,
        re_rav1d::PixelLayout::I444 => ChromaFormat::Yuv444,
    };
    let bit_depth = u8::try_from(picture.bit_depth()).ok()?;
    let read_plane = |component| -> (Vec<u16>, u32) {
        if chroma == ChromaFormat::Monochrome && component != PlanarImageComponent::Y {
            return (Vec::new(), 0);
        }
        let (plane, stride) = (picture.plane(component), picture.stride(component));
        match bit_depth {
            8 => (plane.iter().map(|&it| it.into()).collect(), stride),
            _ => (plane.as_chunks().0.iter().map(|&it| u16::from_ne_bytes(it)).collect(), stride / 2),
        }
    };
    let [(y, y_stride), (cb, c_stride), (cr, _)] =
        [PlanarImageComponent::Y, PlanarImageComponent::U, PlanarImageComponent::V].map(read_plane);
    let matrix = MatrixCoefficients::from_code(picture.matrix_coefficients() as u16);
    let range = if picture.color_range() == pixel::YUVRange::Full { Range::Full } else { Range::Limited };
    let (width, height) = (picture.width(), picture.height());
    Some((Frame { width, height, bit_depth, chroma, y, cb, cr, y_stride, c_stride }, (matrix, range)))
}
