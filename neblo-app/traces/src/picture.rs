//! Pictures. Cleaning never decodes one. HEIC and AVIF are built like films, so they are in `media`.

pub(crate) mod bmp;
pub(crate) mod boxed_jpeg;
pub(crate) mod gif;
pub(crate) mod icc;
pub(crate) mod jpeg;
pub(crate) mod png;
pub(crate) mod psd;
pub(crate) mod tiff;
pub(crate) mod webp;
