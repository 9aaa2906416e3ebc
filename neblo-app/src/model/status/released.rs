//! The status as programs know it. They can name all its fields, so it gets no further one.

use serde::{Deserialize, Serialize};

use super::{CommandStatus, PathState, Reachability, Ring, Subgroup};

/// `neblo status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// Version of the program that runs the node.
    pub version: String,
    /// The node's libp2p identity.
    pub peer_id: String,
    /// Addresses others can join through, each with `/p2p/<peer id>`.
    pub listen_addrs: Vec<String>,
    /// Name of the network.
    pub network: String,
    /// Whether the node can publish and search: its ring has four nodes or more. Missing paths are built on demand.
    pub ready: bool,
    /// Place on the ring, once subscribed.
    pub ring: Option<Ring>,
    /// The subgroup, once joined.
    pub subgroup: Option<Subgroup>,
    /// Publications that this node offers.
    pub publications: usize,
    /// Those that a leader has acknowledged.
    pub publications_held: usize,
    /// The node's own paths.
    pub paths: PathState,
    /// Peers among which this node hides.
    pub anonymity_set: usize,
    /// Chance in percent that others know which paths are this node's, if a tenth of those peers work together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub odds_of_exposure: Option<u8>,
    /// Peers connected now.
    pub connections: usize,
    /// The node's reachability.
    #[serde(default)]
    pub reachability: Reachability,
    /// Streams relayed for others now.
    pub relayed_streams: usize,
    /// Bytes relayed for others since the start.
    pub relayed_bytes: u64,
    /// Rows in the directory, as a leader.
    pub directory_rows: usize,
    /// Leaders known, as a leader.
    pub leaders: usize,
    /// Counts of `neblo expose` and `neblo connect`.
    #[serde(default)]
    pub services: crate::model::Services,
    /// Counters since the start: frames, bytes by kind, drops, dials, violations.
    #[serde(default)]
    pub counters: std::collections::BTreeMap<String, u64>,
    /// Seconds by which most peers' clocks are ahead of this computer's; negative if they are behind.
    #[serde(default)]
    pub clock_ahead: i64,
    /// The computers of a small network. `None` in a larger one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub computers: Option<crate::model::Computers>,
    /// The circle, if the network is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circle: Option<crate::model::Circle>,
    /// Whether the user agrees to share among fewer than four computers. `None` if nobody has asked yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allows_weak: Option<bool>,
    /// The reason why the node is cut off, or the latest failure of a bootstrap address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// The user's next step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
}

impl CommandStatus {
    pub(crate) fn into_released(self) -> Status {
        Status {
            version: self.version,
            peer_id: self.peer_id,
            listen_addrs: self.listen_addrs,
            network: self.network,
            ready: self.ready,
            ring: self.ring,
            subgroup: self.subgroup,
            publications: self.publications,
            publications_held: self.publications_held,
            paths: self.paths,
            anonymity_set: self.anonymity_set,
            odds_of_exposure: self.odds_of_exposure,
            connections: self.connections,
            reachability: self.reachability,
            relayed_streams: self.relayed_streams,
            relayed_bytes: self.relayed_bytes,
            directory_rows: self.directory_rows,
            leaders: self.leaders,
            services: self.services,
            counters: self.counters,
            clock_ahead: self.clock_ahead,
            computers: self.computers,
            circle: self.circle,
            allows_weak: self.allows_weak,
            trouble: self.trouble,
            next_step: self.next_step,
        }
    }
}
