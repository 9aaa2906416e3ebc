//! Logs path setup: what colluders see of it, and who really owns each path.

use std::collections::{BTreeMap, BTreeSet};

use neblo_protocol::context::Time;
use neblo_protocol::paper::PaperMessage;
use neblo_protocol::path::PathMessage;

/// Relays in a row over which colluders follow a value. An owner creates values for as many.
const FOLLOWED: usize = 24;

/// The part of a message that can link it to others of the same path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tag {
    /// Hardened mechanism: a value of the repair chain (design D11). On the last link the bytes are random.
    Value([u8; 16]),
    /// Paper's mechanism: the owner's connection identifier and the TTL.
    Connection([u8; 16], u8),
}

/// A message that extends a path by one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// When it was sent.
    pub at: Time,
    /// The sender.
    pub from: u32,
    /// The receiver.
    pub to: u32,
    /// The path's name on this link. The paper's mechanism has none and uses 0.
    pub name: u64,
    /// The part that can link it to others.
    pub tag: Tag,
}

impl Step {
    /// Returns the step if the message extends a path.
    pub fn of_path(at: Time, (from, to): (u32, u32), message: &PathMessage<u32>) -> Option<Self> {
        let PathMessage::Open(open) = message else { return None };
        Some(Self { at, from, to, name: open.id, tag: Tag::Value(open.resume) })
    }

    /// The same for the paper's mechanism.
    pub fn of_paper(at: Time, (from, to): (u32, u32), message: &PaperMessage<u32>) -> Option<Self> {
        let tag = match message {
            PaperMessage::Publish(publish) => Tag::Connection(publish.connection, publish.ttl),
            PaperMessage::Lookup(lookup) => Tag::Connection(lookup.connection, lookup.ttl),
            _ => return None,
        };
        Some(Self { at, from, to, name: 0, tag })
    }
}

/// The next value of the repair chain (design D11). Anyone can compute it from the current one.
pub(super) fn next_value(value: &[u8; 16]) -> [u8; 16] {
    let hash = blake3::derive_key("neblo 1 resume chain", value);
    std::array::from_fn(|at| hash[at])
}

/// The first colluder on a path, as the colluders see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The colluder.
    pub by: u32,
    /// The peer before it, which they suspect.
    pub before: u32,
    /// The TTL that it received; paper's mechanism only.
    pub ttl: Option<u8>,
    /// The step itself. [`Truth`] finds the owner from it.
    pub step: Step,
}

/// The relay count of each step in the hardened mechanism, by its receiver and the path's name there.
///
/// It counts the relays left, including the receiver. The last link has none.
#[derive(Debug, Default)]
pub(super) struct RelayCounts(BTreeMap<(u32, u64), u8>);

impl RelayCounts {
    pub(super) fn insert(&mut self, link: (u32, u64), count: Option<u8>) {
        self.0.extend(count.map(|count| (link, count)));
    }

    /// Puts the relay count that the colluder received in the place of the TTL.
    pub(super) fn add_to(&self, observation: Observation) -> Observation {
        let count = self.0.get(&(observation.step.to, observation.step.name)).copied();
        Observation { ttl: observation.ttl.or(count), ..observation }
    }
}

/// Recorded steps in order of sending.
#[derive(Clone, Debug, Default)]
pub struct Log {
    /// The steps.
    pub steps: Vec<Step>,
}

impl Log {
    /// Returns the steps that these colluders sent or received.
    pub fn seen_by(&self, colluders: &BTreeSet<u32>) -> Self {
        let seen = |step: &&Step| colluders.contains(&step.from) || colluders.contains(&step.to);
        Self { steps: self.steps.iter().filter(seen).copied().collect() }
    }

    /// Finds the first colluder on each path of an honest member.
    ///
    /// The colluders recognise steps of one path by its identifier (paper's mechanism) or by consecutive repair values (hardened).
    pub fn first_colluders(&self, colluders: &BTreeSet<u32>, follow: &Follow) -> Vec<Observation> {
        let mut known = BTreeSet::new();
        let mut found = Vec::new();
        for step in &self.steps {
            let (name, ttl) = match step.tag {
                Tag::Value(value) => (value, None),
                Tag::Connection(connection, ttl) => (connection, Some(ttl)),
            };
            let fresh = known.insert(name);
            if fresh {
                known.extend(follow.from(name));
            }
            if fresh && colluders.contains(&step.to) && !colluders.contains(&step.from) {
                found.push(Observation { by: step.to, before: step.from, ttl, step: *step });
            }
        }
        found
    }
}

/// Maps each repair value to the next. Anyone can compute this, so it is computed once for all colluders.
#[derive(Clone, Debug, Default)]
pub struct Follow(BTreeMap<[u8; 16], [u8; 16]>);

impl Follow {
    /// Builds the map from a complete log. Values that no step carries are left out.
    pub fn of(log: &Log) -> Self {
        let values = log.steps.iter().filter_map(|step| match step.tag {
            Tag::Value(value) => Some(value),
            Tag::Connection(..) => None,
        });
        let all: BTreeSet<[u8; 16]> = values.collect();
        let next = |value: &[u8; 16]| Some((*value, next_value(value))).filter(|(_, next)| all.contains(next));
        Self(all.iter().filter_map(next).collect())
    }

    fn from(&self, value: [u8; 16]) -> impl Iterator<Item = [u8; 16]> {
        std::iter::successors(self.0.get(&value), |next| self.0.get(*next)).copied().take(FOLLOWED)
    }
}

/// The owner of every path, computed from the steps of all peers. No estimator sees it.
#[derive(Clone, Debug, Default)]
pub struct Truth {
    owners: BTreeMap<[u8; 16], u32>,
    begins: BTreeSet<[u8; 16]>,
}

impl Truth {
    /// Builds it from a log that starts with the first step. Paths end at `leader`.
    pub fn of(log: &Log, leader: u32) -> Self {
        let mut truth = Self::default();
        truth.learn(&log.steps, leader);
        truth
    }

    /// Adds more steps.
    pub fn learn(&mut self, steps: &[Step], leader: u32) {
        steps.iter().for_each(|step| self.learn_of(step, step.to == leader));
    }

    /// Adds one step. The random value on a path's last link does not belong to the chain.
    pub fn learn_of(&mut self, step: &Step, last: bool) {
        match step.tag {
            Tag::Connection(connection, _) => {
                self.owners.entry(connection).or_insert(step.from);
            }
            Tag::Value(_) if last => {}
            Tag::Value(value) => {
                let begins = &mut self.begins;
                let owner = *self.owners.entry(value).or_insert_with(|| {
                    begins.insert(value);
                    step.from
                });
                self.owners.entry(next_value(&value)).or_insert(owner);
            }
        }
    }

    /// Whether the owner sent this step to start a path; `hardened()` only.
    pub fn begins(&self, step: &Step) -> bool {
        matches!(step.tag, Tag::Value(value) if self.begins.contains(&value))
    }

    /// The owner of the step's path.
    pub fn owner(&self, step: &Step) -> Option<u32> {
        let (Tag::Value(name) | Tag::Connection(name, _)) = step.tag;
        self.owners.get(&name).copied()
    }
}
