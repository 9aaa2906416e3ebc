//! A running host.
//!
//! | a host | in |
//! |---|---|
//! | opens its listeners | `listen`, `bound_listeners` |
//! | polls its swarm, and keeps a snapshot of it | `task`, `events`, `state` |
//! | lets its tasks rest | `activity` |
//! | joins its network | `join` |
//! | saves the posts of its circle | `posts` |
//! | waits for its storage | `blocking` |
//! | stays in reach of its circle | `circle_watch`, `reconnect` |
//! | closes its codes | `code_watch` |
//! | frees its storage and ports | `stop` |

mod activity;
mod blocking;
mod bound_listeners;
mod circle_watch;
mod code_watch;
mod events;
mod join;
mod listen;
mod posts;
mod reconnect;
pub(crate) mod start;
mod state;
mod stop;
mod task;
#[cfg(test)]
pub(crate) mod tests;

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use libp2p::{Multiaddr, PeerId, identity::Keypair, multiaddr::Protocol};
use neblo_behaviour::Failure;
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::internal::address::ip;
use neblo_behaviour::internal::address_policy::{Facts, is_public_endpoint};
use neblo_behaviour::{Clock, Handle};
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;

pub use self::activity::ActivityWatch;
use self::blocking::Blocking;
use self::bound_listeners::BoundListener;
pub use self::join::Joined;
use self::listen::{is_any_v6, listen};
pub use self::state::Peer;
use self::state::{Shared, SwarmState};
use self::stop::{HeldStorage, close_sockets_after, watch_stop};
use self::task::{Request, maintain_reach, record_reach, run_swarm};
use crate::address::{find_dialable_peer, find_peer};
use crate::budget::PeerAccounts;
use crate::membership::Membership;
use crate::reach::AddressManager;
use crate::reachability::Reachability;
use crate::swarm::AnySwarm;
use crate::{
    budget::MemoryBudget,
    builder::Builder,
    error::{DialFailure, Error},
    saved_state::SavedState,
    storage::Storage,
};

/// Time after the last report of a duplicate peer id until the node counts as alone again. Peers report one again whenever they connect,
/// and for two minutes after it has ended.
const TWIN_LASTS: Duration = Duration::from_secs(180);
/// Time limit for leaving the ring.
const LEAVE_WITHIN: Duration = Duration::from_secs(5);
/// Time for closing all connections. Only one message to each peer has to leave.
const DISCONNECT_WITHIN: Duration = Duration::from_millis(500);
/// Time for the router to close the forwarded ports.
const PORTS_CLOSED_WITHIN: Duration = Duration::from_secs(2);

/// A node with its swarm, which runs on a task of its own. Cheap to clone.
///
/// Dropping the last clone stops it like a crash. [`shutdown`](Self::shutdown) delivers its last bytes and says goodbye first.
#[derive(Clone, Debug)]
pub struct Host(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    peer_id: PeerId,
    handle: Handle,
    identity: Keypair,
    membership: Mutex<Membership>,
    uses_mdns: bool,
    uses_network: bool,
    budget: MemoryBudget,
    rng: Mutex<StdRng>,
    blocking: Blocking,
    shared: Arc<Shared>,
    requests: mpsc::Sender<Request>,
    task: AbortHandle,
    /// Ends the search for further members.
    leaving: CancellationToken,
    /// Cancelled once storage and ports are free.
    stopped: CancellationToken,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.leaving.cancel();
        self.task.abort();
    }
}

impl Host {
    /// Loads a node from its storage, and begins to configure it.
    ///
    /// # Errors
    ///
    /// The storage fails.
    pub fn builder(storage: impl Storage) -> Result<Builder, Error> {
        Builder::new(Arc::new(storage))
    }

