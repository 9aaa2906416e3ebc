//! Many callers, and greedy ones.

use futures::future::join_all;
use neblo_behaviour::MemoryBudget;

use super::*;

async fn start_circle(net: &Testnet, memory: usize) -> Vec<neblo_testing::Member> {
    net.start_circle_with(8, async move |builder| Ok((builder.with_memory_limit(memory).start().await?, ()))).await
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_listener_holds_200_connections_through_a_dead_relay_and_refuses_the_next_at_once() {
    run(async |net| {
        let members = start_circle(&net, MemoryBudget::default().limit()).await;
        let mut listener = members[1].handle().listen("crowd").await.unwrap();
        let address = listener.address().clone();
        let dials = (0..200).map(|caller| members[2 + caller % 3].handle().dial(&address));
        let callers: Vec<_> = join_all(dials).await.into_iter().map(Result::unwrap).collect();
        let began = net.elapsed();
        assert_eq!(members[2].handle().dial(&address).await.unwrap_err(), FULL);
        assert!(net.elapsed() - began < SECOND, "{:?}", net.elapsed() - began);

        tokio::spawn(async move {
            while let Ok(mut stream) = listener.accept_stream().await {
                stream.write_all(b"hello").await.unwrap();
            }
        });
        let ask = async |caller: &Connection| read_all(&mut caller.open_stream().await.unwrap()).await.unwrap();
        assert!(join_all(callers.iter().map(ask)).await.iter().all(|answer| answer == b"hello"));
        let budget = members[1].host().memory_budget();
        assert!(budget.used() < budget.limit() / 4, "{}", budget.used());

        let bystanders = [0, 5, 6, 7].map(|at| &members[at]);
        bystanders.into_iter().max_by_key(|member| member.handle().relayed_bytes()).unwrap().kill();
        let began = net.elapsed();
        assert!(join_all(callers.iter().map(ask)).await.iter().all(|answer| answer == b"hello"));
        assert!(net.elapsed() - began < 60 * SECOND, "{:?}", net.elapsed() - began);
        assert!(members.iter().all(|member| member.host().memory_budget().cuts() == 0));

        callers[0].close().await.unwrap();
        net.wait_until(async || members[2].handle().dial(&address).await.is_ok()).await;
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn four_members_hold_200_connections_also_after_a_relay_restarts() {
    // With this seed, the paths cross one link three or four times.
    neblo_testing::run_seeds([6100], async |net| {
        net.set_delay(Duration::from_millis(20));
        let mut members = net.start_circle(4).await;
        net.advance(60 * SECOND).await;
        let mut listener = members[0].handle().listen("echo").await.unwrap();
        let dials = (0..200).map(|caller| members[1 + caller % 2].handle().dial(listener.address()));
        let callers: Vec<_> = join_all(dials).await.into_iter().map(Result::unwrap).collect();
        tokio::spawn(async move { while listener.accept_stream().await.is_ok() {} });
        let ask = async |caller: &Connection| read_all(&mut caller.open_stream().await.unwrap()).await.unwrap();
        // This confirms each connection. The contract lets a new one end if its path breaks before that.
        join_all(callers.iter().map(ask)).await;
        members[3].restart().await;
        net.clock().timeout(60 * SECOND, join_all(callers.iter().map(ask))).await.unwrap();
    });
}

#[test]
fn cancelled_dials_give_their_places_back_and_never_reach_the_program() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let options = ListenOptions::default().with_max_connections(2);
        let mut listener = nodes[1].handle().listen_with("test", options).await.unwrap();
        for places in [1, 2] {
            let mut dial = nodes[2].handle().dial(listener.address()).boxed();
            while listener.count_connections() < places {
                assert!(net.clock().timeout(Duration::from_millis(1), &mut dial).await.is_err());
            }
        }
        net.advance(SECOND).await;
        assert!(listener.accept().now_or_never().is_none());
        let caller = nodes[3].handle().dial(listener.address()).await.unwrap();
        let callee = listener.accept().await.unwrap();
        assert_works(&caller, &callee).await;
        assert!(net.wait_until(async || listener.count_connections() == 1).await < 15 * SECOND);
    });
}

#[test]
fn a_caller_with_many_streams_takes_one_place_and_waits_its_turn() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let options = ListenOptions::default().with_max_connections(2);
        let mut listener = nodes[1].handle().listen_with("test", options).await.unwrap();
        let greedy = nodes[2].handle().dial(listener.address()).await.unwrap();
        let mut streams = Vec::new();
        for _ in 0..256 {
            streams.push(greedy.open_stream().await.unwrap());
            streams.last_mut().unwrap().write_all(b"g").await.unwrap();
        }
        assert!(nodes[2].clock().timeout(SECOND, greedy.open_stream()).await.is_err(), "it has all its streams");
        let modest = nodes[3].handle().dial(listener.address()).await.unwrap();
        modest.open_stream().await.unwrap().write_all(b"m").await.unwrap();
        net.advance(SECOND).await;
        let mut first = [0; 2];
        for byte in first.chunks_mut(1) {
            listener.accept_stream().await.unwrap().read_exact(byte).await.unwrap();
        }
        assert!(first.contains(&b'm'), "{first:?}");
    });
}

