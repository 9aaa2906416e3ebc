//! The experiments that all sides go through.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};
use libp2p::Multiaddr;
use neblo_testing::Testnet;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(100);
/// The figures that have targets.
pub(crate) const MEDIAN_READ: &str = "median time of a read, ms";
pub(crate) const FAILED_PUTS: &str = "large puts: of 1,000 fail";
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);
/// Reads beside no other load, one after another.
const LONE_READS: usize = 300;
const LARGE_PUTS: usize = 1_000;
pub(crate) const LARGE_LEN: usize = 64_000;
/// Time after the last join.
const SETTLE: Duration = Duration::from_secs(100);
const CALM_VALUES: usize = 10_000;
const CALM_READS: usize = 2_000;
const CHURN_VALUES: usize = 1_000;
const CHURN_LASTS: Duration = Duration::from_secs(9_000);
const READ_EVERY: Duration = Duration::from_secs(2);
/// The 2007 paper's times online are Pareto-distributed, with this shape and this least number of seconds.
const ALPHA: f64 = 0.83;
const BETA: f64 = 1_560.0;

/// A node of one side. Dropping it kills it.
pub(crate) trait StoreNode: Sized {
    async fn start(net: &Testnet, known: Vec<Multiaddr>) -> Self;
    fn address(&self) -> Multiaddr;
    /// Returns whether the value is stored.
    async fn put(&self, value: Vec<u8>) -> bool;
    /// Returns whether it has got the value.
    async fn get(&self, value: &[u8]) -> bool;
    fn holds(&self, value: &[u8]) -> bool;
    fn kill(&self);
}

