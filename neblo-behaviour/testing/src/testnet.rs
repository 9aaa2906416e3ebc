//! The virtual network of one test: its machines, links and time.

use std::cell::{Cell, RefCell};
use std::panic::Location;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use neblo_behaviour::swarm::SwarmConfig;
use neblo_behaviour::{Clock, Config, Handle};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, sleep_until};

use crate::clock::{MachineClock, Time};
use crate::machine::Machine;
use crate::wire::{Endpoint, Wire, to_link};

/// Virtual time for which a test may wait outside [`Testnet::advance`]. It is longer than any time limit of a call.
const TIME_LIMIT: Duration = Duration::from_secs(3600);
/// Virtual time in which a condition must come true, and the interval at which it is checked.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(600);
const CONDITION_INTERVAL: Duration = Duration::from_millis(100);
/// The number of the first machine. It is also the port in its first address.
const FIRST_MACHINE: u16 = 4001;
/// Successors that a member of a large ring knows.
const SUCCESSORS: usize = 8;
/// Most streams with one neighbour, as for a host on sockets.
const MAX_STREAMS_PER_NEIGHBOUR: usize = 1_088;

/// The virtual network of one test. [`run`](crate::run()) creates it. Clones share it.
///
/// Its methods panic where a test cannot go on.
#[derive(Clone, Debug)]
pub struct Testnet(Rc<Inner>);

#[derive(Debug)]
struct Inner {
    seed: u64,
    rng: RefCell<StdRng>,
    config: RefCell<Config>,
    binding: RefCell<SwarmConfig>,
    wire: Arc<Wire>,
    /// The next number of a machine, or of a port.
    next_number: Cell<u16>,
    clock: Clock,
    time: Time,
    start: Instant,
    time_limit: Cell<Instant>,
}

/// # Settings and machines
impl Testnet {
    pub(crate) fn new(seed: u64, time: Time) -> Self {
        let start = Instant::now();
        let config = Config::default().with_join_cost(0).with_max_streams_per_neighbour(MAX_STREAMS_PER_NEIGHBOUR);
        let clock = MachineClock::new(tokio::runtime::Handle::current(), time, start);
        Self(Rc::new(Inner {
            seed,
            rng: StdRng::seed_from_u64(seed).into(),
            config: config.into(),
            binding: RefCell::default(),
            wire: Arc::new(Wire::new(clock.clone())),
            next_number: FIRST_MACHINE.into(),
            clock: Clock::new(clock),
            time,
            start,
            time_limit: (start + TIME_LIMIT).into(),
        }))
    }

    /// Returns the seed of this run. Use it for the test's own random choices too.
    pub fn seed(&self) -> u64 {
        self.0.seed
    }

    /// Changes the protocol's options for the nodes and members that are added from now on.
    ///
    /// At first they are the defaults of a host, but joining costs no proof of work.
    pub fn configure(&self, change: impl FnOnce(Config) -> Config) {
        let changed = change(self.0.config.borrow().clone());
        self.0.config.replace(changed);
    }

    /// Changes the binding's options for the nodes that are added from now on. Each keeps its machine's clock and seed.
    ///
    /// Members take theirs from the builder of their host.
    pub fn configure_binding(&self, change: impl FnOnce(SwarmConfig) -> SwarmConfig) {
        let changed = change(self.0.binding.borrow().clone());
        self.0.binding.replace(changed);
    }

    /// Adds a machine on which nothing runs yet.
    pub fn add_machine(&self) -> Machine {
        let Inner { rng, config, binding, wire, time, start, .. } = &*self.0;
        let clock = MachineClock::new(tokio::runtime::Handle::current(), *time, *start);
        let rng = StdRng::from_rng(&mut *rng.borrow_mut());
        let endpoint = Endpoint::new(wire.clone(), self.take_number(), clock);
        Machine::new(endpoint, config.borrow().clone(), binding.borrow().clone(), rng)
    }

    fn take_number(&self) -> u16 {
        let number = self.0.next_number.get();
        self.0.next_number.set(number.checked_add(1).expect("a test has fewer machines and addresses"));
        number
    }
}

/// # Links
///
/// Pass a [`Node`](crate::Node) or [`Member`](crate::Member) wherever a method takes a machine.
impl Testnet {
    /// Cuts the link between two machines, in both directions. Neither is told: bytes wait, and dials time out.
    pub fn cut(&self, one: &Machine, other: &Machine) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Cuts only the direction from one machine to another. Its bytes wait, and those of the other direction arrive.
    ///
    /// A dial needs both directions, so the dials of both machines time out.
    pub fn cut_one_way(&self, from: &Machine, to: &Machine) {
        self.0.wire.change(|links| _ = links.cut.insert([from.number(), to.number()]));
    }