    /// Listens on the configured addresses, and starts the task that owns the swarm.
    pub(crate) async fn start(
        builder: Builder,
        membership: Membership,
        mut swarm: Box<dyn AnySwarm>,
    ) -> Result<Self, Error> {
        let mut reach = AddressManager::new(&builder, &membership);
        let uses_network = builder.uses_network();
        let Builder { identity, protocol, storage, saved, uses_mdns, budget, clock, rng, .. } = builder;
        let friends = membership.bootstrap.iter().chain(&saved.known).filter_map(find_dialable_peer);
        let state = SwarmState {
            networks: friends.map(|peer| (peer, None)).collect(),
            meets: builder.ipfs.is_some(),
            ..SwarmState::default()
        };
        swarm.behaviour_mut().neblo.prefer_relays(saved.first_relays.clone());
        let (guard, stopped) = watch_stop();
        let storage = HeldStorage::new(storage, &guard);
        let shared = Arc::new(Shared::new(state, saved, Arc::downgrade(&storage), builder.monitor, clock));
        let mut bound_listeners = Vec::new();
        for (before, address) in builder.listen.iter().enumerate() {
            let listening = if builder.interface.is_some() {
                let mut listener = BoundListener::new(address.clone());
                let listening = listener.maintain(&mut *swarm, &shared, &shared.monitor.snapshot());
                bound_listeners.push(listener);
                listening
            } else {
                listen(&mut *swarm, &shared, &mut reach, address, builder.uses_sockets).await
            };
            // A host without IPv6 still works over IPv4.
            if !is_any_v6(address) || before == 0 {
                listening?;
            }
        }
        // The program may ask for addresses before the task has run.
        while !bound_listeners.is_empty()
            && let Some(event) = poll_fn(|cx| swarm.poll_event(cx)).now_or_never()
        {
            reach.on_swarm_event(&mut *swarm, &event);
            events::record_event(&shared, event);
        }
        maintain_reach(&mut *swarm, &shared, &mut reach);
        record_reach(&shared, &mut reach);
        let (peer_id, handle) = (*swarm.local_peer_id(), swarm.behaviour().neblo.handle());
        let blocking = if builder.seed.is_some() { Blocking::InPlace } else { Blocking::OnThread };
        if protocol.has_topics() {
            posts::attach_storage(&handle, &storage, blocking).await;
        }
        let (requests, received) = mpsc::channel(4);
        let running = run_swarm(
            swarm,
            shared.clone(),
            reach,
            bound_listeners,
            PeerAccounts::new(budget.clone()),
            received,
            builder.uses_sockets,
        );
        let swarm_task = tokio::spawn(async move {
            let _storage = storage;
            running.await;
        });
        let (task, leaving) = (swarm_task.abort_handle(), CancellationToken::new());
        let sockets = builder.uses_sockets.then_some(builder.udp_sockets);
        tokio::spawn(close_sockets_after(swarm_task, sockets, shared.clock.clone(), guard));
        Ok(Self(Arc::new(Inner {
            peer_id,
            handle,
            identity,
            membership: membership.into(),
            uses_mdns,
            uses_network,
            budget,
            rng: rng.into(),
            blocking,
            shared,
            requests,
            task,
            leaving,
            stopped,
        })))
    }

    /// Returns the node's identity.
    pub fn peer_id(&self) -> PeerId {
        self.0.peer_id
    }

    /// Returns the host's clock. Code that takes its time from here also runs on the virtual clock of a test.
    pub fn clock(&self) -> &Clock {
        &self.0.shared.clock
    }

    /// Returns a pace for a task that looks at this host again and again. It lets an idle node sleep.
    pub fn watch_activity(&self) -> ActivityWatch {
        self.0.shared.watch_activity()
    }

    /// Returns random bytes that are good for a secret.
    pub(crate) fn random_bytes<const N: usize>(&self) -> [u8; N] {
        self.0.rng.lock().random()
    }

    pub(crate) fn identity(&self) -> &Keypair {
        &self.0.identity
    }

    /// Returns the node's membership of its network.
    pub fn membership(&self) -> Membership {
        self.0.membership.lock().clone()
    }

