//! The load of one turn, and its result.

use std::time::{Duration, Instant};

use crate::process;

#[derive(Debug, Default)]
pub(crate) struct Measurement {
    pub(crate) latencies: Vec<Duration>,
    pub(crate) duration: Duration,
    /// CPU seconds used by both ends.
    pub(crate) cpu: f64,
}

impl Measurement {
    pub(crate) fn new(began: Instant, latencies: Vec<Duration>) -> Self {
        Self { latencies, duration: began.elapsed(), cpu: 0.0 }
    }

    pub(crate) fn rate(&self) -> f64 {
        self.latencies.len() as f64 / self.duration.as_secs_f64()
    }

    pub(crate) fn cpu_us(&self) -> f64 {
        self.cpu * 1e6 / self.latencies.len() as f64
    }
}

/// Runs an exchange, and adds the CPU seconds that it used.
pub(crate) async fn measure_cpu(
    exchange: impl Future<Output = anyhow::Result<Measurement>>,
) -> anyhow::Result<Measurement> {
    let before = process::cpu()?;
    let measurement = exchange.await?;
    Ok(Measurement { cpu: process::cpu()? - before, ..measurement })
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) size: usize,
    pub(crate) in_flight: usize,
    pub(crate) duration: Duration,
}
