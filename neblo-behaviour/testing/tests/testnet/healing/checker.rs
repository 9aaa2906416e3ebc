//! The rules, and their verdicts on a history.

use std::fmt;

use super::history::{Attempt, History, Observation};
use super::snapshot::Snapshot;
use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// Nothing panics or hangs.
    TheStoryEnds,
    /// Each node has its true predecessor and successors.
    TheRingIsWhole,
    /// A circle also has only one subgroup.
    ASubgroupHasOneLeader,
    /// Each node has a home. This holds there, and where it is a guest.
    AMemberHasTheListOfItsLeader,
    AListedMemberKnowsItsPlace,
    AListHasThePresentAddresses,
    /// A leader knows all others, and no former ones.
    LeadersKnowEachOther,
    /// The owner of a subgroup's address keeps the row of its leader.
    TheRegistryNamesTheLeader,
    TheNextHopHoldsAPath,
    /// It may also hold the path's break, until the full minute.
    ThePreviousHopHoldsAPath,
    /// Each offered file has a row that its leader lists, and whose path leads to its publisher.
    ARowLeadsToItsPublisher,
    /// No catalogue lists it, and no leader has a working row of it.
    AWithdrawnFileIsGone,
    ACandidateHasTheTable,
    /// The leader also counts it as a follower, and the member takes its catalogue to be whole.
    AMemberHasTheCatalogueOfItsLeader,
    /// It also has no shard of a former subgroup.
    ALeaderHasTheOtherShards,
    /// All members have the founder's removals and closings.
    AllKnowTheRemovals,
    /// The members of its subgroups know that a node serves without hiding.
    AllKnowTheOpenServers,
    /// All members have each post that was confirmed, or that any of them has.
    AllHaveThePosts,
    /// A node says that it is ready exactly if it is on its leader's list, gets the leader's news, and has a whole path.
    ReadyIsTrue,
    ANewFileIsListed,
    ANewFileCanBeFetched,
    /// Each download succeeds within a minute, while two members cannot talk.
    ALastingCutStopsNoDownload,
    /// This holds where NEBLO does not own the swarm.
    AShortStallClosesNoConnection,
}

/// The outcome of one rule in one case.
#[derive(Clone)]
pub(super) struct Verdict {
    pub(super) rule: Rule,
    /// The case, such as a node and its leader.
    subject: String,
    /// The error says how the case breaks the rule.
    pub(super) outcome: Result<(), String>,
    pub(super) is_excused: bool,
}

impl Verdict {
    pub(super) fn new(rule: Rule, subject: impl Into<String>, outcome: Result<(), String>) -> Self {
        Self { rule, subject: subject.into(), outcome, is_excused: false }
    }

    /// Excuses a broken rule if the status of the node in question names a wait that protects its anonymity.
    pub(super) fn excuse_if(self, has_named_wait: bool) -> Self {
        Self { is_excused: has_named_wait && self.outcome.is_err(), ..self }
    }

    pub(super) fn is_violation(&self) -> bool {
        self.outcome.is_err() && !self.is_excused
    }
}

impl fmt::Debug for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.outcome.as_ref().err().map_or("it holds", String::as_str))
    }
}

/// Returns an error with the complaint, unless a condition holds.
pub(super) fn require(holds: bool, complain: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(complain()) }
}

pub(super) fn check(history: &History) -> Vec<Verdict> {
    let mut all = vec![Verdict::new(TheStoryEnds, "the story", Ok(()))];
    for (round, observation) in &history.observations {
        let verdicts = match observation {
            Observation::State(snapshots) => check_state(snapshots),
            Observation::Listing(attempt) => vec![check_attempt(ANewFileIsListed, attempt)],
            Observation::Download(attempt) => vec![check_attempt(ANewFileCanBeFetched, attempt)],
            Observation::DownloadDuringCut(attempt) => vec![check_attempt(ALastingCutStopsNoDownload, attempt)],
            Observation::Stall { node, time, closed } => {
                let outcome = require(closed.is_empty(), || closed.join(", "));
                vec![Verdict::new(AShortStallClosesNoConnection, format!("node {node} stalls for {time:?}"), outcome)]
            }
        };
        let name_round = |verdict: Verdict| Verdict { subject: format!("{round}, {}", verdict.subject), ..verdict };
        all.extend(verdicts.into_iter().map(name_round));
    }
    all
}

fn check_attempt(rule: Rule, attempt: &Attempt) -> Verdict {
    let Attempt { reader, publisher, file, outcome, has_named_wait } = attempt;
    let subject = format!("node {reader} wants {file} of node {publisher}");
    Verdict::new(rule, subject, outcome.clone()).excuse_if(*has_named_wait)
}

/// Checks the last of two snapshots. A disagreement counts only if the earlier one has it too.
///
/// Even a calm network replaces paths and renews lists. Two ends then differ while the frame between them is on its way.
fn check_state([earlier, last]: &[Snapshot; 2]) -> Vec<Verdict> {
    let judge = |snapshot| [agreements::check(snapshot), paths::check(snapshot)].concat();
    let mut broken_before = judge(earlier);
    broken_before.retain(|verdict| verdict.outcome.is_err());
    let was_broken = |verdict: &Verdict| {
        broken_before.iter().any(|before| before.rule == verdict.rule && before.subject == verdict.subject)
    };
    judge(last).into_iter().filter(|verdict| verdict.outcome.is_ok() || was_broken(verdict)).collect()
}
