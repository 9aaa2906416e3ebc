//! Reports how often a leader links the paths of one member.

use std::time::Duration;

use anyhow::Result;
use neblo_sim::anonymity::{Linking, linked_by_last, linking, linking_of_hasty, linking_of_newcomers};

use super::leader::{BETWEEN, HOURS, NODES};
use super::{Plan, row};
use crate::chart::{Line, chart};
use crate::runs::parallel;

/// Subgroup sizes at which the leader matches paths by their last relays.
const SIZES: [u32; 5] = [10, 20, 40, 75, 100];
/// Number of peers that join an old subgroup, and the time between two of them.
const NEWCOMERS: u32 = 30;
const NEWCOMER_EVERY: Duration = Duration::from_secs(600);

/// Writes how often last relays link the paths of one member.
pub(super) fn make(plan: Plan<'_>) -> Result<()> {
    let found = parallel(&SIZES, plan.jobs, |n| Ok(linked_by_last(plan.seed + 6, *n, plan.some(5_000 / n))))?;
    let mut rows = Vec::new();
    for (n, found) in SIZES.iter().zip(&found) {
        println!(
            "  n = {n}: publishing and searching linked by last relays in {:.4} (chance {:.4}); {} names shared",
            found.share(),
            1.0 / f64::from(*n),
            found.shared
        );
        rows.push(row(&[&n.to_string(), &found.pairs.to_string()], &[found.share(), 1.0 / f64::from(*n)]));
    }
    plan.table("linking", &["members", "pairs", "linked by last relay", "chance"], &rows)?;
    let line = |name: &str, reference, of: &dyn Fn(usize, u32) -> f64| Line {
        name: name.into(),
        points: SIZES.iter().enumerate().map(|(nth, n)| (f64::from(*n), of(nth, *n))).collect(),
        reference,
    };
    let lines = [
        line("measured", false, &|nth, _| found.get(nth).map_or(0.0, |found| found.share())),
        line("chance", true, &|_, n| 1.0 / f64::from(n)),
    ];
    let title = "A leader links publishing and searching of one member by last relays";
    chart(&plan.plot("linking"), title, ("Members", "Share of right guesses"), &lines)
}

/// Prints how often moments link them, and returns the results as table rows.
pub(super) fn rows(plan: Plan<'_>, seeds: &[u64]) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    let found = parallel(seeds, plan.jobs, |seed| {
        let [later, after] = linking(*seed, NODES, BETWEEN, HOURS);
        let newcomers = linking_of_newcomers(*seed, NODES, NEWCOMERS, NEWCOMER_EVERY);
        Ok([later, after, newcomers, linking_of_hasty(*seed, NODES, BETWEEN)])
    })?;
    let later = format!("{HOURS} h after all have joined");
    let cases = [
        &later,
        "2 h after another leader took over",
        "newcomers, 10 min apart",
        "members that search while they join",
    ];
    for (nth, when) in cases.iter().enumerate() {
        let sum = |of: fn(&Linking) -> f64| found.iter().map(|all| of(&all[nth])).sum::<f64>();
        let pairs = sum(|link| f64::from(link.pairs));
        let chance = sum(|link| link.chance) / pairs;
        let by_moment = sum(|link| f64::from(link.by_moment)) / pairs;
        println!(
            "  {NODES} nodes, {when}: publishing and searching linked by moments in {by_moment:.3} of {pairs} (chance {chance:.3})"
        );
        rows.push(row(&[&format!("linked by moments: {when}")], &[by_moment, chance]));
        if nth < 2 {
            let by_chain = sum(|link| f64::from(link.by_chain)) / pairs;
            println!("    and by replacements in {by_chain:.3}");
            rows.push(row(&[&format!("linked by moments and by replacements: {when}")], &[by_chain, chance]));
        }
    }
    Ok(rows)
}
