//! Links in a swarm whose connections NEBLO must not close.

use neblo_protocol::node::Hello;
use neblo_protocol::ring::{Nudge, RingMessage};

use super::connections::connected_twice;
use super::*;

/// A frame that must not be lost.
fn nudge() -> Frame<PeerId> {
    Frame::Ring(RingMessage::Nudge(Nudge { leaving: false }))
}

fn count_links(node: &mut Swarm<Behaviour>, peer: PeerId) -> usize {
    inputs(node).iter().filter(|input| is_link_with(input, peer)).count()
}

fn count_resets(node: &mut Swarm<Behaviour>) -> usize {
    inputs(node).iter().filter(|input| matches!(input, Input::LinkReset(_))).count()
}

fn count_nudges(node: &mut Swarm<Behaviour>) -> usize {
    inputs(node).iter().filter(|input| matches!(input, Input::Received { frame, .. } if **frame == nudge())).count()
}

fn count_connections(node: &Swarm<Behaviour>) -> u32 {
    node.network_info().connection_counters().num_established()
}

/// Starts two guests with a link.
async fn start_linked(net: &Testnet) -> (Vec<Swarm<Behaviour>>, Vec<Contact<PeerId>>) {
    let mut nodes = vec![start_lazy(net).await, start_lazy(net).await];
    nodes.iter_mut().for_each(|node| node.behaviour_mut().closes_connections = false);
    let peers: Vec<_> = nodes.iter().map(contact).collect();
    send(&mut nodes[0], &peers[1], Lane::Urgent, probe(1));
    run(&mut nodes, |nodes| has_connected(&mut nodes[0], peers[1].peer)).await;
    (nodes, peers)
}

#[test]
fn a_peer_learns_that_it_was_given_up_and_the_next_link_takes_the_same_connection() {
    neblo_testing::run(async |net| {
        let (mut nodes, peers) = start_linked(&net).await;
        let connection = nodes[0].behaviour().any_connection(peers[1].peer);
        for round in 1..=50 {
            nodes[0].behaviour_mut().execute(Output::Disconnect(peers[1].peer));
            run(&mut nodes, |nodes| count_resets(&mut nodes[1]) == round).await;
            let (from, to) = (round % 2, 1 - round % 2);
            send(&mut nodes[from], &peers[to], Lane::App, nudge());
            run(&mut nodes, |nodes| {
                count_links(&mut nodes[0], peers[1].peer) == round + 1
                    && count_nudges(&mut nodes[0]) + count_nudges(&mut nodes[1]) == round
            })
            .await;
            while_running(&mut nodes, net.advance(Duration::from_secs(2))).await;
        }
        assert_eq!(nodes[0].behaviour().any_connection(peers[1].peer), connection);
        assert_eq!([count_connections(&nodes[0]), count_connections(&nodes[1])], [1, 1]);
        assert_eq!(count_resets(&mut nodes[0]), 0);
    });
}

#[test]
fn both_may_give_each_other_up_at_once() {
    neblo_testing::run(async |net| {
        let (mut nodes, peers) = start_linked(&net).await;
        for (node, other) in [(0, 1), (1, 0)] {
            for _ in 0..3 {
                nodes[node].behaviour_mut().execute(Output::Disconnect(peers[other].peer));
                send(&mut nodes[node], &peers[other], Lane::Urgent, nudge());
            }
        }
        run(&mut nodes, |nodes| nodes.iter_mut().all(|node| count_nudges(node) == 1)).await;
        while_running(&mut nodes, net.advance(Duration::from_secs(15))).await;
        assert!(nodes.iter_mut().all(|node| count_resets(node) == 0 && count_connections(node) == 1));
    });
}

#[test]
fn a_dead_connection_that_stays_open_is_replaced() {
    neblo_testing::run(async |net| {
        let (old_line, new_line) = (net.add_machine(), net.add_machine());
        let (moving, addresses) = super::address_change::start_on([&old_line, &new_line]).await;
        let mut nodes = vec![start_lazy(&net).await, moving];
        nodes.iter_mut().for_each(|node| node.behaviour_mut().closes_connections = false);
        let (me, peer) = (*nodes[0].local_peer_id(), addresses[0].peer);
        send(&mut nodes[0], &addresses[0], Lane::Urgent, probe(1));
        run(&mut nodes, |nodes| has_connected(&mut nodes[0], peer)).await;

        net.isolate(&old_line);
        nodes[0].behaviour_mut().execute(Output::Disconnect(peer));
        send(&mut nodes[0], &addresses[1], Lane::Urgent, nudge());
        run(&mut nodes, |nodes| count_nudges(&mut nodes[1]) == 1).await;
        assert_eq!((count_resets(&mut nodes[1]), count_links(&mut nodes[1], me)), (1, 2));
        assert_eq!(count_connections(&nodes[0]), 2);

        // Late frames of the old connection do not disturb the new link.
        net.reconnect(&old_line);
        while_running(&mut nodes, net.advance(Duration::from_secs(15))).await;
        send(&mut nodes[1], &Contact::bare(me), Lane::Urgent, nudge());
        run(&mut nodes, |nodes| count_nudges(&mut nodes[0]) == 1).await;
        assert_eq!([count_resets(&mut nodes[0]), count_resets(&mut nodes[1])], [0, 1]);
    });
}

