//! Draws faults, and causes and mends them.

use std::fmt;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};

use self::FaultKind::*;
use super::*;

/// Seconds that a cut lasts at least. Some end before anybody notices, some between the two ends noticing, and some after the transport
/// has given up.
const CUT_SECONDS: [u64; 8] = [2, 5, 8, 11, 15, 25, 35, 70];
/// The same for a stall.
const STALL_SECONDS: [u64; 5] = [2, 5, 8, 12, 22];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FaultKind {
    /// A node and some others cannot talk.
    Cut,
    /// The same, in one direction.
    OneWayCut,
    /// A node can talk to nobody.
    Dropout,
    NewAddress,
    /// One end loses its connections, while the other end still holds them.
    ReplacedConnection,
    /// A node's swarm is not polled.
    StalledLoop,
    /// A node's connections stand still too.
    FrozenMachine,
    /// The closes of a round lose the waiting bytes, and are lost at a cut.
    LossyCloses,
    /// A stalled loop of a few seconds, while nothing else is wrong.
    ShortStall,
    /// Two members cannot talk, while everybody downloads.
    LastingCut,
}

/// A fault between one node and some others.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    node: usize,
    others: Vec<usize>,
    /// Whether the node is the sender of a one-way cut, or the end that loses its connections.
    is_outbound: bool,
    pub(super) lasts: Duration,
}

pub(super) fn choose<T: Copy>(rng: &mut StdRng, options: &[T]) -> T {
    *options.choose(rng).expect("there is an option")
}

fn draw_duration(rng: &mut StdRng, seconds: &[u64]) -> Duration {
    Duration::from_secs(choose(rng, seconds)) + Duration::from_millis(rng.random_range(0..3_000))
}

impl Fault {
    /// Draws a fault among so many nodes. `draw_node` returns the one that it hits.
    pub(super) fn draw(nodes: usize, rng: &mut StdRng, draw_node: impl FnOnce(&mut StdRng) -> usize) -> Self {
        let kind = choose(rng, &[Cut, OneWayCut, Dropout, NewAddress, ReplacedConnection, StalledLoop, FrozenMachine]);
        let node = draw_node(rng);
        let count = rng.random_range(1..nodes);
        let mut others = (0..nodes).filter(|other| *other != node).sample(rng, count);
        others.sort_unstable();
        let lasts = match kind {
            Cut | OneWayCut | Dropout => draw_duration(rng, &CUT_SECONDS),
            StalledLoop | FrozenMachine => draw_duration(rng, &STALL_SECONDS),
            _ => Duration::ZERO,
        };
        Self { kind, node, others, is_outbound: rng.random(), lasts }
    }

    /// Lists the node with each of the others, in the direction of the fault.
    fn list_pairs<'a>(&self, nodes: &'a [Node]) -> Vec<(&'a Node, &'a Node)> {
        let node = &nodes[self.node];
        let others = self.others.iter().map(|other| &nodes[*other]);
        others.map(|other| if self.is_outbound { (node, other) } else { (other, node) }).collect()
    }

    pub(super) fn cause(&self, net: &Testnet, nodes: &[Node]) {
        let node = &nodes[self.node];
        let pairs = self.list_pairs(nodes).into_iter();
        match self.kind {
            Cut => pairs.for_each(|(one, other)| net.cut(one, other)),
            OneWayCut => pairs.for_each(|(from, to)| net.cut_one_way(from, to)),
            ReplacedConnection => pairs.for_each(|(here, other)| net.reset_connections(here, other)),
            Dropout => net.isolate(node),
            NewAddress => net.change_address(node),
            StalledLoop => node.stall_event_loop(self.lasts),
            FrozenMachine => node.stall(self.lasts),
            LossyCloses | ShortStall | LastingCut => unreachable!("the story causes these"),
        }
    }

    /// The other kinds end by themselves.
    pub(super) fn mend(&self, net: &Testnet, nodes: &[Node]) {
        match self.kind {
            Cut | OneWayCut => self.list_pairs(nodes).into_iter().for_each(|(one, other)| net.heal(one, other)),
            Dropout => net.reconnect(&nodes[self.node]),
            _ => {}
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, node, others, is_outbound, lasts } = self;
        match (kind, is_outbound) {
            (Cut, _) => write!(f, "node {node} is cut from the nodes {others:?} for {lasts:?}"),
            (OneWayCut, true) => write!(f, "nothing of node {node} reaches the nodes {others:?} for {lasts:?}"),
            (OneWayCut, false) => write!(f, "nothing of the nodes {others:?} reaches node {node} for {lasts:?}"),
            (ReplacedConnection, true) => {
                write!(f, "node {node} loses its connections, and the nodes {others:?} hold them")
            }
            (ReplacedConnection, false) => {
                write!(f, "the nodes {others:?} lose their connections, and node {node} holds them")
            }
            (NewAddress, _) => write!(f, "node {node} gets a new address"),
            _ => write!(f, "node {node} has a {kind:?} for {lasts:?}"),
        }
    }
}