pub(crate) type Figures = Vec<(&'static str, f64)>;

pub(crate) fn create_value(number: usize) -> Vec<u8> {
    format!("{number:0100}").into_bytes()
}

struct Network<N> {
    net: Testnet,
    nodes: RefCell<Vec<Rc<N>>>,
    rng: RefCell<StdRng>,
}

impl<N: StoreNode> Network<N> {
    async fn start(net: &Testnet, count: usize) -> Self {
        let rng = StdRng::seed_from_u64(net.seed()).into();
        let network = Self { net: net.clone(), nodes: RefCell::default(), rng };
        for _ in 0..count {
            network.add().await;
        }
        net.advance(SETTLE).await;
        network
    }

    fn draw(&self, count: usize) -> usize {
        self.rng.borrow_mut().random_range(0..count)
    }

    fn draw_node(&self) -> Rc<N> {
        let nodes = self.nodes.borrow();
        nodes[self.draw(nodes.len())].clone()
    }

    async fn add(&self) -> Rc<N> {
        let known_count = self.nodes.borrow().len().min(3);
        let known = (0..known_count).map(|_| self.draw_node().address()).collect();
        let node = Rc::new(N::start(&self.net, known).await);
        self.nodes.borrow_mut().push(node.clone());
        node
    }

    async fn fill(&self, count: usize) {
        stream::iter(0..count)
            .for_each_concurrent(32, async |number| assert!(self.draw_node().put(create_value(number)).await))
            .await;
    }

    fn count_holders(&self, value: &[u8]) -> usize {
        self.nodes.borrow().iter().filter(|node| node.holds(value)).count()
    }

    /// Returns the megabytes that all nodes send in this time.
    async fn count_megabytes(&self, time: Duration) -> f64 {
        let before = self.net.sent_bytes();
        self.net.advance(time).await;
        (self.net.sent_bytes() - before) as f64 / 1e6
    }

    /// Kills a node at the end of its life, and starts an empty one in its place, again and again.
    async fn keep_replacing(&self, mut node: Rc<N>, mut lives: StdRng) {
        loop {
            let seconds = BETA / (1.0 - lives.random::<f64>()).powf(1.0 / ALPHA);
            sleep(Duration::from_secs_f64(seconds.min(1e7))).await;
            node.kill();
            self.nodes.borrow_mut().retain(|other| !Rc::ptr_eq(other, &node));
            node = self.add().await;
        }
    }

    /// Returns whether a random read has succeeded, and its time. Returns `None` if no copy was online, or if the reader has died.
    async fn read(&self, values: usize) -> Option<(bool, Duration)> {
        let (reader, value) = (self.draw_node(), create_value(self.draw(values)));
        if self.count_holders(&value) == 0 {
            return None;
        }
        let began = self.net.elapsed();
        let is_read = reader.get(&value).await;
        let is_alive = self.nodes.borrow().iter().any(|node| Rc::ptr_eq(node, &reader));
        if is_alive { Some((is_read, self.net.elapsed() - began)) } else { None }
    }
}

fn find_median_milliseconds(reads: &[(bool, Duration)]) -> f64 {
    let mut times: Vec<_> = reads.iter().map(|(_, time)| *time).collect();
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e3
}

/// Measures reads in a quiet network, so that each side pays for the connections that it does not keep.
pub(crate) async fn measure_reads<N: StoreNode>(net: &Testnet, count: usize) -> Figures {
    let network = Network::<N>::start(net, count).await;
    network.fill(LONE_READS).await;
    net.advance(SETTLE).await;
    let mut reads = Vec::new();
    for _ in 0..LONE_READS {
        reads.extend(network.read(LONE_READS).await);
    }
    let count_share = |is_meant: fn(&(bool, Duration)) -> bool| {
        100.0 * reads.iter().filter(|read| is_meant(read)).count() as f64 / LONE_READS as f64
    };
    vec![
        ("reads that succeed, %", count_share(|(is_read, _)| *is_read)),
        ("reads within two round trips, %", count_share(|(_, time)| *time < ROUND_TRIP * 5 / 2)),
        (MEDIAN_READ, find_median_milliseconds(&reads)),
    ]
}

/// Lets one node start many large puts at once.
pub(crate) async fn measure_large_puts<N: StoreNode>(net: &Testnet, count: usize) -> Figures {
    let network = Network::<N>::start(net, count).await;
    let (writer, began, before) = (network.draw_node(), net.elapsed(), net.sent_bytes());
    let values = (0..LARGE_PUTS).map(|number| create_value(number).repeat(LARGE_LEN / create_value(0).len()));
    let results = join_all(values.map(|value| writer.put(value))).await;
    vec![
        (FAILED_PUTS, results.iter().filter(|is_stored| !**is_stored).count() as f64),
        ("large puts: time, s", (net.elapsed() - began).as_secs_f64()),
        ("large puts: sent, MB", (net.sent_bytes() - before) as f64 / 1e6),
    ]
}

pub(crate) async fn measure_calm<N: StoreNode>(net: &Testnet, count: usize) -> Figures {
    let network = Network::<N>::start(net, count).await;
    net.advance(HOUR / 6).await;
    let empty = 4.0 * network.count_megabytes(HOUR / 4).await;
    let before = net.sent_bytes();
    network.fill(CALM_VALUES).await;
    let put_bytes = (net.sent_bytes() - before) as f64 / CALM_VALUES as f64;
    let before = net.sent_bytes();
    let reading = stream::iter(0..CALM_READS).map(|_| network.read(CALM_VALUES)).buffer_unordered(64);
    let reads: Vec<_> = reading.filter_map(std::future::ready).collect().await;
    let read_bytes = (net.sent_bytes() - before) as f64 / CALM_READS as f64;
    // Kademlia leaves out the records that it has got in the last hour.
    net.advance(HOUR).await;
    let upkeep = network.count_megabytes(HOUR).await;
    vec![
        (
            "calm: reads that succeed, %",
            100.0 * reads.iter().filter(|(is_read, _)| *is_read).count() as f64 / CALM_READS as f64,
        ),
        ("calm: bytes of a read", read_bytes),
        ("calm: bytes of a put", put_bytes),
        ("calm: an hour with 10,000 values, MB", upkeep),
        ("calm: an hour without values, MB", empty),
    ]
}

pub(crate) async fn measure_churn<N: StoreNode>(net: &Testnet, count: usize) -> Figures {
    let network = Network::<N>::start(net, count).await;
    network.fill(CHURN_VALUES).await;
    let nodes = network.nodes.borrow().clone();
    // Both sides get the same lifetimes.
    let mut seeds = StdRng::seed_from_u64(net.seed());
    let replacing = join_all(nodes.into_iter().map(|node| network.keep_replacing(node, StdRng::from_rng(&mut seeds))));
    let ticks = stream::iter(0..CHURN_LASTS.as_secs() / READ_EVERY.as_secs()).then(|_| net.advance(READ_EVERY));
    let reading = ticks.map(|()| network.read(CHURN_VALUES)).buffer_unordered(64).filter_map(std::future::ready);
    let before = net.sent_bytes();
    let reads: Vec<_> = tokio::select! { biased; reads = reading.collect() => reads, _ = replacing => unreachable!() };
    let succeeded = reads.iter().filter(|(is_read, _)| *is_read).count();
    let lost = (0..CHURN_VALUES).filter(|number| network.count_holders(&create_value(*number)) == 0).count();
    vec![
        ("churn: reads while a copy is online", reads.len() as f64),
        ("churn: of those succeed, %", 100.0 * succeeded as f64 / reads.len() as f64),
        ("churn: median time of a read, ms", find_median_milliseconds(&reads)),
        ("churn: of 1,000 values are lost", lost as f64),
        (
            "churn: an hour with reads and joins, MB",
            (net.sent_bytes() - before) as f64 / 1e6 / CHURN_LASTS.div_duration_f64(HOUR),
        ),
    ]
}
