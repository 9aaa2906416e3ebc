//! The share of a store's calls in the node's line. They wait their turn, so that many at once do not crowd each other out.

use neblo_protocol::interface::Limit;

use crate::swarm::queue::{Rules, Share};

/// An owner's queue has as many places.
const PLACES: usize = 64;
/// Bytes of one place, with all copies. All places together stay below the 4 MiB that a neighbour forwards at once.
const PLACE_BYTES: usize = (3 << 20) / PLACES;
/// What a read counts, whose answers have an unknown size. Those of all reads then fit into a neighbour's queue of 8 MiB.
pub(super) const READ_COST: usize = 2 * PLACE_BYTES;

pub(super) const RULES: Rules = Rules {
    what: "calls of a store",
    max_waiting: 100_000,
    limit: Limit::Calls { what: "calls of a store", max: PLACES },
    each_key: None,
    all_keys: Some(Share { places: PLACES, rate: None }),
};

pub(super) fn count_places(bytes: usize) -> u32 {
    bytes.div_ceil(PLACE_BYTES).clamp(1, PLACES) as u32
}
