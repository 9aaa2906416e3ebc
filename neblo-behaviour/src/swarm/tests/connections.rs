//! Connections: dials, frames, and peers that restart or do not speak NEBLO.

use bytes::Bytes;
use futures::FutureExt;
use libp2p_swarm::behaviour::DialFailure;
use libp2p_swarm::{ConnectionDenied, DialError, FromSwarm, ToSwarm};

use super::testnet::start_with;
use super::*;
use crate::swarm::connection::IdleTimeouts;

fn is_unreachable(node: &mut Swarm<Behaviour>, peer: PeerId) -> bool {
    inputs(node).iter().any(|input| matches!(input, Input::Unreachable(known) if *known == peer))
}

fn has_disconnected(node: &mut Swarm<Behaviour>, peer: PeerId) -> bool {
    inputs(node).iter().any(|input| matches!(input, Input::Disconnected(known) if *known == peer))
}

/// Every node starts with these inputs.
fn is_about_addresses(input: &Input<PeerId>) -> bool {
    matches!(input, Input::Addresses(_) | Input::CircuitRelays(_))
}

#[test]
fn a_node_hears_of_a_direct_connection() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1]).await;
        let is_direct = |input: &Input<PeerId>| matches!(input, Input::Route { is_direct: true, .. });
        assert!(inputs(&mut nodes[1]).iter().any(is_direct));
    });
}

async fn frames_arrive_in_order(mut nodes: Vec<Swarm<Behaviour>>) {
    let peers: Vec<_> = nodes.iter().map(contact).collect();
    for nonce in 0..50 {
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(nonce));
    }
    run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer).len() == 50).await;
    assert_eq!(nonces(&mut nodes[1], peers[0].peer), (0..50).collect::<Vec<_>>());
    // The answer needs no dial, because the connection is open.
    send(&mut nodes[1], &Contact::bare(peers[0].peer), Lane::App, probe(99));
    run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [99]).await;
    assert!(has_connected(&mut nodes[0], peers[1].peer) && has_connected(&mut nodes[1], peers[0].peer));
    // The Hello arrives before everything else.
    let first = inputs(&mut nodes[1]).iter().find(|input| !is_about_addresses(input));
    assert!(is_link_with(first.unwrap(), peers[0].peer));
    let gone = nodes.pop().unwrap();
    drop(gone);
    run(&mut nodes, |nodes| has_disconnected(&mut nodes[0], peers[1].peer)).await;
}

#[test]
fn frames_arrive_in_order_in_a_testnet() {
    neblo_testing::run(async |net| {
        frames_arrive_in_order(vec![start(&net).await, start(&net).await]).await;
    });
}

#[tokio::test]
async fn frames_arrive_in_order_over_tcp() {
    frames_arrive_in_order(vec![tcp().await, tcp().await]).await;
}

#[test]
fn both_may_dial_at_once() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
        send(&mut nodes[1], &peers[0], Lane::Urgent, probe(2));
        run(&mut nodes, |nodes| {
            nonces(&mut nodes[0], peers[1].peer) == [2] && nonces(&mut nodes[1], peers[0].peer) == [1]
        })
        .await;
    });
}

#[test]
fn a_peer_that_cannot_be_dialled_is_unreachable() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await];
        let nobody = PeerId::random();
        let address: Multiaddr = net.add_machine().address();
        send(&mut nodes[0], &Contact::new(nobody, vec![address.to_vec()]), Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| is_unreachable(&mut nodes[0], nobody)).await;
        inputs(&mut nodes[0]).clear();
        nodes[0].behaviour_mut().execute(Output::Hold(Contact::bare(nobody)));
        run(&mut nodes, |nodes| is_unreachable(&mut nodes[0], nobody)).await;
        assert!(nodes[0].behaviour().peers.is_empty());
    });
}

