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
use libp2p::gossipsub::{IdentTopic, MessageAuthenticity};
use libp2p::identity::Keypair;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, SwarmBuilder, gossipsub, noise, tcp, yamux};
use neblo_behaviour::{Config, gossip::Author}; // NEBLO
use tokio::sync::mpsc;

use crate::node::{TOPIC, configure, create_behaviours};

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
    let (swarm, address) = listen(|key| create_behaviours(key, neblo_behaviour::Behaviour::new(key, config))).await?; // NEBLO
    let (peer, (inbox, _unread)) = (*swarm.local_peer_id(), mpsc::channel(1));
    let (neblo, author) = (swarm.behaviour().neblo.handle(), swarm.behaviour().gossipsub.author()); // NEBLO
    tokio::spawn(node::run(swarm, inbox));
    neblo.subscribe(known.to_vec()).await?; // NEBLO
    Ok((author, address, peer))
}

/// Creates the gossipsub of a subscriber without NEBLO.
fn create_subscriber(key: &Keypair) -> gossipsub::Behaviour {
    let signed = MessageAuthenticity::Signed(key.clone());
    let mut gossipsub: gossipsub::Behaviour = gossipsub::Behaviour::new(signed, configure()).expect("the settings fit");
    gossipsub.subscribe(&IdentTopic::new(TOPIC)).expect("no filter refuses the topic");
    gossipsub
}

/// Runs that subscriber until it has got a message. Returns that with the neighbour that has sent it first.
async fn receive(mut swarm: Swarm<gossipsub::Behaviour>) -> (Vec<u8>, PeerId) {
    loop {
        if let SwarmEvent::Behaviour(event) = swarm.select_next_some().await
            && let gossipsub::Event::Message { message, propagation_source, .. } = event
        {
            return (message.data, propagation_source);
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let message = std::env::args().nth(1).unwrap_or_else(|| "hello from nobody".to_owned());
    let (mut subscriber, _) = listen(create_subscriber).await?;
    let (mut authors, mut known, mut peers) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..MEMBERS {
        let (author, address, peer) = start_member(&known).await?;
        subscriber.dial(address.clone())?;
        authors.push(author);
        known.push(address);
        peers.push(peer);
    }
    let receiving = tokio::spawn(receive(subscriber));
    println!("node {MEMBERS} writes, once it can hide");
    authors[MEMBERS - 1].publish(IdentTopic::new(TOPIC), message).await.context("not published")?; // NEBLO
    let (data, from) = tokio::time::timeout(Duration::from_secs(30), receiving).await.context("nothing arrived")??;
    let number = peers.iter().position(|peer| *peer == from).map_or(0, |at| at + 1);
    println!("a subscriber without NEBLO got {:?}, first from node {number}", String::from_utf8_lossy(&data));
    Ok(())
}
