//! Checks the store's contract on seeded stories.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use neblo_fuzz::Tally;
use parking_lot::Mutex;

use self::Rule::*;
use super::story::play;
use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    TheStoryEnds,
    AHeldValueIsReadable,
    AValueLiesOnThreeNodes,
    NoValueIsLost,
    OnlyWrittenValuesAreRead,
    NoneIsTrue,
    NoOlderVersionReturns,
    OneOfTwoPutsWins,
    ALoneNodeSaysNeitherOkNorNone,
    NoOwnerCanReadAValue,
    AReadSucceedsDuringAChange,
    APutSucceedsDuringAChange,
    ManyLargePutsSucceed,
    AnOrderlyLeaveSucceeds,
    LeaversHaveHandedTheirValuesOver,
    AnAbsentKeyIsNotFound,
}

/// Two seeds in a row play each kind of round once.
const USUAL_SEEDS: usize = 2;
/// How often each rule must apply in so many seeds.
const LEAST_RULES: [(Rule, usize); 16] = [
    (TheStoryEnds, 2),
    (AHeldValueIsReadable, 400),
    (AValueLiesOnThreeNodes, 400),
    (NoValueIsLost, 400),
    (OnlyWrittenValuesAreRead, 400),
    (NoneIsTrue, 50),
    (NoOlderVersionReturns, 50),
    (OneOfTwoPutsWins, 2),
    (ALoneNodeSaysNeitherOkNorNone, 1),
    (NoOwnerCanReadAValue, 20),
    (AReadSucceedsDuringAChange, 40),
    (APutSucceedsDuringAChange, 10),
    (ManyLargePutsSucceed, 20),
    (AnOrderlyLeaveSucceeds, 1),
    (LeaversHaveHandedTheirValuesOver, 10),
    (AnAbsentKeyIsNotFound, 40),
];

/// The verdicts on the stories so far.
#[derive(Default)]
pub(super) struct Verdicts {
    rules: Mutex<Tally<Rule>>,
    /// Describes the present round.
    round: Mutex<String>,
}

impl Verdicts {
    pub(super) fn begin_round(&self, text: String) {
        *self.round.lock() = text;
    }

    pub(super) fn note(&self, text: impl std::fmt::Display) {
        self.round.lock().push_str(&format!("; {text}"));
    }

    pub(super) fn check(&self, rule: Rule, holds: bool, case: impl std::fmt::Debug) {
        self.rules.lock().check(rule, holds, (self.round.lock().as_str(), case));
    }
}

fn check_seeds(seeds: Range<u64>) {
    let verdicts = Verdicts::default();
    for seed in read_number("NEBLO_SEED").map_or(seeds, |seed| seed..seed + 1) {
        verdicts.rules.lock().begin_seed(seed);
        let played = catch_unwind(AssertUnwindSafe(|| run_seeds([seed], async |net| play(&net, &verdicts).await)));
        verdicts.check(TheStoryEnds, played.is_ok(), ());
    }
    verdicts.rules.into_inner().conclude(&LEAST_RULES, USUAL_SEEDS);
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
