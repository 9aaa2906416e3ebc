//! A program's end of a connection: the connection itself, or the muxer that a swarm gets for it.

use std::future::poll_fn;
use std::pin::Pin;

use futures::future::Either;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use libp2p::core::transport::{DialOpts, ListenerId, PortUse};
use libp2p::{Transport as _, identity::Keypair};
use neblo_behaviour::net::Transport;
use parking_lot::Mutex;

use super::*;

pub(super) type AnyStream = Either<Stream, SubstreamBox>;

pub(super) enum Endpoint {
    Direct(Connection),
    Swarm(Mutex<StreamMuxerBox>),
}

/// Returns the listener's end, and then the caller's.
pub(super) async fn connect_directly(listener: &mut Listener, caller: &Handle) -> [Endpoint; 2] {
    let dialled = caller.dial(listener.address()).await.unwrap();
    [listener.accept().await.unwrap(), dialled].map(Endpoint::Direct)
}

/// Does the same through two transports.
pub(super) async fn connect_swarms(server: &Handle, caller: &Handle, rng: &mut StdRng) -> [Endpoint; 2] {
    let create = |handle| Transport::new(handle, &Keypair::ed25519_from_bytes(rng.random::<[u8; 32]>()).unwrap());
    let [mut server, mut caller] = [server, caller].map(create).map(Result::unwrap);
    server.listen_on(ListenerId::next(), "/unix/test.neblo".parse().unwrap()).unwrap();
    let mut next_event = async || poll_fn(|cx| Pin::new(&mut server).poll(cx)).await;
    let address = next_event().await.into_new_address().unwrap();
    let dial = caller.dial(address, DialOpts { role: libp2p::core::Endpoint::Dialer, port_use: PortUse::New });
    let (accepted, dialled) = join(async { next_event().await.into_incoming().unwrap().0.await }, dial.unwrap()).await;
    [accepted, dialled].map(|upgraded| Endpoint::Swarm(upgraded.unwrap().1.into()))
}

impl Endpoint {
    pub(super) async fn open_stream(&self) -> io::Result<AnyStream> {
        match self {
            Self::Direct(connection) => connection.open_stream().await.map(Either::Left),
            Self::Swarm(muxer) => {
                poll_fn(|cx| muxer.lock().poll_outbound_unpin(cx)).await.map(Either::Right).map_err(unbox)
            }
        }
    }

    pub(super) async fn accept_stream(&self) -> io::Result<AnyStream> {
        match self {
            Self::Direct(connection) => connection.accept_stream().await.map(Either::Left),
            // A swarm asks in this order, and drops the connection at the first error.
            Self::Swarm(muxer) => poll_fn(|cx| {
                let _no_event = muxer.lock().poll_unpin(cx)?;
                muxer.lock().poll_inbound_unpin(cx).map_ok(Either::Right)
            })
            .await
            .map_err(unbox),
        }
    }

    pub(super) async fn close(&self) -> io::Result<()> {
        match self {
            Self::Direct(connection) => connection.close().await,
            Self::Swarm(muxer) => poll_fn(|cx| Pin::new(&mut *muxer.lock()).poll_close(cx)).await.map_err(unbox),
        }
    }
}

/// Returns the muxer's own error, which libp2p has wrapped.
fn unbox(error: io::Error) -> io::Error {
    error.downcast().unwrap()
}
