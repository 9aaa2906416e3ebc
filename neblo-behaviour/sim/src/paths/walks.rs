//! Measures the length of paths and downloads in a network without churn.

use std::time::Duration;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::{PathLayer, Scenario};
use crate::world::{Asking, World};

/// Results of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Walks {
    /// Paths built, one by each peer.
    pub paths: u64,
    /// Total number of paths that peers relay.
    pub relayed: u64,
    /// Completed downloads. Each path serves one.
    pub downloads: u64,
    /// Hops of all downloads from the owner to the requester.
    pub hops: u64,
    /// Number of events.
    pub events: u64,
    /// A hash over all events.
    pub trace: u64,
}

/// Lets each of `peers` publish one content. With `download`, every second peer then downloads the content of the peer before it, which
/// is in another subgroup.
///
/// A TTL of 255 acts as no limit: at p = 0.95 only one path in 500,000 is as long.
pub fn walks(
    seed: u64,
    (peers, subgroups): (u32, u32),
    (p, ttl): (f64, u8),
    download: bool,
) -> Result<Walks, &'static str> {
    let world = World {
        peers,
        contents: peers,
        churn: None,
        asking: Asking::Never,
        retries: 0,
        // Short latencies keep the longest paths within all time-outs.
        latency: (Duration::from_micros(100), Duration::from_millis(1)),
        ..World::default()
    };
    let scenario = Scenario { world, subgroups, p, ttl, restoration: false, ..Scenario::default() };
    scenario.check()?;
    let load = ChaCha8Rng::seed_from_u64(seed);
    let mut run = PathLayer::with_owners(seed, scenario, (0..peers).collect(), load);
    run.run(Duration::from_secs(1));
    let relayed = run.places.iter().filter_map(|place| place.paper.as_ref()).map(|paper| paper.relayed() as u64).sum();
    if download {
        for requester in (1..peers).step_by(2) {
            run.ask_for(requester, requester - 1);
        }
        run.settle();
        run.run(Duration::from_secs(30));
    }
    let (downloads, hops) = (run.network.hour.delivered, run.network.hour.hops);
    Ok(Walks { paths: u64::from(peers), relayed, downloads, hops, events: run.events, trace: run.trace() })
}
