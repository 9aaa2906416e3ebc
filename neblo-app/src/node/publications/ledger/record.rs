//! All that the node knows about one publication.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use libp2p::PeerId;

use super::{step::Doubt, version::Version};
use crate::storage::store::PublicationState;

pub(crate) const UNREADABLE: &str = "its saved choices cannot be read, so the node holds it back; stop sharing it, and publish it again with your choices";
const RETURNS_LATER: &str =
    "it returns at a random time within two hours, which hides that it is yours; publishing it again ends the wait";
const RETURNS_AFTER_REFUSAL: &str = "its keeper has dropped the copy; it returns at a random time within six hours, which hides that it is yours; publishing it again ends the wait";
const VERSION_WAITS: &str = "its changes appear at a random time within two hours, which hides that they are yours; publishing it again ends the wait";
const EDITS_WAIT: &str = "its changes wait, because with fewer than 4 here the others could tell that it is yours";
const NOT_SEEN: &str = "files are missing or different on a drive where the node has not seen them, so it takes nothing back; put them back, or stop sharing it";
const COPY_LOST: &str = "its copy in the data directory is gone or damaged, and the node takes nothing back; restore that, get it by its link from a keeper, or stop sharing it";

/// The row that the node announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Row {
    Publication,
    /// Tells others that the source has changed. Otherwise they would wait for its publisher.
    ChangeNotice,
}

/// A row that the node could not announce.
#[derive(Clone, Debug)]
pub(super) struct FailedRow {
    pub(super) row: Row,
    pub(super) reason: String,
    pub(super) retries_at: Instant,
}

/// The wait for a random time after the node has joined.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wait {
    pub(super) has_joined: bool,
    /// Whether its row may be offered, as it may if the circle still lists it.
    pub(super) is_listed: bool,
    /// Whether its source was as published when the session began. `None` until the node has looked.
    pub(super) is_unchanged: Option<bool>,
    /// Whether keepers had it in the last session.
    pub(super) was_kept: bool,
}

/// The state of a publication that only keepers offer.
#[derive(Clone, Debug, Default)]
pub(super) struct Kept {
    /// The keepers that had it when it was last covered in this session, and have been here since.
    pub(super) trusted: Option<Vec<PeerId>>,
    /// When its row returns, since no keeper with a copy is here.
    pub(super) returns_at: Option<Instant>,
    /// When it returns, since these keepers have dropped it.
    pub(super) refused_until: Option<Instant>,
}

/// The visits to one keeper, or the deposits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempts {
    pub(super) is_running: bool,
    pub(super) failures: u32,
    pub(super) paused_until: Option<Instant>,
    /// The copy was unchecked when the session began. Its visit ends a row, so it waits like a new one.
    pub(super) is_postponed: bool,
}

#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) version: Version,
    /// Whether the database lacks a change of `version`.
    pub(crate) is_unsaved: bool,
    /// Changes when a check under way becomes outdated.
    pub(crate) edition: u64,
    /// When it needs the next round.
    pub(crate) due_at: Option<Instant>,

    pub(super) row: Option<Row>,
    pub(super) failed_row: Option<FailedRow>,
    /// A new key with its last day. It is saved only after a leader has it, because the node may not know the network's date before.
    pub(crate) new_key: Option<([u8; 32], u32)>,
    pub(super) wait: Option<Wait>,
    /// Whether its edits and renewals wait for four people.
    pub(super) is_among_few: bool,
    /// Whether a check has found edits that wait for them.
    pub(super) has_waiting_edits: bool,

    pub(super) is_checked: bool,
    pub(super) is_checking: bool,
    /// Why its source cannot be served, or not fully.
    pub(crate) source_problem: Option<String>,
    /// Whether its folder has got files that it lacks.
    pub(crate) has_new_files: bool,
    /// A missing file that may come back with its drive.
    pub(crate) gone: Option<PathBuf>,
    pub(crate) moved_to: Option<PathBuf>,
    pub(super) doubt: Option<Doubt>,
    /// Changes when its files do, or when another drive has them. The node then notes again where it has seen them.
    pub(crate) sighted_times: Option<i64>,
    /// Why the node publishes no new version.
    pub(super) obstacle: Option<String>,
    pub(crate) have_previews_failed: bool,

    pub(super) kept: Option<Kept>,
    pub(super) visits: BTreeMap<PeerId, Attempts>,
    pub(super) deposits: Attempts,
    pub(crate) deposit_problem: Option<String>,
    pub(super) renews_at: Option<Instant>,
    pub(super) has_seen_removal: bool,
}

