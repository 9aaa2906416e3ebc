//! The task that owns the swarm.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::IpAddr;
use std::num::NonZeroU8;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, swarm::SwarmEvent};
use neblo_behaviour::Clock;
use neblo_behaviour::internal::address_policy::{Facts, with_spare_port};
use neblo_behaviour::swarm::Event;
use rand::seq::IteratorRandom;
use tokio::sync::{mpsc, oneshot};

use super::activity::LONGEST_REST;
use super::bound_listeners::BoundListener;
use super::events::record_event;
use super::state::Shared;
use super::state::SwarmState;
use crate::address::find_peer;
use crate::behaviour::BehaviourEvent;
use crate::budget::PeerAccounts;
use crate::reach::AddressManager;
use crate::swarm::AnySwarm;

/// Longest rest with the system's clock. Its timers stand still while the machine sleeps, so none expires when it wakes.
const SYSTEM_CLOCK_REST: Duration = Duration::from_millis(500);
/// Longest rest of a node without peers. The behaviour then has no timer that would notice the machine's sleep.
const LONE_REST: Duration = Duration::from_secs(2);
/// Pause before the node tries to listen on its interface again. The system reports nothing when a port becomes free.
const LISTEN_RETRY: Duration = Duration::from_secs(1);
/// Pause before the pass that follows a change. It lets the swarm run even if the facts never settle.
const FOLLOW_UP_AFTER: Duration = Duration::from_millis(10);
/// Most friends to dial for one request. They are drawn again each time.
const MAX_DIALLED: usize = 16;
/// Addresses of a lost friend that are dialled at once. Old ones stay silent for 10 s, and must not hold up the others.
const DIALLED_AT_ONCE: NonZeroU8 = NonZeroU8::new(24).unwrap();

/// A request to the task. It drops the sender when it is done.
#[derive(Debug)]
pub(super) enum Request {
    /// Connect to these peers, and wait until others can reach this node.
    MakeReachable(Vec<Multiaddr>, oneshot::Sender<()>),
    /// Dial each of these addresses once. It need not name its peer.
    Dial(Vec<Multiaddr>, oneshot::Sender<()>),
    /// The same, but only for members. Somebody who was removed must not learn where this node is now.
    DialMembers(Vec<Multiaddr>, oneshot::Sender<()>),
    /// Record where the announced names lead.
    RecordLookups(Vec<(Multiaddr, Vec<IpAddr>)>, oneshot::Sender<()>),
    /// Read the saved state again.
    Review,
    /// Close the ports that the router forwards.
    ClosePorts(oneshot::Sender<()>),
    /// Close all connections.
    Disconnect(oneshot::Sender<()>),
}

/// The reason why the swarm has woken the task.
enum Wake {
    Event(Box<SwarmEvent<BehaviourEvent>>),
    /// The frames that wait for a peer have become more or fewer.
    Backlog,
    /// The machine has slept, or the state of a watched connection has changed.
    Behaviour,
}

