//! Answers of `neblo status`, `neblo paths` and `neblo peers`.

use serde::{Deserialize, Serialize};

/// `neblo status`.
///
/// A command may ask a node that has not restarted since an upgrade, so each new key needs a default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "CommandStatus"))]
#[non_exhaustive]
pub struct Status {
    /// Version of the program that runs the node.
    pub version: String,
    /// The node's libp2p identity.
    pub peer_id: String,
    /// Addresses others can join through, each with `/p2p/<peer id>`.
    pub listen_addrs: Vec<String>,
    /// Name of the network.
    pub network: String,
    /// Whether the network has no secret, so that anybody can join.
    #[serde(default)]
    pub(crate) is_open: bool,
    /// Whether the node can publish and search: enough people are online, and it has caught up with its leader.
    pub ready: bool,
    /// The files and services that wait on purpose, each with cause and end, in words.
    #[serde(default)]
    pub(crate) waits: Vec<String>,
    /// The publications whose files the node cannot find or read, although nothing proves that they are deleted, in words.
    #[serde(default)]
    pub(crate) doubts: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unknown_copies: Option<super::UnknownCopies>,
    /// Place on the ring, once subscribed.
    pub ring: Option<Ring>,
    /// The subgroup, once joined.
    pub subgroup: Option<Subgroup>,
    /// Publications that this node offers.
    pub publications: usize,
    /// Those that a leader has acknowledged.
    pub publications_held: usize,
    /// Whether this node keeps copies for others.
    #[serde(default)]
    pub(crate) is_keeper: bool,
    /// Its copies, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keeping: Option<super::KeeperSummary>,
    /// Other computers that do, and those of them that are here now.
    #[serde(default)]
    pub(crate) keepers: usize,
    #[serde(default)]
    pub(crate) keepers_here: usize,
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
    /// The limit on relaying now. Missing without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) relay_limit: Option<RelayLimit>,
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
    /// The peers that the node refuses until they upgrade, because their release is too old for this network.
    #[serde(default)]
    pub(crate) outdated_peers: Vec<String>,
    /// The computers of a small network. `None` in a larger one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub computers: Option<super::Computers>,
    /// The circle, if the network is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circle: Option<super::Circle>,
    /// Whether the user agrees to share among fewer than four computers. `None` if nobody has asked yet about all who are online.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allows_weak: Option<bool>,
    /// Present while the node waits for more people, or for its user's trust in those who are here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) missing_consent: Option<MissingConsent>,
    /// Number of other computers that the user's consent names. It holds only while no other one is online.
    #[serde(default)]
    pub(crate) trusted_computers: usize,
    /// Number of publications, downloads, ports and posts for which a command's consent to weak anonymity still holds.
    #[serde(default)]
    pub(crate) saved_consents: usize,
    /// The publications that the user has taken back, and that a keeper may still show.
    #[serde(default)]
    pub(crate) unconfirmed: Vec<super::Unconfirmed>,
    /// The reason why the node is cut off, or the latest failure of a bootstrap address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// The user's next step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
    /// The people who can tell what the user shares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) privacy: Option<Privacy>,
    /// The other people who lead or keep now.
    #[serde(default)]
    pub(crate) observers: Vec<Observer>,
    /// The time of the next batch, in seconds since 1970. Missing unless the node has a publication for later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next_batch: Option<u64>,
    /// Publications that the node holds back, because it cannot read their saved choices.
    #[serde(default)]
    pub(crate) unreadable_publications: usize,
    /// The step of `next_step`, typed.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "super::hints::read_known_step")]
    pub(crate) next: Option<crate::problem::NextStep>,
    /// The answer of the home router, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) router: Option<String>,
    /// The interface of the VPN that carries the node's traffic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vpn: Option<String>,
    /// All addresses of the node, the best first.
    #[serde(default)]
    pub(crate) address_uses: Vec<AddressUse>,
    /// Why the node can decode no photo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) decoder_fault: Option<String>,
    /// Why the node cannot use the files of its data directory, with the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk_trouble: Option<String>,
    /// The mistake in the settings, if the node could not start with them again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) settings_trouble: Option<String>,
    /// The limits on speed, and the folder for the page's downloads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) preferences: Option<super::Preferences>,
    /// The advice of `reachability`, typed.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "super::hints::read_known_step")]
    pub(crate) reach_step: Option<crate::problem::NextStep>,
    /// A lack of places at relays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) places: Option<String>,
    /// The state of meeting through IPFS, if that is on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ipfs: Option<String>,
    /// Whether the router or IPFS may soon give this node a better address.
    #[serde(default, rename = "awaits_address")]
    pub(crate) is_pending: bool,
    /// Bytes in the buffers that others can fill.
    #[serde(default)]
    pub(crate) memory_used: usize,
    /// Connections and tunnels that were cut off since the start, because those buffers were full.
    #[serde(default)]
    pub(crate) memory_cuts: u64,
}

