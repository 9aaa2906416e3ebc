//! Compares what has happened to each album with what its publisher was promised. Times are true seconds since 1970.

use std::collections::{BTreeMap, BTreeSet};

use neblo_fuzz::Tally;

/// Nothing appears sooner after its publisher has joined, unless she is among the first four (design D31).
const SHORTEST_WAIT: u64 = 180;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    PublishingSucceedsInCalmTimes,
    UnpublishingIsConfirmedInCalmTimes,
    NothingAppearsBecauseItsPublisherHasJoined,
    NothingAppearsBeforeItsBatch,
    NothingAppearsAfterItsWithdrawal,
    NothingIsServedAfterItsWithdrawal,
    KeepersObeyThePublishersChoice,
    AGrowingCopyDoesNotCountAsKept,
    DatesAreToldAsChosen,
    ADamagedRecordIsHeldBack,
    NoAlbumIsLost,
    NoAdoptedFileIsLost,
    NoVersionLosesItsLastCopy,
}

pub(super) type FileNames = BTreeSet<String>;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Choices {
    /// The batch for which it is published, if it is for later.
    pub(super) batch: Option<u64>,
    pub(super) has_dates: bool,
    pub(super) forbids_copies: bool,
}

#[derive(Debug)]
pub(super) enum Fact {
    /// A call has ended. It is calm if enough members are online, with a keeper if it needs one, and its own clock is right.
    Published {
        files: Option<FileNames>,
        is_calm: bool,
    },
    Changed,
    UnpublishedCalmly {
        is_confirmed: bool,
    },
    /// From `gone_at` on, it must be gone. It is `None` only if the story has given a cause for a delay, and its publisher was warned.
    Unpublished {
        gone_at: Option<u64>,
    },
    /// Its publisher has joined after four others.
    PublisherJoined,
    /// A member sees a row for the first time in a session. It is the publisher's own, or a keeper's.
    Listed {
        is_own: bool,
    },
    SessionEnded,
    KeepersAsked {
        is_served: bool,
    },
    /// The number of copies that its publisher sees while the only one still grows.
    CopyGrows {
        copies: usize,
    },
    Fetched {
        files: FileNames,
        dated_files: usize,
    },
    Damaged {
        is_held_back: bool,
    },
    /// A keeper that has adopted it has saved these files.
    Saved(FileNames),
    /// Some disk has these of the files that its publisher has neither deleted nor edited.
    Surveyed(FileNames),
    /// An accident has destroyed some of its publisher's files.
    Destroyed,
    /// All have met for some batches.
    Settled {
        is_listed: bool,
    },
}

/// The choices for each album, and its facts with their times.
pub(super) type History = BTreeMap<String, (Choices, Vec<(u64, Fact)>)>;

pub(super) fn check(history: &History, tally: &mut Tally<Rule>) {
    for (name, (choices, facts)) in history {
        let mut album = Album { choices: *choices, ..Album::default() };
        for (time, fact) in facts {
            if let (Fact::Fetched { files, .. }, Some(published)) = (fact, album.find_due_files()) {
                tally.check(Rule::NoAlbumIsLost, files == published, (name, time, fact));
            }
            if let Some((rule, holds)) = album.judge(*time, fact) {
                tally.check(rule, holds, (name, time, fact));
            }
        }
        check_first_row(name, *choices, facts, tally);
    }
}

fn check_first_row(name: &str, choices: Choices, facts: &[(u64, Fact)], tally: &mut Tally<Rule>) {
    let Some(batch) = choices.batch else { return };
    let listed = facts.iter().find(|(_, fact)| matches!(fact, Fact::Listed { .. })).map(|(time, _)| *time);
    let withdrawn = facts.iter().find(|(_, fact)| matches!(fact, Fact::Unpublished { gone_at: Some(_) }));
    if let Some(listed) = listed {
        tally.check(Rule::NothingAppearsBeforeItsBatch, listed >= batch, (name, listed, batch));
    }
    if let Some(withdrawn) = withdrawn.map(|(time, _)| *time).filter(|time| listed.is_none_or(|listed| listed > *time))
    {
        tally.check(Rule::NothingAppearsAfterItsWithdrawal, listed.is_none(), (name, listed, withdrawn));
    }
}

