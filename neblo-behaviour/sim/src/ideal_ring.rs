//! A stable ring with the real routing code. It is built directly, because thousands of joins would take too long.
//!
//! Neighbours are given. Peers look for fingers as real nodes do (design D6), but learn the owner of an address without any frames.

use std::collections::BTreeSet;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use neblo_protocol::address::OverlayAddr;
use neblo_protocol::context::{Contact, below};
use neblo_protocol::ring::{Fingers, Hop, Principal, Ring};

/// How often a peer looks for each finger. An established node has done so about as often.
const ROUNDS: usize = 6;
/// More hops than any route takes.
const MOST_HOPS: u32 = 1_000;

/// All peers in order of their addresses, with their fingers.
#[derive(Debug)]
pub struct IdealRing {
    #[doc(hidden)]
    pub rings: Vec<Ring<u32>>,
    #[doc(hidden)]
    pub fingers: Vec<Fingers<u32>>,
    #[doc(hidden)]
    pub addresses: Vec<OverlayAddr>,
    rng: ChaCha8Rng,
}

impl IdealRing {
    /// Creates a ring of `n` peers, more than eight. Their fingers have the relative width `delta`.
    pub fn new(seed: u64, n: u32, delta: f64) -> Self {
        Self::with_fingers(seed, n, &Fingers::new(delta))
    }

    /// Creates a ring like [`new`](Self::new), whose peers each begin with a copy of these empty fingers.
    pub fn with_fingers(seed: u64, n: u32, empty: &Fingers<u32>) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut addresses: Vec<OverlayAddr> = (0..n).map(|_| draw_address(&mut rng)).collect();
        addresses.sort();
        let member = |(at, address): (usize, &OverlayAddr)| Principal {
            address: *address,
            incarnation: 0,
            contact: Contact::bare(at as u32),
        };
        let rings = Ring::ideal(addresses.iter().enumerate().map(member).collect());
        let fingers = vec![empty.clone(); rings.len()];
        let mut network = Self { rings, fingers, addresses, rng };
        for _ in 0..ROUNDS {
            (0..n as usize).for_each(|at| network.find_fingers(at));
        }
        network
    }

    /// Looks for a finger of each level once.
    fn find_fingers(&mut self, at: usize) {
        let me = self.addresses[at];
        while let Some(level) = self.fingers[at].next_level(&self.rings[at]) {
            let target = self.fingers[at].target(me, level, &mut self.rng);
            let owner = self.owner(target);
            let slack = self.fingers[at].slack(level);
            let found = self.rings[owner].finger_answerer(target, slack, &self.fingers[owner], &mut self.rng);
            if let Some(found) = found.filter(|found| found.peer as usize != at) {
                self.fingers[at].add(level, found);
            }
        }
    }

    /// Returns the owner of an address.
    pub fn owner(&self, target: OverlayAddr) -> usize {
        self.addresses.partition_point(|address| *address < target) % self.addresses.len()
    }

    /// Returns the next hop from each peer towards `target`, and `None` for the owner.
    #[doc(hidden)]
    pub fn ways(&self, target: OverlayAddr) -> Vec<Option<usize>> {
        let next = |(ring, fingers): (&Ring<u32>, &Fingers<u32>)| match ring.route(target, fingers) {
            Hop::Next(next) => Some(next.peer as usize),
            Hop::Here | Hop::Nowhere => None,
        };
        self.rings.iter().zip(&self.fingers).map(next).collect()
    }

    /// Returns the hops from one peer to the owner of an address, or `None` if the route ends elsewhere.
    pub fn hops(&self, from: usize, target: OverlayAddr) -> Option<u32> {
        let mut at = from;
        for hops in 0..MOST_HOPS {
            match self.rings[at].route(target, &self.fingers[at]) {
                Hop::Here => return (at == self.owner(target)).then_some(hops),
                Hop::Next(next) => at = next.peer as usize,
                Hop::Nowhere => return None,
            }
        }
        None
    }

    /// Returns the mean hops of random routes, or `None` if one does not end at the owner.
    pub fn mean_hops(&mut self, routes: u32) -> Option<f64> {
        let mut all = 0;
        for _ in 0..routes {
            let from = below(&mut self.rng, self.rings.len());
            let target = self.draw_address();
            all += u64::from(self.hops(from, target)?);
        }
        Some(all as f64 / f64::from(routes))
    }

    #[doc(hidden)]
    pub fn draw_address(&mut self) -> OverlayAddr {
        draw_address(&mut self.rng)
    }

    #[doc(hidden)]
    pub fn draw_peers(&mut self, c: usize) -> BTreeSet<usize> {
        let mut drawn = BTreeSet::new();
        while drawn.len() < c.min(self.rings.len()) {
            drawn.insert(below(&mut self.rng, self.rings.len()));
        }
        drawn
    }
}

fn draw_address(rng: &mut ChaCha8Rng) -> OverlayAddr {
    OverlayAddr(u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64()))
}
