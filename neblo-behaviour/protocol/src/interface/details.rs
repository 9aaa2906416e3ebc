//! Further facts about a node, beside its [`Status`](super::Status).

/// A snapshot of a node, with the facts that [`Status`](super::Status) lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Details {
    /// People among whom this node would draw its first relay now. [`Status::carriers`](super::Status::carriers) is lower if it has
    /// drawn among fewer.
    pub possible_first_relays: usize,
    /// Whether it reaches its first relay only through a circuit. The member that carries it sees times and sizes too.
    pub is_first_link_relayed: bool,
    /// Fellow members that it reaches only through a circuit.
    pub relayed_members: usize,
    /// The ids of all members of its subgroups, with its own.
    pub members: Vec<Vec<u8>>,
    /// Those that belong to this node's user. In an open network, each node counts as a user of its own.
    pub own_nodes: Vec<Vec<u8>>,
    /// Those that belong to the user of the leader at the end of this node's paths.
    pub leader_nodes: Vec<Vec<u8>>,
    /// Those that belong to the user of its first relay.
    pub first_relay_nodes: Vec<Vec<u8>>,
    /// Those that hold posts for the batches of this node's schedule.
    pub holders: Vec<Vec<u8>>,
    /// Batches in a row at whose time this holder was off. It has lost nothing, but its posts appear late.
    pub missed_batches: u64,
    /// Members at which its subgroup is full, if this node leads it.
    pub member_limit: usize,
    /// How long a path still waits because it has broken too often. The wait keeps a relay from forcing many new paths.
    pub path_wait: Option<std::time::Duration>,
    /// How long the leader of a former subgroup may still list what this node has withdrawn. The path there ends only at a full minute,
    /// which hides whose it was.
    pub withdrawal_wait: Option<std::time::Duration>,
    /// The speed of its uplink in bytes a second, once it is known.
    pub line_speed: Option<u64>,
    /// Whether relaying has shown that speed, because the line has become faster than it was measured.
    pub has_line_grown: bool,
    /// Whether it relays less now, because other traffic fills its line.
    pub is_line_busy: bool,
    /// The lowest speed that a possible relay of its paths states, in bytes a second.
    pub slowest_relay_speed: Option<u64>,
    /// Whether it is a client: it has joined, but owns no range and asks through a member.
    pub is_client: bool,
    /// Fellow members that it does not use as relays now, because of an [`Obstacle`](super::Obstacle).
    pub obstructed_members: usize,
    /// [`TooFewRelays`](super::Failure::TooFewRelays), if those leave too few to hide among.
    #[doc(hidden)]
    pub relay_shortage: Option<super::Failure>,
    /// The overlay addresses of its successors, the nearest first. A store looks for its other nodes there.
    #[doc(hidden)]
    pub successor_addresses: Vec<crate::address::OverlayAddr>,
    /// People in its subgroup, if the network is a circle.
    #[doc(hidden)]
    pub people: Option<usize>,
    /// The computers of those people. A member that was just removed is still listed, but belongs to nobody.
    #[doc(hidden)]
    pub computers: Option<usize>,
    /// The other members, whom a consent may name.
    #[doc(hidden)]
    pub company: std::sync::Arc<super::Company>,
    /// Whether the application accepts weak anonymity for all its commands, among those who are online now.
    #[doc(hidden)]
    pub allows_weak: bool,
    /// Its posts and withdrawals for a batch that have a handle's consent to weak anonymity. It may repeat them among fewer than four.
    pub weak_posts: usize,
    /// The peers that must upgrade. This node has refused them within the last hour, because their release is too old.
    ///
    /// A circle needs 0.2.6 or a later one. An open network with anonymous paths needs a later one. So does a node that should carry
    /// hidden messages: it is listed once a call has failed for lack of it.
    ///
    /// It lists only peers that this node has asked for a link, and members of its circle. Any stranger could claim such a release.
    pub outdated_peers: Vec<libp2p_identity::PeerId>,
    /// Why its circle keeps it out, or why it cannot work in its swarm.
    #[doc(hidden)]
    pub exclusion: Option<super::Failure>,
    /// Whether it still loads the catalogue or the posts, after it has met its leader.
    #[doc(hidden)]
    pub is_behind: bool,
    /// Whether its settings keep it out of subgroups.
    #[doc(hidden)]
    pub is_ring_only: bool,
    /// Whether the program has made it leave, and has not joined again.
    #[doc(hidden)]
    pub has_left: bool,
}
