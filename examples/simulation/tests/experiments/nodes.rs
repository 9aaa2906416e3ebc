//! Tests small runs of complete nodes.

use std::sync::Arc;
use std::time::Duration;

use neblo_protocol::{Config, PathPolicy};
use neblo_sim::nodes::{Hour, Nodes, Scenario};
use neblo_sim::traces::{Latencies, Lifetimes};
use neblo_sim::world::World;

const MINUTE: Duration = Duration::from_secs(60);

fn small(policy: PathPolicy) -> Scenario {
    let config = Config::default().with_subgroup_size(12).with_path_policy(policy);
    let query_every = Duration::from_secs(300);
    let world = World { peers: 36, contents: 54, query_every, ..World::default() };
    Scenario { world, config, ..Scenario::default() }
}

fn run(seed: u64, scenario: Scenario, minutes: u32) -> Nodes {
    let mut run = Nodes::new(seed, scenario).unwrap();
    run.run(MINUTE * minutes);
    run
}

fn sum(run: &Nodes, what: impl Fn(&Hour) -> u64) -> u64 {
    run.hours().iter().map(what).sum()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn without_churn_no_request_fails_under_either_policy() {
    for (policy, hops) in [(PathPolicy::hardened(), 7.0), (PathPolicy::paper(), 2.0 * 2.24 + 1.0)] {
        let (mut all_hops, mut delivered) = (0, 0);
        for seed in 1..5 {
            let usual = small(policy);
            let world = World { churn: None, ..usual.world.clone() };
            let run = run(seed, Scenario { world, ..usual }, 60);
            let hour = &run.hours()[0];
            // A request may fail before the owner has published, or in the requester's first minute.
            assert_eq!((hour.failed, hour.owner_away), (0, 0), "seed {seed}: {:?}", hour.reasons);
            assert!(hour.not_published <= 3, "seed {seed}: {}", hour.not_published);
            assert!(hour.delivered > 300 && hour.asker_new < 5);
            (all_hops, delivered) = (all_hops + hour.hops, delivered + hour.delivered);
            let carried: u64 = hour.messages.iter().sum();
            assert_eq!(hour.load.iter().map(|load| load.sent.frames).sum::<u64>(), carried);
            assert!(hour.bytes.iter().zip(&hour.messages).all(|(bytes, messages)| (*bytes > 0) == (*messages > 0)));
            let paper = policy.is_paper();
            assert_eq!((hour.messages[4] == 0, hour.messages[8] == 0), (paper, !paper));
        }
        let found = all_hops as f64 / delivered as f64;
        // The 36 owners have one path each, so the hops of a run's downloads depend on each other.
        assert!((found / hops - 1.0).abs() < 0.15, "{found} hops");
    }
}

#[test]
fn broken_paths_are_repaired_in_seconds() {
    let run = run(2, small(PathPolicy::hardened()), 120);
    assert!(sum(&run, |hour| hour.left) > 20);
    let restored: Vec<Duration> = run.hours().iter().flat_map(|hour| hour.restored[0].clone()).collect();
    let mean = restored.iter().map(Duration::as_secs_f64).sum::<f64>() / restored.len() as f64;
    let (failed, requests) = (sum(&run, |hour| hour.failed), sum(&run, |hour| hour.requests));
    println!("{} paths, {mean:.2} s on average; {failed} of {requests} failed", restored.len());
    assert!(restored.len() > 60 && mean < 6.0, "{} paths, {mean} s", restored.len());
    assert!(100 * failed <= requests, "{failed} of {requests}");
}

#[test]
fn recorded_lifetimes_are_replayed() {
    let lifetimes = Lifetimes::parse("1,0,100000\n2,0,1200\n3,1200,100000").unwrap();
    let matrix = Latencies::parse("10").unwrap();
    let usual = small(PathPolicy::hardened());
    let (lifetimes, matrix) = (Some(Arc::new(lifetimes)), Some(Arc::new(matrix)));
    let run = run(1, Scenario { world: World { lifetimes, matrix, ..usual.world.clone() }, ..usual }, 60);
    let hour = &run.hours()[0];
    // Of 36 peers, 12 stay. Another 12 leave after 20 minutes, when the last 12 join.
    assert_eq!((hour.joined, hour.left), (12, 12));
    assert!(hour.delivered > 100, "{}", hour.delivered);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    // Some peers have left by then, because the shortest lifetime is 26 minutes.
    let trace = |seed| format!("{:016x}", run(seed, small(PathPolicy::hardened()), 40).trace());
    assert_eq!([trace(7), trace(8)], ["75826be4e7a26329", "61636b876a97f496"]);
}
