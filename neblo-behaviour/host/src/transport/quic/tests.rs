//! Tests the transport on loopback, with itself and with that of libp2p.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::core::Endpoint;
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use libp2p::identity::Keypair;
use neblo_behaviour::internal::MemoryBudgetExt;
use neblo_behaviour::{Config, swarm::QuicWindows};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

use super::address::write_address;
use super::*;
use crate::budget::MemoryBudget;
use crate::budget::QuicMuxer;
use crate::transport::BoxedTransport;

const WITHIN: Duration = Duration::from_secs(120);
const REUSE: DialOpts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::Reuse };

struct Node {
    peer: PeerId,
    transport: BoxedTransport,
    listener: ListenerId,
    at: SocketAddr,
    budget: MemoryBudget,
}

impl Node {
    async fn start_own(limit: usize) -> Self {
        let (identity, budget) = (Keypair::generate_ed25519(), MemoryBudget::new(limit));
        let (windows, shared) = (QuicWindows::of(&Config::default()), budget.clone());
        let count = move |(peer, connection), _| {
            (peer, StreamMuxerBox::new(QuicMuxer::new(connection, windows, shared.open_for(peer), Clock::system())))
        };
        let transport =
            QuicTransport::new(QuicConfig::new(&identity, windows, Clock::system(), Default::default()).unwrap());
        Self::listen(&identity, transport.map(count).boxed(), budget).await
    }

    async fn start_stock() -> Self {
        let identity = Keypair::generate_ed25519();
        let transport = libp2p::quic::tokio::Transport::new(libp2p::quic::Config::new(&identity));
        let transport = transport.map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)));
        Self::listen(&identity, transport.boxed(), MemoryBudget::new(0)).await
    }

    async fn listen(identity: &Keypair, mut transport: BoxedTransport, budget: MemoryBudget) -> Self {
        let listener = ListenerId::next();
        transport.listen_on(listener, "/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()).unwrap();
        let at = parse_address(&transport.next().await.unwrap().into_new_address().unwrap()).unwrap();
        Self { peer: identity.public().to_peer_id(), transport, listener, at, budget }
    }

    /// Dials a node at an address. Returns both ends, and the address that the other one sees.
    async fn connect(&mut self, to: &mut Self, at: SocketAddr, opts: DialOpts) -> (Link, Link, SocketAddr) {
        let dial = self.transport.dial(write_address(at), opts).unwrap();
        let accept = async {
            let (upgrade, from) = to.transport.next().await.unwrap().into_incoming().unwrap();
            (upgrade.await.unwrap(), parse_address(&from).unwrap())
        };
        let (dialled, (accepted, from)) = tokio::join!(async { dial.await.unwrap() }, accept);
        assert_eq!((dialled.0, accepted.0), (to.peer, self.peer));
        (Link::run(dialled.1), Link::run(accepted.1), from)
    }
}

/// One end of a connection, which runs in a task.
struct Link {
    inbound: mpsc::Receiver<SubstreamBox>,
    outbound: mpsc::Receiver<SubstreamBox>,
}

impl Link {
    fn run(mut muxer: StreamMuxerBox) -> Self {
        let ((accepted, inbound), (opened, outbound)) = (mpsc::channel(64), mpsc::channel(1));
        // The peer learns of a stream only with its first byte, so some may be open ahead.
        let mut room = Box::pin(opened.clone().reserve_owned());
        tokio::spawn(poll_fn(move |cx| {
            while let Poll::Ready(Ok(place)) = room.poll_unpin(cx) {
                let Poll::Ready(Ok(stream)) = muxer.poll_outbound_unpin(cx) else { return Poll::Ready(()) };
                room = Box::pin(place.send(stream).reserve_owned());
            }
            while let Poll::Ready(stream) = muxer.poll_inbound_unpin(cx) {
                if stream.ok().and_then(|stream| accepted.try_send(stream).ok()).is_none() {
                    return Poll::Ready(());
                }
            }
            muxer.poll_unpin(cx).map(drop)
        }));
        Self { inbound, outbound }
    }

    /// Opens a stream, and returns both of its ends.
    async fn open(&mut self, to: &mut Self) -> (SubstreamBox, SubstreamBox) {
        let mut near = self.outbound.recv().await.unwrap();
        near.write_all(&[0]).await.unwrap();
        let mut far = to.inbound.recv().await.unwrap();
        far.read_exact(&mut [0]).await.unwrap();
        (near, far)
    }

    /// Sends more than all windows of a quiet connection hold.
    async fn transfer(&mut self, to: &mut Self) {
        let ((mut near, mut far), mut received) = (self.open(to).await, Vec::new());
        let sent: Vec<_> = (0..=250).cycle().take(300_000).collect();
        let sending = async { near.write_all(&sent).await.and(near.close().await).and(near.close().await) };
        tokio::try_join!(sending, far.read_to_end(&mut received)).unwrap();
        assert!(received == sent);
    }
}

async fn run(test: impl Future<Output = ()>) {
    Clock::system().timeout(WITHIN, test).await.expect("it ends");
}

