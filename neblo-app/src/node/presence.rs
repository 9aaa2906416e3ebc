//! Remembers which computers belong to a small network, and when each was last here.

use std::collections::{BTreeMap, BTreeSet};

use super::persisted::Remembered;
use crate::model::Computers;

/// Most computers that a node of a small network remembers. In a larger network, it sees only its neighbours anyway.
const MAX_SEEN: usize = 32;
/// Nodes on the ring that a node can see. With so many others, some may be here without being seen (design D2).
const MOST_VISIBLE: usize = 8;
/// Seconds after which a computer that stays away no longer counts: two weeks, so that a holiday does not end a friendship.
const FORGET_AFTER: u64 = 14 * 86_400;
/// Seconds between two notes about a computer that stays. Fewer notes let the disk rest.
const NOTE_EVERY: u64 = 3_600;

impl Remembered {
    /// Notes that members of `network` are here `now`, in seconds since 1970.
    pub(super) fn note_present(&mut self, network: &str, present: &BTreeSet<String>, now: u64) {
        let seen = self.seen.entry(network.to_owned()).or_default();
        seen.retain(|_, at| now.saturating_sub(*at) < FORGET_AFTER);
        for peer in present {
            let is_news = seen.get(peer).map_or(seen.len() < MAX_SEEN, |at| now > at.saturating_add(NOTE_EVERY));
            if is_news {
                seen.insert(peer.clone(), now);
            }
        }
        for gone in self.present.difference(present) {
            if let Some(at) = seen.get_mut(gone) {
                *at = now;
            }
        }
        self.present.clone_from(present);
    }

    /// Counts the computers of a small network, if `present` are all others that are here.
    pub(super) fn count_computers(&self, network: &str, present: &BTreeSet<String>, now: u64) -> Option<Computers> {
        (present.len() < MOST_VISIBLE).then(|| count_away(self.seen.get(network), present, now))
    }
}

fn count_away(seen: Option<&BTreeMap<String, u64>>, present: &BTreeSet<String>, now: u64) -> Computers {
    let absent = seen.into_iter().flatten().filter(|(peer, _)| !present.contains(*peer));
    let mut away: Vec<_> = absent.map(|(_, at)| now.saturating_sub(*at)).filter(|away| *away < FORGET_AFTER).collect();
    away.sort_unstable();
    Computers { here: present.len().saturating_add(1), away }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(peers: &[&str]) -> BTreeSet<String> {
        peers.iter().map(|peer| (*peer).to_owned()).collect()
    }

    #[test]
    fn computers_that_were_here_lately_are_missed() {
        let now = 10 * FORGET_AFTER;
        let seen = [("a", 5), ("b", 3_600), ("c", 60), ("old", FORGET_AFTER)];
        let seen = BTreeMap::from(seen.map(|(peer, ago)| (peer.to_owned(), now - ago)));
        let count = |present: &[&str]| count_away(Some(&seen), &name(present), now);
        assert_eq!(count(&[]), Computers { here: 1, away: vec![5, 60, 3_600] });
        assert_eq!(count(&["a", "new"]), Computers { here: 3, away: vec![60, 3_600] });
        assert_eq!(count_away(None, &name(&["a"]), now), Computers { here: 2, away: vec![] });
    }

    #[test]
    fn some_members_are_remembered() {
        let mut remembered = Remembered::default();
        remembered.note_present("n", &name(&["friend"]), FORGET_AFTER);
        let before = remembered.seen.clone();
        remembered.note_present("n", &name(&[]), FORGET_AFTER);
        assert_eq!(remembered.seen["n"].len(), before["n"].len());
        let many: Vec<_> = (0..2 * MAX_SEEN).map(|peer| peer.to_string()).collect();
        remembered.note_present("n", &many.into_iter().collect(), FORGET_AFTER);
        assert_eq!(remembered.seen["n"].len(), MAX_SEEN);
    }
}
