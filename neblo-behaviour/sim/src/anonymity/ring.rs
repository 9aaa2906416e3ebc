//! Measures anonymity on the ring (design D6): how well the sender of a message hides from forwarders, and how many peers' addresses
//! colluders learn.
//!
//! It runs the real routing over ideal rings. Fingers are found as in real nodes.

use std::collections::BTreeSet;

use neblo_protocol::OverlayAddr;

use crate::ideal_ring::IdealRing;

/// More hops than any route takes.
const MOST_HOPS: usize = 1_000;

/// Results for colluding forwarders. The first colluder on a route suspects the peer that sent it the message.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Senders {
    /// Messages, each from a different honest peer.
    pub messages: u64,
    /// Hops of all messages.
    pub hops: u64,
    /// Messages that a colluder forwarded or received.
    pub seen: u64,
    /// Of these, messages that the sender itself passed to the colluder.
    pub from_sender: u64,
    /// For each of these, how many honest peers would send messages for that address along the same route.
    pub sets: Vec<u32>,
}

impl Senders {
    /// Share of observed messages that came directly from the sender.
    ///
    /// This is the posterior for a forwarder that knows no routing table except its own.
    pub fn posterior(&self) -> f64 {
        self.from_sender as f64 / self.seen as f64
    }

    /// Mean number of hops.
    pub fn mean_hops(&self) -> f64 {
        self.hops as f64 / self.messages as f64
    }

    /// Mean size of the anonymity sets.
    pub fn mean_set(&self) -> f64 {
        self.sets.iter().map(|set| f64::from(*set)).sum::<f64>() / self.sets.len() as f64
    }

    /// Mean entropy of the sets, in bits.
    pub fn mean_bits(&self) -> f64 {
        self.sets.iter().map(|set| f64::from(*set).log2()).sum::<f64>() / self.sets.len() as f64
    }

    /// Share of sets with at most `size` peers.
    pub fn share_to(&self, size: u32) -> f64 {
        self.sets.iter().filter(|set| **set <= size).count() as f64 / self.sets.len() as f64
    }
}

/// Sends a message from every honest one of `n` peers to `targets` random addresses. Each address has its own `c` random colluders.
///
/// The anonymity sets assume an attacker who knows every routing table, which the ring reveals to nobody.
pub fn senders(seed: u64, (n, c): (u32, u32), delta: f64, targets: u32) -> Senders {
    let mut network = IdealRing::new(seed, n, delta);
    let mut found = Senders::default();
    for _ in 0..targets {
        let target = network.draw_address();
        let colluders = network.draw_peers(c as usize);
        let ways = network.ways(target);
        // For each peer, the number of honest senders whose messages pass it before any colluder.
        let mut through = vec![0u32; ways.len()];
        let mut caught = Vec::new();
        for sender in (0..ways.len()).filter(|peer| !colluders.contains(peer)) {
            found.messages += 1;
            let (mut at, mut unseen) = (sender, true);
            for _ in 0..MOST_HOPS {
                if unseen {
                    through[at] += 1;
                }
                let Some(next) = ways[at] else { break };
                found.hops += 1;
                if unseen && colluders.contains(&next) {
                    caught.push((sender, at));
                    unseen = false;
                }
                at = next;
            }
        }
        for (sender, before) in caught {
            found.seen += 1;
            found.from_sender += u64::from(sender == before);
            found.sets.push(through[before]);
        }
    }
    found
}

/// How much colluders learn about the addresses of other peers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Mapped {
    /// Share of honest peers whose address they know.
    pub known: f64,
    /// Share of honest peers that they know at all, as successor, predecessor or finger.
    pub heard_of: f64,
    /// Share of honest peers that they can locate within 1 % of the ring.
    pub within_a_hundredth: f64,
    /// Mean over all honest peers of log2(candidates for the peer) / log2(n). It is 1 if colluders know nothing.
    pub degree: f64,
}

/// Measures how much `c` of `n` peers learn from their neighbours and fingers, over `sets` random sets.
///
/// `tests/sim/blind.rs` shows what frames reveal: predecessor and successors with their addresses. A finger's level reveals its address
/// to within delta times its distance.
pub fn mapped(seed: u64, (n, c): (u32, u32), delta: f64, sets: u32) -> Mapped {
    let mut network = IdealRing::new(seed, n, delta);
    let mut all = Mapped::default();
    for _ in 0..sets {
        let colluders = network.draw_peers(c as usize);
        let mut known: BTreeSet<usize> = BTreeSet::new();
        let mut hints: Vec<Vec<(OverlayAddr, u128)>> = vec![Vec::new(); n as usize];
        for mapper in &colluders {
            let ring = &network.rings[*mapper];
            let around = ring.successors().iter().chain(ring.predecessor());
            known.extend(around.map(|principal| principal.contact.peer as usize));
            for finger in network.fingers[*mapper].iter() {
                let least = finger.level.distance();
                let width = finger.level.scale(delta).max(1);
                hints[finger.contact.peer as usize].push((network.addresses[*mapper].offset(least), width));
            }
        }
        let honest: Vec<usize> = (0..n as usize).filter(|peer| !colluders.contains(peer)).collect();
        let share = |count: usize| count as f64 / honest.len() as f64 / f64::from(sets);
        let candidates = |peer: &usize| {
            if known.contains(peer) {
                return 1;
            }
            let fits =
                |address: &OverlayAddr| hints[*peer].iter().all(|(from, width)| from.distance_to(*address) <= *width);
            // Leave out peers whose address is known.
            let possible = honest.iter().filter(|other| !known.contains(other) && fits(&network.addresses[**other]));
            possible.count().max(1)
        };
        let sizes: Vec<usize> = honest.iter().map(candidates).collect();
        all.known += share(honest.iter().filter(|peer| known.contains(peer)).count());
        all.heard_of += share(honest.iter().filter(|peer| known.contains(peer) || !hints[**peer].is_empty()).count());
        all.within_a_hundredth += share(sizes.iter().filter(|size| **size * 100 <= n as usize).count());
        let bits: f64 = sizes.iter().map(|size| (*size as f64).log2()).sum();
        all.degree += bits / honest.len() as f64 / f64::from(n).log2() / f64::from(sets);
    }
    all
}
