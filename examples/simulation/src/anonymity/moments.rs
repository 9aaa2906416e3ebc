//! Reports what a first relay learns from the times of path setup.

use anyhow::Result;
use neblo_sim::anonymity::{Moments, moments};

use super::leader::{BETWEEN, NODES};
use super::{Plan, row};
use crate::runs::parallel;

/// Prints the results, and returns them as table rows.
pub(super) fn rows(plan: Plan<'_>, seeds: &[u64]) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    let named = parallel(seeds, plan.jobs, |seed| Ok(moments(*seed, NODES, BETWEEN)))?;
    for (nth, when) in ["each joined alone", "another leader took over"].iter().enumerate() {
        let seen = |of: fn(&Moments) -> u32| f64::from(named.iter().map(|both| of(&both[nth])).sum::<u32>());
        println!(
            "  {NODES} nodes, {when}: {:.3} of the owners start three paths at once, and their first relay knows them; {:.3} of {} alarms are right",
            seen(|named| named.named) / seen(|named| named.owners),
            seen(|named| named.right) / seen(|named| named.alarms).max(1.0),
            seen(|named| named.alarms)
        );
        let named = seen(|named| named.named) / seen(|named| named.owners);
        rows.push(row(&[&format!("owners that start three paths at once: {when}")], &[named, 0.0]));
    }
    Ok(rows)
}
