//! Runs all nodes: stores and reads blocks, kills nodes, adds new ones, and finds missing copies.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use example_nodes::{Node, Shelf, Wiring, network, until};
use futures::StreamExt;
use neblo_behaviour::protocol::messaging::placement;
use neblo_behaviour::{AddrRange, Config, Handle, OverlayAddr};
use rand::rngs::StdRng;
use rand::{Rng, RngExt};

use crate::store;

/// Concurrent reads or writes.
const AT_ONCE: usize = 16;
/// Time limit of a repair.
const REPAIR: Duration = Duration::from_secs(60);

/// All nodes of the network, in this process.
#[derive(Debug)]
pub(crate) struct World {
    wiring: Wiring,
    nodes: Vec<Node>,
    shelves: Vec<Arc<Shelf>>,
    blocks: Vec<OverlayAddr>,
    copies: u8,
    rng: StdRng,
}

fn config() -> Config {
    // All nodes share this computer, so they join without a proof of work.
    Config::default().with_network("storage example").with_subgroups(false).with_join_cost(0)
}

impl World {
    /// Starts a ring of `nodes` nodes.
    pub(crate) async fn start(wiring: &Wiring, nodes: usize, copies: u8, rng: StdRng) -> Result<Self> {
        let mut shelves = Vec::new();
        let nodes = network(wiring, nodes, &config(), async |_, node: &Node| {
            shelves.push(store::install(&node.handle, copies).await?);
            Ok(())
        })
        .await?;
        Ok(Self { wiring: wiring.clone(), nodes, shelves, blocks: Vec::new(), copies, rng })
    }

    fn any(&mut self) -> Handle {
        let at = self.rng.random_range(0..self.nodes.len());
        self.nodes[at].handle.clone()
    }

    /// Stores random blocks, each from a random node.
    pub(crate) async fn store(&mut self, blocks: usize, size: usize) -> Result<()> {
        let copies = self.copies;
        let mut storing = Vec::new();
        for _ in 0..blocks {
            let mut block = vec![0; size];
            self.rng.fill_bytes(&mut block);
            let handle = self.any();
            storing.push(async move { store::put(&handle, copies, &block).await });
        }
        let stored: Vec<_> = futures::stream::iter(storing).buffer_unordered(AT_ONCE).collect().await;
        for address in stored {
            self.blocks.push(address.context("storing")?);
        }
        Ok(())
    }

    /// Reads every block once, each from a random node. Returns the number of valid blocks.
    pub(crate) async fn read(&mut self) -> usize {
        let copies = self.copies;
        let asked: Vec<_> = self.blocks.clone().into_iter().map(|address| (address, self.any())).collect();
        let reading = asked
            .into_iter()
            .map(|(address, handle)| async move { store::get(&handle, copies, address).await.is_ok() });
        futures::stream::iter(reading).buffer_unordered(AT_ONCE).filter(|read| std::future::ready(*read)).count().await
    }

    /// Number of copies that their owner does not have.
    async fn missing(&self) -> usize {
        let mut owners: Vec<(AddrRange, &Shelf)> = Vec::new();
        for (node, shelf) in self.nodes.iter().zip(&self.shelves) {
            let range = node.handle.status().await.ok().and_then(|status| status.range);
            owners.extend(range.map(|range| (range, &**shelf)));
        }
        let copies = self.blocks.iter().flat_map(|at| (0..self.copies).map(move |copy| (*at, copy)));
        copies
            .filter(|(at, copy)| {
                let place = placement(*at, *copy);
                !owners.iter().any(|(range, shelf)| range.contains(place) && shelf.has(*at, *copy))
            })
            .count()
    }

    /// Kills random nodes at once, whatever they are doing.
    pub(crate) fn kill(&mut self, count: usize) {
        for _ in 0..count.min(self.nodes.len() - 1) {
            let victim = self.rng.random_range(0..self.nodes.len());
            self.shelves.swap_remove(victim);
            drop(self.nodes.swap_remove(victim));
        }
    }

    /// Lets new nodes join, each through a random one.
    pub(crate) async fn join(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let node = Node::start(&self.wiring, config()).await?;
            let shelf = store::install(&node.handle, self.copies).await?;
            let known = self.rng.random_range(0..self.nodes.len());
            node.join(Some(&self.nodes[known])).await?;
            self.nodes.push(node);
            self.shelves.push(shelf);
        }
        Ok(())
    }

    /// Lets random nodes leave, and stops each one as soon as it has left.
    pub(crate) async fn leave(&mut self, count: usize) -> Result<()> {
        for _ in 0..count.min(self.nodes.len() - 1) {
            let leaver = self.rng.random_range(0..self.nodes.len());
            let (node, _shelf) = (self.nodes.swap_remove(leaver), self.shelves.swap_remove(leaver));
            node.handle.leave().await.context("leaving")?;
        }
        Ok(())
    }

    /// Waits until every owner has its copies, and returns how long that took.
    pub(crate) async fn repaired(&self) -> Result<Duration> {
        until("all copies of all blocks", REPAIR, async || self.missing().await == 0).await
    }
}
