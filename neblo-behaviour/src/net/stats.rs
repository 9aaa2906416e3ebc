//! The figures of a connection.

use std::time::Duration;

/// A connection's byte counts so far, and the measurements of its path. [`Connection::stats`](super::Connection::stats) returns it.
///
/// The counts cover all streams and all paths. They include two bytes of framing for each write, or for each 16 KiB of a long one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionStats {
    /// Bytes of streams that have left this end. Those that it sends again on a new path count once.
    pub sent_bytes: u64,
    /// Bytes of streams that have arrived at this end, read or not.
    pub received_bytes: u64,
    /// The moving average of the round trip. `None` until the present path is measured.
    pub rtt: Option<Duration>,
    /// The shortest round trip on the present path.
    pub min_rtt: Option<Duration>,
    /// Bytes that this end may have under way.
    pub congestion_window: u64,
}
