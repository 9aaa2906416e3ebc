//! The table of paths that this peer relays.
//!
//! A path has another id on each link, so that two relays cannot tell by the id that they are on the same path:
//!
//! ```text
//! owner ──id 17──▶ relay ──id 94──▶ relay ──id 5──▶ relay ──id 61──▶ leader
//! ```
//!
//! The table finds a path by the previous hop and its id, or by the next hop and its id.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time};

/// Most paths that this peer relays.
pub(super) const MAX_RELAYED: usize = 8_192;
/// Most paths from one previous hop, so that no peer can fill the table.
pub(super) const MAX_PER_PREVIOUS_HOP: usize = 512;
/// Idle time after which a path may be replaced when the table is full.
///
/// Tuned by hand: publishers renew over theirs every 20 minutes, and a searcher sets up a new path within a second.
const IDLE_AFTER: Duration = Duration::from_secs(3_600);

/// A repair in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Repair {
    pub(super) generation: u64,
    pub(super) attempts: u8,
}

/// The state of a relayed path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RelayState {
    /// Path setup has not reached the leader yet.
    Opening,
    /// The path is complete and carries messages.
    Open,
    /// The next hop has died. This relay sets up the rest of the path again.
    Repairing(Repair),
}

/// Identifies a path at one of its relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PathKey<P> {
    pub(super) previous: P,
    /// The path's id on the link from `previous`.
    pub(super) id: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RelayedPath<P> {
    pub(super) subgroup: OverlayAddr,
    pub(super) previous: P,
    pub(super) previous_id: u64,
    pub(super) next: Contact<P>,
    pub(super) next_id: u64,
    /// Whether this peer is the last relay, so that `next` is the leader.
    pub(super) is_last_relay: bool,
    /// At path setup: most relays from this one to the leader. `None` if a coin decides.
    pub(super) relays_left: Option<u8>,
    /// This relay's repair secret, and the number of its repairs so far (design D11).
    pub(super) repair_secret: [u8; 16],
    pub(super) repairs: u8,
    pub(super) state: RelayState,
    /// Next hops that this relay has replaced during path setup.
    pub(super) redirects: u8,
    pub(super) last_message: Time,
}

impl<P: Peer> RelayedPath<P> {
    pub(super) fn key(&self) -> PathKey<P> {
        PathKey { previous: self.previous, id: self.previous_id }
    }

    /// Returns whether path setup or repair is in progress.
    pub(super) fn is_in_setup(&self) -> bool {
        self.state != RelayState::Open
    }
}

/// A neighbour on a path, and the path's id on the link to it.
#[derive(Clone, Debug)]
pub(super) struct LinkEnd<P> {
    pub(super) contact: Contact<P>,
    pub(super) id: u64,
}

#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct RelayTable<P> {
    entries: BTreeMap<PathKey<P>, RelayedPath<P>>,
    /// Paths by their next hop and the id on the link to it.
    by_next: BTreeMap<(P, u64), PathKey<P>>,
    /// Number of paths from each previous hop.
    counts: BTreeMap<P, usize>,
}

impl<P: Peer> RelayTable<P> {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &RelayedPath<P>> {
        self.entries.values()
    }

    pub(super) fn entries_mut(&mut self) -> impl Iterator<Item = &mut RelayedPath<P>> {
        self.entries.values_mut()
    }

    /// Returns the links of all paths: previous hop and id, next hop and id.
    pub(super) fn links(&self) -> impl Iterator<Item = ((P, u64), (P, u64))> {
        self.entries.values().map(|entry| ((entry.previous, entry.previous_id), (entry.next.peer, entry.next_id)))
    }

    pub(super) fn insert(&mut self, entry: RelayedPath<P>) {
        let previous = entry.previous;
        self.by_next.insert((entry.next.peer, entry.next_id), entry.key());
        match self.entries.insert(entry.key(), entry) {
            // This happens only if a caller did not check the id first.
            Some(old) => _ = self.by_next.remove(&(old.next.peer, old.next_id)),
            None => *self.counts.entry(previous).or_insert(0) += 1,
        }
    }

    pub(super) fn by_previous(&self, previous: P, id: u64) -> Option<&RelayedPath<P>> {
        self.entries.get(&PathKey { previous, id })
    }

    pub(super) fn by_next_hop(&self, next: P, id: u64) -> Option<&RelayedPath<P>> {
        self.entries.get(self.by_next.get(&(next, id))?)
    }