/// Fewer than four people are here, and the user has not agreed to that. Only what has begun earlier goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct MissingConsent {
    /// The people who are here, the user included.
    pub(crate) people: usize,
    /// The user's downloads that still get data.
    pub(crate) downloads: usize,
    /// Streams over which others still fetch from this node.
    pub(crate) uploads: usize,
    /// Open tunnels to services, and to those of this node. Each still takes new connections.
    pub(crate) tunnels: usize,
}

/// The limit on the bytes that a node relays for others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RelayLimit {
    /// In bytes a second.
    pub(crate) rate: u64,
    pub(crate) reason: RelayLimitReason,
    /// The speed of the node's uplink, in bytes a second.
    pub(crate) line_speed: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RelayLimitReason {
    /// The user has set `limits.relayed_rate`.
    Setting,
    /// The node has measured its line.
    Measured,
    /// The line has carried more than was measured.
    Grown,
    /// Other traffic fills the line.
    Busy,
}

/// An address of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AddressUse {
    /// Missing if it could give the home away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
    /// Why the node tells it or withholds it, in words.
    pub(crate) reason: String,
}

impl Status {
    /// Counts those among whom a user hides, the user included: people in a circle, or else the computers of a small network.
    pub(crate) fn count_people(&self) -> Option<usize> {
        let computers = self.computers.as_ref().map(|computers| computers.here);
        self.circle.as_ref().map(|circle| circle.people_here).or(computers)
    }
}

/// The people who can tell what a user shares. `anonymity_set` has the number of people among whom the first relay was drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Privacy {
    /// Fewer than four people are here, so all can tell.
    TooFew,
    /// Only one person can be the first relay.
    OneRelay,
    /// The first relay can, and so can the member who carries the link to it.
    RelayedLink,
    /// The first relay can. It was drawn among few, and will be drawn again.
    DrawnEarly,
    /// The first relay can.
    #[serde(other)]
    FirstRelay,
}

/// A person who sees what members ask for, or all keepers who do not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Observer {
    pub(crate) role: ObserverRole,
    /// Fewest people among whom the user hides from it, the user included.
    pub(crate) suspects: usize,
    /// Why it can tell what the user does. Absent if it cannot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) knows_you: Option<Unmasked>,
}

/// The role of an observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum ObserverRole {
    /// It sees which files are published and wanted.
    Leader,
    /// It reads all that it keeps, and sees which copies are fetched.
    Keeper,
    /// One person does both, on one computer or on two.
    LeaderAndKeeper,
}

/// The reason why an observer can tell what the user does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Unmasked {
    /// Fewer than four people are here.
    TooFew,
    /// It is the user's first relay too.
    FirstRelay,
    /// It can carry the link to the user's first relay.
    RelayedLink,
}

/// Reachability of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Range {
    /// The last address before the range, 32 hex digits.
    pub after: String,
    /// The last address in it, 32 hex digits.
    pub to: String,
}

/// A subgroup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Indexes what the members publish, and searches for them.
    Leader,
    /// Publishes, searches and relays.
    Member,
}

/// Purposes of paths (`publishing`, `searching`, `downloading`) by state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// The other side.
    Inbound,
    /// This side.
    Outbound,
}
