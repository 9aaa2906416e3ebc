//! Simulates the predecessor attack (Wright et al.; docs/protocol-paper.md). A path is rebuilt many times, and the first colluder records
//! the peer before it each time.
//!
//! In the paper's mechanism a shared identifier tells colluders which paths belong to one owner. In the hardened mechanism no message does.
//! Here they know it anyway, as if they worked with a leader that knows the registration. This is the attacker's best case.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use neblo_protocol::path::RELAYS;

use super::formulas::Walk;
use super::{MEMBERS, Plan, row};
use crate::chart::{Line, chart};
use crate::path_log::{Follow, Observation, Truth};
use crate::runs::{bar, parallel};
use crate::subgroup::{Setting, Subgroup, Ttl};

/// An attack ends at a posterior above this.
const SURE: f64 = 0.95;
/// Time between two rounds of the paper's mechanism. Its peers detect a broken path after two of their timers.
const PAPER_ROUND: Duration = Duration::from_secs(700);
/// Time between two rounds of the hardened mechanism.
const ROUND: Duration = Duration::from_secs(40);
const ROUNDS: u32 = 150;
/// Values from docs/protocol-paper.md, with the TTL visible and hidden.
const SOURCES: [(u32, [u32; 2]); 3] = [(5, [20, 72]), (10, [11, 33]), (20, [5, 13])];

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
    /// The last round that exposed an owner who still had its original first relay.
    pub last_behind_pin: u32,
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
        let log = subgroup.take_log();
        truth.learn(&log.steps, subgroup.leader());
        let follow = Follow::of(&log);
        for (nth, colluders) in colluding.iter().enumerate() {
            let mut first: BTreeMap<u32, Observation> = BTreeMap::new();
            for observation in log.seen_by(colluders).first_colluders(colluders, &follow) {
                if let Some(owner) = truth.owner(&observation.step) {
                    first.entry(owner).or_insert(observation);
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
    Rounds { last_behind_pin, until: until.into_values().collect(), wrong: wrong.len() as u32, rounds }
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

pub(super) fn make(plan: Plan<'_>) -> Result<()> {
    let attacks = [
        ("paper, TTL seen", Attack::PaperSeesTtl(10)),
        ("paper, TTL not looked at", Attack::PaperHidden(10)),
        ("hardened without a pin", Attack::Unpinned),
        ("hardened, path rebuilt by its owner", Attack::Rebuilt),
        ("hardened, path repaired by its first relay", Attack::Repaired),
    ];
    let wanted: Vec<_> =
        SOURCES.iter().flat_map(|(c, of)| attacks.iter().map(move |attack| (*c, *of, attack))).collect();
    let bar = bar(wanted.len() as u64, "predecessor attacks");
    let found = parallel(&wanted, plan.jobs, |(c, _, (_, attack))| {
        let found = predecessor_attack(plan.seed + 2, MEMBERS, *c, *attack, (ROUNDS, plan.some(10)));
        bar.inc(1);
        Ok(found)
    })?;
    bar.finish_and_clear();
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for ((c, sources, (name, attack)), found) in wanted.iter().zip(&found) {
        let source = match attack {
            Attack::PaperSeesTtl(_) => sources[0].to_string(),
            Attack::PaperHidden(_) => sources[1].to_string(),
            _ => "none".into(),
        };
        let median = found.median().map_or("never".to_string(), |median| median.to_string());
        let within = found.found_within(ROUNDS);
        println!(
            "  {name}, c = {c}: median {median} rounds (research {source}); found after 1 / 10 / {ROUNDS} rounds {:.3} / {:.3} / {within:.3} \
             of {}; {} times another one first",
            found.found_within(1),
            found.found_within(10),
            found.until.len(),
            found.wrong
        );
        rows.push(row(
            &[name, &c.to_string(), &median, &source],
            &[found.found_within(10), found.found_within(50), within],
        ));
        if *c == 10 {
            let points = (0..=ROUNDS).map(|round| (f64::from(round), found.found_within(round))).collect();
            lines.push(Line { name: (*name).into(), points, reference: false });
        }
    }
    let pinned = 10.0 / f64::from(MEMBERS - 1);
    let points = vec![(0.0, pinned), (f64::from(ROUNDS), pinned)];
    lines.push(Line { name: "c / (n-1)".into(), points, reference: true });
    plan.table("rounds", &["attack", "colluders", "median", "research", "after 10", "after 50", "after 150"], &rows)?;
    let title = "Owners whose posterior is above 0.95: n = 100, c = 10, p = 0.7";
    chart(&plan.plot("rounds"), title, ("Rounds", "Share of owners"), &lines)
}
