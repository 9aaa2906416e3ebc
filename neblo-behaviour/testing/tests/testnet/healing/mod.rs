//! Whatever was lost, all is right a minute after the network is.
//!
//! A seed forms a network, and lets it rest for an hour. Then it plays some rounds of faults. A minute after each round, both ends must
//! agree on all state that one node holds for another, and new files must reach everybody.
//!
//! | part | does |
//! |---|---|
//! | `network` | draws a circle or an open network, and starts it |
//! | `programs` | publishes, withdraws, posts and downloads, as the programs on the nodes do |
//! | `story` | plays one seed |
//! | `history`, `snapshot` | hold what has happened, and the state of all nodes at one moment |
//! | `checker` | has the rules, and applies them to a history |
//! | `agreements`, `paths` | compare the nodes in a snapshot |

mod agreements;
mod bad_histories;
mod checker;
mod history;
mod network;
mod paths;
mod programs;
mod snapshot;
mod story;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::Mutex;

use neblo_fuzz::Tally;

use self::checker::{Rule, Rule::*, Verdict};
use super::faults::{FaultKind, FaultKind::*, choose};
use super::*;

const USUAL_SEEDS: usize = 2;
/// How often each rule must apply in so many seeds.
const LEAST: [(Rule, usize); 19] = [
    (TheStoryEnds, 2),
    (TheRingIsWhole, 40),
    (ASubgroupHasOneLeader, 8),
    (AMemberHasTheListOfItsLeader, 30),
    (AListedMemberKnowsItsPlace, 30),
    (AListHasThePresentAddresses, 30),
    (LeadersKnowEachOther, 4),
    (TheRegistryNamesTheLeader, 4),
    (TheNextHopHoldsAPath, 100),
    (ThePreviousHopHoldsAPath, 100),
    (ARowLeadsToItsPublisher, 50),
    (AWithdrawnFileIsGone, 1),
    (ACandidateHasTheTable, 8),
    (AMemberHasTheCatalogueOfItsLeader, 30),
    (ALeaderHasTheOtherShards, 4),
    (AllHaveThePosts, 10),
    (ReadyIsTrue, 30),
    (ANewFileIsListed, 100),
    (ANewFileCanBeFetched, 40),
];

/// A few seeds cannot have all faults, nor all rules that need a certain one. These counts are for so many seeds.
const MANY_SEEDS: usize = 50;
const LEAST_RARE: [(Rule, usize); 4] = [
    (AllKnowTheRemovals, 100),
    (AllKnowTheOpenServers, 100),
    (ALastingCutStopsNoDownload, 200),
    (AShortStallClosesNoConnection, 2),
];
const LEAST_FAULTS: [(FaultKind, usize); 10] = [
    (Cut, 10),
    (OneWayCut, 10),
    (Dropout, 10),
    (NewAddress, 10),
    (ReplacedConnection, 10),
    (StalledLoop, 10),
    (FrozenMachine, 10),
    (LossyCloses, 40),
    (ShortStall, 2),
    (LastingCut, 5),
];

/// The results of one seed.
struct Outcome {
    verdicts: Vec<Verdict>,
    faults: Vec<FaultKind>,
}

impl Outcome {
    fn list_broken(&self) -> Vec<Rule> {
        let broken = self.verdicts.iter().filter(|verdict| verdict.is_violation());
        let mut rules: Vec<_> = broken.map(|verdict| verdict.rule).collect();
        rules.sort();
        rules.dedup();
        rules
    }
}

fn record_history(seed: u64) -> history::History {
    let mut history = None;
    run_seeds([seed], async |net| history = Some(story::play(&net).await));
    history.expect("the seed has run")
}

/// Plays and checks one seed. A panic breaks a rule too, so that further seeds still run.
fn play_seed(seed: u64) -> Outcome {
    let Ok(history) = catch_unwind(|| record_history(seed)) else {
        let verdict = Verdict::new(TheStoryEnds, "the story", Err("it has panicked".to_owned()));
        return Outcome { verdicts: vec![verdict], faults: Vec::new() };
    };
    let verdicts = checker::check(&history);
    if read_number("NEBLO_SEED").is_some() {
        history.print();
        verdicts
            .iter()
            .filter(|verdict| verdict.is_violation())
            .for_each(|verdict| println!("{:?}: {verdict:?}", verdict.rule));
    }
    Outcome { verdicts, faults: history.faults }
}

/// Plays the seeds on so many threads.
fn play_seeds(seeds: Range<u64>, threads: u64) -> BTreeMap<u64, Outcome> {
    let seeds = Mutex::new(read_number("NEBLO_SEED").map_or(seeds, |seed| seed..seed + 1));
    let outcomes = Mutex::new(BTreeMap::new());
    let take_seed = || seeds.lock().unwrap().next();
    let play = || {
        while let Some(seed) = take_seed() {
            let outcome = play_seed(seed);
            println!("seed {seed} breaks {:?}", outcome.list_broken());
            outcomes.lock().unwrap().insert(seed, outcome);
        }
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(play)));
    outcomes.into_inner().unwrap()
}

/// Prints all counts and the failed seeds. Panics if a rule is broken, or if a rule or a fault was too rare.
fn conclude(outcomes: &BTreeMap<u64, Outcome>) {
    let mut rules = Tally::default();
    let mut rare_rules = Tally::default();
    let mut faults = Tally::default();
    for (seed, outcome) in outcomes {
        rules.begin_seed(*seed);
        rare_rules.begin_seed(*seed);
        faults.begin_seed(*seed);
        for verdict in &outcome.verdicts {
            let is_rare = LEAST_RARE.iter().any(|(rule, _)| *rule == verdict.rule);
            let tally = if is_rare { &mut rare_rules } else { &mut rules };
            tally.check_unless(verdict.is_excused, verdict.rule, verdict.outcome.is_ok(), verdict);
        }
        outcome.faults.iter().for_each(|kind| faults.check(*kind, true, ()));
    }
    let conclusions = [
        catch_unwind(|| faults.conclude(&LEAST_FAULTS, MANY_SEEDS)),
        catch_unwind(|| rare_rules.conclude(&LEAST_RARE, MANY_SEEDS)),
        catch_unwind(|| rules.conclude(&LEAST, USUAL_SEEDS)),
    ];
    let failed: Vec<_> = outcomes.iter().filter(|(_, outcome)| !outcome.list_broken().is_empty()).collect();
    failed.iter().for_each(|(seed, outcome)| println!("NEBLO_SEED={seed} breaks {:?}", outcome.list_broken()));
    assert!(failed.is_empty(), "{} of {} seeds break a rule", failed.len(), outcomes.len());
    assert!(conclusions.iter().all(Result::is_ok), "a rule or a fault was too rare");
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_few_seeds_heal_within_a_minute() {
    conclude(&play_seeds(1..1 + USUAL_SEEDS as u64, 1));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn some_more_seeds_heal_within_a_minute() {
    conclude(&play_seeds(3..7, 1));
}

#[test]
#[ignore = "takes many minutes"]
fn many_seeds_heal_within_a_minute() {
    let first = read_number("NEBLO_FIRST_SEED").unwrap_or(1);
    let count = read_number("NEBLO_SEEDS").unwrap_or(500);
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    conclude(&play_seeds(first..first + count, read_number("NEBLO_THREADS").unwrap_or(cores)));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_seed_repeats_its_history() {
    for seed in [1, 2] {
        assert_eq!(record_history(seed).log, record_history(seed).log);
    }
}
