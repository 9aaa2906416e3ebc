//! Limits a connection's window while a queue stands on its line (design D34).
//!
//! BBR overlooks single losses, so it takes more than its share beside Cubic. Here, round trips tell the two kinds of loss apart:
//!
//! | queue | loss | the ceiling |
//! |---|---|---|
//! | none | any | rises ever faster, until it is gone |
//! | short | none | rises as Cubic's window does |
//! | short | some | falls as Cubic's window does, or less if the queue is very short |
//! | long | any | falls until the queue is short |

use std::time::{Duration, Instant};

/// A shorter queue counts as none. Jitter adds to it, because Wi-Fi or a busy machine can delay all packets of a round trip.
const LEAST_QUEUE: Duration = Duration::from_millis(2);
/// A longer one counts whatever the jitter. On a busy machine, a limit of 3 ms halved the speed of a line with 1 % loss.
const SURE_QUEUE: Duration = Duration::from_millis(15);
/// The jitter is a mean over about so many packets.
const JITTER_PACKETS: u32 = 64;
/// Delayed acknowledgements and the pacer's bursts cause up to this jitter. More of it shows that a machine stalls.
const USUAL_JITTER: Duration = Duration::from_millis(10);
/// A stall lasts up to so many times that further jitter. TCP allows the same multiple in its time-out (RFC 6298).
const STALL_PER_JITTER: u32 = 4;
/// A longer queue lowers the ceiling without a loss. With the probes of BBR on top, a ping gains less than 100 ms.
const LONG_QUEUE: Duration = Duration::from_millis(60);
/// The least part of the window that one cut leaves, and the bytes that a round trip adds. They are Cubic's (RFC 9438, 4.3).
const BETA: f64 = 0.7;
const STEP: f64 = 0.53 * 1200.0;
/// After so many round trips without a queue, the ceiling doubles in each. It rises tenfold in the first 35, and Cubic keeps up.
const CALM_ROUNDS: u32 = 256;
/// Losses leave four packets, as in BBR.
const LEAST_AFTER_LOSS: f64 = 4.0 * 1200.0;
/// Delay leaves ten, because a sender that heeds only losses keeps the queue long whatever this one does.
const LEAST_AFTER_DELAY: f64 = 10.0 * 1200.0;
/// The shortest round trip counts for one to two such periods, because routes change. BBR empties its queue every 5 s.
const BASE_PERIOD: Duration = Duration::from_secs(30);

/// The shortest round trip of this period and of the last.
#[derive(Clone, Copy, Debug)]
struct Shortest {
    began: Instant,
    periods: [Duration; 2],
}

impl Shortest {
    fn get(&self) -> Duration {
        self.periods[0].min(self.periods[1])
    }

