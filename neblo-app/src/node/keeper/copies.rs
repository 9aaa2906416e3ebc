//! Carries out what the ledger decides: in memory, in the database and in the kept folder.
//!
//! | a keeper | in |
//! |---|---|
//! | finds its folder, and reads what that says | `attach` |
//! | chooses another folder, and moves or deletes its copies | `place` |
//! | checks the files of a copy, and finishes it | `check` |
//! | lets them wait for a batch | `batches` |
//! | opens them for a requester | `read` |
//!
//! All methods may block on the disk, and none uses the network or a clock. The caller runs one change at a time.

mod attach;
mod batches;
mod check;
mod place;
mod read;
mod retained;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use neblo_durable::Durability;
use parking_lot::{Mutex, MutexGuard, RwLock};
use serde::{Deserialize, Serialize};

use self::place::{KeeperSettings, Leftover};
pub(super) use self::{
    place::KeepOrder,
    read::{CopyReader, Fault},
};
use super::{
    SMALL_SPACE,
    copy_table::CopyTable,
    duty::Duty,
    is_tiny,
    ledger::{Holding, Ledger, read_standing},
};
use crate::{
    formats::metadata::{
        kept_copy::{CopyState, KeptCopy, Owner, Standing},
        lease::{Lease, LeaseId, LeaseKey},
    },
    model::KeeperTrouble,
    problem::NodeProblem,
    storage::{
        content::{Attributes, Manifest, Root},
        index::Leases,
        kept_files::{KeptFolder, estimate_space},
        protections::Protections,
        store::{RefusedCopy, Store, StoreError},
    },
};

/// The names of the user's choices and of `SavedState` in the database.
const SETTINGS: &str = "keeper";
const STATE: &str = "keeper state";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct SavedState {
    leftovers: Vec<Leftover>,
    duty: Duty,
    check_round: u32,
    /// Whether the node has stopped in order, with its disk.
    is_clean: bool,
}

/// Where the copies are.
#[derive(Debug, Default)]
struct Location {
    /// `None` unless this node is a keeper.
    settings: Option<KeeperSettings>,
    leftovers: Vec<Leftover>,
    /// The folder, while it is there and the ledger knows what it holds.
    attached: Option<KeptFolder>,
    /// The folder's fault, and the error that has kept it from matching the ledger.
    trouble: Option<KeeperTrouble>,
    tidy_trouble: Option<KeeperTrouble>,
    /// Whether other users of this computer can read the folder.
    is_exposed: bool,
    /// The size of its disk.
    disk_size: Option<u64>,
    /// Grows whenever work that has failed is worth another try.
    generation: u64,
    /// Copies that have had no row for a while, so that nobody has told this node about their revocations.
    unlisted: BTreeSet<LeaseId>,
    /// Whether the folder can be trusted without a check when it is attached.
    is_clean: bool,
    /// The keys whose folders may differ from the ledger.
    untidy: BTreeSet<LeaseKey>,
    /// Revocations from the records, which the catalogue may not know.
    unrestored: Vec<Vec<u8>>,
}

#[derive(Debug)]
pub(super) struct Copies {
    store: Store,
    data_dir: PathBuf,
    owner: Owner,
    /// Take the locks in this order.
    leases: Arc<RwLock<Leases>>,
    place: Mutex<Location>,
    ledger: Mutex<Ledger>,
}

/// The beginning of a copy, from a source that has answered.
pub(super) struct Beginning {
    /// The encoded list of a folder, or the bytes of a tiny file.
    pub(super) content: Option<Vec<u8>>,
    pub(super) attributes: Vec<Attributes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CopyError {
    /// No source has answered, or none has all files.
    Unavailable,
    /// The row says other things than the content.
    Invalid,
    /// It would take this space, for which the keeper's size has no room.
    NoRoom(u64),
    DiskFull,
    Local(String),
}

impl From<io::Error> for CopyError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::StorageFull { Self::DiskFull } else { Self::Local(error.to_string()) }
    }
}

impl From<StoreError> for CopyError {
    fn from(error: StoreError) -> Self {
        Self::Local(error.to_string())
    }
}

