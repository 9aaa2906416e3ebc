//! Measures what peers learn from the values that relays use to repair a path (design D11).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use neblo_protocol::leader_rpc::{LeaderRequest, REPAIRING_RELAYS, REPAIRS_PER_RELAY};

use super::log::{Log, Tag, Truth, next_value};
use super::subgroup::{Setting, Subgroup};

/// Measures how much repair values reveal to the leader and to colluding relays.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Resumes {
    /// Repairs whose value the leader found in a list from an owner.
    pub repairs: u64,
    /// Repairs whose value it could not find.
    pub unknown: u64,
    /// Place of each repairing relay (0 is the first), and the position of its value in the owner's list.
    pub places: Vec<(u32, usize)>,
    /// How often a value was used a second time.
    pub twice: u64,
    /// Pairs of relays on one path.
    pub pairs: u64,
    /// Pairs whose earlier relay can compute the later one's value, with the right number of links between them.
    pub counted: u64,
    /// Pairs of relays on different paths where one can compute the other's value.
    pub mixed_up: u64,
}

impl Resumes {
    /// Correlation between a relay's place and the position of its value in the list. 0 means that the leader learns nothing.
    pub fn correlation(&self) -> f64 {
        let n = self.places.len() as f64;
        let all = || self.places.iter().map(|(place, index)| (f64::from(*place), *index as f64));
        let (mean_place, mean_index) = all().fold((0.0, 0.0), |sum, it| (sum.0 + it.0 / n, sum.1 + it.1 / n));
        let (mut both, mut of_place, mut of_index) = (0.0, 0.0, 0.0);
        for (place, index) in all() {
            let (a, b) = (place - mean_place, index - mean_index);
            both += a * b;
            of_place += a * a;
            of_index += b * b;
        }
        both / (of_place * of_index).sqrt()
    }

    /// How often the leader is right if it assumes that values are listed in the order of the relays. By chance it would be 1 in 24.
    pub fn leader_guesses(&self) -> f64 {
        let of_a_relay = usize::from(REPAIRS_PER_RELAY);
        let right = self.places.iter().filter(|(place, index)| *place as usize == index / of_a_relay).count();
        right as f64 / self.places.len() as f64
    }
}

/// Breaks paths behind random relays and records the repairs that reach the leader.
pub fn resumes(seed: u64, members: u32, rounds: u32) -> Resumes {
    let mut subgroup = Subgroup::new(seed, Setting::hardened(members));
    let mut found = Resumes::default();
    for round in 0..rounds {
        if round > 0 {
            subgroup.forget_all();
        }
        // Discard leftover repairs of the last round.
        subgroup.take_log();
        let owners = subgroup.members();
        for owner in &owners {
            subgroup.open(*owner);
        }
        // Wait until the leader has every list, even over the longest path.
        subgroup.run(Duration::from_secs(5));
        follow(&mut found, &subgroup.take_log(), subgroup.leader());
        // The leader's lists, keyed by the part that it stores of each value.
        let mut lists: BTreeMap<[u8; 8], usize> = BTreeMap::new();
        arrived(&mut subgroup, &mut lists);
        let mut seen = BTreeSet::new();
        for owner in owners {
            let path = subgroup.path(owner);
            if path.len() < 4 {
                continue;
            }
            // Pick a relay that has another one behind it.
            let place = subgroup.draw(path.len() - 3);
            let (Some(relay), Some(next)) = (path.get(place + 1), path.get(place + 2)) else { continue };
            subgroup.break_between(*relay, *next);
            subgroup.run(Duration::from_millis(1_400));
            // The relay also repairs other paths over the same link, on which it may have another place.
            let resumed = arrived(&mut subgroup, &mut lists);
            let alone = resumed.len() == 1;
            for check in resumed {
                found.twice += u64::from(!seen.insert(check));
                match lists.get(&check) {
                    Some(index) => {
                        found.repairs += 1;
                        if alone {
                            found.places.push((place as u32, *index));
                        }
                    }
                    None => found.unknown += 1,
                }
            }
        }
    }
    found
}

/// Adds new lists from the leader, and returns the repair values used since.
fn arrived(subgroup: &mut Subgroup, lists: &mut BTreeMap<[u8; 8], usize>) -> Vec<[u8; 8]> {
    let mut spent = Vec::new();
    for (_, request) in subgroup.take_arrived() {
        match request {
            LeaderRequest::Vouch(vouch) => {
                lists.extend(vouch.checks.iter().enumerate().map(|(index, check)| (*check, index)));
            }
            LeaderRequest::Resume(resume) => spent.push(resume.check()),
            _ => {}
        }
    }
    spent
}

/// Counts which relays of one path colluders can match by their repair values, and whether they get the distance right.
fn follow(found: &mut Resumes, log: &Log, leader: u32) {
    let truth = Truth::of(log, leader);
    // The values that each path's relays received, in the order of the relays.
    let mut paths: BTreeMap<u32, Vec<[u8; 16]>> = BTreeMap::new();
    let mut whose: BTreeMap<[u8; 16], (u32, usize)> = BTreeMap::new();
    for step in log.steps.iter().filter(|step| step.to != leader) {
        let (Tag::Value(value), Some(owner)) = (step.tag, truth.owner(step)) else { continue };
        let relays = paths.entry(owner).or_default();
        whose.insert(value, (owner, relays.len()));
        relays.push(value);
    }
    for (value, (owner, place)) in whose.clone() {
        found.pairs += paths.get(&owner).map_or(0, |relays| (relays.len() - place - 1) as u64);
        let mut next = value;
        for links in 1..REPAIRING_RELAYS {
            next = next_value(&next);
            match whose.get(&next) {
                Some((same, there)) if *same == owner => found.counted += u64::from(*there == place + links),
                Some(_) => found.mixed_up += 1,
                None => {}
            }
        }
    }
}
