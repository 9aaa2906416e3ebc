//! The naming service of a node. It stores records as an owner, and answers from its cache as a forwarder.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use example_nodes::Shelf;
use futures::future::try_join_all;
use neblo_behaviour::{Ask, Handle, OverlayAddr, Passage, Recipients, Responder, Transit};
use serde::{Deserialize, Serialize};

use crate::record::{Record, address_of};

/// The port of the service.
const PORT: u16 = 5000;
/// Number of owners of a record.
const COPIES: u8 = 3;
/// Most records in a forwarder's cache.
const MAX_CACHED: usize = 1_000;

/// Records that passed through a forwarder, each with its expiry time.
type Cache = BTreeMap<OverlayAddr, (Instant, Record)>;

#[derive(Debug, Serialize, Deserialize)]
enum Question {
    Resolve,
    Register(Record),
}

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    Found(Found),
    Registered,
    Refused(String),
}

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

/// Installs the service on a node. Call this before the node subscribes.
pub(crate) async fn install(handle: &Handle, time_to_live: Duration) -> Result<()> {
    // The shelf keeps each record as the request that registers it, and sends that to new owners.
    let shelf = Shelf::new(PORT, COPIES, <[u8]>::to_vec);
    shelf.keep_copies(handle).await?;
    let receiver = move |_: &Handle, ask: Ask, responder: Responder| responder.respond(answer(&shelf, &ask));
    handle.set_request_receiver(PORT, receiver).await?;

    let cache = Arc::new(Mutex::new(Cache::new()));
    let filled = cache.clone();
    let forwarder = move |node: &Handle, transit: Transit| {
        let cache = cache.lock().unwrap_or_else(PoisonError::into_inner);
        match (serde_json::from_slice(&transit.payload), cache.get(&transit.to)) {
            (Ok(Question::Resolve), Some((expires, record))) if *expires > node.clock().now() => {
                Passage::Answer(bytes(&Reply::Found(Found { record: record.clone(), cached: true })))
            }
            _ => Passage::Forward(transit.payload),
        }
    };
    handle.set_request_forwarder(PORT, forwarder).await?;
    let forwarder = move |node: &Handle, transit: Transit| {
        // A record from another cache could live forever.
        if let Ok(Reply::Found(Found { record, cached: false })) = serde_json::from_slice(&transit.payload)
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
    Ok(handle.set_response_forwarder(PORT, forwarder).await?)
}

/// Answers as an owner. `None` refuses a request, so that another owner's answer wins.
fn answer(shelf: &Shelf, ask: &Ask) -> Option<Vec<u8>> {
    let stored = shelf.get(ask.to, ask.copy).and_then(|stored| match serde_json::from_slice(&stored) {
        Ok(Question::Register(record)) => Some(record),
        _ => None,
    });
    let reply = match serde_json::from_slice(&ask.payload).ok()? {
        Question::Resolve => Reply::Found(Found { record: stored?, cached: false }),
        Question::Register(record) => {
            match record.check(ask.to).and_then(|()| stored.map_or(Ok(()), |old| record.may_replace(&old))) {
                Ok(()) => {
                    shelf.put(ask.to, ask.copy, ask.payload.clone());
                    Reply::Registered
                }
                Err(reason) => Reply::Refused(reason.to_string()),
            }
        }
    };
    Some(bytes(&reply))
}

/// Registers a record with all its owners.
pub(crate) async fn register(handle: &Handle, record: &Record) -> Result<()> {
    let (question, at) = (bytes(&Question::Register(record.clone())), address_of(&record.name));
    let asked = (0..COPIES).map(|copy| handle.ask_copies(Recipients::Only(copy), at, PORT, question.clone()));
    for reply in try_join_all(asked).await.context("no answer from an owner: try again")? {
        if let Reply::Refused(reason) = serde_json::from_slice(&reply)? {
            bail!("not registered: {reason}");
        }
    }
    Ok(())
}

/// Looks up a name. It asks the first owner, so that forwarders can answer, and then all owners.
pub(crate) async fn resolve(handle: &Handle, name: &str) -> Result<Found> {
    for copies in [1, COPIES] {
        if let Ok(reply) = handle.ask_copies(copies, address_of(name), PORT, bytes(&Question::Resolve)).await
            && let Ok(Reply::Found(found)) = serde_json::from_slice(&reply)
            && found.record.check(address_of(name)).is_ok()
        {
            return Ok(found);
        }
    }
    bail!("no owner knows {name:?}: is it registered, and written so?")
}
