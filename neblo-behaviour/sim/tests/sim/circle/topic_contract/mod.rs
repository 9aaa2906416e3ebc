//! Holds topics to their contract, which is in the docs of `neblo_behaviour::topic`.
//!
//! `weeks` plays a seeded story. `world` carries it out, with the `calls` of programs, and writes a `history`. `checker` reads only that.

mod bad_histories;
mod calls;
mod checker;
mod history;
mod weeks;
mod world;

use std::ops::Range;

use neblo_fuzz::Tally;

use self::checker::Rule::{self, *};

const USUAL_SEEDS: usize = 4;
/// How often each rule must apply in so many seeds.
const LEAST: [(Rule, usize); 16] = [
    (PostingSucceedsInCalmTimes, 25),
    (WithdrawingSucceedsInCalmTimes, 4),
    (APostAppears, 25),
    (APlainPostAppearsAtOnce, 10),
    (APostForLaterAppearsWithItsBatch, 10),
    (APostStays, 50),
    (APostStaysOnItsLastDay, 15),
    (NoPostAppearsEarly, 20),
    (AWithdrawnPostNeverAppears, 4),
    (NoBackupUndoesARecall, 1),
    (AWithdrawnPostGoes, 8),
    (ARecallTellsNothing, 6),
    (NoPostComesTwice, 40),
    (AFloodSilencesNoQuietTopic, 2),
    (MembersWhoMeetHaveTheSamePosts, 12),
    (ARelayCannotTellAnAuthorsVisit, 4),
];

fn check_seeds(seeds: Range<u64>) {
    let mut tally = Tally::default();
    for seed in seeds {
        tally.begin_seed(seed);
        checker::check(&weeks::play(seed), &mut tally);
    }
    tally.conclude(&LEAST, USUAL_SEEDS);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_few_seeds_keep_the_contract() {
    check_seeds(crate::all_seeds(0..USUAL_SEEDS as u64));
}

#[test]
#[ignore = "takes minutes: cargo test -p neblo-sim --test sim topic_contract::many -- --ignored --nocapture"]
fn many_seeds_keep_the_contract() {
    let read = |name, default| std::env::var(name).map_or(default, |value: String| value.parse().unwrap());
    let first = read("NEBLO_FIRST_SEED", 0);
    check_seeds(first..first + read("NEBLO_SEEDS", 500));
}
