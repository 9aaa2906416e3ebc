//! Looks whether the kept folder is there. When it appears, the keeper takes in what its records say.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use neblo_durable::sync_all_below;
use neblo_platform::rights::{check_writable, make_folder_private};

use super::{Copies, list_needed};
use crate::{
    formats::metadata::{
        kept_copy::{CopyState, KeptCopy, Label, Standing},
        lease::{LeaseId, LeaseKey},
    },
    model::KeeperTrouble,
    storage::{kept_files::KeptFolder, store::is_locked},
};

pub(super) fn describe_trouble(error: &io::Error) -> KeeperTrouble {
    match error.kind() {
        io::ErrorKind::StorageFull => KeeperTrouble::DiskFull,
        io::ErrorKind::ReadOnlyFilesystem => KeeperTrouble::Failed { reason: "its disk is read-only".to_owned() },
        io::ErrorKind::PermissionDenied => KeeperTrouble::Failed {
            reason: format!(
                "it cannot use its folder: {error}; if NEBLO ran as root before, take the folder back with chown"
            ),
        },
        _ => KeeperTrouble::Failed { reason: format!("it cannot use its folder: {error}") },
    }
}

impl Copies {
    /// Returns the folder that the user has chosen, if this node is a keeper.
    pub(in crate::node::keeper) fn folder(&self) -> Option<KeptFolder> {
        self.place().settings.as_ref().map(|settings| settings.find_folder(&self.data_dir))
    }

    /// Returns whether the disk of this folder is there. An empty folder that should have copies is a mount point.
    pub(super) fn is_there(&self, folder: &KeptFolder) -> bool {
        folder.0.is_dir() && (self.ledger().copies.is_empty() || folder.is_in_use())
    }

    /// Returns whether this node has written the label. Its identity or its data directory may have changed since.
    pub(super) fn is_owner(&self, folder: &KeptFolder, label: &Label) -> bool {
        label.owner.peer == self.owner.peer
            || label.owner.data_dir == self.owner.data_dir
            || folder.0.starts_with(&self.data_dir)
    }

