//! A peer that leaves a connection for a newer one. The old connection may be dead.

use libp2p_core::multiaddr::Protocol;
use libp2p_swarm::dial_opts::{DialOpts, PeerCondition};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::*;

/// A TCP connection to a node through this test.
struct Line {
    address: Multiaddr,
    cut: oneshot::Sender<()>,
    /// Returns both sockets after the cut.
    task: JoinHandle<(TcpStream, TcpStream)>,
}

impl Line {
    async fn open(node: &Swarm<Behaviour>) -> Self {
        let port = |address: &Multiaddr| {
            address.iter().find_map(|part| if let Protocol::Tcp(port) = part { Some(port) } else { None })
        };
        let port = node.external_addresses().find_map(port).unwrap();
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = format!("/ip4/127.0.0.1/tcp/{}", listener.local_addr().unwrap().port()).parse().unwrap();
        let (cut, is_cut) = oneshot::channel();
        let task = tokio::spawn(async move {
            let (mut near, _) = listener.accept().await.unwrap();
            let mut far = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            tokio::select! {
                ended = copy_bidirectional(&mut near, &mut far) => panic!("the connection has ended: {ended:?}"),
                _ = is_cut => {}
            }
            (near, far)
        });
        Self { address, cut, task }
    }

    /// Swallows all bytes from now on. Neither end hears of it while the sockets exist.
    async fn cut(self) -> (TcpStream, TcpStream) {
        self.cut.send(()).unwrap();
        self.task.await.unwrap()
    }
}

#[tokio::test]
async fn a_peer_with_a_new_address_gets_frames_at_once_and_its_dead_connection_closes() {
    let mut nodes = vec![tcp().await, tcp().await];
    let peers: Vec<_> = nodes.iter().map(contact).collect();
    let line = Line::open(&nodes[1]).await;
    let old_address = Contact::new(peers[1].peer, vec![line.address.to_vec()]);
    send(&mut nodes[0], &old_address, Lane::Urgent, probe(1));
    run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1]).await;
    send(&mut nodes[1], &Contact::bare(peers[0].peer), Lane::Urgent, probe(2));
    run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [2]).await;
    let old = nodes[1].behaviour().any_connection(peers[0].peer).unwrap();

    let _sockets = line.cut().await;
    nodes[0].behaviour_mut().execute(Output::Disconnect(peers[1].peer));
    send(&mut nodes[0], &peers[1], Lane::Urgent, probe(3));
    run(&mut nodes, |nodes| nonces(&mut nodes[1], peers[0].peer) == [1, 3]).await;
    let begun = Clock::system().now();
    for (nonce, lane) in [(4, Lane::Urgent), (5, Lane::App)] {
        send(&mut nodes[1], &Contact::bare(peers[0].peer), lane, probe(nonce));
        run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer).last() == Some(&nonce)).await;
    }
    assert!(Clock::system().elapsed(begun) < Duration::from_secs(3), "{:?}", Clock::system().elapsed(begun));

    assert_eq!(nodes[1].behaviour().any_connection(peers[0].peer), Some(old));
    nodes[1].behaviour_mut().probe_within = Duration::ZERO;
    run(&mut nodes, |nodes| nodes[1].behaviour().any_connection(peers[0].peer) != Some(old)).await;
    send(&mut nodes[1], &Contact::bare(peers[0].peer), Lane::Urgent, probe(6));
    run(&mut nodes, |nodes| nonces(&mut nodes[0], peers[1].peer) == [2, 4, 5, 6]).await;
}

/// After simultaneous dials, a peer may leave a connection that still works.
#[tokio::test]
async fn a_connection_that_answers_its_probe_stays_open() {
    let mut nodes = vec![tcp().await, tcp().await];
    let [one, other] = [*nodes[0].local_peer_id(), *nodes[1].local_peer_id()];
    let to = contact(&nodes[1]);
    send(&mut nodes[0], &to, Lane::Urgent, probe(1));
    run(&mut nodes, |nodes| inputs(&mut nodes[0]).iter().any(|input| matches!(input, Input::Connected(_)))).await;
    let old = nodes[1].behaviour().any_connection(one);
    // The first node believes that this connection is relayed, and leaves it for the next one.
    let relayed = nodes[0].behaviour().any_connection(other).unwrap();
    nodes[0].behaviour_mut().peers.get_mut(&other).unwrap().relay(relayed);
    let addresses = nodes[1].external_addresses().cloned().collect();
    let again = DialOpts::peer_id(other).condition(PeerCondition::Always).addresses(addresses).allocate_new_port();
    nodes[0].dial(again.build()).unwrap();
    let is_probing = |node: &Swarm<Behaviour>| node.behaviour().peers[&one].has_probes();
    run(&mut nodes, |nodes| is_probing(&nodes[1]) && !nonces(&mut nodes[0], other).is_empty()).await;
    let newer = nodes[1].behaviour().peers[&one].direct_frame_connection().unwrap();
    nodes[1].behaviour_mut().peers.get_mut(&one).unwrap().relay(newer);

    let nonce = nonces(&mut nodes[0], other)[0];
    send(&mut nodes[0], &to, Lane::Urgent, Frame::Link(LinkMessage { nonce, answer: true, patient: true }));
    run(&mut nodes, |nodes| !is_probing(&nodes[1])).await;
    assert_eq!(nodes[1].behaviour().any_connection(one), old);
    // It is direct, and the newer one is not, so it carries frames again.
    run(&mut nodes, |nodes| nodes[1].behaviour().peers[&one].direct_frame_connection() == old).await;
}
