//! Seeded months of one publication, without nodes.
//!
//! The `story` draws what happens. The `publisher` carries out the ledger's actions in a model of its circle, and writes down facts. The
//! `checker` reads only those.

mod among_few;
mod bad_histories;
mod checker;
mod publisher;
mod renewals;
mod story;

use std::ops::Range;

use neblo_fuzz::Tally;

use self::checker::Rule::{self, *};

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

const USUAL_SEEDS: usize = 60;
/// How often each rule must apply in so many seeds.
const LEAST: [(Rule, usize); 11] = [
    (NothingAppearsBecauseItsPublisherHasJoined, 100),
    (AWantedRowReturns, 500),
    (ARefusedRowWaitsForHours, 20),
    (ACoveredPublicationHasNoRow, 1_000),
    (AHiddenPublicationHasNoRow, 1_000),
    (TheRecordClaimsNoFailedRow, 15),
    (EveryChangeIsSaved, 300),
    (RevocationsForLaterWaitForTheBatch, 20),
    (OtherRevocationsGoOutAtOnce, 60),
    (ADeletedFileIsWithdrawn, 800),
    (UnpublishingEndsAllRowsAndCopies, 60),
];

fn check_seeds(seeds: Range<u64>) {
    let mut tally = Tally::default();
    for seed in seeds.clone() {
        let history = story::play(seed);
        if seeds.end - seeds.start == 1 {
            history.facts.iter().for_each(|fact| println!("{fact:?}"));
        }
        tally.begin_seed(seed);
        checker::check(&history, &mut tally);
    }
    tally.conclude(&LEAST, USUAL_SEEDS);
}

#[test]
fn a_few_seeds_keep_the_rules() {
    check_seeds(0..USUAL_SEEDS as u64);
}

#[test]
#[ignore = "takes minutes: cargo test --workspace --lib ledger::tests::many -- --ignored --nocapture"]
fn many_seeds_keep_the_rules() {
    let read = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"));
    let first = read("NEBLO_FIRST_SEED", 0);
    check_seeds(first..first + read("NEBLO_SEEDS", 6_000));
}

#[test]
fn a_seed_repeats_its_history() {
    assert!(story::play(1) == story::play(1));
}
