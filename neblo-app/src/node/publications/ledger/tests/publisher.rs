//! Models of the executor, the database and the circle around one record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use libp2p::PeerId;
use neblo_behaviour::internal::Hit;
use neblo_behaviour::topic::BatchSchedule;
use neblo_behaviour::{Clock, OverlayAddr};
use rand::rngs::StdRng;

use super::super::{
    Action, Event, Finding, Job, Losses, Record, Round, Situation, SourceState, Version, VisitError, apply,
};
use super::checker::{Fact, History, News, Rest};
use super::{DAY, MINUTE};
use crate::{
    formats::metadata::{
        keeper::Holder,
        lease::{Lease, LeaseId},
        revocation::{RevocationRow, Scope, to_prefix},
    },
    node::context::{Keepers, comeback::Attendance},
    storage::{
        content::Root,
        index::{KeepingRow, LeasedRow, Leases},
        store::PublicationState,
    },
};

/// Seconds since 1970 at the start of each story.
pub(super) const START: u64 = 22_000 * DAY;
/// Interval of checks of the source. Rounds follow only the story's events, and the times that the ledger asks for.
const CHECK_EVERY: u64 = 5 * MINUTE;
const EDITED_FILE: Root = [1; 32];
const DELETED_FILE: Root = [2; 32];

type Key = [u8; 32];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Whole,
    OneFileEdited,
    AllEdited,
    OneFileDeleted,
    AllDeleted,
    DriveRemoved,
}

impl Source {
    fn check(self) -> Finding {
        let lose = |gone: Option<&str>| SourceState::Lost { reason: String::new(), gone: gone.map(Into::into) };
        let state = match self {
            Self::Whole => SourceState::Same,
            Self::OneFileEdited | Self::OneFileDeleted => SourceState::PartlyLost(String::new()),
            Self::AllEdited => lose(None),
            Self::AllDeleted | Self::DriveRemoved => lose(Some("album")),
        };
        let losses = Losses {
            deleted: matches!(self, Self::OneFileDeleted | Self::AllDeleted)
                .then_some(DELETED_FILE)
                .into_iter()
                .collect(),
            edited: matches!(self, Self::OneFileEdited | Self::AllEdited).then_some(EDITED_FILE).into_iter().collect(),
            is_total: matches!(self, Self::AllEdited | Self::AllDeleted),
        };
        Finding { state: Some(state), losses, ..Finding::default() }
    }
}

/// A keeper's copy of one version.
pub(super) struct KeptCopy {
    lease: Lease,
    fetched_at: u64,
    is_checked: bool,
}

pub(super) struct Publisher {
    pub(super) rng: StdRng,
    pub(super) history: History,
    start: Instant,
    /// Seconds since the start.
    pub(super) time: u64,

    pub(super) record: Record,
    pub(super) saved: Version,
    pub(super) source: Source,
    pub(super) can_announce: bool,
    /// The keys that the executor has saved as withdrawals, before it announced rows under them.
    reserved_keys: BTreeSet<Key>,
    jobs: Vec<Job>,
    /// The rows that this run offers, each with whether it is the notice of a change.
    pub(super) offers: BTreeMap<Key, bool>,
    /// All that this node has signed, sent or not.
    revocations: Vec<RevocationRow>,

    pub(super) attendance: Attendance,
    pub(super) is_among_few: bool,
    /// The time of the session's first round.
    pub(super) loaded_at: Option<u64>,
    /// The rows that the circle lists, in the same form as the offers.
    pub(super) listed: BTreeMap<Key, bool>,
    pub(super) keepers: Keepers,
    pub(super) refusing: BTreeSet<PeerId>,
    pub(super) copies: BTreeMap<(PeerId, LeaseId), KeptCopy>,
    /// The last day of each keeper's latest lease, also if it has dropped the copy.
    lease_ends: BTreeMap<PeerId, u32>,
    leases: Leases,
}

