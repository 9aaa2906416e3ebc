//! Small requests beside large transfers, and the cost of a quiet connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures::{AsyncRead, AsyncWrite};
use neblo_testing::Member;

use super::*;

async fn start_slow_circle(net: &Testnet) -> Vec<Member> {
    net.set_delay(Duration::from_millis(20));
    net.start_circle_with(8, async |builder| Ok((builder.with_relay_rate(Some(500_000)).start().await?, ()))).await
}

async fn pour(mut stream: impl AsyncWrite + Unpin) -> io::Result<u64> {
    futures::io::copy(futures::io::repeat(7), &mut stream).await
}

/// Reads in a task. Returns its count of bytes.
fn start_counting(mut stream: impl AsyncRead + Unpin + Send + 'static) -> Arc<AtomicUsize> {
    let (count, mut buffer) = (Arc::<AtomicUsize>::default(), vec![0; 65_536]);
    let counted = count.clone();
    tokio::spawn(async move {
        while let Ok(read @ 1..) = stream.read(&mut buffer).await {
            counted.fetch_add(read, Relaxed);
        }
    });
    count
}

async fn start_download(caller: &Connection, callee: &Connection) -> Arc<AtomicUsize> {
    let (near, far) = open(caller, callee).await;
    tokio::spawn(pour(far));
    start_counting(near)
}

/// Returns the median time of a request on a new stream.
async fn time_requests(net: &Testnet, caller: &Connection, callee: &Connection) -> Duration {
    let mut times = Vec::new();
    for _ in 0..15 {
        let (began, (mut near, mut far)) = (net.elapsed(), open(caller, callee).await);
        far.write_all(b"!").await.unwrap();
        near.read_exact(&mut [0]).await.unwrap();
        times.push(net.elapsed() - began);
        net.advance(SECOND / 10).await;
    }
    times.sort();
    times[times.len() / 2]
}

#[test]
fn a_connection_tells_its_round_trip_and_its_bytes() {
    run(async |net| {
        let members = start_slow_circle(&net).await;
        let (_listener, caller, callee) = connect(members[1].handle(), members[2].handle()).await;
        let measured = time_requests(&net, &caller, &callee).await;
        for rtt in [caller.rtt().unwrap(), callee.rtt().unwrap()] {
            assert!(rtt.abs_diff(measured) < measured / 4, "{rtt:?}, but a request takes {measured:?}");
        }

        let before = callee.stats();
        let (mut near, mut far) = open(&caller, &callee).await;
        tokio::spawn(async move { far.write_all(&create_bytes(1_000_000, 0)).await });
        read_all(&mut near).await.unwrap();
        caller.close().await.unwrap();
        let sender = callee.stats();
        let sent = sender.sent_bytes - before.sent_bytes;
        assert!((1_000_000..1_001_000).contains(&sent), "{sender:?}");
        assert_eq!(caller.stats().received_bytes, sender.sent_bytes);
        assert_eq!(caller.stats().sent_bytes, sender.received_bytes);
        assert!(sender.rtt > sender.min_rtt && sender.congestion_window >= 32 * 1024, "{sender:?}");
    });
}

#[test]
fn a_request_stays_quick_beside_one_download_and_beside_eight() {
    run(async |net| {
        let members = start_slow_circle(&net).await;
        let (_listener, caller, callee) = connect(members[1].handle(), members[2].handle()).await;
        let (alone, mut downloads) = (time_requests(&net, &caller, &callee).await, Vec::new());
        for count in [1, 8] {
            while downloads.len() < count {
                downloads.push(start_download(&caller, &callee).await);
            }
            net.advance(5 * SECOND).await;
            downloads.iter().for_each(|bytes| bytes.store(0, Relaxed));
            let beside = time_requests(&net, &caller, &callee).await;
            assert!(beside <= alone * 3 / 2, "{beside:?} beside {count}, {alone:?} alone");
            assert!(downloads.iter().all(|bytes| bytes.load(Relaxed) > 800_000 / count), "{downloads:?}");
        }
    });
}

/// Downloads fill all windows on their way, like this raw stream.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_connection_keeps_its_share_beside_a_stream_that_fills_the_relays() {
    run(async |net| {
        let members = start_slow_circle(&net).await;
        let (_listener, caller, callee) = connect(members[1].handle(), members[2].handle()).await;
        let (_offer, mut raw) =
            open_raw(members[1].handle(), members[2].handle(), 1, |far| drop(tokio::spawn(pour(far)))).await;
        let counts = [start_download(&caller, &callee).await, start_counting(raw.remove(0))];
        net.advance(10 * SECOND).await;
        counts.iter().for_each(|bytes| bytes.store(0, Relaxed));
        net.advance(20 * SECOND).await;
        let [own, other] = counts.map(|bytes| bytes.load(Relaxed));
        assert!(own * 3 > other * 2, "{own}, {other}");
    });
}

#[test]
fn a_quiet_connection_needs_few_probes_and_still_outlives_a_silent_relay() {
    run(async |net| {
        let nodes = net.start_nodes(6).await;
        let count_frames = async || {
            let statuses = futures::future::join_all(nodes.iter().map(|node| node.handle().status())).await;
            let counters = statuses.into_iter().flat_map(|status| status.unwrap().counters);
            counters.filter(|(name, _)| *name == "swarm_sent_frames_link").map(|(_, count)| count).sum::<u64>()
        };
        let mut listener = nodes[0].handle().listen("test").await.unwrap();
        net.advance(300 * SECOND).await;
        let before = count_frames().await;
        net.advance(150 * SECOND).await;
        let idle = count_frames().await - before;

        let caller = nodes[1].handle().dial(listener.address()).await.unwrap();
        let callee = listener.accept().await.unwrap();
        let before = count_frames().await;
        for _ in 0..10 {
            assert_works(&caller, &callee).await;
            net.advance(15 * SECOND).await;
        }
        let quiet = count_frames().await - before;
        assert!(quiet < idle * 3 / 2, "{quiet}, {idle}");

        net.isolate(find_relays(&nodes[2..]).await[0]);
        net.clock().timeout(8 * SECOND, assert_works(&callee, &caller)).await.unwrap();
    });
}