#[test]
fn a_caller_that_fills_the_memory_loses_only_its_own_connection() {
    run(async |net| {
        let members = start_circle(&net, 8 << 20).await;
        let (mut listener, modest, modest_far) = connect(members[1].handle(), members[2].handle()).await;
        let greedy = members[3].handle().dial(listener.address()).await.unwrap();
        let greedy_far = listener.accept().await.unwrap();
        let mut unread = Vec::new();
        while let Ok(mut stream) = greedy.open_stream().await
            && stream.write_all(&[7; 200_000]).await.is_ok()
            && !greedy_far.is_closed()
        {
            net.advance(Duration::from_millis(100)).await;
            unread.push(stream);
        }
        assert!(greedy_far.wait_until_closed().await.is_err() && unread.len() < 60, "{}", unread.len());
        assert_eq!(members[1].host().memory_budget().cuts(), 1);
        assert_works(&modest, &modest_far).await;
    });
}

#[test]
fn the_oldest_connections_wait_for_a_path_if_too_many_are_cut() {
    run(async |net| {
        let nodes = net.start_nodes(6).await;
        let options = ListenOptions::default().with_max_connections(3);
        let mut listener = nodes[1].handle().listen_with("test", options).await.unwrap();
        let (mut callers, mut callees, mut streams) = (Vec::new(), Vec::new(), Vec::new());
        for at in 0..3 {
            callers.push(nodes[2].handle().dial(listener.address()).await.unwrap());
            callees.push(listener.accept().await.unwrap());
            streams.push(open(&callers[at], &callees[at]).await);
        }
        streams.remove(1);
        net.wait_until(async || callees[1].count_streams() == 0).await;
        nodes[2].kill();
        net.wait_until(async || callees.iter().all(Connection::is_resuming)).await;
        net.advance(10 * SECOND).await;
        assert_eq!(nodes[3].handle().dial(listener.address()).await.unwrap_err(), FULL, "they may still return");
        net.advance(30 * SECOND).await;
        // First the one without a stream, then the newest.
        for ended in [[false, true, false], [false, true, true]] {
            callers.push(nodes[3].handle().dial(listener.address()).await.unwrap());
            assert_eq!([0, 1, 2].map(|at| callees[at].is_closed()), ended);
        }
    });
}

/// Dials until a relay is full, and checks the refusal. `choose_caller` gets the number of connections, and names the node that dials.
fn assert_full_is_reported(node_count: usize, max_streams: usize, choose_caller: fn(usize) -> usize) {
    run(async |net| {
        net.configure(|config| config.with_max_streams_per_neighbour(max_streams));
        let nodes = net.start_nodes(node_count).await;
        let listener = nodes[1].handle().listen("test").await.unwrap();
        let mut callers = Vec::new();
        let (failure, took) = loop {
            let began = net.elapsed();
            match nodes[choose_caller(callers.len())].handle().dial(listener.address()).await {
                Ok(caller) => callers.push(caller),
                Err(failure) => break (failure, net.elapsed() - began),
            }
        };
        assert!(failure == FULL && took < 4 * SECOND && !callers.is_empty(), "{failure} after {took:?}");
    });
}

#[test]
fn a_full_relay_is_reported_within_seconds() {
    assert_full_is_reported(8, 4, |_| 2);
}

/// Each caller has its own path, so only the listener's fills up.
#[test]
fn a_full_relay_on_the_path_of_the_listener_is_reported_within_seconds() {
    assert_full_is_reported(12, 8, |connections| 2 + connections);
}

#[test]
fn a_link_keeps_only_32_streams_that_nobody_reads() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (cut, mut cuts) = tokio::sync::mpsc::channel(64);
        let flood = |mut stream: neblo_behaviour::internal::AnonymousStream| {
            let cut = cut.clone();
            tokio::spawn(async move {
                while stream.write_all(&[7; 16_000]).await.is_ok() {}
                cut.send(()).await
            });
        };
        let (_offer, _unread) = open_raw(nodes[1].handle(), nodes[2].handle(), 35, flood).await;
        net.advance(60 * SECOND).await;
        assert!(cuts.len() >= 3 && cuts.len() < 35, "{}", cuts.len());
        cuts.close();
    });
}
