//! Lets people's downloads come before those of keepers, who can wait.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::io::{AsyncRead, AsyncWrite};
use neblo_behaviour::swarm::clock::{Clock, Sleep};
use parking_lot::Mutex;

/// People take precedence once they get so many bytes within [`BUSY_FOR`]. With fewer, anybody could cheaply test whether two
/// publications have one owner.
const BUSY_BYTES: usize = 256 * 1024;
const BUSY_FOR: Duration = Duration::from_secs(2);
/// A keeper then gets one record in this time, so that its stream does not count as silent.
const TRICKLE_EVERY: Duration = Duration::from_millis(250);
const TRICKLE_BYTES: usize = 16_000;

#[derive(Debug, Default)]
struct Load {
    /// When the count began, and the bytes since then.
    counted: Option<(Instant, usize)>,
    busy_until: Option<Instant>,
}

/// The load that people put on this node's line. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Precedence {
    load: Arc<Mutex<Load>>,
    clock: Clock,
}

impl Precedence {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { load: Arc::default(), clock }
    }

    pub(crate) fn wrap<S>(&self, stream: S, is_for_keeper: bool) -> RankedStream<S> {
        RankedStream { stream, precedence: self.clone(), is_for_keeper, pause: None }
    }

    fn record(&self, bytes: usize) {
        let (mut load, now) = (self.load.lock(), self.clock.now());
        let (since, before) = load.counted.filter(|(since, _)| now < *since + BUSY_FOR).unwrap_or((now, 0));
        load.counted = Some((since, before.saturating_add(bytes))).filter(|(_, all)| *all < BUSY_BYTES);
        if load.counted.is_none() {
            load.busy_until = Some(now + BUSY_FOR);
        }
    }

    fn is_busy(&self) -> bool {
        self.load.lock().busy_until.is_some_and(|until| self.clock.now() < until)
    }
}

/// A stream that counts as a person's, or yields to theirs.
pub(crate) struct RankedStream<S> {
    stream: S,
    precedence: Precedence,
    is_for_keeper: bool,
    pause: Option<Sleep>,
}

impl<S: AsyncRead + Unpin> AsyncRead for RankedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RankedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(pause) = &mut self.pause {
            ready!(Pin::new(pause).poll(cx));
            self.pause = None;
        }
        let must_yield = self.is_for_keeper && self.precedence.is_busy();
        let portion = buf.get(..TRICKLE_BYTES).filter(|_| must_yield).unwrap_or(buf);
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, portion))?;
        if must_yield {
            let share = TRICKLE_EVERY.mul_f64(written as f64 / TRICKLE_BYTES as f64);
            self.pause = Some(self.precedence.clock.sleep(share));
        } else if !self.is_for_keeper {
            self.precedence.record(written);
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::io::{AsyncWriteExt, sink};

    use super::*;

    #[test]
    fn a_keeper_gets_a_trickle_only_while_people_download() {
        neblo_testing::run(async |net| {
            let (precedence, data) = (Precedence::new(net.clock().clone()), vec![0; BUSY_BYTES]);
            let (mut person, mut keeper) = (precedence.wrap(sink(), false), precedence.wrap(sink(), true));
            person.write_all(&data[1..]).await.unwrap();
            assert_eq!(keeper.write(&data).await.unwrap(), BUSY_BYTES);
            person.write_all(&data).await.unwrap();
            assert_eq!(keeper.write(&data).await.unwrap(), TRICKLE_BYTES);
            assert_eq!(person.write(&data).await.unwrap(), BUSY_BYTES);
        });
    }
}
