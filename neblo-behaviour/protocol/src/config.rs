//! Settings of a node, each default with its reason.

use std::time::Duration;

use super::circle::{CIRCLE_HASH, Circle};
use super::cost::{MAX_JOIN_COST, USUAL_JOIN_COST};
use super::interface::BatchSchedule;
use super::policy::PathPolicy;

/// Members at which a subgroup is full by default, as in the paths paper.
pub(crate) const USUAL_SUBGROUP_SIZE: usize = 75;
/// Idle time before probing a link that carries streams. Their bytes count as signs of life.
pub(super) const PROBE_BUSY_AFTER: Duration = Duration::from_millis(750);

/// Settings of a node. Begin with `default`, and call the `with_` methods. Each keeps its value within the range that works.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    pub(crate) network: String,
    pub(crate) circle: Option<Circle>,
    pub(crate) subgroup_size: usize,
    pub(crate) join_cost: u8,
    pub(crate) subgroups: bool,
    pub(crate) return_way: ReturnWay,
    pub(crate) carry_rate: u64,
    pub(crate) delta: f64,
    pub(crate) stabilise_every: Duration,
    pub(crate) probe_after: Duration,
    pub(crate) path_policy: PathPolicy,
    pub(crate) resources: Resources,
    pub(crate) max_streams: usize,
    pub(crate) max_streams_per_neighbour: usize,
    pub(crate) batch_schedule: BatchSchedule,
}

/// How responses return to the requester, whom no forwarder knows (NEBLO paper §3.2, §6.1, design D7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReturnWay {
    /// Each forwarder keeps a track for as long as the requester waits.
    #[default]
    Tracks,
    /// Each forwarder adds a sealed layer with the previous hop to the request, and keeps nothing.
    ///
    /// This adds 3 KiB to each request and response, and reaches 22 hops. If a forwarder dies, the requester may only see a
    /// time-out. One ring can contain peers of both kinds.
    Onions,
}

/// Resources that a member claims (paths paper §2).
///
/// Under the paper's policy ([`PathPolicy::paper`]), they help it to become leader. Otherwise, only the bandwidth counts: paths avoid
/// slow relays, and relaying takes a part of it at most. A node that claims none measures its line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    pub(crate) cpu: Option<u32>,
    pub(crate) bandwidth: Option<u32>,
}

impl Resources {
    /// Sets the number of processors.
    #[must_use]
    pub fn with_cpu(self, cpu: Option<u32>) -> Self {
        Self { cpu, ..self }
    }

    /// Sets the bandwidth in KiB a second.
    #[must_use]
    pub fn with_bandwidth(self, bandwidth: Option<u32>) -> Self {
        Self { bandwidth, ..self }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            network: "neblo".into(),
            circle: None,
            subgroup_size: USUAL_SUBGROUP_SIZE,
            join_cost: USUAL_JOIN_COST,
            subgroups: true,
            return_way: ReturnWay::Tracks,
            carry_rate: 4 << 20,
            delta: 0.5,
            stabilise_every: Duration::from_secs(2),
            probe_after: Duration::from_secs(6),
            path_policy: PathPolicy::hardened(),
            resources: Resources::default(),
            max_streams: 2_048,
            max_streams_per_neighbour: 448,
            batch_schedule: BatchSchedule::default(),
        }
    }
}

impl Config {
    /// Sets the network's name. Nodes of different networks never talk, because protocol names and derived addresses contain its hash.
    #[must_use]
    pub fn with_network(mut self, network: impl Into<String>) -> Self {
        self.network = network.into();
        self
    }

    /// Sets this node's place in a closed network. Default: none, so anybody who knows the name can join (design D28).
    ///
    /// Only invited nodes get in then. The network's name should contain a secret, so that strangers learn nothing about it.
    #[must_use]
    pub fn with_circle(mut self, circle: impl Into<Option<Circle>>) -> Self {
        self.circle = circle.into();
        self
    }

    /// Sets the number of members at which a subgroup is full. Default 75, tuned by hand (design D9).
    ///
    /// The range is 2 to 150.
    #[must_use]
    pub fn with_subgroup_size(mut self, size: usize) -> Self {
        self.subgroup_size = size.clamp(2, crate::circle::MAX_SUBGROUP_SIZE);
        self
    }

    /// Sets the proof of work that each identity needs every week to join subgroups, in leading zero bits of a hash.
    ///
    /// It takes 2^`join_cost` hashes. All members of a network must require the same. The default of 20 takes about a million.
    /// Nobody has to wait, but a thousand places cost a thousand times that each week ([`cost`](super::cost)).
    ///
    /// The range is 0 to 30, and 0 means none.
    #[must_use]
    pub fn with_join_cost(mut self, bits: u8) -> Self {
        self.join_cost = bits.min(MAX_JOIN_COST);
        self
    }

    /// Sets whether the node joins subgroups, and so has anonymous paths. Default true.
    ///
    /// Without them, it only sends messages on the ring. It neither publishes, searches nor relays streams.
    #[must_use]
    pub fn with_subgroups(mut self, subgroups: bool) -> Self {
        self.subgroups = subgroups;
        self
    }

    /// Sets how responses return to the requester. Default: tracks (design D7).
    #[must_use]
    pub fn with_return_way(mut self, way: ReturnWay) -> Self {
        self.return_way = way;
        self
    }

    /// Sets the bytes a second that this node forwards for one neighbour. A burst of one second's worth is allowed.
    ///
    /// Each message and request counts with 512 bytes more than its size. Once a request has a response, only those 512 bytes count.
    /// Beyond the limit, the node drops messages and answers
    /// requests with `Overloaded`. Default 4 MiB, tuned by hand. This is half of the queue to one neighbour, so no other neighbour
    /// fills it alone.
    ///
    /// The least is 1 KiB.
    #[must_use]
    pub fn with_carry_rate(mut self, bytes_per_second: u64) -> Self {
        self.carry_rate = bytes_per_second.max(1024);
        self
    }

