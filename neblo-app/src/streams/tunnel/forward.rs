//! Forwards bytes between a connection in a tunnel and a local one.

use std::io::{self, ErrorKind};

use futures::TryFutureExt;
use neblo_behaviour::net::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};

use super::LocalStream;
use crate::streams::transfer::RateLimiter;

/// Most bytes of one read. One record of the anonymous stream.
const BUFFER: usize = 16 * 1024 - 2;

/// A connection in a tunnel. Dropping it before both directions have ended breaks it for the other side.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: Stream,
}

impl Connection {
    pub(crate) fn new(mut stream: Stream) -> Self {
        stream.reset_on_drop();
        Self { stream }
    }
}

/// Rate limits of a node.
#[derive(Clone, Debug)]
pub(crate) struct Rates {
    /// From this machine into tunnels.
    pub upload: RateLimiter,
    /// From tunnels to this machine.
    pub download: RateLimiter,
}

/// Forwards bytes in both directions until both have ended. If one side breaks, the other one breaks too.
///
/// After a failed write, that side may still send. So the error follows once the other direction has ended, too.
pub(crate) async fn forward(mut connection: Connection, local: Box<dyn LocalStream>, rates: &Rates) -> io::Result<()> {
    forward_stream(&mut connection.stream, local, rates).await
}

/// Does the same for any anonymous stream. The stream must break if it is dropped unfinished.
pub(crate) async fn forward_stream(
    stream: impl AsyncRead + AsyncWrite,
    local: Box<dyn LocalStream>,
    rates: &Rates,
) -> io::Result<()> {
    local.set_reset_on_close(true);
    let mut local = Unfinished { stream: local, is_done: false };
    let ended = {
        let (mut from_tunnel, mut to_tunnel) = split(stream);
        let (mut from_local, mut to_local) = split(&mut local.stream);
        // Callers tell a broken tunnel from a broken local connection by these two kinds.
        let upload = async {
            let written = copy(&mut from_local, &mut to_tunnel, &rates.upload).await?;
            io::Result::Ok(written.map_err(|_| io::Error::from(ErrorKind::WriteZero)))
        };
        let download =
            copy(&mut from_tunnel, &mut to_local, &rates.download).map_err(|_| ErrorKind::UnexpectedEof.into());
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
        match self.is_done {
            true => self.stream.set_reset_on_close(false),
            false => self.stream.reset(),
        }
    }
}

/// Copies bytes, and then their end. Fails at once if reading fails, and returns the result of writing.
async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    rate: &RateLimiter,
) -> io::Result<io::Result<()>> {
    let mut buffer = vec![0; BUFFER];
    loop {
        let read = from.read(&mut buffer).await?;
        if read == 0 {
            // A local program may be gone by now, and has then missed nothing.
            return Ok(to.shutdown().await.or_else(|error| match error.kind() {
                ErrorKind::BrokenPipe => Err(error),
                _ => Ok(()),
            }));
        }
        rate.acquire(u64::try_from(read).unwrap_or(u64::MAX)).await;
        if let Err(error) = to.write_all(buffer.get(..read).unwrap_or_default()).await {
            return Ok(Err(error));
        }
    }
}
