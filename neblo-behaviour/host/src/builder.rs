//! The settings of a host.

use std::sync::Arc;

use libp2p::core::{muxing::StreamMuxerBox, transport::Boxed};
use libp2p::identity::Keypair;
use libp2p::{Multiaddr, PeerId};
use neblo_behaviour::MemoryBudget;
use neblo_behaviour::internal::address::is_loopback;
use neblo_behaviour::internal::address_policy::Disclosure;
use neblo_behaviour::{Clock, Config, Failure};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::address::default_listen;
use crate::code::network::{Network, NetworkSecret, is_network_name, is_title};
use crate::membership::{Consent, Membership};
use crate::name_lookup::ResolvedNames;
use crate::network_monitor::NetworkMonitor;
use crate::udp_sockets::UdpSockets;
use crate::{
    code::{AddressMessage, JoinCode, RecoveryText},
    error::Error,
    saved_state::SavedState,
    storage::Storage,
};

/// Configures and starts a [`Host`](crate::Host).
#[derive(Debug)]
#[must_use]
pub struct Builder {
    pub(crate) identity: Keypair,
    pub(crate) protocol: Config,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) membership: Option<Membership>,
    consent: Consent,
    pub(crate) saved: SavedState,
    pub(crate) listen: Vec<Multiaddr>,
    pub(crate) announce: Vec<Multiaddr>,
    pub(crate) interface: Option<String>,
    pub(crate) hides_home: bool,
    pub(crate) may_run_without_vpn: bool,
    pub(crate) uses_mdns: bool,
    /// The hosts that lead into the DHT, if this node meets its friends there.
    pub(crate) ipfs: Option<Vec<Multiaddr>>,
    pub(crate) relays: bool,
    pub(crate) max_connections: u32,
    pub(crate) relay_rate: Option<u64>,
    pub(crate) budget: MemoryBudget,
    pub(crate) clock: Clock,
    /// Makes the random choices of the host.
    pub(crate) rng: StdRng,
    /// The seed of the protocol, in a test.
    pub(crate) seed: Option<u64>,
    /// Replaces the sockets. The lock only keeps the builder `Sync`.
    pub(crate) transport: Option<Mutex<OwnTransport>>,
    pub(crate) uses_sockets: bool,
    pub(crate) udp_sockets: UdpSockets,
    pub(crate) monitor: NetworkMonitor,
    pub(crate) resolved_names: ResolvedNames,
}

impl Builder {
    pub(crate) fn new(storage: Arc<dyn Storage>) -> Result<Self, Error> {
        Ok(Self {
            identity: storage.load_identity()?,
            protocol: Config::default(),
            membership: storage.load_membership()?,
            consent: Consent::default(),
            saved: storage.load(),
            storage,
            listen: default_listen(),
            announce: Vec::new(),
            interface: None,
            hides_home: false,
            may_run_without_vpn: false,
            uses_mdns: false,
            ipfs: None,
            relays: true,
            max_connections: 256,
            relay_rate: None,
            budget: MemoryBudget::default(),
            clock: Clock::system(),
            rng: rand::make_rng(),
            seed: None,
            transport: None,
            uses_sockets: true,
            udp_sockets: UdpSockets::default(),
            monitor: NetworkMonitor::default(),
            resolved_names: ResolvedNames::default(),
        })
    }

    /// Returns the node's key, for behaviours of your own.
    pub fn identity(&self) -> &Keypair {
        &self.identity
    }

    /// Returns whether the node has founded a network, or has taken a code. A start then resumes it.
    pub fn has_network(&self) -> bool {
        self.membership.is_some()
    }

    /// Founds a circle, and saves it. Only people with a code can find and join it.
    ///
    /// # Errors
    ///
    /// As for [`found_as`](Self::found_as).
    pub fn found(self, name: &str) -> Result<Self, Error> {
        self.found_as(Network::new(name), name)
    }

    /// Founds a circle with these settings and a new secret. Its `title` may have any letters.
    ///
    /// # Errors
    ///
    /// Name or title are invalid, the node is in a network already, or the storage fails.
    pub fn found_as(mut self, network: Network, title: &str) -> Result<Self, Error> {
        if !is_network_name(&network.name) || !is_title(title) {
            return Err(Error::InvalidName);
        }
        if self.membership.as_ref().is_some_and(|before| before.circle.is_some()) || !self.saved.known.is_empty() {
            return Err(Error::OtherNetwork);
        }
        let founded = Membership::found(
            &self.identity,
            Network { secret: Some(NetworkSecret(self.rng.random())), ..network },
            title,
        );
        self.save_membership(founded)
    }

