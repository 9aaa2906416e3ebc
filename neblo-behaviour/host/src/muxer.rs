//! Yamux connections that close within seconds, are quiet while they are idle, and end when their peer stops reading.
//!
//! Yamux sends all queued frames before it closes a connection. A dead peer does not read them, so this can take minutes. If the peer is a
//! relay and comes back meanwhile, this node could get no place there: libp2p asks a relay only over the oldest connection.

mod pings;
mod writing;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{Ready, ready};
use futures::io::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo};
use libp2p::yamux;
use tokio::time::{Sleep, sleep};

use self::pings::FewPings;
use self::writing::WatchedWrites;

/// Time for a connection to close. Tuned by hand: the system still sends what it has taken by then.
const CLOSES_WITHIN: Duration = Duration::from_secs(3);

/// Creates the muxers of connections.
#[derive(Clone, Debug)]
pub(crate) struct MuxerConfig(pub(crate) yamux::Config);

impl UpgradeInfo for MuxerConfig {
    type Info = <yamux::Config as UpgradeInfo>::Info;
    type InfoIter = <yamux::Config as UpgradeInfo>::InfoIter;

    fn protocol_info(&self) -> Self::InfoIter {
        self.0.protocol_info()
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> InboundConnectionUpgrade<C> for MuxerConfig {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_inbound(self, socket: C, info: Self::Info) -> Self::Future {
        ready(self.0.upgrade_inbound(FewPings::new(WatchedWrites::new(socket)), info).into_inner().map(Muxer::new))
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> OutboundConnectionUpgrade<C> for MuxerConfig {
    type Output = Muxer<C>;
    type Error = io::Error;
    type Future = Ready<io::Result<Muxer<C>>>;

    fn upgrade_outbound(self, socket: C, info: Self::Info) -> Self::Future {
        ready(self.0.upgrade_outbound(FewPings::new(WatchedWrites::new(socket)), info).into_inner().map(Muxer::new))
    }
}

/// Splits a connection into streams.
#[derive(Debug)]
pub(crate) struct Muxer<C> {
    inner: yamux::Muxer<FewPings<WatchedWrites<C>>>,
    /// Runs while the connection closes.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<C> Muxer<C> {
    fn new(inner: yamux::Muxer<FewPings<WatchedWrites<C>>>) -> Self {
        Self { inner, deadline: None }
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin + 'static> StreamMuxer for Muxer<C> {
    type Substream = yamux::Stream;
    type Error = yamux::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<yamux::Stream, yamux::Error>> {
        Pin::new(&mut self.inner).poll_inbound(cx)
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<yamux::Stream, yamux::Error>> {
        Pin::new(&mut self.inner).poll_outbound(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), yamux::Error>> {
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(CLOSES_WITHIN)));
        if deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.inner).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, yamux::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::muxing::StreamMuxerExt;
    use tokio::{io::duplex, time::timeout};
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    #[tokio::test]
    async fn a_connection_closes_even_if_its_peer_does_not_read() {
        let (socket, _peer) = duplex(1);
        let config = MuxerConfig(yamux::Config::default());
        let muxer = config.upgrade_outbound(socket.compat(), "/yamux/1.0.0").await.unwrap();
        timeout(2 * CLOSES_WITHIN, muxer.close()).await.expect("it closes in time").unwrap();
    }
}
