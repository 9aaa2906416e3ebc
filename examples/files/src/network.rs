//! The set-up: a small network in one process, over TCP with Noise and Yamux. Your own program starts one such node.

use futures::StreamExt;
use libp2p::{Multiaddr, SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::{Behaviour, Config, Handle};
use tokio::task::JoinHandle;

use crate::Result;

pub(crate) struct Node {
    pub(crate) neblo: Handle,
    address: Multiaddr,
    swarm: JoinHandle<()>,
}

/// Starts a first node, and lets the others join through it.
pub(crate) async fn start_nodes(count: usize) -> Result<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..count {
        let node = start_node().await?;
        let known = nodes.first().map(|first| first.address.clone());
        node.neblo.subscribe(Vec::from_iter(known)).await?;
        nodes.push(node);
    }
    Ok(nodes)
}

async fn start_node() -> Result<Node> {
    // All nodes are ours, so they join without a proof of work.
    let config = Config::default().with_network("files").with_join_cost(0);
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Behaviour::new(key, config))?
        .build();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    let address = loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            break format!("{address}/p2p/{}", swarm.local_peer_id()).parse()?;
        }
    };
    let neblo = swarm.behaviour().handle();
    Ok(Node { neblo, address, swarm: tokio::spawn(swarm.for_each(async |_event| ())) })
}

/// Drops the swarm of the node that has relayed most, as a crash would. Returns the bytes that it has relayed.
pub(crate) async fn kill_busiest(nodes: &mut [Node]) -> Result<u64> {
    let relay = nodes.iter_mut().max_by_key(|node| node.neblo.relayed_bytes()).ok_or("no node to kill")?;
    relay.swarm.abort();
    let _cancelled = (&mut relay.swarm).await;
    Ok(relay.neblo.relayed_bytes())
}