impl Publisher {
    pub(super) fn new(version: Version, history: History, rng: StdRng) -> Self {
        Self {
            rng,
            history,
            start: Clock::system().now(),
            time: 0,
            record: Record::new(version.clone(), 0),
            saved: version,
            source: Source::Whole,
            can_announce: true,
            reserved_keys: BTreeSet::new(),
            jobs: Vec::new(),
            offers: BTreeMap::new(),
            revocations: Vec::new(),
            attendance: Attendance::Away,
            is_among_few: false,
            loaded_at: None,
            listed: BTreeMap::new(),
            keepers: Keepers::default(),
            refusing: BTreeSet::new(),
            copies: BTreeMap::new(),
            lease_ends: BTreeMap::new(),
            leases: Leases::default(),
        }
    }

    pub(super) fn to_instant(&self, time: u64) -> Instant {
        self.start + Duration::from_secs(time)
    }

    fn today(&self) -> u32 {
        ((START + self.time) / DAY) as u32
    }

    pub(super) fn note(&mut self, fact: Fact) {
        self.history.facts.push((self.time, fact));
    }

    /// Forgets all that the database lacks.
    pub(super) fn restart(&mut self) {
        self.record = Record::new(self.saved.clone(), 0);
        self.offers.clear();
        self.jobs.clear();
    }

    pub(super) fn apply(&mut self, event: Event) {
        let unix = START + self.time;
        let at = Situation {
            now: self.to_instant(self.time),
            unix,
            window_day: (BatchSchedule::default().find_last(unix) / DAY) as u32,
            next_batch: BatchSchedule::default().find_next(unix),
            attendance: &self.attendance,
            keepers: &self.keepers,
            leases: &self.leases,
            is_cut_off: self.attendance.session().is_none(),
            has_delays: true,
            allows_weak: self.history.allows_weak,
            is_among_named: true,
            is_among_few: self.is_among_few,
        };
        let describe =
            |version: &Version| (version.publication.secret_key, version.publication.state, version.lessor.clone());
        let before = describe(&self.record.version);
        let is_last = matches!(event, Event::Ended(_));
        for action in apply(&mut self.record, event, &at, &mut self.rng) {
            self.carry_out(action);
        }
        let after = describe(&self.record.version);
        if after != before && !is_last {
            self.note(Fact::Changed { is_saved: describe(&self.saved) == after });
        }
    }

    fn carry_out(&mut self, action: Action) {
        match action {
            Action::Save(version) => self.saved = *version,
            Action::Announce(..) if !self.can_announce => {
                self.apply(Event::AnnouncementFailed("its tags are too long".to_owned()));
                self.note(Fact::AnnouncementFailed { claims_row: self.record.row.is_some() });
            }
            Action::Announce(publication, _) => {
                let is_notice = publication.state != PublicationState::Published;
                if !is_notice && publication.secret_key != self.saved.publication.secret_key {
                    self.reserved_keys.insert(publication.secret_key);
                }
                self.offers.insert(publication.secret_key, is_notice);
                self.list_offers();
            }
            Action::DropOffers { except } => {
                self.listed.retain(|key, _| Some(*key) == except || !self.offers.contains_key(key));
                self.offers.retain(|key, _| Some(*key) == except);
            }
            Action::SaveWithdrawal(publication) => _ = self.listed.remove(&publication.secret_key),
            Action::RevokeNow(urgent) => self.revoke(urgent.list_rows(&[]), true),
            Action::RevokeLater(delayed) => {
                self.revoke(delayed.into_iter().map(|delayed| delayed.row).collect(), false)
            }
            Action::Start(job) => self.jobs.push(job),
            Action::PassOn(_) | Action::EndStreams(_) | Action::Warn { .. } => {}
        }
    }

