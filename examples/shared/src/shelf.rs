//! Stores the data of a node's addresses, and maintains all copies while nodes join and leave.
//!
//! NEBLO reports which addresses changed their owner or were lost (NEBLO paper §4.3). The application moves the data.
//! The shelf sends each value as a request, so it knows that the value has arrived before it deletes its own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::StreamExt;
use neblo_behaviour::protocol::messaging::placement;
use neblo_behaviour::{AddrRange, Failure, Handle, Migration, OverlayAddr, Ownership, Recipients, Regeneration};

/// Most values of one range sent at once.
const AT_ONCE: usize = 8;

/// The place of a value: its address and the number of the copy (0 for the primary one).
type Place = (OverlayAddr, u8);

/// The data of the addresses that a node owns.
#[derive(Debug)]
pub struct Shelf {
    port: u16,
    copies: u8,
    /// Creates the request that stores a value.
    to_request: fn(&[u8]) -> Vec<u8>,
    kept: Mutex<BTreeMap<Place, Vec<u8>>>,
}

impl Shelf {
    /// Creates an empty shelf for values with `copies` copies. New owners get the requests of `to_request` at `port`.
    /// The application's own receiver must store their values on its shelf.
    pub fn new(port: u16, copies: u8, to_request: fn(&[u8]) -> Vec<u8>) -> Arc<Self> {
        Arc::new(Self { port, copies, to_request, kept: Mutex::default() })
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<Place, Vec<u8>>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a value and replaces an earlier one.
    pub fn put(&self, address: OverlayAddr, copy: u8, value: Vec<u8>) {
        self.kept().insert((address, copy), value);
    }

    /// Deletes a value.
    pub fn remove(&self, address: OverlayAddr, copy: u8) {
        self.kept().remove(&(address, copy));
    }

    /// The value stored for this copy of an address.
    pub fn get(&self, address: OverlayAddr, copy: u8) -> Option<Vec<u8>> {
        self.kept().get(&(address, copy)).cloned()
    }

    /// Whether there is such a value.
    pub fn has(&self, address: OverlayAddr, copy: u8) -> bool {
        self.kept().contains_key(&(address, copy))
    }

    /// Sets the handlers that maintain the copies. Call this before the node subscribes.
    ///
    /// # Errors
    ///
    /// Fails only if the node has stopped.
    pub async fn keep_copies(self: &Arc<Self>, handle: &Handle) -> Result<(), Failure> {
        // Handlers run on threads outside the runtime, so they need its handle to start async work.
        let runtime = tokio::runtime::Handle::current();
        let shelf = self.clone();
        let on = runtime.clone();
        handle
            .set_migration_handler(move |node: &Handle, migration: Migration| {
                on.block_on(shelf.hand_over(node, migration));
            })
            .await?;
        let shelf = self.clone();
        handle
            .set_regeneration_handler(move |node: &Handle, regeneration: Regeneration| {
                runtime.block_on(shelf.restore(node, regeneration));
            })
            .await
    }

    /// Sends the values of a range to its new owner, then deletes them here.
    async fn hand_over(&self, node: &Handle, migration: Migration) {
        let copy = migration.role.copy();
        let sent = self.send_on(node, migration.range, copy, copy).await;
        for address in sent {
            // If the new owner has died, this node may own the range again. Then it keeps the values.
            if node.owns(placement(address, copy)).await == Ok(Ownership::No) {
                self.remove(address, copy);
            }
        }
    }

    /// Restores copy `lost` of a range from the copy on this shelf, because its owner has died.
    ///
    /// Every holder of another copy does the same. The new owner is called too, with `lost` as its own role, but has nothing to send.
    async fn restore(&self, node: &Handle, regeneration: Regeneration) {
        let Regeneration { range, role, lost, .. } = regeneration;
        if lost < self.copies && role.copy() != lost {
            self.send_on(node, range, role.copy(), lost).await;
        }
    }

    /// Sends the values of copy `from` in `range` to the owners of copy `to`. Returns the addresses of the delivered values.
    async fn send_on(&self, node: &Handle, range: AddrRange, from: u8, to: u8) -> Vec<OverlayAddr> {
        let concerned: Vec<Place> =
            self.kept().keys().copied().filter(|(address, copy)| *copy == from && range.contains(*address)).collect();
        let sending = concerned.into_iter().map(|(address, copy)| async move {
            let request = (self.to_request)(&self.get(address, copy)?);
            node.ask_copies(Recipients::Only(to), address, self.port, request).await.is_ok().then_some(address)
        });
        futures::stream::iter(sending).buffer_unordered(AT_ONCE).filter_map(async |sent| sent).collect().await
    }
}
