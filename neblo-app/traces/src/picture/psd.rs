//! Pictures of Photoshop. Their layers stay.

use std::io;

use memchr::memmem;

use super::icc;
use crate::bytes::Fields;
use crate::metadata::{self, iptc};
use crate::scan::Scan;

/// Whether a resource describes colours, channels, layers, guides or paths.
fn is_needed(id: usize) -> bool {
    matches!(id, 1005..=1007 | 1010 | 1012..=1019 | 1021 | 1022 | 1024..=1026 | 1032 | 1037 | 1039..=1047 | 1049 | 1053 | 1057)
        || matches!(id, 1064..=1067 | 1069 | 1070 | 1072 | 1077 | 2000..=2999)
}

pub(crate) fn scrub(bytes: Vec<u8>, scan: &mut Scan) -> io::Result<Vec<u8>> {
    let start = 30 + bytes.read_be(26, 4)?;
    let resources = bytes.cut(start + 4, bytes.read_be(start, 4)?)?;
    metadata::search(resources, &mut scan.traces);
    let mut kept: Vec<_> =
        iptc::list_resources(resources).filter(|it| is_needed(it.id)).flat_map(|it| it.whole).copied().collect();
    icc::scrub_all(&mut kept);
    let mut layers = bytes[start + 4 + resources.len()..].to_vec();
    // Smart objects are whole files, or paths to them. Notes have authors.
    for key in [b"lnk2", b"lnk3", b"lnkD", b"lnkE", b"Anno"] {
        let is_block = |at: usize| at >= 4 && layers.has_at(at - 4, b"8B");
        let width = if bytes.has_at(4, &[0, 2]) && key == b"lnk2" { 8 } else { 4 };
        if memmem::find_iter(&layers, key)
            .any(|at| is_block(at) && layers.read_u64(at + 4, width).is_ok_and(|it| it > 8))
        {
            metadata::search(&layers, &mut scan.traces);
            scan.refuse("it has smart objects or notes");
        }
    }
    const TIME: &[u8] = b"layerTimedoub";
    for at in memmem::find_iter(&layers, TIME).map(|it| it + TIME.len()).collect::<Vec<_>>() {
        layers.zero(at..at + 8);
    }
    Ok([&bytes[..start], &(kept.len() as u32).to_be_bytes(), &kept, &layers].concat())
}
