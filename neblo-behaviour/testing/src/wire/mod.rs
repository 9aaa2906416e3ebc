//! The virtual network between the machines.
//!
//! | part | does |
//! |---|---|
//! | this file | knows the state of each link, the connections over it, and who listens |
//! | `direction` | holds the bytes that one end of a connection has sent |
//! | `pipe` | carries the bytes of one connection, with the link's delay |
//! | `transport` | dials and listens for libp2p, and puts Yamux on each pipe |

mod direction;
mod pipe;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use libp2p::Multiaddr;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::direction::Direction;
pub(crate) use self::transport::VirtualTransport;
use self::transport::{Listener, to_address};
use crate::clock::MachineClock;

/// One-way delay of a link unless the test sets another. Without any, a busy loop of requests would keep time from advancing.
const DEFAULT_DELAY: Duration = Duration::from_millis(5);

/// One end of a link.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) wire: Arc<Wire>,
    /// The number of its machine.
    pub(crate) machine: u16,
    pub(crate) clock: MachineClock,
    /// The port in its present address. Clones share it.
    port: Arc<AtomicU16>,
}

impl Endpoint {
    /// Creates the endpoint of a new machine. Its number is also its first port.
    pub(crate) fn new(wire: Arc<Wire>, machine: u16, clock: MachineClock) -> Self {
        wire.ports.lock().insert(machine, machine);
        Self { wire, machine, clock, port: Arc::new(machine.into()) }
    }

    fn port(&self) -> u16 {
        self.port.load(Ordering::Relaxed)
    }

    pub(crate) fn address(&self) -> Multiaddr {
        to_address(self.port())
    }

    /// Gives the machine a port that nobody has had, and severs all its connections.
    pub(crate) fn move_to(&self, port: u16) {
        let former = self.port.swap(port, Ordering::Relaxed);
        self.wire.ports.lock().insert(port, self.machine);
        self.wire.former_ports.lock().insert(former);
        for (route, direction) in self.wire.list_directions() {
            if route.contains(&self.machine) {
                direction.lock().sever(self.clock.read());
            }
        }
        if let Some(listener) = self.wire.listeners.lock().get(&self.machine) {
            listener.wake();
        }
    }

    /// Ends the connections to another machine at this end only.
    pub(crate) fn reset_connections(&self, other: u16) {
        for (route, direction) in self.wire.list_directions() {
            if route == [other, self.machine] {
                direction.lock().fail(ErrorKind::ConnectionReset);
            } else if route == [self.machine, other] {
                direction.lock().sever(self.clock.read());
            }
        }
    }
}

/// The numbers of a sending and a receiving machine.
pub(crate) type Route = [u16; 2];

/// All links of one test.
#[derive(Debug)]
pub(crate) struct Wire {
    clock: MachineClock,
    links: Mutex<Links>,
    /// The listener of each machine.
    listeners: Mutex<BTreeMap<u16, Listener>>,
    /// The machine of each port.
    ports: Mutex<BTreeMap<u16, u16>>,
    /// Ports that their machines have left. Nothing answers there.
    former_ports: Mutex<BTreeSet<u16>>,
    /// Both directions of each connection.
    directions: Mutex<Vec<(Route, Weak<Mutex<Direction>>)>>,
    /// Bytes that all machines have written to their connections.
    pub(crate) sent_bytes: AtomicU64,
}

/// Delays, cuts, and the ways in which connections end.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) usual_delay: Duration,
    /// Each pair of machines has the lower number first.
    pub(crate) delays: BTreeMap<[u16; 2], Duration>,
    pub(crate) cut: BTreeSet<Route>,
    pub(crate) isolated: BTreeSet<u16>,
    pub(crate) silence_timeout: Option<Duration>,
    pub(crate) has_lossy_closes: bool,
    /// Dials that wait for a link to heal, each once.
    waiting: Vec<Waker>,
}

impl Links {
    fn is_up(&self, route: Route) -> bool {
        !self.cut.contains(&route) && !route.iter().any(|machine| self.isolated.contains(machine))
    }
}

/// Names the link between two machines.
pub(crate) fn to_link(one: u16, other: u16) -> [u16; 2] {
    [one.min(other), one.max(other)]
}

impl Wire {
    pub(crate) fn new(clock: MachineClock) -> Self {
        let links = Links {
            usual_delay: DEFAULT_DELAY,
            delays: BTreeMap::new(),
            cut: BTreeSet::new(),
            isolated: BTreeSet::new(),
            silence_timeout: None,
            has_lossy_closes: false,
            waiting: Vec::new(),
        };
        Self {
            clock,
            links: links.into(),
            listeners: Mutex::default(),
            ports: Mutex::default(),
            former_ports: Mutex::default(),
            directions: Mutex::default(),
            sent_bytes: AtomicU64::new(0),
        }
    }

    /// Changes links, and lets all who wait for one look again.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Links)) {
        let mut links = self.links.lock();
        change(&mut links);
        let waiting = std::mem::take(&mut links.waiting);
        drop(links);
        waiting.into_iter().for_each(Waker::wake);
        let now = self.clock.read();
        for (route, direction) in self.list_directions() {
            let is_up = self.links.lock().is_up(route);
            direction.lock().set_up(is_up, now);
        }
    }

    /// Creates one direction of a new connection.
    fn add_direction(&self, route: Route, now: Instant) -> Arc<Mutex<Direction>> {
        let mut direction = Direction::default();
        direction.set_up(self.links.lock().is_up(route), now);
        let direction = Arc::new(Mutex::new(direction));
        let mut directions = self.directions.lock();
        directions.retain(|(_, direction)| direction.strong_count() > 0);
        directions.push((route, Arc::downgrade(&direction)));
        direction
    }

    fn list_directions(&self) -> Vec<(Route, Arc<Mutex<Direction>>)> {
        self.directions.lock().iter().filter_map(|(route, direction)| Some((*route, direction.upgrade()?))).collect()
    }

    fn delay(&self, link: [u16; 2]) -> Duration {
        let links = self.links.lock();
        links.delays.get(&link).copied().unwrap_or(links.usual_delay)
    }

    /// Ready while a link carries bytes in both directions.
    fn poll_up(&self, cx: &mut Context<'_>, [one, other]: [u16; 2]) -> Poll<()> {
        let mut links = self.links.lock();
        if links.is_up([one, other]) && links.is_up([other, one]) {
            return Poll::Ready(());
        }
        if !links.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            links.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }
}
