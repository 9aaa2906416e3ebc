//! Unmodified request-response and gossipsub, carried anonymously. They differ from a swarm on TCP in transport and discovery.

#![allow(unreachable_code, reason = "libp2p's derive forwards events that cannot occur")]

use anyhow::{Error, Result};
use futures::{StreamExt, future::select_all};
use libp2p::gossipsub::{self, Event as Gossip, IdentTopic, MessageAuthenticity::RandomAuthor, ValidationMode};
use libp2p::{StreamProtocol, Swarm, SwarmBuilder, swarm::NetworkBehaviour, swarm::SwarmEvent};
use libp2p_request_response::{self as rr, Event::Message, Message::Request, Message::Response};
use neblo_behaviour::{Handle, net::Transport, net::discovery, net::discovery::Event::Discovered};

#[derive(NetworkBehaviour)]
struct Stock {
    found: discovery::Behaviour, // in place of mDNS
    calls: rr::cbor::Behaviour<String, String>,
    gossip: gossipsub::Behaviour,
}

fn create_swarm(neblo: &Handle) -> Result<Swarm<Stock>> {
    let calls = rr::Behaviour::new([(StreamProtocol::new("/shout/1"), rr::ProtocolSupport::Full)], Default::default());
    // `Signed` would number the messages from the clock at the start, and so tell when their sender came online.
    let config = gossipsub::ConfigBuilder::default().validation_mode(ValidationMode::Permissive).build()?;
    let mut gossip: gossipsub::Behaviour = gossipsub::Behaviour::new(RandomAuthor, config).map_err(Error::msg)?;
    gossip.subscribe(&IdentTopic::new("news"))?;
    let discover = |own_id| discovery::Behaviour::new(neblo, "shout", own_id);
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_other_transport(|key| Transport::new(neblo, key))?
        .with_behaviour(|key| Ok(Stock { found: discover(key.public().to_peer_id())?, calls, gossip }))?
        .build();
    swarm.listen_on("/unix/shout.neblo".parse()?)?;
    Ok(swarm)
}

/// A swarm dials whom it finds, and greets each reader of the news. It gossips the answer. This returns the news that it hears.
fn handle_event(swarm: &mut Swarm<Stock>, event: SwarmEvent<StockEvent>) -> Option<String> {
    let Stock { calls, gossip, .. } = swarm.behaviour_mut();
    match event.try_into_behaviour_event().ok()? {
        StockEvent::Found(Discovered(found)) => _ = swarm.dial(found.first()?.0),
        StockEvent::Gossip(Gossip::Subscribed { peer_id, .. }) => _ = calls.send_request(&peer_id, "hello".into()),
        StockEvent::Calls(Message { message: Request { request, channel, .. }, .. }) => {
            _ = calls.send_response(channel, request.to_uppercase());
        }
        StockEvent::Calls(Message { message: Response { response, .. }, .. }) => {
            _ = gossip.publish(IdentTopic::new("news"), response);
        }
        StockEvent::Gossip(Gossip::Message { message, .. }) => return String::from_utf8(message.data).ok(),
        _ => {}
    }
    None
}

#[tokio::main]
async fn main() -> Result<()> {
    let nodes = example_nodes::start_network(8).await?;
    let mut swarms = [create_swarm(&nodes[1].handle)?, create_swarm(&nodes[2].handle)?];
    loop {
        let (event, at, _) = select_all(swarms.iter_mut().map(StreamExt::select_next_some)).await;
        let Some(news) = handle_event(&mut swarms[at], event) else { continue };
        println!("a swarm hears {news}");
        return Ok(());
    }
}

#[cfg(test)]
mod tests;
