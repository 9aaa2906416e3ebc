//! One short history for each rule, which breaks only that.

use super::checker::{Fact::*, History, News, Rest, check};
use super::*;

fn create_history(rule: Rule) -> History {
    let offered = Rest { has_offer: true, ..Rest::default() };
    let facts = match rule {
        NothingAppearsBecauseItsPublisherHasJoined => {
            vec![(MINUTE, NewcomerJoined { members: 6 }), (3 * MINUTE, Shown(News::Row))]
        }
        AWantedRowReturns => vec![(3 * HOUR, Rested(Rest { needs_row: true, ..Rest::default() }))],
        ARefusedRowWaitsForHours => vec![(3 * HOUR, KeeperRefused), (4 * HOUR, Shown(News::Row))],
        ACoveredPublicationHasNoRow => vec![(HOUR, Rested(Rest { is_covered: true, ..offered }))],
        AHiddenPublicationHasNoRow => vec![(HOUR, Rested(Rest { is_unreadable: true, ..offered }))],
        TheRecordClaimsNoFailedRow => vec![(HOUR, AnnouncementFailed { claims_row: true })],
        EveryChangeIsSaved => vec![(HOUR, Changed { is_saved: false })],
        RevocationsForLaterWaitForTheBatch => vec![(HOUR, Revoked { is_at_once: true })],
        OtherRevocationsGoOutAtOnce => vec![(HOUR, Revoked { is_at_once: false })],
        ADeletedFileIsWithdrawn => vec![(HOUR, DeletionFound { is_withdrawn: false })],
        UnpublishingEndsAllRowsAndCopies => vec![(HOUR, Unpublished { rows_left: 0, copies_left: 1 })],
    };
    History {
        is_for_later: rule == RevocationsForLaterWaitForTheBatch,
        allows_weak: true,
        facts: [vec![(0, Joined { members: 5, has_lost_row: true })], facts].concat(),
    }
}

#[test]
fn each_rule_rejects_its_bad_history() {
    for (rule, _) in LEAST {
        let mut tally = Tally::default();
        check(&create_history(rule), &mut tally);
        assert_eq!(tally.list_broken(), [rule]);
    }
}
