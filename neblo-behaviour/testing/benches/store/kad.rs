//! The side of `libp2p-kad`: servers with its defaults, also with three copies in place of 20.
//!
//! Its periodic jobs and the swarm's idle timeout follow the real clock. So this file runs them on the virtual one. A node learns the address of each
//! peer that connects, which a real one would have to ask identify for.

use std::collections::{HashMap, HashSet};
use std::future::poll_fn;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use futures::channel::oneshot;
use futures::{StreamExt, stream};
use libp2p::kad::store::{MemoryStore, MemoryStoreConfig, RecordStore};
use libp2p::kad::{self, GetRecordOk, InboundRequest, PutRecordError, QueryId, QueryResult, Quorum, Record, RecordKey};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, StreamProtocol, Swarm};
use neblo_behaviour::OverlayAddr;
use neblo_testing::Testnet;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval_at, sleep};

use crate::network::{HOUR, LARGE_LEN, StoreNode};

type Behaviour = kad::Behaviour<MemoryStore>;

/// The default of libp2p's swarm. It counts for each connection. Here, a node keeps all that it has dialled until its last query is this old.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// It also keeps them for this long after a request, because another node's query may use one.
const SERVING_LASTS: Duration = Duration::from_secs(1);
/// Copies with which a put counts as stored. A small network has fewer nodes than the default has copies.
const LEAST_COPIES: usize = 3;
/// kad's defaults.
const BOOTSTRAP_EVERY: Duration = Duration::from_secs(300);
const REPLICATE_EVERY: Duration = HOUR;

struct Process {
    swarm: Swarm<Behaviour>,
    /// Queries, each with the way to tell whether it has found or stored its record.
    waiting: HashMap<QueryId, oneshot::Sender<bool>>,
    /// Records that another node has sent since the last replication. That leaves them out.
    received: HashSet<RecordKey>,
    /// When it may close the connections that it has dialled.
    idle_at: Instant,
    /// The connections that it has dialled.
    dialled: Vec<ConnectionId>,
    task: Waker,
}

impl Process {
    fn on_event(&mut self, event: SwarmEvent<kad::Event>) {
        let in_use = match event {
            SwarmEvent::Behaviour(kad::Event::OutboundQueryProgressed { .. }) => IDLE_TIMEOUT,
            SwarmEvent::Behaviour(kad::Event::InboundRequest { .. }) => SERVING_LASTS,
            _ => Duration::ZERO,
        };
        self.idle_at = self.idle_at.max(Instant::now() + in_use);
        let kad = self.swarm.behaviour_mut();
        match event {
            SwarmEvent::ConnectionEstablished { peer_id, endpoint, .. } if endpoint.is_listener() => {
                kad.add_address(&peer_id, endpoint.get_remote_address().clone());
            }
            SwarmEvent::ConnectionEstablished { connection_id, .. } => self.dialled.push(connection_id),
            SwarmEvent::Behaviour(kad::Event::InboundRequest {
                request: InboundRequest::PutRecord { record: Some(record), .. },
            }) => {
                self.received.insert(record.key.clone());
                kad.store_mut().put(record).expect("the store has no limit");
            }
            SwarmEvent::Behaviour(kad::Event::OutboundQueryProgressed { id, result, step, .. }) => {
                let is_found = matches!(result, QueryResult::GetRecord(Ok(GetRecordOk::FoundRecord(_))));
                let is_stored = match &result {
                    QueryResult::PutRecord(Ok(_)) => true,
                    QueryResult::PutRecord(Err(PutRecordError::QuorumFailed { success, .. })) => {
                        success.len() >= LEAST_COPIES
                    }
                    _ => false,
                };
                if let Some(mut query) = kad.query_mut(&id).filter(|_| is_found) {
                    query.finish();
                }
                if (is_found || step.last)
                    && let Some(reply) = self.waiting.remove(&id)
                {
                    let _cancelled = reply.send(is_found || is_stored);
                }
            }
            _ => {}
        }
    }

    fn close_idle_connections(&mut self) {
        if self.waiting.is_empty() && !self.dialled.is_empty() && self.idle_at <= Instant::now() {
            for connection in self.dialled.drain(..) {
                self.swarm.close_connection(connection);
            }
            self.task.wake_by_ref();
        }
    }
}

/// `None` once the node is killed.
#[derive(Clone)]
struct Shared(Arc<Mutex<Option<Process>>>);

impl Shared {
    /// Runs a query to its end, or to its first record. Returns whether it has found or stored one.
    async fn run_query(&self, start: impl FnOnce(&mut Behaviour) -> Option<QueryId>) -> bool {
        let (reply, answer) = oneshot::channel();
        if let Some(process) = &mut *self.0.lock() {
            process.waiting.extend(start(process.swarm.behaviour_mut()).zip(Some(reply)));
            process.task.wake_by_ref();
        } else {
            return false;
        }
        answer.await.unwrap_or(false)
    }

