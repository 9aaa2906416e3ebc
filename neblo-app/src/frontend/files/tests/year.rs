//! A seeded year of publishers and keepers, as whole nodes with the default delays.
//!
//! The `story` lets users act, and writes down what they see. The `checker` reads only that. The seed fixes the story, but the nodes draw
//! their own keys and delays.

mod bad_histories;
mod checker;
mod story;

use std::ops::Range;

use neblo_fuzz::Tally;

use self::checker::Rule::{self, *};

/// How often each rule must apply for one seed.
const LEAST: [(Rule, usize); 13] = [
    (PublishingSucceedsInCalmTimes, 1),
    (UnpublishingIsConfirmedInCalmTimes, 1),
    (NothingAppearsBecauseItsPublisherHasJoined, 1),
    (NothingAppearsBeforeItsBatch, 1),
    (NothingAppearsAfterItsWithdrawal, 1),
    (NothingIsServedAfterItsWithdrawal, 1),
    (KeepersObeyThePublishersChoice, 1),
    (AGrowingCopyDoesNotCountAsKept, 1),
    (DatesAreToldAsChosen, 1),
    (ADamagedRecordIsHeldBack, 1),
    (NoAlbumIsLost, 1),
    (NoAdoptedFileIsLost, 1),
    (NoVersionLosesItsLastCopy, 1),
];

fn check_seeds(seeds: Range<u64>, days: u64) {
    let mut tally = Tally::default();
    neblo_testing::run_seeds(seeds, async |net| {
        tally.begin_seed(net.seed());
        checker::check(&story::play(&net, days).await, &mut tally);
    });
    tally.conclude(&LEAST, 1);
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_season_of_publishers_and_keepers() {
    check_seeds(1..2, 60);
}

#[test]
#[ignore = "takes minutes: cargo test -p neblo-app --lib years_of_publishers -- --ignored"]
fn years_of_publishers_and_keepers() {
    check_seeds(1..6, 365);
}
