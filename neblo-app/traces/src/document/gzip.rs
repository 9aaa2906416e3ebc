//! One compressed file, such as SVGZ or EMZ. The header of gzip has a name and a date.

use std::io::{self, Write};

use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};

use crate::scan::Scan;

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let inner = match scan.unpack(MultiGzDecoder::new(&bytes[..])) {
        // Most large ones are archives of tar, a kind that is not searched.
        Err(_) if !scan.is_cleaning && !scan.is_embedded() => return Ok(Vec::new()),
        inner => scan.scrub_embedded(&inner?),
    };
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(if scan.is_cleaning { &inner } else { &[] })?;
    encoder.finish()
}
