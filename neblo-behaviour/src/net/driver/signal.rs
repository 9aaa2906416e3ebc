//! The signals between the drivers at both ends. Each is a valid Yamux header.

use crate::budget::frames::{ACK, DATA, FIN, GO_AWAY, Header, PING, RST, SYN};

/// A notice is a ping for this stream. Yamux never opens it, and ignores pings for unknown streams.
const NOTICE_STREAM: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notice {
    /// The sender understands notices. It is the first frame of a connection.
    Hello = 0,
    /// The sender takes no more bytes from its program.
    Closing = 1,
    /// The same, and the sender will not resume.
    Leaving = 2,
    /// The sender has sent all its bytes.
    Finished = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    Ping(u32),
    Pong(u32),
    Notice(Notice),
    /// The sender's program has accepted this stream.
    Accepted(u32),
    /// The sender has dropped or refused this stream.
    Released(u32),
    /// Yamux's own way to close the connection.
    GoAway,
}

impl Signal {
    /// Returns the signals in a header.
    pub(super) fn decode(header: Header) -> impl Iterator<Item = Self> {
        let signal = match header.kind {
            PING if header.stream == NOTICE_STREAM => {
                let notices = [Notice::Hello, Notice::Closing, Notice::Leaving, Notice::Finished];
                notices.get(header.value as usize).copied().map(Self::Notice)
            }
            PING if header.flags & ACK != 0 => Some(Self::Pong(header.value)),
            PING => Some(Self::Ping(header.value)),
            GO_AWAY => (header.value == 0).then_some(Self::GoAway),
            _ => header.has_stream_flag(FIN | RST).then_some(Self::Released(header.stream)),
        };
        header.has_stream_flag(ACK).then_some(Self::Accepted(header.stream)).into_iter().chain(signal)
    }

    pub(super) fn encode(self) -> Header {
        let (kind, flags, stream, value) = match self {
            Self::Ping(value) => (PING, SYN, 0, value),
            Self::Pong(value) => (PING, ACK, 0, value),
            Self::Notice(notice) => (PING, SYN, NOTICE_STREAM, notice as u32),
            Self::Accepted(stream) => (DATA, ACK, stream, 0),
            Self::Released(stream) => (DATA, RST, stream, 0),
            Self::GoAway => (GO_AWAY, 0, 0, 0),
        };
        Header { kind, flags, stream, value }
    }
}
