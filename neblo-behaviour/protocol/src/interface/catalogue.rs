//! The catalogue as programs see it: the rows of all leaders, and whether any are missing.

use super::{Hit, MAX_PUBLICATION};
use crate::address::OverlayAddr;
use crate::codec::{Blob, record};

record! {
    /// A publication on a leader's shard.
    #[doc(alias("record", "index entry", "shard"))]
    pub struct ShelfRow {
        /// The number of its row at that leader.
        1 => number: u64,
        /// The publication's X25519 public key.
        2 => key: [u8; 32],
        /// The last day of the publication, in days since 1970.
        3 => expiry_day: u32,
        /// The announced payload.
        4 => payload: Blob<{ MAX_PUBLICATION }>,
        /// Whether the publisher has proven to the leader that it owns the key.
        5 => is_owned: bool,
    }
}

impl ShelfRow {
    /// Returns the hit that leads to this row on a subgroup's shard.
    pub fn to_hit(&self, subgroup: OverlayAddr) -> Hit {
        let Self { number, key, expiry_day, payload, .. } = self.clone();
        Hit { key, expiry_day, payload, subgroup, registration: number, reference: None }
    }
}

/// How much of the network a node's catalogue covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum CatalogueState {
    /// Rows are still on their way.
    #[default]
    Loading,
    /// It has the rows of all leaders. Changes follow within seconds.
    Whole,
    /// Only a lookup finds some rows. Their leader or this node's does not hand them over, or they do not fit the catalogue.
    Partial,
}
