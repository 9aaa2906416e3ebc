//! The naming service of a node. Records lie in a store. Lookups have a port of their own, so that forwarders can cache them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use neblo_behaviour::store::{self, MemoryBackend, Store};
use neblo_behaviour::{Handle, OverlayAddr, Passage, Transit};
use serde::{Deserialize, Serialize};

use crate::record::{FirstSigner, Record, address_of};

const STORE_PORT: u16 = 5001;
const LOOKUP_PORT: u16 = 5000;
/// A record must be registered again within this time.
const LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// Most records in a forwarder's cache.
const MAX_CACHED: usize = 1_000;

/// Records that passed through a forwarder, each with its expiry time.
type Cache = BTreeMap<OverlayAddr, (Instant, Record)>;

/// The result of a lookup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) record: Record,
    /// Whether a forwarder answered from its cache.
    pub(crate) cached: bool,
}

fn bytes(value: &impl Serialize) -> Vec<u8> {
    // Serializing these types never fails.
    serde_json::to_vec(value).unwrap_or_default()
}

/// The naming service on one node.
#[derive(Debug)]
pub(crate) struct Service {
    handle: Handle,
    store: Store,
}

impl Service {
    /// Starts the service. Call this before the node subscribes.
    pub(crate) async fn start(handle: &Handle, time_to_live: Duration) -> Result<Self> {
        // A real service takes a `SqliteBackend`, so that names outlast their nodes.
        let builder = Store::builder(STORE_PORT, FirstSigner).with_backend(MemoryBackend::default());
        let (store, running) = builder.start(handle).await?;
        tokio::spawn(running);
        let reader = store.clone();
        tokio::spawn(handle.answer(LOOKUP_PORT, move |name| answer(reader.clone(), name)).await?);
        cache_records(handle, time_to_live).await?;
        Ok(Self { handle: handle.clone(), store })
    }

    /// Registers a record with all its owners.
    pub(crate) async fn register(&self, record: &Record) -> Result<()> {
        match self.store.put(&record.name, bytes(record), LIFETIME).await {
            Err(store::Error::Superseded { .. }) => {
                bail!("{:?} is taken by another key, or has a later version", record.name)
            }
            stored => stored.map(drop).context("not registered"),
        }
    }

    /// Looks up a name. It asks the owner of its address, so that forwarders can answer, and then the store.
    pub(crate) async fn resolve(&self, name: &str) -> Result<Found> {
        if let Ok(reply) = self.handle.ask(address_of(name), LOOKUP_PORT, name).await
            && let Ok(found) = serde_json::from_slice::<Found>(&reply)
            && found.record.check(address_of(name)).is_ok()
        {
            return Ok(found);
        }
        let found = read(&self.store, name.as_bytes()).await?;
        found.with_context(|| format!("no owner knows {name:?}: is it registered, and written so?"))
    }
}

async fn read(store: &Store, name: &[u8]) -> Result<Option<Found>> {
    let Some(value) = store.get(name).await? else { return Ok(None) };
    Ok(Some(Found { record: serde_json::from_slice(&value)?, cached: false }))
}

/// Answers a lookup from the store. After a refusal, the requester asks the store itself.
async fn answer(store: Store, name: Vec<u8>) -> Option<Vec<u8>> {
    Some(bytes(&read(&store, &name).await.ok()??))
}

/// Lets this node cache the records that it forwards, and answer lookups from that cache.
async fn cache_records(handle: &Handle, time_to_live: Duration) -> Result<()> {
    let cache = Arc::new(Mutex::new(Cache::new()));
    let filled = cache.clone();
    let forwarder = move |node: &Handle, transit: Transit| match cache
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .get(&transit.to)
    {
        Some((expires, record)) if *expires > node.clock().now() => {
            Passage::Answer(bytes(&Found { record: record.clone(), cached: true }))
        }
        _ => Passage::Forward(transit.payload),
    };
    handle.set_request_forwarder(LOOKUP_PORT, forwarder).await?;
    let forwarder = move |node: &Handle, transit: Transit| {
        // A record from another cache could live forever.
        if let Ok(Found { record, cached: false }) = serde_json::from_slice(&transit.payload)
            && record.check(transit.to).is_ok()
        {
            let (mut cache, now) = (filled.lock().unwrap_or_else(PoisonError::into_inner), node.clock().now());
            cache.retain(|_, (expires, _)| *expires > now);
            if cache.len() < MAX_CACHED {
                cache.insert(transit.to, (now + time_to_live, record));
            }
        }
        Passage::Forward(transit.payload)
    };
    Ok(handle.set_response_forwarder(LOOKUP_PORT, forwarder).await?)
}