/// Polls the swarm, records its events, and keeps the node reachable.
pub(super) async fn run_swarm(
    mut swarm: Box<dyn AnySwarm>,
    shared: Arc<Shared>,
    mut reach: AddressManager,
    mut bound_listeners: Vec<BoundListener>,
    mut accounts: PeerAccounts,
    mut requests: mpsc::Receiver<Request>,
    uses_sockets: bool,
) {
    let swarm = &mut *swarm;
    let mut deadline = shared.clock.sleep(Duration::ZERO);
    let mut news = reach.watch_news();
    let mut activity = *shared.activity.borrow();
    let mut published_at = shared.clock.now();
    let mut disconnecting = None;
    loop {
        drop(disconnecting.take_if(|_| swarm.list_connected().is_empty()));
        let has_changed = tokio::select! {
            // A random order would keep a seed from repeating a test. The swarm comes last, because it may always have an event.
            biased;
            Some(request) = requests.recv() => {
                let is_routine = matches!(request, Request::DialMembers(..) | Request::RecordLookups(..));
                match request {
                    Request::MakeReachable(peers, reply) => reach.make_reachable(swarm, peers, reply),
                    Request::Dial(addresses, _done) => dial_each(swarm, &shared, addresses),
                    Request::DialMembers(mut addresses, _done) => {
                        let node = swarm.behaviour().neblo.node();
                        addresses.retain(|address| find_peer(address).is_some_and(|peer| node.admits(peer)));
                        dial_each(swarm, &shared, addresses);
                    }
                    Request::RecordLookups(lookups, _done) => reach.record_lookups(lookups),
                    Request::Review => {}
                    Request::ClosePorts(reply) => reach.close_ports(reply),
                    Request::Disconnect(reply) => {
                        disconnect_all(swarm);
                        disconnecting = Some(reply);
                    }
                }
                !is_routine
            }
            () = news.wait() => true,
            () = &mut deadline => false,
            wake = poll_fn(|cx| poll_swarm(swarm, cx, &reach, &accounts, activity.sleeps)) => match wake {
                Wake::Event(event) => {
                    let concerns_reach = reach.on_swarm_event(swarm, &event);
                    let has_changed = is_change(&event, concerns_reach);
                    record_event(&shared, *event);
                    if !concerns_reach && !has_changed {
                        continue;
                    }
                    has_changed
                }
                Wake::Backlog => {
                    accounts.charge_lanes(swarm);
                    continue;
                }
                Wake::Behaviour => false,
            }
        };
        let has_slept = swarm.behaviour().neblo.count_sleeps() != activity.sleeps;
        if has_slept {
            activity.sleeps = swarm.behaviour().neblo.count_sleeps();
            // The protocol has closed only its own connections. The router may have closed the forwarded ports meanwhile.
            disconnect_all(swarm);
            reach.ask_again();
        }
        let now = shared.clock.now();
        maintain_reach(swarm, &shared, &mut reach);
        let mut listen_retry = None;
        for listener in &mut bound_listeners {
            if let Err(error) = listener.maintain(swarm, &shared, &shared.monitor.snapshot()) {
                tracing::debug!(target: "neblo", %error, "cannot listen on the interface yet");
                listen_retry = Some(now + LISTEN_RETRY);
            }
        }
        accounts.update(swarm, reach.list_members());
        let has_reach_changed = record_reach(&shared, &mut reach);

        if has_changed || has_slept {
            activity.changed_at = now;
        }
        if has_changed || has_slept || has_reach_changed || now >= published_at + LONGEST_REST {
            published_at = now;
            shared.publish_activity(|published| *published = activity);
        }
        let sleep_check = uses_sockets.then(|| now + choose_longest_rest(swarm, &shared.clock));
        // Recording a change may save an address, and the next decisions depend on that.
        let follow_up = has_reach_changed.then_some(now + FOLLOW_UP_AFTER);
        let deadlines = [reach.find_next_deadline(swarm, now), listen_retry, sleep_check, follow_up];
        let next = deadlines.into_iter().flatten().fold(published_at + LONGEST_REST, Ord::min);
        deadline.reset(next.saturating_duration_since(shared.clock.now()));
    }
}

/// Returns how long the swarm may rest, so that the behaviour still notices the machine's sleep at once.
fn choose_longest_rest(swarm: &dyn AnySwarm, clock: &Clock) -> Duration {
    if *clock == Clock::system() {
        SYSTEM_CLOCK_REST
    } else if swarm.list_connected().is_empty() {
        LONE_REST
    } else {
        LONGEST_REST
    }
}

/// Returns whether an event ends the rest of the node's tasks. Dials to absent friends fail all evening, and change nothing.
fn is_change(event: &SwarmEvent<BehaviourEvent>, concerns_reach: bool) -> bool {
    match event {
        SwarmEvent::OutgoingConnectionError { .. } => false,
        SwarmEvent::Behaviour(BehaviourEvent::Neblo(event)) => !matches!(event, Event::Known { .. }),
        SwarmEvent::Behaviour(BehaviourEvent::Mdns(_)) => true,
        _ => concerns_reach,
    }
}