#[test]
fn a_link_outlives_a_connection_unless_that_has_lost_a_frame() {
    for loses_frame in [false, true] {
        neblo_testing::run(async |net| {
            let (mut nodes, peers) = connected_twice(&net).await;
            while_running(&mut nodes, net.advance(Duration::from_secs(1))).await;
            send(&mut nodes[0], &peers[1], Lane::App, nudge());
            if loses_frame {
                nodes[0].behaviour().peers[&peers[1].peer].lose_frame(Lane::App);
            }
            while_running(&mut nodes, net.advance(Duration::from_secs(1))).await;
            let connection = nodes[0].behaviour().peers[&peers[1].peer].direct_frame_connection();
            nodes[0].close_connection(connection.unwrap());
            while_running(&mut nodes, net.advance(Duration::from_secs(15))).await;
            assert!(nodes.iter_mut().all(|node| count_resets(node) == usize::from(loses_frame)), "{loses_frame}");
        });
    }
}

#[test]
fn only_the_loss_of_a_frame_that_nobody_repeats_ends_a_link() {
    neblo_testing::run(async |net| {
        let (mut nodes, peers) = start_linked(&net).await;
        for nonce in 0..10_000 {
            send(&mut nodes[0], &peers[1], Lane::Urgent, probe(nonce));
        }
        send(&mut nodes[0], &peers[1], Lane::Urgent, nudge());
        run(&mut nodes, |nodes| count_nudges(&mut nodes[1]) == 1).await;
        assert_eq!(count_resets(&mut nodes[0]), 0);

        for _ in 0..10_000 {
            send(&mut nodes[0], &peers[1], Lane::Urgent, nudge());
        }
        run(&mut nodes, |nodes| nodes.iter_mut().all(|node| count_resets(node) == 1)).await;
    });
}

#[test]
fn a_peer_that_breaks_the_protocol_keeps_its_connection_but_no_link() {
    neblo_testing::run(async |net| {
        let (mut nodes, peers) = start_linked(&net).await;
        nodes[0].behaviour().peers[&peers[1].peer].push_raw(b"\xff\xff\xff".to_vec());
        run(&mut nodes, |nodes| count_resets(&mut nodes[0]) == 1).await;
        assert!(inputs(&mut nodes[1]).iter().any(|input| matches!(input, Input::Disconnected(_))));
        send(&mut nodes[0], &peers[1], Lane::Urgent, nudge());
        run(&mut nodes, |nodes| inputs(&mut nodes[0]).iter().any(|input| matches!(input, Input::Unreachable(_)))).await;
        assert_eq!((count_nudges(&mut nodes[1]), count_connections(&nodes[1])), (0, 1));
    });
}

/// Returns the `Hello` of a release before 0.2.6.
fn write_outdated_hello() -> bytes::Bytes {
    let hello = Hello { versions: Hello::VERSION_1, max_frame: 1 << 16, ..Hello::default() };
    Frame::<PeerId>::Hello(hello).to_bytes().into()
}

#[test]
fn an_outdated_stranger_gets_no_link_and_is_listed_only_once_the_node_wants_one() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        nodes[0].behaviour_mut().first_frame = Some(write_outdated_hello());
        send(&mut nodes[0], &peers[1], Lane::Urgent, nudge());
        run(&mut nodes, |nodes| inputs(&mut nodes[0]).iter().any(|input| matches!(input, Input::Unreachable(_)))).await;
        assert_eq!(count_links(&mut nodes[1], peers[0].peer), 0);
        assert_eq!(count_nudges(&mut nodes[1]), 0);
        assert_eq!(nodes[1].behaviour().handle().list_outdated_peers(), []);

        send(&mut nodes[1], &peers[0], Lane::Urgent, nudge());
        assert_eq!(nodes[1].behaviour().details().outdated_peers, [peers[0].peer]);
    });
}

#[test]
fn an_open_network_refuses_a_peer_that_keeps_one_ticket_on_all_links() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        let peers: Vec<_> = nodes.iter().map(contact).collect();
        let released = Hello { versions: Hello::VERSION_1, max_frame: 1 << 16, link: Some(1), ..Hello::default() };
        nodes[0].behaviour_mut().first_frame = Some(Frame::<PeerId>::Hello(released).to_bytes().into());
        send(&mut nodes[1], &peers[0], Lane::Urgent, nudge());
        let handle = nodes[1].behaviour().handle();
        run(&mut nodes, |_| handle.list_outdated_peers() == [peers[0].peer]).await;
        assert_eq!(count_links(&mut nodes[1], peers[0].peer), 0);
    });
}

#[test]
fn a_join_names_an_outdated_peer_until_that_has_upgraded() {
    neblo_testing::run(async |net| {
        let mut nodes = vec![start_lazy(&net).await, start_lazy(&net).await];
        for node in &mut nodes {
            node.behaviour_mut().recorded_inputs = None;
        }
        nodes[0].behaviour_mut().first_frame = Some(write_outdated_hello());
        let outdated = contact(&nodes[0]);
        let address = Multiaddr::try_from(outdated.addresses().next().unwrap().to_vec()).unwrap();
        let known = vec![address.with_p2p(outdated.peer).unwrap()];
        let [founder, newcomer] = [0, 1].map(|node| nodes[node].behaviour().handle());
        while_running(&mut nodes, founder.subscribe(Vec::new())).await.unwrap();
        let joined = while_running(&mut nodes, newcomer.subscribe(known)).await;
        assert_eq!(joined, Err(crate::Failure::OutdatedPeers));
        assert_eq!(newcomer.list_outdated_peers(), [outdated.peer]);

        nodes[0].behaviour_mut().first_frame = None;
        let newcomer_contact = contact(&nodes[1]);
        send(&mut nodes[0], &newcomer_contact, Lane::Urgent, probe(1));
        run(&mut nodes, |_| newcomer.list_outdated_peers().is_empty()).await;
    });
}
