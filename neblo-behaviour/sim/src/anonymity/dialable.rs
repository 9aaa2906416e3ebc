//! Measures the cost of dialable relays. Home nodes need relays that they can dial, so colluders that are all dialable get onto more
//! paths.

use std::collections::BTreeSet;
use std::time::Duration;

use super::subgroup::{Mix, Subgroup};

/// How often colluders relay the paths of others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Places {
    /// Paths of honest members, counted once for each set of colluders.
    pub paths: u64,
    /// Paths whose first relay is a colluder.
    pub first: u64,
    /// Paths whose last relay is a colluder.
    pub last: u64,
    /// Paths whose first and last relays are colluders.
    pub both: u64,
}

impl Places {
    /// Shares of the paths with a colluder as first relay, as last relay, and as both.
    pub fn shares(&self) -> [f64; 3] {
        [self.first, self.last, self.both].map(|found| found as f64 / self.paths as f64)
    }

    /// Adds the counts of another kind of owner.
    pub fn with(self, other: Self) -> Self {
        Self {
            paths: self.paths + other.paths,
            first: self.first + other.first,
            last: self.last + other.last,
            both: self.both + other.both,
        }
    }
}

/// Builds a path for every member, `rounds` times, and checks each against `sets` random sets of `c` dialable colluders.
///
/// Returns the counts for dialable owners, then those for the others.
pub fn places(seed: u64, setting: Mix, c: u32, (rounds, sets): (u32, u32)) -> [Places; 2] {
    let mut subgroup = Subgroup::new(seed, setting);
    let mut found = [Places::default(); 2];
    for round in 0..rounds {
        if round > 0 {
            subgroup.forget_all();
        }
        let owners = subgroup.members();
        owners.iter().for_each(|owner| subgroup.open(*owner));
        subgroup.run(Duration::from_millis(1_400));
        subgroup.take_log();
        let paths: Vec<Vec<u32>> = owners.iter().map(|owner| subgroup.path(*owner)).collect();
        let dialable: Vec<u32> = owners.into_iter().filter(|owner| !subgroup.is_relayed(*owner)).collect();
        for _ in 0..sets {
            let mut colluders: BTreeSet<u32> = BTreeSet::new();
            while colluders.len() < (c as usize).min(dialable.len()) {
                colluders.extend(dialable.get(subgroup.draw(dialable.len())));
            }
            for path in &paths {
                let [owner, first, .., last, _] = *path.as_slice() else { continue };
                if colluders.contains(&owner) {
                    continue;
                }
                let [first, last] = [first, last].map(|relay| u64::from(colluders.contains(&relay)));
                let one = Places { paths: 1, first, last, both: first * last };
                let of = &mut found[usize::from(subgroup.is_relayed(owner))];
                *of = of.with(one);
            }
        }
    }
    found
}
