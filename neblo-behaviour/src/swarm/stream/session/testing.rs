//! An in-memory stream with small buffers that tests can cut.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures::{AsyncRead, AsyncWrite, AsyncWriteExt};
use neblo_protocol::interface::PublicationId;

use super::{Initiator, Session};
use crate::swarm::clock::Clock;

/// One direction: the bytes in transit, and all bytes that ever passed.
#[derive(Default)]
pub(crate) struct Pipe {
    pub(crate) queue: VecDeque<u8>,
    pub(crate) passed: Vec<u8>,
    pub(crate) ended: bool,
    /// The last task that waited. Muxers also remember only the last one.
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    pub(crate) fn end(&mut self) {
        self.ended = true;
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

/// One end of a stream that buffers at most `window` bytes in each direction.
pub(crate) struct End {
    pub(crate) read: Arc<Mutex<Pipe>>,
    pub(crate) write: Arc<Mutex<Pipe>>,
    window: usize,
}

pub(crate) fn duplex(window: usize) -> (End, End) {
    let (a, b) = (Arc::<Mutex<Pipe>>::default(), Arc::<Mutex<Pipe>>::default());
    (End { read: a.clone(), write: b.clone(), window }, End { read: b, write: a, window })
}

impl AsyncRead for End {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.read.lock().unwrap();
        if pipe.queue.is_empty() && !pipe.ended {
            pipe.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let len = pipe.queue.len().min(buf.len());
        for (to, from) in buf.iter_mut().zip(pipe.queue.drain(..len)) {
            *to = from;
        }
        pipe.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(len))
    }
}

impl AsyncWrite for End {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.write.lock().unwrap();
        if pipe.ended {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        let len = (self.window - pipe.queue.len()).min(buf.len());
        if len == 0 {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        pipe.queue.extend(&buf[..len]);
        pipe.passed.extend(&buf[..len]);
        pipe.reader.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(len))
    }
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.cut();
        Poll::Ready(Ok(()))
    }
}

impl End {
    /// Ends only the writing direction.
    pub(crate) fn end_writing(&self) {
        self.write.lock().unwrap().end();
    }

    fn cut(&self) {
        for pipe in [&self.read, &self.write] {
            pipe.lock().unwrap().end();
        }
    }
}

/// Dropping one end ends both directions, as a splice does.
impl Drop for End {
    fn drop(&mut self) {
        self.cut();
    }
}

/// Runs the requester's side of a handshake on an open stream.
pub(crate) async fn initiate(mut io: End, publication: PublicationId, key: &[u8; 32]) -> io::Result<Session<End>> {
    let handshake = Initiator::new(publication, key, None, &[])?;
    io.write_all(handshake.first_message()).await?;
    handshake.finish(Clock::system(), io).await.map(|(session, _)| session)
}

/// Runs the publisher's side.
pub(crate) async fn respond(io: End, publication: PublicationId, secret: &[u8; 32]) -> io::Result<Session<End>> {
    super::respond(Clock::system(), io, publication, secret, None, false).await.map(|(session, _)| session)
}
