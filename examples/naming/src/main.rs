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
use crate::service::Service;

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
async fn start(wiring: &Wiring, nodes: usize, time_to_live: Duration) -> Result<(Vec<Node>, Vec<Service>)> {
    // All nodes share this computer, so they join without a proof of work.
    let config = Config::default().with_network("naming example").with_subgroups(false).with_join_cost(0);
    let mut services = Vec::new();
    let start_service = async |_, node: &Node| {
        services.push(Service::start(&node.handle, time_to_live).await?);
        Ok(())
    };
    let nodes = network(wiring, nodes, &config, start_service).await?;
    Ok((nodes, services))
}

#[tokio::main]
async fn main() -> Result<()> {
    let Options { nodes, time_to_live } = Options::parse();
    let (nodes, services) = start(&Wiring::Tcp, nodes, Duration::from_secs(time_to_live)).await?;
    for (number, service) in services.iter().take(10).enumerate() {
        let name = format!("shop-{number}.example");
        let record = Record::sign(&Keypair::generate_ed25519(), &name, &format!("192.0.2.{number}"), 1)?;
        service.register(&record).await?;
        let mut cached = 0;
        for service in &services {
            cached += usize::from(service.resolve(&name).await?.cached);
        }
        println!("{name}: found from {} nodes, {cached} times in a forwarder's cache", nodes.len());
    }
    Ok(())
}
