//! An ordinary libp2p application with limits, gossipsub and relays. NEBLO may be its guest.

#![allow(unreachable_code, reason = "libp2p's derive forwards events that cannot occur")]

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use futures::StreamExt;
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{DialError, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, SwarmBuilder, gossipsub, identify, noise, relay, yamux};
use neblo_behaviour::{Behaviour, Event, Handle};
use neblo_testing::{Machine, Testnet};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::keep_alive::KeepAlive;

#[derive(NetworkBehaviour)]
pub(super) struct Behaviours {
    limits: connection_limits::Behaviour,
    keep_alive: KeepAlive,
    neblo: Toggle<Behaviour>,
    gossipsub: Toggle<gossipsub::Behaviour>,
    identify: identify::Behaviour,
    relay_client: relay::client::Behaviour,
    relay: Toggle<relay::Behaviour>,
}

#[derive(Default)]
pub(super) struct Options {
    pub(super) lacks_neblo: bool,
    /// gossipsub keeps every connection alive, also NEBLO's own.
    pub(super) gossips: bool,
    /// Nobody can dial it directly.
    pub(super) is_home: bool,
    pub(super) max_connections: Option<u32>,
    pub(super) max_incoming: Option<u32>,
    pub(super) relay: Option<relay::Config>,
}

/// The application's record of events.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) events: Vec<Event>,
    pub(super) messages: BTreeSet<Vec<u8>>,
    pub(super) dials: Vec<PeerId>,
    /// The peers whose last connection has closed.
    pub(super) lost_peers: Vec<PeerId>,
    pub(super) relayed_circuits: usize,
    pub(super) open_circuits: usize,
    pub(super) denied_circuits: usize,
}

struct Process {
    swarm: Swarm<Behaviours>,
    seen: Seen,
    task: Waker,
    stalled_until: Instant,
}

impl Process {
    fn on_event(&mut self, event: SwarmEvent<BehavioursEvent>) {
        let seen = &mut self.seen;
        match event {
            SwarmEvent::Dialing { peer_id, .. } => seen.dials.extend(peer_id),
            SwarmEvent::ConnectionClosed { peer_id, num_established: 0, .. } => seen.lost_peers.push(peer_id),
            SwarmEvent::Behaviour(BehavioursEvent::Neblo(event)) => seen.events.push(event),
            SwarmEvent::Behaviour(BehavioursEvent::Gossipsub(gossipsub::Event::Message { message, .. })) => {
                seen.messages.insert(message.data);
            }
            SwarmEvent::Behaviour(BehavioursEvent::Relay(event)) => match event {
                relay::Event::CircuitReqAccepted { .. } => {
                    seen.relayed_circuits += 1;
                    seen.open_circuits += 1;
                }
                relay::Event::CircuitClosed { .. } => seen.open_circuits = seen.open_circuits.saturating_sub(1),
                relay::Event::CircuitReqDenied { src_peer_id, dst_peer_id, status } => {
                    println!(
                        "{status:?} from {src_peer_id} to {dst_peer_id}, beside {} open circuits",
                        seen.open_circuits
                    );
                    seen.denied_circuits += 1;
                }
                _ => {}
            },
            _ => {}
        }
    }
}

/// A running application. Dropping it kills it.
pub(super) struct Application {
    pub(super) machine: Machine,
    process: Arc<Mutex<Process>>,
    task: JoinHandle<()>,
}

fn create_topic() -> gossipsub::IdentTopic {
    gossipsub::IdentTopic::new("news")
}

/// It has no heartbeat, mesh or gossip, because their real timer would reorder events. Each message goes straight to all connected peers.
fn create_gossipsub(machine: &Machine) -> gossipsub::Behaviour {
    let config = gossipsub::ConfigBuilder::default()
        .mesh_outbound_min(0)
        .mesh_n_low(0)
        .mesh_n(0)
        .mesh_n_high(0)
        .gossip_lazy(0)
        .gossip_factor(0.0)
        .heartbeat_initial_delay(Duration::from_secs(86_400))
        .build();
    let signed = gossipsub::MessageAuthenticity::Signed(machine.identity().clone());
    let mut gossipsub = gossipsub::Behaviour::new(signed, config.unwrap()).unwrap();
    gossipsub.subscribe(&create_topic()).unwrap();
    gossipsub
}

