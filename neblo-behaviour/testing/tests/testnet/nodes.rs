//! Nodes stop, die, restart and arrive.

use libp2p::identify;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};

use super::*;

#[test]
fn nodes_stop_die_restart_and_arrive() {
    run(async |net| {
        let mut nodes = net.start_nodes(6).await;
        nodes[0].stop().await;
        nodes[1].kill();
        assert_eq!(nodes[1].handle().status().await.err(), Some(Failure::Closed));
        wait_for_ring(&net, nodes[2..].iter().map(Node::handle)).await;

        let address = nodes[0].address();
        for node in &mut nodes[..3] {
            node.restart().await;
        }
        assert_eq!(nodes[0].address(), address);
        nodes.push(net.add_node(&nodes[1]).await);
        wait_for_ring(&net, nodes.iter().map(Node::handle)).await;
        serve_greeting(nodes[0].handle()).await;
        expect_greeting(nodes[6].handle()).await;
    });
}

#[test]
fn a_network_that_was_off_starts_again() {
    run(async |net| {
        let mut nodes = net.start_nodes(4).await;
        nodes.iter().for_each(Node::kill);
        net.advance(30 * 24 * HOUR).await;
        futures::future::join_all(nodes.iter_mut().map(Node::restart)).await;
        wait_for_ring(&net, nodes.iter().map(Node::handle)).await;
    });
}

#[derive(NetworkBehaviour)]
struct Mine {
    neblo: neblo_behaviour::Behaviour,
    identify: identify::Behaviour,
}

#[test]
fn own_behaviours_run_beside_neblo_and_after_a_restart() {
    run(async |net| {
        let compose = |key: &libp2p::identity::Keypair, neblo| Mine {
            neblo,
            identify: identify::Behaviour::new(identify::Config::new("/mine/1".into(), key.public())),
        };
        let mut nodes = net.start_nodes_with(2, compose).await;
        for _ in 0..2 {
            let (began, other) = (net.elapsed(), nodes[1].peer_id());
            let info = loop {
                if let SwarmEvent::Behaviour(MineEvent::Identify(identify::Event::Received { info, .. })) =
                    nodes[0].next_event().await.unwrap()
                {
                    break info;
                }
            };
            // identify begins with a real timer, which must not let virtual time run away.
            assert!(net.elapsed() - began < SECOND);
            assert_eq!((&*info.protocol_version, info.public_key.to_peer_id()), ("/mine/1", other));
            assert!(nodes[0].with_swarm(|swarm| swarm.is_connected(&other)));
            nodes[0].restart().await;
        }
        nodes[0].kill();
        while nodes[0].next_event().await.is_some() {}
    });
}

#[test]
fn leaders_of_many_subgroups_find_a_service() {
    run(async |net| {
        net.configure(|config| config.with_subgroup_size(5));
        let nodes = net.start_nodes(20).await;
        serve_greeting(nodes[0].handle()).await;
        for node in &nodes[1..] {
            expect_greeting(node.handle()).await;
        }
    });
}
