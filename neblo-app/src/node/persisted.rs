//! Ports, peers and relays that a node remembers across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use data_encoding::HEXLOWER;
use libp2p::Multiaddr;
use neblo_behaviour::OverlayAddr;
use neblo_host::SavedState;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    problem::Problem,
    storage::{
        protections::Protections,
        store::{Store, StoreError},
    },
};

/// Database setting that stores [`Remembered`].
const REMEMBERED: &str = "network";
/// Database setting that stores [`Disclosed`] for each network.
const DISCLOSED: &str = "disclosed";

/// Ports, peers and relays that a node remembers across restarts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Remembered {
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
    /// Hosts of IPFS that have answered, the latest last. They lead into the DHT if its bootstrap peers are gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ipfs_hosts: Vec<Multiaddr>,
    /// The members of a small network that are here now.
    #[serde(skip)]
    pub present: BTreeSet<String>,
}

impl Remembered {
    /// Returns the host's part, for one network.
    pub(super) fn read_host(&self, network: &str) -> SavedState {
        let read_relay = |(group, peer): &(String, String)| {
            Some((OverlayAddr(u128::from_str_radix(group, 16).ok()?), peer.parse().ok()?))
        };
        let mut saved = SavedState::default();
        saved.ports = self.ports.iter().filter_map(|(address, port)| Some((address.parse().ok()?, *port))).collect();
        saved.known = self.known.get(network).cloned().unwrap_or_default();
        saved.first_relays = self.relays.get(network).into_iter().flatten().filter_map(read_relay).collect();
        saved.has_founded = self.founded.contains(network);
        saved.public_addresses = self.outside.get(network).cloned().unwrap_or_default();
        saved.circle = HEXLOWER.decode(self.circle.as_bytes()).unwrap_or_default();
        saved.ipfs_hosts.clone_from(&self.ipfs_hosts);
        saved
    }

    /// Replaces the host's part, for one network.
    fn write_host(&mut self, network: &str, saved: &SavedState) {
        /// An entry shows that the node has been in a network, so an empty list creates none.
        fn replace<T>(all: &mut BTreeMap<String, Vec<T>>, network: &str, list: Vec<T>) {
            if !list.is_empty() || all.contains_key(network) {
                all.insert(network.to_owned(), list);
            }
        }
        let relays = saved.first_relays.iter().map(|(group, peer)| (group.to_string(), peer.to_string()));
        self.ports = saved.ports.iter().map(|(address, port)| (address.to_string(), *port)).collect();
        replace(&mut self.known, network, saved.known.clone());
        replace(&mut self.relays, network, relays.collect());
        self.founded.extend(saved.has_founded.then(|| network.to_owned()));
        replace(&mut self.outside, network, saved.public_addresses.clone());
        self.circle = HEXLOWER.encode(&saved.circle).into();
        self.ipfs_hosts.clone_from(&saved.ipfs_hosts);
    }
}

/// The disclosures of a node in one network. [`SavedState`] explains the fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Disclosed {
    given_out: Vec<IpAddr>,
    has_told_address: bool,
    needs_vpn: bool,
}

/// All that is saved. Each field is one setting in the database.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    pub(super) remembered: Remembered,
    disclosed: BTreeMap<String, Disclosed>,
}

impl State {
    /// Returns the host's state for one network.
    pub(super) fn read_host(&self, network: &str) -> SavedState {
        let mut saved = self.remembered.read_host(network);
        let disclosed = self.disclosed.get(network).cloned().unwrap_or_default();
        saved.given_out = disclosed.given_out;
        saved.has_told_address = disclosed.has_told_address;
        saved.needs_vpn = disclosed.needs_vpn;
        saved
    }

    /// Replaces the host's state for one network.
    pub(super) fn write_host(&mut self, network: &str, saved: &SavedState) {
        self.remembered.write_host(network, saved);
        let given_out = saved.given_out.clone();
        let disclosed = Disclosed { given_out, has_told_address: saved.has_told_address, needs_vpn: saved.needs_vpn };
        self.disclosed.insert(network.to_owned(), disclosed);
        self.disclosed.retain(|_, disclosed| *disclosed != Disclosed::default());
    }
}

/// The state and the thread that saves it.
#[derive(Debug)]
pub(super) struct PersistedState {
    store: Store,
    state: Arc<Mutex<State>>,
    /// The state that the database has. Its lock keeps an older state from being written last.
    written: Arc<Mutex<State>>,
    writer: Mutex<Option<Writer>>,
}

/// Saves the state on its own thread, because the task that owns the swarm must not wait for the disk.
#[derive(Debug)]
struct Writer {
    changed: SyncSender<()>,
    thread: JoinHandle<()>,
}

impl Writer {
    fn start(store: Store, state: Arc<Mutex<State>>, written: Arc<Mutex<State>>) -> std::io::Result<Self> {
        // One pending signal is enough: the next write saves all changes.
        let (changed, changes) = sync_channel(1);
        let thread = std::thread::Builder::new().name("neblo-memory".to_owned());
        Ok(Self { changed, thread: thread.spawn(move || write_changes(&store, &state, &written, &changes))? })
    }
}

/// Saves changes until the data directory closes. Nobody waits for these saves, so a failure is logged.
fn write_changes(store: &Store, state: &Mutex<State>, written: &Mutex<State>, changes: &Receiver<()>) {
    while changes.recv().is_ok() {
        if let Err(error) = save(store, state, written) {
            tracing::warn!(target: "neblo", %error, "cannot remember the network");
        }
    }
}