/// Starts a router that passes packets on to a server. They leave from the one of these hosts that the returned number chooses.
async fn start_router(server: SocketAddr, hosts: [&str; 2]) -> (SocketAddr, Arc<AtomicUsize>) {
    let bind = async |host| UdpSocket::bind((host, 0)).await.unwrap();
    let (inside, outside) = (bind("127.0.0.1").await, [bind(hosts[0]).await, bind(hosts[1]).await]);
    let (at, chosen) = (inside.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
    let choice = chosen.clone();
    tokio::spawn(async move {
        let (mut up, mut down, mut client) = ([0; 1500], [0; 1500], at);
        loop {
            let _lost = tokio::select! {
                Ok((len, from)) = inside.recv_from(&mut up) => {
                    client = from;
                    outside[choice.load(SeqCst)].send_to(&up[..len], server).await
                }
                Ok(len) = outside[choice.load(SeqCst)].recv(&mut down) => inside.send_to(&down[..len], client).await,
                // Windows reports a packet that is too long for the buffer as an error.
                else => continue,
            };
        }
    });
    (at, chosen)
}

#[tokio::test]
async fn it_talks_to_libp2p_as_client_and_as_server() {
    run(async {
        let (mut own, mut stock) = (Node::start_own(usize::MAX).await, Node::start_stock().await);
        for _ in 0..2 {
            let at = stock.at;
            let (mut near, mut far, _) = own.connect(&mut stock, at, REUSE).await;
            near.transfer(&mut far).await;
            far.transfer(&mut near).await;
            std::mem::swap(&mut own, &mut stock);
        }
    })
    .await;
}

/// Identify tells in this way that a node has begun to relay.
#[tokio::test]
async fn a_message_arrives_although_its_sender_has_not_waited_for_the_confirmation() {
    run(async {
        let (mut one, mut other) = (Node::start_own(usize::MAX).await, Node::start_own(usize::MAX).await);
        let at = other.at;
        let (mut near, mut far, _) = one.connect(&mut other, at, REUSE).await;
        let (mut sending, mut receiving) = near.open(&mut far).await;
        sending.write_all(b"message").await.unwrap();
        sending.close().await.unwrap();
        drop(sending);
        // After this, the receiver knows that nobody reads.
        near.transfer(&mut far).await;
        receiving.write_all(b"/multistream/1.0.0\n/ipfs/id/push/1.0.0\n").await.unwrap();
        let mut received = Vec::new();
        receiving.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"message");
        assert!(receiving.write_all(&[0; 1_000]).await.is_err());
    })
    .await;
}

#[tokio::test]
async fn dials_leave_from_the_listening_port_until_it_closes() {
    run(async {
        let (mut one, mut other) = (Node::start_own(usize::MAX).await, Node::start_own(usize::MAX).await);
        let (at, new) = (other.at, DialOpts { port_use: PortUse::New, ..REUSE });
        let punch = DialOpts { role: Endpoint::Listener, ..REUSE };
        for (opts, is_shared) in [(REUSE, true), (punch, true), (new, false)] {
            assert_eq!(one.connect(&mut other, at, opts).await.2 == one.at, is_shared, "{opts:?}");
        }
        assert!(one.transport.remove_listener(one.listener) && !one.transport.remove_listener(one.listener));
        assert!(matches!(one.transport.next().await, Some(TransportEvent::ListenerClosed { reason: Ok(()), .. })));
        one.connect(&mut other, at, REUSE).await;
        for address in
            ["/ip4/127.0.0.1/udp/1/quic-v1/p2p-circuit", "/ip4/127.0.0.1/udp/0/quic-v1", "/ip4/127.0.0.1/tcp/1"]
        {
            let refused = one.transport.dial(address.parse().unwrap(), REUSE);
            assert!(matches!(refused, Err(TransportError::MultiaddrNotSupported(_))), "{address}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_connection_outlives_a_router_that_changes_its_port() {
    run(async {
        let (mut home, mut server) = (Node::start_own(usize::MAX).await, Node::start_own(usize::MAX).await);
        let (at, chosen) = start_router(server.at, ["127.0.0.1"; 2]).await;
        let (mut near, mut far, _) = home.connect(&mut server, at, REUSE).await;
        far.transfer(&mut near).await;
        chosen.store(1, SeqCst);
        near.transfer(&mut far).await;
        far.transfer(&mut near).await;
    })
    .await;
}

/// Only Linux has more than one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_ends_when_its_peer_has_another_address() {
    run(async {
        let (mut home, mut server) = (Node::start_own(usize::MAX).await, Node::start_own(usize::MAX).await);
        let (at, chosen) = start_router(server.at, ["127.0.0.1", "127.0.0.2"]).await;
        let (mut near, mut far, _) = home.connect(&mut server, at, REUSE).await;
        far.transfer(&mut near).await;
        let (mut stream, _far) = near.open(&mut far).await;
        chosen.store(1, SeqCst);
        stream.write_all(&[0]).await.unwrap();
        assert!(far.inbound.recv().await.is_none());
    })
    .await;
}

#[tokio::test]
async fn paused_streams_count_in_full_and_block_no_other() {
    run(async {
        let (mut sender, mut node) = (Node::start_stock().await, Node::start_own(8 << 20).await);
        let (at, mut paused) = (node.at, Vec::new());
        let (mut near, mut far, _) = sender.connect(&mut node, at, REUSE).await;
        assert!(node.budget.used() < 256 * 1024, "a quiet connection takes little");
        // The sender cannot write more than the node allows.
        let megabyte = vec![0; 1 << 20];
        for number in 1..=3 {
            let (mut stream, unread) = near.open(&mut far).await;
            stream.write_all(&megabyte).await.unwrap();
            assert!(node.budget.used() > number << 20);
            paused.push((stream, unread));
        }
        near.transfer(&mut far).await;
        let mut accepted = 3;
        while let Some(mut stream) = near.outbound.recv().await {
            if stream.write_all(&megabyte).await.is_err() {
                break;
            }
            accepted += 1;
        }
        assert!(accepted < 8 && node.budget.cuts() == 1, "{accepted} MiB");
    })
    .await;
}
