//! Maps names to signed records. Requests travel towards the owner of a name, and forwarders on the way answer from their caches.

mod record;
mod service;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use example_nodes::{Node, Wiring, network};
use libp2p::identity::Keypair;
use neblo_behaviour::Config;

use crate::record::Record;
use crate::service::{install, register, resolve};

/// Registers names on NEBLO nodes in this process, and looks up each from every node.
#[derive(Debug, Parser)]
struct Options {
    /// Number of nodes. Each listens on its own TCP port on loopback.
    #[arg(long, default_value_t = 48)]
    nodes: usize,
    /// Seconds for which a forwarder caches a record.
    #[arg(long, default_value_t = 60)]
    time_to_live: u64,
}

/// Starts a ring of nodes with the naming service.
async fn start(wiring: &Wiring, nodes: usize, time_to_live: Duration) -> Result<Vec<Node>> {
    // All nodes share this computer, so they join without a proof of work.
    let config = Config::default().with_network("naming example").with_subgroups(false).with_join_cost(0);
    network(wiring, nodes, &config, async |_, node: &Node| install(&node.handle, time_to_live).await).await
}

#[tokio::main]
async fn main() -> Result<()> {
    let Options { nodes, time_to_live } = Options::parse();
    let nodes = start(&Wiring::Tcp, nodes, Duration::from_secs(time_to_live)).await?;
    for (number, node) in nodes.iter().take(10).enumerate() {
        let name = format!("shop-{number}.example");
        let record = Record::sign(&Keypair::generate_ed25519(), &name, &format!("192.0.2.{number}"), 1)?;
        register(&node.handle, &record).await?;
        let mut cached = 0;
        for node in &nodes {
            cached += usize::from(resolve(&node.handle, &name).await?.cached);
        }
        println!("{name}: found from {} nodes, {cached} times in a forwarder's cache", nodes.len());
    }
    Ok(())
}
