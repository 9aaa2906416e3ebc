//! The virtual network between the machines.
//!
//! | part | does |
//! |---|---|
//! | this file | knows the state of each link, and who listens |
//! | `pipe` | carries the bytes of one connection, with the link's delay |
//! | `transport` | dials and listens for libp2p, and puts Yamux on each pipe |

mod pipe;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use self::transport::Listener;
pub(crate) use self::transport::{VirtualTransport, to_address};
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
}

/// All links of one test.
#[derive(Debug)]
pub(crate) struct Wire {
    links: Mutex<Links>,
    listeners: Mutex<BTreeMap<u16, Listener>>,
}

/// Delays and cuts. Each pair of machines has the lower number first.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) usual_delay: Duration,
    pub(crate) delays: BTreeMap<[u16; 2], Duration>,
    pub(crate) cut: BTreeSet<[u16; 2]>,
    pub(crate) isolated: BTreeSet<u16>,
    /// Tasks that wait for a link to heal, each once.
    waiting: Vec<Waker>,
}

/// Names the link between two machines.
pub(crate) fn to_link(one: u16, other: u16) -> [u16; 2] {
    [one.min(other), one.max(other)]
}

impl Wire {
    pub(crate) fn new() -> Self {
        let links = Links {
            usual_delay: DEFAULT_DELAY,
            delays: BTreeMap::new(),
            cut: BTreeSet::new(),
            isolated: BTreeSet::new(),
            waiting: Vec::new(),
        };
        Self { links: links.into(), listeners: Mutex::default() }
    }

    /// Changes links, and lets all who wait for one look again.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Links)) {
        let mut links = self.links.lock();
        change(&mut links);
        let waiting = std::mem::take(&mut links.waiting);
        drop(links);
        waiting.into_iter().for_each(Waker::wake);
    }

    fn delay(&self, link: [u16; 2]) -> Duration {
        let links = self.links.lock();
        links.delays.get(&link).copied().unwrap_or(links.usual_delay)
    }

    /// Ready while a link carries bytes.
    fn poll_up(&self, cx: &mut Context<'_>, link: [u16; 2]) -> Poll<()> {
        let mut links = self.links.lock();
        if !links.cut.contains(&link) && !link.iter().any(|machine| links.isolated.contains(machine)) {
            return Poll::Ready(());
        }
        if !links.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            links.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }
}
