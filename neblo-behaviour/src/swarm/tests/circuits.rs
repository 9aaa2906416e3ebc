//! Hosts that reach each other through a relay (libp2p circuits). `neblo-testing` has the tests for guests in the swarms of others.

use std::sync::atomic::Ordering;

use futures::StreamExt;
use libp2p::{noise, relay, yamux};
use libp2p_core::{Multiaddr, multiaddr::Protocol};
use libp2p_identity::PeerId;
use libp2p_swarm::{NetworkBehaviour, Swarm};

use super::streams::open_early;
use super::testnet::script_host_on;
use super::*;

/// A node that can use relays.
#[derive(NetworkBehaviour)]
struct Home {
    neblo: Behaviour,
    relay: relay::client::Behaviour,
}

/// Starts a relay and returns it with its address.
async fn relay(net: &Testnet) -> (Swarm<relay::Behaviour>, Multiaddr) {
    let machine = net.add_machine();
    let mut swarm = machine.create_swarm(relay::Behaviour::new(machine.peer_id(), relay::Config::default()));
    swarm.behaviour_mut().set_status(Some(relay::Status::Enable));
    swarm.add_external_address(machine.address());
    (swarm, machine.address())
}

async fn home(net: &Testnet, listens: bool) -> Swarm<Home> {
    let machine = net.add_machine();
    let mut swarm = libp2p::SwarmBuilder::with_existing_identity(machine.identity().clone())
        .with_tokio()
        .with_other_transport(|_| machine.create_transport(machine.peer_id()))
        .unwrap()
        .with_relay_client(noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|key, relay| Home { neblo: script_host_on(&machine, key), relay })
        .unwrap()
        .with_swarm_config(|_| machine.swarm_config())
        .build();
    if listens {
        listen(&mut swarm, machine.address()).await;
    }
    swarm
}

/// Starts a relay and two nodes. The first node can reach the second only through the relay.
async fn start_apart(
    net: &Testnet,
    listen_too: bool,
) -> (Swarm<relay::Behaviour>, Swarm<Home>, Swarm<Home>, Contact<PeerId>) {
    let (mut relay, at) = relay(net).await;
    let (one, mut other) = (home(net, listen_too).await, home(net, listen_too).await);
    let circuit = at.with(Protocol::P2pCircuit);
    {
        let reserved = std::pin::pin!(listen(&mut other, circuit.clone()));
        let relaying = std::pin::pin!(async { while relay.next().await.is_some() {} });
        in_time(select(reserved, relaying)).await;
    }
    let contact = Contact::new(*other.local_peer_id(), vec![circuit.to_vec()]);
    (relay, one, other, contact)
}

async fn run_apart(
    (relay, one, other): (&mut Swarm<relay::Behaviour>, &mut Swarm<Home>, &mut Swarm<Home>),
    mut done: impl FnMut(&mut Swarm<Home>, &mut Swarm<Home>) -> bool,
) {
    let mut all = (relay, one, other);
    until(&mut all, |all, cx| all.0.turn(cx) | all.1.turn(cx) | all.2.turn(cx), |all| done(all.1, all.2)).await;
}

fn send_probe(from: &mut Swarm<Home>, to: &Contact<PeerId>, nonce: u64) {
    let frame = Box::new(probe(nonce));
    from.behaviour_mut().neblo.execute(Output::Send { to: to.clone(), lane: Lane::Urgent, frame });
}

fn count_dials_and_failures(node: &Swarm<Home>) -> [u64; 2] {
    let counters = &node.behaviour().neblo.shared.counters;
    [&counters.dials, &counters.dials_failed].map(|it| it.load(Ordering::Relaxed))
}

fn list_nonces(node: &Swarm<Home>) -> Vec<u64> {
    let nonce = |input: &Input<PeerId>| match input {
        Input::Received { frame, .. } => match &**frame {
            Frame::Link(message) => Some(message.nonce),
            _ => None,
        },
        _ => None,
    };
    node.behaviour().neblo.recorded_inputs.iter().flatten().filter_map(nonce).collect()
}

fn is_direct(node: &Swarm<Home>, peer: PeerId) -> bool {
    node.behaviour().neblo.peers.get(&peer).is_some_and(|state| state.direct_frame_connection().is_some())
}