    /// Undoes [`cut`](Self::cut) and [`cut_one_way`](Self::cut_one_way), in both directions. The bytes that have waited arrive.
    pub fn heal(&self, one: &Machine, other: &Machine) {
        let link = to_link(one.number(), other.number());
        self.0.wire.change(|links| links.cut.retain(|[from, to]| to_link(*from, *to) != link));
    }

    /// Cuts all links of a machine, also those to later ones. To the others, it has died without a word.
    pub fn isolate(&self, machine: &Machine) {
        self.0.wire.change(|links| _ = links.isolated.insert(machine.number()));
    }

    /// Undoes [`isolate`](Self::isolate).
    pub fn reconnect(&self, machine: &Machine) {
        self.0.wire.change(|links| _ = links.isolated.remove(&machine.number()));
    }

    /// Sets the one-way delay of all links that have none of their own. Default: 5 ms. Timers count whole milliseconds.
    pub fn set_delay(&self, delay: Duration) {
        self.0.wire.change(|links| links.usual_delay = delay);
    }

    /// Sets the one-way delay between two machines.
    pub fn set_link_delay(&self, one: &Machine, other: &Machine, delay: Duration) {
        self.0.wire.change(|links| _ = links.delays.insert(to_link(one.number(), other.number()), delay));
    }

    /// Returns how many bytes all machines have sent so far. That includes Yamux, but neither encryption nor packet headers.
    pub fn sent_bytes(&self) -> u64 {
        self.0.wire.sent_bytes.load(Ordering::Relaxed)
    }
}

/// # Connections
///
/// These faults leave one end, or both, with a connection over which nothing will arrive again. It ends there after the
/// [silence timeout](Self::set_silence_timeout), unless the swarm closes it sooner.
impl Testnet {
    /// Ends all connections between two machines, but only at `here`. The other machine is not told, and still holds them.
    ///
    /// The bytes on their way are lost. Both machines can dial a new connection at once.
    pub fn reset_connections(&self, here: &Machine, other: &Machine) {
        here.endpoint().reset_connections(other.number());
    }

    /// Gives a machine a new [address](Machine::address). Its swarm hears that the old one has expired, and listens on the new one.
    ///
    /// All its connections fall silent, and neither end is told. Dials to the old address time out.
    pub fn change_address(&self, machine: &Machine) {
        machine.endpoint().move_to(self.take_number());
    }

    /// Sets whether closing a connection loses the bytes that the other end has not read, as over QUIC. Default: they arrive, as over TCP.
    ///
    /// Over a cut link, such a close is lost too. The other end then never hears of it.
    pub fn set_lossy_closes(&self, is_on: bool) {
        self.0.wire.change(|links| links.has_lossy_closes = is_on);
    }

    /// Sets the time after which an end gives up a connection over which nothing can arrive. Call it before the fault.
    ///
    /// `neblo-host` gives QUIC 40 s, and TCP on Linux takes about 15 minutes. By default, a connection outlasts any cut, and ends 40 s
    /// after one of the other faults.
    pub fn set_silence_timeout(&self, timeout: Duration) {
        self.0.wire.change(|links| links.silence_timeout = Some(timeout));
    }
}

/// # Time
impl Testnet {
    /// Lets virtual time pass. All nodes and tasks run meanwhile.
    pub async fn advance(&self, time: Duration) {
        self.0.time_limit.set(self.0.time_limit.get() + time);
        sleep(time).await;
    }

    /// Returns the true virtual time, for code that runs on no machine.
    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Returns the virtual time since the test began.
    pub fn elapsed(&self) -> Duration {
        self.0.clock.elapsed(self.0.start.into_std())
    }

    /// Checks a condition ten times in each virtual second until it holds. Returns the virtual time that took.
    ///
    /// # Panics
    ///
    /// If it does not hold within ten virtual minutes.
    #[track_caller]
    pub fn wait_until(&self, mut condition: impl AsyncFnMut() -> bool) -> impl Future<Output = Duration> {
        let caller = Location::caller();
        async move {
            let began = Instant::now();
            while !condition().await {
                let is_late = began.elapsed() >= CONDITION_TIMEOUT;
                assert!(!is_late, "the condition at {caller} has not come true in ten virtual minutes");
                self.advance(CONDITION_INTERVAL).await;
            }
            began.elapsed()
        }
    }

    /// Waits until these nodes form one ring, and each is in a subgroup if the network has those.
    pub(crate) async fn wait_until_joined(&self, nodes: &[&Handle]) {
        let (successors, has_subgroups) =
            (nodes.len().saturating_sub(1).min(SUCCESSORS), self.0.config.borrow().subgroups());
        for node in nodes {
            let is_joined = async || {
                let status = node.status().await.expect("a new node runs");
                status.successors >= successors && (status.subgroup.is_some() || !has_subgroups)
            };
            self.wait_until(is_joined).await;
        }
    }

    pub(crate) async fn wait_for_time_limit(&self) {
        while Instant::now() < self.0.time_limit.get() {
            sleep_until(self.0.time_limit.get()).await;
        }
    }
}