    /// Takes a friend's code, and saves it. A member may take a code again, for its addresses.
    ///
    /// # Errors
    ///
    /// The code is forged, leads to another network than the node is in, needs consent, or the storage fails.
    pub fn accept(self, code: &JoinCode) -> Result<Self, Error> {
        let accepted = Membership::accept(self.membership.as_ref(), (&self.identity, &self.saved), code, self.consent)?;
        self.save_membership(accepted)
    }

    /// Makes this node the founder of the circle in a [recovery text](crate::Host::write_recovery_text), and saves that.
    ///
    /// The node keeps its own identity, so the old computer may come back. It looks for the circle at the addresses in the text. If
    /// nobody is there any more, it needs an [`AddressMessage`].
    ///
    /// # Errors
    ///
    /// The node is in another network, or the storage fails.
    pub fn recover(mut self, text: &RecoveryText) -> Result<Self, Error> {
        let recovered =
            Membership::recover(self.membership.as_ref(), (&self.identity, &self.saved), text, self.rng.random())?;
        self.save_membership(recovered)
    }

    /// Saves the addresses in a member's message, as [`Host::accept_addresses`](crate::Host::accept_addresses) does for a running node.
    ///
    /// # Errors
    ///
    /// As for that.
    pub fn accept_addresses(mut self, message: &AddressMessage) -> Result<Self, Error> {
        let mut membership = self.membership.clone().ok_or(Error::NoNetwork)?;
        let addresses = membership.check_message((&self.identity, &self.saved), message)?;
        membership.add_addresses(&mut self.saved, &addresses);
        self.storage.save(&self.saved);
        self.storage.flush()?;
        self.save_membership(membership)
    }

    /// Lets up to so many computers be online at once, and saves that. A new circle has room for 75, and the most is 150.
    ///
    /// Members learn it when they next meet this node, or each other.
    ///
    /// # Errors
    ///
    /// This node is not the founder of a circle, the number is below the present limit or above 150, or the storage fails.
    pub fn raise_circle_limit(self, computers: u8) -> Result<Self, Error> {
        let mut membership = self.membership.clone().ok_or(Error::NoNetwork)?;
        let circle = membership.circle.as_ref().ok_or(Error::NoCircle)?;
        if circle.find_founder_key(&self.identity).is_none() {
            return Err(Error::Protocol(Failure::Invalid("only the founder can raise the limit of a circle")));
        }
        if !(membership.network.subgroup_size..=150).contains(&computers) {
            return Err(Error::Protocol(Failure::Invalid("the limit of a circle can only rise, and to 150 at most")));
        }
        membership.network.subgroup_size = computers;
        self.save_membership(membership)
    }

    fn save_membership(mut self, membership: Membership) -> Result<Self, Error> {
        self.storage.save_membership(&membership)?;
        self.membership = Some(membership);
        Ok(self)
    }

    /// Sets whether [`accept`](Self::accept) takes a code that may merge two open networks of the same name. Default: no.
    pub fn with_accepting_merge(mut self, is_allowed: bool) -> Self {
        self.consent.merge = is_allowed;
        self
    }

    /// Sets whether [`accept`](Self::accept) takes a code with the paper's path policy, which hides less. Default: no.
    pub fn with_accepting_paper_policy(mut self, is_allowed: bool) -> Self {
        self.consent.paper_policy = is_allowed;
        self
    }

    /// Runs in a network that is no circle, in place of the saved one. Anybody who knows its name can join.
    ///
    /// Each `bootstrap` address ends in `/p2p/<peer id>`. Without any, the node creates the network.
    pub fn with_open_network(mut self, network: Network, bootstrap: impl IntoIterator<Item = Multiaddr>) -> Self {
        self.membership = Some(Membership::new(network, bootstrap.into_iter().collect()));
        self
    }

