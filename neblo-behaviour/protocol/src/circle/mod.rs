//! Circles: networks whose members were all invited (design D28).
//!
//! Identities cost nothing, so an attacker can run any number of nodes. But somebody has to invite him. Each node shows by signatures
//! who did, up to the founder. All nodes behind one of the founder's codes count as one person:
//!
//! ```text
//! founder ── code ── a friend                                     1 person
//!         ├─ code ── an attacker ── code ── 500 false nodes       1 person
//!         └─ code for 5 ── three classmates                       3 people
//! ```
//!
//! | a node | in |
//! |---|---|
//! | proves who invited it, and takes codes back | `chain` |
//! | closes a code, and keeps those who came through it | `closing` |
//! | lets more computers be online at once | `size_limit` |
//! | counts people instead of nodes | `people` |
//! | keeps the passes of others, the removals and the closings | `roster` |
//!
//! The part `subgroup` exchanges passes, removals and closings, and `path` draws relays by person.

mod chain;
mod closing;
mod people;
mod roster;
mod size_limit;
#[cfg(test)]
mod tests;

use crate::context::Peer;
use crate::seal::Keys;
pub use chain::{Chain, CodeKey, Invite, MAX_STEPS, Pass, Removal, Step};
pub use closing::Closing;
pub(crate) use closing::{ClosingList, ClosingMessage, ClosingRecord, CompareClosings, MAX_CLOSINGS_AT_ONCE};
#[doc(hidden)]
pub use people::{Party, People};
pub(crate) use roster::{Refused, Roster};
pub(crate) use size_limit::{MAX_SUBGROUP_SIZE, SizeLimit};

/// The network hash of every circle. Anybody who connects can read it, so it tells them nothing.
pub const CIRCLE_HASH: &str = "0000000000000000";

/// A node's place in a circle. Pass it to [`Config::with_circle`](crate::Config::with_circle).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Circle {
    /// The invitations that lead from the founder to this node.
    pub chain: Chain,
    /// Friends, removals and closings, as the last [`Event::CircleMemory`](crate::interface::Event::CircleMemory) gave them.
    pub memory: Vec<u8>,
}

impl Circle {
    /// Creates the place of a node. `memory` is empty at its first start.
    pub fn new(chain: Chain, memory: Vec<u8>) -> Self {
        Self { chain, memory }
    }

    /// Returns whether the node `me` has heard that one of its codes was taken back, or was closed before it came.
    pub fn is_removed<P: Peer>(&self, keys: &dyn Keys<P>, me: P) -> bool {
        Roster::new(keys, me, self).describe(&[]).is_removed
    }

    /// Returns whether the node `me` would let in the member at the end of `chain`.
    pub fn admits<P: Peer>(&self, keys: &dyn Keys<P>, me: P, chain: &Chain) -> bool {
        chain.founder == self.chain.founder && chain.is_valid(keys) && !Roster::new(keys, me, self).refuses(chain)
    }
}

/// A snapshot of a circle, as one node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CircleStatus {
    /// Whether somebody has taken back a code through which this node came, or had closed it before.
    pub is_removed: bool,
    /// People in this node's subgroup, including its own user.
    pub people_here: usize,
    /// People that this node knows, here or not.
    pub people_known: usize,
    /// The other nodes that it knows.
    pub nodes: Vec<KnownNode>,
    /// Whether it is removed only because it came through a closed code.
    pub is_latecomer: bool,
    /// The codes of this node and of the founder, as far as somebody has used, closed or removed them.
    pub codes: Vec<KnownCode>,
}

/// A code of a circle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownCode {
    /// Its public key.
    pub key: CodeKey,
    /// The identity that has signed it.
    pub inviter: Vec<u8>,
    /// Most people that it counts as. Only its members tell that.
    pub people: u8,
    /// The identities that have come through it, the earliest first. Those that came after its closing are left out.
    pub members: Vec<Vec<u8>>,
    /// Whether it lets no further identity in.
    pub is_closed: bool,
    /// Whether its inviter has taken it back.
    pub is_removed: bool,
}

/// A node of a circle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownNode {
    /// The codes through which it came, the founder's first.
    pub codes: Vec<CodeKey>,
    /// Whether it is in this node's subgroup now.
    pub is_here: bool,
}
