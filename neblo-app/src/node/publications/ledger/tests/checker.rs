//! Compares a history with the rules of design D31, D38 and D41. It has their numbers, and knows nothing of the ledger.

use neblo_fuzz::Tally;

use super::{HOUR, MINUTE};

/// People among whom a node hides.
const ENOUGH_MEMBERS: usize = 4;
/// The longest wait after joining, and the longest after a keeper's refusal.
const LONGEST_WAIT: u64 = 2 * HOUR;
const LONGEST_WAIT_AFTER_REFUSAL: u64 = 6 * HOUR;
/// Time for a check of the source and a round, or for the pause after a failed announcement.
const REACTION: u64 = 20 * MINUTE;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    NothingAppearsBecauseItsPublisherHasJoined,
    AWantedRowReturns,
    ARefusedRowWaitsForHours,
    ACoveredPublicationHasNoRow,
    AHiddenPublicationHasNoRow,
    TheRecordClaimsNoFailedRow,
    EveryChangeIsSaved,
    RevocationsForLaterWaitForTheBatch,
    OtherRevocationsGoOutAtOnce,
    ADeletedFileIsWithdrawn,
    UnpublishingEndsAllRowsAndCopies,
}

/// Something that another member can notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum News {
    Row,
    /// The notice of a change, or the withdrawal of an edited file.
    Edit,
    /// A visit to a copy that was there before this session.
    Visit,
    Deposit,
}

/// The state of a publication when a round and its jobs are over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Rest {
    pub(super) has_offer: bool,
    /// Whether its source is whole, and no keeper that is here has a copy.
    pub(super) needs_row: bool,
    /// Whether keepers are here, and each has a copy that has passed its last visit.
    pub(super) is_covered: bool,
    pub(super) is_unreadable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fact {
    /// A session begins. `has_lost_row` says that the circle has lost the row within a week, and that nothing else has changed.
    Joined {
        members: usize,
        has_lost_row: bool,
    },
    NewcomerJoined {
        members: usize,
    },
    Left,
    Removed,
    /// The user publishes it, or does so again.
    Published,
    SourceChanged,
    /// Its record can be read again.
    Repaired,
    /// A keeper comes or goes.
    KeepersChanged,
    /// All keepers drop their copies, and stay. The publication has no row at that time.
    KeeperRefused,
    /// The lease that a keeper has got last ends, while the node is online.
    LeaseEnded,
    BatchDeclined,
    Shown(News),
    AnnouncementFailed {
        claims_row: bool,
    },
    /// An event has changed the key, the state or the lease.
    Changed {
        is_saved: bool,
    },
    Revoked {
        is_at_once: bool,
    },
    /// A check has found that a file with a lease is deleted.
    DeletionFound {
        is_withdrawn: bool,
    },
    Unpublished {
        rows_left: usize,
        copies_left: usize,
    },
    Rested(Rest),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    pub(super) is_for_later: bool,
    pub(super) allows_weak: bool,
    /// Each with its time in seconds.
    pub(super) facts: Vec<(u64, Fact)>,
}

pub(super) fn check(history: &History, tally: &mut Tally<Rule>) {
    let mut waits_for_batch = history.is_for_later;
    for case @ (_, fact) in &history.facts {
        match *fact {
            Fact::BatchDeclined | Fact::Removed => waits_for_batch = false,
            Fact::Revoked { is_at_once } if waits_for_batch => {
                tally.check(Rule::RevocationsForLaterWaitForTheBatch, !is_at_once, case);
            }
            Fact::Revoked { is_at_once } => tally.check(Rule::OtherRevocationsGoOutAtOnce, is_at_once, case),
            Fact::AnnouncementFailed { claims_row } => tally.check(Rule::TheRecordClaimsNoFailedRow, !claims_row, case),
            Fact::Changed { is_saved } => tally.check(Rule::EveryChangeIsSaved, is_saved, case),
            Fact::DeletionFound { is_withdrawn } => tally.check(Rule::ADeletedFileIsWithdrawn, is_withdrawn, case),
            Fact::Unpublished { rows_left, copies_left } => {
                tally.check(Rule::UnpublishingEndsAllRowsAndCopies, rows_left + copies_left == 0, case);
            }
            Fact::Rested(rest) if history.is_for_later || rest.is_unreadable => {
                tally.check(Rule::AHiddenPublicationHasNoRow, !rest.has_offer, case);
            }
            Fact::Rested(rest) if rest.is_covered => {
                tally.check(Rule::ACoveredPublicationHasNoRow, !rest.has_offer, case)
            }
            _ => {}
        }
    }
    for session in history.facts.split(|(_, fact)| *fact == Fact::Left) {
        let joining = session.iter().position(|(_, fact)| matches!(fact, Fact::Joined { .. }));
        let Some(session) = joining.map(|joining| &session[joining..]) else { continue };
        check_first_news(history, session, tally);
        check_refusals(session, tally);
        if !history.is_for_later {
            check_returns(session, tally);
        }
    }
}

