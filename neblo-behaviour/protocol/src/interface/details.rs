//! Facts about a node that [`Status`](super::Status) has no room for.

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
}