    async fn drive(self) {
        poll_fn(|cx| {
            let mut process = self.0.lock();
            let Some(process) = &mut *process else { return Poll::Ready(()) };
            process.task.clone_from(cx.waker());
            while let Poll::Ready(Some(event)) = process.swarm.poll_next_unpin(cx) {
                process.on_event(event);
            }
            Poll::Pending
        })
        .await;
    }

    async fn keep_closing(self) {
        loop {
            sleep(IDLE_TIMEOUT / 5).await;
            if let Some(process) = &mut *self.0.lock() {
                process.close_idle_connections();
            }
        }
    }

    async fn keep_bootstrapping(self) {
        let mut ticks = interval_at(Instant::now() + BOOTSTRAP_EVERY, BOOTSTRAP_EVERY);
        loop {
            ticks.tick().await;
            self.run_query(|kad| kad.bootstrap().ok()).await;
        }
    }

    async fn keep_replicating(self) {
        let mut ticks = interval_at(Instant::now() + REPLICATE_EVERY, REPLICATE_EVERY);
        loop {
            ticks.tick().await;
            let mut due = Vec::new();
            if let Some(process) = &mut *self.0.lock() {
                let received = std::mem::take(&mut process.received);
                let records = process.swarm.behaviour_mut().store_mut().records();
                due.extend(records.filter(|record| !received.contains(&record.key)).map(|record| record.into_owned()));
            }
            let replicate =
                async |record: Record| _ = self.run_query(|kad| kad.put_record(record, Quorum::All).ok()).await;
            stream::iter(due).for_each_concurrent(10, replicate).await;
        }
    }
}

pub(crate) struct KadNode<const COPIES: usize> {
    address: Multiaddr,
    shared: Shared,
    tasks: [JoinHandle<()>; 4],
}

fn create_key(value: &[u8]) -> RecordKey {
    RecordKey::new(&OverlayAddr::hash(&[value]).to_bytes())
}

impl<const COPIES: usize> StoreNode for KadNode<COPIES> {
    async fn start(net: &Testnet, known: Vec<Multiaddr>) -> Self {
        let machine = net.add_machine();
        let mut config = kad::Config::new(StreamProtocol::new("/bench/kad"));
        config.set_replication_factor(NonZeroUsize::new(COPIES).expect("there are copies"));
        config.set_max_packet_size(2 * LARGE_LEN).set_record_filtering(kad::StoreInserts::FilterBoth);
        config.set_periodic_bootstrap_interval(None).set_replication_interval(None).set_publication_interval(None);
        let limits = MemoryStoreConfig { max_records: usize::MAX, ..MemoryStoreConfig::default() };
        let mut kad =
            Behaviour::with_config(machine.peer_id(), MemoryStore::with_config(machine.peer_id(), limits), config);
        kad.set_mode(Some(kad::Mode::Server));
        for address in known {
            if let Some(Protocol::P2p(peer)) = address.iter().last() {
                kad.add_address(&peer, address);
            }
        }
        let swarm = machine.create_swarm(kad);
        let process = Process {
            swarm,
            waiting: HashMap::new(),
            received: HashSet::new(),
            idle_at: Instant::now(),
            dialled: Vec::new(),
            task: Waker::noop().clone(),
        };
        let shared = Shared(Arc::new(Mutex::new(Some(process))));
        let tasks = [
            tokio::spawn(shared.clone().drive()),
            tokio::spawn(shared.clone().keep_closing()),
            tokio::spawn(shared.clone().keep_bootstrapping()),
            tokio::spawn(shared.clone().keep_replicating()),
        ];
        shared.run_query(|kad| kad.bootstrap().ok()).await;
        Self { address: machine.address(), shared, tasks }
    }

    fn address(&self) -> Multiaddr {
        self.address.clone()
    }

    async fn put(&self, value: Vec<u8>) -> bool {
        let key = create_key(&value);
        let put = |kad: &mut Behaviour| {
            let query = kad.put_record(Record::new(key.clone(), value), Quorum::All).ok();
            // The publisher would keep one more copy.
            kad.store_mut().remove(&key);
            query
        };
        self.shared.run_query(put).await
    }

    async fn get(&self, value: &[u8]) -> bool {
        self.shared.run_query(|kad| Some(kad.get_record(create_key(value)))).await
    }

    fn holds(&self, value: &[u8]) -> bool {
        let mut process = self.shared.0.lock();
        process
            .as_mut()
            .is_some_and(|process| process.swarm.behaviour_mut().store_mut().get(&create_key(value)).is_some())
    }

    fn kill(&self) {
        self.shared.0.lock().take();
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl<const COPIES: usize> Drop for KadNode<COPIES> {
    fn drop(&mut self) {
        self.kill();
    }
}
