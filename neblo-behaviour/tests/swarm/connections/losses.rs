//! Connections outlive their paths.

use proptest::prelude::*;

use super::*;

/// Bytes of each stream, in each direction. Many windows.
const LEN: usize = 600_000;

/// Breaks a path.
#[derive(Clone, Copy, Debug)]
enum Accident {
    RelayLeaves,
    RelayCrashes,
    RelayFallsSilent,
    /// This end loses its network for some seconds.
    Offline(usize, u64),
}

fn draw_accident() -> impl Strategy<Value = Accident> {
    let offline = (0..2usize, 1..60u64).prop_map(|(end, seconds)| Accident::Offline(end, seconds));
    prop_oneof![Just(Accident::RelayLeaves), Just(Accident::RelayCrashes), Just(Accident::RelayFallsSilent), offline]
}

async fn let_happen(net: &Testnet, nodes: &[Node], accident: Accident, choice: usize) {
    net.wait_until(async || !find_relays(&nodes[2..]).await.is_empty()).await;
    let relays = find_relays(&nodes[2..]).await;
    let relay = relays[choice % relays.len()];
    match accident {
        Accident::RelayLeaves => relay.stop().await,
        Accident::RelayCrashes => relay.kill(),
        Accident::RelayFallsSilent => {
            net.isolate(relay);
            relay.kill();
        }
        Accident::Offline(end, seconds) => {
            net.isolate(&nodes[end]);
            net.advance(Duration::from_secs(seconds)).await;
            net.reconnect(&nodes[end]);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: if std::env::var_os("NEBLO_ALL_SEEDS").is_some() { 100 } else { 8 }, max_shrink_iters: 0, failure_persistence: None, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    #[ignore = "runs in .ci/long-tests"]
    fn no_byte_is_lost_or_doubled_wherever_paths_are_cut(
        seed: u64,
        accidents in prop::collection::vec((0..LEN, draw_accident(), 0..6usize), 1..=4),
    ) {
        neblo_testing::run_seeds([seed], async |net| {
            let nodes = net.start_nodes(9).await;
            let (_listener, caller, callee) = connect(nodes[0].handle(), nodes[1].handle()).await;
            let (progress, mut arrived) = tokio::sync::watch::channel(0);
            let (mut readers, mut number) = (Vec::new(), 0);
            for (from, to) in [(&caller, &callee), (&callee, &caller)] {
                let (near, far) = open(from, to).await;
                for (stream, sends, gets) in [(near, number, number + 1), (far, number + 1, number)] {
                    let ((mut from, mut to), progress) = (stream.split(), progress.clone());
                    let clock = nodes[0].clock().clone();
                    tokio::spawn(async move {
                        for part in create_bytes(LEN, sends).chunks(20_000) {
                            to.write_all(part).await.unwrap();
                            clock.sleep(Duration::from_millis(20)).await;
                        }
                        to.close().await.unwrap();
                    });
                    readers.push(tokio::spawn(async move {
                        let (mut bytes, mut part) = (Vec::<u8>::new(), [0; 5_000]);
                        while let read @ 1.. = from.read(&mut part).await.unwrap() {
                            bytes.extend(&part[..read]);
                            progress.send_modify(|most| *most = bytes.len().max(*most));
                        }
                        bytes == create_bytes(LEN, gets)
                    }));
                }
                number += 2;
            }
            let mut accidents = accidents.clone();
            accidents.sort_by_key(|(at, _, _)| *at);
            for (at, accident, choice) in accidents {
                arrived.wait_for(|arrived| *arrived >= at).await.unwrap();
                let_happen(&net, &nodes, accident, choice).await;
            }
            for reader in readers {
                assert!(reader.await.unwrap());
            }
            assert_works(&caller, &callee).await;
        });
    }
}

#[test]
fn the_last_bytes_arrive_although_the_path_dies_while_the_connection_closes() {
    run(async |net| {
        let nodes = net.start_nodes(8).await;
        let (_listener, caller, callee) = connect(nodes[0].handle(), nodes[1].handle()).await;
        let (mut near, mut far) = open(&caller, &callee).await;
        let_happen(&net, &nodes, Accident::RelayFallsSilent, 0).await;
        near.write_all(b"last words").await.unwrap();
        near.close().await.unwrap();
        caller.close().await.unwrap();
        assert_eq!(read_all(&mut far).await.unwrap(), b"last words");
    });
}

#[test]
fn an_end_that_leaves_tells_the_other_one() {
    run(async |net| {
        let nodes = net.start_nodes(6).await;
        let (mut listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (mut near, mut far) = open(&caller, &callee).await;
        far.write_all(b"goodbye").await.unwrap();
        drop(far);
        nodes[1].stop().await;
        assert!(caller.is_closed() && caller.wait_until_closed().await.is_ok());
        assert_eq!(read_all(&mut near).await.unwrap(), b"goodbye");
        assert_eq!(listener.accept().await.unwrap_err(), Failure::Closed);
    });
}

#[test]
fn a_connection_waits_a_quarter_of_an_hour_for_an_end_that_is_gone() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        let (_listener, caller, callee) = connect(nodes[1].handle(), nodes[2].handle()).await;
        let (mut near, mut far) = open(&caller, &callee).await;
        nodes[1].kill();
        assert!(far.read(&mut [0]).await.is_err() && callee.wait_until_closed().await.is_err());
        net.advance(14 * 60 * SECOND).await;
        assert!(caller.is_resuming());
        net.advance(2 * 60 * SECOND).await;
        assert!(caller.is_closed() && caller.wait_until_closed().await.is_err());
        assert!(near.read(&mut [0]).await.is_err());
    });
}
