//! Passes on a service's interim answers, which have a status from 100 to 199 (RFC 9110, sections 10.1.1 and 15.2).
//!
//! hyper's server sends only `100 Continue`, as soon as somebody reads the request's body. The proxy reads that at once, because a program
//! may send it without waiting. So it drops hyper's answer, and writes those of the service itself.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes};
use hyper::body::{Buf, Incoming};
use hyper::header::{EXPECT, HeaderMap};
use hyper::{Request, StatusCode, Version};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;

use super::headers::remove_hop_headers;

/// What hyper's server writes when it is first asked for a body that waits.
const OWN_CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
/// Interim answers that wait for the program. Further ones are dropped, because they are only hints.
const MAX_WAITING: usize = 8;

/// Takes the heads of interim answers to an [`InterimSocket`].
#[derive(Clone)]
pub(super) struct InterimSender {
    heads: mpsc::Sender<Bytes>,
    expects_own_continue: Arc<AtomicBool>,
}

/// Lets the service's interim answers to a request reach the program, and no others.
pub(super) fn pass_interim_answers(mut request: Request<Incoming>, sender: InterimSender) -> Request<Body> {
    if request.version() == Version::HTTP_11 {
        sender.expects_own_continue.store(request.headers().contains_key(EXPECT), Ordering::Relaxed);
        hyper::ext::on_informational(&mut request, move |answer| {
            let _is_dropped = sender.heads.try_send(write_head(answer.status(), answer.headers().clone()));
        });
    }
    request.map(Body::new)
}

fn write_head(status: StatusCode, mut headers: HeaderMap) -> Bytes {
    remove_hop_headers(&mut headers);
    let mut head =
        format!("HTTP/1.1 {} {}\r\n", status.as_str(), status.canonical_reason().unwrap_or_default()).into_bytes();
    for (name, value) in &headers {
        head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    head.extend(b"\r\n");
    head.into()
}

/// A program's socket that puts interim answers between those of hyper.
pub(super) struct InterimSocket<S> {
    socket: S,
    waiting: mpsc::Receiver<Bytes>,
    unwritten: Bytes,
    /// Whether hyper has written all that it has begun.
    is_flushed: bool,
    /// Whether hyper's next write may be its own `100 Continue`.
    expects_own_continue: Arc<AtomicBool>,
}

impl<S: AsyncWrite + Unpin> InterimSocket<S> {
    pub(super) fn new(socket: S) -> (Self, InterimSender) {
        let (heads, waiting) = mpsc::channel(MAX_WAITING);
        let expects_own_continue = Arc::<AtomicBool>::default();
        let sender = InterimSender { heads, expects_own_continue: expects_own_continue.clone() };
        (Self { socket, waiting, unwritten: Bytes::new(), is_flushed: true, expects_own_continue }, sender)
    }

    fn poll_write_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            if self.unwritten.is_empty() {
                let Poll::Ready(Some(head)) = self.waiting.poll_recv(cx) else { return Poll::Ready(Ok(())) };
                self.unwritten = head;
            }
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unwritten.advance(written),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for InterimSocket<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for InterimSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_flushed {
            if self.expects_own_continue.swap(false, Ordering::Relaxed) && bytes.starts_with(OWN_CONTINUE) {
                return Poll::Ready(Ok(OWN_CONTINUE.len()));
            }
            ready!(self.poll_write_interim(cx))?;
        } else {
            // They would land inside another answer.
            while self.waiting.try_recv().is_ok() {}
        }
        self.is_flushed = false;
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_flushed = true;
        ready!(self.poll_write_interim(cx))?;
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
