//! A program's end of a connection: the connection itself, or the muxer that a swarm gets for it.

use std::future::poll_fn;
use std::pin::Pin;

use futures::future::Either;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse};
use libp2p::{Transport as _, identity::Keypair};
use neblo_behaviour::net::Transport;
use neblo_testing::neblo_host::Host;
use parking_lot::Mutex;

use super::common::history::Action::{self, CloseConnection, Leave, Shutdown};
use super::common::program::Endpoint;
use super::*;

pub(super) enum Link {
    Direct(Connection),
    Swarm(Mutex<StreamMuxerBox>),
}

/// Returns the listener's end, and then the caller's.
pub(super) async fn connect_directly(listener: &mut Listener, caller: &Handle) -> [Link; 2] {
    let dialled = caller.dial(listener.address()).await.unwrap();
    [listener.accept().await.unwrap(), dialled].map(Link::Direct)
}

/// Does the same through two transports.
pub(super) async fn connect_swarms(server: &Handle, caller: &Handle, rng: &mut StdRng) -> [Link; 2] {
    let create = |handle| Transport::new(handle, &Keypair::ed25519_from_bytes(rng.random::<[u8; 32]>()).unwrap());
    let [mut server, mut caller] = [server, caller].map(create).map(Result::unwrap);
    server.listen_on(ListenerId::next(), "/unix/test.neblo".parse().unwrap()).unwrap();
    let mut next_event = async || poll_fn(|cx| Pin::new(&mut server).poll(cx)).await;
    let address = next_event().await.into_new_address().unwrap();
    let dial = caller.dial(address, DialOpts { role: libp2p::core::Endpoint::Dialer, port_use: PortUse::New });
    let (accepted, dialled) = join(async { next_event().await.into_incoming().unwrap().0.await }, dial.unwrap()).await;
    [accepted, dialled].map(|upgraded| Link::Swarm(upgraded.unwrap().1.into()))
}

/// A connection of a program that has its own node.
pub(super) struct Embedded {
    pub(super) link: Link,
    pub(super) host: Host,
}

impl Endpoint for Embedded {
    type Stream = Either<Stream, SubstreamBox>;
    /// More than an end holds at once.
    const FLOOD: usize = 450;

    async fn open_stream(&self) -> io::Result<Self::Stream> {
        match &self.link {
            Link::Direct(connection) => connection.open_stream().await.map(Either::Left),
            Link::Swarm(muxer) => {
                poll_fn(|cx| muxer.lock().poll_outbound_unpin(cx)).await.map(Either::Right).map_err(unbox)
            }
        }
    }

    async fn accept_stream(&self) -> io::Result<Self::Stream> {
        match &self.link {
            Link::Direct(connection) => connection.accept_stream().await.map(Either::Left),
            // A swarm asks in this order, and drops the connection at the first error.
            Link::Swarm(muxer) => poll_fn(|cx| {
                let _no_event = muxer.lock().poll_unpin(cx)?;
                muxer.lock().poll_inbound_unpin(cx).map_ok(Either::Right)
            })
            .await
            .map_err(unbox),
        }
    }

    async fn end(&self, ending: Action) -> io::Result<()> {
        match (ending, &self.link) {
            (CloseConnection, Link::Direct(connection)) => connection.close().await,
            (CloseConnection, Link::Swarm(muxer)) => {
                poll_fn(|cx| Pin::new(&mut *muxer.lock()).poll_close(cx)).await.map_err(unbox)
            }
            (Shutdown, _) => self.host.shutdown().await,
            (Leave, _) => self.host.leave().map(Ok).await,
            _ => Ok(()),
        }
    }

    fn refuse_streams(&self) -> bool {
        let Link::Direct(connection) = &self.link else { return false };
        connection.refuse_streams();
        true
    }

    fn reset(stream: &mut Self::Stream, is_on_drop: bool) -> bool {
        match stream {
            Either::Left(stream) if is_on_drop => stream.reset_on_drop(),
            Either::Left(stream) => stream.reset(),
            Either::Right(_) => return false,
        }
        true
    }
}

/// Returns the muxer's own error, which libp2p has wrapped.
fn unbox(error: io::Error) -> io::Error {
    error.downcast().unwrap()
}