/// Polls for the next event, or for a change that the behaviour reports by no event.
fn poll_swarm(
    swarm: &mut dyn AnySwarm,
    cx: &mut Context<'_>,
    reach: &AddressManager,
    accounts: &PeerAccounts,
    sleeps: u64,
) -> Poll<Wake> {
    if let Poll::Ready(event) = swarm.poll_event(cx) {
        return Poll::Ready(Wake::Event(Box::new(event)));
    }
    let neblo = &swarm.behaviour().neblo;
    if neblo.count_sleeps() != sleeps || reach.has_watched_change(neblo) {
        Poll::Ready(Wake::Behaviour)
    } else if accounts.is_outdated(neblo, cx) {
        Poll::Ready(Wake::Backlog)
    } else {
        Poll::Pending
    }
}

/// Keeps the node reachable within what its saved state allows, and saves what it has disclosed.
pub(super) fn maintain_reach(swarm: &mut dyn AnySwarm, shared: &Shared, reach: &mut AddressManager) {
    shared.read_saved(|saved| reach.read_saved(saved));
    reach.maintain(swarm);
    if shared.read_saved(|saved| reach.update_saved(saved).is_some()) {
        shared.save(|saved| reach.update_saved(saved).into_iter().for_each(|updated| *saved = updated));
        shared.read_saved(|saved| reach.read_saved(saved));
        reach.maintain(swarm);
    }
}

/// Returns whether anything has changed.
pub(super) fn record_reach(shared: &Shared, reach: &mut AddressManager) -> bool {
    let mut state = shared.lock();
    let describe = |state: &SwarmState| {
        (state.reachability.clone(), state.address_facts.clone(), state.relays.clone(), state.found.clone())
    };
    let before = describe(&state);
    state.reachability = reach.describe();
    let public = reach.list_public();
    if state.reachability.is_tested && !public.is_empty() && state.public_addresses != public {
        shared.save(|saved| saved.public_addresses.clone_from(&public));
    }
    state.public_addresses = public;
    state.relays = reach.list_relays();
    let former_facts = std::mem::replace(&mut state.address_facts, reach.facts());
    if has_lost_way_in(&former_facts, &state.address_facts) {
        state.moved_at = Some(shared.clock.now());
    }
    let (relays, answered) = (reach.list_public_relay_addresses(), reach.take_ipfs_hosts());
    if state.public_relays != relays || !answered.is_empty() {
        shared.save(|saved| [&answered, &relays].into_iter().for_each(|hosts| saved.add_ipfs_hosts(hosts)));
    }
    (state.public_relays, state.found) = (relays, reach.list_found());
    describe(&state) != before
}

fn has_lost_way_in(former: &Arc<Facts>, present: &Arc<Facts>) -> bool {
    if Arc::ptr_eq(former, present) {
        return false;
    }
    let ways_in = present.list_ways_in();
    former.list_ways_in().iter().any(|address| !ways_in.contains(address))
}

fn dial_each(swarm: &mut dyn AnySwarm, shared: &Shared, addresses: Vec<Multiaddr>) {
    let mut by_peer = BTreeMap::<_, Vec<_>>::new();
    for address in addresses {
        match find_peer(&address) {
            Some(peer) => by_peer.entry(peer).or_default().push(address),
            None => {
                _ = swarm
                    .dial(address.into())
                    .inspect_err(|error| tracing::debug!(target: "neblo", %error, "a dial cannot begin"))
            }
        }
    }
    for (peer, mut addresses) in by_peer.into_iter().sample(&mut rand::rng(), MAX_DIALLED) {
        addresses.sort();
        addresses.dedup();
        let spares = addresses.iter().filter_map(with_spare_port);
        let spares: Vec<_> = spares.filter(|spare| !addresses.contains(spare)).collect();
        addresses.extend_from_slice(&spares);
        // A dial to the peer's old address may still be waiting.
        let dial = DialOpts::peer_id(peer).condition(PeerCondition::Disconnected).addresses(addresses);
        // The peer's machine and the routers may still hold a dead connection from the listener's port.
        let dial = dial.allocate_new_port().override_dial_concurrency_factor(DIALLED_AT_ONCE).build();
        let connection = dial.connection_id();
        if swarm
            .dial(dial)
            .inspect_err(|error| tracing::debug!(target: "neblo", %peer, %error, "a dial cannot begin"))
            .is_ok()
        {
            shared.lock().redials.insert(connection, spares);
        }
    }
}

fn disconnect_all(swarm: &mut dyn AnySwarm) {
    swarm.list_connected().into_iter().for_each(|peer| swarm.disconnect(peer));
}
