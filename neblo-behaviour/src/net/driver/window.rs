//! The congestion window: how many bytes a connection keeps under way (design D42).
//!
//! Relays drop nothing, so only the round trip shows a queue. The window follows the measured rate, times a target for the round trip.
//! That target lies a little above the round trip of the empty path.

use std::time::{Duration, Instant};

/// The windows have at least two records, so that one can travel while the other is confirmed.
const MIN_WINDOW: f64 = 32.0 * 1024.0;
/// Half a second of a line of 2 Mbit/s.
const INITIAL_WINDOW: f64 = 128.0 * 1024.0;
/// The most that a connection keeps for sending again.
const MAX_WINDOW: f64 = crate::net::segments::MAX_KEPT as f64;
/// The target, in round trips of the empty path.
const TARGET_GAIN: f64 = 1.4;
/// The target, in round trips with half the window. This one counts where others keep a queue. Above 4/3, two connections in one queue
/// would drive each other up.
const SHARED_TARGET_GAIN: f64 = 1.25;
/// The target allows at least this queue. Busy computers delay bytes that long without any.
const MIN_QUEUE: Duration = Duration::from_millis(25);
/// Late round trips in a row that end the slow start. A lost packet makes one or two late.
const SLOW_START_EXIT: u32 = 3;
/// Interval at which it halves the window for one round trip, to learn how much of the queue is its own. BBR has the same.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// The answer to one ping.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) sent: Instant,
    pub(super) answered: Instant,
    /// Bytes that were under way when the ping left. They have all arrived since.
    pub(super) in_flight: u64,
    /// Bytes since the ping before.
    pub(super) covered: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// The window doubles in each round trip. This counts the late ones in a row.
    SlowStart(u32),
    /// It follows the rate. `peak` is its largest size since the last probe.
    Steady { since: Instant, peak: f64 },
    /// Only half of it is used.
    Probing { since: Instant },
}

/// The window of one path.
#[derive(Debug)]
pub(super) struct Window {
    size: f64,
    phase: Phase,
    /// The shortest round trip on this path.
    pub(super) min_rtt: Option<Duration>,
    /// The shortest one since the last probe.
    recent_rtt: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: INITIAL_WINDOW, phase: Phase::SlowStart(0), min_rtt: None, recent_rtt: Duration::MAX }
    }
}

impl Window {
    /// Returns the bytes that may be under way now.
    pub(super) fn limit(&self) -> u64 {
        (if matches!(self.phase, Phase::Probing { .. }) { self.size / 2.0 } else { self.size }) as u64
    }

    /// Returns the round trip that it aims at, once it has measured one.
    pub(super) fn target(&self) -> Option<Duration> {
        let alone = self.min_rtt?.mul_f64(TARGET_GAIN).max(self.min_rtt? + MIN_QUEUE);
        Some(alone.max(self.recent_rtt.mul_f64(SHARED_TARGET_GAIN)))
    }

    pub(super) fn update(&mut self, sample: Sample) {
        let (now, in_flight) = (sample.answered, sample.in_flight as f64);
        let rtt = now.saturating_duration_since(sample.sent).max(Duration::from_micros(1));
        self.min_rtt = Some(self.min_rtt.unwrap_or(rtt).min(rtt));
        self.recent_rtt = self.recent_rtt.min(rtt);
        let target = self.target().unwrap_or(rtt);
        let (is_late, fitting) = (rtt > target, in_flight * target.div_duration_f64(rtt).min(2.0));
        self.phase = match self.phase {
            Phase::SlowStart(_) if !is_late => {
                self.resize(self.size.max(2.0 * in_flight));
                Phase::SlowStart(0)
            }
            // So few bytes say nothing about the path's rate.
            Phase::SlowStart(_) if in_flight < MIN_WINDOW => self.phase,
            Phase::SlowStart(late) if late + 1 < SLOW_START_EXIT => Phase::SlowStart(late + 1),
            Phase::SlowStart(_) => {
                self.resize(fitting.max(self.size / 2.0));
                Phase::Steady { since: now, peak: self.size }
            }
            Phase::Steady { since, peak } => {
                // A sender that has little to send keeps its window, and one stall does not take all of it.
                let goal = if is_late { fitting.clamp(self.size / 2.0, self.size) } else { fitting.max(self.size) };
                self.resize(self.size + (goal - self.size) * (sample.covered as f64 / self.size).min(1.0));
                match is_late && (self.size < peak / 2.0 || now >= since + PROBE_INTERVAL) {
                    true => Phase::Probing { since: now },
                    false => Phase::Steady { since, peak: peak.max(self.size) },
                }
            }
            Phase::Probing { since } if sample.sent >= since && in_flight <= (self.size + MIN_WINDOW) / 2.0 => {
                self.recent_rtt = rtt;
                Phase::Steady { since: now, peak: self.size }
            }
            Phase::Probing { .. } => self.phase,
        };
    }

    fn resize(&mut self, size: f64) {
        self.size = size.clamp(MIN_WINDOW, MAX_WINDOW);
    }
}
