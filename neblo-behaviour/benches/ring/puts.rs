//! Many large puts at once, among a few nodes over TCP. Both sides keep three copies, which is less work than Kademlia's default.

use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anyhow::Context;
use futures::future::join_all;
use libp2p::StreamProtocol;
use libp2p::kad::store::{MemoryStore, MemoryStoreConfig};
use libp2p::kad::{self, Mode, QueryResult, Quorum, Record};
use neblo_behaviour::store::{ContentHash, MemoryBackend, Store};
use tokio::sync::mpsc;

use crate::figures::Figures;
use crate::host::{self, Host};
use crate::neblo::Node;
use crate::transport::{Medium, Traffic};

pub(crate) const NODES: usize = 12;
pub(crate) const PUTS: usize = 1_000;
pub(crate) const VALUE_LEN: usize = 64_000;
const COPIES: NonZeroUsize = NonZeroUsize::new(3).unwrap();
const STORE_PORT: u16 = 2_001;
const LIFETIME: Duration = Duration::from_secs(3_600);
/// Time for the nodes to find each other.
const SETTLE: Duration = Duration::from_secs(10);

fn create_values() -> Vec<Vec<u8>> {
    (0..PUTS).map(|number| number.to_le_bytes().repeat(VALUE_LEN / size_of::<usize>())).collect()
}

struct NebloSide {
    _nodes: Vec<Node>,
    writer: Store,
}

impl NebloSide {
    async fn start(lazy: bool) -> anyhow::Result<Self> {
        let (mut nodes, mut writer) = (Vec::new(), None);
        for _ in 0..NODES {
            let node = Node::start(Medium::Tcp, &Traffic::default(), lazy).await?;
            let builder = Store::builder(STORE_PORT, ContentHash::new()).with_backend(MemoryBackend::default());
            let (store, running) = builder.with_quota(u64::MAX).start(&node.handle).await?;
            tokio::spawn(running);
            node.join(nodes.first()).await?;
            nodes.push(node);
            writer = Some(store);
        }
        Ok(Self { _nodes: nodes, writer: writer.context("no nodes")? })
    }

    /// Returns how many puts have succeeded.
    async fn put_all(&self, values: Vec<Vec<u8>>) -> anyhow::Result<usize> {
        let puts = values.into_iter().map(|value| self.writer.put(ContentHash::key(&value), value, LIFETIME));
        Ok(join_all(puts).await.iter().filter(|result| result.is_ok()).count())
    }
}

struct KadSide {
    hosts: Vec<Host<kad::Behaviour<MemoryStore>>>,
    /// Whether each put has succeeded.
    results: mpsc::Receiver<bool>,
}

impl KadSide {
    async fn start(lazy: bool) -> anyhow::Result<Self> {
        let (sender, results) = mpsc::channel(PUTS);
        let mut hosts = Vec::new();
        for _ in 0..NODES {
            let swarm = host::swarm(Medium::Tcp, &Traffic::default(), lazy, create_kad).await?;
            let sender = sender.clone();
            hosts.push(Host::start(swarm, move |_, event| {
                if let kad::Event::OutboundQueryProgressed { result: QueryResult::PutRecord(result), .. } = event {
                    sender.try_send(result.is_ok()).expect("all results fit");
                }
            }));
        }
        for host in &hosts {
            for other in hosts.iter().filter(|other| other.peer != host.peer) {
                let (peer, address) = (other.peer, other.address.clone());
                host.with(move |swarm| swarm.behaviour_mut().add_address(&peer, address)).await?;
            }
        }
        Ok(Self { hosts, results })
    }

    /// Returns how many puts have succeeded.
    async fn put_all(&mut self, values: Vec<Vec<u8>>) -> anyhow::Result<usize> {
        for value in values {
            let record = Record::new(blake3::hash(&value).as_bytes().to_vec(), value);
            self.hosts[0].with(|swarm| swarm.behaviour_mut().put_record(record, Quorum::All)).await??;
        }
        let mut stored = 0;
        for _ in 0..PUTS {
            stored += usize::from(self.results.recv().await.context("the nodes are gone")?);
        }
        Ok(stored)
    }
}

fn create_kad(key: &libp2p::identity::Keypair) -> kad::Behaviour<MemoryStore> {
    let peer = key.public().to_peer_id();
    let mut config = kad::Config::new(StreamProtocol::new("/bench/kad"));
    config.set_replication_factor(COPIES).set_max_packet_size(2 * VALUE_LEN);
    let limits = MemoryStoreConfig { max_records: usize::MAX, ..MemoryStoreConfig::default() };
    let mut kad = kad::Behaviour::with_config(peer, MemoryStore::with_config(peer, limits), config);
    kad.set_mode(Some(Mode::Server));
    kad
}

/// Returns how many puts have failed, and how many a second have succeeded.
async fn measure_puts(putting: impl Future<Output = anyhow::Result<usize>>) -> anyhow::Result<Figures> {
    let began = Instant::now();
    let stored = putting.await?;
    let mut figures = Figures::default();
    figures.set("rate", stored as f64 / began.elapsed().as_secs_f64());
    figures.set("failed", (PUTS - stored) as f64);
    Ok(figures)
}

pub(crate) async fn measure(lazy: bool) -> anyhow::Result<Figures> {
    let neblo = NebloSide::start(lazy).await?;
    let mut kad = KadSide::start(lazy).await?;
    tokio::time::sleep(SETTLE).await;
    let mut figures = Figures::default();
    figures.extend("neblo", measure_puts(neblo.put_all(create_values())).await?);
    figures.extend("kad", measure_puts(kad.put_all(create_values())).await?);
    Ok(figures)
}
