//! Vorbis, Opus, Speex, FLAC and Theora in Ogg.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, Write};

use ogg::{OggReadError, PacketReader, PacketWriteEndInfo, PacketWriter};

use super::tags;
use crate::MAX_BYTES;
use crate::bytes::{Fields, Source};
use crate::error::{DAMAGED, TOO_LARGE, UNKNOWN, refuse, require};
use crate::scan::Scan;

/// Each has its own buffers. A chain of songs has one for each.
const MAX_STREAMS: usize = 1000;
/// Comments are in the first packets of a file. The search for traces ends after these.
const SEARCHED_PACKETS: usize = 32;

/// For each codec: the start of its first packet, what comes before the comments in its second, and what follows them.
const CODECS: [(&[u8], &[u8], &[u8]); 5] = [
    (b"\x01vorbis", b"\x03vorbis", b"\x01"),
    (b"OpusHead", b"OpusTags", b""),
    (b"\x80theora", b"\x81theora", b""),
    (b"Speex   ", b"", b""),
    (b"\x7fFLAC", b"\x84\0\0\0", b""),
];

pub(crate) fn scrub(from: &mut dyn Source, to: &mut dyn Write, scan: &mut Scan) -> io::Result<()> {
    from.rewind()?;
    let (mut reader, mut writer) = (PacketReader::new(Limited { from, left: 0 }), PacketWriter::new(to));
    // By serial number: the codec, the number of packets so far, and the serial number in the copy.
    let mut streams = BTreeMap::new();
    for _ in 0..if scan.is_cleaning { usize::MAX } else { SEARCHED_PACKETS } {
        reader.get_mut().left = MAX_BYTES / 4;
        let packet = match reader.read_packet() {
            Ok(Some(packet)) => packet,
            Err(OggReadError::ReadError(error)) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
            // A recording that was cut off, or a tag after the last page.
            Ok(None) | Err(OggReadError::ReadError(_) | OggReadError::NoCapturePatternFound) => break,
            Err(_) => return Err(refuse(DAMAGED)),
        };
        if packet.first_in_stream() {
            let codec = CODECS.iter().find(|it| packet.data.starts_with(it.0));
            // A skeleton only describes the other streams.
            require(codec.is_some() || packet.data.starts_with(b"fishead\0"), UNKNOWN)?;
            require(streams.len() < MAX_STREAMS, TOO_LARGE)?;
            streams.insert(packet.stream_serial(), (codec, 0u64, streams.len() as u32));
        }
        let Some((Some((name, before, after)), count, serial)) = streams.get_mut(&packet.stream_serial()) else {
            continue;
        };
        let end = match (packet.last_in_stream(), packet.last_in_page()) {
            (true, _) => PacketWriteEndInfo::EndStream,
            (_, true) => PacketWriteEndInfo::EndPage,
            _ => PacketWriteEndInfo::NormalPacket,
        };
        let (time, mut data, is_flac) = (packet.absgp_page(), packet.data, name.ends_with(b"FLAC"));
        *count += 1;
        if *count == 2 {
            require(is_flac || data.starts_with(before), DAMAGED)?;
            let (comments, kind) = (tags::reduce_comments(data.skip(before.len()), scan), data.first().copied());
            data = [before, &comments[..], after].concat();
            if is_flac {
                (data[0], data[3]) = (kind.unwrap_or(data[0]), comments.len() as u8);
            }
        } else if is_flac && *count > 2 && data.len() >= 4 && data[0] != 0xff {
            // More blocks of FLAC become padding.
            data = vec![data[0] & 0x80 | 1, 0, 0, 0];
        }
        writer.write_packet(data, *serial, end, time)?;
    }
    require(streams.values().any(|it| it.1 >= 2), DAMAGED)
}

/// Bounds the bytes of one packet, which the reader holds in memory.
struct Limited<'a> {
    from: &'a mut dyn Source,
    left: u64,
}

impl Read for Limited<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(buffer)?;
        self.left = self.left.checked_sub(length as u64).ok_or_else(|| refuse(TOO_LARGE))?;
        Ok(length)
    }
}

impl Seek for Limited<'_> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.from.seek(to)
    }
}
