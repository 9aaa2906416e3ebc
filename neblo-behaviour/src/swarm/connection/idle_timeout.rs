//! Closes an idle connection after some time, if this node does not hold it.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use crate::swarm::clock::{Clock, Sleep};

/// Longest wait. Adding more to the system's clock could overflow.
const LONGEST: Duration = Duration::from_secs(24 * 3600);

/// How long a connection outlives its last frame if this node does not hold it.
///
/// The peer may still hold it, as it does with most of its fingers. It then sends nothing until it probes the idle link, or up to an eighth
/// later. Two more probes follow within 9 s. If we closed the connection earlier, the peer would dial again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleTimeouts {
    /// The time at first. A peer that holds a new connection probes it within 30 s.
    usual: Duration,
    /// The time once the peer has sent a probe, which shows that it holds the connection. It may probe six times as rarely.
    held_by_peer: Duration,
    /// Whether the time runs before the peer's Hello too. The swarm then needs no idle time-out, which would count real time.
    #[cfg(test)]
    runs_at_once: bool,
}

impl IdleTimeouts {
    /// Returns the time-outs for this idle time of neighbours.
    pub(crate) fn new(probe_after: Duration) -> Self {
        let after = |factor| probe_after.saturating_mul(factor).saturating_add(Duration::from_secs(10)).min(LONGEST);
        Self {
            usual: after(7),
            held_by_peer: after(38),
            #[cfg(test)]
            runs_at_once: false,
        }
    }

    /// Returns the same time-out for all connections.
    #[cfg(test)]
    pub(crate) fn fixed(time: Duration) -> Self {
        Self { usual: time, held_by_peer: time, runs_at_once: true }
    }
}

/// Tracks when a connection was last used.
pub(super) struct IdleTimeout {
    clock: Clock,
    times: IdleTimeouts,
    time: Duration,
    /// `None` once the connection is let go.
    used: Option<Instant>,
    delay: Option<Sleep>,
}

impl IdleTimeout {
    pub(super) fn new(times: IdleTimeouts, clock: Clock) -> Self {
        let delay = None;
        #[cfg(test)]
        let delay = delay.or(times.runs_at_once.then(|| clock.sleep(times.usual)));
        Self { times, time: times.usual, used: Some(clock.now()), delay, clock }
    }

    /// Keeps the connection longer, because the peer holds it.
    pub(super) fn record_probe(&mut self) {
        self.time = self.times.held_by_peer;
    }

    /// Records that a frame was sent or received.
    pub(super) fn record_use(&mut self) {
        self.used = Some(self.clock.now());
    }

    /// Ends the time at once. The next use starts it again.
    pub(super) fn stop(&mut self) {
        self.used = None;
        self.delay = None;
    }

    /// Whether the time was not over at the last poll.
    pub(super) fn is_running(&self) -> bool {
        self.delay.is_some()
    }

    /// Wakes the task when the time is over.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) {
        let Some(used) = self.used else { return };
        if self.delay.is_none() && self.clock.elapsed(used) < self.time {
            self.delay = Some(self.clock.sleep(self.time));
        }
        while let Some(delay) = &mut self.delay {
            if Pin::new(&mut *delay).poll(cx) == Poll::Pending {
                return;
            }
            match self.time.checked_sub(self.clock.elapsed(used)) {
                Some(rest) if !rest.is_zero() => delay.reset(rest),
                _ => self.delay = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use neblo_protocol::context::{Contact, Ctx, Sink, Time};
    use neblo_protocol::link::{LinkEvent, LinkMessage, LinkTimer, LinkUse, Links};

    /// A node that holds a link and hears nothing from the other end.
    #[derive(Default)]
    struct Holder {
        now: Time,
        timer: Option<(Time, LinkTimer<u32>)>,
        /// Times of its probes.
        probes: Vec<Time>,
        dead: bool,
    }

    impl Sink<u32, Links<u32>> for Holder {
        fn send(&mut self, _: &Contact<u32>, _: LinkMessage) {
            self.probes.push(self.now);
        }
        fn arm(&mut self, after: Duration, timer: LinkTimer<u32>) {
            // As late as a timer may fire.
            self.timer = Some((self.now + after * 9 / 8, timer));
        }
        fn emit(&mut self, event: LinkEvent<u32>) {
            self.dead |= matches!(event, LinkEvent::Dead(_));
        }
    }

    /// Runs the timer of a link until the peer answers no more. Returns the time from its last answer to the last probe.
    fn last_probe(probe_after: Duration, answers_for: Duration, patient: bool) -> Duration {
        let (mut links, mut holder) = (Links::new(probe_after), Holder::default());
        let mut rng = StdRng::seed_from_u64(1);
        let mut heard = Time(1_000_000);
        let silent = heard + answers_for;
        holder.now = heard;
        let mut ctx = Ctx { now: heard, unix: 0, rng: &mut rng, out: &mut holder };
        links.watch(&mut ctx, &Contact::bare(7), LinkUse::Reported);
        links.record_traffic(heard, 7);
        links.on_message(&mut ctx, 7, LinkMessage { nonce: 0, answer: true, patient });
        while !holder.dead {
            let (now, timer) = holder.timer.take().unwrap();
            (holder.now, holder.probes) = (now, holder.probes.split_off(holder.probes.len().saturating_sub(2)));
            let before = holder.probes.len();
            links.on_timer(&mut Ctx { now, unix: 0, rng: &mut rng, out: &mut holder }, timer);
            if holder.probes.len() > before && now < silent {
                // The answer takes a moment.
                heard = now + Duration::from_millis(1);
                links.record_traffic(heard, 7);
            }
        }
        holder.probes.last().unwrap().since(heard)
    }

    #[test]
    fn a_connection_that_only_the_peer_holds_outlives_all_its_probes() {
        for probe_after in [Duration::from_millis(750), Duration::from_secs(5), Duration::from_secs(60)] {
            let times = IdleTimeouts::new(probe_after);
            let hours = Duration::from_secs(24 * 3600);
            for (answers_for, patient, shortest, time) in [
                (Duration::ZERO, true, 5, times.usual),
                (hours, false, 5, times.usual),
                (hours, true, 30, times.held_by_peer),
            ] {
                let last = last_probe(probe_after, answers_for, patient);
                assert!(last > probe_after * shortest && last < time, "{last:?} of {time:?}");
            }
        }
    }
}