#[test]
fn our_connection_limit_does_not_make_a_peer_unreachable() {
    neblo_testing::run(async |net| {
        let machine = net.add_machine();
        let host = machine.create_swarm(testnet::script_host_on(&machine, machine.identity()));
        let mut nodes = vec![host, start(&net).await];
        let (me, peer) = (*nodes[0].local_peer_id(), contact(&nodes[1]));
        for _ in 0..4 {
            send(&mut nodes[0], &peer, Lane::Urgent, probe(1));
            let dialled = poll_fn(|cx| nodes[0].behaviour_mut().poll(cx)).await;
            let ToSwarm::Dial { opts } = dialled else { panic!("{dialled:?}") };
            // The swarm reports this when one of its behaviours limits connections.
            let error = DialError::Denied { cause: ConnectionDenied::new("too many") };
            let failure = DialFailure { peer_id: Some(peer.peer), error: &error, connection_id: opts.connection_id() };
            nodes[0].behaviour_mut().on_swarm_event(FromSwarm::DialFailure(failure));
        }
        assert!(!is_unreachable(&mut nodes[0], peer.peer));
        // The limit allows connections again.
        send(&mut nodes[0], &peer, Lane::Urgent, probe(2));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], me).last() == Some(&2)).await;
    });
}

#[test]
fn the_queue_for_a_peer_being_dialled_is_bounded() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        for nonce in 0..100 {
            send(&mut nodes[0], &peers[1], Lane::Urgent, probe(nonce));
        }
        assert_eq!(counter(&nodes[0], "frames_dropped"), 36);
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer).len() == 64).await;
    });
}

#[test]
fn a_dial_of_another_behaviour_is_awaited() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        let address = nodes[1].external_addresses().next().unwrap().clone();
        nodes[0].dial(address).unwrap();
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1]).await;
        assert!(!is_unreachable(&mut nodes[0], peers[1].peer));
    });
}

#[tokio::test]
async fn a_foreign_peer_is_left_alone_and_its_connection_not_kept() {
    leave_foreign_peer_alone(Version::V1).await;
}

#[tokio::test]
async fn a_foreign_peer_is_known_with_lazy_negotiation_too() {
    leave_foreign_peer_alone(Version::V1Lazy).await;
}

async fn leave_foreign_peer_alone(negotiation: Version) {
    let [ours, theirs] = [(); 2].map(|()| Keypair::generate_ed25519());
    let script = |key: &Keypair| scripted(key, Config::default(), SwarmConfig::default());
    let mut node = tcp_idle(ours, script, Duration::from_secs(1), negotiation).await;
    // The foreign peer would keep the connection for longer than the test waits.
    let foreign = tcp_idle(theirs, |_| libp2p::ping::Behaviour::default(), 2 * PATIENCE, negotiation).await;
    let peer = contact(&foreign);
    // Another behaviour opened this connection, so NEBLO sends nothing.
    let address = foreign.external_addresses().next().unwrap().clone();
    // Wine cannot dial from a listener's port.
    node.dial(libp2p::swarm::dial_opts::DialOpts::unknown_peer_id().address(address).allocate_new_port().build())
        .unwrap();
    let mut both = (node, foreign);
    let turn = |both: &mut (Swarm<Behaviour>, Swarm<libp2p::ping::Behaviour>), cx: &mut std::task::Context<'_>| {
        both.0.turn(cx) | both.1.turn(cx)
    };
    until(&mut both, turn, |both| both.0.is_connected(&peer.peer)).await;
    assert!(inputs(&mut both.0).iter().all(is_about_addresses));
    // Now NEBLO has something to send.
    send(&mut both.0, &peer, Lane::Urgent, probe(1));
    until(&mut both, turn, |both| is_unreachable(&mut both.0, peer.peer)).await;
    inputs(&mut both.0).clear();
    both.0.behaviour_mut().execute(Output::Hold(peer.clone()));
    until(&mut both, turn, |both| is_unreachable(&mut both.0, peer.peer)).await;
    // The node declares the peer dead, but another behaviour may still use its connection.
    both.0.behaviour_mut().execute(Output::Disconnect(peer.peer));
    assert!(both.0.behaviour().closing.is_empty());
    until(&mut both, turn, |both| !both.0.is_connected(&peer.peer)).await;
    assert!(both.0.behaviour().peers.is_empty());
    assert!(!has_connected(&mut both.0, peer.peer) && !has_disconnected(&mut both.0, peer.peer));
}

#[test]
fn another_network_is_foreign() {
    neblo_testing::run(async |net| {
        let other = Config::default().with_network("other");
        let stranger = start_with(&net, None, other, |swarm| swarm).await;
        let mut nodes = vec![start(&net).await, stranger];
        let peer = contact(&nodes[1]);
        send(&mut nodes[0], &peer, Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| is_unreachable(&mut nodes[0], peer.peer)).await;
    });
}

