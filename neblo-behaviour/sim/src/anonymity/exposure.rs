//! Measures how long it takes under churn until a colluder is the first relay of a path (docs/threat-model.md).
//!
//! The first relay knows the path's owner.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::log::{Tag, Truth};
use super::subgroup::{Setting, Subgroup, Ttl};

/// The TTL in the paper.
const TTL: u8 = 10;

/// How paths are repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// `paper()`: the peer that finds a break tells the owner, and the owner rebuilds the whole path.
    Paper,
    /// `hardened()`: the owner pins three first relays, and relays repair the path behind them.
    Hardened,
}

/// Hours until a colluder became the first relay, for each honest owner that stayed. `None` if none did.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Exposure {
    /// One entry for each owner.
    pub hours: Vec<Option<f64>>,
    /// Owners that connected to the leader without any relay before that. Such a path never breaks and has no colluder on it, but the
    /// leader knows its owner.
    pub bare: u32,
    /// Simulated hours.
    pub simulated: f64,
}

impl Exposure {
    /// Share of exposed owners.
    pub fn share(&self) -> f64 {
        self.hours.iter().flatten().count() as f64 / self.hours.len() as f64
    }

    /// Estimated mean time to exposure, assuming exponential times. It includes owners that were not exposed.
    pub fn mean(&self) -> f64 {
        let lived: f64 = self.hours.iter().map(|hours| hours.unwrap_or(self.simulated)).sum();
        lived / self.hours.iter().flatten().count() as f64
    }

    /// The median, if at least half of the owners were exposed.
    pub fn median(&self) -> Option<f64> {
        let mut exposed: Vec<f64> = self.hours.iter().flatten().copied().collect();
        exposed.sort_by(f64::total_cmp);
        exposed.get(self.hours.len().div_ceil(2) - 1).copied()
    }
}

impl Extend<Exposure> for Exposure {
    fn extend<T: IntoIterator<Item = Exposure>>(&mut self, others: T) {
        for other in others {
            self.hours.extend(other.hours);
            self.bare += other.bare;
            self.simulated = other.simulated;
        }
    }
}

/// Simulates `owners` paths among `members` relays. Of these relays `c` collude.
///
/// Owners and colluders stay. Each other member stays for an exponential time with mean `mean_life`, and a new member replaces it.
pub fn hours_until_exposed(
    seed: u64,
    (members, c, owners): (u32, u32, u32),
    keeping: Keeping,
    mean_life: Duration,
    hours: f64,
) -> Exposure {
    let setting = match keeping {
        // All other members may relay for an owner, but no owner relays for another.
        Keeping::Paper => Setting { restoration: true, ..Setting::paper(members - 1 + owners, Ttl::Fixed(TTL)) },
        Keeping::Hardened => Setting::hardened(members - 1 + owners),
    };
    let mut subgroup = Subgroup::new(seed, setting);
    // Any members can take these roles, because peer numbers mean nothing.
    let (owners, relays) =
        (subgroup.members()[..owners as usize].to_vec(), subgroup.members()[owners as usize..].to_vec());
    let colluders: BTreeSet<u32> = relays.iter().take(c as usize).copied().collect();
    let mut mortal: Vec<u32> = relays.iter().skip(c as usize).copied().collect();
    for owner in &owners {
        subgroup.hide(*owner);
    }
    owners.iter().for_each(|owner| subgroup.open(*owner));
    let mut truth = Truth::default();
    let mut exposed: BTreeMap<u32, f64> = BTreeMap::new();
    let mut bare = BTreeSet::new();
    let between = mean_life.as_secs_f64() / mortal.len() as f64;
    let end = hours * 3_600.0;
    let mut next = 0.0;
    while subgroup.now().0 as f64 / 1e6 + next < end {
        next = -between * (1.0 - subgroup.chance()).ln();
        subgroup.run(Duration::from_secs_f64(next));
        let steps = subgroup.take_log().steps;
        truth.learn(&steps, subgroup.leader());
        for step in steps {
            // Only the owner sends the full TTL on its first step. It relays for nobody, not even itself.
            let first = match step.tag {
                Tag::Connection(_, ttl) => ttl == TTL,
                Tag::Value(_) => truth.begins(&step),
            };
            if !first || !owners.contains(&step.from) {
                continue;
            }
            if step.to == subgroup.leader() && !exposed.contains_key(&step.from) {
                bare.insert(step.from);
            }
            if colluders.contains(&step.to) {
                exposed.entry(step.from).or_insert(step.at.0 as f64 / 3.6e9);
            }
        }
        let at = subgroup.draw(mortal.len());
        let joined = subgroup.replace(mortal[at]);
        mortal[at] = joined;
    }
    let bare = bare.len() as u32;
    Exposure { hours: owners.iter().map(|owner| exposed.get(owner).copied()).collect(), bare, simulated: hours }
}
