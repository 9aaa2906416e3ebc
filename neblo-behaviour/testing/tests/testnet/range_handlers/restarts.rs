//! Nodes that start again take their old places, and leave no address without an owner.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::faults::choose;

/// Lets nodes join until there are so many.
async fn fill_up(net: &Testnet, nodes: &mut Vec<Node>, count: usize) {
    while nodes.len() < count {
        let node = start_unjoined(net).await;
        subscribe(&node, nodes.first()).await;
        nodes.push(node);
    }
}

/// Starts the first so many nodes again at once, after they were off for a time.
async fn restart(net: &Testnet, nodes: &mut [Node], count: usize, off: Duration) {
    nodes[..count].iter().for_each(Node::kill);
    net.advance(off).await;
    join_all(nodes[..count].iter_mut().map(Node::restart_unjoined)).await;
    let rejoin = async |node: &Node| {
        let others = nodes.iter().map(|other| other.address()).filter(|address| *address != node.address());
        node.handle().rejoin(others.collect()).await.unwrap()
    };
    join_all(nodes[..count].iter().map(rejoin)).await;
}

/// Returns the upper halves of both ends of each node's range, once the ring is calm.
async fn list_places(net: &Testnet, nodes: &[Node]) -> Vec<[u128; 2]> {
    net.advance(MINUTE).await;
    let mut places = Vec::new();
    for node in nodes {
        let range = node.handle().status().await.unwrap().range.unwrap();
        places.push([range.after.0 >> 64, range.to.0 >> 64]);
    }
    places
}

/// Expects that each range begins where the one before it ends.
async fn expect_no_gap(nodes: &[Node]) {
    let mut ranges =
        join_all(nodes.iter().map(async |node| node.handle().status().await.unwrap().range.unwrap())).await;
    ranges.sort_by_key(|range| range.to);
    for (range, next) in ranges.iter().zip(ranges.iter().cycle().skip(1)) {
        assert_eq!(range.to, next.after, "{ranges:?}");
    }
}

#[test]
fn nodes_take_their_old_places_after_a_restart_of_one_and_of_all() {
    run(async |net| {
        let mut nodes = Vec::new();
        for count in [5, 11] {
            fill_up(&net, &mut nodes, count).await;
            let places = list_places(&net, &nodes).await;
            nodes[2].restart_unjoined().await;
            subscribe(&nodes[2], Some(&nodes[3])).await;
            assert_eq!(list_places(&net, &nodes).await, places);

            restart(&net, &mut nodes, count, Duration::ZERO).await;
            assert_eq!(list_places(&net, &nodes).await, places);
        }
    });
}

#[test]
fn after_restarts_of_any_nodes_each_address_has_one_owner() {
    // In the usual seeds, a node joins right behind its former address before anybody has inherited that.
    let first = read_number("NEBLO_FIRST_SEED").unwrap_or(7);
    run_seeds(first..first + read_number("NEBLO_SEEDS").unwrap_or(3), async |net| {
        let (mut rng, mut nodes) = (StdRng::seed_from_u64(net.seed()), Vec::new());
        fill_up(&net, &mut nodes, choose(&mut rng, &[4, 5, 9, 11, 13])).await;
        net.set_lossy_closes(rng.random());
        for _ in 0..4 {
            nodes.shuffle(&mut rng);
            let places = list_places(&net, &nodes).await;
            let (count, off) = (rng.random_range(1..nodes.len()), choose(&mut rng, &[0, 0, 2, 40]) * SECOND);
            restart(&net, &mut nodes, count, off).await;
            let later_places = list_places(&net, &nodes).await;
            expect_no_gap(&nodes).await;
            // In a large ring, a node goes elsewhere if the owner of its place cannot be found.
            assert!(later_places == places || nodes.len() > 5, "{count} were off for {off:?}");
        }
    });
}