/// As with most fingers, only one side holds the connection. The other side keeps it from one probe to the next.
#[test]
fn a_connection_that_one_side_holds_is_kept_until_it_is_released() {
    neblo_testing::run(async |net| {
        let mut nodes = Vec::new();
        for _ in 0..2 {
            let closes_at_once = |swarm: libp2p_swarm::Config| swarm.with_idle_connection_timeout(Duration::ZERO);
            let mut node = start_with(&net, None, Config::default(), closes_at_once).await;
            node.behaviour_mut().idle_timeouts = IdleTimeouts::fixed(Duration::from_secs(1));
            nodes.push(node);
        }
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        nodes[0].behaviour_mut().execute(Output::Hold(peers[1].clone()));
        run(&mut nodes, |nodes| has_connected(&mut nodes[0], peers[1].peer)).await;
        // Longer than the other side keeps an idle connection.
        for nonce in 0..5 {
            while_running(&mut nodes, net.advance(Duration::from_millis(500))).await;
            send(&mut nodes[0], &peers[1], Lane::Urgent, probe(nonce));
        }
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [0, 1, 2, 3, 4]).await;
        assert!(!has_disconnected(&mut nodes[0], peers[1].peer) && !has_disconnected(&mut nodes[1], peers[0].peer));
        nodes[0].behaviour_mut().execute(Output::Release(peers[1].peer));
        run(&mut nodes, |nodes| has_disconnected(&mut nodes[0], peers[1].peer)).await;
    });
}

#[test]
fn a_host_closes_every_connection_to_a_dead_peer() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start(&net).await, start(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| has_connected(&mut nodes[0], peers[1].peer)).await;
        nodes[0].behaviour_mut().execute(Output::Disconnect(peers[1].peer));
        run(&mut nodes, |nodes| {
            has_disconnected(&mut nodes[1], peers[0].peer) && !nodes[0].is_connected(&peers[1].peer)
        })
        .await;
        // The node itself asked to disconnect, so nothing reports it.
        assert!(!has_disconnected(&mut nodes[0], peers[1].peer));
    });
}

#[test]
fn a_peer_is_dialled_while_its_old_connection_still_closes() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1]).await;
        nodes[0].behaviour_mut().execute(Output::Disconnect(peers[1].peer));
        // The frame takes a new connection. The end of the old one does not count as a disconnect.
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(2));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1, 2]).await;
        while_running(&mut nodes, net.advance(Duration::from_millis(500))).await;
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(3));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1, 2, 3]).await;
        assert!(!has_disconnected(&mut nodes[0], peers[1].peer) && !is_unreachable(&mut nodes[0], peers[1].peer));
        assert!(nodes[0].behaviour().closing.is_empty());
    });
}

async fn send_hostile(net: &Testnet, hello: Option<Bytes>, then: Option<Vec<u8>>) -> Vec<Swarm<Behaviour>> {
    let mut nodes = vec![start(net).await, start(net).await];
    let peers: Vec<_> = nodes.iter().map(contact).collect();
    if let Some(hello) = hello {
        nodes[0].behaviour_mut().first_frame = Some(hello);
    }
    send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
    if let Some(then) = then {
        nodes[0].behaviour().peers[&peers[1].peer].push_raw(then);
    }
    send(&mut nodes[0], &peers[1], Lane::Urgent, probe(2));
    run(&mut nodes, |nodes| {
        counter(&nodes[1], "violations") > 0 || nonces(&mut nodes[1], peers[0].peer).last() == Some(&2)
    })
    .await;
    nodes
}

#[test]
fn hostile_frames_close_the_link_and_are_counted() {
    neblo_testing::run(async |net| {
        let cases = [
            (Some(Bytes::from(probe(1).to_bytes())), None),
            (Some(Bytes::from_static(b"hello")), None),
            (None, Some(b"\xff\xff\xff".to_vec())),
            (None, Some(Vec::new())),
        ];
        for (hello, then) in cases {
            let mut nodes = send_hostile(&net, hello, then).await;
            assert_eq!(counter(&nodes[1], "violations"), 1);
            let peer = *nodes[0].local_peer_id();
            run(&mut nodes, |nodes| !nodes[1].is_connected(&peer)).await;
            // The node keeps working.
            let honest = start(&net).await;
            let (target, honest_peer) = (contact(&nodes[1]), *honest.local_peer_id());
            nodes.push(honest);
            send(&mut nodes[2], &target, Lane::Urgent, probe(7));
            run(&mut nodes, |nodes| nonces(&mut nodes[1], honest_peer) == [7]).await;
        }
    });
}