    /// An offer needs only a path to bring its row into the circle.
    pub(super) fn list_offers(&mut self) {
        for (key, is_notice) in self.offers.clone() {
            if self.attendance.session().is_some() && self.listed.insert(key, is_notice).is_none() {
                self.note(Fact::Shown(if is_notice { News::Edit } else { News::Row }));
            }
        }
    }

    /// Withdraws the rows under new keys that a restart has kept from becoming the publication's own.
    fn withdraw_abandoned_rows(&mut self) {
        self.reserved_keys.remove(&self.saved.publication.secret_key);
        self.listed.retain(|key, _| self.offers.contains_key(key) || !self.reserved_keys.contains(key));
    }

    fn revoke(&mut self, rows: Vec<RevocationRow>, is_at_once: bool) {
        for row in rows {
            // Each check of a changed source signs a waiting revocation again.
            if self.revocations.iter().any(|known| known.id == row.id && known.scope() == row.scope()) {
                continue;
            }
            self.note(Fact::Revoked { is_at_once });
            if row.scope() == Scope::Files(&[to_prefix(&EDITED_FILE)])
                || self.source == Source::AllEdited && row.scope() == Scope::Deleted
            {
                self.note(Fact::Shown(News::Edit));
            }
            if is_at_once {
                self.leases.add_revocation(&row);
            }
            self.copies.retain(|(_, id), _| *id != row.id || !row.is_for_whole_version());
            self.revocations.push(row);
        }
    }

    fn check_source(&mut self) {
        self.apply(Event::Read(Box::new(self.saved.clone())));
        let finding = self.source.check();
        let has_deletion = !finding.losses.deleted.is_empty() && !self.saved.is_unreadable;
        self.apply(Event::Checked { edition: self.record.edition, finding });
        if let Some(id) = self.find_lease_id().filter(|_| has_deletion) {
            let withdraws = |row: &RevocationRow| match row.scope() {
                Scope::Files(files) => files.contains(&to_prefix(&DELETED_FILE)),
                _ => true,
            };
            let is_withdrawn = self.revocations.iter().any(|row| row.id == id && withdraws(row));
            self.note(Fact::DeletionFound { is_withdrawn });
        }
    }

    pub(super) fn find_lease_id(&self) -> Option<LeaseId> {
        Some(self.saved.lessor.as_ref()?.id())
    }

    fn sign_lease(&self) -> Option<Lease> {
        self.saved.lessor.as_ref()?.sign(&self.saved.publication.metadata)
    }

    fn visit(&mut self, id: LeaseId, keeper: PeerId) {
        let mut result = Err(VisitError::Unreachable);
        if let Some((lease, copy)) =
            self.sign_lease().filter(|lease| lease.id == id).zip(self.copies.get_mut(&(keeper, id)))
        {
            result = Ok(lease.last_day);
            copy.lease = lease;
            copy.is_checked = true;
            if Some(copy.fetched_at) < self.loaded_at {
                self.note(Fact::Shown(News::Visit));
            }
        }
        self.apply(Event::Visited(id, keeper, result));
    }

    fn deposit(&mut self) {
        let keeper = self.keepers.present.difference(&self.refusing).next().copied();
        self.note(Fact::Shown(News::Deposit));
        keeper.into_iter().for_each(|keeper| self.apply(Event::DepositBegan(keeper)));
        let deposited = keeper.zip(self.sign_lease()).map(|(keeper, lease)| {
            self.copies.insert((keeper, lease.id), KeptCopy { lease, fetched_at: self.time, is_checked: true });
            (keeper, lease, Some(BatchSchedule::default().find_next(START + self.time)))
        });
        self.apply(Event::DepositEnded(deposited.ok_or_else(|| "no keeper takes it".to_owned())));
    }

