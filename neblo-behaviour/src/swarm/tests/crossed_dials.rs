//! Two guests dial each other at once, and give up one of their two connections.

use super::testnet::script_guest_on;
use super::*;

const FRAMES: u64 = 600;
const BETWEEN_FRAMES: Duration = Duration::from_millis(100);

fn count_connections(node: &Swarm<Behaviour>) -> u32 {
    node.network_info().connection_counters().num_established()
}

/// Sends frames both ways for a minute, and expects them all on one link. Returns the number of connections that are left.
async fn exchange_frames(net: &Testnet, limits: [Option<usize>; 2]) -> u32 {
    let mut nodes = Vec::new();
    for max_peers in limits {
        let machine = net.add_machine();
        let mut swarm = machine.create_swarm(script_guest_on(&machine, max_peers));
        swarm.add_external_address(machine.address());
        nodes.push(swarm);
    }
    let others = [contact(&nodes[1]), contact(&nodes[0])];
    let mut most_connections = 0;
    for nonce in 0..FRAMES {
        for (node, other) in nodes.iter_mut().zip(&others) {
            send(node, other, Lane::Urgent, probe(nonce));
        }
        while_running(&mut nodes, net.advance(BETWEEN_FRAMES)).await;
        most_connections = most_connections.max(count_connections(&nodes[0]));
    }
    assert_eq!(most_connections, 2, "the dials have not crossed");
    while_running(&mut nodes, net.advance(Duration::from_secs(1))).await;
    for (node, other) in nodes.iter_mut().zip(&others) {
        assert_eq!(nonces(node, other.peer), Vec::from_iter(0..FRAMES));
        assert_eq!(inputs(node).iter().filter(|input| is_link_with(input, other.peer)).count(), 1);
    }
    count_connections(&nodes[0])
}

#[test]
fn the_link_outlives_the_redundant_connection() {
    neblo_testing::run(async |net| assert_eq!(exchange_frames(&net, [Some(20), Some(20)]).await, 1));
}

/// A peer without a limit does not move its frames.
#[test]
fn the_link_stays_if_only_one_end_has_a_limit() {
    neblo_testing::run(async |net| {
        exchange_frames(&net, [Some(20), None]).await;
        exchange_frames(&net, [None, Some(20)]).await;
    });
}