    /// Sets the width of a finger's range, relative to its distance. Default 0.5, tuned by hand (design D6).
    ///
    /// The range is 0 to 1.
    #[must_use]
    pub fn with_delta(mut self, delta: f64) -> Self {
        self.delta = if delta.is_nan() { 0.0 } else { delta.clamp(0.0, 1.0) };
        self
    }

    /// Sets how often a member asks its successor for its state. Default 2 s, tuned by hand. The interval is fixed, as in Bamboo (design
    /// D2).
    ///
    /// The least is 100 ms.
    #[must_use]
    pub fn with_stabilise_every(mut self, every: Duration) -> Self {
        self.stabilise_every = every.max(Duration::from_millis(100));
        self
    }

    /// Sets the idle time before the node probes a link. Default 6 s, tuned by hand (design D14). It probes links with streams sooner.
    ///
    /// The least is 0.75 s. A silent death is noticed that much later.
    #[must_use]
    pub fn with_probe_after(mut self, after: Duration) -> Self {
        self.probe_after = after.max(PROBE_BUSY_AFTER);
        self
    }

    /// Sets how the node builds and maintains anonymous paths. Default [`PathPolicy::hardened`].
    #[must_use]
    pub fn with_path_policy(mut self, policy: PathPolicy) -> Self {
        self.path_policy = policy;
        self
    }

    /// Sets the resources that this node claims. Default: none.
    #[must_use]
    pub fn with_resources(mut self, resources: Resources) -> Self {
        self.resources = resources;
        self
    }

    /// Sets the most streams that this node relays at once. Default 2,048 (design D22).
    #[must_use]
    pub fn with_max_streams(mut self, streams: usize) -> Self {
        self.max_streams = streams;
        self
    }

    /// Sets the most streams that it relays at once for one neighbour. Default 448 (design D22).
    ///
    /// Keep it below the multiplexer's limit. libp2p's Yamux ends a connection that has more than 512 streams.
    ///
    /// In a small network, a stream can cross one link five times. So 200 callers need 1,000. The transports of `neblo-host` and of the
    /// test kit have room for that, so both raise the default to 1,088.
    #[must_use]
    pub fn with_max_streams_per_neighbour(mut self, streams: usize) -> Self {
        self.max_streams_per_neighbour = streams;
        self
    }

    /// Sets when posts for later appear. A node hands them only to holders with the same schedule. Default: every third day, at 04:00 UTC.
    ///
    /// All members of a circle must use the same.
    #[must_use]
    pub fn with_batch_schedule(mut self, schedule: BatchSchedule) -> Self {
        self.batch_schedule = schedule;
        self
    }

    /// Returns whether the network has topics. They need a circle, subgroups and the usual path policy.
    pub fn has_topics(&self) -> bool {
        self.circle.is_some() && self.subgroups && !self.path_policy.is_paper()
    }

    /// Returns the part of protocol names that identifies the network: the first 16 hex digits of a BLAKE3 hash.
    ///
    /// The hash covers the network's name. It also covers the path mechanism and the join cost if they are not the defaults. So
    /// nodes that would reject each other's statements never connect.
    pub fn network_hash(&self) -> String {
        if self.circle.is_some() {
            return CIRCLE_HASH.to_owned();
        }
        let context =
            if self.path_policy.is_paper() { "neblo 1 network, paths by the paper" } else { "neblo 1 network" };
        let cost = (self.join_cost != USUAL_JOIN_COST).then_some([0, self.join_cost]);
        let name = [self.network.as_bytes(), cost.as_ref().map_or(&[], |cost| &cost[..])].concat();
        let hash = blake3::derive_key(context, &name);
        hash.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
    }
}

/// # Read the settings
impl Config {
    /// Returns the value of [`with_network`](Self::with_network).
    pub fn network(&self) -> &str {
        &self.network
    }

    /// Returns the value of [`with_circle`](Self::with_circle).
    pub fn circle(&self) -> Option<&Circle> {
        self.circle.as_ref()
    }

    /// Returns the value of [`with_subgroup_size`](Self::with_subgroup_size).
    pub fn subgroup_size(&self) -> usize {
        self.subgroup_size
    }

    /// Returns the value of [`with_join_cost`](Self::with_join_cost).
    pub fn join_cost(&self) -> u8 {
        self.join_cost
    }

    /// Returns the value of [`with_subgroups`](Self::with_subgroups).
    pub fn subgroups(&self) -> bool {
        self.subgroups
    }

    /// Returns the value of [`with_stabilise_every`](Self::with_stabilise_every).
    pub fn stabilise_every(&self) -> Duration {
        self.stabilise_every
    }

    /// Returns the value of [`with_probe_after`](Self::with_probe_after).
    pub fn probe_after(&self) -> Duration {
        self.probe_after
    }

    /// Returns the value of [`with_path_policy`](Self::with_path_policy).
    pub fn path_policy(&self) -> PathPolicy {
        self.path_policy
    }

    /// Returns the value of [`with_max_streams`](Self::with_max_streams).
    pub fn max_streams(&self) -> usize {
        self.max_streams
    }

    /// Returns the value of [`with_max_streams_per_neighbour`](Self::with_max_streams_per_neighbour).
    pub fn max_streams_per_neighbour(&self) -> usize {
        self.max_streams_per_neighbour
    }

    /// Returns the value of [`with_batch_schedule`](Self::with_batch_schedule).
    pub fn batch_schedule(&self) -> BatchSchedule {
        self.batch_schedule
    }
}
