//! The congestion window: how many bytes a connection keeps under way (design D42).
//!
//! Relays drop nothing, so only the round trip shows a queue. The window follows the measured rate, times a target for the round trip.
//! That target lies a little above the round trip of the empty path.

mod shared_queue;

use std::time::{Duration, Instant};

use self::shared_queue::{SharedQueue, is_new_minimum};

/// A window has at least two records, so that one can travel while the other is confirmed.
const MIN_WINDOW: f64 = 32.0 * 1024.0;
/// Half a second of a line of 2 Mbit/s.
const INITIAL_WINDOW: f64 = 128.0 * 1024.0;
/// The most that a connection keeps for sending again.
const MAX_WINDOW: f64 = crate::net::segments::MAX_KEPT as f64;
/// The target, in round trips of the empty path. Requests take up to a tenth longer, and must stay below 1.5.
const TARGET_GAIN: f64 = 1.35;
/// Where others keep a queue, the target counts that this many times. Above 4/3, even two senders would need drains.
const SHARED_QUEUE_GAIN: f64 = 1.32;
/// It then counts the empty path only this many times, because jitter looks like a short queue of others.
const SHARED_TARGET_GAIN: f64 = 1.17;
/// The target allows at least this queue. Busy computers delay bytes that long without any.
const MIN_QUEUE: Duration = Duration::from_millis(25);
/// Late pongs that end the slow start: those of three round trips. Links that were idle delay the first bytes without being full.
const SLOW_START_EXIT: u32 = 24;
/// A pong that exceeds the target by half counts as so many.
const VERY_LATE: u32 = 8;
/// If the round trip is this factor below the target, the path has no queue. The window then grows three times as fast.
const EMPTY_PATH_HEADROOM: f64 = 1.2;
/// The weight of one pong in the smoothed round trip, as in TCP.
const SMOOTHING: f64 = 0.125;
/// Interval at which it halves the window for one round trip, to learn how much of the queue is its own. BBR has the same.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// If half the window keeps this part of the rate, nobody else takes the room.
const KEPT_RATE: f64 = 0.85;
/// The length of a drain, in round trips of the full queue. The other senders need one to notice it.
const DRAIN_ROUND_TRIPS: f64 = 2.0;
/// A drain ends early if the round trip is within this factor of the shortest.
const DRAINED_FACTOR: f64 = 1.1;

/// The answer to one ping.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) sent: Instant,
    pub(super) answered: Instant,
    /// Bytes that were under way when the ping left. They have all arrived since.
    pub(super) in_flight: u64,
    /// The limit at that time.
    pub(super) limit: u64,
    /// Bytes since the ping before.
    pub(super) covered: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// The window doubles in each round trip. This counts the late pongs since it last did.
    SlowStart(u32),
    /// It follows the rate. `peak` is its largest size since the last probe.
    Steady { since: Instant, peak: f64 },
    /// Only half of it is used. `rate` is the bytes a second that all of it has carried.
    Probing { since: Instant, rate: f64 },
    /// Only the least window is used. The rate and both round trips are those from before.
    Draining { since: Instant, rate: f64, peak_rtt: Duration, min_rtt: Duration },
}

/// The window of one path.
#[derive(Debug)]
pub(super) struct Window {
    size: f64,
    phase: Phase,
    /// The shortest round trip on this path.
    pub(super) min_rtt: Option<Duration>,
    /// The moving average.
    pub(super) smoothed_rtt: Option<Duration>,
    /// The last probe's round trip, or the lowest average since. Single pongs would take jitter for a queue, and empty the window.
    recent_rtt: Duration,
    has_probed: bool,
    queue: SharedQueue,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: INITIAL_WINDOW,
            phase: Phase::SlowStart(0),
            min_rtt: None,
            smoothed_rtt: None,
            recent_rtt: Duration::MAX,
            has_probed: false,
            queue: SharedQueue::default(),
        }
    }
}

fn find_target(min_rtt: Duration, recent_rtt: Duration) -> Duration {
    let shared = min_rtt.mul_f64(SHARED_TARGET_GAIN) + recent_rtt.saturating_sub(min_rtt).mul_f64(SHARED_QUEUE_GAIN);
    min_rtt.mul_f64(TARGET_GAIN).max(min_rtt + MIN_QUEUE).max(shared)
}

impl Window {
    /// Returns the bytes that may be under way now.
    pub(super) fn limit(&self) -> u64 {
        match self.phase {
            Phase::SlowStart(_) | Phase::Steady { .. } => self.size as u64,
            Phase::Probing { .. } => self.size as u64 / 2,
            Phase::Draining { .. } => MIN_WINDOW as u64,
        }
    }

    /// Returns the round trip that it aims at, once it has measured one.
    pub(super) fn target(&self) -> Option<Duration> {
        Some(find_target(self.min_rtt?, self.recent_rtt))
    }

