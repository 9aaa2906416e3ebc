//! Multicast in the style of Scribe. Forwarders build a tree from the joins that pass through them, and messages flow down it.

mod tree;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use example_nodes::{Node, Wiring, network, until};
use neblo_behaviour::{Config, OverlayAddr, Ownership};
use tokio::sync::mpsc;

use crate::tree::{Item, Tree, publish};

const DEADLINE: Duration = Duration::from_secs(60);

/// Sends messages down a multicast tree, and kills an inner node and the root. Fails unless each member gets each message once.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes. Each listens on its own TCP port on loopback.
    #[arg(long, default_value_t = 48)]
    nodes: usize,
    /// Milliseconds between renewals of a membership.
    #[arg(long, default_value_t = 1000)]
    renew: u64,
}

/// A node, and the messages that it got. Every second node is a member.
struct Place {
    node: Node,
    tree: Arc<Tree>,
    messages: mpsc::Receiver<Item>,
    got: Vec<u64>,
}

/// Publishes a message from each of ten nodes, and waits until every member has all messages.
async fn deliver(places: &mut [Place], group: OverlayAddr, all: &mut BTreeSet<u64>) -> Result<()> {
    for place in places.iter().take(10) {
        let item = Item { id: rand::random(), text: format!("message {}", all.len() + 1) };
        publish(&place.node.handle, group, &item).await?;
        all.insert(item.id);
    }
    for Place { got, messages, .. } in places.iter_mut().filter(|place| place.tree.state().member) {
        while got.len() < all.len() || !messages.is_empty() {
            let item = tokio::time::timeout(DEADLINE, messages.recv()).await.ok().flatten();
            got.push(item.context("a member misses a message")?.id);
        }
        let distinct: BTreeSet<u64> = got.iter().copied().collect();
        ensure!(got.len() == all.len() && distinct == *all, "a member got a message twice");
    }
    println!("every member has {} messages", all.len());
    Ok(())
}

async fn run(wiring: &Wiring, Options { nodes, renew }: Options) -> Result<()> {
    let group = OverlayAddr::hash(&[b"multicast group", b"news"]);
    // All nodes share this computer, so they join without a proof of work.
    let config = Config::default().with_network("multicast example").with_subgroups(false).with_join_cost(0);
    let (mut trees, mut all) = (Vec::new(), BTreeSet::new());
    let nodes = network(wiring, nodes, &config, async |at, node: &Node| {
        trees.push(Tree::install(&node.handle, group, at % 2 == 0, Duration::from_millis(renew)).await?);
        Ok(())
    })
    .await?;
    let place = |(node, (tree, messages))| Place { node, tree, messages, got: Vec::new() };
    let mut places: Vec<Place> = nodes.into_iter().zip(trees).map(place).collect();
    deliver(&mut places, group, &mut all).await?;
    for kills_root in [false, true] {
        let mut root = None;
        // After a death, the ring takes some seconds to agree on the next owner.
        until("an owner of the group's address", DEADLINE, async || {
            for (at, place) in places.iter().enumerate() {
                if place.node.handle.owns(group).await == Ok(Ownership::Yes) {
                    root = Some(at);
                }
            }
            root.is_some()
        })
        .await?;
        let others = (0..places.len()).filter(|at| (Some(*at) == root) == kills_root);
        let victim = others.max_by_key(|at| places[*at].tree.state().children.len()).context("too few --nodes")?;
        let children = places.remove(victim).tree.state().children.len();
        ensure!(children > 0, "the tree has no inner node: use more --nodes");
        println!("killed a node with {children} children");
        deliver(&mut places, group, &mut all).await?;
    }
    places.iter().for_each(|place| place.tree.state().member = false);
    until("no tree", DEADLINE, async || places.iter().all(|place| place.tree.state().children.is_empty())).await?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    run(&Wiring::Tcp, Options::parse()).await
}

#[test]
fn members_get_each_message_once_although_nodes_die() {
    neblo_testing::run(async |net| {
        run(&Wiring::Testnet(net), Options { nodes: 24, renew: 300 }).await.unwrap();
    });
}
