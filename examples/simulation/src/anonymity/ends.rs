//! Reports how paths end.

use anyhow::Result;
use neblo_sim::anonymity::formulas::last_is_owner;
use neblo_sim::anonymity::{Ends, Setting, Ttl, ends};

use super::{MEMBERS, Plan, row};
use crate::chart::{Line, chart};
use crate::runs::parallel;

/// The paper's value.
const TTL: u8 = 10;

pub(super) fn make(plan: Plan<'_>) -> Result<()> {
    // Paths with a count of relays do not depend on *p*.
    let hardened = ends(plan.seed + 4, Setting::hardened(MEMBERS), plan.some(100));
    let chance = 1.0 / f64::from(MEMBERS);
    let mut rows = vec![line("hardened", &hardened, super::P, chance)];
    let all: Vec<f64> = vec![0.5, 0.6, 0.7, 0.8, 0.9];
    let found = parallel(&all, plan.jobs, |p| {
        Ok(ends(plan.seed + 4, Setting { p: *p, ..Setting::paper(MEMBERS, Ttl::Fixed(TTL)) }, plan.some(200)))
    })?;
    rows.extend(
        all.iter().zip(&found).map(|(p, found)| line("paper", found, *p, last_is_owner(MEMBERS, *p, Some(TTL), false))),
    );
    let points = |of: &dyn Fn(usize, f64) -> f64| all.iter().enumerate().map(|(nth, p)| (*p, of(nth, *p))).collect();
    let lines = [
        Line { name: "paper".into(), points: points(&|nth, _| found[nth].last_is_owner_share()), reference: false },
        Line {
            name: "paper, formula".into(),
            points: points(&|_, p| last_is_owner(MEMBERS, p, Some(TTL), false)),
            reference: true,
        },
        Line { name: "hardened".into(), points: points(&|_, _| hardened.last_is_owner_share()), reference: false },
    ];
    plan.table("ends", &["policy", "paths", "p", "no relay", "last relay is the owner", "formula"], &rows)?;
    let title = "The last relay is the owner: n = 100";
    chart(&plan.plot("ends"), title, ("p", "Share of paths"), &lines)
}

/// Prints the result for the default *p*, and returns it as a table row.
fn line(name: &str, found: &Ends, p: f64, formula: f64) -> Vec<String> {
    let (bare, last) = (found.bare_share(), found.last_is_owner_share());
    if p == super::P {
        println!(
            "  {name}: {bare:.4} of {} paths without a relay, in {last:.4} ({formula:.4}) the last relay is the owner",
            found.paths
        );
    }
    row(&[name, &found.paths.to_string()], &[p, bare, last, formula])
}