    /// Says why this node must not take over a folder, if it must not.
    pub(super) fn find_obstacle(&self, folder: &KeptFolder) -> Option<&'static str> {
        let label = folder.read_label()?;
        if label.owner.network != self.owner.network {
            return Some("holds the copies of another circle or network");
        }
        let is_used = !self.is_owner(folder, &label) && is_locked(Path::new(&label.owner.data_dir));
        is_used.then_some("belongs to another node that runs on this computer")
    }

    pub(super) fn save_label(&self, folder: &KeptFolder) -> io::Result<()> {
        let label = {
            let ledger = self.ledger();
            Label { owner: self.owner.clone(), size: ledger.size, duty_days: ledger.duty.days.clone() }
        };
        folder.save_label(&label)
    }

    /// Stops using the folder. It gets a check when it is back.
    pub(in crate::node::keeper) fn detach(&self, trouble: KeeperTrouble) {
        let mut place = self.place();
        if place.trouble.replace(trouble.clone()) != Some(trouble) {
            tracing::warn!(target: "neblo", "the folder with the copies for others cannot be used");
        }
        (place.attached, place.is_clean) = (None, false);
        self.ledger().duty.end_shift();
    }

    /// Looks at the folder, and attaches it if it has appeared.
    pub(in crate::node::keeper) fn look_at_folder(&self) {
        let Some(folder) = self.folder() else { return };
        // The user has deleted the usual one. A link to a missing disk is still there.
        if folder.0.parent() == Some(&self.data_dir) && folder.0.symlink_metadata().is_err() {
            self.place().attached = None;
            let has_copies = !self.ledger().copies.is_empty();
            let _is_missing = (std::fs::create_dir(&folder.0), has_copies.then(|| self.save_label(&folder)));
        }
        if !self.is_there(&folder) {
            return self.detach(KeeperTrouble::DiskMissing);
        }
        let is_taken = folder.read_label().is_some_and(|label| !self.is_owner(&folder, &label));
        if let Some(why) = self.find_obstacle(&folder).or(is_taken.then_some("was taken over by another node")) {
            return self.detach(KeeperTrouble::Failed { reason: format!("its folder {why}, so it serves nothing") });
        }
        // A disk was mounted over a folder without copies.
        let is_unknown = Some(self.ledger()).is_some_and(|it| it.copies.is_empty() && it.strays.is_empty());
        if (self.attached().is_none() || is_unknown && folder.list_keys().is_ok_and(|keys| !keys.is_empty()))
            && let Err(error) = self.attach(&folder)
        {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            return self.detach(if is_missing { KeeperTrouble::DiskMissing } else { describe_trouble(&error) });
        }
        let trouble = check_writable(&folder.0).err().map(|error| describe_trouble(&error));
        let mut place = self.place();
        if std::mem::replace(&mut place.trouble, trouble).is_some() && place.trouble.is_none() {
            place.generation = place.generation.wrapping_add(1);
        }
    }

    fn attach(&self, folder: &KeptFolder) -> io::Result<()> {
        let is_exposed = make_folder_private(&folder.0).is_err();
        let disk_size = fs4::total_space(&folder.0).ok().filter(|size| *size > 0);
        let (keys, is_clean) = (folder.list_keys()?, self.place().is_clean);
        let mut copies = BTreeMap::clone(&self.ledger().copies);
        let (mut strays, mut unrestored, mut recorded) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        for key in &keys {
            // One folder that cannot be read must not hide the others.
            for record in folder.find(key).read_records().unwrap_or_default() {
                let known = copies.get(&record.id()).map(Arc::as_ref);
                recorded.insert(record.id());
                if record.id().key == *key && known != Some(&record) && record.is_signed() {
                    self.place().unlisted.extend(known.is_none().then_some(record.id()));
                    unrestored.extend(record.revocations.iter().cloned());
                    copies.insert(record.id(), Arc::new(merge(known, record)));
                }
            }
        }
        let label = folder.read_label();
        let has_unknown = copies.len() > self.ledger().copies.len();
        // The keeper saves a day on duty in its database first. So only a backup lacks one that the label has.
        let is_newer = |label: &Label| has_unknown || !label.duty_days.is_subset(&self.ledger().duty.days);
        if label.as_ref().is_some_and(|label| self.is_owner(folder, label) && is_newer(label)) {
            forget_deleted(folder, &keys, &recorded, &mut copies);
        }
        for copy in copies.values_mut().filter(|copy| copy.is_shared()) {
            if copy.state == CopyState::Whole && !seems_whole(folder, copy, is_clean) {
                tracing::warn!(target: "neblo", "a copy for others is damaged, and is fetched again");
                Arc::make_mut(copy).state = CopyState::Damaged;
            }
            if copy.state == CopyState::Damaged {
                Arc::make_mut(copy).check_round = 0;
            }
        }
        let described: BTreeSet<_> = copies.values().filter(|it| !it.is_previews()).map(|it| it.id().key).collect();
        let previews: BTreeSet<_> = copies.values().filter(|it| it.is_previews()).map(|it| it.root()).collect();
        for key in keys.iter().filter(|key| !described.contains(*key)) {
            strays.extend(folder.find(key).measure_others(&previews).unwrap_or(Some(0)).map(|space| (*key, space)));
        }
        if !self.is_there(folder) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut untidy = BTreeSet::from_iter(keys);
        untidy.extend(copies.keys().map(|id| id.key));
        // The database may come from a backup, with less room than the copies have had since.
        let is_outdated = has_unknown && label.as_ref().is_some_and(|it| self.is_owner(folder, it));
        let held = copies.values().filter(|it| it.standing != Standing::Removed);
        let used = held.map(|it| it.space).fold(0, u64::saturating_add);
        let size =
            label.as_ref().map(|label| label.size).filter(|size| is_outdated && self.ledger().size < used.min(*size));
        if let (Some(size), Some(settings)) = (size, &mut self.place().settings) {
            (settings.size, self.ledger().size) = (size, size);
        }
        let changed: Vec<_> = {
            let mut ledger = self.ledger();
            ledger.duty.add_days(label.into_iter().flat_map(|label| label.duty_days));
            ledger.check_round = ledger.check_round.saturating_add(u32::from(!is_clean));
            ledger.strays = strays;
            ledger.copies.forget_ranking();
            let changed = copies.into_values().filter(|it| ledger.copies.get(&it.id()) != Some(it));
            changed.map(Arc::unwrap_or_clone).collect()
        };
        self.note(changed);
        if let Err(error) = self.save_state_again(false) {
            tracing::warn!(target: "neblo", %error, "cannot save the state of the keeper");
        }
        let has_copies = !untidy.is_empty();
        {
            let mut place = self.place();
            (place.attached, place.is_exposed, place.is_clean) = (Some(folder.clone()), is_exposed, false);
            place.disk_size = disk_size;
            (place.untidy, place.generation) = (untidy, place.generation.wrapping_add(1));
            place.unrestored.extend(unrestored);
            place.tidy_trouble = None;
        }
        if has_copies {
            // A disk that is read-only still serves.
            if let Err(error) = self.save_label(folder) {
                tracing::debug!(target: "neblo", %error, "cannot label the folder of the copies");
            }
            self.tidy(false);
            let _is_read_only = sync_all_below(&folder.0);
        }
        Ok(())
    }

    /// Records that the keeper is on duty today, if it has its disk.
    pub(in crate::node::keeper) fn record_duty(&self, today: u32, has_company: bool) {
        let Some(folder) = self.attached() else { return };
        if self.ledger().duty.record(today, has_company) {
            let _is_saved_tomorrow =
                (self.save_state_again(false), folder.is_in_use().then(|| self.save_label(&folder)));
        }
    }

    /// Records that the node stops in order. The next start then needs no check.
    pub(in crate::node::keeper) fn close(&self) {
        if self.attached().is_some_and(|folder| self.is_there(&folder)) {
            let _is_checked_then = self.save_state_again(true);
        }
    }
}

