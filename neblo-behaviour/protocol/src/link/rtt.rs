//! Measures round trips, and computes from them how long a probe may take (RFC 6298, and Bamboo: design D2).

use std::time::Duration;

/// Shortest time-out of a probe (design D2).
const SHORTEST_TIME_OUT: Duration = Duration::from_millis(400);
/// Longest time-out of a probe.
pub(super) const LONGEST_TIME_OUT: Duration = Duration::from_secs(3);
/// Longest time-out of a probe on a link with streams.
///
/// Tuned by hand: streams wait during these time-outs. A slow link survives, because anything that arrives within three of them is
/// a sign of life.
pub(super) const LONGEST_BUSY_TIME_OUT: Duration = Duration::from_millis(700);
/// Time-out before any round trip has been measured.
const FIRST_TIME_OUT: Duration = Duration::from_millis(1_000);

/// Estimates the round-trip time of a link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RttEstimator {
    /// `None` before the first answer.
    smoothed: Option<SmoothedRtt>,
}

/// The smoothed round-trip time and its deviation, in microseconds (RFC 6298).
#[derive(Clone, Copy, Debug)]
struct SmoothedRtt {
    mean: u64,
    deviation: u64,
}

impl RttEstimator {
    #[cfg(test)]
    pub(super) fn new(mean: u64, deviation: u64) -> Self {
        Self { smoothed: Some(SmoothedRtt { mean, deviation }) }
    }

    /// Adds a measured round trip. The mean rises as in RFC 6298, but falls faster.
    ///
    /// Probes are rare. A slow one at a busy start would otherwise delay the detection of a death minutes later.
    pub(super) fn update(&mut self, round_trip: Duration) {
        let sample = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
        self.smoothed = Some(match self.smoothed {
            None => SmoothedRtt { mean: sample, deviation: sample / 2 },
            Some(SmoothedRtt { mean, deviation }) if sample < mean => {
                SmoothedRtt { mean: mean.midpoint(sample), deviation: deviation / 2 }
            }
            Some(SmoothedRtt { mean, deviation }) => {
                SmoothedRtt { mean: (mean * 7 + sample) / 8, deviation: (deviation * 3 + (sample - mean)) / 4 }
            }
        });
    }

    /// Returns the time-out of a probe: mean + 4 x deviation, within limits (RFC 6298, and Bamboo: design D2).
    pub(super) fn time_out(&self, longest: Duration) -> Duration {
        let time = self.smoothed.map_or(FIRST_TIME_OUT, |SmoothedRtt { mean, deviation }| {
            Duration::from_micros(mean.saturating_add(deviation.saturating_mul(4)))
        });
        time.clamp(SHORTEST_TIME_OUT, longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_outs_adapt_to_the_link() {
        let after = |samples: &[u64]| {
            let mut rtt = RttEstimator::default();
            samples.iter().for_each(|sample| rtt.update(Duration::from_micros(*sample)));
            rtt.time_out(LONGEST_TIME_OUT)
        };
        assert_eq!(after(&[]), FIRST_TIME_OUT);
        let slow_start = RttEstimator::new(1_000_000, 500_000);
        assert_eq!(slow_start.time_out(LONGEST_BUSY_TIME_OUT), LONGEST_BUSY_TIME_OUT);
        assert_eq!(after(&[1_000_000]), LONGEST_TIME_OUT);
        assert!(after(&[1_000_000, 1_000, 1_000, 1_000]) < Duration::from_millis(500));
        assert_eq!(after(&[1_000; 5]), SHORTEST_TIME_OUT);
        // Round trips alternate between 300 and 500 ms.
        let slow: Vec<u64> = [300_000, 500_000].into_iter().cycle().take(40).collect();
        assert!(after(&slow) > Duration::from_millis(550), "{:?}", after(&slow));
    }
}