fn create_swarm(machine: &Machine, options: Options) -> Swarm<Behaviours> {
    let (is_home, is_relay) = (options.is_home, options.relay.is_some());
    let limits = ConnectionLimits::default()
        .with_max_established(options.max_connections)
        .with_max_established_incoming(options.max_incoming);
    let compose = |key: &libp2p::identity::Keypair, relay_client| Behaviours {
        limits: connection_limits::Behaviour::new(limits),
        keep_alive: KeepAlive::default(),
        neblo: if options.lacks_neblo { None } else { Some(machine.create_behaviour()) }.into(),
        gossipsub: if options.gossips { Some(create_gossipsub(machine)) } else { None }.into(),
        identify: identify::Behaviour::new(identify::Config::new("/news/1".into(), key.public())),
        relay_client,
        relay: options.relay.map(|config| relay::Behaviour::new(machine.peer_id(), config)).into(),
    };
    let builder = SwarmBuilder::with_existing_identity(machine.identity().clone()).with_tokio();
    let builder = builder.with_other_transport(|_| machine.create_transport(machine.peer_id())).unwrap();
    let builder = builder.with_relay_client(noise::Config::new, yamux::Config::default).unwrap();
    let config = machine.swarm_config().with_idle_connection_timeout(Duration::ZERO);
    let mut swarm = builder.with_behaviour(compose).unwrap().with_swarm_config(|_| config).build();
    if !is_home {
        swarm.listen_on(machine.address()).unwrap();
    }
    if is_relay {
        swarm.add_external_address(machine.address());
    }
    swarm
}

async fn drive(process: Arc<Mutex<Process>>) {
    loop {
        let polling = poll_fn(|cx| {
            let mut process = process.lock();
            process.task.clone_from(cx.waker());
            if process.stalled_until > Instant::now() {
                return Poll::Ready(process.stalled_until);
            }
            while let Poll::Ready(Some(event)) = process.swarm.poll_next_unpin(cx) {
                process.on_event(event);
            }
            Poll::Pending
        });
        sleep_until(polling.await).await;
    }
}

impl Application {
    pub(super) fn start(net: &Testnet, options: Options) -> Self {
        let machine = net.add_machine();
        let swarm = create_swarm(&machine, options);
        let process =
            Process { swarm, seen: Seen::default(), task: Waker::noop().clone(), stalled_until: Instant::now() };
        let process = Arc::new(Mutex::new(process));
        Self { machine, task: tokio::spawn(drive(process.clone())), process }
    }

    pub(super) fn id(&self) -> PeerId {
        self.machine.peer_id()
    }

    pub(super) fn with_swarm<T>(&self, call: impl FnOnce(&mut Swarm<Behaviours>) -> T) -> T {
        let mut process = self.process.lock();
        process.task.wake_by_ref();
        call(&mut process.swarm)
    }

    pub(super) fn with_neblo<T>(&self, call: impl FnOnce(&mut Behaviour) -> T) -> T {
        self.with_swarm(|swarm| call(swarm.behaviour_mut().neblo.as_mut().unwrap()))
    }

    pub(super) fn with_seen<T>(&self, call: impl FnOnce(&mut Seen) -> T) -> T {
        call(&mut self.process.lock().seen)
    }

    pub(super) fn handle(&self) -> Handle {
        self.with_neblo(|neblo| neblo.handle())
    }

    pub(super) fn count_peers(&self) -> usize {
        self.with_swarm(|swarm| swarm.connected_peers().count())
    }

    pub(super) fn is_connected(&self, other: &Self) -> bool {
        self.with_swarm(|swarm| swarm.is_connected(&other.id()))
    }

    /// Lets the event loop await something else for this time.
    pub(super) fn stall(&self, time: Duration) {
        let mut process = self.process.lock();
        process.stalled_until = Instant::now() + time;
        process.task.wake_by_ref();
    }

    /// Dials another application at an address. Both keep that connection. If they have one already, they keep that.
    pub(super) fn befriend(&self, other: &Self, address: Multiaddr) {
        for (one, other) in [(self, other), (other, self)] {
            one.with_swarm(|swarm| swarm.behaviour_mut().keep_alive.friends.insert(other.id()));
        }
        let dialled =
            self.with_swarm(|swarm| swarm.dial(DialOpts::peer_id(other.id()).addresses(vec![address]).build()));
        assert!(matches!(dialled, Ok(()) | Err(DialError::DialPeerConditionFalse(_))));
    }

    pub(super) fn is_friend(&self, peer: &PeerId) -> bool {
        self.with_swarm(|swarm| swarm.behaviour().keep_alive.friends.contains(peer))
    }

    pub(super) fn publish(&self, message: &str) {
        self.with_swarm(|swarm| swarm.behaviour_mut().gossipsub.as_mut().unwrap().publish(create_topic(), message))
            .unwrap();
    }

    /// Returns the address of this relay for circuits.
    pub(super) fn circuit_address(&self) -> Multiaddr {
        self.machine.address().with(Protocol::P2pCircuit)
    }

    /// Makes a reservation at a relay.
    pub(super) async fn listen_at(&self, net: &Testnet, relay: &Self) {
        self.with_swarm(|swarm| swarm.listen_on(relay.circuit_address())).unwrap();
        net.wait_until(async || self.with_swarm(|swarm| swarm.external_addresses().count()) == 1).await;
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.task.abort();
    }
}
