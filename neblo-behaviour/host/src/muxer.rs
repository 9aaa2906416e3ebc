//! Yamux connections that close within seconds, are quiet while they are idle, and end when their peer stops reading.
//!
//! Yamux sends all queued frames before it closes a connection. A dead peer does not read them, so this can take minutes. If the peer is a
//! relay and comes back meanwhile, this node could get no place there: libp2p asks a relay only over the oldest connection.

mod pings;
mod writing;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{Ready, ready};
use futures::io::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo};
use neblo_behaviour::swarm::clock::{Clock, Sleep};
use yamux::{ConnectionError, Mode};

use self::pings::FewPings;
use self::writing::WatchedWrites;
use crate::budget::{Account, MultiplexedStream, Multiplexer};

/// Time for a connection to close. The system still sends what it has taken by then.
const CLOSES_WITHIN: Duration = Duration::from_secs(3);
/// Most streams on one connection. Each takes 256 KiB of the connection's 1 GiB, so the windows together can grow by 32 MiB.
const MAX_STREAMS: usize = 3968;
/// Most new streams that wait for the swarm, as in libp2p. Further ones are reset.
const MAX_ACCEPTED: usize = 256;

/// Creates the muxer of a connection with this account.
#[derive(Clone, Debug, Default)]
pub(crate) struct MuxerConfig {
    pub(crate) account: Account,
    pub(crate) clock: Clock,
}

impl MuxerConfig {
    fn start<C: AsyncRead + AsyncWrite + Unpin>(self, socket: C, mode: Mode) -> Ready<io::Result<Muxer<C>>> {
        let mut config = yamux::Config::default();
        config.set_max_num_streams(MAX_STREAMS);
        let socket = FewPings::new(WatchedWrites::new(socket, self.clock.clone()));
        let inner = Multiplexer::new(socket, config, mode, self.account);
        ready(Ok(Muxer { inner, accepted: VecDeque::new(), deadline: None, clock: self.clock }))
    }
}

impl UpgradeInfo for MuxerConfig {
    type Info = &'static str;
    type InfoIter = [&'static str; 1];

    fn protocol_info(&self) -> Self::InfoIter {
        ["/yamux/1.0.0"]
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for MuxerConfig {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_inbound(self, socket: C, _: Self::Info) -> Self::Future {
        self.start(socket, Mode::Server)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for MuxerConfig {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_outbound(self, socket: C, _: Self::Info) -> Self::Future {
        self.start(socket, Mode::Client)
    }
}

/// Splits a connection into streams.
#[derive(Debug)]
pub(crate) struct Muxer<C> {
    inner: Multiplexer<FewPings<WatchedWrites<C>>>,
    /// Streams that the peer has opened, and that the swarm has not taken yet.
    accepted: VecDeque<MultiplexedStream>,
    /// Runs while the connection closes.
    deadline: Option<Sleep>,
    clock: Clock,
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = MultiplexedStream;
    type Error = ConnectionError;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Self::Substream, Self::Error>> {
        match self.accepted.pop_front() {
            Some(stream) => Poll::Ready(Ok(stream)),
            None => self.inner.poll_next_inbound(cx),
        }
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Self::Substream, Self::Error>> {
        self.inner.poll_new_outbound(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        let Self { deadline, clock, .. } = &mut *self;
        if Pin::new(deadline.get_or_insert_with(|| clock.sleep(CLOSES_WITHIN))).poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        self.inner.poll_close(cx)
    }

    /// Yamux moves bytes only while somebody asks it for new streams.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, Self::Error>> {
        let stream = std::task::ready!(self.inner.poll_next_inbound(cx))?;
        if self.accepted.len() < MAX_ACCEPTED {
            self.accepted.push_back(stream);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::muxing::StreamMuxerExt;
    use tokio::io::duplex;
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    #[test]
    fn a_connection_closes_even_if_its_peer_does_not_read() {
        neblo_testing::run(async |net| {
            let (socket, _peer) = duplex(1);
            let config = MuxerConfig { clock: net.clock().clone(), ..MuxerConfig::default() };
            let muxer = config.upgrade_outbound(socket.compat(), "/yamux/1.0.0").await.unwrap();
            net.clock().timeout(2 * CLOSES_WITHIN, muxer.close()).await.expect("it closes in time").unwrap();
        });
    }
}
