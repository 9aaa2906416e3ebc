//! NEBLO's side: a ring whose nodes answer requests to their own addresses.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use libp2p::PeerId;
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::{Behaviour, Config, Failure, Handle, OverlayAddr};
use neblo_protocol::interface::Status;
use rand::seq::IndexedRandom;

use crate::figures::Figures;
use crate::host::{self, Host, connections};
use crate::lookups::{self, Lookup, Sent};
use crate::process;
use crate::transport::{Medium, Traffic};

pub(crate) const PORT: u16 = 2_000;
/// Size of a request and of its response.
const PAYLOAD: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(10);
/// Lookups in a batch.
const LOOKUPS: usize = 6_000;
/// Unmeasured lookups in each round of the warm-up. They open the connections that nodes keep under this load.
const WARM: usize = 2_000;
/// Nodes that join at once, the peers that each knows, and its attempts.
const JOINING: usize = 4;
const KNOWN: usize = 3;
const JOIN_ATTEMPTS: usize = 5;
/// How long the ring may take to become ideal, and how long its nodes may take to find their fingers.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Time between two checks of the ring.
const CHECK_EVERY: Duration = Duration::from_secs(4);
/// The fingers are complete when the nodes send fewer message frames a second than this.
///
/// A node that still looks for fingers sends more than ten a second. Afterwards it sends one in three seconds.
const MAX_RATE: f64 = 1.0;
/// Time to replace short fingers. A node gets them from peers that have no fingers yet, and replaces one every half minute (sim
/// `ring::minutes_after_many_joins_routes_have_their_expected_length`).
const REPLACE_FINGERS: Duration = Duration::from_secs(120);
/// How long maintenance is measured.
const REST: Duration = Duration::from_secs(60);

/// Counters of sent frames.
const MESSAGING_FRAMES: &str = "swarm_sent_frames_messaging";
const ALL_FRAMES: &str = "swarm_frames_out";

/// A node with its swarm.
pub(crate) struct Node {
    pub(crate) handle: Handle,
    pub(crate) host: Host<Behaviour>,
}

impl Node {
    pub(crate) async fn start(medium: Medium, traffic: &Traffic, lazy: bool) -> anyhow::Result<Self> {
        let config = Config::default().with_subgroups(false);
        let (swarm, address) = host::swarm(medium, traffic, lazy, |key| Behaviour::new(key, config)).await?;
        let handle = swarm.behaviour().handle().without_anonymity();
        Ok(Self { handle, host: Host::start((swarm, address), |_, _| {}) })
    }

    /// Joins through other nodes and then echoes all requests.
    pub(crate) async fn join<'a>(&self, known: impl IntoIterator<Item = &'a Self>) -> anyhow::Result<()> {
        let known: Vec<_> = known.into_iter().map(|known| known.host.address.clone()).collect();
        let mut attempts = 1..=JOIN_ATTEMPTS;
        while let Err(failure) = self.handle.subscribe(known.clone()).await {
            // A ring that grows this fast on a busy machine may refuse newcomers for a while.
            let attempt = attempts.next().filter(|_| failure == Failure::NoBootstrap).ok_or(failure)?;
            eprintln!("a node is not let in, attempt {attempt}");
        }
        let mut requests = self.handle.request_receiver(PORT).await?;
        tokio::spawn(async move {
            while let Some((ask, responder)) = requests.next().await {
                responder.respond(Some(ask.payload));
            }
        });
        Ok(())
    }

    /// Address, predecessor and successors, if the node is a member.
    async fn place(&self) -> anyhow::Result<Option<Place>> {
        let place = |swarm: &mut libp2p::Swarm<Behaviour>| {
            let ring = swarm.behaviour().node().ring();
            let me = ring.me().filter(|_| ring.is_member())?.address;
            let before = ring.predecessor()?.contact.peer;
            let after = ring.successors().iter().map(|successor| successor.contact.peer).collect();
            Some(Place { me, before, after })
        };
        self.host.with(place).await
    }
}

struct Place {
    me: OverlayAddr,
    before: PeerId,
    after: Vec<PeerId>,
}

fn counter(status: &Status, name: &str) -> f64 {
    status.counters.iter().find(|(known, _)| *known == name).map_or(f64::NAN, |(_, count)| *count as f64)
}

struct Network {
    nodes: Vec<Node>,
    traffic: Traffic,
}

impl Network {
    async fn start(n: usize, lazy: bool) -> anyhow::Result<Self> {
        let traffic = Traffic::default();
        let mut nodes = Vec::new();
        for _ in 0..n {
            nodes.push(Node::start(Medium::Memory, &traffic, lazy).await?);
        }
        // A small ring admits one node at a time.
        for at in 0..n.min(JOINING * 2) {
            let known: Vec<_> = nodes[..at].sample(&mut rand::rng(), KNOWN).collect();
            nodes[at].join(known).await.with_context(|| format!("node {at}"))?;
        }
        let all = &nodes;
        let join = |at: usize| async move {
            let known: Vec<_> = all[..at - JOINING].sample(&mut rand::rng(), KNOWN).collect();
            all[at].join(known).await.with_context(|| format!("node {at}"))
        };
        let joins: Vec<_> = (JOINING * 2..n).map(join).collect();
        stream::iter(joins).buffered(JOINING).try_collect::<()>().await?;
        Ok(Self { nodes, traffic })
    }