    /// Marks a path as used. `peer` may be either neighbour.
    pub(super) fn mark_used(&mut self, now: Time, peer: P, id: u64) {
        let key = self.by_next.get(&(peer, id)).copied().unwrap_or(PathKey { previous: peer, id });
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.last_message = now;
        }
    }

    /// Returns the next link towards the leader, and marks the path as used.
    pub(super) fn towards_leader(&mut self, now: Time, previous: P, id: u64) -> Option<LinkEnd<P>> {
        let entry = self.entries.get_mut(&PathKey { previous, id })?;
        entry.last_message = now;
        Some(LinkEnd { contact: entry.next.clone(), id: entry.next_id })
    }

    /// Returns the next link towards the owner, and marks the path as used.
    pub(super) fn towards_owner(&mut self, now: Time, next: P, id: u64) -> Option<LinkEnd<P>> {
        let entry = self.entries.get_mut(self.by_next.get(&(next, id))?)?;
        entry.last_message = now;
        Some(LinkEnd { contact: Contact::bare(entry.previous), id: entry.previous_id })
    }

    pub(super) fn take(&mut self, key: PathKey<P>) -> Option<RelayedPath<P>> {
        let entry = self.entries.remove(&key)?;
        self.by_next.remove(&(entry.next.peer, entry.next_id));
        let left = self.count(key.previous).saturating_sub(1);
        match left {
            0 => _ = self.counts.remove(&key.previous),
            left => _ = self.counts.insert(key.previous, left),
        }
        Some(entry)
    }

    pub(super) fn take_by_next(&mut self, next: P, id: u64) -> Option<RelayedPath<P>> {
        let key = *self.by_next.get(&(next, id))?;
        self.take(key)
    }

    /// Removes every path over the link with `peer`.
    pub(super) fn remove_all(&mut self, peer: P) -> Vec<RelayedPath<P>> {
        let over = |entry: &&RelayedPath<P>| entry.previous == peer || entry.next.peer == peer;
        let keys: Vec<_> = self.entries.values().filter(over).map(RelayedPath::key).collect();
        keys.into_iter().filter_map(|key| self.take(key)).collect()
    }

    /// Removes and returns the path with this repair.
    pub(super) fn take_repairing(&mut self, generation: u64) -> Option<RelayedPath<P>> {
        let is_repairing =
            |state: &RelayState| matches!(state, RelayState::Repairing(repair) if repair.generation == generation);
        let key = self.entries.values().find(|entry| is_repairing(&entry.state))?.key();
        self.take(key)
    }

    fn count(&self, previous: P) -> usize {
        self.counts.get(&previous).copied().unwrap_or(0)
    }

    /// Returns whether a previous hop may add a path, and which path a full table drops for it.
    ///
    /// It drops one from the previous hop with the most paths. If the newcomer would have as many, only a path that has been idle for
    /// long makes room.
    pub(super) fn room(&self, now: Time, previous: P, most: usize) -> Option<Capacity<P>> {
        let count = self.count(previous);
        if count >= MAX_PER_PREVIOUS_HOP {
            return None;
        }
        if self.entries.len() < most {
            return Some(Capacity { instead_of: None });
        }
        let (heaviest, load) = self.counts.iter().max_by_key(|(_, count)| **count)?;
        let dropped = if *load > count + 1 {
            self.least_useful_from(*heaviest)
        } else {
            let idlest = self.entries.values().min_by_key(|entry| entry.last_message);
            idlest.filter(|entry| now.since(entry.last_message) >= IDLE_AFTER)
        };
        dropped.map(|entry| Capacity { instead_of: Some(entry.key()) })
    }

    /// Returns an incomplete path from this previous hop, or else the one that has been idle for longest.
    fn least_useful_from(&self, previous: P) -> Option<&RelayedPath<P>> {
        let key = |id| PathKey { previous, id };
        let paths = || self.entries.range(key(0)..=key(u64::MAX)).map(|(_, entry)| entry);
        paths().find(|entry| entry.is_in_setup()).or_else(|| paths().min_by_key(|entry| entry.last_message))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Capacity<P> {
    /// The path to drop for it.
    pub(super) instead_of: Option<PathKey<P>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(previous: u32, id: u64, state: RelayState) -> RelayedPath<u32> {
        RelayedPath {
            subgroup: OverlayAddr(1),
            previous,
            previous_id: id,
            next: Contact::bare(1_000),
            next_id: u64::from(previous) << 32 | id,
            is_last_relay: false,
            relays_left: None,
            repair_secret: [0; 16],
            repairs: 0,
            state,
            redirects: 0,
            last_message: Time(id),
        }
    }

    /// No path is idle at this time.
    const NOW: Time = Time(1_000);

    #[test]
    fn a_full_table_drops_a_path_of_the_heaviest_neighbour() {
        let mut table = RelayTable::default();
        let drops = |previous, id| Some(Capacity { instead_of: Some(PathKey { previous, id }) });
        for (previous, paths) in [(1, 5), (2, 3), (3, 1)] {
            let state = |id: u64| if id == 2 { RelayState::Opening } else { RelayState::Open };
            (0..paths).for_each(|id| table.insert(entry(previous, id, state(id))));
        }
        assert_eq!(table.room(NOW, 4, 10), Some(Capacity { instead_of: None }));
        // Among the heaviest peer's paths, the incomplete one goes.
        assert_eq!(table.room(NOW, 4, 9), drops(1, 2));
        assert_eq!(table.room(NOW, 2, 9), drops(1, 2));
        // It makes no room for itself, nor for a peer that would have as many.
        assert_eq!(table.room(NOW, 1, 9), None);
        table.take(PathKey { previous: 1, id: 2 });
        assert_eq!(table.room(NOW, 2, 8), None);
        // Among the heaviest peer's paths, the least recently used one goes.
        table.towards_leader(NOW, 1, 0);
        assert_eq!(table.room(NOW, 3, 8), drops(1, 1));
        // An idle path makes room for anybody.
        let later = Time(0) + IDLE_AFTER;
        assert_eq!(table.room(later, 2, 8), drops(2, 0));
        for (previous, id) in [(1, 0), (1, 1), (1, 3), (1, 4), (2, 0), (2, 1), (2, 2), (3, 0)] {
            table.towards_leader(later, previous, id);
        }
        assert_eq!(table.room(later, 2, 8), None);
        for id in 10..2 * MAX_PER_PREVIOUS_HOP as u64 {
            if table.room(NOW, 5, MAX_RELAYED).is_some() {
                table.insert(entry(5, id, RelayState::Open));
            }
        }
        assert_eq!(table.count(5), MAX_PER_PREVIOUS_HOP);
        table.remove_all(5);
        assert_eq!((table.count(5), table.len(), table.by_next.len()), (0, 8, 8));
    }
}
