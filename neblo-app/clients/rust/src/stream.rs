//! One stream of a connection.

mod socket;

use std::fmt;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use hyper::body::Bytes;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use self::socket::{Input, Output, run_socket};
use crate::error::Error;
use crate::http::Api;

/// Frames that wait for the reader. With so many, the socket is no longer read, which slows the other end.
const MAX_WAITING_FRAMES: usize = 4;

/// A stream of a [`Connection`](crate::Connection). Read and write it like a TCP stream.
///
/// - **Writing** needs no flush. It waits while the other end does not read.
/// - **`shutdown`** ends your direction, and you can still read.
/// - **Reading** gives `Ok(0)` only if the other end has finished. Every other end is an error.
/// - **Dropping** ends your direction too, and what you wrote still arrives while your program runs. In a panic, or after a cancelled
///   write, the other end gets an error in place of the end.
pub struct Stream {
    input: mpsc::Receiver<Input>,
    /// The rest of the last frame.
    unread: Input,
    output: Arc<Output>,
    task: JoinHandle<()>,
    /// The program has not got it yet, or its last write has not succeeded.
    is_unfinished: bool,
    /// Its last flush has not returned. A program that flushes after each write waits only there.
    is_flushing: bool,
    resets_on_drop: bool,
}

impl Stream {
    /// Opens or accepts a stream. It takes no more bytes once `closing` is cancelled.
    pub(crate) async fn request(
        api: Api,
        path: &str,
        request: Value,
        closing: CancellationToken,
    ) -> Result<Self, Error> {
        let socket = api.upgrade(path, &request).await?;
        let (sender, input) = mpsc::channel(MAX_WAITING_FRAMES);
        let output = Arc::new(Output::new(closing));
        let task = tokio::spawn(run_socket(socket, sender, output.clone()));
        Ok(Self {
            input,
            unread: Input::Data(Bytes::new()),
            output,
            task,
            is_unfinished: true,
            is_flushing: false,
            resets_on_drop: false,
        })
    }

    /// Gives the stream to the program.
    pub(crate) fn claim(mut self) -> Self {
        self.is_unfinished = false;
        self
    }

    /// Breaks the stream. The other end gets an error, so it does not take half an answer for a whole one. Unsent bytes may be dropped.
    pub fn reset(&mut self) {
        self.output.fail();
        self.task.abort();
    }

    /// Lets a drop [reset](Self::reset) the stream, unless you have shut it down. Call it before you write a message in several steps.
    pub fn reset_on_drop(&mut self) {
        self.resets_on_drop = true;
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let is_cancelled = self.is_unfinished || self.is_flushing && self.output.is_sending();
        if self.resets_on_drop && !self.output.has_ended() {
            self.reset();
        } else if !is_cancelled && !std::thread::panicking() {
            let _broken_already = self.output.end();
        }
        self.output.release();
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        while matches!(&self.unread, Input::Data(bytes) if bytes.is_empty()) {
            self.unread = ready!(self.input.poll_recv(cx)).unwrap_or(Input::Break);
        }
        match &mut self.unread {
            Input::Data(bytes) => buffer.put_slice(&bytes.split_to(bytes.len().min(buffer.remaining()))),
            Input::End => {}
            Input::Break => {
                return Poll::Ready(Err(io::Error::new(ErrorKind::ConnectionReset, "the stream broke before its end")));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.output.poll_write(cx, bytes);
        self.is_unfinished = written.is_pending();
        self.is_flushing = false;
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.output.poll_flush(cx);
        self.is_flushing = flushed.is_pending();
        flushed
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.output.end()?;
        self.output.poll_flush(cx)
    }
}