impl Copies {
    pub(super) fn open(
        store: Store,
        data_dir: PathBuf,
        owner: Owner,
        leases: Arc<RwLock<Leases>>,
    ) -> Result<Self, NodeProblem> {
        let saved = store.read_json_setting(STATE, "its earlier folders with copies")?;
        let SavedState { leftovers, duty, check_round, is_clean } = saved.unwrap_or_default();
        let leftovers = leftovers.into_iter().map(|it| Leftover { path: data_dir.join(it.path), ..it }).collect();
        let settings = match store.read_json_setting(SETTINGS, "where it keeps copies")? {
            Some(saved) => saved,
            None => KeeperSettings::recover(&data_dir, &owner),
        };
        let mut copies = CopyTable::default();
        store.kept_copies()?.into_iter().for_each(|copy| copies.insert(copy));
        let ledger = Ledger {
            size: settings.as_ref().map_or(0, |settings| settings.size),
            copies,
            duty,
            check_round,
            ..Ledger::default()
        };
        let unrestored = ledger.copies.values().flat_map(|copy| copy.revocations.clone()).collect();
        let place = Location { settings, leftovers, is_clean, unrestored, ..Location::default() };
        let copies = Self { store, data_dir, owner, leases, place: place.into(), ledger: ledger.into() };
        copies.restore_refused()?;
        copies.read_refused()?;
        Ok(copies)
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    fn place(&self) -> MutexGuard<'_, Location> {
        self.place.lock()
    }

    pub(super) fn find(&self, id: LeaseId) -> Option<Arc<KeptCopy>> {
        self.ledger().copies.get(&id).cloned()
    }

    pub(super) fn attached(&self) -> Option<KeptFolder> {
        self.place().attached.clone()
    }

    pub(super) fn generation(&self) -> u64 {
        self.place().generation
    }

    pub(super) fn is_exposed(&self) -> bool {
        self.place().is_exposed
    }

    pub(super) fn disk_size(&self) -> Option<u64> {
        self.place().disk_size
    }

    pub(super) fn list_leftovers(&self) -> Vec<Leftover> {
        self.place().leftovers.clone()
    }

    pub(super) fn diagnose(&self) -> Option<KeeperTrouble> {
        let place = self.place();
        place.trouble.clone().or_else(|| place.tidy_trouble.clone().filter(|_| place.attached.is_some()))
    }

    pub(super) fn has_unlisted(&self) -> bool {
        !self.place().unlisted.is_empty()
    }

    /// Records that a copy has a row. Returns whether members have yet to tell this node about its revocations.
    pub(super) fn note_listed(&self, id: LeaseId) -> bool {
        self.place().unlisted.remove(&id)
    }

