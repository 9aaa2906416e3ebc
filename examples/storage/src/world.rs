//! Runs all nodes: stores and reads blocks, kills nodes, adds new ones, and finds missing copies.

use std::time::Duration;

use anyhow::{Context, Result};
use example_nodes::{Node, Wiring, network, until};
use futures::StreamExt;
use neblo_behaviour::store::{Backend, ContentHash, Key, MemoryBackend, Store};
use neblo_behaviour::{Config, OverlayAddr};
use rand::rngs::StdRng;
use rand::{Rng, RngExt};

const PORT: u16 = 4000;
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Concurrent reads or writes.
const AT_ONCE: usize = 16;
/// Time limit of a repair.
const REPAIR: Duration = Duration::from_secs(60);

/// All nodes of the network, in this process.
#[derive(Debug)]
pub(crate) struct World {
    wiring: Wiring,
    nodes: Vec<Node>,
    /// The store of each node, and the memory in which its blocks lie.
    stores: Vec<(Store, MemoryBackend)>,
    /// The keys of the blocks.
    blocks: Vec<Key>,
    copies: u8,
    rng: StdRng,
}

fn config() -> Config {
    // All nodes share this computer, so they join without a proof of work.
    Config::default().with_network("storage example").with_subgroups(false).with_join_cost(0)
}

/// Starts the store on a node. A real program takes a `SqliteBackend`, which outlasts it.
async fn start_store(node: &Node, copies: u8) -> Result<(Store, MemoryBackend)> {
    let memory = MemoryBackend::default();
    let builder = Store::builder(PORT, ContentHash::new()).with_copies(copies).with_backend(memory.clone());
    // One person runs all nodes, so the calls may go on among fewer than four.
    let (store, running) = builder.start(&node.handle.clone().with_weak_anonymity(true)).await?;
    tokio::spawn(running);
    Ok((store, memory))
}

impl World {
    /// Starts a ring of `nodes` nodes.
    pub(crate) async fn start(wiring: &Wiring, nodes: usize, copies: u8, rng: StdRng) -> Result<Self> {
        let mut stores = Vec::new();
        let nodes = network(wiring, nodes, &config(), async |_, node: &Node| {
            stores.push(start_store(node, copies).await?);
            Ok(())
        })
        .await?;
        Ok(Self { wiring: wiring.clone(), nodes, stores, blocks: Vec::new(), copies, rng })
    }

    fn any(&mut self) -> Store {
        let at = self.rng.random_range(0..self.nodes.len());
        self.stores[at].0.clone()
    }

    /// Stores random blocks, each from a random node.
    pub(crate) async fn store(&mut self, blocks: usize, size: usize) -> Result<()> {
        let mut storing = Vec::new();
        for _ in 0..blocks {
            let mut block = vec![0; size];
            self.rng.fill_bytes(&mut block);
            let (store, key) = (self.any(), ContentHash::key(&block));
            storing.push(async move { store.put(key, block, LIFETIME).await.map(|_| key) });
        }
        let stored: Vec<_> = futures::stream::iter(storing).buffer_unordered(AT_ONCE).collect().await;
        for key in stored {
            self.blocks.push(key.context("storing")?);
        }
        Ok(())
    }

    /// Reads every block once, each from a random node. Returns the number of valid blocks.
    pub(crate) async fn read(&mut self) -> usize {
        let asked: Vec<_> = self.blocks.clone().into_iter().map(|key| (key, self.any())).collect();
        let reading = asked.into_iter().map(|(key, store)| async move { matches!(store.get(key).await, Ok(Some(_))) });
        futures::stream::iter(reading).buffer_unordered(AT_ONCE).filter(|read| std::future::ready(*read)).count().await
    }

    fn has_all_copies(&self, key: &Key) -> bool {
        // Owners know only the first half of a key.
        let address = OverlayAddr::hash(&[&key[..32]]);
        let holders = self.stores.iter().filter(|(_, memory)| matches!(memory.clone().read(address), Ok(Some(_))));
        holders.count() == self.stores.len().min(self.copies.into())
    }

    /// Kills random nodes at once, whatever they are doing.
    pub(crate) fn kill(&mut self, count: usize) {
        for _ in 0..count.min(self.nodes.len() - 1) {
            let victim = self.rng.random_range(0..self.nodes.len());
            self.stores.swap_remove(victim);
            drop(self.nodes.swap_remove(victim));
        }
    }

    /// Lets new nodes join, each through a random one.
    pub(crate) async fn join(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let node = Node::start(&self.wiring, config()).await?;
            let store = start_store(&node, self.copies).await?;
            let known = self.rng.random_range(0..self.nodes.len());
            node.join(Some(&self.nodes[known])).await?;
            self.nodes.push(node);
            self.stores.push(store);
        }
        Ok(())
    }

    /// Lets random nodes leave, and stops each one as soon as it has left.
    pub(crate) async fn leave(&mut self, count: usize) -> Result<()> {
        for _ in 0..count.min(self.nodes.len() - 1) {
            let leaver = self.rng.random_range(0..self.nodes.len());
            self.stores.swap_remove(leaver);
            self.nodes.swap_remove(leaver).handle.leave().await.context("leaving")?;
        }
        Ok(())
    }

    /// Waits until each block lies on as many nodes as it has copies, and returns how long that took.
    pub(crate) async fn repaired(&self) -> Result<Duration> {
        until("all copies of all blocks", REPAIR, async || self.blocks.iter().all(|key| self.has_all_copies(key))).await
    }
}
