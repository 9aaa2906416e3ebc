//! A driver whose other end is plain Yamux, as in release 0.2.3. Or that end sends any bytes.

use std::io::ErrorKind;
use std::task::Waker;

use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_fuzz::{Run, fuzz_tests};
use tokio::io::{DuplexStream, duplex};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use super::*;
use crate::budget::frames::{DATA, FIN, Header, SYN};
use crate::net::control::MAX_ACCEPTED;

/// One chunk, and the end.
const MESSAGE: &[u8] = b"\0\x02hi\0\0";

fn start_driver(mode: Mode) -> (Connection, Compat<DuplexStream>) {
    let (here, there) = duplex(1 << 20);
    let (driver, connection) = Driver::new(here.compat(), mode, Account::default(), Clock::system());
    tokio::spawn(driver.run());
    (connection, there.compat())
}

/// Returns a connection, and the backlog of its released end. That drops the streams that do not fit.
fn connect_to_released() -> (Connection, mpsc::Receiver<yamux::Stream>) {
    let ((connection, there), (backlog, accepted)) = (start_driver(Mode::Client), mpsc::channel(MAX_ACCEPTED));
    let mut released = yamux::Connection::new(there, yamux::Config::default(), Mode::Server);
    tokio::spawn(async move {
        while let Some(Ok(stream)) = poll_fn(|cx| released.poll_next_inbound(cx)).await {
            let _dropped = backlog.try_send(stream);
        }
    });
    (connection, accepted)
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    Clock::system().timeout(Duration::from_secs(60), work).await.expect("in time")
}

fn encode_stream(stream: u32) -> Vec<u8> {
    let header = Header { kind: DATA, flags: SYN, stream, value: MESSAGE.len() as u32 };
    [&header.to_bytes(), MESSAGE, &Signal::Released(stream).encode().to_bytes()].concat()
}

#[tokio::test]
async fn a_released_receiver_gets_no_more_streams_than_it_holds() {
    let (connection, mut accepted) = connect_to_released();
    let sending = tokio::spawn(async move {
        for _ in 0..1_000 {
            connection.open_stream().await?.write_all(b"hi").await?;
        }
        connection.close().await
    });
    in_time(async {
        while accepted.len() < MAX_ACCEPTED {
            tokio::task::yield_now().await;
        }
        for _ in 0..1_000 {
            let (mut stream, mut bytes) = (accepted.recv().await.unwrap(), Vec::new());
            stream.read_to_end(&mut bytes).await.unwrap();
            assert_eq!(bytes, MESSAGE);
            let _closed = stream.write_all(&[0; 2]).await;
        }
        sending.await.unwrap().unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_stream_that_a_released_end_refuses_fails_the_close() {
    let (connection, mut accepted) = connect_to_released();
    connection.open_stream().await.unwrap().write_all(b"hi").await.unwrap();
    drop(in_time(accepted.recv()).await);
    assert_eq!(in_time(connection.close()).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn a_released_end_cannot_write_on_to_a_dropped_stream() {
    let (connection, mut accepted) = connect_to_released();
    drop(connection.open_stream().await.unwrap());
    let mut stream = in_time(accepted.recv()).await.unwrap();
    in_time(async { while stream.write_all(b"\0\x02hi").await.is_ok() {} }).await;
    in_time(connection.close()).await.unwrap();
}

#[tokio::test]
async fn no_stream_of_a_released_sender_is_dropped() {
    let (connection, mut there) = start_driver(Mode::Server);
    there.write_all(&(1..2_000).step_by(2).flat_map(encode_stream).collect::<Vec<_>>()).await.unwrap();
    for _ in 0..1_000 {
        let mut bytes = Vec::new();
        in_time(connection.accept_stream()).await.unwrap().read_to_end(&mut bytes).await.unwrap();
        assert_eq!(bytes, b"hi");
    }
}

fn fuzz(run: Run) {
    let notices = [Notice::Hello, Notice::Closing, Notice::Leaving, Notice::Finished].map(Signal::Notice);
    let signals = [Signal::Ping(3), Signal::Pong(2), Signal::Accepted(2)].into_iter().chain(notices);
    let headers =
        [Header { kind: DATA, flags: SYN | FIN, stream: 3, value: 0 }].into_iter().chain(signals.map(Signal::encode));
    let sample = encode_stream(1).into_iter().chain(headers.flat_map(Header::to_bytes)).collect();
    run.fuzz("frames of a connection", &[sample, encode_stream(1)], |bytes| {
        let ((here, there), cx) = (duplex(1 << 20), &mut Context::from_waker(Waker::noop()));
        let (driver, connection) = Driver::new(here.compat(), Mode::Server, Account::default(), Clock::system());
        let (mut running, mut there) = (Box::pin(driver.run().fuse()), there.compat());
        let mut has_accepted = false;
        for part in bytes.chunks(7) {
            let _ended = (there.write_all(part).now_or_never(), running.poll_unpin(cx));
            if let Some(Ok(mut stream)) = connection.accept_stream().now_or_never() {
                let _broken = stream.write_all(b"hi").now_or_never();
                has_accepted = true;
            }
        }
        drop(running);
        assert!(connection.close().now_or_never().is_some(), "it has ended");
        has_accepted
    });
}

fuzz_tests!(fuzz);
