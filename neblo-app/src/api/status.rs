//! Answers of `neblo status`, `neblo paths` and `neblo peers`.

use serde::{Deserialize, Serialize};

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
    pub services: super::Services,
    /// Counters since the start: frames, bytes by kind, drops, dials, violations.
    #[serde(default)]
    pub counters: std::collections::BTreeMap<String, u64>,
    /// Seconds by which most peers' clocks are ahead of this computer's; negative if they are behind.
    #[serde(default)]
    pub clock_ahead: i64,
    /// The computers of a small network. `None` in a larger one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub computers: Option<super::Computers>,
    /// The circle, if the network is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circle: Option<super::Circle>,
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

impl Status {
    /// Counts those among whom a user hides, the user included: people in a circle, or else the computers of a small network.
    pub(crate) fn count_people(&self) -> Option<usize> {
        let computers = self.computers.as_ref().map(|computers| computers.here);
        self.circle.as_ref().map(|circle| circle.people_here).or(computers)
    }
}

/// `neblo status` as commands and the page get it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CommandStatus {
    #[serde(flatten)]
    pub(crate) status: Status,
    #[serde(flatten)]
    pub(crate) notes: ReachNotes,
}

/// The answers of those who help others to reach a node, in words for its user.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReachNotes {
    /// The answer of the home router.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) router: Option<String>,
    /// A lack of places at relays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) places: Option<String>,
    /// The state of meeting through IPFS, if that is on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ipfs: Option<String>,
    /// Whether the router or IPFS may soon give this node a better address.
    #[serde(default, rename = "awaits_address")]
    pub(crate) is_pending: bool,
}

/// Reachability of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// How others reach it.
    pub state: Reached,
    /// Relays that forward traffic to this node.
    pub relays: usize,
    /// Their peer ids.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relay_ids: Vec<String>,
    /// Whether the router uses a new port for each connection. Few peers can then reach this node without a relay.
    pub changes_ports: bool,
    /// Peers connected directly.
    pub direct: usize,
    /// Peers connected only through a relay.
    pub relayed: usize,
    /// Whether anybody from another network has reached this node directly since its start.
    #[serde(default)]
    pub is_tested: bool,
    /// Advice for the user on how to become reachable directly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_do: Option<String>,
}

/// The way in which others reach a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Reached {
    /// Not known yet.
    #[default]
    Checking,
    /// At a public address of this host.
    Public,
    /// At a port that the router forwards.
    Forwarded,
    /// Through relays.
    Relayed,
    /// Only from this machine or the home network: no peer outside is connected.
    Local,
    /// Not at all: no relay has room.
    Unreachable,
}

/// A place on the ring.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ring {
    /// The overlay address, 32 hex digits.
    pub address: String,
    /// The range owned.
    pub range: Range,
    /// Length of the successor list.
    pub successors: usize,
    /// Fingers known.
    pub fingers: usize,
}

/// Overlay addresses after `after` up to and including `to`, clockwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The last address before the range, 32 hex digits.
    pub after: String,
    /// The last address in it, 32 hex digits.
    pub to: String,
}

/// A subgroup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subgroup {
    /// Its id, 32 hex digits.
    pub id: String,
    /// This node's role in it.
    pub role: Role,
    /// Peer id of the leader.
    pub leader: Option<String>,
    /// Members, the leader included.
    pub members: usize,
    /// Position among the candidates for the next leader, from 1; null for the leader.
    pub candidate: Option<usize>,
}

/// A node's role in its subgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Indexes what the members publish, and searches for them.
    Leader,
    /// Publishes, searches and relays.
    Member,
}

/// Purposes of paths (`publishing`, `searching`, `downloading`) by state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathState {
    /// Ready to be used.
    pub ready: Vec<String>,
    /// Being built.
    pub building: Vec<String>,
    /// Built on demand or at a random time.
    #[serde(default)]
    pub later: Vec<String>,
}

/// `neblo paths`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paths {
    /// The node's own paths.
    pub own: PathState,
    /// Peers among which this node hides.
    pub anonymity_set: usize,
    /// Links of other peers' paths that this node relays.
    pub relayed_paths: usize,
    /// Streams relayed for others now.
    pub relayed_streams: usize,
    /// Bytes relayed for others since the start.
    pub relayed_bytes: u64,
    /// Paths lost and rebuilt since the start.
    pub lost: u64,
}

/// A line of `neblo peers`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The peer.
    pub peer_id: String,
    /// The address of its oldest connection.
    pub address: String,
    /// Which side dialled.
    pub direction: Direction,
    /// `tcp` or `quic`.
    pub transport: String,
    /// Connections to it.
    pub connections: u32,
    /// Seconds since the first of them.
    pub seconds: u64,
}

/// Which side dialled a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// The other side.
    Inbound,
    /// This side.
    Outbound,
}
