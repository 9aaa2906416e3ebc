//! Starts a gossipsub topic on this computer, and publishes a message in it anonymously. One subscriber has no NEBLO.
//!
//! ```text
//! cargo run -p gossip -- "your message"
//! ```

mod node;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use libp2p::identity::Keypair;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, SwarmBuilder, gossipsub, noise, tcp, yamux};
use neblo_behaviour::Config; // NEBLO
use neblo_behaviour::gossip::{self, Author}; // NEBLO
use tokio::sync::mpsc;

use crate::node::{Behaviours, TOPIC, create_gossipsub};

const MEMBERS: usize = 6;

/// Creates a swarm that listens on loopback. Returns it with its address.
async fn listen<B: NetworkBehaviour>(create: impl FnOnce(&Keypair) -> B) -> Result<(Swarm<B>, Multiaddr)> {
    let builder = SwarmBuilder::with_new_identity().with_tokio();
    let builder = builder.with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?;
    let mut swarm = builder.with_behaviour(create)?.build();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            let peer = *swarm.local_peer_id();
            return Ok((swarm, address.with_p2p(peer).unwrap_or_else(|address| address)));
        }
    }
}

/// Starts a node with NEBLO, and joins through the known ones.
async fn start_member(known: &[Multiaddr]) -> Result<(Author, Multiaddr, PeerId)> {
    // All nodes share this computer, so they join without a proof of work.
    let config = Config::default().with_network("gossip example").with_join_cost(0); // NEBLO
    let create = |key: &Keypair| Behaviours {
        gossipsub: create_gossipsub(),
        neblo: neblo_behaviour::Behaviour::new(key, config), // NEBLO
    };
    let (swarm, address) = listen(create).await?;
    let (peer, (inbox, _unread)) = (*swarm.local_peer_id(), mpsc::channel(1));
    let neblo = swarm.behaviour().neblo.handle(); // NEBLO
    let (author, exit) = gossip::join(&neblo, TOPIC, gossip::Options::default())?; // NEBLO
    tokio::spawn(node::run(swarm, (author.clone(), exit), inbox));
    neblo.subscribe(known.to_vec()).await?; // NEBLO
    Ok((author, address, peer))
}

/// Runs a subscriber without NEBLO until it has got a message. Returns that with the neighbour that has sent it first.
async fn subscribe(mut swarm: Swarm<gossipsub::Behaviour>) -> (Vec<u8>, PeerId) {
    loop {
        if let SwarmEvent::Behaviour(event) = swarm.select_next_some().await
            && let Some(received) = node::receive(swarm.behaviour_mut(), event)
        {
            return received;
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let message = std::env::args().nth(1).unwrap_or_else(|| "hello from nobody".to_owned());
    let (mut subscriber, _) = listen(|_| create_gossipsub()).await?;
    let (mut authors, mut known, mut peers) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..MEMBERS {
        let (author, address, peer) = start_member(&known).await?;
        subscriber.dial(address.clone())?;
        authors.push(author);
        known.push(address);
        peers.push(peer);
    }
    let receiving = tokio::spawn(subscribe(subscriber));
    println!("node {MEMBERS} writes, once it can hide");
    authors[MEMBERS - 1].publish(message).await.context("not published")?; // NEBLO
    let (data, from) = tokio::time::timeout(Duration::from_secs(30), receiving).await.context("nothing arrived")??;
    let number = peers.iter().position(|peer| *peer == from).map_or(0, |at| at + 1);
    println!("a subscriber without NEBLO got {:?}, first from node {number}", String::from_utf8_lossy(&data));
    Ok(())
}
