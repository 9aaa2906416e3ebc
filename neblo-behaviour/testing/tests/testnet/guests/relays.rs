//! Homes that reach each other only through a relay of libp2p.

use libp2p::relay;
use neblo_behaviour::Failure;
use neblo_behaviour::net::Pause;
use neblo_behaviour::swarm::{Mode, Obstacle};

use super::*;

/// Starts the relay, which is a node too, and five homes.
async fn start_homes(net: &Testnet, relay: relay::Config) -> Vec<Application> {
    start_homes_with(net, relay, |_| ()).await
}

/// Does the same, and prepares each home before it joins.
async fn start_homes_with(net: &Testnet, relay: relay::Config, prepare: impl Fn(&Application)) -> Vec<Application> {
    let mut all = vec![Application::start(net, Options { relay: Some(relay), ..Options::default() })];
    join(&all[0], None).await;
    for _ in 0..5 {
        let home = Application::start(net, Options { is_home: true, ..Options::default() });
        home.listen_at(net, &all[0]).await;
        prepare(&home);
        join(&home, all.first()).await;
        all.push(home);
    }
    all
}

#[test]
fn a_relay_with_limits_is_spared_and_calls_say_so_at_once() {
    run(async |net| {
        let mut relay = relay::Config::default();
        // This leaves the limit for each peer. All machines of the kit have the same IP address.
        relay.circuit_src_rate_limiters.truncate(1);
        let all = start_homes(&net, relay).await;
        let is_short =
            |node| matches!(read_state(node), State::TooFewRelays { obstacle: Obstacle::LimitedCircuit, .. });
        assert!(net.wait_until(async || all.iter().all(is_short)).await < MINUTE);
        for node in &all {
            let began = net.elapsed();
            let failure = node.handle().listen("anything").await.unwrap_err();
            assert!(failure.to_string().contains("circuits with limits") && !failure.is_retryable(), "{failure}");
            assert_eq!(net.elapsed(), began);
        }
        let open = all[0].handle().without_anonymity().listen("open").await.unwrap();
        let began = net.elapsed();
        let called = all[1].handle().with_dial_pause(Pause::NewCallers).dial(open.address()).await;
        assert!(matches!(called, Err(Failure::TooFewRelays { .. })), "{called:?}");
        assert_eq!(net.elapsed(), began);
        let asked = all[1].handle().with_deadline(5 * SECOND).ask("anything", PORT, "hello").await;
        assert!(matches!(asked, Err(Failure::TooFewRelays { .. })), "{asked:?}");
        expect_answers_with(&all, true).await;
        net.wait_until(async || all[0].with_seen(|seen| seen.open_circuits) == 0).await;
        net.advance(20 * MINUTE).await;
        assert!(all.iter().all(is_short));
        assert_eq!(all[0].with_seen(|seen| seen.denied_circuits), 0);
        let streams = all.iter().flat_map(|node| node.with_neblo(|neblo| neblo.status().counters));
        assert_eq!(streams.filter(|(name, _)| *name == "swarm_streams_asked").map(|(_, count)| count).sum::<u64>(), 0);
    });
}

#[test]
fn a_circuit_is_closed_once_a_direct_connection_stands() {
    run(async |net| {
        // Their Hellos then name an address that the others can dial, as after punching a hole.
        let all = start_homes_with(&net, relay::Config::default(), |home| {
            home.with_swarm(|swarm| swarm.listen_on(home.machine.address())).unwrap();
        })
        .await;
        wait_until_ready(&net, &all).await;
        net.advance(MINUTE).await;
        expect_calls(&all).await;
        assert!(net.wait_until(async || all[0].with_seen(|seen| seen.open_circuits) == 0).await < 5 * SECOND);
        assert!(all[0].with_seen(|seen| seen.relayed_circuits > 0 && seen.denied_circuits == 0));
    });
}

#[test]
fn homes_that_reach_each_other_hide_their_questions_from_the_only_server() {
    run(async |net| {
        let all = start_homes_with(&net, relay::Config::default(), |home| {
            home.with_swarm(|swarm| swarm.listen_on(home.machine.address())).unwrap();
            home.with_neblo(|neblo| neblo.set_mode(Some(Mode::Client)));
        })
        .await;
        assert_eq!(measure_cover(&all[..1]), 1_000);
        expect_answers(&all).await;
    });
}

#[test]
fn a_relay_without_limits_carries_streams() {
    run(async |net| {
        let unlimited = relay::Config {
            max_circuits: 1_000,
            max_circuits_per_peer: 100,
            max_circuit_bytes: 0,
            max_circuit_duration: 24 * HOUR,
            circuit_src_rate_limiters: Vec::new(),
            ..relay::Config::default()
        };
        let all = start_homes(&net, unlimited).await;
        net.advance(MINUTE).await;
        expect_calls(&all).await;
        assert!(all.iter().all(|node| node.with_neblo(|neblo| neblo.status().range.is_some())));
        expect_answers(&all).await;
    });
}

#[test]
fn a_circuit_stays_while_another_behaviour_has_a_stream_on_it() {
    run(async |net| {
        // The time limit of a circuit counts real time, which a slow machine could reach.
        let relay = relay::Config { max_circuit_duration: HOUR, ..relay::Config::default() };
        let relay = Application::start(&net, Options { relay: Some(relay), ..Options::default() });
        join(&relay, None).await;
        let homes =
            [(); 2].map(|()| Application::start(&net, Options { is_home: true, gossips: true, ..Options::default() }));
        for home in &homes {
            home.listen_at(&net, &relay).await;
            home.with_swarm(|swarm| swarm.listen_on(home.machine.address())).unwrap();
            join(home, Some(&relay)).await;
        }
        net.advance(MINUTE).await;
        let (relayed, open) = relay.with_seen(|seen| (seen.relayed_circuits, seen.open_circuits));
        assert!(relayed > 0 && open == relayed, "{open} of {relayed}");
    });
}
