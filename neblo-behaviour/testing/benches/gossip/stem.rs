//! The stem of Dandelion++ (Fanti et al., 2018), as a model. Its hops take the links' delays, and its end publishes in the real gossipsub.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The paper's time after which each node draws its stem peers again.
const EPOCH: Duration = Duration::from_secs(600);
/// The chance that a node ends all stems in an epoch. The paper recommends 0.2 at most.
const DIFFUSER_SHARE: f64 = 0.1;

/// Returns the nodes of an author's stem at this time. The first is the author, and the last publishes.
///
/// The graph of an epoch is 4-regular: it consists of two random circles. Each node maps its two predecessors to its two successors, one to one.
/// All its own messages go to one successor.
pub(crate) fn list_stem(seed: u64, time: Duration, nodes: usize, author: usize) -> Vec<usize> {
    let mut rng = StdRng::seed_from_u64(seed << 32 | (time.as_secs() / EPOCH.as_secs()));
    let circles = [(); 2].map(|()| {
        let mut order: Vec<usize> = (0..nodes).collect();
        order.shuffle(&mut rng);
        let mut successors = vec![0; nodes];
        (0..nodes).for_each(|at| successors[order[at]] = order[(at + 1) % nodes]);
        successors
    });
    let is_diffuser: Vec<bool> = (0..nodes).map(|_| rng.random_bool(DIFFUSER_SHARE)).collect();
    let is_crossing: Vec<bool> = (0..nodes).map(|_| rng.random()).collect();
    let own_circles: Vec<bool> = (0..nodes).map(|_| rng.random()).collect();
    let (mut stem, mut node, mut circle) = (vec![author], author, own_circles[author]);
    loop {
        node = circles[usize::from(circle)][node];
        let is_loop = stem.contains(&node);
        stem.push(node);
        if is_diffuser[node] || is_loop {
            return stem;
        }
        circle ^= is_crossing[node];
    }
}
