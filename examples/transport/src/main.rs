//! Unmodified request-response and gossipsub, carried anonymously. One line differs from a swarm on TCP: the transport.

use anyhow::{Result, bail};
use futures::StreamExt;
use libp2p::gossipsub::{self, IdentTopic, MessageAuthenticity::Signed};
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{StreamProtocol, Swarm, SwarmBuilder, identity::Keypair};
use libp2p_request_response::{self as rr, Event::Message, Message::Request, Message::Response};
use neblo_behaviour::{Handle, net::Transport};

#[derive(NetworkBehaviour)]
struct Stock {
    calls: rr::cbor::Behaviour<String, String>,
    gossip: gossipsub::Behaviour,
}

fn create_swarm(neblo: &Handle) -> Result<Swarm<Stock>> {
    let calls = rr::Behaviour::new([(StreamProtocol::new("/shout/1"), rr::ProtocolSupport::Full)], Default::default());
    let gossip = |key: &Keypair| gossipsub::Behaviour::new(Signed(key.clone()), Default::default());
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_other_transport(|key| Transport::new(neblo, key))?
        .with_behaviour(|key| Ok(Stock { calls, gossip: gossip(key)? }))?
        .build();
    swarm.behaviour_mut().gossip.subscribe(&IdentTopic::new("news"))?;
    Ok(swarm)
}

/// Starts a server, and returns it with a client that knows its address.
async fn start(server: &Handle, client: &Handle) -> Result<[Swarm<Stock>; 2]> {
    let (mut server, mut client) = (create_swarm(server)?, create_swarm(client)?);
    server.listen_on("/unix/shout.neblo".parse()?)?;
    let SwarmEvent::NewListenAddr { address, .. } = server.select_next_some().await else { bail!("cannot listen") };
    client.add_peer_address(*server.local_peer_id(), address);
    Ok([server, client])
}

/// The client asks, and the server answers. The client then gossips that answer, and the server returns what it has heard.
async fn shout([server, client]: &mut [Swarm<Stock>; 2], text: &str) -> Result<String> {
    client.behaviour_mut().calls.send_request(server.local_peer_id(), text.into());
    let mut answer = None;
    loop {
        // This fails until the client has heard that the server subscribes.
        answer.take_if(|it: &mut String| client.behaviour_mut().gossip.publish(IdentTopic::new("news"), &**it).is_ok());
        let event = tokio::select! { event = server.next() => event, event = client.next() => event };
        match event.and_then(|event| event.try_into_behaviour_event().ok()) {
            Some(StockEvent::Calls(Message { message: Request { request, channel, .. }, .. })) => {
                drop(server.behaviour_mut().calls.send_response(channel, request.to_uppercase()));
            }
            Some(StockEvent::Calls(Message { message: Response { response, .. }, .. })) => answer = Some(response),
            Some(StockEvent::Calls(rr::Event::OutboundFailure { error, .. })) => bail!(error),
            Some(StockEvent::Gossip(gossipsub::Event::Message { message, .. })) => {
                return Ok(String::from_utf8(message.data)?);
            }
            _ => {}
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let nodes = example_nodes::start_network(8).await?;
    let mut swarms = start(&nodes[1].handle, &nodes[2].handle).await?;
    println!("the server hears {}", shout(&mut swarms, "hello").await?);
    Ok(())
}

#[cfg(test)]
mod tests;