    /// Sets the options of the protocol. The network overrides those that all its nodes share.
    pub fn with_protocol(mut self, protocol: Config) -> Self {
        self.protocol = protocol;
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

    /// Ties the node to the network interface with this name, such as that of a VPN. Default: the system's routes choose.
    ///
    /// While the interface is down or missing, the node sends nothing, and [`Reachability::obstacle`](crate::reachability::Reachability)
    /// says so. The start fails with [mDNS](Self::with_mdns) or [your own transport](Self::with_transport), which would use other interfaces.
    pub fn with_interface(mut self, name: impl Into<String>) -> Self {
        self.interface = Some(name.into());
        self
    }

    /// Sets whether to hide the home. Default: no.
    ///
    /// The node then asks no router for a port, and names no address of its own but the [announced](Self::with_announce) ones. Members reach
    /// it through relays. Those whom it dials still see where its packets come from, so it needs a VPN too. The start fails with
    /// [mDNS](Self::with_mdns), which would show its addresses.
    pub fn with_hidden_home(mut self, is_hidden: bool) -> Self {
        self.hides_home = is_hidden;
        self
    }

    /// Sets whether a node that has joined through a VPN also runs without one. Default: no.
    ///
    /// Otherwise it sends nothing while it finds no VPN, and [`Reachability::obstacle`](crate::reachability::Reachability) says so.
    pub fn allow_running_without_vpn(mut self, is_allowed: bool) -> Self {
        self.may_run_without_vpn = is_allowed;
        self
    }

    /// Sets whether to find nodes on the home network. It shows this node's peer id to everybody there. Default: no.
    pub fn with_mdns(mut self, is_on: bool) -> Self {
        self.uses_mdns = is_on;
        self
    }

    /// Meets friends through the DHT and the relays of IPFS, and enters it through these hosts. They see this node's IP address.
    ///
    /// The network must have a secret, as each circle has. Otherwise, anybody who guesses its name can list the members.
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

    /// Sets the source of time, timers and the calendar. Default: the system's clock.
    pub fn with_clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Lets the random choices of host and protocol follow from `seed`. Give each start of a node another one. The host then
    /// calls its storage without another thread, so that the order of events repeats too.
    ///
    /// **Only for tests.** Anybody who guesses the seed knows the node's relays, its codes, and the secret of a circle that it founds.
    pub fn with_insecure_seed(mut self, seed: u64) -> Self {
        self.rng = StdRng::seed_from_u64(seed);
        self.seed = Some(self.rng.random());
        self
    }

    /// Runs over your transport in place of TCP and QUIC, in a swarm with these settings. The crate `neblo-testing` does so.
    ///
    /// The transport must authenticate peers, and end slow dials. The host asks no router for ports. Its memory limit does not cover the
    /// transport's buffers.
    pub fn with_transport(mut self, transport: Boxed<(PeerId, StreamMuxerBox)>, config: libp2p::swarm::Config) -> Self {
        self.transport = Some(OwnTransport { transport, config }.into());
        self.uses_sockets = false;
        self
    }

    /// Whether this node listens only on its own machine.
    pub(crate) fn is_local(&self) -> bool {
        self.listen.iter().all(is_loopback)
    }

    /// Whether this node depends on the machine's interfaces and routers.
    pub(crate) fn uses_network(&self) -> bool {
        self.uses_sockets && (!self.is_local() || self.interface.is_some())
    }

    /// Returns what others know of this node's addresses at its start. Over a program's own transport, the node tells all of them.
    pub(crate) fn describe_disclosure(&self) -> Option<Disclosure> {
        let mut disclosure = Disclosure::default();
        disclosure.hides_home = self.hides_home;
        (self.uses_network() || self.hides_home).then_some(disclosure)
    }

    /// Puts network and circle into the options of the protocol.
    pub(crate) fn apply_membership(&mut self) -> Result<Membership, Error> {
        let mut membership = self.membership.take().ok_or(Error::NoNetwork)?;
        if membership
            .circle
            .as_mut()
            .map_or(Ok(false), |circle| circle.renew_pass(&self.identity, self.rng.random()))?
        {
            self.storage.save_membership(&membership)?;
        }
        let circle = membership.circle.as_ref().map(|circle| circle.restore(&self.saved)).transpose()?;
        self.protocol = membership.network.apply_to(self.protocol.clone()).with_circle(circle);
        Ok(membership)
    }
}

/// A program's transport, with the settings of its swarm.
pub(crate) struct OwnTransport {
    pub(crate) transport: Boxed<(PeerId, StreamMuxerBox)>,
    pub(crate) config: libp2p::swarm::Config,
}

impl std::fmt::Debug for OwnTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OwnTransport").finish_non_exhaustive()
    }
}
