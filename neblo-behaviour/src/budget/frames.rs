//! Finds the headers among the bytes that Yamux reads or writes. Yamux itself does not tell what it buffers.

/// Length of a header: version, type, flags (2 bytes), stream (4 bytes) and length (4 bytes).
pub(crate) const HEADER: usize = 12;
/// Types of frames.
pub(crate) const DATA: u8 = 0;
pub(crate) const WINDOW_UPDATE: u8 = 1;
pub(crate) const PING: u8 = 2;
pub(crate) const GO_AWAY: u8 = 3;
/// Flags.
pub(crate) const SYN: u8 = 1;
pub(crate) const ACK: u8 = 2;
pub(crate) const FIN: u8 = 4;
pub(crate) const RST: u8 = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
    /// A length, a credit, the value of a ping, or an error code.
    pub(crate) value: u32,
}

impl Header {
    /// Returns whether it belongs to a stream, and has one of these flags.
    pub(crate) fn has_stream_flag(self, flags: u8) -> bool {
        matches!(self.kind, DATA | WINDOW_UPDATE) && self.flags & flags != 0
    }

    /// Returns the bytes of data that follow.
    pub(crate) fn count_body(self) -> usize {
        if self.kind == DATA { self.value as usize } else { 0 }
    }

    pub(crate) fn to_bytes(self) -> [u8; HEADER] {
        let ([a, b, c, d], [e, f, g, h]) = (self.stream.to_be_bytes(), self.value.to_be_bytes());
        [0, self.kind, 0, self.flags, a, b, c, d, e, f, g, h]
    }
}

/// A position in one direction of a connection.
#[derive(Debug, Default)]
pub(crate) struct FrameCursor {
    header: [u8; HEADER],
    filled: usize,
    /// Bytes of the body that have not passed yet.
    body: usize,
}

impl FrameCursor {
    pub(crate) fn is_in_body(&self) -> bool {
        self.body > 0
    }

    /// Returns the bytes up to the end of the present header or body.
    pub(crate) fn count_left(&self) -> usize {
        if self.is_in_body() { self.body } else { HEADER - self.filled }
    }

    /// Moves over these bytes, and reports each header that they complete.
    pub(crate) fn advance(&mut self, mut bytes: &[u8], mut report: impl FnMut(Header)) {
        while !bytes.is_empty() {
            let skipped = self.body.min(bytes.len());
            self.body -= skipped;
            let rest = &bytes[skipped..];
            let (part, rest) = rest.split_at(rest.len().min(HEADER - self.filled));
            self.header[self.filled..][..part.len()].copy_from_slice(part);
            (self.filled, bytes) = ((self.filled + part.len()) % HEADER, rest);
            if self.filled == 0 && !part.is_empty() {
                let [_, kind, _, flags, a, b, c, d, value @ ..] = self.header;
                let header =
                    Header { kind, flags, stream: u32::from_be_bytes([a, b, c, d]), value: u32::from_be_bytes(value) };
                self.body = header.count_body();
                report(header);
            }
        }
    }
}
