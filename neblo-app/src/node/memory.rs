//! Ports, peers and relays that a node remembers across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::swarm::address::is_circuit;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::store::{Store, StoreError};

/// Database setting that stores [`Remembered`].
const REMEMBERED: &str = "network";

/// Most remembered peers, and addresses of each.
const MAX_KNOWN: usize = 32;
const MAX_ADDRESSES: usize = 4;
/// Most remembered hosts of IPFS. Tuned by hand: many of them stay for months.
const MAX_IPFS_HOSTS: usize = 16;

/// Ports, peers and relays that a node remembers across restarts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remembered {
    /// The port chosen for each listen address with port 0.
    pub ports: BTreeMap<String, u16>,
    /// Addresses of members, by network. The latest come last.
    pub known: BTreeMap<String, Vec<Multiaddr>>,
    /// First relays, by network: the subgroup (32 hex digits) and the peer id.
    pub relays: BTreeMap<String, Vec<(String, String)>>,
    /// Networks in which this node has made the first ring. It does so again if nobody else has one.
    pub founded: BTreeSet<String>,
    /// Networks in which the user has read how few others are there.
    pub warned: BTreeSet<String>,
    /// Public addresses at which others last reached this node, by network.
    pub outside: BTreeMap<String, Vec<Multiaddr>>,
    /// Members of small networks, by network: the peer id, and when it was last here, in seconds since 1970.
    pub seen: BTreeMap<String, BTreeMap<String, u64>>,
    /// Friends and removals of this node's circle, in hex digits.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub circle: Arc<str>,
    /// Public relays that have kept a place for this node, the latest last. They lead into the DHT if its bootstrap peers are gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ipfs_hosts: Vec<Multiaddr>,
    /// The members of a small network that are here now.
    #[serde(skip)]
    pub present: BTreeSet<String>,
}

impl Remembered {
    pub(super) fn add_ipfs_hosts(&mut self, hosts: &[Multiaddr]) {
        self.ipfs_hosts.retain(|known| !hosts.contains(known));
        self.ipfs_hosts.extend_from_slice(hosts);
        self.ipfs_hosts.drain(..self.ipfs_hosts.len().saturating_sub(MAX_IPFS_HOSTS));
    }
}

/// The memory and the thread that saves it.
#[derive(Debug)]
pub(super) struct Memory {
    store: Store,
    remembered: Arc<Mutex<Remembered>>,
    writer: Mutex<Option<Writer>>,
}

/// Saves the memory on its own thread, because the task that owns the swarm must not wait for the disk.
#[derive(Debug)]
struct Writer {
    changed: SyncSender<()>,
    thread: JoinHandle<()>,
}

impl Writer {
    fn start(store: Store, remembered: Arc<Mutex<Remembered>>) -> std::io::Result<Self> {
        // One pending signal is enough: the next write saves all changes.
        let (changed, changes) = sync_channel(1);
        let thread = std::thread::Builder::new().name("neblo-memory".to_owned());
        Ok(Self { changed, thread: thread.spawn(move || write_changes(&store, &remembered, &changes))? })
    }
}

/// Saves changes until the data directory closes. A failure is logged, and the node continues.
fn write_changes(store: &Store, remembered: &Mutex<Remembered>, changes: &Receiver<()>) {
    while changes.recv().is_ok() {
        let now = remembered.lock().clone();
        match serde_json::to_string(&now).map(|text| store.set_setting(REMEMBERED, &text)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(target: "neblo", %error, "cannot remember the network"),
            Err(error) => tracing::warn!(target: "neblo", %error, "cannot remember the network"),
        }
    }
}

impl Drop for Memory {
    /// Waits until the last change is saved.
    fn drop(&mut self) {
        let writer = self.writer.get_mut().take();
        if let Some(Writer { changed, thread }) = writer {
            drop(changed);
            let _panicked = thread.join();
        }
    }
}

