//! The peers' behaviour in every kind of run: online times, queries and latencies.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng;

use crate::draws::{exponential, pareto};
use crate::traces::{Latencies, Lifetimes};

/// Microseconds of churn before the start of a run with [`Start::Aged`].
pub(crate) const AGE: f64 = 160.0 * 3_600e6;

/// The peers' behaviour. The default is the evaluation in paths paper §5.
#[derive(Clone, Debug, PartialEq)]
pub struct World {
    /// Number of peers, online or offline.
    pub peers: u32,
    /// Number of contents. Each belongs to a random peer.
    pub contents: u32,
    /// How peers arrive and leave. `None`: they stay.
    pub churn: Option<Churn>,
    /// Recorded online times that replace `churn`.
    pub lifetimes: Option<Arc<Lifetimes>>,
    /// Peers that are online at the start.
    pub start: Start,
    /// Contents that peers ask for.
    pub wanted: Wanted,
    /// When a peer starts its next query.
    pub asking: Asking,
    /// Mean time between queries.
    pub query_every: Duration,
    /// How often a failed query is retried.
    pub retries: u8,
    /// Delay before a retry.
    pub retry_after: Duration,
    /// How long a lookup waits for answers.
    pub window: Duration,
    /// Shortest and longest one-way latency. Each pair has a fixed value between them.
    pub latency: (Duration, Duration),
    /// One-way latencies that replace `latency`.
    pub matrix: Option<Arc<Latencies>>,
}

/// Pareto distribution of both online and offline times.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Churn {
    /// The exponent.
    pub alpha: f64,
    /// The shortest time.
    pub beta: Duration,
}

/// Peers that are online at the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// All of them, as new peers.
    Together,
    /// Those that are online after 160 hours of churn.
    Aged,
}

/// Contents that a peer asks for, never its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// Any content. The request fails if the owner is offline.
    Any,
    /// A content whose owner is online.
    Present,
}

/// When a peer starts its next query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asking {
    /// Some time after it started the last one (a Poisson process), whatever the result.
    Always,
    /// Some time after the last one succeeded or failed.
    InTurn,
    /// Never.
    Never,
}

impl Default for World {
    fn default() -> Self {
        Self {
            peers: 6_400,
            contents: 12_800,
            churn: Some(Churn { alpha: 0.83, beta: Duration::from_secs(1_560) }),
            lifetimes: None,
            start: Start::Together,
            wanted: Wanted::Any,
            asking: Asking::Always,
            query_every: Duration::from_secs(3_600),
            retries: 3,
            retry_after: Duration::from_secs(300),
            window: Duration::from_secs(6),
            latency: (Duration::from_millis(5), Duration::from_millis(60)),
            matrix: None,
        }
    }
}

/// A peer's state at the start.
pub(crate) struct Beginning {
    pub(crate) present: bool,
    /// When it arrived or left, in microseconds; 0 or earlier.
    pub(crate) since: f64,
    /// When it next arrives or leaves: all recorded times, or only the first drawn one.
    pub(crate) turns: Vec<Duration>,
}

impl World {
    /// Returns a peer's state at the start, recorded or drawn.
    pub(crate) fn begin(&self, peer: u32, rng: &mut dyn Rng) -> Beginning {
        let (mut present, mut since) = (true, 0.0);
        if let Some(lifetimes) = &self.lifetimes {
            let (present, turns) = lifetimes.of(peer);
            return Beginning { present, since, turns: turns.iter().map(|at| Duration::from_micros(*at)).collect() };
        }
        let Some(Churn { alpha, beta }) = self.churn else { return Beginning { present, since, turns: Vec::new() } };
        let beta = beta.as_micros() as f64;
        let mut until = pareto(rng, alpha, beta);
        if self.start == Start::Aged {
            present = rng.next_u64() & 1 == 0;
            since = -AGE;
            until -= AGE;
            while until < 0.0 {
                (present, since) = (!present, until);
                until += pareto(rng, alpha, beta);
            }
        }
        Beginning { present, since, turns: vec![Duration::from_micros(until as u64)] }
    }

    /// Time until a peer's next arrival or departure. `None` for recorded times, which are known from the start.
    pub(crate) fn next_turn(&self, rng: &mut dyn Rng) -> Option<Duration> {
        let Churn { alpha, beta } = self.churn.filter(|_| self.lifetimes.is_none())?;
        Some(Duration::from_micros(pareto(rng, alpha, beta.as_micros() as f64) as u64))
    }

    /// Time until a peer's next query. `None` if it never asks.
    pub(crate) fn next_query(&self, rng: &mut dyn Rng) -> Option<Duration> {
        let mean = self.query_every.as_micros() as f64;
        (self.asking != Asking::Never).then(|| Duration::from_micros(exponential(rng, mean) as u64))
    }

    /// Returns an error if the parameters make no sense.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let churn_ok = self.churn.is_none_or(|churn| churn.alpha > 0.05 && !churn.beta.is_zero());
        let rules = [
            (churn_ok, "alpha is above 0.05 and beta longer than nothing"),
            (!self.query_every.is_zero(), "the time between queries is longer than nothing"),
            (self.latency.0 <= self.latency.1, "the shortest latency is at most the longest"),
            (self.latency.1 <= Duration::from_secs(60), "the longest latency is at most a minute"),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule))
    }
}
