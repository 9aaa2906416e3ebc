//! A virtual computer, on which a test starts a swarm or a host.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::BoxFuture;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::Boxed;
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::NetworkBehaviour;
use libp2p::{Multiaddr, PeerId, Swarm, Transport};
use neblo_behaviour::swarm::SwarmConfig;
use neblo_behaviour::{Behaviour, Clock, Config};
use neblo_host::{Builder, Host};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::storage::MemoryStorage;
use crate::wire::{Endpoint, VirtualTransport};

/// Replaces the swarm's idle timeout, which counts real time. No test runs that long.
const OUT_OF_REACH: Duration = Duration::from_secs(24 * 3600);

/// A virtual computer with an identity, an address, a clock and a storage. They outlast restarts.
///
/// Each [`Node`](crate::Node) and [`Member`](crate::Member) has one, and offers its methods. To start a swarm or host in your own way,
/// take an empty one from [`Testnet::add_machine`](crate::Testnet::add_machine).
#[derive(Debug)]
pub struct Machine {
    endpoint: Endpoint,
    identity: Keypair,
    clock: Clock,
    config: Config,
    binding: SwarmConfig,
    storage: MemoryStorage,
    /// Gives each start a seed of its own.
    rng: RefCell<StdRng>,
}

impl Machine {
    pub(crate) fn new(endpoint: Endpoint, config: Config, binding: SwarmConfig, mut rng: StdRng) -> Self {
        let identity = Keypair::ed25519_from_bytes(rng.random::<[u8; 32]>()).expect("any 32 bytes are a key");
        let (clock, storage) = (Clock::new(endpoint.clock.clone()), MemoryStorage::new(identity.clone()));
        Self { endpoint, identity, clock, config, binding, storage, rng: rng.into() }
    }

    pub(crate) fn number(&self) -> u16 {
        self.endpoint.machine
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Changes the protocol's options for its later starts. A member of a circle needs its own, because they depend on its key.
    pub fn configure(&mut self, change: impl FnOnce(Config) -> Config) {
        self.config = change(self.config.clone());
    }

    /// Returns its key. The seed decides it.
    pub fn identity(&self) -> &Keypair {
        &self.identity
    }

    /// Returns the peer id of its key.
    pub fn peer_id(&self) -> PeerId {
        self.identity.public().to_peer_id()
    }

    /// Returns the address at which others dial it, with `/p2p/<peer id>`. It looks like one on loopback, but no socket is behind it.
    pub fn address(&self) -> Multiaddr {
        self.endpoint.address().with(Protocol::P2p(self.peer_id()))
    }

    /// Returns its virtual clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Lets its wall clock be this many seconds ahead of the true time, or behind if the number is negative.
    pub fn set_clock_offset(&self, seconds: i64) {
        self.endpoint.clock.set_offset(seconds);
    }

    /// Starves it from now on for this time, like a busy computer: its timers come late, and it reads nothing. Its connections stay open.
    ///
    /// A call of its handle still wakes its node, and so does a real timer of libp2p.
    pub fn stall(&self, time: Duration) {
        self.endpoint.clock.stall(time);
    }

    /// Creates NEBLO's behaviour for one start, with this machine's key, clock and seed.
    pub fn create_behaviour(&self) -> Behaviour {
        let binding = self.binding.clone().with_clock(self.clock.clone()).with_insecure_seed(self.draw_seed());
        Behaviour::with_swarm_config(&self.identity, self.config.clone(), binding)
    }

    /// Creates a swarm that listens on this machine. Poll it yourself.
    pub fn create_swarm<B: NetworkBehaviour>(&self, behaviour: B) -> Swarm<B> {
        let mut swarm =
            Swarm::new(self.create_transport(self.peer_id()), behaviour, self.peer_id(), self.swarm_config());
        swarm.listen_on(self.endpoint.address()).expect("a new transport takes its machine's address");
        swarm
    }

    /// Begins to configure a host for one start. It keeps its state in this machine's memory, so a later host resumes it.
    pub fn host_builder(&self) -> Builder {
        self.attach(
            Host::builder(self.storage.clone()).expect("memory does not fail").with_protocol(self.config.clone()),
        )
    }

    /// Lets a host with a storage of your own run on this machine. It keeps its own key.
    pub fn attach(&self, builder: Builder) -> Builder {
        let transport = self.create_transport(builder.identity().public().to_peer_id());
        builder
            .with_transport(transport, self.swarm_config())
            .with_listen([self.endpoint.address()])
            .with_clock(self.clock.clone())
            .with_insecure_seed(self.draw_seed())
    }

    /// Creates a transport for a swarm with this peer id. It listens only on this machine's [`address`](Self::address).
    pub fn create_transport(&self, peer: PeerId) -> Boxed<(PeerId, StreamMuxerBox)> {
        VirtualTransport::new(self.endpoint.clone(), peer).boxed()
    }

    /// Returns settings for a swarm that keep libp2p's real timers out of the way.
    pub fn swarm_config(&self) -> libp2p::swarm::Config {
        libp2p::swarm::Config::with_executor(spawn_connection)
            .with_idle_connection_timeout(OUT_OF_REACH)
            .with_substream_upgrade_protocol_override(Version::V1Lazy)
    }

    /// Returns a new seed for the random choices of your own program on this machine. The seed of the run decides it.
    pub fn draw_seed(&self) -> u64 {
        self.rng.borrow_mut().random()
    }
}

/// Spawns the task of a connection, once the real timers of zero length have expired.
///
/// The handlers of identify and ping begin with such a timer. Hours of virtual time could pass until another thread fires it.
fn spawn_connection(task: BoxFuture<'static, ()>) {
    futures::executor::block_on(Clock::system().sleep(Duration::ZERO));
    tokio::spawn(task);
}
