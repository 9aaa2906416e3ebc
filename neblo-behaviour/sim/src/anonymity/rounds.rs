//! Simulates the predecessor attack (Wright et al.; examples/simulation/README.md). A path is rebuilt many times, and the first colluder records
//! the peer before it each time.
//!
//! In the paper's mechanism a shared identifier tells colluders which paths belong to one owner. In the hardened mechanism no message does.
//! Here they know it anyway, as if they worked with a leader that knows the registration. This is the attacker's best case.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_protocol::path::RELAYS;

use super::formulas::Walk;
use super::log::{Follow, Observation, Truth};
use super::subgroup::{Setting, Subgroup, Ttl};

/// An attack ends at a posterior above this.
const SURE: f64 = 0.95;
/// Time between two rounds of the paper's mechanism. Its peers detect a broken path after two of their timers.
const PAPER_ROUND: Duration = Duration::from_secs(700);
/// Time between two rounds of the hardened mechanism.
const ROUND: Duration = Duration::from_secs(40);

/// How paths are rebuilt, and what the attacker uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attack {
    /// Paper: the owner rebuilds the whole path, and the attacker uses the visible TTL.
    PaperSeesTtl(u8),
    /// Paper: the same, but the attacker ignores the TTL.
    PaperHidden(u8),
    /// Hardened, but with a new first relay each round. Real nodes never do this; it shows what pinning is worth.
    Unpinned,
    /// Hardened: the owner rebuilds its path behind the pinned first relay.
    Rebuilt,
    /// Hardened: the first relay repairs the path behind it.
    Repaired,
}

/// Results of the attack for all honest owners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rounds {
    /// The round in which the owner's posterior passed 0.95, for each attacked owner. `None` if it never did.
    pub until: Vec<Option<u32>>,
    /// Attacks in which another peer passed 0.95 before that.
    pub wrong: u32,
    /// Number of rounds.
    pub rounds: u32,
}

impl Rounds {
    /// Median number of rounds. `None` if the attack found fewer than half of the owners.
    pub fn median(&self) -> Option<u32> {
        self.quantile(0.5)
    }

    /// The round by which the attack had found this share of the owners.
    pub fn quantile(&self, share: f64) -> Option<u32> {
        let mut found: Vec<u32> = self.until.iter().flatten().copied().collect();
        found.sort_unstable();
        let nth = (self.until.len() as f64 * share).ceil().max(1.0) as usize;
        found.get(nth - 1).copied()
    }

    /// Share of owners found within this many rounds.
    pub fn found_within(&self, rounds: u32) -> f64 {
        let found = self.until.iter().flatten().filter(|round| **round <= rounds).count();
        found as f64 / self.until.len() as f64
    }
}

/// The attacker's knowledge about one owner.
#[derive(Clone, Debug, Default)]
struct Belief {
    /// Log likelihoods of the peers seen before a colluder, relative to a peer never seen.
    weights: BTreeMap<u32, f64>,
    /// Peers that cannot be the owner.
    out: BTreeSet<u32>,
    certain: Option<u32>,
    last: Option<Observation>,
}

impl Belief {
    fn note(&mut self, walk: &Walk, hidden: f64, attack: Attack, observation: Option<Observation>) {
        let Some(observation) = observation else { return };
        self.last = Some(observation);
        let share = match (attack, observation.ttl) {
            (Attack::PaperSeesTtl(whole), Some(ttl)) => walk.owner_in(i32::from(whole - ttl.min(whole))),
            (Attack::PaperHidden(_), _) | (_, None) => hidden,
            (_, Some(left)) => walk.owner_in(i32::from(RELAYS.saturating_sub(left))),
        };
        let other = (1.0 - share) / (walk.honest - 1.0);
        if share > 0.999_999 {
            self.certain = Some(observation.before);
        } else if share <= 0.0 {
            self.out.insert(observation.before);
        } else {
            *self.weights.entry(observation.before).or_default() += (share / other).ln();
        }
    }

    /// The most likely owner, with its posterior. It is always a peer that was seen before a colluder.
    fn likeliest(&self, walk: &Walk) -> (f64, Option<u32>) {
        if let Some(certain) = self.certain {
            return (1.0, Some(certain));
        }
        let possible = || self.weights.iter().filter(|(peer, _)| !self.out.contains(peer));
        let never_seen = walk.honest - possible().count() as f64 - self.out.len() as f64;
        let all = possible().map(|(_, weight)| weight.exp()).sum::<f64>() + never_seen;
        let each = possible().map(|(peer, weight)| (weight.exp() / all, Some(*peer)));
        each.fold((0.0, None), |best, next| if next.0 > best.0 { next } else { best })
    }
}

