//! The times at which a node confirms and renews its leases.

use std::time::{Duration, Instant};

use neblo_behaviour::internal::address_policy::{Recheck, choose_pause};

use crate::reachability::RouterAnswer;

/// Longest time until a lease is renewed.
const RENEWED_WITHIN: Duration = Duration::from_secs(300);

/// The schedule for one router.
#[derive(Debug)]
pub(super) struct Schedule {
    pub(super) next_look: Instant,
    /// Until then, it is enough to confirm the leases. `None` without any.
    renewal: Option<Instant>,
    /// Answers in a row that lacked a port.
    failures: u32,
    has_ever_forwarded: bool,
}

impl Schedule {
    pub(super) fn new(now: Instant) -> Self {
        Self { next_look: now, renewal: None, failures: 0, has_ever_forwarded: false }
    }

    pub(super) fn has_fresh_leases(&self, now: Instant) -> bool {
        self.renewal.is_some_and(|renewal| now < renewal)
    }

    /// Asks for all ports at once, because the router may have forgotten them.
    pub(super) fn hurry(&mut self, now: Instant) {
        *self = Self { has_ever_forwarded: self.has_ever_forwarded, ..Self::new(now) };
    }

    /// Plans the next look. Without a new `answer`, the last one still holds.
    pub(super) fn record(&mut self, answer: Option<&RouterAnswer>, wanted: usize, is_cut_off: bool, now: Instant) {
        let is_needed = is_cut_off || self.has_ever_forwarded;
        let closed_pause = choose_pause(Recheck::ClosedRouter, self.failures);
        let pause = if is_needed { choose_pause(Recheck::LostRouter, self.failures) } else { closed_pause };
        if let Some(leases) = answer.map(RouterAnswer::list_leases) {
            let is_complete = leases.len() == wanted;
            let half_lives = leases.iter().filter_map(|lease| lease.lasts).map(|lasts| lasts / 2);
            let renewal = half_lives.fold(if is_complete { RENEWED_WITHIN } else { closed_pause }, Duration::min);
            self.renewal = (!leases.is_empty()).then(|| now + renewal);
            self.has_ever_forwarded |= !leases.is_empty();
            self.failures = if is_complete { 0 } else { self.failures.saturating_add(1) };
        }
        self.next_look =
            self.renewal.map_or(now + pause, |renewal| renewal.min(now + choose_pause(Recheck::Leases, 0)));
    }
}
