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
//! | counts people instead of nodes | `people` |
//! | keeps the passes of others, and the removals | `roster` |
//!
//! The part `subgroup` exchanges passes and removals, and `path` draws relays by person.

mod chain;
mod people;
mod roster;
#[cfg(test)]
mod tests;

use crate::context::Peer;
use crate::seal::Keys;
pub use chain::{Chain, CodeKey, Invite, MAX_STEPS, Pass, Removal, Step};
#[doc(hidden)]
pub use people::{Party, People};
pub(crate) use roster::{Refused, Roster};

/// The network hash of every circle. Anybody who connects can read it, so it tells them nothing.
pub const CIRCLE_HASH: &str = "0000000000000000";

/// A node's place in a circle. Pass it to [`Config::with_circle`](crate::Config::with_circle).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Circle {
    /// The invitations that lead from the founder to this node.
    pub chain: Chain,
    /// Friends and removals, as the last [`Event::CircleMemory`](crate::interface::Event::CircleMemory) gave them.
    pub memory: Vec<u8>,
}

impl Circle {
    /// Creates the place of a node. `memory` is empty at its first start.
    pub fn new(chain: Chain, memory: Vec<u8>) -> Self {
        Self { chain, memory }
    }

    /// Returns whether the node `me` has heard that one of its codes was taken back.
    pub fn is_removed<P: Peer>(&self, keys: &dyn Keys<P>, me: P) -> bool {
        Roster::new(keys, me, self).describe(&[]).is_removed
    }
}

/// A snapshot of a circle, as one node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CircleStatus {
    /// Whether somebody has taken back a code through which this node came.
    pub is_removed: bool,
    /// People in this node's subgroup, including its own user.
    pub people_here: usize,
    /// People that this node knows, here or not.
    pub people_known: usize,
    /// The other nodes that it knows.
    pub nodes: Vec<KnownNode>,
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
