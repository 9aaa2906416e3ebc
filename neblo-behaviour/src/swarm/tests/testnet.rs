//! Starts scripted nodes in a testnet.
//!
//! The kit links the binding as a library, so its types are not those of these tests.

use std::cell::RefCell;
use std::task::Context;
use std::time::{Instant, SystemTime};

use futures::FutureExt;
use neblo_testing::Machine;
use neblo_testing::neblo_behaviour::swarm::clock as kit;

use super::*;
use crate::swarm::clock::{TimeSource, Timer};

thread_local! {
    /// The clock of the latest node of this test.
    static CLOCK: RefCell<Clock> = RefCell::default();
}

/// Returns the virtual clock if this test has started a node in a testnet, and the system's otherwise.
pub(super) fn find_clock() -> Clock {
    CLOCK.with_borrow(Clone::clone)
}

impl TimeSource for kit::Clock {
    fn now(&self) -> Instant {
        self.now()
    }

    fn system_time(&self) -> SystemTime {
        self.system_time()
    }

    fn start_timer(&self, after: Duration) -> Box<dyn Timer> {
        Box::new(self.sleep(after))
    }

    fn hold(&self) -> Option<Box<dyn Send + Sync>> {
        Some(Box::new(self.hold()))
    }
}

impl Timer for kit::Sleep {
    fn reset(&mut self, after: Duration) {
        self.reset(after);
    }

    fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_unpin(cx)
    }
}

/// Creates a scripted node on the clock of a machine. It closes connections, as in a host.
pub(super) fn script_on(machine: &Machine, key: &Keypair, config: Config) -> Behaviour {
    script_with(machine, key, config, SwarmConfig::default().with_closing_connections(true))
}

/// Creates a scripted node as `neblo-host` does. Unlike a guest, it never backs off, and it uses any circuit.
pub(super) fn script_host_on(machine: &Machine, key: &Keypair) -> Behaviour {
    script_with(machine, key, Config::default(), SwarmConfig::default().for_host())
}

/// Creates a scripted guest, which may have a limit of peers. It closes surplus connections, because the kit has no idle time-out.
pub(super) fn script_guest_on(machine: &Machine, max_peers: Option<usize>) -> Behaviour {
    let swarm = SwarmConfig::default().with_max_peers(max_peers).with_closing_surplus(true);
    script_with(machine, machine.identity(), Config::default(), swarm)
}

fn script_with(machine: &Machine, key: &Keypair, config: Config, swarm: SwarmConfig) -> Behaviour {
    let clock = Clock::new(machine.clock().clone());
    CLOCK.set(clock.clone());
    scripted(key, config.with_join_cost(0), swarm.with_clock(clock))
}

/// Starts a node that negotiates substreams as libp2p does by default.
pub(super) async fn start(net: &Testnet) -> Swarm<Behaviour> {
    let eager = |swarm: libp2p_swarm::Config| swarm.with_substream_upgrade_protocol_override(Version::V1);
    start_with(net, None, Config::default(), eager).await
}

/// Starts a node with lazy negotiation.
pub(super) async fn start_lazy(net: &Testnet) -> Swarm<Behaviour> {
    start_with(net, None, Config::default(), |swarm| swarm).await
}

pub(super) async fn start_as(net: &Testnet, key: &Keypair) -> Swarm<Behaviour> {
    start_with(net, Some(key), Config::default(), |swarm| swarm).await
}

pub(super) async fn start_with(
    net: &Testnet,
    key: Option<&Keypair>,
    config: Config,
    configure: impl FnOnce(libp2p_swarm::Config) -> libp2p_swarm::Config,
) -> Swarm<Behaviour> {
    let machine = net.add_machine();
    let key = key.unwrap_or(machine.identity());
    let (peer, behaviour) = (key.public().to_peer_id(), script_on(&machine, key, config));
    let mut swarm = Swarm::new(machine.create_transport(peer), behaviour, peer, configure(machine.swarm_config()));
    let address = listen(&mut swarm, machine.address()).await;
    swarm.add_external_address(address);
    swarm
}
