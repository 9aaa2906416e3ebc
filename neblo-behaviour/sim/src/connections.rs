//! Tracks connections as each end sees them. One end may learn of a closed connection before the other.

use std::collections::BTreeSet;

/// The connections of all hosts.
#[derive(Debug, Default)]
pub(super) struct Connections {
    /// The peers of each host, in order.
    of: Vec<BTreeSet<u32>>,
    /// The same as bits, one for each end of a pair. Every frame reads them, and both bits of a pair share a cache line.
    bits: Vec<u64>,
    /// Pairs of hosts whose routers let no hole through, the lower host first.
    pub(super) blocked: BTreeSet<(u32, u32)>,
    /// Hosts, each with a peer whose link has ended without the host having heard of it yet.
    pub(super) unreported_ends: BTreeSet<(u32, u32)>,
}

/// Returns the index of a pair of hosts. Pairs of earlier hosts come first, so adding a host moves none.
fn pair(a: u32, b: u32) -> usize {
    let (low, high) = (a.min(b) as usize, a.max(b) as usize);
    high * (high + 1) / 2 + low
}

fn place(host: u32, other: u32) -> (usize, u64) {
    let bit = 2 * pair(host, other) + usize::from(host > other);
    (bit / 64, 1 << (bit % 64))
}

impl Connections {
    /// Adds a host.
    pub(super) fn add(&mut self) {
        self.of.push(BTreeSet::new());
        let last = self.of.len() as u32 - 1;
        self.bits.resize(place(last, last).0 + 1, 0);
    }

    /// Returns whether `host` believes that it is connected to `other`.
    pub(super) fn has(&self, host: u32, other: u32) -> bool {
        let (word, bit) = place(host, other);
        self.bits.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Connects `host` to `other`. Returns whether this is new.
    pub(super) fn insert(&mut self, host: u32, other: u32) -> bool {
        let (word, bit) = place(host, other);
        self.bits[word] |= bit;
        self.of[host as usize].insert(other)
    }

    /// Disconnects `host` from `other`. Returns whether it was connected.
    pub(super) fn remove(&mut self, host: u32, other: u32) -> bool {
        if !self.has(host, other) {
            return false;
        }
        let (word, bit) = place(host, other);
        self.bits[word] &= !bit;
        self.of[host as usize].remove(&other)
    }

    /// Returns all peers of a host.
    pub(super) fn of(&self, host: u32) -> &BTreeSet<u32> {
        &self.of[host as usize]
    }

    /// Disconnects a host from all its peers and returns them.
    pub(super) fn take(&mut self, host: u32) -> BTreeSet<u32> {
        let all = std::mem::take(&mut self.of[host as usize]);
        for other in &all {
            let (word, bit) = place(host, *other);
            self.bits[word] &= !bit;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_end_has_its_own_view_of_a_connection() {
        let mut connections = Connections::default();
        (0..9).for_each(|_| connections.add());
        for (one, other) in [(1, 8), (8, 1), (8, 7), (0, 1)] {
            assert!(connections.insert(one, other));
            assert!(!connections.insert(one, other));
        }
        assert!(connections.remove(1, 8) && !connections.remove(1, 8));
        assert!(connections.has(8, 1) && !connections.has(1, 8) && !connections.has(8, 99));
        assert_eq!(connections.take(8), BTreeSet::from([1, 7]));
        assert!(!connections.has(8, 1) && connections.of(8).is_empty());
        let all: Vec<_> = (0..9).flat_map(|one| (0..9).map(move |other| (one, other))).collect();
        assert_eq!(all.into_iter().filter(|(one, other)| connections.has(*one, *other)).collect::<Vec<_>>(), [(0, 1)]);
    }
}
