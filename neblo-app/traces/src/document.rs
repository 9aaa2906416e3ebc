//! Documents and archives. They hold other files, and hand each back to the scan.

pub(crate) mod gzip;
pub(crate) mod html;
pub(crate) mod office;
mod old_office;
pub(crate) mod ole;
pub(crate) mod opaque;
pub(crate) mod pdf;
pub(crate) mod rtf;
pub(crate) mod svg;
pub(crate) mod tar;
mod xlsb;
mod xml;
pub(crate) mod zip;
