//! The time on which the members of a store agree.

use std::collections::BTreeMap;
use std::time::Instant;

use neblo_protocol::address::OverlayAddr;

/// Members whose clocks count. Those that have answered last stay.
const MAX_CLOCKS: usize = 8;
/// Seconds by which a clock may differ from this node's and count as the same. An answer may take that long.
const MAX_DELAY: u64 = 10;

/// The present, in seconds since 1970. All three are the same unless a clock is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    /// This node and most of the members say that it is at least so late. Values expire by it. It is 0 for a node that is alone.
    pub(super) confirmed: u64,
    /// Most members say that it is at least so late. The longest lifetime counts from it.
    pub(super) earliest: u64,
    /// This node and most of the members say that it is at most so late. The lifetime of a new value counts from it.
    pub(super) latest: u64,
}

/// What other members have said about the time, and when. Setting this computer's clock changes neither.
#[derive(Debug, Default)]
pub(super) struct Clocks(BTreeMap<OverlayAddr, (Instant, u64)>);

impl Clocks {
    pub(super) fn record(&mut self, member: OverlayAddr, now: Instant, theirs: u64) {
        self.0.insert(member, (now, theirs));
        let oldest = self.0.iter().min_by_key(|(_, (heard, _))| *heard).map(|(member, _)| *member);
        if let Some(oldest) = oldest.filter(|_| self.0.len() > MAX_CLOCKS) {
            self.0.remove(&oldest);
        }
    }

    pub(super) fn forget(&mut self, member: OverlayAddr) {
        self.0.remove(&member);
    }

    fn list(&self, now: Instant, own: u64) -> impl Iterator<Item = (OverlayAddr, u64)> {
        self.0.iter().map(move |(member, (heard, then))| {
            let theirs = then.saturating_add(now.saturating_duration_since(*heard).as_secs());
            (*member, if theirs.abs_diff(own) <= MAX_DELAY { own } else { theirs })
        })
    }

    /// Lists the members whose clocks differ from this node's.
    pub(super) fn list_differing(&self, now: Instant, own: u64) -> Vec<OverlayAddr> {
        self.list(now, own).filter(|(_, theirs)| *theirs != own).map(|(member, _)| member).collect()
    }

    pub(super) fn read(&self, now: Instant, own: u64) -> Time {
        let mut all: Vec<u64> = self.list(now, own).map(|(_, theirs)| theirs).chain([own]).collect();
        all.sort_unstable();
        let (earliest, latest) = (all[(all.len() - 1) / 2], all[all.len() / 2]);
        let confirmed = if self.0.is_empty() { 0 } else { earliest.min(own) };
        Time { confirmed, earliest, latest: latest.max(own) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::Clock;

    fn confirm(own: u64, others: &[u64]) -> u64 {
        let (mut clocks, now) = (Clocks::default(), Clock::system().now());
        for (member, theirs) in (0..).zip(others) {
            clocks.record(OverlayAddr(member), now, *theirs);
        }
        clocks.read(now, own).confirmed
    }

    #[test]
    fn no_wrong_clock_brings_an_end_forward() {
        assert_eq!(confirm(9_000, &[]), 0);
        assert_eq!(confirm(9_000, &[1_000]), 1_000);
        assert_eq!(confirm(1_000, &[9_000]), 1_000);
        assert_eq!(confirm(1_000, &[9_000, u64::MAX]), 1_000);
        assert_eq!(confirm(9_000, &[9_000, 1_000, 1_000]), 1_000);
        assert_eq!(confirm(1_000, &[0, 998]), 1_000, "one clock that is behind keeps nothing alive");
    }
}
