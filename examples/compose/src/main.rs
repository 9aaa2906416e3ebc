//! Runs two NEBLO networks in one swarm, next to limits, a block list, Kademlia, gossipsub, identify, ping and a relay.
//!
//! Four such swarms run in this process. Only the first one can be dialled. The others are reached through its relay, like nodes behind a
//! home router.
//!
//! ```text
//! cargo run -p compose
//! ```

#![allow(unreachable_code, reason = "libp2p's derive forwards events that cannot occur")]

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use libp2p::allow_block_list::{self, BlockedPeers};
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::kad::store::{MemoryStore, RecordStore};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{
    Multiaddr, PeerId, SwarmBuilder, gossipsub, identify, identity::Keypair, kad, noise, ping, relay, tcp, yamux,
};
use neblo_behaviour::swarm::SwarmConfig;
use neblo_behaviour::{Behaviour as Neblo, Config, Event, Handle};
use tokio::sync::mpsc;

/// Connections of the whole swarm.
const MAX_CONNECTIONS: u32 = 32;
/// The share of each NEBLO network. The rest stays free for the other behaviours.
const MAX_PEERS: usize = 8;

/// A NEBLO network is an ordinary behaviour. Two networks with different names never mix.
#[derive(NetworkBehaviour)]
struct Behaviour {
    /// These two come first, so that the others never see a connection that they deny.
    limits: connection_limits::Behaviour,
    blocked: allow_block_list::Behaviour<BlockedPeers>,
    chess: Neblo,
    music: Neblo,
    kad: kad::Behaviour<MemoryStore>,
    gossipsub: gossipsub::Behaviour,
    identify: identify::Behaviour,
    ping: ping::Behaviour,
    relay_client: relay::client::Behaviour,
    /// It has libp2p's default limits. So NEBLO keeps its streams off it, and the nodes behind it are clients.
    relay: relay::Behaviour,
}

impl Behaviour {
    /// The block list closes the peer's connections. NEBLO stops dialling it, and says what that costs.
    fn ban(&mut self, peer: PeerId) {
        self.blocked.block_peer(peer);
        self.chess.ban_peer(peer);
        self.music.ban_peer(peer);
    }
}

fn behaviour(key: &Keypair, relay_client: relay::client::Behaviour) -> Result<Behaviour> {
    let id = key.public().to_peer_id();
    let mut kad = kad::Behaviour::new(id, MemoryStore::new(id));
    kad.set_mode(Some(kad::Mode::Server));
    let signed = gossipsub::MessageAuthenticity::Signed(key.clone());
    let gossipsub = gossipsub::Behaviour::new(signed, Default::default()).map_err(anyhow::Error::msg)?;
    let binding = SwarmConfig::default().with_max_peers(Some(MAX_PEERS));
    let only_messages = Config::default().with_subgroups(false);
    Ok(Behaviour {
        limits: connection_limits::Behaviour::new(
            ConnectionLimits::default().with_max_established(Some(MAX_CONNECTIONS)),
        ),
        blocked: allow_block_list::Behaviour::default(),
        chess: Neblo::with_swarm_config(key, Config::default().with_network("chess"), binding.clone()),
        music: Neblo::with_swarm_config(key, only_messages.with_network("music"), binding),
        kad,
        gossipsub,
        identify: identify::Behaviour::new(identify::Config::new("/compose/1".into(), key.public())),
        ping: ping::Behaviour::default(),
        relay_client,
        relay: relay::Behaviour::new(id, relay::Config::default()),
    })
}

fn topic() -> gossipsub::IdentTopic {
    gossipsub::IdentTopic::new("compose example")
}

/// A running swarm.
struct Node {
    address: Multiaddr,
    chess: Handle,
    music: Handle,
}