/// Saves the state as it is now, unless the database has it.
fn save(store: &Store, state: &Mutex<State>, written: &Mutex<State>) -> Result<(), StoreError> {
    let mut written = written.lock();
    let now = state.lock().clone();
    if now != *written {
        protect(store, &now);
        let remembered = serde_json::to_string(&now.remembered).map_err(|_| store.row_error("setting"))?;
        let disclosed = serde_json::to_string(&now.disclosed).map_err(|_| store.row_error("setting"))?;
        store.set_settings(&[(REMEMBERED, &remembered), (DISCLOSED, &disclosed)])?;
        *written = now;
    }
    Ok(())
}

/// Repeats outside the database where the node needs a VPN. After a failure, the next save or start tries again.
fn protect(store: &Store, state: &State) {
    let networks = state.disclosed.iter().filter(|(_, disclosed)| disclosed.needs_vpn);
    let networks: Vec<_> = networks.map(|(network, _)| network.clone()).collect();
    if !networks.is_empty()
        && store.is_in_place()
        && let Err(problem) = Protections::change(store.folder(), |saved| saved.needs_vpn.extend(networks))
    {
        tracing::warn!(target: "neblo", %problem, "only the database knows that this node needs a VPN");
    }
}

fn load(store: &Store) -> Result<State, StoreError> {
    let remembered =
        store.read_json_setting(REMEMBERED, "its first relays, and who is removed until a member tells it")?;
    let disclosed = store.read_json_setting(DISCLOSED, "the addresses in its codes")?;
    Ok(State { remembered: remembered.unwrap_or_default(), disclosed: disclosed.unwrap_or_default() })
}

impl Drop for PersistedState {
    /// Waits until the last change is saved.
    fn drop(&mut self) {
        let writer = self.writer.get_mut().take();
        if let Some(Writer { changed, thread }) = writer {
            drop(changed);
            let _panicked = thread.join();
        }
    }
}

impl PersistedState {
    /// Loads the state, or starts an empty one if it cannot be parsed.
    pub(super) fn open(store: Store) -> Result<Self, Problem> {
        let mut state = load(&store).map_err(|error| Problem::failed(error.to_string()))?;
        let written = Arc::new(Mutex::new(state.clone()));
        for network in Protections::read(store.folder())?.needs_vpn {
            state.disclosed.entry(network).or_default().needs_vpn = true;
        }
        protect(&store, &state);
        Ok(Self { store, state: Arc::new(Mutex::new(state)), written, writer: Mutex::default() })
    }

    /// A copy of the current state.
    pub(super) fn now(&self) -> State {
        self.state.lock().clone()
    }

    pub(super) fn has_warned(&self, network: &str) -> bool {
        self.state.lock().remembered.warned.contains(network)
    }

    /// Changes the state. The thread saves it if it differs.
    pub(super) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        let before = state.clone();
        change(&mut state);
        if *state == before {
            return;
        }
        drop(state);
        let mut writer = self.writer.lock();
        if writer.is_none() {
            match Writer::start(self.store.clone(), self.state.clone(), self.written.clone()) {
                Ok(started) => *writer = Some(started),
                Err(error) => tracing::warn!(target: "neblo", %error, "cannot remember the network"),
            }
        }
        // A full channel means that the writer has not read the state yet. It will save this change too.
        let _told = writer.as_ref().map(|writer| writer.changed.try_send(()));
    }

    /// Saves the state at once. Blocks on the disk.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        save(&self.store, &self.state, &self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_need_for_a_vpn_outlasts_a_lost_database() {
        for is_from_earlier_release in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path()).unwrap();
            if is_from_earlier_release {
                store.set_setting(DISCLOSED, r#"{"club":{"needs_vpn":true}}"#).unwrap();
            }
            let persisted = PersistedState::open(store).unwrap();
            let mut saved = SavedState::default();
            saved.needs_vpn = true;
            persisted.change(|state| state.write_host("club", &saved));
            drop(persisted);
            std::fs::remove_file(dir.path().join(crate::storage::store::FILE_NAME)).unwrap();
            let state = PersistedState::open(Store::open(dir.path()).unwrap()).unwrap().now();
            assert!(state.read_host("club").needs_vpn && !state.read_host("other").needs_vpn);
        }
    }

    #[test]
    fn the_state_of_the_host_survives_and_stays_in_its_network() {
        let address: Multiaddr = "/ip4/203.0.113.7/tcp/1".parse().unwrap();
        let mut saved = SavedState::default();
        saved.ports.insert(address.clone(), 7);
        saved.first_relays.push((OverlayAddr(7), libp2p::PeerId::random()));
        (saved.has_founded, saved.circle) = (true, vec![7]);
        [saved.known, saved.public_addresses, saved.ipfs_hosts] = [(); 3].map(|()| vec![address.clone()]);
        (saved.has_told_address, saved.needs_vpn) = (true, true);
        saved.given_out.push([203, 0, 113, 7].into());
        let mut state = State::default();
        state.write_host("other", &SavedState::default());
        assert_eq!(state, State::default());
        state.write_host("n", &saved);
        assert_eq!(state.read_host("n"), saved);
        let other = state.read_host("other");
        assert!(other.known.is_empty() && other.given_out.is_empty());
    }
}
