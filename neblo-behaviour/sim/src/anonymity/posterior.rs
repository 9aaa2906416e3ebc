//! Measures how often the peer before the first colluder is the path's owner, and what a visible TTL adds (examples/simulation/README.md).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_protocol::path::RELAYS;
use neblo_protocol::policy::Mechanism;
use neblo_protocol::{Config, PathPolicy};

use super::formulas::Walk;
use super::log::{Follow, Truth};
use super::subgroup::{Mix, Subgroup, Ttl};
use super::watched::Watched;

/// Longer than the slowest path setup, but shorter than its first time-out.
const WALKS_TAKE: Duration = Duration::from_millis(1_400);

/// Results for one number of colluders over many paths, each with its own random first relay.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct FirstPredecessor {
    /// Members without the leader, colluders included.
    pub members: u32,
    /// Number of colluders.
    pub colluders: u32,
    /// Paths of honest members, counted once for each set of colluders.
    pub paths: u64,
    /// Paths with at least one colluder.
    pub seen: u64,
    /// Of these, paths whose owner is the peer before the first colluder.
    pub right: u64,
    /// Paths whose TTL or relay count identifies the owner with certainty, given its known starting value.
    pub certain: u64,
    /// Of these, paths whose owner was identified correctly.
    pub certain_right: u64,
    /// The highest posterior that any observation gave for any peer.
    pub worst: f64,
    /// Sum of the degrees of anonymity over all observed paths.
    pub(super) degrees: f64,
}

impl FirstPredecessor {
    /// P(I | H1+): share of observed paths whose owner is the peer before the first colluder.
    pub fn posterior(&self) -> f64 {
        self.right as f64 / self.seen as f64
    }

    /// Share of observed paths with a certain owner.
    pub fn certain_share(&self) -> f64 {
        self.certain as f64 / self.seen as f64
    }

    /// Mean degree of anonymity d = H / log2(n - c) over observed paths.
    pub fn degree(&self) -> f64 {
        self.degrees / self.seen as f64
    }

    /// Share of all paths with a colluder.
    pub fn seen_share(&self) -> f64 {
        self.seen as f64 / self.paths as f64
    }
}

/// An observer's knowledge about the starting value of TTLs.
#[derive(Clone, Copy, Debug)]
enum Begins {
    /// Nothing, because no TTL is visible or the observer ignores it.
    Hidden,
    /// The TTL starts between these two values, both included. All are equally likely.
    Between(u8, u8),
    /// The TTL starts at the first value. The second is the probability that a peer leaves it unchanged.
    Sticky(u8, f64),
}

/// Probability that the peer before the first colluder is the owner. Without a TTL this is `hidden`.
fn suspicion(walk: &Walk, hidden: f64, begins: Begins, ttl: Option<u8>) -> f64 {
    let (least, most) = match (begins, ttl) {
        (Begins::Sticky(whole, stays), Some(ttl)) => return sticky(walk, stays, i32::from(whole.saturating_sub(ttl))),
        (Begins::Between(least, most), Some(_)) => (least, most),
        (Begins::Hidden, _) | (_, None) => return hidden,
    };
    let Some(ttl) = ttl else { return hidden };
    // The first relay receives the full TTL, and each later one receives one less. Each starting value thus implies a place on the path.
    let places = (least.max(ttl)..=most).map(|begun| i32::from(begun - ttl) + 1);
    let weigh = |place: i32| walk.on().powi(place - 1);
    let (mut all, mut owner) = (0.0, 0.0);
    for place in places {
        all += weigh(place);
        owner += weigh(place) * walk.owner_in(place - 1);
    }
    if all > 0.0 { owner / all } else { hidden }
}

/// The same if each peer leaves a full TTL unchanged with probability `stays`, and the TTL has dropped by `fell`.
///
/// All peers before the first drop left it unchanged.
fn sticky(walk: &Walk, stays: f64, fell: i32) -> f64 {
    let (mut all, mut owner) = (0.0, 0.0);
    for left in 0..200 {
        let before = left + fell;
        let weight = walk.on().powi(before) * stays.powi(left);
        all += weight;
        owner += weight * walk.owner_in(before);
    }
    owner / all
}

