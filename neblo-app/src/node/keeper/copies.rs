//! Adds, renews and deletes copies: in memory, in the database and on the disk.

use std::collections::{BTreeMap, BTreeSet};

use super::{Keeper, State, room::Room};
use crate::{
    api::KeeperTrouble,
    metadata::{
        Metadata,
        lease::{Lease, LeaseId, LeaseKey},
    },
    problem::NodeProblem,
    store::{CopyState, KeptCopy, RefusedCopy, Store},
};

/// Days for which the files of a replaced version wait for the next one.
const REPLACED_FOR_DAYS: u32 = 7;

impl State {
    /// Returns the versions of one publication.
    pub(super) fn list_versions(&self, key: LeaseKey) -> impl Iterator<Item = &KeptCopy> {
        self.copies.range(LeaseId { key, serial: 0 }..=LeaseId { key, serial: u64::MAX }).map(|(_, copy)| copy)
    }

    pub(super) fn measure_room(&self, today: u32) -> Room {
        Room::new(self.settings.as_ref().map_or(0, |settings| settings.size), self.copies.values(), today)
    }
}

/// The keys and roots that the user has refused.
pub(super) struct Refused(BTreeSet<[u8; 32]>);

impl Refused {
    pub(super) fn new(refused: &[RefusedCopy]) -> Self {
        Self(refused.iter().flat_map(|it| [it.key, it.root]).collect())
    }

    pub(super) fn contains(&self, id: LeaseId, root: &[u8; 32]) -> bool {
        self.0.contains(&id.key) || self.0.contains(root)
    }
}

impl Keeper {
    /// Adds a copy in the place of the versions that it replaces, and of others if it needs their room. Returns false without room.
    ///
    /// `prepare` saves its first files, so that those of earlier versions stay.
    pub(super) async fn admit(
        &self,
        mut copy: KeptCopy,
        payload: Vec<u8>,
        prepare: impl Future<Output = Result<(), NodeProblem>>,
    ) -> Result<bool, NodeProblem> {
        let _changing = self.shared.changing.lock().await;
        let (mut evicted, size) = {
            let state = self.state();
            let versions = || state.list_versions(copy.id.key).filter(|it| it.is_folder == copy.is_folder);
            copy.admitted = versions().map(|it| it.admitted).fold(copy.admitted, u64::min);
            let replaced: Vec<_> = versions().filter(|it| it.state == CopyState::Replaced).map(|it| it.id).collect();
            (replaced, state.settings.as_ref().map_or(0, |settings| settings.size))
        };
        let room =
            Room::new(size, self.state().copies.values().filter(|it| !evicted.contains(&it.id)), self.node.today());
        let Some(others) = room.admit(copy.space) else { return Ok(false) };
        evicted.extend(others);
        prepare.await?;
        self.node.store().run(move |store| store.add_kept_copy(&copy, &payload)).await?;
        self.state().copies.insert(copy.id, copy);
        self.remove_copies(evicted).await.map(|()| true)
    }

    /// Changes a copy, if the keeper still has it. A full disk loses the change only over a restart.
    pub(super) async fn update(&self, id: LeaseId, payload: Option<Vec<u8>>, change: impl FnOnce(&mut KeptCopy)) {
        let changed = self.state().copies.get_mut(&id).map(|copy| {
            change(copy);
            *copy
        });
        let Some(copy) = changed else { return };
        self.shared.wake.notify_one();
        if let Err(error) = self.node.store().run(move |store| store.update_kept_copy(&copy, payload.as_deref())).await
        {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a copy");
        }
    }

    /// Takes an untrusted lease for a copy. Returns whether that now lasts as long as the lease says.
    pub(super) async fn renew(&self, id: LeaseId, lease: Lease) -> bool {
        let saved = self.node.store().run(move |store| store.kept_payload(id)).await.ok().flatten().unwrap_or_default();
        let Ok(metadata) = Metadata::decode(&saved) else { return false };
        let copy = self.state().copies.get(&id).copied().filter(|copy| copy.state != CopyState::Replaced);
        let is_valid = lease.id == id && lease.is_current(self.node.today()) && lease.is_signed_for(&metadata);
        let Some(copy) = copy.filter(|_| is_valid) else { return false };
        if lease.last_day > copy.last_day {
            let payload = write_payload(&metadata, &saved, &lease);
            self.state().offered.note_renewal(id, self.node.today());
            self.update(id, payload, |copy| copy.last_day = copy.last_day.max(lease.last_day)).await;
        }
        true
    }