impl Record {
    pub(crate) fn new(version: Version, edition: u64) -> Self {
        let is_kept = version.lessor.as_ref().is_some_and(|it| !it.is_revoked && it.find_confirmed_day().is_some());
        Self {
            version,
            is_unsaved: false,
            edition,
            due_at: None,
            row: None,
            failed_row: None,
            new_key: None,
            wait: None,
            is_among_few: false,
            has_waiting_edits: false,
            is_checked: false,
            is_checking: false,
            source_problem: None,
            has_new_files: false,
            gone: None,
            moved_to: None,
            doubt: None,
            sighted_times: None,
            obstacle: None,
            have_previews_failed: false,
            kept: is_kept.then(Kept::default),
            visits: BTreeMap::new(),
            deposits: Attempts::default(),
            deposit_problem: None,
            renews_at: None,
            has_seen_removal: false,
        }
    }

    /// Returns whether others may see a new key, lease, deposit or previews now.
    pub(crate) fn may_show_news(&self) -> bool {
        self.wait.is_none() && !self.version.is_unreadable
    }

    /// Returns whether they may see edits and new files. Those from the node's absence must wait, and all wait for four people.
    pub(crate) fn may_show_changes(&self) -> bool {
        let has_waited = self.wait.is_none_or(|wait| wait.is_unchanged == Some(true));
        has_waited && !self.is_among_few && !self.version.is_unreadable
    }

    pub(crate) fn wants_previews(&self) -> bool {
        self.version.choices.has_previews && self.may_get_previews()
    }

    pub(crate) fn may_get_previews(&self) -> bool {
        let Version { publication, lessor, .. } = &self.version;
        let is_whole = publication.state == PublicationState::Published && self.source_problem.is_none();
        let is_revoked = lessor.as_ref().is_some_and(|lessor| lessor.is_revoked);
        is_whole && !is_revoked && !self.have_previews_failed && self.may_show_news()
    }

    /// Returns whether the ledger has asked for a deposit, and none has ended since.
    pub(crate) fn awaits_deposit(&self) -> bool {
        self.deposits.is_running
    }

    /// Returns whether it has no row, because keepers have it.
    pub(crate) fn is_kept(&self) -> bool {
        self.kept.is_some() && !self.version.is_unreadable
    }

    /// Tells why its source cannot be served, or its row cannot be announced.
    pub(crate) fn find_problem(&self) -> Option<String> {
        self.source_problem.clone().or_else(|| Some(self.failed_row.as_ref()?.reason.clone()))
    }

    /// Whether a check has found that its source differs from what is published.
    pub(crate) fn has_noticed_change(&self) -> bool {
        let is_lost = self.version.publication.state == PublicationState::SourceLost;
        is_lost || self.has_new_files || self.source_problem.is_some()
    }

    /// Tells why it has no row yet.
    pub(crate) fn explain_wait(&self) -> Option<&'static str> {
        match (&self.kept, self.wait) {
            (Some(kept), _) => kept.refused_until.map(|_| RETURNS_AFTER_REFUSAL),
            (None, Some(wait)) if !wait.is_listed && (wait.has_joined || wait.was_kept) => Some(RETURNS_LATER),
            _ => None,
        }
    }

    pub(crate) fn explain_waiting_edits(&self) -> Option<&'static str> {
        self.has_waiting_edits.then_some(EDITS_WAIT)
    }

    /// Tells why the node takes nothing back, although it cannot read all files.
    pub(crate) fn explain_doubt(&self) -> Option<&'static str> {
        let Version { publication, lessor, .. } = &self.version;
        if publication.metadata.find_previewed().is_some() || lessor.as_ref().is_some_and(|lessor| lessor.is_revoked) {
            return None;
        }
        Some(match self.doubt? {
            Doubt::DriveSilent => "its drive does not answer, so the node takes nothing back",
            Doubt::DriveMissing => "its drive is not there, so the node takes nothing back",
            Doubt::NotSeen => NOT_SEEN,
            Doubt::CopyLost => COPY_LOST,
            Doubt::Overdue => {
                "its check takes long, or a drive in it does not answer; the node has not seen its changes yet"
            }
        })
    }

    /// Tells why keepers lack it, or why it has no new version.
    pub(crate) fn find_note(&self) -> Option<String> {
        let moved = self.moved_to.as_ref().map(|path| {
            format!("it has moved to {}; keepers serve their copies until you stop sharing it", path.display())
        });
        let waits = self.version.choices.follow && self.wait.is_some_and(|wait| wait.is_unchanged == Some(false));
        let waits = waits.then_some(VERSION_WAITS).or(self.explain_waiting_edits());
        let doubt = self.explain_doubt().map(str::to_owned);
        self.deposit_problem.clone().or(moved).or(waits.map(str::to_owned)).or(self.obstacle.clone()).or(doubt)
    }
}
