//! Tunnels whose streams are cut.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};
use neblo_behaviour::net::layers::{ResumableStream, StreamSupply};
use tokio_util::compat::Compat;

use super::*;
use crate::tasks;

/// One end of a stream that is cut after it has carried some bytes. As with an anonymous stream, only `close` leads to a regular end.
struct Cuttable {
    stream: Compat<DuplexStream>,
    left: Arc<AtomicUsize>,
    is_closed: Arc<AtomicBool>,
}

/// Returns both ends of a stream that carries so many bytes.
fn cuttable(carries: usize) -> (Cuttable, Cuttable) {
    let (left, is_closed) = (Arc::new(AtomicUsize::new(carries)), Arc::<AtomicBool>::default());
    let (here, there) = duplex(8 * 1024);
    let end =
        |stream: DuplexStream| Cuttable { stream: stream.compat(), left: left.clone(), is_closed: is_closed.clone() };
    (end(here), end(there))
}

impl AsyncRead for Cuttable {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.stream).poll_read(cx, buffer) {
            Poll::Ready(Ok(0)) if !self.is_closed.load(Ordering::Relaxed) => {
                Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()))
            }
            read => read,
        }
    }
}

impl AsyncWrite for Cuttable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let left = self.left.load(Ordering::Relaxed);
        if left == 0 {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let written = Pin::new(&mut self.stream).poll_write(cx, &bytes[..left.min(bytes.len())]);
        if let Poll::Ready(Ok(length)) = written {
            self.left.fetch_sub(length, Ordering::Relaxed);
        }
        written
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_closed.store(true, Ordering::Relaxed);
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

/// A tunnel to a service, and what replaces its streams at both ends.
struct Resumable {
    tunnel: Tunnel,
    here: StreamSupply<Cuttable>,
    there: StreamSupply<Cuttable>,
}

impl Resumable {
    /// The first stream carries so many bytes.
    fn start(endpoint: Endpoint, carries: usize) -> Self {
        let (near, far) = cuttable(carries);
        let ((near, here), (far, there)) = (ResumableStream::new(near), ResumableStream::new(far));
        tasks::spawn(accept(far, move |connection| {
            let endpoint = endpoint.clone();
            tasks::spawn(async move { forward(connection, endpoint.connect().await?, &unlimited()).await });
        }));
        let (driver, connection) = Driver::new_resumable(near, Mode::Client, Clock::system());
        tasks::spawn(driver.run());
        Self { tunnel: Tunnel::adopt(connection), here, there }
    }

    /// Replaces each stream that is cut with one that carries `carries` bytes.
    async fn keep_replacing(&mut self, mut carries: impl FnMut() -> usize) {
        while self.here.wait_for_cut().await {
            let (near, far) = cuttable(carries());
            self.there.replace(far).await;
            self.here.replace(near).await;
        }
    }
}

#[tokio::test]
async fn connections_survive_all_cuts() {
    /// More than fits into all buffers on the way.
    const LEN: usize = 6 << 20;
    let (listener, endpoint) = listener().await;
    tasks::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tasks::spawn(async move {
                let (mut from, mut to) = stream.into_split();
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    let mut lasting = Resumable::start(endpoint, 1);
    let tunnel = lasting.tunnel.clone();
    let clients = (0..3u8).map(|number| {
        let tunnel = tunnel.clone();
        tasks::spawn(async move {
            let (program, _forwarding) = connect(&tunnel).await;
            let request: Arc<[u8]> = (0..LEN).map(|at| (at / 251) as u8 ^ number).collect();
            let (mut from, mut to) = program.into_split();
            let sent = request.clone();
            let sending = tasks::spawn(async move { to.write_all(&sent).await });
            let mut answer = Vec::new();
            from.read_to_end(&mut answer).await.unwrap();
            sending.await.unwrap().unwrap();
            assert!(answer[..] == request[..]);
        })
    });
    let clients: Vec<_> = clients.collect();
    let mut cuts = 0;
    let cutting = lasting.keep_replacing(|| {
        cuts += 1;
        // The first streams carry little more than their reports.
        cuts * cuts * 40
    });
    tokio::select! {
        () = cutting => panic!("the tunnel ended"),
        ended = in_time(futures::future::join_all(clients)) => ended.into_iter().for_each(Result::unwrap),
    }
    assert!(cuts > 50, "{cuts}");
}

/// Returns a tunnel, with a program and a service that are connected through it.
async fn start_session() -> (Resumable, TcpStream, TcpStream) {
    let (listener, endpoint) = listener().await;
    let lasting = Resumable::start(endpoint, usize::MAX);
    let (mut program, _forwarding) = connect(&lasting.tunnel).await;
    program.write_all(b"hello").await.unwrap();
    let (mut service, _) = in_time(listener.accept()).await.unwrap();
    in_time(service.read_exact(&mut [0; 5])).await.unwrap();
    (lasting, program, service)
}

#[tokio::test]
async fn an_orderly_end_breaks_connections_at_once() {
    let (lasting, mut program, mut service) = start_session().await;
    in_time(lasting.there.end()).await;
    assert!(in_time(program.read(&mut [0])).await.is_err() && in_time(service.read(&mut [0])).await.is_err());
    assert_eq!(lasting.tunnel.state(), StreamState::Ended);
}

#[tokio::test]
async fn connections_break_if_nothing_replaces_a_stream() {
    let (mut lasting, mut program, mut service) = start_session().await;
    // The new stream is cut at once.
    let (near, far) = cuttable(0);
    lasting.here.replace(near).await;
    assert!(lasting.here.wait_for_cut().await);
    assert!(!lasting.tunnel.has_room());
    drop(far);
    assert!(program.read(&mut [0]).now_or_never().is_none(), "it waits for another stream");
    in_time(lasting.here.end()).await;
    assert!(in_time(program.read(&mut [0])).await.is_err());
    assert_eq!(lasting.tunnel.state(), StreamState::Cut);
    assert!(in_time(lasting.there.wait_for_cut()).await);
    in_time(lasting.there.end()).await;
    assert!(in_time(service.read(&mut [0])).await.is_err());
}

#[tokio::test]
async fn the_last_bytes_arrive_although_the_stream_is_cut_while_it_closes() {
    for carries in [15, 25, 60] {
        let (near, far) = cuttable(carries);
        let ((mut near, mut here), (mut far, there)) = (ResumableStream::new(near), ResumableStream::new(far));
        let writing = async {
            futures::AsyncWriteExt::write_all(&mut near, &[7; 50]).await.unwrap();
            futures::AsyncWriteExt::close(&mut near).await.unwrap();
        };
        let replacing = async {
            if here.wait_for_cut().await {
                let (near, far) = cuttable(1_000);
                there.replace(far).await;
                here.replace(near).await;
            }
        };
        let mut arrived = Vec::new();
        let reading = futures::AsyncReadExt::read_to_end(&mut far, &mut arrived);
        let ((), read) = tokio::select! {
            done = in_time(futures::future::join(writing, reading)) => done,
            () = async { replacing.await; std::future::pending().await } => unreachable!(),
        };
        assert_eq!(read.unwrap(), 50);
    }
}
