//! Checks the store's contract on seeded stories.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use neblo_fuzz::Tally;
use parking_lot::Mutex;

use self::Rule::*;
use super::story::{Round, play};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    TheStoryEnds,
    /// Its excuse is a liar that owns two of the copies.
    AHeldValueIsReadable,
    AHeldValueHasAllItsCopies,
    OnlyADeathLosesAValue,
    OnlyWrittenValuesAreRead,
    AChangeHidesNoValue,
    APutSucceedsDuringAChange,
    AnOrderlyLeaveSucceeds,
    ALeaverHasHandedItsValuesOver,
    ANodeHoldsOnlyWhatItOwns,
    AnAbsentKeyIsNotFound,
}

/// How often each rule, and each kind of round, must come in so many seeds.
const USUAL_SEEDS: usize = 2;
const LEAST_RULES: [(Rule, usize); 11] = [
    (TheStoryEnds, 2),
    (AHeldValueIsReadable, 400),
    (AHeldValueHasAllItsCopies, 400),
    (OnlyADeathLosesAValue, 200),
    (OnlyWrittenValuesAreRead, 400),
    (AChangeHidesNoValue, 50),
    (APutSucceedsDuringAChange, 10),
    (AnOrderlyLeaveSucceeds, 1),
    (ALeaverHasHandedItsValuesOver, 10),
    (ANodeHoldsOnlyWhatItOwns, 40),
    (AnAbsentKeyIsNotFound, 40),
];
const LEAST_ROUNDS: [(Round, usize); 8] = [
    (Round::Joins, 1),
    (Round::Leaves, 1),
    (Round::Clients, 1),
    (Round::Kills, 1),
    (Round::Restarts, 1),
    (Round::Split, 1),
    (Round::PartialFaults, 1),
    (Round::Liar, 1),
];

/// The verdicts on the stories so far.
#[derive(Default)]
pub(super) struct Verdicts {
    rules: Mutex<Tally<Rule>>,
    rounds: Mutex<Tally<Round>>,
    /// Describes the present round.
    round: Mutex<String>,
}

impl Verdicts {
    pub(super) fn begin_round(&self, round: Round, text: String) {
        self.rounds.lock().check(round, true, ());
        *self.round.lock() = text;
    }

    pub(super) fn note(&self, text: impl std::fmt::Display) {
        self.round.lock().push_str(&format!("; {text}"));
    }

    pub(super) fn check(&self, rule: Rule, holds: bool, case: impl std::fmt::Debug) {
        self.rules.lock().check(rule, holds, (self.round.lock().as_str(), case));
    }

    pub(super) fn excuse(&self, rule: Rule) {
        self.rules.lock().check_unless(true, rule, true, ());
    }
}

fn check_seeds(seeds: Range<u64>) {
    let verdicts = Verdicts::default();
    for seed in read_number("NEBLO_SEED").map_or(seeds, |seed| seed..seed + 1) {
        verdicts.rules.lock().begin_seed(seed);
        verdicts.rounds.lock().begin_seed(seed);
        let played = catch_unwind(AssertUnwindSafe(|| run_seeds([seed], async |net| play(&net, &verdicts).await)));
        verdicts.check(TheStoryEnds, played.is_ok(), ());
    }
    verdicts.rules.into_inner().conclude(&LEAST_RULES, USUAL_SEEDS);
    verdicts.rounds.into_inner().conclude(&LEAST_ROUNDS, USUAL_SEEDS);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_few_seeds_keep_the_contract() {
    check_seeds(1..1 + USUAL_SEEDS as u64);
}

#[test]
#[ignore = "takes many minutes"]
fn many_seeds_keep_the_stores_contract() {
    let first = read_number("NEBLO_FIRST_SEED").unwrap_or(1);
    check_seeds(first..first + read_number("NEBLO_SEEDS").unwrap_or(200));
}
