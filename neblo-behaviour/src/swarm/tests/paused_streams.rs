//! Frames pass even when nobody reads the data streams of a connection.

use futures::future::join_all;
use futures::{AsyncWriteExt, FutureExt};

use super::streams::chain;
use super::*;

const CHUNK: [u8; 16 * 1024] = [7; 16 * 1024];
/// The first window of Yamux.
const YAMUX_WINDOW: usize = 256 * 1024;

/// Each stream must accept `window` bytes before it blocks. Buffers add more.
async fn frames_pass(mut nodes: Vec<Swarm<Behaviour>>, window: usize) {
    // Open as many streams from each side as may be paused.
    let mut streams = Vec::new();
    for _ in 0..2 {
        let mut incoming = nodes[1].behaviour().handle().incoming();
        for _ in 0..crate::swarm::stream::MAX_PAUSED {
            streams.push(chain(&mut nodes, &mut incoming).await);
        }
        streams.iter_mut().for_each(|(one, other)| std::mem::swap(one, other));
        nodes.reverse();
    }
    for _ in 0..window / CHUNK.len() {
        let writes = streams.iter_mut().map(async |(from, _unread)| from.write_all(&CHUNK).await.unwrap());
        while_running(&mut nodes, join_all(writes)).await;
    }

    // The streams are full once they have taken nothing in the time that frames need there and back.
    let (peers, mut nonce) = (Vec::from_iter(nodes.iter().map(contact)), 0);
    let mut has_taken = true;
    while std::mem::take(&mut has_taken) {
        for (from, to, lane) in [Lane::Urgent, Lane::App].into_iter().flat_map(|lane| [(0, 1, lane), (1, 0, lane)]) {
            nonce += 1;
            send(&mut nodes[from], &peers[to], lane, probe(nonce));
            run(&mut nodes, |nodes| nonces(&mut nodes[to], peers[from].peer).contains(&nonce)).await;
        }
        for (from, _unread) in &mut streams {
            while let Some(written) = from.write(&CHUNK).now_or_never() {
                has_taken = written.unwrap() > 0;
            }
        }
    }
}

#[test]
fn frames_pass_paused_streams_in_a_testnet() {
    neblo_testing::run(async |net| {
        frames_pass(vec![start_lazy(&net).await, start_lazy(&net).await], YAMUX_WINDOW).await
    });
}

#[tokio::test]
async fn frames_pass_paused_streams_over_tcp() {
    frames_pass(vec![tcp().await, tcp().await], YAMUX_WINDOW).await;
}

#[tokio::test]
async fn frames_pass_paused_streams_over_quic() {
    // The header of a stream takes some bytes of its window.
    let window = QuicWindows::of(&Config::default()).stream as usize - CHUNK.len();
    frames_pass(vec![quic().await, quic().await], window).await;
}