#[test]
fn an_unknown_kind_of_frame_is_ignored_and_counted() {
    neblo_testing::run(async |net| {
        let mut nodes = send_hostile(&net, None, Some(vec![0x82, 0x18, 0x63, 0xa0])).await;
        assert_eq!((counter(&nodes[1], "violations"), counter(&nodes[1], "frames_unknown")), (0, 1));
        let peer = *nodes[0].local_peer_id();
        assert_eq!(nonces(&mut nodes[1], peer), [1, 2]);
    });
}

/// Two nodes that have dialled each other and hold two connections.
pub(super) async fn connected_twice(net: &Testnet) -> (Vec<Swarm<Behaviour>>, Vec<Contact<PeerId>>) {
    let mut nodes = vec![start_lazy(net).await, start_lazy(net).await];
    let peers: Vec<_> = nodes.iter().map(contact).collect();
    send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
    send(&mut nodes[1], &peers[0], Lane::Urgent, probe(2));
    run(&mut nodes, |nodes| {
        nonces(&mut nodes[0], peers[1].peer) == [2]
            && nonces(&mut nodes[1], peers[0].peer) == [1]
            && nodes.iter().all(|node| node.network_info().connection_counters().num_established() == 2)
    })
    .await;
    (nodes, peers)
}

#[test]
fn after_the_loss_of_one_connection_frames_use_the_other() {
    neblo_testing::run(async |net| {
        let (mut nodes, peers) = connected_twice(&net).await;
        // The connection that carries frames.
        let connection = nodes[0].behaviour().any_connection(peers[1].peer).unwrap();
        assert!(nodes[0].close_connection(connection));
        for nonce in 10..20 {
            send(&mut nodes[0], &peers[1], Lane::Urgent, probe(nonce));
        }
        let lost = |node: &mut Swarm<Behaviour>, peer: PeerId| {
            inputs(node).iter().any(|input| matches!(input, Input::ConnectionLost(from) if *from == peer))
        };
        run(&mut nodes, |nodes| lost(&mut nodes[0], peers[1].peer) && lost(&mut nodes[1], peers[0].peer)).await;
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(20));
        run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer).last() == Some(&20)).await;
        assert_eq!(nonces(&mut nodes[1], peers[0].peer), [vec![1], (10..=20).collect()].concat());
        assert!(!has_disconnected(&mut nodes[0], peers[1].peer) && !has_disconnected(&mut nodes[1], peers[0].peer));
    });
}

/// All nodes dial each other at once. Most pairs then have two connections and may use either for frames.
#[test]
fn nothing_is_lost_when_many_dial_one_another_at_once() {
    neblo_testing::run(async |net| {
        const NODES: usize = 16;
        let mut nodes = Vec::new();
        for _ in 0..NODES {
            nodes.push(start_lazy(&net).await);
        }
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        for (from, node) in nodes.iter_mut().enumerate() {
            for (to, peer) in peers.iter().enumerate().filter(|(to, _)| *to != from) {
                send(node, peer, [Lane::Urgent, Lane::App][to % 2], probe(1));
            }
        }
        let received = |node: &mut Swarm<Behaviour>| {
            inputs(node).iter().filter(|input| matches!(input, Input::Received { .. })).count()
        };
        run(&mut nodes, |nodes| nodes.iter_mut().all(|node| received(node) == NODES - 1)).await;
        assert!(nodes.iter().all(|node| counter(node, "dials_failed") == 0));
    });
}