    /// Lets keepers fetch what is on offer, and drop what has expired.
    fn update_copies(&mut self) {
        let today = self.today();
        self.lease_ends.extend(self.copies.iter().map(|((keeper, _), copy)| (*keeper, copy.lease.last_day)));
        if self.loaded_at.is_some() && self.lease_ends.values().any(|last_day| *last_day < today) {
            self.note(Fact::LeaseEnded);
        }
        self.lease_ends.retain(|_, last_day| *last_day >= today);
        self.copies.retain(|_, copy| copy.lease.last_day >= today);
        let is_on_offer = self.source == Source::Whole && self.offers.values().any(|is_notice| !is_notice);
        for keeper in Vec::from_iter(self.keepers.present.difference(&self.refusing).copied()) {
            let is_lacking = self.find_lease_id().is_some_and(|id| !self.copies.contains_key(&(keeper, id)));
            let lease = if is_on_offer && is_lacking { self.sign_lease() } else { None };
            if let Some(lease) = lease.filter(|lease| lease.is_current(today)) {
                self.copies.insert((keeper, lease.id), KeptCopy { lease, fetched_at: self.time, is_checked: false });
            }
        }
        let places = (0..).map(|number| (OverlayAddr(0), number));
        places.clone().take(self.leases.iter().count()).for_each(|place| self.leases.remove(place));
        for (place, ((keeper, _), copy)) in places.zip(&self.copies) {
            let (subgroup, registration) = place;
            let expiry_day = copy.lease.last_day;
            let hit =
                Hit { key: [0; 32], expiry_day, payload: Default::default(), subgroup, registration, reference: None };
            let holder = Some(Holder { keeper: *keeper, is_whole: true });
            let row = LeasedRow { hit, lease: copy.lease, root: [0; 32], bytes: 0, is_listed: true, holder };
            self.leases.insert(place, KeepingRow::Leased(Box::new(row)), today);
        }
    }

    /// Runs a round and its jobs. Returns whether there were any, so that another round must follow.
    fn run_round(&mut self) -> bool {
        self.update_copies();
        self.withdraw_abandoned_rows();
        if self.record.new_key.is_some_and(|(key, _)| self.listed.contains_key(&key)) {
            self.apply(Event::NewKeyListed);
        }
        let is_first = self.loaded_at.is_none();
        let loaded_at = *self.loaded_at.get_or_insert(self.time);
        let has_holder = !self.keepers.present.is_empty();
        self.apply(Event::Round(Round { loaded_at: Some(self.to_instant(loaded_at)), is_first, has_holder }));
        let jobs = std::mem::take(&mut self.jobs);
        let has_jobs = !jobs.is_empty();
        for job in jobs {
            match job {
                Job::Check => self.check_source(),
                Job::Visit(id, keeper, _) => self.visit(id, keeper),
                Job::Deposit => self.deposit(),
                Job::EndPreviews(_) => {}
            }
        }
        has_jobs
    }

    /// Lets this many seconds pass, with checks and rounds.
    pub(super) fn run(&mut self, seconds: u64) {
        let end = self.time + seconds;
        let mut due = self.time;
        while self.time < end {
            self.check_source();
            if due <= self.time {
                while self.run_round() {}
                due = self.record.due_at.map_or(end, |due| (due - self.start).as_secs());
            }
            self.note(Fact::Rested(self.describe_rest()));
            self.time = due.clamp(self.time + 1, end.min(self.time + CHECK_EVERY));
        }
    }

    pub(super) fn describe_rest(&self) -> Rest {
        let present = &self.keepers.present;
        let find_copy = |keeper: &PeerId| self.copies.get(&(*keeper, self.find_lease_id()?));
        let is_whole = self.source == Source::Whole;
        let is_checked = |keeper| find_copy(keeper).is_some_and(|copy| copy.is_checked);
        Rest {
            has_offer: !self.offers.is_empty(),
            needs_row: is_whole
                && self.attendance.session().is_some()
                && present.iter().all(|keeper| find_copy(keeper).is_none()),
            is_covered: is_whole && !present.is_empty() && present.iter().all(is_checked),
            is_unreadable: self.saved.is_unreadable,
        }
    }
}