#[test]
fn frames_leave_a_circuit_for_a_direct_connection_as_soon_as_there_is_one() {
    neblo_testing::run(async |net| {
        let (mut relay, mut one, mut other, contact) = start_apart(&net, true).await;
        send_probe(&mut one, &contact, 1);
        run_apart((&mut relay, &mut one, &mut other), |_, other| list_nonces(other) == [1]).await;
        // Each node tells the other where it listens, and the frames move to a direct connection.
        let peer = contact.peer;
        run_apart((&mut relay, &mut one, &mut other), |one, _| is_direct(one, peer)).await;
        send_probe(&mut one, &contact, 2);
        run_apart((&mut relay, &mut one, &mut other), |_, other| list_nonces(other) == [1, 2]).await;
        let circuit = one.behaviour().neblo.peers[&peer].any_circuit();
        assert!(circuit.is_none_or(|circuit| !one.behaviour().neblo.uses(&peer, circuit)));
    });
}

/// The peer may have another IP version, or its router may have forgotten a forwarded port.
#[test]
fn a_peer_whose_direct_address_is_silent_is_reached_before_it_counts_as_dead() {
    neblo_testing::run(async |net| {
        let (mut relay, mut one, mut other, relayed) = start_apart(&net, false).await;
        let silent = net.add_machine();
        net.isolate(&silent);
        let contact = Contact::new(relayed.peer, vec![silent.address().to_vec()]).with_addresses_of(&relayed);
        // The second time, the first direct dial is still running, so the swarm refuses another.
        for nonce in 1..=2 {
            let began = net.elapsed();
            send_probe(&mut one, &contact, nonce);
            run_apart((&mut relay, &mut one, &mut other), |_, other| list_nonces(other).contains(&nonce)).await;
            // On a link with streams, three probes take 2.1 s.
            let took = net.elapsed() - began;
            assert!(took < Duration::from_millis(1_500), "{took:?}");
            let circuit = one.behaviour().neblo.peers[&contact.peer].any_circuit().unwrap();
            one.close_connection(circuit);
            run_apart((&mut relay, &mut one, &mut other), |one, _| !one.is_connected(&contact.peer)).await;
        }
    });
}

#[test]
fn a_direct_dial_needs_no_relay_and_survives_the_failure_of_one() {
    for (delay, dials) in [(Duration::from_millis(5), 1), (Duration::from_secs(1), 2)] {
        neblo_testing::run(async |net| {
            net.set_delay(delay);
            let (mut one, other) = (home(&net, false).await, home(&net, true).await);
            let nowhere: Multiaddr = format!("/memory/1/p2p/{}/p2p-circuit", PeerId::random()).parse().unwrap();
            let addresses = other.listeners().chain([&nowhere]).map(Multiaddr::to_vec).collect();
            send_probe(&mut one, &Contact::new(*other.local_peer_id(), addresses), 1);
            let mut both = (one, other);
            until(&mut both, |both, cx| both.0.turn(cx) | both.1.turn(cx), |both| list_nonces(&both.1) == [1]).await;
            assert_eq!(count_dials_and_failures(&both.0), [dials, 0]);
        });
    }
}

#[test]
fn a_dial_over_a_relay_survives_the_failure_of_the_direct_dial() {
    neblo_testing::run(async |net| {
        net.set_delay(Duration::from_millis(20));
        let (mut relay, mut one, mut other, relayed) = start_apart(&net, false).await;
        let closed = net.add_machine();
        net.isolate(&closed);
        let contact = Contact::new(relayed.peer, vec![closed.address().to_vec()]).with_addresses_of(&relayed);
        send_probe(&mut one, &contact, 1);
        run_apart((&mut relay, &mut one, &mut other), |one, _| count_dials_and_failures(one) == [2, 0]).await;

        // Nothing listens there, so the direct dial is refused before the circuit is open.
        net.reconnect(&closed);
        run_apart((&mut relay, &mut one, &mut other), |_, other| list_nonces(other) == [1]).await;
        assert_eq!(count_dials_and_failures(&one), [2, 0]);
    });
}

