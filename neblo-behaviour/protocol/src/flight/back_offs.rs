//! Keeps a client from dialling a suggested peer again and again. Its gateway cannot know whom it reaches.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use crate::backoff::Backoff;
use crate::context::{Peer, Time};

/// Pauses before a peer is chosen again.
const PAUSE: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(600) };

#[derive(Debug, Default)]
struct BackOff {
    failures: u32,
    until: Time,
}

/// The suggested peers that have not answered.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct BackOffs<P>(BTreeMap<P, BackOff>);

impl<P: Peer> BackOffs<P> {
    /// Counts a failure, and returns its pause.
    pub(super) fn record(&mut self, now: Time, peer: P) -> Duration {
        let back_off = self.0.entry(peer).or_default();
        let pause = PAUSE.after(back_off.failures);
        back_off.failures = back_off.failures.saturating_add(1);
        back_off.until = now + pause;
        pause
    }

    pub(super) fn is_paused(&self, now: Time, peer: P) -> bool {
        self.0.get(&peer).is_some_and(|back_off| now < back_off.until)
    }

    /// Forgets the failures of all other peers.
    pub(super) fn retain(&mut self, is_kept: impl Fn(P) -> bool) {
        self.0.retain(|peer, _| is_kept(*peer));
    }
}
