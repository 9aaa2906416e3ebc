//! Frames pass even when nobody reads the data streams of a connection.

use futures::AsyncWriteExt;
use futures::future::join_all;

use super::streams::chain;
use super::*;

/// Each stream accepts at least this many bytes before it blocks: the first window of Yamux. Buffers add more.
const TAKEN: usize = 256 * 1024;

async fn frames_pass(mut nodes: Vec<Swarm<Behaviour>>) {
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
    let chunk = [7; 16 * 1024];
    let fill = streams.iter_mut().map(async |(from, _unread)| {
        let mut taken = 0;
        // A busy machine may pause before the stream is full.
        let patience = |taken: usize| Duration::from_secs(if taken < TAKEN { 60 } else { 1 });
        while let Ok(written) = Clock::system().timeout(patience(taken), from.write_all(&chunk)).await {
            written.unwrap();
            taken += chunk.len();
        }
        taken
    });
    let taken = while_running(&mut nodes, join_all(fill)).await;
    assert!(taken.iter().all(|taken| *taken >= TAKEN), "{taken:?}");

    let peers: Vec<_> = nodes.iter().map(contact).collect();
    for (from, to) in [(0, 1), (1, 0)] {
        for (nonce, lane) in [(1, Lane::Urgent), (2, Lane::App)] {
            send(&mut nodes[from], &peers[to], lane, probe(nonce));
            run(&mut nodes, |nodes| nonces(&mut nodes[to], peers[from].peer).contains(&nonce)).await;
        }
    }
}

#[tokio::test]
async fn frames_pass_paused_streams_over_tcp() {
    frames_pass(vec![tcp().await, tcp().await]).await;
}

#[tokio::test]
async fn frames_pass_paused_streams_over_quic() {
    frames_pass(vec![quic().await, quic().await]).await;
}