    /// Returns the revocations that the caller must restore before the next change.
    pub(super) fn take_unrestored(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.place().unrestored)
    }

    /// Makes a path inside the data directory relative to it, because the directory may move.
    fn shorten(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.data_dir).unwrap_or(path).to_owned()
    }

    /// Saves the user's choices together with the keeper's state.
    fn save_state(
        &self,
        settings: Option<&KeeperSettings>,
        leftovers: &[Leftover],
        is_clean: bool,
    ) -> Result<(), StoreError> {
        let state = {
            let ledger = self.ledger();
            SavedState {
                leftovers: leftovers.iter().map(|it| Leftover { path: self.shorten(&it.path), ..*it }).collect(),
                duty: ledger.duty.clone(),
                check_round: ledger.check_round,
                is_clean,
            }
        };
        // Paths come from JSON or from the data directory's, and only the latter may be no text.
        let [settings, state] =
            [serde_json::to_string(&settings), serde_json::to_string(&state)].map(Result::unwrap_or_default);
        self.store.set_settings(&[(SETTINGS, &settings), (STATE, &state)])
    }

    fn save_state_again(&self, is_clean: bool) -> Result<(), StoreError> {
        let (settings, leftovers) = {
            let place = self.place();
            (place.settings.clone(), place.leftovers.clone())
        };
        self.save_state(settings.as_ref(), &leftovers, is_clean)
    }

    /// Changes copies, even if no disk takes the change. [`Self::tidy`] brings their folders up to date.
    fn note(&self, changed: Vec<KeptCopy>) {
        if changed.is_empty() {
            return;
        }
        {
            let mut ledger = self.ledger();
            changed.iter().for_each(|copy| ledger.copies.insert(copy.clone()));
        }
        self.place().untidy.extend(changed.iter().map(|copy| copy.id().key));
        if let Err(error) = self.store.save_kept_copies(&changed, Durability::Durable) {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a copy");
        }
    }

    /// Changes a copy, if the keeper still has it.
    pub(super) fn update(&self, id: LeaseId, change: impl FnOnce(&mut KeptCopy)) {
        let Some(before) = self.find(id) else { return };
        let mut copy = KeptCopy::clone(&before);
        change(&mut copy);
        self.note(Vec::from_iter((copy != *before).then_some(copy)));
    }

    /// Adds or changes a copy, once folder and database have it.
    fn commit(&self, folder: &KeptFolder, copy: KeptCopy, durability: Durability) -> Result<(), CopyError> {
        folder.find(&copy.id().key).save_record(&copy, durability)?;
        self.store.save_kept_copies(std::slice::from_ref(&copy), durability)?;
        self.place().untidy.insert(copy.id().key);
        self.ledger().copies.insert(copy);
        Ok(())
    }

    fn evict(&self, holdings: Vec<Holding>) {
        let remove = |copy: &Arc<KeptCopy>| KeptCopy { standing: Standing::Removed, ..KeptCopy::clone(copy) };
        let removed = {
            let ledger = self.ledger();
            holdings.iter().flat_map(|it| ledger.list_evicted(*it)).map(remove).collect()
        };
        self.note(removed);
        for holding in holdings {
            if let Holding::Strays(key) = holding {
                self.ledger().strays.remove(&key);
                self.place().untidy.insert(key);
            }
        }
    }

    /// Takes over newer leases, and deletes what is withdrawn, refused, replaced or too much.
    pub(super) fn settle(&self, today: u32) {
        self.ledger().copies.forget_ranking();
        let (changed, withdrawn) = {
            let (leases, ledger) = (self.leases.read(), self.ledger());
            let is_over = |key: &&LeaseKey| leases.has_final_revocation(**key) || ledger.refused.contains(*key);
            (
                ledger.review(&leases, today),
                ledger.strays.keys().filter(is_over).copied().map(Holding::Strays).collect(),
            )
        };
        self.note(changed);
        self.evict(withdrawn);
        self.tidy(true);
        // Only now does each version count with its real space.
        if self.attached().is_some() && self.place().untidy.is_empty() {
            let surplus = {
                let ledger = self.ledger();
                ledger.find_surplus(ledger.size, today)
            };
            self.evict(surplus);
            self.tidy(true);
        }
    }

    /// Takes an untrusted lease from a visitor. Returns whether the copy now lasts as long as that says.
    pub(super) fn renew(&self, lease: Lease, today: u32) -> bool {
        let is_valid = |copy: Arc<KeptCopy>| copy.is_shared() && lease.is_signed_for(&copy.metadata);
        if !lease.is_current(today) || !self.find(lease.id).is_some_and(is_valid) {
            return false;
        }
        let renewed = self.ledger().renew(lease, true, today);
        self.note(Vec::from_iter(renewed));
        self.tidy(true);
        true
    }

    /// Adds a version in the place of what must make way for it.
    pub(super) fn admit(&self, copy: KeptCopy, beginning: &Beginning, today: u32) -> Result<(), CopyError> {
        let admitted = self.add_version(copy, beginning, today);
        if !matches!(admitted, Ok(()) | Err(CopyError::NoRoom(_))) {
            // What was to make way for it is still there.
            self.ledger().copies.forget_ranking();
        }
        admitted
    }

    fn add_version(&self, mut copy: KeptCopy, beginning: &Beginning, today: u32) -> Result<(), CopyError> {
        let (folder, key) = (self.attached().ok_or(CopyError::Unavailable)?, copy.id().key);
        let files = folder.find(&key);
        let list = beginning.content.as_ref().filter(|_| copy.is_folder());
        let manifest = list.map(|list| Manifest::decode(list)).transpose();
        let manifest = manifest.map_err(|_| CopyError::Invalid)?;
        if manifest.as_ref().map_or(copy.metadata.len, Manifest::size) != copy.metadata.size {
            return Err(CopyError::Invalid);
        }
        copy.standing = read_standing(&copy, &self.leases.read(), today);
        if !copy.is_shared() {
            return Err(CopyError::Unavailable);
        }
        self.add_withdrawn(&mut copy, manifest.as_ref());
        let (predecessors, mut counted) = (self.ledger().list_predecessors(&copy), BTreeSet::new());
        for it in &predecessors {
            measure(it, files.read_manifest(&it.root()).as_ref(), &mut counted);
        }
        let added = measure(&copy, manifest.as_ref(), &mut counted);
        copy.space = measure(&copy, manifest.as_ref(), &mut BTreeSet::new());
        let evicted = self.ledger().plan_admission(&copy, added, today).ok_or(CopyError::NoRoom(copy.space))?;
        {
            // It uses their files without reading them, so it is checked no better than they are.
            let ledger = self.ledger();
            copy.check_round = if ledger.strays.contains_key(&key) { 0 } else { ledger.check_round };
            copy.is_adopted = ledger.list_versions(key).any(|it| it.is_adopted && it.standing != Standing::Removed);
            for it in ledger.list_relatives(key, copy.is_previews()) {
                copy.admitted = copy.admitted.min(it.admitted);
                copy.sequence = copy.sequence.max(it.sequence.saturating_add(1));
                copy.checked_day = copy.checked_day.min(it.checked_day);
                copy.check_round = copy.check_round.min(it.check_round);
                copy.corrupt.extend(&it.corrupt);
            }
        }
        self.make_space(key, beginning.content.as_ref().map_or(0, |content| content.len() as u64), today)?;
        // If this fails halfway, nothing is left.
        self.place().untidy.insert(key);
        self.save_label(&folder)?;
        // A small file is whole in a moment. Until then, its first version is only progress, unless something makes way for it.
        let is_small_file = !copy.is_folder() && copy.space <= SMALL_SPACE;
        let is_progress = is_small_file && evicted.is_empty() && self.ledger().list_versions(key).next().is_none();
        let durability = if is_progress { Durability::Lazy } else { Durability::Durable };
        self.save_beginning(&folder, &copy, beginning, durability)?;
        let is_previews = copy.is_previews();
        self.commit(&folder, copy, durability)?;
        if !is_previews {
            self.ledger().strays.remove(&key);
        }
        self.evict(evicted);
        self.tidy(true);
        Ok(())
    }

    fn save_beginning(
        &self,
        folder: &KeptFolder,
        copy: &KeptCopy,
        beginning: &Beginning,
        durability: Durability,
    ) -> io::Result<()> {
        let (files, root) = (folder.find(&copy.id().key), copy.root());
        files.create()?;
        match &beginning.content {
            Some(content) => {
                files.save_content(&root, content, durability)?;
                files.build_tree(&root, copy.metadata.len)?;
            }
            None if copy.metadata.len == 0 => files.save_content(&root, &[], durability)?,
            None => {}
        }
        // Missing ones count as the default. Only a tiny file notices that they are lost, and fetches them again.
        let are_default = beginning.attributes.iter().all(|it| *it == Attributes::default());
        let durability = if are_default || is_tiny(copy) { durability } else { Durability::Durable };
        files.save_attributes(&root, &beginning.attributes, durability)
    }

    /// Saves the beginning of a copy that has lost it.
    pub(super) fn mend_beginning(&self, id: LeaseId, beginning: &Beginning) -> Result<(), CopyError> {
        let (folder, copy) = self.attached().zip(self.find(id)).ok_or(CopyError::Unavailable)?;
        self.save_beginning(&folder, &copy, beginning, Durability::Durable)?;
        self.update(id, |copy| copy.check_round = 0);
        self.tidy_key(id.key);
        Ok(())
    }

    /// Fails unless the disk has space for so many bytes of a publication. Spare copies make way for them.
    pub(super) fn make_space(&self, key: LeaseKey, bytes: u64, today: u32) -> Result<(), CopyError> {
        let folder = self.attached().ok_or(CopyError::Unavailable)?;
        let lacking = folder.count_lacking(bytes);
        if lacking > 0 {
            let spare = self.ledger().measure_room(today, Some(key)).find_spare(lacking);
            self.evict(spare);
            self.tidy(true);
        }
        if lacking == 0 || folder.count_lacking(bytes) == 0 { Ok(()) } else { Err(CopyError::DiskFull) }
    }

    /// Keeps all versions with this key for good.
    pub(super) fn adopt(&self, key: LeaseKey, today: u32) -> Result<(), NodeProblem> {
        let folder = self.attached().ok_or_else(|| NodeProblem::failed("the folder with the copies is not there"))?;
        let versions: Vec<_> = self.ledger().list_versions(key).filter(|it| it.is_shared()).cloned().collect();
        for copy in versions {
            let has_ended = !self.ledger().is_live(&copy, today);
            self.place().unlisted.extend(has_ended.then_some(copy.id()));
            let adopted = KeptCopy { is_adopted: true, ..KeptCopy::clone(&copy) };
            self.commit(&folder, adopted, Durability::Durable).map_err(|error| {
                let why = if let CopyError::Local(reason) = &error { reason } else { "the disk is full" };
                NodeProblem::failed(format!("cannot adopt it: {why}"))
            })?;
        }
        Ok(())
    }

    /// Refuses publications, or accepts them again.
    pub(super) fn set_refused(&self, meant: &[RefusedCopy], is_refused: bool) -> Result<(), NodeProblem> {
        meant.iter().try_for_each(|it| self.store.set_refused(it, is_refused))?;
        let all = self.store.refused_copies()?;
        Protections::change(&self.data_dir, |saved| saved.refused_copies = Some(all))?;
        Ok(self.read_refused()?)
    }

    /// Gives the database the user's latest refusals. It may have been lost, or replaced by an older one.
    fn restore_refused(&self) -> Result<(), NodeProblem> {
        let Some(latest) = Protections::read(&self.data_dir)?.refused_copies else { return Ok(()) };
        let saved = self.store.refused_copies()?;
        if saved != latest {
            saved.iter().try_for_each(|it| self.store.set_refused(it, false))?;
            latest.iter().try_for_each(|it| self.store.set_refused(it, true))?;
        }
        Ok(())
    }

    fn read_refused(&self) -> Result<(), StoreError> {
        let refused = self.store.refused_copies()?.iter().flat_map(|it| [it.key, it.root]).collect();
        self.ledger().refused = refused;
        Ok(())
    }

    fn add_withdrawn(&self, copy: &mut KeptCopy, manifest: Option<&Manifest>) {
        let Some(changes) = self.leases.read().find_changes(copy.id()).cloned() else { return };
        let roots = manifest.iter().flat_map(|it| it.files()).map(|file| file.root);
        copy.withdrawn.extend(roots.filter(|root| changes.is_withdrawn(root)));
    }

    /// Deletes what a job may have written too late.
    pub(super) fn tidy_key(&self, key: LeaseKey) {
        self.place().untidy.insert(key);
        self.tidy(true);
    }

    /// Makes the folder match the ledger. What fails is tried again with the next change. Without `is_synced`, the caller syncs.
    fn tidy(&self, is_synced: bool) {
        let Some(folder) = self.attached().filter(|_| !self.place().untidy.is_empty()) else { return };
        let (untidy, mut deleted, mut trouble) = (std::mem::take(&mut self.place().untidy), Vec::new(), None);
        for key in untidy {
            match self.tidy_versions(&folder, key, is_synced) {
                Ok(ids) => deleted.extend(ids),
                Err(error) => {
                    self.place().untidy.insert(key);
                    trouble = Some(attach::describe_trouble(&error));
                }
            }
        }
        self.place().tidy_trouble = trouble;
        // On a disk that has just gone, each file seems to be deleted.
        if !self.is_there(&folder) {
            return self.detach(KeeperTrouble::DiskMissing);
        }
        if !deleted.is_empty() {
            for id in &deleted {
                self.place().unlisted.remove(id);
                self.ledger().copies.remove(id);
            }
            if let Err(error) = self.store.remove_kept_copies(&deleted) {
                tracing::warn!(target: "neblo", %error, "cannot save the state of a copy");
            }
        }
        if self.ledger().copies.is_empty() && folder.list_keys().is_ok_and(|keys| keys.is_empty()) {
            let _is_read_only = folder.remove_label();
        }
    }

    /// Saves the records of one key, and deletes the files that none of its versions needs. Returns the versions that are gone.
    fn tidy_versions(&self, folder: &KeptFolder, key: LeaseKey, is_synced: bool) -> io::Result<Vec<LeaseId>> {
        let files = folder.find(&key);
        let mut versions: Vec<_> = self.ledger().list_versions(key).cloned().collect();
        // A file counts for the version that stays longest.
        versions.sort_by_key(|it| (it.state == CopyState::Fetching, !it.is_shared()));
        let (mut needed, mut unneeded, mut counted) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let (mut removed, mut changed, mut saved) = (Vec::new(), Vec::new(), Ok(()));
        let mut knows_all = !self.ledger().strays.contains_key(&key);
        for before in &versions {
            let mut copy = KeptCopy::clone(before);
            let manifest = copy.is_folder().then(|| files.read_manifest(&copy.root())).flatten();
            self.add_withdrawn(&mut copy, manifest.as_ref());
            let retained = self.review_retained(&files, &mut copy, manifest.as_ref());
            let roots = manifest.iter().flat_map(|it| it.files()).map(|file| file.root).chain([copy.root()]);
            if copy.standing == Standing::Removed {
                removed.push(copy.id());
                unneeded.extend(roots);
            } else {
                needed.extend(roots.filter(|root| !copy.withdrawn.contains(root) || copy.retains_files()));
                unneeded.extend(copy.withdrawn.iter().filter(|_| !copy.retains_files()));
                // Without its list, any file may be the last one of this version.
                knows_all &= manifest.is_some() || !copy.is_folder();
                if manifest.is_some() || !copy.is_folder() {
                    let withdrawn = copy.withdrawn.difference(&retained).copied().collect();
                    copy.space = measure(&KeptCopy { withdrawn, ..copy.clone() }, manifest.as_ref(), &mut counted);
                }
            }
            // The record comes first, so that a crash leaves no half copy that is served. A full disk must not keep files from going.
            let record = files.save_record(&copy, if is_synced { Durability::Durable } else { Durability::Lazy });
            saved = saved.and(record.or_else(|error| if removed.contains(&copy.id()) { Ok(()) } else { Err(error) }));
            changed.extend((copy != **before).then_some(copy));
        }
        self.note(changed);
        self.place().untidy.remove(&key);
        if knows_all && removed.len() == versions.len() {
            return files.retain(|_| false).and_then(|()| files.remove()).map(|()| removed);
        }
        files.retain(|root| needed.contains(root) || !knows_all && !unneeded.contains(root))?;
        removed.iter().try_for_each(|id| files.remove_record(*id))?;
        saved.map(|()| removed)
    }
}

/// Lists root and length of each file that a version needs, once. A folder's list and its empty files are not among them.
fn list_needed(copy: &KeptCopy, manifest: Option<&Manifest>) -> BTreeMap<Root, u64> {
    let Some(manifest) = manifest else { return [(copy.root(), copy.metadata.len)].into() };
    let files = manifest.files().iter().filter(|file| file.len > 0 && !copy.withdrawn.contains(&file.root));
    files.map(|file| (file.root, file.len)).collect()
}

/// Estimates the space of a version without the files that are `counted`, and adds its own to those.
fn measure(copy: &KeptCopy, manifest: Option<&Manifest>, counted: &mut BTreeSet<Root>) -> u64 {
    let mut files = list_needed(copy, manifest);
    files.retain(|root, _| counted.insert(*root));
    // The attributes take less than the list.
    let list = if manifest.is_some() { copy.metadata.len.saturating_mul(2) } else { 0 };
    estimate_space(files.values().copied().fold(list, u64::saturating_add), files.len())
}
