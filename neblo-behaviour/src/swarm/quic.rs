//! Flow control of QUIC: a window for each stream, and one for the whole connection.

use neblo_protocol::Config;

use super::stream::MAX_PAUSED;

/// Bytes that a peer may send on one stream before we read them: 100 Mbit/s at a round trip of 100 ms, as in quinn's defaults.
///
/// Far apart, QUIC connects sooner than TCP. So this limits most downloads.
const STREAM: u32 = 1_250_000;

/// QUIC windows that let frames pass while data streams are paused.
///
/// A paused stream fills its own window and takes the same share of the connection's window. With libp2p's defaults, two paused streams
/// block all frames. For a service with more than 200 streams, also raise `max_concurrent_stream_limit` to 512.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuicWindows {
    /// Bytes on one stream: `max_stream_data` of libp2p's QUIC transport.
    pub stream: u32,
    /// Bytes on all streams of a connection: `max_connection_data`.
    pub connection: u32,
}

impl QuicWindows {
    /// Returns the windows for a node with this configuration.
    pub fn of(config: &Config) -> Self {
        // Each side may leave this many data streams paused. Two more windows remain for frames.
        let streams = config.max_streams_per_neighbour().min(MAX_PAUSED).saturating_add(1).saturating_mul(2);
        let streams = u32::try_from(streams).unwrap_or(u32::MAX);
        Self { stream: STREAM, connection: STREAM.saturating_mul(streams) }
    }
}