/// Removes the versions that the keeper has deleted after its database was backed up. Their space would push out copies that it still has.
///
/// Such a version has neither a record nor a root. Its folder is gone, or has the record of another version.
fn forget_deleted(
    folder: &KeptFolder,
    keys: &[LeaseKey],
    recorded: &BTreeSet<LeaseId>,
    copies: &mut BTreeMap<LeaseId, Arc<KeptCopy>>,
) {
    let keys: BTreeSet<_> = keys.iter().collect();
    let recorded_keys: BTreeSet<_> = recorded.iter().map(|id| id.key).collect();
    for (id, copy) in copies.iter_mut().filter(|(id, _)| !recorded.contains(id)) {
        // The keeper never deletes all of an adopted publication by itself. It waits for those files.
        let has_made_way = recorded_keys.contains(&id.key) || !keys.contains(&id.key) && !copy.is_adopted;
        if has_made_way && !folder.find(&id.key).exists(&copy.root()) {
            Arc::make_mut(copy).standing = Standing::Removed;
        }
    }
}

/// Joins a record with what the database says. Either may be the older one.
fn merge(known: Option<&KeptCopy>, record: KeptCopy) -> KeptCopy {
    let Some(mut copy) = known.cloned() else { return KeptCopy { check_round: 0, ..record } };
    if record.lease.last_day > copy.lease.last_day {
        (copy.lease, copy.earlier_lease) = (record.lease, record.earlier_lease);
    }
    if record.standing > copy.standing {
        (copy.standing, copy.revocations) = (record.standing, record.revocations);
    }
    if record.state != copy.state && copy.standing != Standing::Removed {
        copy.state = CopyState::Damaged;
    }
    copy.is_adopted |= record.is_adopted;
    copy.withdrawn.extend(record.withdrawn);
    copy
}

/// Looks at a copy without reading its files. After a clean stop, it looks only at the root.
fn seems_whole(folder: &KeptFolder, copy: &KeptCopy, is_clean: bool) -> bool {
    let files = folder.find(&copy.id().key);
    if is_clean || !copy.is_folder() {
        return files.has_length(&copy.root(), copy.metadata.len);
    }
    let has_all = |manifest| list_needed(copy, Some(&manifest)).iter().all(|(root, len)| files.has_length(root, *len));
    files.read_manifest(&copy.root()).is_some_and(has_all)
}
