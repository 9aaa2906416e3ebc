//! Streams behave like those of TCP.

use super::*;

/// More than a stream's window, also if that has grown.
const LARGE: usize = 3 << 20;

#[test]
fn either_end_opens_streams_and_each_direction_ends_for_itself() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        for (from, to) in [(&caller, &callee), (&callee, &caller)] {
            let (mut near, mut far) = open(from, to).await;
            // The other end may speak first, and needs no flush.
            far.write_all(b"ready").await.unwrap();
            near.read_exact(&mut [0; 5]).await.unwrap();
            near.write_all(b"question").await.unwrap();
            near.close().await.unwrap();
            assert_eq!(near.write(b"more").await.unwrap_err().kind(), ErrorKind::BrokenPipe);
            assert_eq!(read_all(&mut far).await.unwrap(), b"question");
            far.write_all(b"answer").await.unwrap();
            far.close().await.unwrap();
            assert_eq!(read_all(&mut near).await.unwrap(), b"answer");
        }
    });
}

#[test]
fn a_new_stream_costs_no_round_trip() {
    run(async |net| {
        let nodes = net.start_nodes(8).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (mut old, mut old_far) = open(&caller, &callee).await;
        let began = net.elapsed();
        old.write_all(b"?").await.unwrap();
        old_far.read_exact(&mut [0]).await.unwrap();
        let (one_way, began) = (net.elapsed() - began, net.elapsed());

        let mut new = caller.open_stream().await.unwrap();
        new.write_all(b"?").await.unwrap();
        callee.accept_stream().await.unwrap().read_exact(&mut [0]).await.unwrap();
        assert!(
            one_way > Duration::ZERO && net.elapsed() - began <= one_way,
            "{:?}, {one_way:?}",
            net.elapsed() - began
        );
    });
}

#[test]
fn a_writer_waits_for_its_reader_and_holds_up_no_other_stream() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let ((mut near, mut far), bytes) = (open(&caller, &callee).await, create_bytes(LARGE, 1));
        let sent = bytes.clone();
        let writing = tokio::spawn(async move { near.write_all(&sent).await });
        net.advance(60 * SECOND).await;
        assert!(!writing.is_finished());
        assert_works(&caller, &callee).await;
        assert!(read_all(&mut far).await.unwrap() == bytes);
    });
}

#[test]
fn bytes_that_wait_for_the_window_arrive_without_a_flush_and_after_a_drop() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let bytes = create_bytes(256 * 1024 - 20, 2);
        // The last chunk begins in the first window, and ends behind it.
        let write = async |stream: &mut Stream| {
            let (first, rest) = bytes.split_at(100);
            stream.write_all(first).await.and(stream.write_all(rest).await).unwrap();
        };
        let (mut near, mut far) = open(&caller, &callee).await;
        write(&mut near).await;
        assert!(near.flush().now_or_never().is_none(), "some bytes wait");
        far.read_exact(&mut vec![0; bytes.len()]).await.unwrap();

        let (mut near, mut far) = open(&caller, &callee).await;
        write(&mut near).await;
        drop((near, caller));
        net.advance(60 * SECOND).await;
        assert!(read_all(&mut far).await.unwrap() == bytes);
    });
}

#[test]
fn streams_that_both_ends_drop_with_full_windows_are_freed() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (near, far) = open(&caller, &callee).await;
        let mut streams = [near, far];
        for stream in &mut streams {
            assert!(nodes[2].clock().timeout(SECOND, stream.write_all(&vec![7; LARGE])).await.is_err());
        }
        drop(streams);
        net.wait_until(async || caller.count_streams() + callee.count_streams() == 0).await;
    });
}

#[test]
fn a_reset_or_a_closed_connection_is_no_regular_end() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (mut near, mut far) = open(&caller, &callee).await;
        far.write_all(b"half").await.unwrap();
        far.reset();
        near.read_exact(&mut [0; 4]).await.unwrap();
        assert_eq!(near.read(&mut [0]).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert_eq!(near.write(b"more").await.unwrap_err().kind(), ErrorKind::BrokenPipe);

        let ((mut whole, mut whole_far), (mut half, mut half_far)) =
            (open(&caller, &callee).await, open(&caller, &callee).await);
        whole.write_all(&create_bytes(200_000, 3)).await.unwrap();
        drop(whole);
        let reading = tokio::spawn(async move { half.read(&mut [0]).await });
        caller.close().await.unwrap();
        assert_eq!(reading.await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionReset);
        callee.wait_until_closed().await.unwrap();
        assert!(read_all(&mut whole_far).await.unwrap() == create_bytes(200_000, 3));
        assert_eq!(read_all(&mut half_far).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert!(callee.is_closed() && callee.open_stream().await.is_err() && callee.accept_stream().await.is_err());
    });
}

#[test]
fn two_tasks_fill_both_directions_of_one_stream() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (near, far) = open(&caller, &callee).await;
        let readers = [near, far].map(|stream| {
            let (mut from, mut to) = stream.split();
            tokio::spawn(async move { to.write_all(&create_bytes(LARGE, 4)).await.and(to.close().await) });
            tokio::spawn(async move { read_all(&mut from).await })
        });
        for reader in readers {
            assert!(reader.await.unwrap().unwrap() == create_bytes(LARGE, 4));
        }
    });
}

#[test]
fn a_connection_closes_when_it_is_dropped_or_idle() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (mut listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        drop(caller);
        callee.wait_until_closed().await.unwrap();
        assert!(net.wait_until(async || listener.count_connections() == 0).await < 3 * SECOND);

        let caller = nodes[2].handle().dial(listener.address()).await.unwrap();
        let callee = listener.accept().await.unwrap();
        callee.set_idle_timeout(10 * SECOND);
        let streams = open(&caller, &callee).await;
        net.advance(60 * SECOND).await;
        assert!(!caller.is_closed());
        drop(streams);
        let took = net.wait_until(async || caller.is_closed()).await;
        assert!((10 * SECOND..=21 * SECOND).contains(&took), "{took:?}");
    });
}
