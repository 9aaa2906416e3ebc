//! The outermost boxes of MP4, MOV, M4A, HEIC and AVIF.
//!
//! Only the tables are held in memory. Of the data, a copy has the bytes to which a kept track or item points. So tracks of positions go,
//! and so does what a dashcam writes between its frames.

use std::io;

use super::boxes::{self, MAX_BOXES};
use super::layout::Layout;
use super::{heif, movie, tags};
use crate::MAX_BYTES;
use crate::bytes::{Fields, Source, is_among};
use crate::error::{DAMAGED, TOO_LARGE, require};
use crate::output::Output;
use crate::scan::Scan;

/// So many bytes of a box that is dropped are searched for traces.
const WINDOW: u64 = 1 << 20;

pub(crate) fn scrub(from: &mut dyn Source, to: &mut Output<'_>, scan: &mut Scan) -> io::Result<()> {
    let size = from.measure()?;
    let (mut layout, mut data) = (Layout::default(), Vec::new());
    let (mut start, mut end, mut held) = (0, 0, 0);
    let (mut has_content, mut has_fragments, mut has_lost_track) = (false, false, false);
    while let Ok(header) = boxes::read_header(&from.read_at(start, 16)?, size - start) {
        require(layout.patches.len() < MAX_BOXES, TOO_LARGE)?;
        scan.go_on()?;
        let body = start + header.length..start + header.size;
        let mut patch = from.read_at(start, header.length)?;
        let is_table = is_among(header.kind, "moov meta moof");
        held += if is_table { header.size } else { 0 };
        require(held <= MAX_BYTES, TOO_LARGE)?;
        let mut bytes = match &header.kind {
            b"mdat" => Vec::new(),
            _ => from.read_at(body.start, (body.end - body.start).min(if is_table { MAX_BYTES } else { WINDOW }))?,
        };
        let is_needed = match &header.kind {
            // A second type starts another file, such as the film of a motion photo.
            b"ftyp" if has_content => {
                scan.note_dropped(&from.read_at(start, (size - start).min(MAX_BYTES))?);
                break;
            }
            b"ftyp" | b"styp" | b"sidx" | b"mfra" => layout.keep(body.clone()).map(|()| true)?,
            b"mdat" => {
                data.push(body.clone());
                true
            }
            b"moov" => {
                has_lost_track |= movie::scrub(&mut bytes, from, &mut layout, scan)?;
                has_content = true;
                true
            }
            b"meta" if boxes::find(bytes.skip(4), "hdlr").is_ok_and(|it| it.has_at(8, b"pict")) => {
                heif::scrub(&mut bytes, from, &mut layout, scan)?;
                scan.has_picture = true;
                has_content = true;
                true
            }
            b"moof" => {
                movie::reduce(&header.kind, &mut bytes, scan);
                has_fragments = true;
                true
            }
            b"mpvd" => {
                scan.note_dropped(&from.read_at(body.start, (body.end - body.start).min(MAX_BYTES))?);
                false
            }
            kind => {
                tags::note_box(kind, &bytes, &mut scan.traces);
                false
            }
        };
        if is_needed {
            end = body.end;
            patch.extend(if is_table { bytes } else { Vec::new() });
        } else {
            patch[4..8].copy_from_slice(b"free");
        }
        layout.patches.push((start, patch));
        start = body.end;
    }
    require(has_content, DAMAGED)?;
    if has_fragments {
        if has_lost_track {
            scan.refuse("it is a film in fragments with a track of other data");
        }
        data.into_iter().try_for_each(|it| layout.keep(it))?;
    }
    if scan.is_cleaning { scan.go_on().and_then(|()| layout.write(from, to, end)) } else { Ok(()) }
}
