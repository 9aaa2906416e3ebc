//! The inputs and outputs of the ledger.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use libp2p::PeerId;
use neblo_behaviour::internal::Hit;
use rand::Rng;

use super::{
    choices::Choices,
    lessor::{Ending, Lessor, Predecessor},
    record::Record,
    urgent_revocations::UrgentRevocations,
    version::Version,
};
use crate::{
    formats::metadata::lease::{Lease, LeaseId},
    node::context::{Keepers, comeback::Attendance, revocation_posts::DelayedRevocation},
    storage::{content::Root, index::Leases, store::Publication, traces::Refused},
    streams::transfer::Status,
};

/// Least lifetime of a row in days, unless it is renewed.
const LIFETIME_DAYS: u32 = 30;
const DAY_SECONDS: u64 = 86_400;

/// The time, and what the node knows of its network.
pub(in crate::node) struct Situation<'a> {
    pub(crate) now: Instant,
    /// Seconds since 1970.
    pub(crate) unix: u64,
    /// The day of the last batch.
    pub(crate) window_day: u32,
    /// The time of the next batch, in seconds since 1970.
    pub(crate) next_batch: u64,
    pub(crate) attendance: &'a Attendance,
    pub(crate) keepers: &'a Keepers,
    pub(crate) leases: &'a Leases,
    pub(crate) is_cut_off: bool,
    /// Whether the user has left the random delays on.
    pub(crate) has_delays: bool,
    pub(crate) allows_weak: bool,
    /// Whether only those are online whom the commands with `--allow-weak` have named.
    pub(crate) is_among_named: bool,
    /// Whether too few are online to hide the node, and its user has not agreed to that for all publications.
    pub(crate) is_among_few: bool,
}

impl Situation<'_> {
    /// Returns whether the consent from a publication's command holds now.
    pub(super) fn has_consent(&self, publication: &Publication) -> bool {
        publication.allow_weak && self.is_among_named
    }

    pub(super) fn today(&self) -> u32 {
        u32::try_from(self.unix / DAY_SECONDS).unwrap_or(u32::MAX)
    }

    /// Returns the last day of a row from today. It is the same for all of one month, so it links none of them.
    pub(crate) fn choose_last_day(today: u32) -> u32 {
        (today / LIFETIME_DAYS).saturating_add(2).saturating_mul(LIFETIME_DAYS)
    }
}

/// A look at all records, after a change or at a time that one has asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    /// When the catalogue had first loaded in this session. `None` while it loads.
    pub(crate) loaded_at: Option<Instant>,
    /// Whether it is the first round since then.
    pub(crate) is_first: bool,
    /// Whether a keeper is here that holds for batches.
    pub(crate) has_holder: bool,
}

/// State of a published source.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SourceState {
    /// Unchanged.
    Same,
    /// Some files of a folder changed or are gone. The others can be served.
    PartlyLost(String),
    /// Nothing can be served.
    Lost {
        reason: String,
        /// A file that is not there. It may come back with its drive.
        gone: Option<PathBuf>,
    },
}

/// The reason why the node cannot tell whether its user has deleted a source. Keepers then go on serving it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    DriveSilent,
    DriveMissing,
    /// The node has never seen some of its files where they are now missing or different.
    NotSeen,
    /// The node's own copy is gone or damaged. No user takes something back in that way.
    CopyLost,
    /// Its check has passed its deadline.
    Overdue,
}

/// The contents that a source is proven to have lost.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    pub(crate) deleted: BTreeSet<Root>,
    pub(crate) edited: BTreeSet<Root>,
    /// Whether no file is left.
    pub(crate) is_total: bool,
}

