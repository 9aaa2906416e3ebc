//! The task that owns the swarm.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, swarm::SwarmEvent};
use tokio::sync::{mpsc, oneshot};

use super::events::record_event;
use super::state::Shared;
use crate::address::find_peer;
use crate::behaviour::BehaviourEvent;
use crate::budget::PeerAccounts;
use crate::reach::AddressManager;
use crate::swarm::AnySwarm;

/// Interval between checks of the node's reachability. Swarm events trigger further checks.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// The same over a program's own transport, while no check waits for a time. They would be half the work of an idle node in a test.
const IDLE_POLL_EVERY: Duration = Duration::from_secs(30);
/// Bytes of frames for one peer that end the idle time, so that the memory budget learns of them. It is more than an idle node sends.
const BACKLOG: usize = 16 * 1024;

/// A request to the task. It drops the sender when it is done.
#[derive(Debug)]
pub(super) enum Request {
    /// Connect to these peers, and wait until others can reach this node.
    MakeReachable(Vec<Multiaddr>, oneshot::Sender<()>),
    /// Dial each of these addresses once. It need not name its peer.
    Dial(Vec<Multiaddr>, oneshot::Sender<()>),
    /// Close the ports that the router forwards.
    ClosePorts(oneshot::Sender<()>),
    /// Close all connections.
    Disconnect(oneshot::Sender<()>),
}

/// Polls the swarm, records its events, and keeps the node reachable.
pub(super) async fn run_swarm(
    mut swarm: Box<dyn AnySwarm>,
    shared: Arc<Shared>,
    mut reach: AddressManager,
    mut accounts: PeerAccounts,
    mut requests: mpsc::Receiver<Request>,
    uses_sockets: bool,
) {
    let swarm = &mut *swarm;
    let mut timer = shared.clock.sleep(Duration::ZERO);
    let mut is_idle = false;
    let mut sleeps = 0;
    let mut disconnecting = None;
    loop {
        drop(disconnecting.take_if(|_| swarm.list_connected().is_empty()));
        tokio::select! {
            // A random order would keep a seed from repeating a test. The swarm comes last, because it may always have an event.
            biased;
            Some(request) = requests.recv() => match request {
                Request::MakeReachable(peers, reply) => reach.make_reachable(swarm, peers, reply),
                Request::Dial(addresses, _done) => dial_each(swarm, addresses),
                Request::ClosePorts(reply) => reach.close_ports(reply),
                Request::Disconnect(reply) => {
                    disconnect_all(swarm);
                    disconnecting = Some(reply);
                }
            },
            () = &mut timer => {}
            event = poll_fn(|cx| poll_swarm(swarm, cx, is_idle)) => if let Some(event) = event {
                let changes = reach.on_swarm_event(swarm, &event);
                record_event(&shared, event);
                if !changes {
                    continue;
                }
            }
        }
        if swarm.behaviour().neblo.count_sleeps() != sleeps {
            sleeps = swarm.behaviour().neblo.count_sleeps();
            // The protocol has closed only its own connections. The router may have closed the forwarded ports meanwhile.
            disconnect_all(swarm);
            reach.ask_again();
        }
        reach.maintain(swarm);
        accounts.update(swarm, reach.list_members());
        record_reach(&shared, &mut reach);
        is_idle = !uses_sockets && reach.is_idle() && !has_backlog(swarm);
        timer.reset(if is_idle { IDLE_POLL_EVERY } else { POLL_EVERY });
    }
}

/// Polls for the next event. Returns `None` if a node that was idle has got a backlog.
fn poll_swarm(
    swarm: &mut dyn AnySwarm,
    cx: &mut Context<'_>,
    is_idle: bool,
) -> Poll<Option<SwarmEvent<BehaviourEvent>>> {
    match swarm.poll_event(cx) {
        Poll::Pending if is_idle && has_backlog(swarm) => Poll::Ready(None),
        polled => polled.map(Some),
    }
}

fn has_backlog(swarm: &dyn AnySwarm) -> bool {
    swarm.behaviour().neblo.list_queued().any(|(_, bytes)| bytes > BACKLOG)
}

fn record_reach(shared: &Shared, reach: &mut AddressManager) {
    let mut state = shared.lock();
    state.reachability = reach.describe();
    let public = reach.list_public();
    if state.reachability.is_tested && !public.is_empty() && state.public_addresses != public {
        shared.save(|saved| saved.public_addresses.clone_from(&public));
    }
    (state.public_addresses, state.relays, state.home) = (public, reach.list_relays(), reach.report.home);
    let (relays, answered) = (reach.list_public_relay_addresses(), reach.take_ipfs_hosts());
    if state.public_relays != relays || !answered.is_empty() {
        shared.save(|saved| [&answered, &relays].into_iter().for_each(|hosts| saved.add_ipfs_hosts(hosts)));
    }
    (state.public_relays, state.found) = (relays, reach.list_found());
}

fn dial_each(swarm: &mut dyn AnySwarm, addresses: Vec<Multiaddr>) {
    for address in addresses {
        let dial = match find_peer(&address) {
            // A dial to the peer's old address may still be waiting.
            Some(peer) => {
                DialOpts::peer_id(peer).condition(PeerCondition::Disconnected).addresses(vec![address]).build()
            }
            None => address.into(),
        };
        let _is_connected = swarm.dial(dial);
    }
}

fn disconnect_all(swarm: &mut dyn AnySwarm) {
    swarm.list_connected().into_iter().for_each(|peer| swarm.disconnect(peer));
}
