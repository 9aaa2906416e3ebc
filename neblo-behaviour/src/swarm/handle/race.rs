//! Opens a stream to one of several publishers. A silent one does not hold it up.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use neblo_protocol::interface::{Failure, Hit};

use crate::swarm::clock::Clock;

/// Time limit of the first race. It grows by half after each failure. Tuned by hand: a stream opens within a second, and a publisher that
/// has moved is found again only by another lookup.
const FIRST_TIME_LIMIT: Duration = Duration::from_secs(3);
/// Longest time limit of a race. On an overloaded path, a handshake can wait over 10 s behind other streams, and so would each further one.
const LONGEST_TIME_LIMIT: Duration = Duration::from_secs(25);
/// Time before another publisher is tried beside the first. Tuned by hand: a stream usually opens within half a second.
const HEAD_START: Duration = Duration::from_secs(1);

/// Tries the publishers of several hits, and keeps the first stream that opens.
///
/// A publisher that has moved or restarted may still be listed under its former path, which never answers.
#[derive(Debug)]
pub struct Race {
    clock: Clock,
    time_limit: Duration,
}

impl Default for Race {
    fn default() -> Self {
        Self::with_clock(Clock::system())
    }
}

impl Race {
    /// Creates a race on this clock, such as that of a [`Handle`](super::Handle::clock). The default runs on the system's clock.
    pub fn with_clock(clock: Clock) -> Self {
        Self { clock, time_limit: FIRST_TIME_LIMIT }
    }

    /// Connects to the publisher of `first`. After each second without a stream, it also tries the hit that `next` returns.
    ///
    /// `connect` opens a stream, for example with `Handle::connect`. The result is the first stream with its
    /// hit, or a failure when no attempt is left. The first race lasts 3 s at most. Each failure gives the next race more time, up to
    /// 25 s.
    pub async fn run<T, F>(
        &mut self,
        first: Hit,
        mut next: impl FnMut() -> Option<Hit>,
        mut connect: impl FnMut(Hit) -> F,
    ) -> (Hit, Result<T, Failure>)
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut start = |hit: Hit| {
            let connecting = connect(hit.clone());
            async move { (hit, connecting.await) }
        };
        let mut running = FuturesUnordered::from_iter([start(first.clone())]);
        let race = async {
            loop {
                if let Ok(Some((hit, connected))) = self.clock.timeout(HEAD_START, running.next()).await
                    && (connected.is_ok() || running.is_empty())
                {
                    return (hit, connected);
                }
                running.extend(next().map(&mut start));
            }
        };
        let (hit, connected) =
            self.clock.timeout(self.time_limit, race).await.unwrap_or((first, Err(Failure::TimedOut)));
        if connected.is_err() {
            self.time_limit = self.time_limit.saturating_add(self.time_limit / 2).min(LONGEST_TIME_LIMIT);
        }
        (hit, connected)
    }
}
