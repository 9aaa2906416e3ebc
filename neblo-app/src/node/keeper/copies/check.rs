//! Checks the files of a copy, and finds those that it lacks. Reading takes long, so it runs beside the changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use neblo_durable::{Durability, sync_all_below};

use super::{Copies, CopyError, list_needed};
use crate::{
    formats::metadata::{
        kept_copy::{CopyState, KeptCopy, Standing},
        lease::LeaseId,
    },
    node::keeper::is_tiny,
    storage::{
        content::{MAX_SMALL, Root},
        kept_files::KeptFiles,
    },
};

/// The result of reading a copy.
#[derive(Debug)]
pub(in crate::node::keeper) struct Findings {
    id: LeaseId,
    check_round: u32,
    /// The files that are missing or wrong.
    faulty: BTreeSet<Root>,
    /// The large ones among them that have their length.
    corrupt: BTreeSet<Root>,
}

impl Copies {
    fn find_files(&self, id: LeaseId) -> Result<(Arc<KeptCopy>, KeptFiles), CopyError> {
        let (folder, copy) = self.attached().zip(self.find(id)).ok_or(CopyError::Unavailable)?;
        Ok((copy, folder.find(&id.key)))
    }

    /// Reads all files of a copy.
    pub(in crate::node::keeper) fn check(
        &self,
        id: LeaseId,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<Findings, CopyError> {
        let ((copy, files), check_round) = (self.find_files(id)?, self.ledger().check_round);
        let mut findings = Findings { id, check_round, faulty: BTreeSet::new(), corrupt: BTreeSet::new() };
        let Some(all) = list_all(&copy, &files) else {
            // Its files are checked once their list is back.
            return Ok(Findings { faulty: [copy.root()].into(), ..findings });
        };
        for (root, len) in all {
            if !files.verify(&root, len, is_stopped).ok_or(CopyError::Unavailable)? {
                findings.faulty.insert(root);
                findings.corrupt.extend((len > MAX_SMALL && files.has_length(&root, len)).then_some(root));
            }
        }
        if findings.faulty.is_empty() && copy.state == CopyState::Damaged {
            sync_all_below(files.path())?;
        }
        Ok(findings)
    }

    pub(in crate::node::keeper) fn record_check(&self, findings: Findings, today: u32) -> Result<(), CopyError> {
        let Findings { id, check_round, faulty, corrupt } = findings;
        // A missing disk is no damage.
        let folder = self.attached().filter(|folder| self.is_there(folder)).ok_or(CopyError::Unavailable)?;
        let copy = self.find(id).ok_or(CopyError::Unavailable)?;
        let is_whole = faulty.is_subset(&copy.withdrawn);
        let is_empty = || folder.find(&id.key).measure_others(&BTreeSet::new()).is_ok_and(|space| space.is_none());
        let is_over = !self.ledger().is_live(&copy, today) && !is_whole && is_empty();
        if !is_whole && copy.state == CopyState::Whole {
            tracing::warn!(target: "neblo", "a copy for others is damaged, and is fetched again");
        }
        self.update(id, |copy| {
            copy.state = match copy.state {
                CopyState::Fetching => CopyState::Fetching,
                _ if is_whole => CopyState::Whole,
                _ => CopyState::Damaged,
            };
            (copy.corrupt, copy.checked_day, copy.check_round) = (corrupt, today, check_round);
            if is_over {
                copy.standing = Standing::Removed;
            }
        });
        self.tidy(true);
        Ok(())
    }

    /// Lists root and length of the files that a copy lacks, in the order in which friends fetch them. `None` if it lacks its beginning.
    pub(in crate::node::keeper) fn list_missing(&self, id: LeaseId) -> Result<Option<Vec<(Root, u64)>>, CopyError> {
        let (copy, files) = self.find_files(id)?;
        if is_tiny(&copy) && copy.state == CopyState::Fetching && !files.has_attributes(&copy.root()) {
            return Ok(None);
        }
        let is_missing = |(root, len): &(Root, u64)| copy.corrupt.contains(root) || !files.has(root, *len);
        let all = list_all(&copy, &files).filter(|_| copy.metadata.len > 0 || files.exists(&copy.root()));
        Ok(all.map(|all| all.into_iter().filter(is_missing).collect()))
    }

    /// Deletes a file with wrong bytes, because a source has the right ones.
    pub(in crate::node::keeper) fn discard_corrupt(&self, id: LeaseId, root: &Root) -> Result<(), CopyError> {
        self.find_files(id)?.1.discard(root)?;
        let versions: Vec<_> = self.ledger().list_versions(id.key).map(|it| it.id()).collect();
        versions.into_iter().for_each(|id| self.update(id, |copy| _ = copy.corrupt.remove(root)));
        Ok(())
    }

    /// Builds the hash trees of a copy whose files have all arrived, and syncs them.
    pub(in crate::node::keeper) fn prepare_finish(&self, id: LeaseId) -> Result<Findings, CopyError> {
        let (copy, files) = self.find_files(id)?;
        let (faulty, corrupt) = (BTreeSet::new(), BTreeSet::new());
        let mut findings = Findings { id, check_round: copy.check_round, faulty, corrupt };
        for (root, len) in list_all(&copy, &files).ok_or(CopyError::Unavailable)? {
            if !files.has_length(&root, len) {
                findings.faulty.insert(root);
            } else if copy.corrupt.contains(&root) || !files.build_tree(&root, len)? {
                findings.faulty.insert(root);
                findings.corrupt.insert(root);
            }
        }
        sync_all_below(files.path())?;
        Ok(findings)
    }

    /// Saves the record of a new copy as [`Self::finish`] would, but lazily. Returns whether it has.
    ///
    /// The caller then syncs that outside the changes, so that the system can sync for many copies at once.
    pub(in crate::node::keeper) fn stage_finish(&self, findings: &Findings) -> Result<bool, CopyError> {
        let (copy, files) = self.find_files(findings.id)?;
        let is_staged = copy.state == CopyState::Fetching && findings.faulty.is_empty();
        if is_staged {
            files.save_record(&to_whole(&copy), Durability::Lazy)?;
        }
        Ok(is_staged)
    }

    /// Reports a copy as kept, once that outlasts a power cut.
    pub(in crate::node::keeper) fn finish(&self, findings: Findings) -> Result<(), CopyError> {
        let Findings { id, faulty, corrupt, .. } = findings;
        let (folder, copy) = self.attached().zip(self.find(id)).ok_or(CopyError::Unavailable)?;
        if !faulty.is_subset(&copy.withdrawn) {
            self.update(id, |copy| copy.corrupt.extend(corrupt));
            return Err(CopyError::Unavailable);
        }
        let whole = to_whole(&copy);
        folder.find(&id.key).save_record(&whole, Durability::Durable)?;
        // Until `sync_finish`, a start after a power cut would find the copy by its record.
        self.commit(&folder, whole, Durability::Lazy)
    }

    /// Lets the database have a finished copy for good. Call it outside the changes, so that many copies share one sync.
    pub(in crate::node::keeper) fn sync_finish(&self, id: LeaseId) -> Result<(), CopyError> {
        Ok(self.store.sync_kept_copy(id)?)
    }
}

fn to_whole(copy: &KeptCopy) -> KeptCopy {
    KeptCopy { state: CopyState::Whole, corrupt: BTreeSet::new(), ..copy.clone() }
}

/// Lists all that a copy needs, with the list of a folder. `None` if that is damaged.
fn list_all(copy: &KeptCopy, files: &KeptFiles) -> Option<Vec<(Root, u64)>> {
    let manifest = if copy.is_folder() { Some(files.read_manifest(&copy.root())?) } else { None };
    let mut all = list_needed(copy, manifest.as_ref());
    all.insert(copy.root(), copy.metadata.len);
    let roots = manifest.iter().flat_map(|manifest| manifest.files()).map(|file| file.root);
    Some(roots.chain([copy.root()]).filter_map(|root| all.remove_entry(&root)).collect())
}