    pub(super) fn update(&mut self, sample: Sample) {
        let (now, in_flight) = (sample.answered, sample.in_flight as f64);
        let rtt = now.saturating_duration_since(sample.sent).max(Duration::from_micros(1));
        let former_min_rtt = self.min_rtt.unwrap_or(rtt);
        let min_rtt = *self.min_rtt.insert(former_min_rtt.min(rtt));
        let smoothed = self.smoothed_rtt.unwrap_or(rtt).mul_f64(1.0 - SMOOTHING) + rtt.mul_f64(SMOOTHING);
        (self.smoothed_rtt, self.recent_rtt) = (Some(smoothed), self.recent_rtt.min(smoothed));
        let target = find_target(min_rtt, self.recent_rtt);
        let has_queue = find_target(min_rtt, rtt) > find_target(min_rtt, min_rtt);
        let headroom = target.div_duration_f64(rtt).min(2.0);
        // Bytes leave in bursts, so a sender that fills its window has a little less under way at most pings.
        let used =
            if 4 * sample.in_flight >= 3 * sample.limit { in_flight.max(sample.limit as f64) } else { in_flight };
        let (is_late, fitting, rate) = (rtt > target, used * headroom, in_flight / rtt.as_secs_f64());
        self.queue.record_rtt(rtt);
        if matches!(self.phase, Phase::Steady { .. }) {
            self.queue.raise_peak();
        }
        self.has_probed |= matches!(self.phase, Phase::Probing { .. });
        let has_dip = self.queue.has_dip(rtt, min_rtt);
        let has_new_minimum = is_new_minimum(rtt, former_min_rtt);
        let may_drain = self.queue.may_drain(now);
        let peak_rtt = self.queue.peak_rtt.max(rtt);
        let drain = |rate| Phase::Draining { since: now, rate, peak_rtt, min_rtt: former_min_rtt };
        self.phase = match self.phase {
            // So few bytes say nothing about the path's rate.
            Phase::SlowStart(_) if in_flight < MIN_WINDOW => self.phase,
            // The start of a burst is in time even if its end fills a queue.
            Phase::SlowStart(late) if !is_late && 2.0 * in_flight < self.size => {
                Phase::SlowStart(late.saturating_sub(1))
            }
            Phase::SlowStart(_) if !is_late => {
                self.resize(2.0 * in_flight);
                Phase::SlowStart(0)
            }
            Phase::SlowStart(late @ ..SLOW_START_EXIT) => {
                self.resize(self.size.max(2.0 * fitting));
                Phase::SlowStart(late + if rtt > target + target / 2 { VERY_LATE } else { 1 })
            }
            Phase::SlowStart(_) => {
                self.resize(fitting.max(self.size / 4.0));
                Phase::Steady { since: now, peak: self.size }
            }
            // The first dip is usually the end of its own slow start.
            Phase::Steady { .. } if has_dip && !self.has_probed => Phase::Probing { since: now, rate },
            Phase::Steady { .. } if may_drain && (has_dip || has_new_minimum) => drain(rate),
            Phase::Probing { rate, .. } if may_drain && has_new_minimum => drain(rate),
            Phase::Steady { since, peak } => {
                // A sender that has little to send keeps its window, and one stall does not take all of it.
                let goal = if is_late { fitting.clamp(self.size / 2.0, self.size) } else { fitting.max(self.size) };
                let weight = sample.covered as f64 / self.size * if headroom > EMPTY_PATH_HEADROOM { 3.0 } else { 1.0 };
                self.resize(self.size + (goal - self.size) * weight.min(1.0));
                match has_queue && (self.size < peak / 2.0 || now >= since + PROBE_INTERVAL) {
                    true => Phase::Probing { since: now, rate },
                    false => Phase::Steady { since, peak: peak.max(self.size) },
                }
            }
            Phase::Probing { since, .. } if sample.sent < since => Phase::Probing { since, rate },
            Phase::Probing { .. } if in_flight > (self.size + MIN_WINDOW) / 2.0 => self.phase,
            // Half of it still keeps a queue, and that is its own.
            Phase::Probing { rate: before, .. } if has_queue && rate > before * KEPT_RATE && self.size > MIN_WINDOW => {
                self.resize(self.size / 2.0);
                Phase::Probing { since: now, rate }
            }
            Phase::Probing { rate, .. } if may_drain && self.queue.has_grown() => drain(rate),
            Phase::Probing { .. } => {
                self.recent_rtt = rtt;
                self.queue.peak_rtt = Duration::ZERO;
                Phase::Steady { since: now, peak: self.size }
            }
            Phase::Draining { since, rate, peak_rtt, min_rtt: min_rtt_before } => {
                let is_empty = rtt < min_rtt_before.mul_f64(DRAINED_FACTOR) && !is_new_minimum(min_rtt, min_rtt_before);
                let length = if is_empty { Duration::ZERO } else { peak_rtt.mul_f64(DRAIN_ROUND_TRIPS) };
                if sample.sent < since + length {
                    return;
                }
                self.end_drain(now, rtt, rate * find_target(min_rtt, rtt).as_secs_f64());
                Phase::Steady { since: now, peak: self.size }
            }
        };
    }

    /// Goes on from the drained path. `fitting` is the window that keeps the former rate there.
    fn end_drain(&mut self, now: Instant, rtt: Duration, fitting: f64) {
        self.recent_rtt = rtt;
        self.smoothed_rtt = Some(rtt);
        self.queue.end_drain(now, rtt);
        // A sender that had little to send keeps a part of its window.
        self.resize(fitting.clamp(self.size / 4.0, self.size));
    }

    fn resize(&mut self, size: f64) {
        self.size = size.clamp(MIN_WINDOW, MAX_WINDOW);
    }
}