    fn record(&mut self, now: Instant, round_trip: Duration, begins_period: bool) {
        if begins_period {
            (self.began, self.periods) = (now, [round_trip, self.periods[0]]);
        }
        self.periods[0] = self.periods[0].min(round_trip);
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Ceiling {
    /// Infinite while there is none.
    bytes: f64,
    /// Packets from before the last cut cause no further one.
    last_cut: Instant,
    /// The round trip without a queue.
    base: Shortest,
    /// Its periods are round trips. A queue stands only if it delays all their packets.
    recent: Shortest,
    /// How much longer than that a packet takes.
    jitter: Duration,
    /// Round trips since a queue last stood.
    calm_rounds: u32,
}

impl Ceiling {
    pub(super) fn new(now: Instant) -> Self {
        let unknown = Shortest { began: now, periods: [Duration::MAX; 2] };
        Self {
            bytes: f64::INFINITY,
            last_cut: now,
            base: unknown,
            recent: unknown,
            jitter: Duration::ZERO,
            calm_rounds: 0,
        }
    }

    pub(super) fn limit(&self, window: u64) -> u64 {
        window.min(self.bytes as u64)
    }

    pub(super) fn lift(&mut self) {
        self.bytes = f64::INFINITY;
    }

    fn has_queue(&self) -> bool {
        self.recent.get().saturating_sub(self.base.get()) > SURE_QUEUE.min(LEAST_QUEUE + self.jitter)
    }

    /// Returns how long a busy machine at either end may hold packets back. A queue delays all packets alike, and a stall does not.
    pub(super) fn estimate_stall(&self) -> Duration {
        self.jitter.saturating_sub(USUAL_JITTER) * STALL_PER_JITTER
    }

    /// Records the round trip of a packet. `window` is the controller's own, here and below.
    pub(super) fn record_round_trip(&mut self, now: Instant, sent: Instant, window: u64) {
        let (round_trip, begins_round) = (now.saturating_duration_since(sent), sent > self.recent.began);
        self.base.record(now, round_trip, now >= self.base.began + BASE_PERIOD);
        self.recent.record(now, round_trip, begins_round);
        self.jitter = (self.jitter * (JITTER_PACKETS - 1) + (round_trip - self.recent.get())) / JITTER_PACKETS;
        if self.has_queue() {
            self.calm_rounds = 0;
            let part = self.find_part(LONG_QUEUE + self.estimate_stall());
            self.cut(now, sent, window, part, LEAST_AFTER_DELAY);
        } else if self.limit(window) == window {
            self.lift();
        } else if begins_round {
            self.calm_rounds = CALM_ROUNDS.min(self.calm_rounds + 1);
        }
    }

    /// Records that so many bytes have arrived, while more waited to be sent.
    pub(super) fn rise(&mut self, bytes: u64, window: u64) {
        if self.limit(window) < window {
            let in_a_round = (STEP / self.bytes).max(f64::from(self.calm_rounds) / f64::from(CALM_ROUNDS));
            self.bytes += in_a_round * bytes as f64;
        }
    }

    pub(super) fn record_loss(&mut self, now: Instant, sent: Instant, window: u64) {
        if self.has_queue() {
            // Twice what empties the queue. With less, Cubic keeps under a third beside a queue of 5 ms.
            self.cut(now, sent, window, self.find_part(Duration::ZERO).powi(2), LEAST_AFTER_LOSS);
        }
    }

    /// Returns the part of the window with which the queue shrinks to this time.
    fn find_part(&self, queue: Duration) -> f64 {
        self.base.get().saturating_add(queue).div_duration_f64(self.recent.get())
    }

    fn cut(&mut self, now: Instant, sent: Instant, window: u64, part: f64, least: f64) {
        if part < 1.0 && sent > self.last_cut {
            let lower = (self.limit(window) as f64 * part.max(BETA)).max(least);
            (self.bytes, self.last_cut) = (self.bytes.min(lower), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use neblo_behaviour::Clock;

    use super::*;

    const WINDOW: u64 = 100_000;

    /// Sends a window in each round trip, and loses a packet in the last if `loses`. Returns the window after each stage, in kB.
    fn run<const N: usize>(stages: [(u64, usize, bool); N]) -> [u64; N] {
        let mut now = Clock::system().now();
        let mut ceiling = Ceiling::new(now);
        stages.map(|(milliseconds, rounds, loses)| {
            let mut sent = now;
            for _ in 0..rounds {
                sent = now + Duration::from_micros(1);
                now = sent + Duration::from_millis(milliseconds);
                ceiling.record_round_trip(now, sent, WINDOW);
                ceiling.rise(ceiling.limit(WINDOW), WINDOW);
            }
            for _ in 0..3 * usize::from(loses) {
                ceiling.record_loss(now, sent, WINDOW);
            }
            ceiling.limit(WINDOW) / 1000
        })
    }

    #[test]
    fn only_a_loss_behind_a_standing_queue_costs_speed() {
        assert_eq!(run([(40, 2, true), (41, 2, true), (90, 1, true), (90, 9, false)]), [100; 4]);
        assert_eq!(run([(40, 2, false), (64, 2, true), (64, 10, false), (40, 15, false)]), [100, 70, 76, 100]);
        assert_eq!(run([(40, 2, false), (45, 2, true)]), [100, 79]);
    }

    #[test]
    fn jitter_hides_only_a_very_short_queue() {
        let is_seen = |queue: u64| {
            let mut now = Clock::system().now();
            let mut ceiling = Ceiling::new(now);
            for milliseconds in [40].into_iter().chain([40 + queue, 80].repeat(100)) {
                now += Duration::from_millis(100);
                ceiling.record_round_trip(now, now - Duration::from_millis(milliseconds), WINDOW);
            }
            ceiling.has_queue()
        };
        assert_eq!([8, 16].map(is_seen), [false, true]);
    }

    #[test]
    fn a_busy_machine_is_no_long_queue() {
        // Each burst has 16 packets. They all wait 100 ms, and each one waits `spread` longer than the one before.
        let send_bursts = |spread: Duration| {
            let mut now = Clock::system().now();
            let mut ceiling = Ceiling::new(now);
            ceiling.record_round_trip(now, now, WINDOW);
            for _ in 0..40 {
                let sent = now + Duration::from_micros(1);
                for packet in 0..16 {
                    now = sent + Duration::from_millis(100) + spread * packet;
                    ceiling.record_round_trip(now, sent, WINDOW);
                }
                ceiling.rise(ceiling.limit(WINDOW), WINDOW);
            }
            ceiling
        };
        let queued = send_bursts(Duration::from_millis(1));
        assert_eq!((queued.limit(WINDOW) / 1000, queued.estimate_stall()), (12, Duration::ZERO));
        let stalled = send_bursts(Duration::from_millis(6));
        assert!(stalled.limit(WINDOW) > WINDOW / 2, "{stalled:?}");
    }

    #[test]
    fn a_long_queue_lowers_the_ceiling_until_it_proves_to_be_a_longer_route() {
        assert_eq!(run([(40, 2, false), (200, 2, false), (200, 20, false), (200, 330, false)]), [100, 70, 12, 100]);
    }
}