impl Memory {
    /// Loads the memory, or starts an empty one if it cannot be parsed.
    pub(super) fn open(store: Store) -> Result<Self, StoreError> {
        let remembered = store.setting(REMEMBERED)?.and_then(|text| serde_json::from_str(&text).ok());
        Ok(Self { store, remembered: Arc::new(Mutex::new(remembered.unwrap_or_default())), writer: Mutex::default() })
    }

    /// A copy of the current state.
    pub(super) fn now(&self) -> Remembered {
        self.lock().clone()
    }

    /// Changes the memory. The thread saves it if it differs.
    pub(super) fn change(&self, change: impl FnOnce(&mut Remembered)) {
        let mut remembered = self.lock();
        let before = remembered.clone();
        change(&mut remembered);
        if *remembered == before {
            return;
        }
        drop(remembered);
        let mut writer = self.writer.lock();
        if writer.is_none() {
            match Writer::start(self.store.clone(), self.remembered.clone()) {
                Ok(started) => *writer = Some(started),
                Err(error) => tracing::warn!(target: "neblo", %error, "cannot remember the network"),
            }
        }
        // A full channel means that the writer has not read the memory yet. It will save this change too.
        let _told = writer.as_ref().map(|writer| writer.changed.try_send(()));
    }

    /// Remembers an address of a member of `network`. When the list is full, a relayed peer is dropped first, because
    /// its relay may have changed. Otherwise the oldest peer goes.
    pub(super) fn add_peer(&self, network: &str, address: Multiaddr) {
        self.change(|remembered| {
            let known = remembered.known.entry(network.to_owned()).or_default();
            // Moving a known address to the end is not worth writing the file.
            if known.contains(&address) {
                return;
            }
            let peer = peer_of(&address);
            // The addresses of a peer stay together, at the end.
            let (mut its, others): (Vec<_>, Vec<_>) = known.drain(..).partition(|known| peer_of(known) == peer);
            its.push(address);
            its.drain(..its.len().saturating_sub(MAX_ADDRESSES));
            *known = others;
            while count_peers(known) >= MAX_KNOWN {
                let Some(goes) = known.iter().find(|address| is_circuit(address)).or(known.first()).map(peer_of) else {
                    break;
                };
                known.retain(|address| peer_of(address) != goes);
            }
            known.extend(its);
        });
    }

    fn lock(&self) -> MutexGuard<'_, Remembered> {
        self.remembered.lock()
    }
}

/// The peer at the end of an address.
fn peer_of(address: &Multiaddr) -> Option<PeerId> {
    match address.iter().last() {
        Some(Protocol::P2p(peer)) => Some(peer),
        _ => None,
    }
}

fn count_peers(known: &[Multiaddr]) -> usize {
    known.iter().map(peer_of).collect::<BTreeSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thirty_two_peers_are_known_with_their_latest_addresses_and_relayed_ones_go_first() {
        let dir = tempfile::tempdir().unwrap();
        let memory = Memory::open(Store::open(dir.path()).unwrap()).unwrap();
        let peers: Vec<_> = (0..MAX_KNOWN + 8).map(|_| PeerId::random()).collect();
        let address = |peer: usize, port: usize| {
            let relay = if peer.is_multiple_of(8) { format!("/p2p/{}/p2p-circuit", peers[1]) } else { String::new() };
            format!("/ip4/127.0.0.1/tcp/{port}{relay}/p2p/{}", peers[peer]).parse::<Multiaddr>().unwrap()
        };
        for peer in 0..peers.len() {
            (1..=MAX_ADDRESSES + 2).for_each(|port| memory.add_peer("n", address(peer, port)));
        }
        let known = &memory.now().known["n"];
        assert_eq!((count_peers(known), known.len()), (MAX_KNOWN, MAX_KNOWN * MAX_ADDRESSES));
        let missing = (0..peers.len()).filter(|peer| !known.contains(&address(*peer, MAX_ADDRESSES + 2)));
        assert_eq!(missing.collect::<Vec<_>>(), [0, 1, 2, 3, 8, 16, 24, 32]);
        assert_eq!(known.last(), Some(&address(peers.len() - 1, MAX_ADDRESSES + 2)));
        assert!(!known.contains(&address(peers.len() - 1, 1)));
    }
}