    /// Whether every node knows its predecessor and its full successor list.
    async fn is_ideal(&self) -> anyhow::Result<bool> {
        let mut places = Vec::new();
        for node in &self.nodes {
            let Some(place) = node.place().await? else { return Ok(false) };
            places.push((node.host.peer, place));
        }
        places.sort_by_key(|(_, place)| place.me);
        let n = places.len();
        Ok(places.iter().enumerate().all(|(at, (_, place))| {
            let next = (1..=8.min(n - 1)).map(|step| places[(at + step) % n].0);
            place.before == places[(at + n - 1) % n].0 && next.eq(place.after.iter().copied())
        }))
    }

    async fn frames(&self, name: &str) -> anyhow::Result<f64> {
        let mut sum = 0.0;
        for node in &self.nodes {
            sum += counter(&node.handle.status().await?, name);
        }
        Ok(sum)
    }

    /// Waits until the ring is ideal and its nodes have their fingers.
    async fn settle(&self) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut before = (Instant::now(), self.frames(MESSAGING_FRAMES).await?);
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let frames = self.frames(MESSAGING_FRAMES).await?;
            let rate = (frames - before.1) / before.0.elapsed().as_secs_f64() / self.nodes.len() as f64;
            before = (Instant::now(), frames);
            let ideal = self.is_ideal().await?;
            if ideal && rate < MAX_RATE {
                tokio::time::sleep(REPLACE_FINGERS).await;
                return Ok(());
            }
            if began.elapsed() > SETTLE_TIMEOUT {
                bail!("the ring did not settle: ideal {ideal}, {rate} frames of messages a node a second");
            }
        }
    }

    /// Whether a node routes around one of its neighbours.
    async fn has_detour(&self) -> anyhow::Result<bool> {
        let avoids_neighbour = |swarm: &mut libp2p::Swarm<Behaviour>| {
            let (ring, fingers) = (swarm.behaviour().node().ring(), swarm.behaviour().node().fingers());
            ring.successors().iter().chain(ring.predecessor()).any(|it| fingers.is_backed_off(it.contact.peer))
        };
        for node in &self.nodes {
            if node.host.with(avoids_neighbour).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Looks things up until the ring is in its steady state under this load.
    ///
    /// Idle connections close during the rest, and a node avoids such a peer for a while. The simulator's mean has no such detours.
    async fn warm_up(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            for _ in 0..WARM {
                self.look_up().await?;
            }
            if !self.has_detour().await? {
                return Ok(());
            }
            ensure!(began.elapsed() < SETTLE_TIMEOUT, "nodes still avoid their neighbours");
        }
    }

    async fn fingers(&self) -> anyhow::Result<f64> {
        let mut sum = 0;
        for node in &self.nodes {
            sum += node.handle.status().await?.fingers;
        }
        Ok(sum as f64 / self.nodes.len() as f64)
    }
}

impl Lookup for Network {
    async fn look_up(&mut self) -> anyhow::Result<()> {
        let node = self.nodes.choose(&mut rand::rng()).context("no nodes")?;
        let to = OverlayAddr(rand::random());
        let response = node.handle.request(1, PORT, to, vec![7; PAYLOAD], TIMEOUT).await?.wait().await?;
        ensure!(response.len() == PAYLOAD, "another response");
        Ok(())
    }

    async fn sent(&mut self) -> anyhow::Result<Sent> {
        Ok(Sent { messages: self.frames(MESSAGING_FRAMES).await?, bytes: self.traffic.bytes() as f64 })
    }
}

pub(crate) async fn measure(n: usize, lazy: bool) -> anyhow::Result<Figures> {
    let mut figures = Figures::default();
    let (memory, cpu, began) = (process::resident()?, process::cpu()?, Instant::now());
    let mut network = Network::start(n, lazy).await?;
    figures.set("joined_s", began.elapsed().as_secs_f64());
    network.settle().await?;
    figures.set("settled_s", began.elapsed().as_secs_f64());
    figures.set("build_cpu_s", process::cpu()? - cpu);
    figures.set("fingers", network.fingers().await?);

    let (before, frames, began) = (network.sent().await?, network.frames(ALL_FRAMES).await?, Instant::now());
    tokio::time::sleep(REST).await;
    let (after, rest) = (network.sent().await?, began.elapsed().as_secs_f64());
    let a_node_a_minute = 60.0 / rest / n as f64;
    figures.set("maintenance_messages", (network.frames(ALL_FRAMES).await? - frames) * a_node_a_minute);
    figures.set("maintenance_bytes", (after.bytes - before.bytes) * a_node_a_minute);
    let idle = Sent { messages: (after.messages - before.messages) / rest, bytes: (after.bytes - before.bytes) / rest };
    figures.set("rest_connections", connections_of(&network).await?);

    let began = Instant::now();
    network.warm_up().await?;
    figures.set("warm_up_s", began.elapsed().as_secs_f64());
    let found = lookups::run(&mut network, LOOKUPS, idle).await?;
    figures.set("request.hops", found.get("messages") / 2.0);
    figures.extend("request", found);
    figures.set("connections", connections_of(&network).await?);
    figures.set("memory_mib", (process::resident()? - memory) / n as f64);
    Ok(figures)
}

async fn connections_of(network: &Network) -> anyhow::Result<f64> {
    connections(network.nodes.iter().map(|node| &node.host)).await
}