/// The result of checking a source.
#[derive(Debug, Default)]
pub(crate) struct Finding {
    /// `None` if the check has failed.
    pub(crate) state: Option<SourceState>,
    pub(crate) losses: Losses,
    pub(crate) doubt: Option<Doubt>,
    /// The sum of its files' ctimes, if its saved sighting has all of them as they are.
    pub(crate) sighted_times: Option<i64>,
    pub(crate) moved_to: Option<PathBuf>,
    /// The inode number of an unchanged source. A backup or an editor may have put another file in its place.
    pub(crate) inode: Option<u64>,
    pub(crate) has_original_changed: bool,
    pub(crate) has_new_files: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VisitError {
    /// The keeper or a relay does not answer.
    Unreachable,
    /// The keeper refuses the lease, or lacks the content.
    Failed,
}

pub(crate) enum Event {
    /// The database has this.
    Read(Box<Version>),
    Published,
    Round(Round),
    /// The node has started, or has lost its circle.
    Left,
    Looked {
        is_unchanged: Option<bool>,
    },
    Joined {
        is_listed: bool,
    },
    NewKeyListed,
    /// The row that it has asked for got no offer, for this reason. An offer itself tries again until a leader has it.
    AnnouncementFailed(String),
    /// A part of it could not be served.
    Suspected,
    Checked {
        edition: u64,
        finding: Finding,
    },
    CheckOverdue,
    /// The node reads it from its earlier path now.
    SourceSwitched,
    Obstacle(Option<String>),
    /// The user's files have changed, but make no new version.
    Rescanned {
        digest: Option<Root>,
        note: Option<String>,
        refused: Refused,
    },
    /// These files reveal something.
    Inspected(Vec<String>),
    PreviewsFailed(bool),
    /// Whether any of its photos gives a thumbnail or a time.
    HasPreviews(bool),
    FollowChosen(bool),
    /// Another version of its path has these choices.
    Restricted {
        no_dates: bool,
        no_copies: bool,
    },
    /// A success has the last day of the lease that the keeper has now.
    Visited(LeaseId, PeerId, Result<u32, VisitError>),
    DepositBegan(PeerId),
    /// A success has the keeper, its lease, and the batch with which it lists the copy.
    DepositEnded(Result<(PeerId, Lease, Option<u64>), String>),
    /// The next version lacks these files. Keepers may serve the others until they have it.
    Superseded(BTreeSet<Root>),
    Inherited(Vec<Predecessor>),
    /// Its user wants it to go at once.
    BatchDeclined,
    /// Its user has taken back the consent to weak anonymity.
    ConsentWithdrawn,
    /// The last event. Without a reason, the next version has inherited its lease.
    Ended(Option<Ending>),
}

/// Work that takes time. Its result comes as an event.
#[derive(Debug)]
pub(crate) enum Job {
    Check,
    Visit(LeaseId, PeerId, Box<Hit>),
    Deposit,
    EndPreviews(Root),
}

pub(crate) enum Action {
    Save(Box<Version>),
    Announce(Box<Publication>, Option<Box<Lessor>>),
    /// Drop the offers, except the one with this key.
    DropOffers {
        except: Option<[u8; 32]>,
    },
    /// Withdraw these rows, even if an earlier run has announced them.
    SaveWithdrawal(Box<Publication>),
    RevokeNow(Box<UrgentRevocations>),
    RevokeLater(Vec<DelayedRevocation>),
    /// Give these to the next version.
    PassOn(Vec<Predecessor>),
    EndStreams(Status),
    Warn {
        is_gone: bool,
    },
    Start(Job),
}

/// One event under way.
pub(super) struct Step<'a> {
    pub(super) record: &'a mut Record,
    pub(super) at: &'a Situation<'a>,
    pub(super) rng: &'a mut dyn Rng,
    pub(super) actions: Vec<Action>,
}

impl Step<'_> {
    pub(super) fn change_choices(&mut self) -> &mut Choices {
        self.record.is_unsaved = true;
        &mut self.record.version.choices
    }

    pub(super) fn wake_at(&mut self, time: Instant) {
        self.record.due_at = Some(self.record.due_at.unwrap_or(time).min(time));
    }

    /// Asks for a round at midnight. Leases and rows count in days.
    pub(super) fn wake_tomorrow(&mut self) {
        self.wake_at_unix((self.at.unix / DAY_SECONDS + 1).saturating_mul(DAY_SECONDS));
    }

    /// Asks for a round at a time of the network's clock, unless that is past. A jump of that clock causes a round too.
    pub(super) fn wake_at_unix(&mut self, unix: u64) {
        if unix > self.at.unix {
            self.wake_at(self.at.now + Duration::from_secs((unix - self.at.unix).min(DAY_SECONDS)));
        }
    }

    /// Returns whether a time has come. Otherwise, it asks for a round then.
    pub(super) fn is_due(&mut self, time: Instant) -> bool {
        if time > self.at.now {
            self.wake_at(time);
        }
        time <= self.at.now
    }
}
