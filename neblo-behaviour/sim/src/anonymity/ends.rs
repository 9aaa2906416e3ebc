//! Measures how often the last peer before the leader is the path's owner. The paper calls it the last non-leader peer.

use std::collections::BTreeMap;
use std::time::Duration;

use neblo_protocol::policy::Mechanism;

use super::log::Truth;
use super::subgroup::{Setting, Subgroup};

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
