//! Settings of the libp2p binding.

use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::budget::MemoryBudget;
use crate::swarm::clock::Clock;

/// Settings of the libp2p binding. Pass them to [`Behaviour::with_swarm_config`](super::Behaviour::with_swarm_config).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SwarmConfig {
    pub(crate) relay_rate: Option<u64>,
    pub(crate) clock: Clock,
    pub(crate) budget: Option<MemoryBudget>,
    pub(crate) closes_connections: bool,
    pub(crate) closes_surplus: bool,
    pub(crate) max_peers: Option<usize>,
    pub(crate) uses_limited_circuits: bool,
    pub(crate) is_host: bool,
    seed: Option<u64>,
}

impl SwarmConfig {
    /// Returns settings with a limit on the bytes a second that this node relays for others, over all streams and both directions.
    ///
    /// The least is 1 KiB/s. Default: no limit.
    pub fn with_relay_rate(mut self, bytes_per_second: Option<u64>) -> Self {
        self.relay_rate = bytes_per_second;
        self
    }

    /// Returns settings with this source of time, timers and the calendar. Default: the system's clock.
    pub fn with_clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Returns settings in which the buffers of [anonymous connections](crate::net) count in this budget. Default: 512 MiB of their own.
    pub fn with_memory_budget(mut self, budget: MemoryBudget) -> Self {
        self.budget = Some(budget);
        self
    }

    /// Returns settings in which NEBLO closes the connections to a peer that it gives up, or that breaks the protocol. Default: no.
    ///
    /// Set it only if the swarm's other behaviours do not mind. Dead connections then free their places at once.
    pub fn with_closing_connections(mut self, closes: bool) -> Self {
        self.closes_connections = closes;
        self
    }

    /// Returns settings in which NEBLO closes the connections that it has dialled and has no room or use for, **even if another behaviour
    /// uses them.** Default: no, it leaves them to the swarm's idle time-out.
    ///
    /// gossipsub keeps every connection open. So set it beside gossipsub under a tight limit, if your other protocols repeat what they lose.
    /// A connection stays if a behaviour at either end has tried to dial the same peer.
    pub fn with_closing_surplus(mut self, closes: bool) -> Self {
        self.closes_surplus = closes;
        self
    }

    /// Returns settings in which NEBLO keeps connections to at most this many peers alive. Default: as many as the swarm has room for.
    ///
    /// Set it in a swarm with a limit, so that your own connections have room from the start. NEBLO goes beyond it only for
    /// [essential](crate::swarm::Need::Essential) peers. A peer that dials it beyond that stays until the swarm's idle time-out.
    pub fn with_max_peers(mut self, max_peers: Option<usize>) -> Self {
        self.max_peers = max_peers;
        self
    }

    /// Returns settings in which NEBLO uses every circuit like a direct connection, whatever limits its relay has. Default: no.
    ///
    /// Set it only for relays of your own. NEBLO soon uses up one with libp2p's default limits, which then refuses your circuits too.
    pub fn with_limited_circuits(mut self, uses: bool) -> Self {
        self.uses_limited_circuits = uses;
        self
    }

    /// Returns the settings for the swarm of `neblo-host`, which manages connections, relays and reachability itself.
    pub(crate) fn for_host(mut self) -> Self {
        self.is_host = true;
        self.with_closing_connections(true)
    }

    /// Returns settings in which the node's random choices follow from `seed`. Give each start of a node another one.
    ///
    /// **Only for tests.** Anybody who guesses the seed knows the node's relays and the keys of its paths.
    pub fn with_insecure_seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    pub(crate) fn create_rng(&self) -> StdRng {
        self.seed.map_or_else(rand::make_rng, StdRng::seed_from_u64)
    }
}
