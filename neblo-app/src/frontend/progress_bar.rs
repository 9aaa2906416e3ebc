//! Progress bars for bytes.

use std::collections::VecDeque;
use std::fmt;
use std::time::{Duration, Instant};

use indicatif::{BinaryBytes, HumanDuration, ProgressBar, ProgressState, ProgressStyle, style::ProgressTracker};

use crate::frontend::output::Output;

/// The rate is an average over this time. On a slow path, data arrives in steps of up to 4 s.
const AVERAGE_OVER: Duration = Duration::from_secs(10);
/// No rate is shown before this time. At first, a rate limit lets a quarter of a second's data pass at once.
const SHOW_AFTER: Duration = Duration::from_secs(1);
/// Least time between two samples, which limits their number.
const SAMPLE_EVERY: Duration = Duration::from_millis(200);

/// Creates a bar. It is hidden unless a user watches the terminal.
pub(crate) fn create_bar(out: Output, message: &'static str) -> ProgressBar {
    if !out.interactive() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(0).with_message(message);
    show_bytes(&bar);
    bar
}

/// Makes a bar show bytes, their rate from now on, and the time left.
pub(crate) fn show_bytes(bar: &ProgressBar) {
    let template = "{msg} [{bar:30}] {binary_bytes}/{binary_total_bytes} {rate}";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style.progress_chars("=> ").with_key("rate", Rate::default()));
    }
}

/// The rate of the last seconds. `indicatif` estimates its first rate from two events, and takes half a minute to forget it.
#[derive(Clone, Debug, Default)]
struct Rate {
    /// Oldest first.
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    position: u64,
}

impl Rate {
    fn record(&mut self, position: u64, now: Instant) {
        let age = |sample: &Sample| now.saturating_duration_since(sample.at);
        if self.samples.back().is_none_or(|last| age(last) >= SAMPLE_EVERY) {
            self.samples.push_back(Sample { at: now, position });
        }
        while self.samples.get(1).is_some_and(|second| age(second) >= AVERAGE_OVER) {
            self.samples.pop_front();
        }
    }

    /// Returns the bytes a second. `None` at first, and when nothing arrives.
    fn measure(&self, position: u64, now: Instant) -> Option<f64> {
        let oldest = self.samples.front()?;
        let took = now.saturating_duration_since(oldest.at);
        let bytes = position.saturating_sub(oldest.position);
        // Precise enough for a rate shown to users.
        (took >= SHOW_AFTER && bytes > 0).then(|| bytes as f64 / took.as_secs_f64())
    }
}

impl ProgressTracker for Rate {
    fn clone_box(&self) -> Box<dyn ProgressTracker> {
        Box::new(self.clone())
    }

    fn tick(&mut self, state: &ProgressState, now: Instant) {
        self.record(state.pos(), now);
    }

    fn reset(&mut self, _: &ProgressState, _: Instant) {
        self.samples.clear();
    }

    fn write(&self, state: &ProgressState, out: &mut dyn fmt::Write) {
        if let Some(rate) = self.measure(state.pos(), Instant::now()) {
            let left = state.len().unwrap_or_default().saturating_sub(state.pos());
            let left = Duration::try_from_secs_f64(left as f64 / rate).unwrap_or(Duration::MAX);
            // A text in memory takes everything.
            let _written = write!(out, "{}/s {:#}", BinaryBytes(rate as u64), HumanDuration(left));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_rate_is_that_of_the_last_seconds() {
        let (mut rate, mut now, mut position) = (Rate::default(), Instant::now(), 500 * MIB);
        rate.record(position, now);
        // A rate limit lets this pass at once.
        position += MIB / 2;
        // Adds `step` bytes every 100 ms. Returns the rate in MiB/s after each step.
        let mut go_on = |steps: u32, step: u64| -> Vec<Option<f64>> {
            let each = |_| {
                now += Duration::from_millis(100);
                position += step;
                rate.record(position, now);
                rate.measure(position, now).map(|rate| rate / MIB as f64)
            };
            (0..steps).map(each).collect()
        };
        let is_about_two = |rate: &Option<f64>| rate.is_some_and(|rate| (1.99..2.01).contains(&rate));
        let first = go_on(300, MIB / 5);
        assert!(first[..9].iter().all(Option::is_none), "{first:?}");
        assert!(first[9..].iter().all(|rate| rate.is_some_and(|rate| (1.99..2.51).contains(&rate))), "{first:?}");
        assert!(first[110..].iter().all(is_about_two), "{first:?}");
        let pause = go_on(110, 0);
        assert!(pause.is_sorted_by(|before, after| before >= after), "{pause:?}");
        assert_eq!(pause.last(), Some(&None));
        let again = go_on(110, MIB / 5);
        assert!(again.iter().flatten().all(|rate| *rate < 2.01), "{again:?}");
        assert!(again.last().is_some_and(is_about_two), "{again:?}");
        assert!(rate.samples.len() < 60);
    }
}
