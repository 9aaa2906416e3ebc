//! Five swarms in this process, for the jobs in which all members run the program.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::StreamExt;
use libp2p::gossipsub::{self, IdentTopic, MessageAuthenticity};
use libp2p::identity::Keypair;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};
use neblo_behaviour::store::{ContentHash, MemoryBackend, Store};
use neblo_behaviour::{Config, Handle, gossip};
use tokio::sync::watch;

use crate::{call_all, draw_word, offers::Offers};

const NODES: usize = 5;
/// The node that calls, and its other end. The first one leads.
const NEAR: usize = 1;
const FAR: usize = 2;
const ECHO_PORT: u16 = 2000;
const STORE_PORT: u16 = 2001;
const LIFETIME: Duration = Duration::from_secs(3600);
const TOPIC: &str = "news";

/// The number of nodes that have got each message of gossip.
type Arrivals = watch::Sender<HashMap<Vec<u8>, usize>>;

#[derive(NetworkBehaviour)]
struct Behaviours {
    gossipsub: gossip::Behaviour,
    neblo: neblo_behaviour::Behaviour,
}

fn create_behaviours(key: &Keypair) -> Behaviours {
    let neblo = neblo_behaviour::Behaviour::new(key, Config::default().with_network("benchmark"));
    let signed = MessageAuthenticity::Signed(key.clone());
    let mut gossipsub =
        gossip::Behaviour::new(&neblo.handle(), signed, gossipsub::Config::default()).expect("the defaults are safe");
    gossipsub.subscribe(&IdentTopic::new(TOPIC)).expect("no filter refuses the topic");
    Behaviours { gossipsub, neblo }
}

struct Node {
    neblo: Handle,
    store: Store,
    author: gossip::Author,
    address: Multiaddr,
}

impl Node {
    async fn start(known: Option<Multiaddr>, arrivals: Arrivals) -> Result<Self> {
        let mut swarm = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
            .with_behaviour(create_behaviours)?
            .build();
        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
        let address = loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                break format!("{address}/p2p/{}", swarm.local_peer_id()).parse()?;
            }
        };
        let neblo = swarm.behaviour().neblo.handle();
        let author = swarm.behaviour().gossipsub.author();
        tokio::spawn(async move {
            loop {
                if let SwarmEvent::Behaviour(BehavioursEvent::Gossipsub(event)) = swarm.select_next_some().await
                    && let gossipsub::Event::Message { message, .. } = event
                {
                    arrivals.send_modify(|counts| *counts.entry(message.data).or_default() += 1);
                }
            }
        });
        tokio::spawn(neblo.answer(ECHO_PORT, async |question| Some(question)).await?);
        let builder = Store::builder(STORE_PORT, ContentHash::new()).with_backend(MemoryBackend::default());
        let (store, running) = builder.start(&neblo).await?;
        tokio::spawn(running);
        neblo.subscribe(known.into_iter().collect()).await?;
        Ok(Self { neblo, store, author, address })
    }
}

pub(crate) struct Swarms {
    nodes: Vec<Node>,
    arrivals: Arrivals,
    offers: Offers,
}

impl Swarms {
    pub(crate) async fn start() -> Result<Self> {
        let arrivals = Arrivals::default();
        let mut nodes = Vec::<Node>::new();
        for _ in 0..NODES {
            let known = nodes.first().map(|first| first.address.clone());
            nodes.push(Node::start(known, arrivals.clone()).await?);
        }
        for node in &nodes {
            node.neblo.ready().await?;
        }
        let offers = Offers::new(nodes[FAR].neblo.clone(), nodes[NEAR].neblo.clone());
        let mut swarms = Self { nodes, arrivals, offers };
        // The first call of each kind waits for its paths and for the other members.
        for verb in ["ask", "put", "gossip", "offer_file", "download"] {
            swarms.run(verb, 1, 0).await?;
        }
        Ok(swarms)
    }

    pub(crate) async fn run(&mut self, verb: &str, size: usize, seed: u64) -> Result<()> {
        let words = (0..size).map(|number| draw_word(seed, number));
        match verb {
            "ask" => _ = call_all(words.map(|word| self.ask(word))).await?,
            "put" => _ = call_all(words.map(|word| self.put(word))).await?,
            "read_values" => _ = call_all(words.map(|word| self.read_value(word))).await?,
            "gossip" => _ = call_all(words.map(|word| self.gossip(word))).await?,
            "offer" => self.offers.offer(words.collect()).await?,
            "offer_missing" => self.offers.offer(words.skip(self.offers.count()).collect()).await?,
            "find_offer" => self.offers.find_last().await?,
            "offer_file" => self.offers.offer_file(&draw_word(seed, size), size).await?,
            "download" => self.offers.download(&draw_word(seed, size), size).await?,
            _ => bail!("no such verb: {verb}"),
        }
        Ok(())
    }

    async fn ask(&self, word: String) -> Result<()> {
        let answer = self.nodes[NEAR].neblo.ask(word.as_str(), ECHO_PORT, word.as_str()).await?;
        ensure!(answer == word.as_bytes(), "a wrong answer");
        Ok(())
    }

    async fn put(&self, word: String) -> Result<()> {
        let stored = self.nodes[NEAR].store.put(ContentHash::key(&word), word, LIFETIME).await?;
        ensure!(stored.copies > 1, "a value has only one copy");
        Ok(())
    }

    async fn read_value(&self, word: String) -> Result<()> {
        let value = self.nodes[FAR].store.get(ContentHash::key(&word)).await?;
        ensure!(value == Some(word.into_bytes()), "a wrong value");
        Ok(())
    }

    /// Returns once all have the message.
    async fn gossip(&self, word: String) -> Result<()> {
        self.nodes[NEAR].author.publish(IdentTopic::new(TOPIC), word.as_str()).await?;
        self.arrivals.subscribe().wait_for(|counts| counts.get(word.as_bytes()) == Some(&NODES)).await?;
        Ok(())
    }
}
