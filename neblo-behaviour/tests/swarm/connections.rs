//! Listeners, connections and their streams.

mod addresses;
mod contract;
mod crowds;
mod endings;
mod losses;
mod sharing;
mod streams;

use std::io::{self, ErrorKind};
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};
use neblo_behaviour::net::{Address, Connection, ListenOptions, Listener, Stream};
use neblo_behaviour::swarm::Refusal;
use neblo_behaviour::{Failure, Handle};
use neblo_testing::{Node, Testnet, run};

use crate::open_raw;

const SECOND: Duration = Duration::from_secs(1);
const FULL: Failure = Failure::StreamRefused(Refusal::Full);

/// Both ends of a connection, and the listener.
async fn connect(server: &Handle, client: &Handle) -> (Listener, Connection, Connection) {
    let mut listener = server.listen("test").await.unwrap();
    let near = client.dial(listener.address()).await.unwrap();
    let far = listener.accept().await.unwrap();
    (listener, near, far)
}

/// Both ends of a new stream.
async fn open(from: &Connection, to: &Connection) -> (Stream, Stream) {
    (from.open_stream().await.unwrap(), to.accept_stream().await.unwrap())
}

async fn read_all(stream: &mut (impl futures::AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.map(|_| bytes)
}

/// Checks that bytes cross a new stream.
async fn assert_works(from: &Connection, to: &Connection) {
    let (mut near, mut far) = open(from, to).await;
    near.write_all(b"hello").await.unwrap();
    drop(near);
    assert_eq!(read_all(&mut far).await.unwrap(), b"hello");
}

/// Bytes in which a lost or doubled part shows.
fn create_bytes(len: usize, seed: u8) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().update(&[seed]).finalize_xof().fill(&mut bytes);
    bytes
}

/// Returns the nodes that relay a stream now.
async fn find_relays(nodes: &[Node]) -> Vec<&Node> {
    let mut relays = Vec::new();
    for node in nodes {
        relays.extend(node.handle().status().await.is_ok_and(|status| status.relayed_streams > 0).then_some(node));
    }
    relays
}
