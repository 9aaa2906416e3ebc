//! Compares the cost of maintaining paths with the paper's mechanism, if both detect failures equally fast.

use super::*;
use neblo_protocol::PathPolicy;

/// Bytes and frames of these kinds in an hour.
fn run_an_hour(sim: &mut Simulation, kinds: &[&str]) -> (u64, u64) {
    let sum = |sim: &Simulation| {
        let bytes = kinds.iter().map(|kind| sim.bytes.get(kind).copied().unwrap_or(0)).sum::<u64>();
        let frames = kinds.iter().map(|kind| sim.frames.get(kind).copied().unwrap_or(0)).sum::<u64>();
        (bytes, frames)
    };
    let before = sum(sim);
    sim.run(Duration::from_secs(3_600));
    let after = sum(sim);
    (after.0 - before.0, after.1 - before.1)
}

/// A hardened node detects a silent death within 5 s plus three time-outs of 0.4 s. On average this takes 3.7 s. With a timer of 3.4 s
/// and a ping time-out of 2 s, the paper's mechanism takes equally long.
///
/// All members publish, so each has one path under either policy. The hardened ones have two more, for searching and downloading.
#[test]
fn paths_cost_at_most_half_as_much_as_those_of_the_paper() {
    let n = 24;
    let config = Config::default().with_subgroup_size(8);
    let mut bare = start_network_with(600, n, config.clone().with_subgroups(false));
    bare.run(Duration::from_secs(60));
    let (bare, _) = run_an_hour(&mut bare, &["link"]);

    let mut hardened = start_young_network(600, n, config.clone());
    for peer in hardened.living() {
        announce(&mut hardened, peer, format!("content of {peer}").as_bytes());
    }
    // Wait until all members have all three paths.
    hardened.run(Duration::from_secs(2 * 3_600 + 60));
    let (links, _) = run_an_hour(&mut hardened, &["link"]);
    let (paths, path_frames) = run_an_hour(&mut hardened, &["path"]);

    let policy = PathPolicy::paper().with_timer(Duration::from_millis(3_400));
    let mut paper = start_network_with(600, n, config.with_path_policy(policy));
    assert!(paper.run_until(Duration::from_secs(60), all_in_subgroups));
    for peer in paper.living() {
        announce(&mut paper, peer, format!("content of {peer}").as_bytes());
    }
    paper.run(Duration::from_secs(60));
    let (theirs, frames) = run_an_hour(&mut paper, &["paper"]);

    let each = |bytes: u64| bytes / n as u64;
    println!(
        "bytes a node an hour: hardened {} (link probes {} more than a ring alone has, {} renewals on paths), paper {} in {} \
         messages, {} on paths; ratio {:.2}",
        each(links.saturating_sub(bare) + paths),
        each(links.saturating_sub(bare)),
        each(paths),
        each(theirs),
        frames / n as u64,
        path_frames / n as u64,
        (links.saturating_sub(bare) + paths) as f64 / theirs as f64,
    );
    assert!(2 * (links.saturating_sub(bare) + paths) <= theirs);
}
