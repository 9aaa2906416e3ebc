//! One short history for each rule, which breaks only that.

use super::checker::{Choices, Fact, Fact::*, FileNames};
use super::*;

fn list_files(count: usize) -> FileNames {
    (0..count).map(|number| number.to_string()).collect()
}

/// Returns the choices for an album with two files, and what happens to it in each second after its publication.
fn create_album(rule: Rule) -> (Choices, Vec<Fact>) {
    let plain = Choices::default();
    let unpublished = Unpublished { gone_at: Some(1) };
    match rule {
        PublishingSucceedsInCalmTimes => (plain, vec![Published { files: None, is_calm: true }]),
        UnpublishingIsConfirmedInCalmTimes => (plain, vec![UnpublishedCalmly { is_confirmed: false }]),
        NothingAppearsBecauseItsPublisherHasJoined => (plain, vec![PublisherJoined, Listed { is_own: true }]),
        NothingAppearsBeforeItsBatch => (Choices { batch: Some(9), ..plain }, vec![Listed { is_own: false }]),
        NothingAppearsAfterItsWithdrawal => {
            (Choices { batch: Some(2), ..plain }, vec![unpublished, Listed { is_own: false }])
        }
        NothingIsServedAfterItsWithdrawal => {
            (plain, vec![unpublished, Fetched { files: list_files(1), dated_files: 0 }])
        }
        KeepersObeyThePublishersChoice => {
            (Choices { forbids_copies: true, ..plain }, vec![KeepersAsked { is_served: true }])
        }
        AGrowingCopyDoesNotCountAsKept => (plain, vec![CopyGrows { copies: 1 }]),
        DatesAreToldAsChosen => (plain, vec![Fetched { files: list_files(2), dated_files: 1 }]),
        ADamagedRecordIsHeldBack => (plain, vec![Damaged { is_held_back: false }]),
        NoAlbumIsLost => (plain, vec![Settled { is_listed: true }, Fetched { files: list_files(1), dated_files: 0 }]),
        NoAdoptedFileIsLost => (plain, vec![Saved(list_files(2)), Saved(list_files(1))]),
        NoVersionLosesItsLastCopy => (plain, vec![Surveyed(list_files(2)), Surveyed(list_files(1))]),
    }
}

#[test]
fn each_rule_rejects_its_bad_history() {
    for (rule, _) in LEAST {
        let (choices, facts) = create_album(rule);
        let published = Published { files: Some(list_files(2)), is_calm: true };
        let facts = (0..).zip([published].into_iter().chain(facts)).collect();
        let mut tally = Tally::default();
        checker::check(&[("album".to_owned(), (choices, facts))].into(), &mut tally);
        assert_eq!(tally.list_broken(), [rule]);
    }
}
