//! Ids of recent messages, for recognising repeats.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::context::Time;

/// The latest ids. The oldest are removed first.
#[derive(Debug)]
pub(crate) struct Seen {
    max_ids: usize,
    lifetime: Duration,
    /// The ids and their times, oldest first.
    order: VecDeque<(Time, [u8; 16])>,
    ids: BTreeSet<[u8; 16]>,
}

impl Seen {
    /// Remembers at most `max_ids` ids, each for `lifetime`.
    pub(crate) fn new(max_ids: usize, lifetime: Duration) -> Self {
        Self { max_ids, lifetime, order: VecDeque::new(), ids: BTreeSet::new() }
    }

    pub(crate) fn contains(&self, id: &[u8; 16]) -> bool {
        self.ids.contains(id)
    }

    pub(crate) fn insert(&mut self, now: Time, id: [u8; 16]) {
        if !self.ids.insert(id) {
            return;
        }
        self.order.push_back((now, id));
        while let Some((since, oldest)) = self.order.front()
            && (self.order.len() > self.max_ids || now.since(*since) > self.lifetime)
        {
            self.ids.remove(oldest);
            self.order.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_id_is_forgotten_first() {
        let id = |nth: u8| [nth; 16];
        let mut seen = Seen::new(3, Duration::from_secs(60));
        for nth in [1, 2, 2, 2, 3] {
            seen.insert(Time(0), id(nth));
        }
        assert!([1, 2, 3].iter().all(|nth| seen.contains(&id(*nth))));
        seen.insert(Time(0), id(4));
        assert!(!seen.contains(&id(1)) && [2, 3, 4].iter().all(|nth| seen.contains(&id(*nth))));
        seen.insert(Time(61_000_000), id(5));
        assert!(seen.contains(&id(5)) && !seen.contains(&id(4)));
    }
}
