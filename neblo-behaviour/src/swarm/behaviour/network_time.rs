//! Estimates the network's time.
//!
//! Clocks differ by hours when a battery is empty or somebody sets a time zone by hand. Nodes exchange their clocks in Hellos, and each
//! node uses the median.
//!
//! Only connections that the node itself needs (`held`) count. Otherwise, a stranger could open many and set its clock.

use std::collections::{BTreeMap, BTreeSet};

use libp2p_identity::PeerId;
use neblo_protocol::context::Time;

/// Seconds that the computer's clock may drift from its uptime. A larger jump means that somebody set the clock or the computer slept, so
/// the node discards the peers' clocks.
const MAX_DRIFT: u64 = 10;
/// Smaller differences count as none, because a Hello may wait this many seconds before we read it. The protocol needs no better clock.
const MAX_HELLO_WAIT: u64 = 10;

/// Offsets between the clocks of connected peers and ours.
#[derive(Debug, Default)]
pub(super) struct NetworkTime {
    /// Seconds that each connected peer's clock is ahead of ours.
    clocks: BTreeMap<PeerId, i64>,
    /// Peers whose clocks were discarded. Their connections may have stayed, so a later Hello must do.
    discarded: BTreeSet<PeerId>,
    /// Seconds that the network is ahead of our clock.
    ahead: i64,
    /// Uptime and our clock at the last reading.
    last: Option<(Time, u64)>,
}

/// Returns the seconds that a peer's clock is ahead of ours.
fn measure_lead(own: u64, theirs: u64) -> i64 {
    let signed = |clock| i64::try_from(clock).unwrap_or(i64::MAX);
    let ahead = signed(theirs).saturating_sub(signed(own));
    if ahead.unsigned_abs() <= MAX_HELLO_WAIT { 0 } else { ahead }
}

impl NetworkTime {
    pub(super) fn record_clock(&mut self, peer: PeerId, own: u64, theirs: u64) {
        self.discarded.remove(&peer);
        self.clocks.insert(peer, measure_lead(own, theirs));
    }

    /// Records a clock from a Hello that may have waited through a sleep. Such a one is behind, so the latest time counts.
    pub(super) fn record_later_clock(&mut self, peer: PeerId, own: u64, theirs: u64) {
        if self.discarded.contains(&peer) {
            let ahead = self.clocks.entry(peer).or_insert(i64::MIN);
            *ahead = measure_lead(own, theirs).max(*ahead);
        }
    }

    /// Removes a disconnected peer.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.clocks.remove(peer);
        self.discarded.remove(peer);
    }

    /// Seconds that the network is ahead of our clock, as of the last reading.
    pub(super) fn ahead(&self) -> i64 {
        self.ahead
    }

    /// The median of the clocks of held peers, ours included.
    fn median(&self, held: &BTreeSet<PeerId>) -> i64 {
        let mut all: Vec<i64> = held.iter().filter_map(|peer| self.clocks.get(peer)).copied().chain([0]).collect();
        all.sort_unstable();
        let middle = [all.get((all.len() - 1) / 2), all.get(all.len() / 2)];
        // With an even count, take the middle clock that is closer to ours.
        middle.into_iter().flatten().copied().min_by_key(|ahead| ahead.unsigned_abs()).unwrap_or(0)
    }

    /// The network's time in seconds since 1970. It compares the clocks of `held` peers once a second.
    pub(super) fn unix(&mut self, now: Time, own: u64, held: &BTreeSet<PeerId>) -> u64 {
        if let Some((before, clock)) = self.last
            && own.abs_diff(clock.saturating_add(now.since(before).as_secs())) > MAX_DRIFT
        {
            self.discarded.extend(std::mem::take(&mut self.clocks).into_keys());
        }
        if self.last.is_none_or(|(_, clock)| clock != own) {
            self.ahead = self.median(held);
        }
        self.last = Some((now, own));
        own.saturating_add_signed(self.ahead)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn of(ahead: &[i64]) -> (NetworkTime, BTreeSet<PeerId>) {
        let (mut time, mut held) = (NetworkTime::default(), BTreeSet::new());
        for ahead in ahead {
            let peer = PeerId::random();
            time.record_clock(peer, 10_000, 10_000_u64.saturating_add_signed(*ahead));
            held.insert(peer);
        }
        (time, held)
    }

    fn median(ahead: &[i64]) -> i64 {
        let (time, held) = of(ahead);
        time.median(&held)
    }

    #[test]
    fn the_clock_in_the_middle_counts() {
        assert_eq!(median(&[]), 0);
        assert_eq!(median(&[-900]), 0, "of two nobody knows which is right");
        assert_eq!(median(&[3_600, 3_601]), 3_600);
        assert_eq!(median(&[-900, 0, 1, 1]), 0);
        assert_eq!(median(&[i64::MAX, 50, 50, 50, i64::MIN]), 50);
        assert_eq!(median(&[-7, -7, -7]), 0, "the Hellos have waited");
        let (mut time, held) = of(&[-3_600; 9]);
        assert_eq!(time.unix(Time(0), 10_000, &held), 6_400);
    }

    #[test]
    fn strangers_do_not_set_the_clock() {
        let (mut time, mut held) = of(&[50; 3]);
        (0..100).for_each(|_| time.record_clock(PeerId::random(), 10_000, 900_000));
        assert_eq!(time.unix(Time(0), 10_000, &held), 10_050);
        held.clear();
        assert_eq!(time.unix(Time(0) + Duration::from_secs(1), 10_001, &held), 10_001);
    }

    #[test]
    fn a_clock_that_was_set_is_compared_again() {
        let (mut time, held) = of(&[3_600; 3]);
        let later = |secs| Time(0) + Duration::from_secs(secs);
        assert_eq!(time.unix(later(0), 10_000, &held), 13_600);
        assert_eq!(time.unix(later(60), 10_061, &held), 13_661);
        assert_eq!(time.unix(later(61), 13_661, &held), 13_661);
    }

    #[test]
    fn after_a_jump_the_latest_hello_on_each_connection_counts() {
        let (mut time, held) = of(&[0; 3]);
        let later = |secs| Time(0) + Duration::from_secs(secs);
        held.iter().for_each(|peer| time.record_later_clock(*peer, 10_000, 70_000));
        assert_eq!(time.unix(later(0), 10_000, &held), 10_000);
        assert_eq!(time.unix(later(1), 90_001, &held), 90_001);
        for theirs in [9_000, 10_001, 9_500] {
            held.iter().for_each(|peer| time.record_later_clock(*peer, 90_001, theirs));
        }
        assert_eq!(time.unix(later(2), 90_002, &held), 10_002);
    }
}