#[test]
fn a_dead_relay_does_not_make_the_peers_behind_it_dead() {
    neblo_testing::run(async |net| {
        let (mut relay, mut one, mut other, contact) = start_apart(&net, false).await;
        let peer = contact.peer;
        one.behaviour_mut().neblo.execute(Output::Hold(contact));
        let has_greeted = |one: &Swarm<Home>| {
            one.behaviour().neblo.recorded_inputs.iter().flatten().any(|input| is_link_with(input, peer))
        };
        run_apart((&mut relay, &mut one, &mut other), |one, _| has_greeted(one)).await;
        assert!(!is_direct(&one, peer));
        drop(relay);
        let find_end = |one: &Swarm<Home>| {
            let is_end = |input: &&Input<PeerId>| matches!(input, Input::ConnectionLost(lost) | Input::Disconnected(lost) if *lost == peer);
            one.behaviour().neblo.recorded_inputs.iter().flatten().find(is_end).cloned()
        };
        let mut both = (one, other);
        until(&mut both, |both, cx| both.0.turn(cx) | both.1.turn(cx), |both| find_end(&both.0).is_some()).await;
        assert!(matches!(find_end(&both.0), Some(Input::ConnectionLost(_))));
    });
}

/// Relays end connections after some bytes. A download goes on at once.
#[test]
fn streams_wait_for_a_direct_connection_only_once() {
    neblo_testing::run(async |net| {
        let (mut relay, mut one, mut other, contact) = start_apart(&net, false).await;
        let count_requests = |other: &Swarm<Home>| {
            let inputs = other.behaviour().neblo.recorded_inputs.iter().flatten();
            inputs.filter(|input| matches!(input, Input::StreamAsked { .. })).count()
        };
        let mut took = Vec::new();
        for requests in 1..=2 {
            let began = net.elapsed();
            let _opened = open_early(&mut one.behaviour_mut().neblo, &contact, [9; 32], b"");
            run_apart((&mut relay, &mut one, &mut other), |_, other| count_requests(other) == requests).await;
            took.push(net.elapsed() - began);
            one.disconnect_peer_id(contact.peer).unwrap();
            run_apart((&mut relay, &mut one, &mut other), |one, _| !one.is_connected(&contact.peer)).await;
        }
        assert!(took[0] > 2 * took[1], "{took:?}");
    });
}

#[test]
fn a_spared_circuit_carries_frames_and_no_streams() {
    neblo_testing::run(async |net| {
        let (mut relay, mut one, mut other, contact) = start_apart(&net, false).await;
        send_probe(&mut one, &contact, 1);
        run_apart((&mut relay, &mut one, &mut other), |_, other| list_nonces(other) == [1]).await;
        let neblo = &mut one.behaviour_mut().neblo;
        let circuit = neblo.peers[&contact.peer].any_circuit().unwrap();
        neblo.spare_circuit(&contact.peer, circuit);
        let _opened = open_early(neblo, &contact, [9; 32], b"");
        send_probe(&mut one, &contact, 2);
        // The stream waits for a better connection, and fails.
        let is_refused = |one: &Swarm<Home>| {
            one.behaviour()
                .neblo
                .recorded_inputs
                .iter()
                .flatten()
                .any(|input| matches!(input, Input::StreamRefused { .. }))
        };
        run_apart((&mut relay, &mut one, &mut other), |one, _| is_refused(one)).await;
        assert_eq!(list_nonces(&other), [1, 2]);
        let mut inputs = other.behaviour().neblo.recorded_inputs.iter().flatten();
        assert!(!inputs.any(|input| matches!(input, Input::StreamAsked { .. })));
    });
}

#[test]
fn a_node_that_has_slept_closes_its_connections_to_other_nodes_alone() {
    neblo_testing::run(async |net| {
        let (mut relay, mut one, mut other, contact) = start_apart(&net, false).await;
        let (me, relay_id) = (*other.local_peer_id(), *relay.local_peer_id());
        send_probe(&mut one, &contact, 1);
        run_apart((&mut relay, &mut one, &mut other), |_, other| list_nonces(other) == [1]).await;
        other.behaviour_mut().neblo.sleep.pretend_sleep(std::time::Duration::from_secs(3600));
        run_apart((&mut relay, &mut one, &mut other), |one, _| !one.is_connected(&me)).await;
        assert_eq!([&one, &other].map(|node| node.behaviour().neblo.count_sleeps()), [0, 1]);
        assert!(other.is_connected(&relay_id));
    });
}
