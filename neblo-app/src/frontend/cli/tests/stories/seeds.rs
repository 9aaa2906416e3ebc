//! Tests that the seed of the kit decides the keys and delays of whole nodes.

use std::fs;
use std::time::Duration;

use super::harness::{Kit, NestedDir, Node, now, wait_until};

const SOON: Duration = Duration::from_secs(600);
const CONFIG: &str = "join_cost = 0\n";

/// Lets a friend publish and restart. Returns keys that the nodes have drawn, and the time that its random delay has taken.
fn play(seed: u64) -> Vec<String> {
    let dir = NestedDir::create();
    let _kit = Kit::with_seed(seed);
    let founder = Node::found(&dir.path().join("founder"), CONFIG);
    let mut nodes = Vec::from(["ann", "ben", "eve"].map(|name| founder.invite(&dir.path().join(name), CONFIG)));
    nodes.push(founder);
    let wait_ready =
        |nodes: &[Node]| nodes.iter().for_each(|node| drop(node.run(&["status", "--wait-ready"]).expect(0)));
    wait_ready(&nodes);
    let mut history: Vec<_> = nodes.iter().map(|node| node.status()["peer_id"].to_string()).collect();
    history.push(nodes[3].run(&["invite"]).expect(0).stdout);

    let file = dir.path().join("notes.txt");
    fs::write(&file, "calm").unwrap();
    let link = nodes[0].run(&["publish", file.to_str().unwrap(), "--follow"]).expect(0).stdout;
    history.push(link.clone());

    // The circle loses the row, so it returns after a random time.
    nodes.iter().for_each(Node::kill);
    nodes.iter().for_each(|node| drop(node.start()));
    wait_ready(&nodes);
    let is_offered = || nodes[0].run(&["list", "--json"]).expect(0).json()[0]["state"] == "offered";
    wait_until(SOON, "the row returns", || is_offered().then_some(()));
    nodes[1].run(&["get", link.trim(), "-o", dir.path().join("fetched").to_str().unwrap()]).expect(0);
    history.push(format!("fetched at {:?}", now()));
    history
}

#[test]
fn a_seed_repeats_the_keys_and_delays_of_whole_nodes() {
    let first = play(1);
    assert_eq!(play(1), first);
    // `NEBLO_SEED` overrides both seeds, so the runs would be equal.
    if std::env::var_os("NEBLO_SEED").is_none() {
        first.iter().zip(play(2)).for_each(|(one, other)| assert_ne!(*one, other));
    }
}