/// Returns from when on a fact lets this news appear, by the table in design D31.
fn find_permission(history: &History, session: &[(u64, Fact)], (time, fact): (u64, Fact), news: News) -> Option<u64> {
    let is_among_first = matches!(session[0].1, Fact::Joined { members: ..=ENOUGH_MEMBERS, has_lost_row: true });
    match fact {
        Fact::Joined { members: ..ENOUGH_MEMBERS, .. } if history.allows_weak => Some(time),
        Fact::Joined { members, .. } | Fact::NewcomerJoined { members }
            if is_among_first && members == ENOUGH_MEMBERS =>
        {
            Some(time)
        }
        Fact::Joined { .. } => Some(time + HOUR),
        Fact::NewcomerJoined { .. } => Some(time + 3 * MINUTE),
        Fact::Published => Some(time),
        Fact::SourceChanged if matches!(news, News::Row | News::Edit) => Some(time),
        Fact::KeepersChanged | Fact::LeaseEnded | Fact::Repaired if news == News::Row => Some(time),
        _ => None,
    }
}

fn check_first_news(history: &History, session: &[(u64, Fact)], tally: &mut Tally<Rule>) {
    for news in [News::Row, News::Edit, News::Visit, News::Deposit] {
        let Some(case @ (time, _)) = session.iter().find(|(_, fact)| *fact == Fact::Shown(news)) else { continue };
        let permitted = session.iter().filter_map(|fact| find_permission(history, session, *fact, news)).min();
        let is_free = permitted == Some(session[0].0);
        tally.check_unless(is_free, Rule::NothingAppearsBecauseItsPublisherHasJoined, permitted <= Some(*time), case);
    }
}

fn check_refusals(session: &[(u64, Fact)], tally: &mut Tally<Rule>) {
    for (place, case @ (refused, _)) in session.iter().enumerate().filter(|(_, (_, fact))| *fact == Fact::KeeperRefused)
    {
        let mut after = session[place..].iter().take_while(|(time, _)| *time < refused + 2 * HOUR);
        let first = after.find(|(_, fact)| {
            matches!(
                fact,
                Fact::Shown(News::Row)
                    | Fact::KeepersChanged
                    | Fact::LeaseEnded
                    | Fact::SourceChanged
                    | Fact::Published
                    | Fact::Removed
            )
        });
        let is_shown = first.is_some_and(|(_, fact)| *fact == Fact::Shown(News::Row));
        tally.check_unless(first.is_some() && !is_shown, Rule::ARefusedRowWaitsForHours, !is_shown, case);
    }
}

fn check_returns(session: &[(u64, Fact)], tally: &mut Tally<Rule>) {
    let mut due = session[0].0 + LONGEST_WAIT;
    for case @ (time, fact) in session {
        match fact {
            Fact::KeeperRefused => due = time + LONGEST_WAIT_AFTER_REFUSAL,
            Fact::AnnouncementFailed { .. } => due = due.max(*time),
            Fact::Rested(rest) if !rest.needs_row || rest.is_unreadable => due = due.max(*time),
            Fact::Rested(rest) if *time > due + REACTION => tally.check(Rule::AWantedRowReturns, rest.has_offer, case),
            _ => {}
        }
    }
}
