//! The traffic of the streams on one connection. It shows that the peer is alive, and how closely the node must watch it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use neblo_protocol::context::Time;
use neblo_protocol::interface::StreamLoad;

/// Microseconds for which any traffic keeps a link busy. That is long enough for one probe.
const BUSY_FOR: u64 = 900_000;
/// Each byte adds this many. So more than 32 KiB a second add up.
const BUSY_PER_BYTE: u64 = 30;
/// A link that stays busy for longer than this has a heavy load.
const HEAVY_ABOVE: u64 = 2_000_000;
/// A transfer may pause for this long, and a death is still noticed at once.
const LONGEST_BUSY: u64 = 15_000_000;

/// Its times are microseconds of the node's time; 0: never.
///
/// Streams share this value and not the mailbox, because a stream that waits in the mailbox would keep it alive.
#[derive(Debug, Default)]
pub(crate) struct StreamActivity {
    heard: AtomicU64,
    busy_until: AtomicU64,
}

impl StreamActivity {
    pub(super) fn record_heard(&self, now: Time) {
        self.heard.store(now.0.max(1), Relaxed);
    }

    /// Returns when a stream last showed that the connection is alive.
    pub(crate) fn last_heard(&self) -> Option<Time> {
        Some(Time(self.heard.load(Relaxed))).filter(|at| at.0 > 0)
    }

    /// Counts bytes in either direction. Returns whether the load has risen.
    pub(crate) fn record_traffic(&self, now: Time, bytes: usize) -> bool {
        let before = self.find_load(now);
        let until = self.busy_until.load(Relaxed).max(now.0 + BUSY_FOR) + bytes as u64 * BUSY_PER_BYTE;
        self.busy_until.fetch_max(until.min(now.0 + LONGEST_BUSY), Relaxed);
        self.find_load(now) > before
    }

    /// Returns `None` if no stream has used the connection yet.
    pub(crate) fn find_load(&self, now: Time) -> Option<StreamLoad> {
        let until = Some(self.busy_until.load(Relaxed)).filter(|until| *until > 0)?;
        Some(match until.saturating_sub(now.0) {
            0 => StreamLoad::Quiet,
            1..=HEAVY_ABOVE => StreamLoad::Light,
            _ => StreamLoad::Heavy,
        })
    }
}
