//! Requests and responses between two nodes, measured in turn for NEBLO and libp2p.

use std::time::Duration;

use crate::figures::{Figures, median, percentile};
use crate::measurement::{Load, Measurement, measure_cpu};
use crate::messaging::Messaging;
use crate::request_response::RequestResponse;
use crate::transport::Medium;

/// Size of a request and of its response.
pub(crate) const SIZES: [usize; 2] = [64, 64 * 1024];
pub(crate) const IN_FLIGHT: [usize; 2] = [1, 32];
/// Measurements of each side. A figure is their median.
const TURNS: usize = 5;
const TURN: Duration = Duration::from_millis(1_500);
/// Unmeasured time before the first measurement.
const WARM: Duration = Duration::from_millis(500);

/// The common name of an exchange's figures.
pub(crate) fn name(medium: Medium, size: usize, in_flight: usize) -> String {
    format!("{}.{size}.{in_flight}", medium.name())
}

/// Measures every exchange whose name starts with `only`.
pub(crate) async fn measure(lazy: bool, only: &str) -> anyhow::Result<Figures> {
    let mut figures = Figures::default();
    for medium in [Medium::Memory, Medium::Tcp] {
        let neblo = Messaging::start(medium, lazy).await?;
        let libp2p = RequestResponse::start(medium, lazy).await?;
        for size in SIZES {
            for in_flight in IN_FLIGHT {
                let name = name(medium, size, in_flight);
                if !name.starts_with(only) {
                    continue;
                }
                let warm = Load { size, in_flight, duration: WARM };
                neblo.exchange(warm).await?;
                libp2p.exchange(warm).await?;
                let (mut ours, mut theirs) = (Vec::new(), Vec::new());
                for _ in 0..TURNS {
                    let load = Load { duration: TURN, ..warm };
                    ours.push(measure_cpu(neblo.exchange(load)).await?);
                    theirs.push(measure_cpu(libp2p.exchange(load)).await?);
                }
                figures.extend(&name, summarise("neblo", ours));
                figures.extend(&name, summarise("libp2p", theirs));
            }
        }
    }
    Ok(figures)
}

fn summarise(side: &str, turns: Vec<Measurement>) -> Figures {
    let mut figures = Figures::default();
    figures.set(format!("{side}.rate"), median(turns.iter().map(Measurement::rate).collect()));
    figures.set(format!("{side}.cpu_us"), median(turns.iter().map(Measurement::cpu_us).collect()));
    let mut latencies: Vec<_> = turns.into_iter().flat_map(|turn| turn.latencies).collect();
    figures.set(format!("{side}.p50_ms"), percentile(&mut latencies, 0.5));
    figures.set(format!("{side}.p99_ms"), percentile(&mut latencies, 0.99));
    figures
}
