//! The settings of a host, and its start.

use std::sync::Arc;

use libp2p::identity::Keypair;
use libp2p::swarm::NetworkBehaviour;
use libp2p::{Multiaddr, Swarm};
use neblo_behaviour::Config;
use neblo_behaviour::swarm::address::is_loopback;

use crate::address::default_listen;
use crate::behaviour::{Parts, build_parts};
use crate::own_behaviour::{Both, OwnBehaviour};
use crate::{Error, Host, MemoryBudget, SavedState, Storage};

/// Configures and starts a [`Host`].
#[derive(Debug)]
#[must_use]
pub struct Builder {
    pub(crate) identity: Keypair,
    pub(crate) protocol: Config,
    pub(crate) storage: Option<Arc<dyn Storage>>,
    pub(crate) saved: SavedState,
    pub(crate) listen: Vec<Multiaddr>,
    pub(crate) announce: Vec<Multiaddr>,
    pub(crate) bootstrap: Vec<Multiaddr>,
    pub(crate) uses_mdns: bool,
    /// The hosts that lead into the DHT, if this node meets its friends there.
    pub(crate) ipfs: Option<Vec<Multiaddr>>,
    pub(crate) relays: bool,
    pub(crate) max_connections: u32,
    pub(crate) relay_rate: Option<u64>,
    pub(crate) budget: MemoryBudget,
}

impl Builder {
    pub(crate) fn new(identity: Keypair, protocol: Config) -> Self {
        Self {
            identity,
            protocol,
            storage: None,
            saved: SavedState::default(),
            listen: default_listen(),
            announce: Vec::new(),
            bootstrap: Vec::new(),
            uses_mdns: false,
            ipfs: None,
            relays: true,
            max_connections: 256,
            relay_rate: None,
            budget: MemoryBudget::new(512 << 20),
        }
    }

    /// Loads the state of the last run from `storage`, and saves changes there. By default, a host remembers nothing.
    pub fn with_storage(mut self, storage: impl Storage) -> Self {
        self.saved = storage.load();
        if let Some(circle) = self.protocol.circle.as_mut().filter(|_| !self.saved.circle.is_empty()) {
            circle.memory.clone_from(&self.saved.circle);
        }
        self.storage = Some(Arc::new(storage));
        self
    }

    /// Sets the addresses to listen on, in place of all interfaces. Port 0 takes a free port, and keeps it across restarts.
    pub fn with_listen(mut self, addresses: impl IntoIterator<Item = Multiaddr>) -> Self {
        self.listen = addresses.into_iter().collect();
        self
    }

    /// Sets addresses at which others reach this node from outside, such as a port that its user has forwarded.
    pub fn with_announce(mut self, addresses: impl IntoIterator<Item = Multiaddr>) -> Self {
        self.announce = addresses.into_iter().collect();
        self
    }

    /// Sets members to join through, each ending in `/p2p/<peer id>`. Without any, the node creates the network.
    ///
    /// Pass them at each start. The storage keeps only the other members.
    pub fn with_bootstrap(mut self, addresses: impl IntoIterator<Item = Multiaddr>) -> Self {
        self.bootstrap = addresses.into_iter().collect();
        self
    }

    /// Sets whether to find nodes on the home network. It shows this node's peer id to everybody there. Default: no.
    pub fn with_mdns(mut self, is_on: bool) -> Self {
        self.uses_mdns = is_on;
        self
    }

    /// Meets friends through the DHT and the relays of IPFS, and enters it through these hosts. They see this node's IP address.
    ///
    /// The network's name must contain a secret. Whoever can guess the name can list the members.
    pub fn with_ipfs(mut self, bootstrap: impl IntoIterator<Item = Multiaddr>) -> Self {
        self.ipfs = Some(bootstrap.into_iter().collect());
        self
    }

    /// Sets whether this node is a circuit relay for members behind routers, while others can dial it. Default: yes.
    pub fn with_relaying(mut self, is_on: bool) -> Self {
        self.relays = is_on;
        self
    }

    /// Limits the bytes a second that this node relays for others. Default: no limit.
    pub fn with_relay_rate(mut self, bytes_per_second: Option<u64>) -> Self {
        self.relay_rate = bytes_per_second;
        self
    }

    /// Limits the connections, counting both directions. Default: 256.
    pub fn with_max_connections(mut self, connections: u32) -> Self {
        self.max_connections = connections;
        self
    }

    /// Limits the bytes in all buffers that others can fill. Past it, the person who holds most is cut off. Default: 512 MiB.
    ///
    /// An idle connection counts about 200 KiB, and a busy stream some MiB.
    pub fn with_memory_limit(mut self, bytes: usize) -> Self {
        self.budget = MemoryBudget::new(bytes);
        self
    }

    /// Whether this node listens only on its own machine.
    pub(crate) fn is_local(&self) -> bool {
        self.listen.iter().all(is_loopback)
    }

    /// Starts the host. It listens, but has not [joined](Host::join) its network yet.
    ///
    /// # Errors
    ///
    /// The system refuses a transport or an address.
    pub async fn start(self) -> Result<Host, Error> {
        let Parts { transport, behaviour, config } = build_parts(&self)?;
        let swarm = Swarm::new(transport, behaviour, self.identity.public().to_peer_id(), config);
        Host::start(self, Box::new(swarm)).await
    }

    /// Starts the host with a behaviour of your own in its swarm. To add several, derive `NetworkBehaviour` for a struct of them.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_with<B: NetworkBehaviour + Send>(self, behaviour: B) -> Result<(Host, OwnBehaviour<B>), Error> {
        let (handle, own) = OwnBehaviour::new(behaviour);
        let Parts { transport, behaviour: host, config } = build_parts(&self)?;
        let swarm = Swarm::new(transport, Both { host, own }, self.identity.public().to_peer_id(), config);
        Ok((Host::start(self, Box::new(swarm)).await?, handle))
    }
}
