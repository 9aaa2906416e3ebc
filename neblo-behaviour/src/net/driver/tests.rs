//! A driver whose other end sends any bytes.

use std::task::Waker;

use futures::{AsyncReadExt, AsyncWriteExt};
use neblo_fuzz::{Run, fuzz_tests};
use tokio::io::{DuplexStream, duplex};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use super::*;
use crate::budget::frames::{DATA, FIN, Header, SYN};

/// One chunk, and the end.
const MESSAGE: &[u8] = b"\0\x02hi\0\0";

fn start_driver(mode: Mode) -> (Connection, Compat<DuplexStream>) {
    let (here, there) = duplex(1 << 20);
    let (driver, connection) = Driver::new(here.compat(), mode, Account::default(), Clock::system());
    tokio::spawn(driver.run());
    (connection, there.compat())
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    Clock::system().timeout(Duration::from_secs(60), work).await.expect("in time")
}

fn encode_stream(stream: u32) -> Vec<u8> {
    let header = Header { kind: DATA, flags: SYN, stream, value: MESSAGE.len() as u32 };
    [&header.to_bytes(), MESSAGE, &Signal::Released(stream).encode().to_bytes()].concat()
}

#[tokio::test]
async fn no_stream_is_dropped_if_its_sender_does_not_wait_for_room() {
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
