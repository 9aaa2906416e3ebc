//! Methods that programs for release 0.1 use.

use std::collections::BTreeSet;

use crate::anonymity::Subgroup;
use crate::ideal_ring::IdealRing;

impl Subgroup {
    /// The former name of [`rebuild_path`](Self::rebuild_path).
    #[doc(hidden)]
    pub fn open_anew(&mut self, owner: u32) {
        self.rebuild_path(owner);
    }
}

impl IdealRing {
    /// Returns the mean number of fingers of a peer.
    pub fn mean_fingers(&self) -> f64 {
        let fingers: usize = self.fingers.iter().map(|fingers| fingers.iter().count()).sum();
        fingers as f64 / self.rings.len() as f64
    }

    /// Returns the mean number of connections of a peer. One end of each has the other as predecessor, successor or finger.
    pub fn mean_connections(&self) -> f64 {
        let mut pairs = BTreeSet::new();
        for (peer, (ring, fingers)) in (0..).zip(self.rings.iter().zip(&self.fingers)) {
            let neighbours = ring.successors().iter().chain(ring.predecessor()).map(|other| other.contact.peer);
            let others = neighbours.chain(fingers.iter().map(|finger| finger.contact.peer));
            pairs.extend(others.map(|other| (other.min(peer), other.max(peer))));
        }
        2.0 * pairs.len() as f64 / self.rings.len() as f64
    }
}