/// A node is killed and restarted while the other end still has the old connection open, as over QUIC.
#[test]
fn a_restarted_peer_replaces_its_old_process() {
    neblo_testing::run(async |net| {
        let key = Keypair::generate_ed25519();
        let mut nodes = vec![start_lazy(&net).await, start_as(&net, &key).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
        send(&mut nodes[1], &peers[0], Lane::Urgent, probe(2));
        run(&mut nodes, |nodes| {
            nonces(&mut nodes[0], peers[1].peer) == [2] && nonces(&mut nodes[1], peers[0].peer) == [1]
        })
        .await;
        inputs(&mut nodes[0]).clear();

        nodes.push(start_as(&net, &key).await);
        send(&mut nodes[2], &peers[0], Lane::Urgent, probe(3));
        run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [3]).await;
        // The restart is reported before the new process's frames.
        let reports: Vec<_> = inputs(&mut nodes[0]).drain(..).take(2).collect();
        assert!(matches!(reports[0], Input::Restarted(peer) if peer == peers[1].peer));
        assert!(is_link_with(&reports[1], peers[1].peer));
        // Frames reach the new process, and only that.
        send(&mut nodes[0], &Contact::bare(peers[1].peer), Lane::Urgent, probe(4));
        run(&mut nodes, |nodes| {
            nonces(&mut nodes[2], peers[0].peer) == [4] && has_disconnected(&mut nodes[1], peers[0].peer)
        })
        .await;
        assert_eq!(nonces(&mut nodes[1], peers[0].peer), [1]);
        assert!(inputs(&mut nodes[0]).is_empty());

        // A held peer disconnects and returns later.
        nodes[0].behaviour_mut().execute(Output::Hold(peers[1].clone()));
        nodes.truncate(1);
        run(&mut nodes, |nodes| has_disconnected(&mut nodes[0], peers[1].peer)).await;
        nodes.push(start_as(&net, &key).await);
        send(&mut nodes[1], &peers[0], Lane::Urgent, probe(5));
        run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [5]).await;
        assert!(inputs(&mut nodes[0]).iter().any(|input| matches!(input, Input::Restarted(_))));
    });
}

/// A machine was copied, and both nodes talk to the same neighbour.
#[test]
fn two_nodes_with_one_identity_hear_of_each_other() {
    neblo_testing::run(async |net| {
        let key = Keypair::generate_ed25519();
        let mut nodes = [start_lazy(&net).await, start_as(&net, &key).await, start_as(&net, &key).await];
        let neighbour = contact(&nodes[0]);
        let mut told = [false; 3];
        // Each cuts off the other one. The neighbour knows this from the third time on, and says it in its answer.
        for (nonce, talker) in [(1, 1), (2, 2), (3, 1), (4, 2), (5, 1)] {
            assert_eq!(told, [false, nonce > 3, nonce > 4]);
            send(&mut nodes[talker], &neighbour, Lane::Urgent, probe(nonce));
            let other = 3 - talker;
            let turn = |(nodes, told): &mut (&mut [Swarm<Behaviour>; 3], &mut [bool; 3]),
                        cx: &mut std::task::Context<'_>| {
                let mut progress = false;
                for (node, told) in nodes.iter_mut().zip(told.iter_mut()) {
                    if let Poll::Ready(Some(event)) = std::pin::Pin::new(node).poll_next(cx) {
                        *told |= matches!(event, SwarmEvent::Behaviour(crate::swarm::Event::Twin));
                        progress = true;
                    }
                }
                progress
            };
            let is_done = |(nodes, _): &mut (&mut [Swarm<Behaviour>; 3], &mut [bool; 3])| {
                let peer = *nodes[1].local_peer_id();
                nonces(&mut nodes[0], peer).contains(&nonce) && !nodes[other].is_connected(&neighbour.peer)
            };
            until(&mut (&mut nodes, &mut told), turn, is_done).await;
        }
        assert_eq!(told, [false, true, true]);
    });
}

#[test]
fn listeners_end_with_their_node() {
    neblo_testing::run(async |net| {
        let node = start(&net).await;
        let handle = node.behaviour().handle();
        let (mut incoming, mut directory) = (handle.incoming(), handle.directory());
        assert!(incoming.next().now_or_never().is_none() && directory.next().now_or_never().is_none());
        drop(node);
        for _ in 0..2 {
            assert!(matches!(incoming.next().now_or_never(), Some(None)));
            assert!(matches!(directory.next().now_or_never(), Some(None)));
            (incoming, directory) = (handle.incoming(), handle.directory());
        }
    });
}
