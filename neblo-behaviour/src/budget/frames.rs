//! Finds the headers among the bytes that Yamux reads or writes. Yamux itself does not tell what it buffers.

/// Length of a header: version, type, flags (2 bytes), stream (4 bytes) and length (4 bytes).
const HEADER: usize = 12;
/// Types of frames.
const DATA: u8 = 0;
const WINDOW_UPDATE: u8 = 1;
/// The flag that opens a stream.
const SYN: u8 = 1;

#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) stream: u32,
    pub(super) opens: bool,
    /// Bytes of data that follow.
    pub(super) body: usize,
}

/// A position in one direction of a connection.
#[derive(Debug, Default)]
pub(super) struct FrameCursor {
    header: [u8; HEADER],
    filled: usize,
    /// Bytes of the body that have not passed yet.
    body: usize,
}

impl FrameCursor {
    /// Moves over these bytes, and reports each header that they complete.
    pub(super) fn advance(&mut self, mut bytes: &[u8], mut report: impl FnMut(Header)) {
        while !bytes.is_empty() {
            let skipped = self.body.min(bytes.len());
            self.body -= skipped;
            let rest = &bytes[skipped..];
            let (part, rest) = rest.split_at(rest.len().min(HEADER - self.filled));
            self.header[self.filled..][..part.len()].copy_from_slice(part);
            (self.filled, bytes) = ((self.filled + part.len()) % HEADER, rest);
            if self.filled == 0 && !part.is_empty() {
                let [_, kind, _, flags, a, b, c, d, length @ ..] = self.header;
                self.body = if kind == DATA { u32::from_be_bytes(length) as usize } else { 0 };
                let opens = matches!(kind, DATA | WINDOW_UPDATE) && flags & SYN != 0;
                report(Header { stream: u32::from_be_bytes([a, b, c, d]), opens, body: self.body });
            }
        }
    }
}
