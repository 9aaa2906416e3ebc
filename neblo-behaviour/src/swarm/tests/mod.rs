//! The libp2p binding in swarms, with a script instead of the node. Only tests of TCP, QUIC and libp2p's own timers run in real time.

mod address_change;
mod circuits;
mod connections;
mod crossed_dials;
mod handlers;
mod known_peers;
mod links;
mod multicast;
mod network_time;
mod offers;
mod open;
mod paused_streams;
mod stalls;
mod streams;
mod testnet;

use std::task::Poll;
use std::time::Duration;

use futures::future::{poll_fn, select};
use futures::{Stream, StreamExt};
use libp2p::swarm::SwarmEvent;
use libp2p_core::Multiaddr;
use libp2p_core::upgrade::Version;
use libp2p_identity::{Keypair, PeerId};
use libp2p_swarm::{NetworkBehaviour, Swarm};
use neblo_protocol::Config;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::Lane;
use neblo_protocol::link::LinkMessage;
use neblo_protocol::node::{Frame, Input, Output};
use neblo_testing::Testnet;

use self::testnet::{start, start_as, start_lazy};
use super::{Behaviour, Clock, QuicWindows, SwarmConfig};

/// Time in which each step of a test must be done.
const PATIENCE: Duration = Duration::from_secs(20);

fn scripted(keypair: &Keypair, config: Config, swarm: SwarmConfig) -> Behaviour {
    let mut behaviour = Behaviour::with_swarm_config(keypair, config, swarm);
    behaviour.recorded_inputs = Some(Vec::new());
    behaviour
}

/// Starts a listening node over TCP, Noise and Yamux with lazy negotiation.
async fn tcp() -> Swarm<Behaviour> {
    let script = |key: &Keypair| scripted(key, Config::default(), SwarmConfig::default());
    tcp_idle(Keypair::generate_ed25519(), script, 2 * PATIENCE, Version::V1Lazy).await
}

/// Starts a swarm over TCP that closes unused connections after `idle`, and negotiates substreams in this way.
async fn tcp_idle<B: NetworkBehaviour>(
    key: Keypair,
    behaviour: impl FnOnce(&Keypair) -> B,
    idle: Duration,
    negotiation: Version,
) -> Swarm<B> {
    use libp2p::{noise, yamux};
    let mut swarm = libp2p::SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_tcp(Default::default(), noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(behaviour)
        .unwrap()
        .with_swarm_config(|config| {
            config.with_idle_connection_timeout(idle).with_substream_upgrade_protocol_override(negotiation)
        })
        .build();
    let address = listen(&mut swarm, "/ip4/127.0.0.1/tcp/0".parse().unwrap()).await;
    swarm.add_external_address(address);
    swarm
}

/// Starts a node over QUIC alone, with the recommended windows.
async fn quic() -> Swarm<Behaviour> {
    let windows = QuicWindows::of(&Config::default());
    let mut swarm = libp2p::SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_quic_config(|mut config| {
            (config.max_stream_data, config.max_connection_data) = (windows.stream, windows.connection);
            config
        })
        .with_behaviour(|key| scripted(key, Config::default(), SwarmConfig::default()))
        .unwrap()
        .build();
    let address = listen(&mut swarm, "/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()).await;
    swarm.add_external_address(address);
    swarm
}

async fn listen<B: NetworkBehaviour>(swarm: &mut Swarm<B>, on: Multiaddr) -> Multiaddr {
    let listener = swarm.listen_on(on).unwrap();
    loop {
        if let SwarmEvent::NewListenAddr { listener_id, address } = swarm.select_next_some().await
            && listener_id == listener
        {
            return address;
        }
    }
}

fn contact<B: NetworkBehaviour>(swarm: &Swarm<B>) -> Contact<PeerId> {
    Contact::new(*swarm.local_peer_id(), swarm.external_addresses().map(Multiaddr::to_vec).collect())
}

fn probe(nonce: u64) -> Frame<PeerId> {
    Frame::Link(LinkMessage { nonce, answer: false, patient: true })
}

fn send(from: &mut Swarm<Behaviour>, to: &Contact<PeerId>, lane: Lane, frame: Frame<PeerId>) {
    from.behaviour_mut().execute(Output::Send { to: to.clone(), lane, frame: Box::new(frame) });
}

/// A swarm that tests can poll together with swarms of other behaviours.
trait Polled {
    fn turn(&mut self, cx: &mut std::task::Context<'_>) -> bool;
}

impl<B: NetworkBehaviour> Polled for Swarm<B> {
    fn turn(&mut self, cx: &mut std::task::Context<'_>) -> bool {
        std::pin::Pin::new(self).poll_next(cx).is_ready()
    }
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    testnet::find_clock().timeout(PATIENCE, work).await.expect("in time")
}

/// Polls all swarms until `done`.
async fn until<T>(
    swarms: &mut T,
    mut turn: impl FnMut(&mut T, &mut std::task::Context<'_>) -> bool,
    mut done: impl FnMut(&mut T) -> bool,
) {
    let work = poll_fn(|cx| {
        loop {
            let progress = turn(swarms, cx);
            if done(swarms) {
                return Poll::Ready(());
            }
            if !progress {
                return Poll::Pending;
            }
        }
    });
    in_time(work).await;
}

/// Polls all nodes until `done`.
async fn run(nodes: &mut [Swarm<Behaviour>], done: impl FnMut(&mut [Swarm<Behaviour>]) -> bool) {
    let mut done = done;
    let mut nodes = nodes;
    until(
        &mut nodes,
        |nodes, cx| nodes.iter_mut().fold(false, |progress, node| node.turn(cx) | progress),
        |nodes| done(nodes),
    )
    .await;
}

/// Polls all nodes until `work` completes.
async fn while_running<T>(nodes: &mut [Swarm<Behaviour>], work: impl Future<Output = T>) -> T {
    let work = std::pin::pin!(work);
    let nodes = std::pin::pin!(poll_fn(|cx| {
        while nodes.iter_mut().fold(false, |progress, node| node.turn(cx) | progress) {}
        Poll::<()>::Pending
    }));
    match in_time(select(work, nodes)).await {
        futures::future::Either::Left((done, _)) => done,
        futures::future::Either::Right(((), _)) => unreachable!(),
    }
}

fn inputs(node: &mut Swarm<Behaviour>) -> &mut Vec<Input<PeerId>> {
    node.behaviour_mut().recorded_inputs.as_mut().unwrap()
}

fn has_connected(node: &mut Swarm<Behaviour>, peer: PeerId) -> bool {
    inputs(node).iter().any(|input| is_link_with(input, peer))
}

fn is_link_with(input: &Input<PeerId>, peer: PeerId) -> bool {
    matches!(input, Input::LinkBegan(other) if *other == peer)
}

fn nonces(node: &mut Swarm<Behaviour>, peer: PeerId) -> Vec<u64> {
    let nonce = |input: &Input<PeerId>| match input {
        Input::Received { from, frame } if *from == peer => match &**frame {
            Frame::Link(message) => Some(message.nonce),
            _ => None,
        },
        _ => None,
    };
    inputs(node).iter().filter_map(nonce).collect()
}

fn counter(node: &Swarm<Behaviour>, name: &str) -> u64 {
    let list = node.behaviour().shared.counters.list();
    list.iter().find(|(known, _)| *known == format!("swarm_{name}")).unwrap().1
}
