//! Counts the bytes of nodes that nobody uses. A node must fit a mobile line.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use neblo_protocol::context::Time;

use super::*;

/// Number of nodes, and the most MB a day that one of them may send and receive together.
///
/// Among 50, a node holds three times as many connections. Their keep-alives alone take 9 MB.
const MOST_MB_A_DAY: [(usize, f64); 2] = [(8, 20.0), (50, 35.0)];
/// The overhead of a frame: headers from IP to QUIC, encryption, and a share of an acknowledgement. Measured on loopback:
/// a probe, its answer and the acknowledgement take 222 bytes, 21 of them for the frames.
const FRAME_OVERHEAD: f64 = 101.0;
/// A QUIC connection without frames sends a packet after this time, and gets another one back.
const KEEP_ALIVE_AFTER: Duration = Duration::from_secs(25);
const KEEP_ALIVE_BYTES: f64 = 126.0;
/// An unused connection closes after this time.
const CLOSES_AFTER: Duration = Duration::from_secs(240);
/// Handshakes, certificates and both ends' first frames.
const DIAL_BYTES: f64 = 8_000.0;

/// The traffic of all nodes.
#[derive(Default)]
struct Traffic {
    /// Bytes of each node.
    bytes: BTreeMap<u32, f64>,
    /// Bytes of each kind of frame, for all nodes together.
    kinds: BTreeMap<&'static str, f64>,
    /// The last frame between two nodes.
    last: BTreeMap<(u32, u32), Time>,
}

impl Traffic {
    fn add(&mut self, one: u32, other: u32, kind: &'static str, bytes: f64) {
        [one, other].iter().for_each(|peer| *self.bytes.entry(*peer).or_default() += bytes);
        *self.kinds.entry(kind).or_default() += 2.0 * bytes;
    }

    /// Adds what the connection has sent since its last frame. Returns whether it has closed in the meantime.
    fn add_connection(&mut self, now: Time, one: u32, other: u32) -> bool {
        let last = self.last.insert((one.min(other), one.max(other)), now);
        let idle = last.map_or(Duration::MAX, |last| now.since(last));
        let packets = last.map_or(0, |_| idle.min(CLOSES_AFTER).as_secs() / KEEP_ALIVE_AFTER.as_secs());
        self.add(one, other, "keep-alive", packets as f64 * KEEP_ALIVE_BYTES);
        idle > CLOSES_AFTER
    }
}

/// Starts a network, lets it rest, and returns the bytes that each node sends and receives in a second, in order.
fn measure(seed: u64, n: usize) -> (Vec<f64>, f64) {
    const SETTLED: Duration = Duration::from_secs(1_200);
    const MEASURED: Duration = Duration::from_secs(3_600);
    let mut sim = start_young_network(seed, n, Config::default());
    sim.keep_events(false);
    sim.run(SETTLED);
    let traffic = Rc::new(RefCell::new(Traffic::default()));
    let watched = traffic.clone();
    // All connections have been idle for a moment.
    for one in sim.living() {
        let held = sim.living().into_iter().filter(|other| sim.node(one).links().is_watched(*other));
        held.for_each(|other| _ = traffic.borrow_mut().last.insert((one.min(other), one.max(other)), sim.now()));
    }
    sim.watch_frames(move |sent| {
        let mut traffic = watched.borrow_mut();
        if traffic.add_connection(sent.at, sent.from, sent.to) {
            traffic.add(sent.from, sent.to, "dials", DIAL_BYTES);
        }
        traffic.add(sent.from, sent.to, sent.frame.kind(), sent.frame.encoded_len() as f64 + 1.0 + FRAME_OVERHEAD);
    });
    sim.run(MEASURED);
    sim.watch_frames(|_| {});
    let mut traffic = traffic.take();
    for (one, other) in traffic.last.keys().copied().collect::<Vec<_>>() {
        traffic.add_connection(sim.now(), one, other);
    }
    let per_second = |bytes: f64| bytes / MEASURED.as_secs_f64();
    let leader = leaders(&sim)[0];
    println!("seed {seed}, {n} nodes, bytes a second of a node on average:");
    traffic.kinds.iter().for_each(|(kind, bytes)| println!("  {kind:10} {:6.1}", per_second(*bytes) / n as f64));
    let members: BTreeSet<_> = sim.living().into_iter().filter(|peer| *peer != leader).collect();
    let mut all: Vec<f64> = members.iter().map(|peer| per_second(traffic.bytes[peer])).collect();
    all.sort_by(f64::total_cmp);
    (all, per_second(traffic.bytes[&leader]))
}

#[test]
fn an_idle_node_fits_a_mobile_line() {
    for (n, most_mb) in MOST_MB_A_DAY {
        for seed in seeds(1_600..1_602) {
            let (members, leader) = measure(seed, n);
            let [median, most] = [members[members.len() / 2], members[members.len() - 1]];
            println!("  members {median:.0}, at most {most:.0}; the leader {leader:.0}");
            assert!(most < most_mb * 1e6 / 86_400.0, "seed {seed}, {n} nodes: {members:.0?}, leader {leader:.0}");
        }
    }
}
