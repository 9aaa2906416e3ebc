use tokio::io::{DuplexStream, Join, copy, duplex, join};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};
use yamux::Mode;

use super::*;
use crate::net::Connection;
use crate::net::driver::Driver;
use crate::net::resumable::{ResumableStream, StreamSupply};

const PIPE_CAPACITY: usize = 1 << 16;

/// One end of a path whose directions break separately.
type PathEnd = Join<DuplexStream, DuplexStream>;

fn create_path() -> (PathEnd, PathEnd) {
    let (near_reader, far_writer) = duplex(PIPE_CAPACITY);
    let (far_reader, near_writer) = duplex(PIPE_CAPACITY);
    (join(near_reader, near_writer), join(far_reader, far_writer))
}

/// Returns a connection, its supply, and the far end of its first path.
fn start_end(mode: Mode) -> (Connection, StreamSupply<Compat<PathEnd>>, PathEnd) {
    let (near, far) = create_path();
    let (stream, supply) = ResumableStream::new(near.compat());
    let (driver, connection) = Driver::new_resumable(stream, mode, Clock::system());
    tokio::spawn(driver.run());
    (connection, supply, far)
}

#[tokio::test]
async fn the_last_pong_goes_over_another_path() {
    let (writer, writer_supply, writer_path) = start_end(Mode::Client);
    let (closer, closer_supply, closer_path) = start_end(Mode::Server);
    let (mut from_writer, mut to_writer) = writer_path.into_inner();
    let (mut from_closer, mut to_closer) = closer_path.into_inner();
    let story = async {
        let mut stream = writer.open_stream().await.unwrap();
        let _accepted = tokio::select! {
            accepted = closer.accept_stream() => accepted.unwrap(),
            _ = copy(&mut from_writer, &mut to_closer) => panic!("the writer has ended"),
            _ = copy(&mut from_closer, &mut to_writer) => panic!("the closer has ended"),
        };

        // The writer hears of the closing, while its own bytes are held back.
        stream.write_all(b"last words").await.unwrap();
        let mut closing = pin!(closer.close());
        tokio::select! {
            _ = &mut closing => panic!("it has closed without the writer"),
            _ = copy(&mut from_closer, &mut to_writer) => panic!("the closer has ended"),
            refused = writer.accept_stream() => assert!(refused.is_err()),
        }

        // The closer gets all that it needs, and its answer is lost.
        drop(from_closer);
        tokio::select! {
            closed = closing => closed.unwrap(),
            _ = copy(&mut from_writer, &mut to_closer) => panic!("the writer has ended"),
        }
        let (for_writer, for_closer) = create_path();
        writer_supply.replace(for_writer.compat()).await;
        closer_supply.replace(for_closer.compat()).await;
        writer.close().await.unwrap();
    };
    Clock::system().timeout(Duration::from_secs(60), story).await.expect("in time");
}
