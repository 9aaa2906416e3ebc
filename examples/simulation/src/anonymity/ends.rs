//! Measures how often the last peer before the leader is the path's owner. The paper calls it the last non-leader peer.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use neblo_protocol::policy::Mechanism;

use super::formulas::last_is_owner;
use super::{MEMBERS, Plan, row};
use crate::chart::{Line, chart};
use crate::path_log::Truth;
use crate::runs::parallel;
use crate::subgroup::{Setting, Subgroup, Ttl};

/// The paper's value.
const TTL: u8 = 10;

/// How paths end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ends {
    /// Number of paths.
    pub paths: u64,
    /// Paths without relays. Their owners connect to the leader directly.
    pub bare: u64,
    /// Paths whose owner is also the last peer before the leader.
    pub last_is_owner: u64,
}

impl Ends {
    /// Share of paths without relays.
    pub fn bare_share(&self) -> f64 {
        self.bare as f64 / self.paths as f64
    }

    /// Share of paths whose last peer before the leader is the owner. This is the leader's posterior for that peer.
    pub fn last_is_owner_share(&self) -> f64 {
        self.last_is_owner as f64 / self.paths as f64
    }
}

/// Builds a path for every member, `rounds` times, each with its own random first relay. Counts what the leader sees.
pub fn ends(seed: u64, setting: Setting, rounds: u32) -> Ends {
    let mut subgroup = Subgroup::new(seed, setting);
    let leader = subgroup.leader();
    let mut found = Ends::default();
    for round in 0..rounds {
        if round > 0 {
            subgroup.forget_all();
        }
        let owners = subgroup.members();
        for owner in &owners {
            subgroup.open(*owner);
        }
        subgroup.run(Duration::from_millis(1_400));
        let log = subgroup.take_log();
        if setting.mechanism == Mechanism::Hardened {
            for owner in owners {
                let path = subgroup.path(owner);
                let [.., last, end] = *path.as_slice() else { continue };
                if end == leader {
                    found.paths += 1;
                    found.bare += u64::from(path.len() == 2);
                    found.last_is_owner += u64::from(last == owner);
                }
            }
            continue;
        }
        let truth = Truth::of(&log, leader);
        let mut steps_of = BTreeMap::new();
        for step in &log.steps {
            let Some(owner) = truth.owner(step) else { continue };
            let steps: &mut u32 = steps_of.entry(owner).or_default();
            *steps += 1;
            if step.to == leader {
                found.paths += 1;
                found.bare += u64::from(*steps == 1);
                found.last_is_owner += u64::from(step.from == owner);
            }
        }
    }
    found
}

pub(super) fn make(plan: Plan<'_>) -> Result<()> {
    // Paths with exactly three relays do not depend on *p*.
    let hardened = ends(plan.seed + 4, Setting::hardened(MEMBERS), plan.some(100));
    let chance = 1.0 / f64::from(MEMBERS);
    let mut rows = vec![line("hardened", &hardened, super::P, chance)];
    let all: Vec<f64> = vec![0.5, 0.6, 0.7, 0.8, 0.9];
    let found = parallel(&all, plan.jobs, |p| {
        Ok(ends(plan.seed + 4, Setting { p: *p, ..Setting::paper(MEMBERS, Ttl::Fixed(TTL)) }, plan.some(200)))
    })?;
    rows.extend(all.iter().zip(&found).map(|(p, found)| line("paper", found, *p, last_is_owner(MEMBERS, *p, TTL))));
    let points = |of: &dyn Fn(usize, f64) -> f64| all.iter().enumerate().map(|(nth, p)| (*p, of(nth, *p))).collect();
    let lines = [
        Line { name: "paper".into(), points: points(&|nth, _| found[nth].last_is_owner_share()), reference: false },
        Line { name: "paper, formula".into(), points: points(&|_, p| last_is_owner(MEMBERS, p, TTL)), reference: true },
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