/// Builds a path for every member, `rounds` times, and evaluates what `sets` random sets of colluders see.
///
/// `looks_at_ttl` says whether they use the TTL or relay count, if there is one.
pub fn first_predecessor(
    seed: u64,
    setting: impl Into<Mix>,
    colluders: &[u32],
    (rounds, sets): (u32, u32),
    looks_at_ttl: bool,
) -> Vec<FirstPredecessor> {
    watch_paths(seed, setting.into(), colluders, (rounds, sets), looks_at_ttl)
}

fn watch_paths(
    seed: u64,
    mix: Mix,
    colluders: &[u32],
    (rounds, sets): (u32, u32),
    looks_at_ttl: bool,
) -> Vec<FirstPredecessor> {
    let (mut subgroup, setting) = (Subgroup::new(seed, mix), mix.setting);
    let members = setting.members;
    let begins = match setting.ttl {
        _ if !looks_at_ttl => Begins::Hidden,
        _ if setting.mechanism == Mechanism::Hardened => Begins::Between(RELAYS, RELAYS),
        Ttl::Fixed(ttl) => Begins::Between(ttl, ttl),
        Ttl::Between(least, most) => Begins::Between(least, most),
        Ttl::Sticky(ttl, stays) => Begins::Sticky(ttl, f64::from(stays) / 100.0),
    };
    let found = |c: &u32| FirstPredecessor { members, colluders: *c, ..FirstPredecessor::default() };
    let mut all: Vec<FirstPredecessor> = colluders.iter().map(found).collect();
    // A suspicion is a long sum, and depends only on the number of colluders and the TTL.
    let mut suspicions = BTreeMap::new();
    for round in 0..rounds {
        if round > 0 {
            subgroup.forget_all();
        }
        for owner in subgroup.members() {
            subgroup.open(owner);
        }
        subgroup.run(WALKS_TAKE);
        let (log, counts) = subgroup.take_log_and_counts();
        let (truth, follow) = (Truth::of(&log, subgroup.leader()), Follow::of(&log));
        for found in &mut all {
            let walk = Walk::of(mix, found.colluders);
            let hidden = walk.posterior();
            for _ in 0..sets {
                let colluding = subgroup.draw_colluders(found.colluders);
                found.paths += u64::from(members - found.colluders);
                for observation in log.seen_by(&colluding).first_colluders(&colluding, &follow) {
                    let right = truth.owner(&observation.step) == Some(observation.before);
                    let ttl = counts.add_to(observation).ttl;
                    let suspected = *suspicions
                        .entry((found.colluders, ttl))
                        .or_insert_with(|| suspicion(&walk, hidden, begins, ttl));
                    let others = (1.0 - suspected) / (walk.honest - 1.0);
                    found.seen += 1;
                    found.right += u64::from(right);
                    found.certain += u64::from(suspected > 0.999_999);
                    found.certain_right += u64::from(suspected > 0.999_999 && right);
                    found.worst = found.worst.max(suspected).max(others);
                    found.degrees += walk.degree(suspected);
                }
            }
        }
    }
    all
}

/// Measures the peer before the first colluder in frames of whole nodes.
///
/// `n` nodes join one subgroup, and their leader changes. Then `sets` random sets of `c` members evaluate the new paths.
pub fn first_predecessor_of_nodes(seed: u64, n: u32, c: u32, sets: u32) -> FirstPredecessor {
    // Let all nodes build all paths at once, to observe more of them.
    let policy = PathPolicy::hardened().with_search_anew(None);
    let config = Config::default().with_subgroup_size(n as usize).with_path_policy(policy);
    let mut watched = Watched::grown(seed, n, config, Duration::from_millis(150));
    watched.change_leader();
    let members = watched.members();
    let follow = Follow::of(&watched.log);
    let mut found = FirstPredecessor { members: members.len() as u32, colluders: c, ..FirstPredecessor::default() };
    let begun = watched.log.steps.iter().filter(|step| watched.truth.begins(step));
    let owners: Vec<u32> = begun.map(|step| step.from).collect();
    for _ in 0..sets {
        let mut colluders: BTreeSet<u32> = BTreeSet::new();
        while colluders.len() < c as usize {
            colluders.extend(members.get(watched.sim.draw(members.len())));
        }
        found.paths += owners.iter().filter(|owner| !colluders.contains(*owner)).count() as u64;
        for observation in watched.log.seen_by(&colluders).first_colluders(&colluders, &follow) {
            found.seen += 1;
            found.right += u64::from(watched.truth.owner(&observation.step) == Some(observation.before));
        }
    }
    found
}