    /// Deletes the copies that are revoked, expired, refused or too many. Returns what the user has refused.
    pub(super) async fn remove_ended(&self) -> Result<Refused, NodeProblem> {
        let refused = Refused::new(&self.node.store().run(Store::refused_copies).await?);
        let (today, mut ended, mut replaced) = (self.node.today(), BTreeSet::new(), Vec::new());
        {
            let (leases, mut state) = (self.node.catalogue.leases.read(), self.state());
            for copy in state.copies.values() {
                let revocation = leases.find_revocation(copy.id);
                let relatives = || state.list_versions(copy.id.key).filter(|it| it.is_folder == copy.is_folder);
                if copy.last_day < today || refused.contains(copy.id, &copy.root) {
                    ended.insert(copy.id);
                } else if revocation.is_some_and(|revocation| revocation.is_final) {
                    ended.extend(
                        relatives().filter(|it| it.state == CopyState::Replaced).map(|it| it.id).chain([copy.id]),
                    );
                } else if revocation.is_some() && relatives().any(|it| leases.find_revocation(it.id).is_none()) {
                    // The next version is here, and names the files that it needs.
                    ended.insert(copy.id);
                } else if revocation.is_some() && copy.state != CopyState::Replaced {
                    replaced.push(copy.id);
                }
            }
            ended.extend(state.measure_room(today).find_surplus().into_iter().filter(|_| state.settings.is_some()));
            ended.iter().chain(&replaced).for_each(|id| state.offered.remove(*id));
        }
        for id in replaced {
            let last_day = today.saturating_add(REPLACED_FOR_DAYS);
            self.update(id, None, |copy| {
                (copy.state, copy.last_day) = (CopyState::Replaced, copy.last_day.min(last_day))
            })
            .await;
        }
        if !ended.is_empty() {
            let _changing = self.shared.changing.lock().await;
            self.remove_copies(ended.into_iter().collect()).await?;
        }
        Ok(refused)
    }

    /// Deletes copies. The caller holds the lock for changes.
    async fn remove_copies(&self, ids: Vec<LeaseId>) -> Result<(), NodeProblem> {
        if ids.is_empty() {
            return Ok(());
        }
        let remaining: BTreeMap<LeaseKey, Vec<_>> = {
            let mut state = self.state();
            for id in &ids {
                state.offered.remove(*id);
                state.copies.remove(id);
            }
            let list = |key| state.list_versions(key).map(|copy| (copy.root, copy.is_folder)).collect();
            ids.iter().map(|id| (id.key, list(id.key))).collect()
        };
        self.shared.wake.notify_one();
        // The files go first. After a crash, the next round finds the revocation again.
        if let Some(folder) = self.folder().filter(|_| self.state().trouble != Some(KeeperTrouble::DiskMissing)) {
            let at = folder.0.clone();
            let deleting = self.node.run_at(&at, move || {
                let delete = |(key, versions): (&LeaseKey, &Vec<_>)| match versions.is_empty() {
                    true => folder.find(key).remove(),
                    false => folder.find(key).retain(versions),
                };
                Ok(remaining.iter().map(delete).filter(Result::is_err).count())
            });
            if deleting.await != Ok(0) {
                tracing::warn!(target: "neblo", "cannot delete the files of a copy");
            }
        }
        Ok(self.node.store().run(move |store| store.remove_kept_copies(&ids)).await?)
    }
}

/// Writes the publisher's row with this lease. `row` may be another keeper's.
pub(super) fn write_payload(metadata: &Metadata, row: &[u8], lease: &Lease) -> Option<Vec<u8>> {
    let plain = Metadata::decode_since(row).map_or_else(|| metadata.encode(), |day| metadata.encode_since(day));
    lease.add_to(&plain.ok()?)
}
