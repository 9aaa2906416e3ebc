//! One compressed file, such as SVGZ or EMZ. The header of gzip has a name and a date.

use std::io::{self, Read, Write};

use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};

use crate::MAX_BYTES;
use crate::error::{TOO_LARGE, require};
use crate::kind::{Kind, START};
use crate::scan::Scan;

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    if !scan.is_cleaning && !scan.is_embedded() {
        return search(&bytes, scan).map(|()| Vec::new());
    }
    let inner = scan.unpack(MultiGzDecoder::new(&bytes[..]))?;
    let inner = scan.scrub_embedded(&inner);
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(if scan.is_cleaning { &inner } else { &[] })?;
    encoder.finish()
}

/// Unpacks only a kind that can tell something, and of a large file only the beginning.
fn search(packed: &[u8], scan: &mut Scan) -> io::Result<()> {
    let mut decoder = MultiGzDecoder::new(packed).take(START);
    let mut inner = Vec::new();
    decoder.read_to_end(&mut inner)?;
    if matches!(Kind::detect(&inner), Kind::Text | Kind::Unknown) {
        return Ok(());
    }
    decoder.set_limit(MAX_BYTES - START);
    let unpacked = decoder.read_to_end(&mut inner);
    scan.scrub_embedded(&inner);
    unpacked?;
    require(decoder.limit() > 0, TOO_LARGE)
}
