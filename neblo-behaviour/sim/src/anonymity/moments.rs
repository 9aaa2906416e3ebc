//! Measures whether a first relay recognises an owner because three of its paths start at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_protocol::Config;
use neblo_protocol::context::Time;

use super::log::Step;
use super::watched::Watched;

/// A relay that watches timing groups path setups from one neighbour that arrive within this time.
const AT_ONCE: Duration = Duration::from_millis(5);

/// How well single relays identify owners by timing. A relay takes three simultaneous path setups from one neighbour as the neighbour's
/// own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moments {
    /// Members with paths.
    pub owners: u32,
    /// Members that their first relay identified correctly.
    pub named: u32,
    /// How often a relay suspected somebody.
    pub alarms: u32,
    /// How often that was right.
    pub right: u32,
}

fn alarms(watched: &Watched) -> Moments {
    let mut by_link: BTreeMap<(u32, u32), Vec<&Step>> = BTreeMap::new();
    for step in &watched.log.steps {
        by_link.entry((step.from, step.to)).or_default().push(step);
    }
    let owners = watched.members();
    let mut found = Moments { owners: owners.len() as u32, ..Moments::default() };
    let mut named = BTreeSet::new();
    for ((from, to), steps) in &by_link {
        if !owners.contains(to) {
            continue;
        }
        let mut after = Time(0);
        for window in steps.windows(3) {
            let [first, .., last] = window else { continue };
            if first.at < after || last.at.since(first.at) > AT_ONCE {
                continue;
            }
            after = first.at + AT_ONCE;
            let right = window.iter().all(|step| watched.truth.begins(step));
            found.alarms += 1;
            found.right += u32::from(right);
            if right {
                named.insert(*from);
            }
        }
    }
    found.named = owners.iter().filter(|owner| named.contains(owner)).count() as u32;
    found
}

/// Lets `n` nodes join one subgroup, `between` apart, and then kills their leader. Returns what relays learn during each phase.
pub fn moments(seed: u64, n: u32, between: Duration) -> [Moments; 2] {
    let mut watched = Watched::grown(seed, n, Config::default().with_subgroup_size(n as usize), between);
    let joining = alarms(&watched);
    watched.change_leader();
    [joining, alarms(&watched)]
}