/// The state of one album, by the facts so far.
#[derive(Default)]
struct Album<'a> {
    choices: Choices,
    /// The files of its link, while its source has just those.
    files: Option<&'a FileNames>,
    is_unpublished: bool,
    gone_at: Option<u64>,
    /// When its publisher has joined, while only that could bring its row back.
    joined_at: Option<u64>,
    /// Whether a keeper lists a copy in this session.
    is_kept: bool,
    adopted: Option<&'a FileNames>,
    /// The files of the last survey, unless the story has deleted any since.
    surveyed: Option<&'a FileNames>,
    is_settled: bool,
}

impl<'a> Album<'a> {
    /// Returns the files that a download must get now.
    fn find_due_files(&self) -> Option<&'a FileNames> {
        self.files.filter(|_| self.is_settled && !self.is_unpublished)
    }

    /// Takes in a fact. Returns the rule that applies to it, and whether that holds.
    fn judge(&mut self, time: u64, fact: &'a Fact) -> Option<(Rule, bool)> {
        let is_gone = self.gone_at.is_some_and(|gone_at| gone_at <= time);
        if matches!(fact, Fact::Published { .. } | Fact::Changed | Fact::Destroyed | Fact::Unpublished { .. }) {
            self.joined_at = None;
            self.surveyed = None;
        }
        match fact {
            Fact::Published { files, is_calm } => {
                self.files = files.as_ref().or(self.files);
                return is_calm.then_some((Rule::PublishingSucceedsInCalmTimes, files.is_some()));
            }
            Fact::Changed | Fact::Destroyed => self.files = None,
            Fact::UnpublishedCalmly { is_confirmed } => {
                return Some((Rule::UnpublishingIsConfirmedInCalmTimes, *is_confirmed));
            }
            Fact::Unpublished { gone_at } => {
                self.is_unpublished = true;
                self.gone_at = *gone_at;
            }
            Fact::PublisherJoined => self.joined_at = Some(time),
            Fact::Listed { is_own: false } => self.is_kept = true,
            Fact::Listed { is_own: true } => {
                return Some((
                    Rule::NothingAppearsBecauseItsPublisherHasJoined,
                    time >= self.joined_at.take()? + SHORTEST_WAIT,
                ));
            }
            Fact::SessionEnded => {
                let needs_row =
                    !std::mem::take(&mut self.is_kept) && self.files.is_some() && self.choices.batch.is_none();
                return self
                    .joined_at
                    .take()
                    .filter(|_| needs_row)
                    .map(|_| (Rule::NothingAppearsBecauseItsPublisherHasJoined, true));
            }
            Fact::KeepersAsked { is_served } if is_gone => {
                return Some((Rule::NothingIsServedAfterItsWithdrawal, !is_served));
            }
            Fact::KeepersAsked { is_served } => {
                let is_forbidden = self.choices.forbids_copies || self.choices.batch > Some(time);
                return is_forbidden.then_some((Rule::KeepersObeyThePublishersChoice, !is_served));
            }
            Fact::CopyGrows { copies } => return Some((Rule::AGrowingCopyDoesNotCountAsKept, *copies == 0)),
            Fact::Fetched { files, .. } if is_gone => {
                return Some((Rule::NothingIsServedAfterItsWithdrawal, files.is_empty()));
            }
            Fact::Fetched { files, dated_files } => {
                let expected = if self.choices.has_dates { files.len() } else { 0 };
                return (!files.is_empty()).then_some((Rule::DatesAreToldAsChosen, *dated_files == expected));
            }
            Fact::Damaged { is_held_back } => return Some((Rule::ADamagedRecordIsHeldBack, *is_held_back)),
            Fact::Saved(files) => {
                return Some((Rule::NoAdoptedFileIsLost, files.is_superset(self.adopted.replace(files)?)));
            }
            Fact::Surveyed(files) => {
                return Some((Rule::NoVersionLosesItsLastCopy, files.is_superset(self.surveyed.replace(files)?)));
            }
            Fact::Settled { is_listed } => {
                self.is_settled = true;
                return self.is_unpublished.then_some((Rule::NothingIsServedAfterItsWithdrawal, !is_listed));
            }
        }
        None
    }
}