/// Starts a swarm. It reports the greetings that it gets over Kademlia and gossipsub, and the news of its node in `chess`.
async fn start(number: usize, first: Option<&Multiaddr>, greetings: mpsc::Sender<String>) -> Result<Node> {
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_relay_client(noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key, relay_client| Ok(behaviour(key, relay_client)?))?
        .build();
    swarm.listen_on(match first {
        None => "/ip4/127.0.0.1/tcp/0".parse()?,
        Some(first) => first.clone().with(Protocol::P2pCircuit),
    })?;
    let address = loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            break address.with_p2p(*swarm.local_peer_id()).ok().context("an address of another peer")?;
        }
    };
    // The loop above drops other events, so the node subscribes after it.
    swarm.behaviour_mut().gossipsub.subscribe(&topic())?;
    let key = kad::RecordKey::new(&"greeting");
    match first.and_then(|first| Some((first, first.iter().last()?))) {
        Some((first, Protocol::P2p(peer))) => {
            swarm.behaviour_mut().kad.add_address(&peer, first.clone());
            swarm.behaviour_mut().kad.get_record(key);
        }
        _ => {
            // A relay tells its clients this address, so that they can advertise it.
            swarm.add_external_address(address.clone());
            swarm.behaviour_mut().ban(PeerId::random());
            swarm.behaviour_mut().kad.store_mut().put(kad::Record::new(key, b"hello by Kademlia".to_vec()))?;
        }
    }
    let (chess, music) = (swarm.behaviour().chess.handle(), swarm.behaviour().music.handle());
    tokio::spawn(async move {
        loop {
            let greeting = match swarm.select_next_some().await {
                SwarmEvent::Behaviour(BehaviourEvent::Gossipsub(gossipsub::Event::Subscribed { .. }))
                    if number == 0 =>
                {
                    if let Err(error) = swarm.behaviour_mut().gossipsub.publish(topic(), "hello by gossipsub") {
                        eprintln!("cannot greet a newcomer: {error}");
                    }
                    continue;
                }
                SwarmEvent::Behaviour(BehaviourEvent::Kad(kad::Event::OutboundQueryProgressed {
                    result: kad::QueryResult::GetRecord(Ok(kad::GetRecordOk::FoundRecord(found))),
                    ..
                })) => found.record.value,
                SwarmEvent::Behaviour(BehaviourEvent::Gossipsub(gossipsub::Event::Message { message, .. })) => {
                    message.data
                }
                SwarmEvent::Behaviour(BehaviourEvent::Chess(Event::ModeChanged(mode))) => {
                    format!("the mode {mode:?}").into_bytes()
                }
                SwarmEvent::Behaviour(BehaviourEvent::Chess(Event::Banned { cost, .. })) => {
                    format!("the cost of its ban: {cost}").into_bytes()
                }
                _ => continue,
            };
            let _full = greetings.try_send(format!("node {number} got: {}", String::from_utf8_lossy(&greeting)));
        }
    });
    Ok(Node { address, chess, music })
}

#[tokio::main]
async fn main() -> Result<()> {
    let (sender, mut greetings) = mpsc::channel(64);
    let mut nodes: Vec<Node> = Vec::new();
    for number in 0..4 {
        let first = nodes.first().map(|first| first.address.clone());
        let node = start(number, first.as_ref(), sender.clone()).await?;
        // Each network has a ring of its own. Only the first node owns a range, so it answers all questions.
        for (network, neblo) in [("chess", &node.chess), ("music", &node.music)] {
            let answer = async move |_: Vec<u8>| Some(format!("node {number} of {network} answers"));
            tokio::spawn(neblo.answer(2048, answer).await?);
            neblo.subscribe(first.clone().into_iter().collect()).await?;
        }
        nodes.push(node);
    }
    let last = nodes.last().context("no node")?;
    for neblo in [&last.chess, &last.music] {
        // The clients reach only the first node, so nobody could hide them from it.
        let direct = neblo.clone().without_anonymity();
        println!("{}", String::from_utf8(direct.ask("greetings", 2048, "hello").await?)?);
    }
    let mut shown = BTreeSet::new();
    // Three nodes get two greetings and a mode each, and the first one hears of its ban.
    while shown.len() < 10 {
        let greeting = tokio::time::timeout(Duration::from_secs(20), greetings.recv()).await?.context("no swarm")?;
        if shown.insert(greeting.clone()) {
            println!("{greeting}");
        }
    }
    Ok(())
}