/// Attacks all owners of a subgroup for some rounds, with `sets` random sets of `c` colluders each.
pub fn predecessor_attack(seed: u64, members: u32, c: u32, attack: Attack, (rounds, sets): (u32, u32)) -> Rounds {
    attack_pinned_owners(seed, members, c, attack, (rounds, sets)).0
}

/// Runs the [`predecessor_attack`]. Also returns the last round that exposed an owner who still had its original first relay.
pub fn attack_pinned_owners(
    seed: u64,
    members: u32,
    c: u32,
    attack: Attack,
    (rounds, sets): (u32, u32),
) -> (Rounds, u32) {
    let setting = match attack {
        Attack::PaperSeesTtl(ttl) | Attack::PaperHidden(ttl) => {
            Setting { restoration: true, ..Setting::paper(members, Ttl::Fixed(ttl)) }
        }
        _ => Setting::hardened(members),
    };
    let walk = Walk::of(setting, c);
    let hidden = walk.posterior();
    let mut subgroup = Subgroup::new(seed, setting);
    let colluding: Vec<BTreeSet<u32>> = (0..sets).map(|_| subgroup.draw_colluders(c)).collect();
    let all = subgroup.members();
    let mut beliefs: BTreeMap<(usize, u32), Belief> = BTreeMap::new();
    for (nth, colluders) in colluding.iter().enumerate() {
        beliefs.extend(
            all.iter().filter(|owner| !colluders.contains(owner)).map(|owner| ((nth, *owner), Belief::default())),
        );
    }
    let mut until: BTreeMap<(usize, u32), Option<u32>> = beliefs.keys().map(|key| (*key, None)).collect();
    let mut wrong = BTreeSet::new();
    let mut truth = Truth::default();
    let (mut pins, mut last_behind_pin) = (BTreeMap::new(), 0);
    for round in 1..=rounds {
        begin_round(&mut subgroup, attack, round, &all);
        let (log, counts) = subgroup.take_log_and_counts();
        truth.learn(&log.steps, subgroup.leader());
        let follow = Follow::of(&log);
        for (nth, colluders) in colluding.iter().enumerate() {
            let mut first: BTreeMap<u32, Observation> = BTreeMap::new();
            for observation in log.seen_by(colluders).first_colluders(colluders, &follow) {
                if let Some(owner) = truth.owner(&observation.step) {
                    first.entry(owner).or_insert_with(|| counts.add_to(observation));
                }
            }
            let honest: Vec<u32> = all.iter().copied().filter(|peer| !colluders.contains(peer)).collect();
            for owner in &honest {
                let key = (nth, *owner);
                let (Some(belief), Some(found)) = (beliefs.get_mut(&key), until.get_mut(&key)) else { continue };
                if found.is_some() {
                    continue;
                }
                // A colluding first relay that repairs the path needs no message, because its table already names the owner.
                let relay = subgroup.first_relay(*owner).map(|(relay, _)| relay);
                let repairs = attack == Attack::Repaired && relay.is_some_and(|relay| colluders.contains(&relay));
                let is_pinned = *pins.entry(*owner).or_insert(relay) == relay;
                let again = belief.last.filter(|_| repairs);
                belief.note(&walk, hidden, attack, first.get(owner).copied().or(again));
                match belief.likeliest(&walk) {
                    (posterior, Some(peer)) if posterior > SURE && peer == *owner => *found = Some(round),
                    (posterior, Some(_)) if posterior > SURE => drop(wrong.insert(key)),
                    _ => {}
                }
                if found.is_some() && is_pinned {
                    last_behind_pin = round;
                }
            }
        }
    }
    (Rounds { until: until.into_values().collect(), wrong: wrong.len() as u32, rounds }, last_behind_pin)
}

fn begin_round(subgroup: &mut Subgroup, attack: Attack, round: u32, all: &[u32]) {
    match attack {
        Attack::Unpinned if round > 1 => subgroup.forget_all(),
        _ => {}
    }
    let mut broken = Vec::new();
    for owner in all {
        match attack {
            Attack::Repaired if round > 1 => {
                // Break the paths one after another, so that each is repaired before the next break.
                if subgroup.break_behind_first(*owner) {
                    subgroup.run(Duration::from_millis(1));
                } else {
                    broken.push(*owner);
                }
            }
            Attack::Unpinned => subgroup.open(*owner),
            _ if round == 1 => subgroup.open(*owner),
            _ => subgroup.rebuild_path(*owner),
        }
    }
    // A path without a second relay cannot break behind the first. Its owner rebuilds it instead.
    for owner in broken {
        subgroup.rebuild_path(owner);
    }
    let paper = matches!(attack, Attack::PaperSeesTtl(_) | Attack::PaperHidden(_));
    subgroup.run(if paper { PAPER_ROUND } else { ROUND });
}