    /// Changes the membership, if the storage saves it. It blocks.
    pub(crate) fn change_membership<T>(
        &self,
        change: impl FnOnce(&mut Membership) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut saved = self.0.membership.lock();
        let mut membership = saved.clone();
        let result = change(&mut membership)?;
        self.0.shared.save_membership(&membership)?;
        *saved = membership;
        Ok(result)
    }

    /// Runs a call that blocks on the storage.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.0.blocking.run(call).await.map_err(|_| Error::Stopped)?
    }

    pub(crate) fn address_facts(&self) -> Arc<Facts> {
        self.0.shared.lock().address_facts.clone()
    }

    pub(crate) fn copy_saved(&self) -> SavedState {
        self.0.shared.copy_saved()
    }

    pub(crate) fn change_saved(&self, change: impl FnOnce(&mut SavedState)) {
        self.0.shared.save(change);
    }

    /// Remembers that the user gives out this node's addresses among these. The node may tell them from now on. Blocks on the disk.
    pub(crate) fn record_given_out(&self, addresses: &[Multiaddr]) -> Result<(), Error> {
        let own = addresses.iter().filter(|address| find_peer(address) == Some(self.peer_id()));
        let hosts = own.filter(|address| is_public_endpoint(address)).filter_map(ip);
        self.change_saved(|saved| saved.add_given_out(hosts));
        // With a full queue, the task wakes anyway.
        let _is_full = self.0.requests.try_send(Request::Review);
        self.0.shared.flush()
    }

    /// Returns whether this node meets its friends through IPFS.
    pub(crate) fn meets(&self) -> bool {
        self.0.shared.lock().meets
    }

    /// Returns the protocol's handle. It publishes, searches and opens streams.
    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }

    /// Returns the addresses to join through, with `/p2p/<peer id>`. Public ones come first, and loopback last.
    pub fn addresses(&self) -> Vec<Multiaddr> {
        let addresses = self.0.shared.lock().list_addresses();
        addresses.into_iter().map(|address| address.with(Protocol::P2p(self.0.peer_id))).collect()
    }

    /// Returns the addresses at which others dial this node directly, without its peer id.
    pub fn public_addresses(&self) -> Vec<Multiaddr> {
        self.0.shared.lock().public_addresses.clone()
    }

    /// Returns this node's addresses at public relays, without its peer id.
    pub fn public_circuits(&self) -> Vec<Multiaddr> {
        self.0.shared.lock().public_relays.iter().map(|relay| relay.clone().with(Protocol::P2pCircuit)).collect()
    }

    /// Returns the dialable addresses of connected members that are circuit relays.
    pub fn relays(&self) -> Vec<Multiaddr> {
        self.0.shared.lock().relays.clone()
    }

    /// Returns the connected peers, without the hosts of IPFS.
    pub fn peers(&self) -> Vec<Peer> {
        self.0.shared.lock().list_peers().cloned().collect()
    }

    /// Returns how others reach this node.
    pub fn reachability(&self) -> Reachability {
        self.0.shared.lock().reachability.clone()
    }

    /// Returns the budget for memory that others can fill. A program can charge buffers of its own to it.
    pub fn memory_budget(&self) -> &MemoryBudget {
        &self.0.budget
    }

    /// Returns the number of paths lost since the start.
    pub fn paths_lost(&self) -> u64 {
        self.0.shared.lock().paths_lost
    }

    /// Returns a token that is cancelled as soon as a new stream may be faster than one that opens now.
    pub fn watch_faster_paths(&self) -> CancellationToken {
        self.0.shared.lock().faster_paths.clone()
    }

    /// Returns whether a peer has answered within this time.
    pub fn was_connected(&self, within: Duration) -> bool {
        let state = self.0.shared.lock();
        state.list_peers().next().is_some() || state.connected_at.is_some_and(|at| self.clock().elapsed(at) < within)
    }

    /// Returns whether another node runs with this identity.
    #[doc(alias("duplicate peer id"))]
    pub fn has_twin(&self) -> bool {
        self.0.shared.lock().twin_reported.is_some_and(|reported| self.clock().elapsed(reported) < TWIN_LASTS)
    }

    /// Returns what has failed in the last dial of `peer`, unless it has connected since.
    pub fn dial_failures(&self, peer: &PeerId) -> Vec<DialFailure> {
        self.0.shared.lock().dial_failures.get(peer).cloned().unwrap_or_default()
    }

    /// Returns the hash of another network, if a peer that this node joins through has one, and no peer has the `own` hash.
    pub fn find_other_network(&self, own: &str) -> Option<String> {
        let state = self.0.shared.lock();
        let connected = state.peers.values().map(|peer| &peer.network);
        let is_right = connected.chain(state.networks.values()).flatten().any(|hash| hash == own);
        state.networks.values().flatten().next().filter(|_| !is_right).cloned()
    }

    /// Ends a program: closes all [connections](neblo_behaviour::net), waits while their bytes move, and then [leaves](Self::leave).
    ///
    /// `Ok` means that all bytes that the program has written have arrived, that the rows of its withdrawn publications are gone, and that
    /// other nodes have the data of its range handlers and stores. Streams that are still open break.
    ///
    /// # Errors
    ///
    /// Bytes or data may be lost, or a row may stay, as for [`Handle::shutdown`]. The host has stopped all the same.
    pub async fn shutdown(&self) -> io::Result<()> {
        let finished = self.handle().finish_work().await;
        let migrates_data = self.handle().migrates_data();
        // A handover lasts as long as data flows. The node ends one that stalls.
        let left = self.leave_ring(if migrates_data { Duration::MAX } else { LEAVE_WITHIN }).await;
        self.close().await;
        finished.and(if migrates_data { left.map_err(io::Error::from) } else { Ok(()) })
    }

    /// Leaves the network and stops, within six seconds and the storage's last write. Its folder and ports are free then.
    ///
    /// Connections get 2 s for their last bytes, and data on the ring gets 5 s. **The rest is lost.** So prefer [`shutdown`](Self::shutdown).
    pub async fn leave(&self) {
        self.unsubscribe().await;
        self.close().await;
    }

    /// Leaves ring and subgroup, and closes the ports that the router forwards. It is the first half of [`leave`](Self::leave).
    pub async fn unsubscribe(&self) {
        let _logged = self.leave_ring(LEAVE_WITHIN).await;
    }

    async fn leave_ring(&self, within: Duration) -> Result<(), Failure> {
        self.0.leaving.cancel();
        // Some routers would keep the ports for ever.
        let closing = self.clock().timeout(PORTS_CLOSED_WITHIN, self.request(Request::ClosePorts));
        let (left, _late) = tokio::join!(self.clock().timeout(within, self.handle().leave()), closing);
        let left = left.unwrap_or(Err(Failure::TimedOut));
        left.inspect_err(|failure| tracing::debug!(target: "neblo", %failure, "could not leave in order"))
    }

    /// Closes all connections and stops. Without that, peers would wait for seconds over QUIC.
    pub async fn close(&self) {
        let _late = self.clock().timeout(DISCONNECT_WITHIN, self.request(Request::Disconnect)).await;
        self.kill();
        self.wait_until_stopped().await;
    }

    /// Stops at once, like a crash: all sockets close and no peer is told.
    pub fn kill(&self) {
        self.0.leaving.cancel();
        self.0.task.abort();
    }

    /// Waits until the host has stopped, because it was told to or because a behaviour has panicked. Its folder and ports are free then.
    pub async fn wait_until_stopped(&self) {
        self.0.stopped.cancelled().await;
    }

    /// Sends a request to the swarm's task, and waits until that has done it or has stopped.
    async fn request(&self, make: impl FnOnce(oneshot::Sender<()>) -> Request) {
        let (reply, done) = oneshot::channel();
        if self.0.requests.send(make(reply)).await.is_ok() {
            let _dropped = done.await;
        }
    }
}
