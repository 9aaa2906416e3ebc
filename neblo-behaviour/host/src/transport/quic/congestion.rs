//! The library's BBRv3, for connections that are quiet most of the time.
//!
//! Left alone, it can take the rate of a few probes for that of the line, and is then slow to speed up for a download. So this
//! wrapper tells it when there was nothing to send, and lets it start again after a pause if its window is small.
//!
//! It also leaves out BBR's pacing rate, so the library spreads the window over a round trip. With that rate, each late timer costs
//! packets. BBR takes the loss of speed for the line's, and a busy machine sinks to a tenth. The `ceiling` keeps the queue short instead.
//! While round trips show that a machine stalls, the wrapper allows longer bursts too.

mod ceiling;

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use noq::congestion::{Bbr3Config, Controller, ControllerFactory, ControllerMetrics};
use noq_proto::RttEstimator;

use self::ceiling::Ceiling;

/// The first window: twice that of RFC 9002, because a download starts on up to seven links.
const INITIAL_WINDOW: u64 = 24_000;
/// After a pause, a controller with a smaller window starts again. It reaches this one in two round trips.
const SMALL_WINDOW: u64 = 4 * INITIAL_WINDOW;
/// A connection pauses if it has not used all its speed for this time. It is the shortest time-out after which TCP starts again.
const PAUSE: Duration = Duration::from_secs(1);
/// The library's pacer saves up at most this much sending time. A sender that wakes later loses the rest.
const LONGEST_BURST: Duration = Duration::from_millis(10);

pub(super) struct BbrFactory;

impl ControllerFactory for BbrFactory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(Bbr { inner: start(now, mtu), ceiling: Ceiling::new(now), mtu, last_busy: now, is_idle: false })
    }
}

fn start(now: Instant, mtu: u16) -> Box<dyn Controller> {
    let mut config = Bbr3Config::default();
    config.initial_window(INITIAL_WINDOW);
    Arc::new(config).build(now, mtu)
}

#[derive(Debug)]
struct Bbr {
    inner: Box<dyn Controller>,
    ceiling: Ceiling,
    mtu: u16,
    /// When it started, or last held a packet back.
    last_busy: Instant,
    /// Whether no packet is on its way.
    is_idle: bool,
}

impl Controller for Bbr {
    fn on_packet_sent(&mut self, now: Instant, bytes: u16, number: u64) {
        if std::mem::take(&mut self.is_idle) && now >= self.last_busy + PAUSE {
            self.ceiling.lift();
            if self.window() < SMALL_WINDOW {
                (self.inner, self.last_busy) = (start(now, self.mtu), now);
            }
        }
        self.inner.on_packet_sent(now, bytes, number);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, largest: Option<u64>) {
        self.is_idle = in_flight == 0;
        self.inner.on_end_acks(now, in_flight, app_limited, largest);
        if app_limited {
            // One call either ends the library's mark for "nothing to send", or sets it. So every second probe would lack it.
            self.inner.on_end_acks(now, in_flight, app_limited, largest);
        } else {
            self.last_busy = now;
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.inner.on_mtu_update(mtu);
    }

    fn on_sent(&mut self, now: Instant, bytes: u64, largest: u64) {
        self.inner.on_sent(now, bytes, largest);
    }

    fn on_cwnd_limited(&mut self) {
        self.inner.on_cwnd_limited();
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, number: u64, app_limited: bool, rtt: &RttEstimator) {
        self.inner.on_ack(now, sent, bytes, number, app_limited, rtt);
        self.ceiling.record_round_trip(now, sent, self.inner.window());
        if !app_limited {
            self.ceiling.rise(bytes, self.inner.window());
        }
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, lasts: bool, is_ecn: bool, lost: u64, largest: u64) {
        self.ceiling.record_loss(now, sent, self.inner.window());
        self.inner.on_congestion_event(now, sent, lasts, is_ecn, lost, largest);
    }

    fn on_packet_lost(&mut self, bytes: u16, number: u64, now: Instant) {
        self.inner.on_packet_lost(bytes, number, now);
    }

    fn on_spurious_congestion_event(&mut self) {
        self.inner.on_spurious_congestion_event();
    }

    fn on_ack_frequency_update(&mut self, threshold: u64, delay: Duration) {
        self.inner.on_ack_frequency_update(threshold, delay);
    }

    fn window(&self) -> u64 {
        self.ceiling.limit(self.inner.window())
    }

    fn metrics(&self) -> ControllerMetrics {
        let mut metrics = self.inner.metrics();
        // Only the pacer reads this window. The real one still limits the bytes in flight.
        let pacing_gain = 1.0 + self.ceiling.estimate_stall().div_duration_f64(LONGEST_BURST);
        metrics.congestion_window = (self.window() as f64 * pacing_gain) as u64;
        metrics.pacing_rate = None;
        metrics
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { inner: self.inner.clone_box(), ..*self })
    }

    fn initial_window(&self) -> u64 {
        self.inner.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
