//! Passes on a service's interim answers, which have a status from 100 to 199 (RFC 9110, sections 10.1.1 and 15.2).
//!
//! hyper's server sends only `100 Continue`, as soon as somebody reads the request's body. So the proxy reads that late, and writes the
//! other answers itself.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes};
use futures::{StreamExt, stream};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::{Buf, Incoming};
use hyper::header::{EXPECT, HeaderMap};
use hyper::{Request, StatusCode, Version};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::headers::remove_hop_headers;

/// Time for a service to answer `Expect: 100-continue`. One that ignores the header gets the body after it.
const CONTINUE_WITHIN: Duration = Duration::from_secs(5);
/// Interim answers that wait for the program. Further ones are dropped, because they are only hints.
const MAX_WAITING: usize = 8;

/// Takes the heads of interim answers to an [`InterimSocket`].
pub(super) type InterimSender = mpsc::Sender<Bytes>;

/// Lets the interim answers to a request reach the program, and holds its body back until the service wants it.
pub(super) fn pass_interim_answers(mut request: Request<Incoming>, sender: InterimSender) -> Request<Body> {
    if request.version() != Version::HTTP_11 {
        return request.map(Body::new);
    }
    let may_continue = CancellationToken::new();
    let release = may_continue.clone();
    hyper::ext::on_informational(&mut request, move |answer| match answer.status() {
        StatusCode::CONTINUE => release.cancel(),
        status => drop(sender.try_send(write_head(status, answer.headers().clone()))),
    });
    if !request.headers().get(EXPECT).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        return request.map(Body::new);
    }
    request.map(|body| {
        let waiting = async move {
            let _is_ignored = tokio::time::timeout(CONTINUE_WITHIN, may_continue.cancelled()).await;
            BodyStream::new(body)
        };
        Body::new(StreamBody::new(stream::once(waiting).flatten()))
    })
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
}

impl<S: AsyncWrite + Unpin> InterimSocket<S> {
    pub(super) fn new(socket: S) -> (Self, InterimSender) {
        let (sender, waiting) = mpsc::channel(MAX_WAITING);
        (Self { socket, waiting, unwritten: Bytes::new(), is_flushed: true }, sender)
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
