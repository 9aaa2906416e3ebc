//! Forwards bytes between a connection in a tunnel and a local one.
//!
//! Each direction is a sequence of chunks. A chunk begins with its length in two big-endian bytes. An empty chunk ends the direction.
//!
//! Yamux cannot do this alone: the reader of a broken yamux stream sees a regular end.

use std::io;

use neblo_host::MultiplexedStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::compat::{Compat, FuturesAsyncReadCompatExt};

use super::LocalStream;
use crate::transfer::RateLimiter;

/// Most bytes of a chunk with its length. One record of the anonymous stream.
const BUFFER: usize = 16 * 1024;
/// Bytes of the length.
const LENGTH: usize = 2;

/// A connection in a tunnel. Dropping it before both directions have ended breaks it for the other side.
#[derive(Debug)]
pub struct Connection {
    stream: Compat<MultiplexedStream>,
    _permit: OwnedSemaphorePermit,
}

impl Connection {
    pub(super) fn new(stream: MultiplexedStream, permit: OwnedSemaphorePermit) -> Self {
        Self { stream: stream.compat(), _permit: permit }
    }
}

/// Rate limits of a node.
#[derive(Clone, Debug)]
pub struct Rates {
    /// From this machine into tunnels.
    pub upload: RateLimiter,
    /// From tunnels to this machine.
    pub download: RateLimiter,
}

/// Forwards bytes in both directions until both have ended. If one side breaks, the other one breaks too.
///
/// After a failed write, that side may still send. So the error follows once the other direction has ended, too.
pub async fn forward(mut connection: Connection, local: Box<dyn LocalStream>, rates: &Rates) -> io::Result<()> {
    let mut local = Unfinished { stream: local, is_done: false };
    let ended = {
        let (mut from_tunnel, mut to_tunnel) = split(&mut connection.stream);
        let (mut from_local, mut to_local) = split(&mut local.stream);
        let upload = send(&mut from_local, &mut to_tunnel, &rates.upload);
        let download = receive(&mut from_tunnel, &mut to_local, &rates.download);
        tokio::try_join!(upload, download).and_then(|(upload, download)| upload.and(download))
    };
    local.is_done = ended.is_ok();
    ended
}

/// A local connection. If it is dropped too early, the program sees a reset. Otherwise it would take half a file for a whole one.
struct Unfinished {
    stream: Box<dyn LocalStream>,
    is_done: bool,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.is_done {
            self.stream.reset();
        }
    }
}

/// Forwards local bytes into a tunnel, and then their end. Fails at once if reading fails, and returns the result of writing.
async fn send(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    rate: &RateLimiter,
) -> io::Result<io::Result<()>> {
    // Some services speak first. An empty write tells them of the connection. If it fails, the next write fails too.
    let _nothing = to.write(&[]).await;
    let mut buffer = vec![0; BUFFER];
    loop {
        let (length, data) = buffer.split_at_mut(LENGTH);
        let read = from.read(data).await?;
        length.copy_from_slice(&u16::try_from(read).unwrap_or(u16::MAX).to_be_bytes());
        rate.acquire(u64::try_from(read).unwrap_or(u64::MAX)).await;
        let sent = to.write_all(buffer.get(..LENGTH + read).unwrap_or_default()).await;
        if sent.is_err() || read == 0 {
            return Ok(sent);
        }
    }
}

/// Forwards bytes from a tunnel to the local side, and then their end. Errors are as for [`send`].
async fn receive(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    rate: &RateLimiter,
) -> io::Result<io::Result<()>> {
    let mut buffer = vec![0; BUFFER];
    loop {
        let length = usize::from(from.read_u16().await?);
        if length == 0 {
            let _gone_already = to.shutdown().await;
            return Ok(Ok(()));
        }
        let chunk = buffer.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
        from.read_exact(chunk).await?;
        rate.acquire(u64::try_from(length).unwrap_or(u64::MAX)).await;
        let written = to.write_all(chunk).await;
        if written.is_err() {
            return Ok(written);
        }
    }
}
