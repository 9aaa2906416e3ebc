//! The frames on a stream's local socket. A socket alone cannot tell the end of a stream from the death of a process.
//!
//! A frame has one byte for its kind, three big-endian bytes for its length, and then that many bytes.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncRead, AsyncReadExt};

pub(super) const HEADER: usize = 4;

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// So many bytes of the stream follow.
    Data(usize),
    /// The sender's direction is complete.
    End,
    /// The sender's direction ends unfinished.
    Abort,
    /// From the node: the other end takes no more bytes.
    Refuse,
}

impl Frame {
    pub(super) fn encode(self) -> [u8; HEADER] {
        match self {
            Self::Data(length) => (length as u32).to_be_bytes(),
            Self::End => [1, 0, 0, 0],
            Self::Abort => [2, 0, 0, 0],
            Self::Refuse => [3, 0, 0, 0],
        }
    }

    /// Reads a header that a program has sent.
    pub(super) async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let header = from.read_u32().await?;
        match header.to_be_bytes() {
            [0, ..] => Ok(Self::Data(header as usize)),
            [1, 0, 0, 0] => Ok(Self::End),
            [2, 0, 0, 0] => Ok(Self::Abort),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}
