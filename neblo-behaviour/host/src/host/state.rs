//! The state that the swarm's task shares with other tasks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Instant;

use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address::is_loopback;
use neblo_behaviour::internal::address_policy::Facts;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::activity::{Activity, ActivityWatch};
use super::stop::HeldStorage;
use crate::name_lookup::look_up_names;
use crate::network_monitor::NetworkMonitor;
use crate::reachability::Reachability;
use crate::{
    error::{DialFailure, Error},
    membership::Membership,
    saved_state::SavedState,
};

/// Most addresses from the user: those of two messages. The oldest make way.
const MAX_INTRODUCED: usize = 12;

/// A connected peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// Its identity.
    pub id: PeerId,
    /// The address of its oldest connection. A direct one comes before a circuit.
    pub address: Multiaddr,
    /// Whether this node has dialled that connection.
    pub is_outbound: bool,
    /// Whether that connection leads through a relay.
    pub is_relayed: bool,
    /// Number of connections to it.
    pub connections: u32,
    /// When the first of them opened, on the [host's clock](crate::Host::clock).
    pub since: Instant,
    /// The hash of its network, once it has told it.
    pub(super) network: Option<String>,
}

/// A snapshot of the swarm, readable without waiting for its task.
#[derive(Debug, Default)]
pub(super) struct SwarmState {
    pub(super) address_facts: Arc<Facts>,
    /// When the node has last lost an address at which others dial it.
    pub(super) moved_at: Option<Instant>,
    /// Addresses at which others dial this node directly.
    pub(super) public_addresses: Vec<Multiaddr>,
    /// Dialable addresses of connected peers that relay.
    pub(super) relays: Vec<Multiaddr>,
    /// The other ends of the latest connections within private networks. A member behind a relay states no such address.
    pub(super) private_ends: VecDeque<Multiaddr>,
    /// Running dials of friends that this node has lost, each with the spare ports that it guesses.
    pub(super) redials: BTreeMap<ConnectionId, Vec<Multiaddr>>,
    /// The number of those that have succeeded.
    pub(super) reunions: u64,
    /// Their addresses, until the protocol has heard of them.
    pub(super) reunited: BTreeMap<PeerId, Multiaddr>,
    pub(super) peers: BTreeMap<PeerId, Peer>,
    pub(super) dial_failures: BTreeMap<PeerId, Vec<DialFailure>>,
    /// The network's hash of each peer that this node joins through, once it has told it. Strangers have no entry.
    pub(super) networks: BTreeMap<PeerId, Option<String>>,
    pub(super) reachability: Reachability,
    /// Whether this node meets its friends through IPFS.
    pub(super) meets: bool,
    /// Addresses of the public relays that keep a reservation for this node.
    pub(super) public_relays: Vec<Multiaddr>,
    /// Friends that the DHT has led to.
    pub(super) found: Vec<Multiaddr>,
    /// Nodes found on the home network.
    pub(super) neighbours: BTreeSet<Multiaddr>,
    /// Addresses that the user has brought, the latest last.
    pub(super) introduced: Vec<Multiaddr>,
    /// Addresses from a recovery text. Only a connection tells their peers.
    pub(super) anonymous_addresses: Vec<Multiaddr>,
    pub(super) paths_lost: u64,
    /// Cancelled and replaced when paths have become faster.
    pub(super) faster_paths: CancellationToken,
    /// When a connection last opened.
    pub(super) connected_at: Option<Instant>,
    /// When peers last reported another node with this identity.
    pub(super) twin_reported: Option<Instant>,
}

impl SwarmState {
    /// Lists the connected peers, without the hosts of IPFS.
    pub(super) fn list_peers(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| !self.meets || peer.network.is_some())
    }

    /// Lists this node's addresses: public ones, then the one on the home network, and loopback last.
    pub(super) fn list_addresses(&self) -> Vec<Multiaddr> {
        let mut addresses: Vec<_> = self.address_facts.list_usable().into_iter().map(|own| own.address).collect();
        addresses.sort_by_key(is_loopback);
        addresses
    }

    /// Lists the nodes found on the home network, through IPFS, or by the user.
    pub(super) fn list_found(&self) -> Vec<Multiaddr> {
        self.introduced.iter().rev().chain(&self.neighbours).chain(&self.found).cloned().collect()
    }

    pub(super) fn introduce(&mut self, address: Multiaddr) {
        self.introduced.retain(|earlier| *earlier != address);
        self.introduced.push(address);
        self.introduced.drain(..self.introduced.len().saturating_sub(MAX_INTRODUCED));
    }
}

#[derive(Debug)]
pub(super) struct Shared {
    state: Mutex<SwarmState>,
    saved: Mutex<SavedState>,
    /// The swarm's task owns it. So a host that has stopped holds no lock on a folder.
    storage: Weak<HeldStorage>,
    pub(super) monitor: NetworkMonitor,
    pub(super) activity: watch::Sender<Activity>,
    /// Wakes the watchers before that channel does. The channel's order is random, so no seed would repeat it.
    wake_order: Arc<Notify>,
    pub(super) clock: Clock,
}

impl Shared {
    pub(super) fn new(
        state: SwarmState,
        saved: SavedState,
        storage: Weak<HeldStorage>,
        monitor: NetworkMonitor,
        clock: Clock,
    ) -> Self {
        let activity = watch::Sender::new(Activity { changed_at: clock.now(), sleeps: 0 });
        Self { state: state.into(), saved: saved.into(), storage, monitor, activity, wake_order: Arc::default(), clock }
    }

    pub(super) fn watch_activity(&self) -> ActivityWatch {
        ActivityWatch {
            activity: self.activity.subscribe(),
            wake_order: self.wake_order.clone(),
            clock: self.clock.clone(),
        }
    }

    pub(super) fn publish_activity(&self, change: impl FnOnce(&mut Activity)) {
        self.wake_order.notify_waiters();
        self.activity.send_modify(change);
    }

    pub(super) async fn look_up_names(&self, addresses: &[Multiaddr]) -> Vec<Multiaddr> {
        look_up_names(&self.clock, &self.monitor.snapshot(), addresses).await
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SwarmState> {
        self.state.lock()
    }

    pub(super) fn copy_saved(&self) -> SavedState {
        self.saved.lock().clone()
    }

    pub(super) fn read_saved<T>(&self, read: impl FnOnce(&SavedState) -> T) -> T {
        read(&self.saved.lock())
    }

    /// Saves the membership, and all that the state has got so far. Blocks on the disk.
    pub(super) fn save_membership(&self, membership: &Membership) -> Result<(), Error> {
        self.flush()?;
        self.storage.upgrade().ok_or(Error::Stopped)?.save_membership(membership)
    }

    /// Blocks until the saved state outlasts a power cut.
    pub(super) fn flush(&self) -> Result<(), Error> {
        self.storage.upgrade().ok_or(Error::Stopped)?.flush()
    }

    /// Changes the saved state, and passes it to the storage if it differs.
    pub(super) fn save(&self, change: impl FnOnce(&mut SavedState)) {
        let mut saved = self.saved.lock();
        let before = saved.clone();
        change(&mut saved);
        if let Some(storage) = self.storage.upgrade().filter(|_| *saved != before) {
            storage.save(&saved);
        }
    }
}
