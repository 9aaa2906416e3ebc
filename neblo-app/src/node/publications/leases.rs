//! Takes copies back from keepers: whole publications, single files, and versions that a new one has replaced (design D38).
//!
//! Unless they are async, these functions block on the disk.

use std::collections::BTreeSet;

use super::{
    lessor::{Lessor, Predecessor},
    versions::Version,
};
use crate::{
    formats::{
        codes::link::Kind,
        metadata::revocation::{RevocationRow, to_prefix},
    },
    node::{context::comeback::Attendance, publications::Publications, run_blocking},
    storage::{
        content::Root,
        store::{PublicationRow, StoreError},
    },
};

/// Most earlier versions and previews that keepers go on serving. The oldest is revoked first.
const MAX_PREDECESSORS: usize = 8;

impl Publications {
    /// Returns whether a keeper has a whole copy of this version, as far as the node knows.
    fn is_kept(&self, lessor: &Lessor) -> bool {
        let is_listed = || self.node.catalogue.leases.read().holders(lessor.id()).any(|(holder, _)| holder.is_whole);
        lessor.find_confirmed_day().is_some() || is_listed()
    }

    /// Returns whether a keeper may serve this version or an earlier one.
    pub(super) fn has_copies(&self, lessor: &Lessor) -> bool {
        !lessor.predecessors.is_empty() || self.is_kept(lessor)
    }

    fn revoke_versions(&self, lessor: &Lessor, versions: &[Predecessor], is_final: bool) {
        let today = self.choose_signing_day(lessor);
        let sign = |it: &Predecessor| lessor.sign_revocation(it.serial, is_final || it.is_previews, today);
        let mut rows: Vec<_> = versions.iter().map(sign).collect();
        if lessor.later.is_none() {
            // Its user has chosen "now". Earlier versions must not stay listed until the batch.
            let waiting = self.node.take_batch_revocations(lessor.key);
            rows.extend(waiting.iter().map(|row| {
                let was_final = row.revocation.is_some_and(|it| it.is_final);
                lessor.sign_revocation(row.id.serial, is_final || was_final, today)
            }));
        }
        self.send_revocations(lessor, rows);
    }

    /// Returns the day on which a revocation is signed, as far as others may know.
    fn choose_signing_day(&self, lessor: &Lessor) -> u32 {
        if lessor.later.is_some() { self.node.find_window_day() } else { self.node.today() }
    }

    fn send_revocations(&self, lessor: &Lessor, rows: Vec<RevocationRow>) {
        match lessor.later {
            Some(later) => self.node.revoke_later(rows, later.allow_weak),
            None => self.node.revoke(rows, self.has_copies(lessor)),
        }
    }

    fn change_lessor(&self, row: PublicationRow, change: impl Fn(&mut Lessor)) {
        if let Err(error) = Lessor::change(self.node.store(), row, change) {
            tracing::warn!(target: "neblo", %error, "cannot save the state of a publication");
        }
    }

    /// Tells keepers to stop serving a publication. Unless it `is_final`, they hold its files for the next version.
    pub(super) fn revoke_lease(&self, row: PublicationRow, is_final: bool) {
        let Some(lessor) = Lessor::read(self.node.store(), row).filter(|it| is_final || !it.is_revoked) else { return };
        self.revoke_versions(&lessor, &lessor.list_versions(), is_final);
        self.offers.handed_over.lock().remove(&row);
        self.change_lessor(row, |lessor| lessor.is_revoked = true);
    }

    /// Tells keepers that these versions have changed, and which of their files are withdrawn. Previews show those, so they end.
    fn withdraw_from(&self, lessor: &Lessor, versions: &[Predecessor], files: &BTreeSet<Root>) {
        let (today, mut rows) = (self.choose_signing_day(lessor), Vec::new());
        for version in versions {
            let (leases, id) = (self.node.catalogue.leases.read(), lessor.find_id(version.serial));
            let known = leases.find_changes(id);
            let is_news = |file: &&Root| known.is_none_or(|known| !known.is_withdrawn(file));
            let news: BTreeSet<_> = files.iter().filter(is_news).map(to_prefix).collect();
            match version.is_previews {
                _ if leases.find_revocation(id).is_some() => {}
                true => rows.extend((!files.is_empty()).then(|| lessor.sign_revocation(version.serial, true, today))),
                false if known.is_some() && news.is_empty() => {}
                false => rows.extend(lessor.sign_withdrawal(version.serial, &news, today)),
            }
        }
        if !rows.is_empty() {
            self.send_revocations(lessor, rows);
        }
    }

    /// Withdraws files of a folder from its keepers. They go on serving the others.
    pub(super) fn withdraw_files(&self, row: PublicationRow, files: &BTreeSet<Root>) {
        let Some(lessor) = Lessor::read(self.node.store(), row).filter(|it| !it.is_revoked) else { return };
        self.withdraw_from(&lessor, &lessor.list_versions(), files);
        if !lessor.is_changed {
            self.change_lessor(row, |lessor| lessor.is_changed = true);
        }
    }

    /// Lets keepers serve a version, without the `withdrawn` files, until they have the next one. Returns the predecessors of that.
    fn supersede(&self, before: &Lessor, withdrawn: &BTreeSet<Root>) -> Vec<Predecessor> {
        if before.is_revoked {
            return Vec::new();
        }
        let mut served = before.list_versions();
        let mut ended = Vec::from_iter(served.pop_if(|_| !self.is_kept(before)));
        ended.extend(served.drain(..served.len().saturating_sub(MAX_PREDECESSORS)));
        self.revoke_versions(before, &ended, false);
        self.withdraw_from(before, &served, withdrawn);
        served
    }

    /// Ends the lease of a publication whose place a new one takes in the database. Returns the predecessors of that.
    pub(super) fn replace_lease(&self, before: &Version, now: &Version) -> Vec<Predecessor> {
        let row = before.publication.row;
        self.offers.handed_over.lock().remove(&row);
        match &before.lessor {
            Some(lessor) if before.may_stand_in_for(now) => return self.supersede(lessor, &BTreeSet::new()),
            lessor => self.revoke_lease(row, lessor.as_ref().map(|it| it.key) != now.lessor.as_ref().map(|it| it.key)),
        }
        Vec::new()
    }

    /// Passes the lease of an earlier version of a folder on to the new one. So removing the earlier one revokes nothing.
    pub(super) fn pass_lease_on(&self, before: &Version, now: &Version) -> Result<(), StoreError> {
        let (store, earlier) = (self.node.store(), &before.publication);
        let is_folder = [before, now].iter().all(|it| it.publication.metadata.kind == Kind::Collection);
        let lessor = Lessor::read(store, earlier.row).filter(|_| is_folder && before.may_stand_in_for(now));
        let Some(lessor) = lessor.filter(|it| !it.is_revoked) else { return Ok(()) };
        let remaining = store.roots_of(now.publication.row)?;
        let files = store.entries(earlier.row)?.into_iter().map(|file| file.root);
        let withdrawn: BTreeSet<_> = files.filter(|root| !remaining.contains(root)).collect();
        let (mut served, mut rows) = (self.supersede(&lessor, &withdrawn), vec![earlier.row]);
        if withdrawn.is_empty() && !served.is_empty() {
            for previews in store.publications_at(&self.contents.copies.locate_previews(&earlier.metadata.root))? {
                let kept = Lessor::read(store, previews.row).filter(|it| it.key == lessor.key && self.is_kept(it));
                rows.extend(kept.is_some().then_some(previews.row));
                served.extend(kept.map(|it| it.as_predecessor(true)));
            }
        }
        Lessor::change(store, now.publication.row, |lessor| lessor.predecessors.extend(&served))?;
        rows.into_iter().try_for_each(|row| Lessor::remove(store, row))
    }

    /// Revokes the earlier versions of a publication that keepers have now.
    pub(super) async fn revoke_predecessors(&self, row: PublicationRow, lessor: Lessor) {
        let publications = self.clone();
        let revoking = run_blocking(move || {
            publications.revoke_versions(&lessor, &lessor.predecessors, false);
            publications.change_lessor(row, |now| now.predecessors.retain(|it| !lessor.predecessors.contains(it)));
            Ok(())
        });
        let _is_tried_again = revoking.await;
    }

    /// Gives a publication whose source is whole again a new lease.
    pub(super) async fn reissue_lease(&self, row: PublicationRow) {
        let publications = self.clone();
        let reissuing = run_blocking(move || {
            let (store, today) = (publications.node.store(), publications.node.today());
            let Some(before) = Lessor::read(store, row).filter(|it| it.is_revoked || it.is_changed) else {
                return Ok(false);
            };
            let mut now = Lessor::issue(Some(&before), today);
            now.predecessors = publications.supersede(&before, &BTreeSet::new());
            publications.offers.handed_over.lock().remove(&row);
            Ok(store.swap_publication_lease(row, Some(&before.encode()), Some(&now.encode()))?)
        });
        if reissuing.await == Ok(true) {
            self.retire_rows(row).await;
        }
    }

    /// Revokes all leases if the node is removed from its circle. Nobody else can, because nobody knows which are its own.
    pub(super) async fn revoke_when_removed(&self) {
        let mut attendance = self.node.attendance.subscribe();
        if attendance.wait_for(|now| *now == Attendance::Removed).await.is_err() {
            return;
        }
        let publications = self.clone();
        let revoking = run_blocking(move || {
            // Also those of an earlier run, which may have reached nobody.
            for (row, mut lessor) in Lessor::read_all(publications.node.store())? {
                // No holder takes its posts any more.
                lessor.later = None;
                publications.revoke_versions(&lessor, &lessor.list_versions(), false);
                publications.offers.handed_over.lock().remove(&row);
                publications.change_lessor(row, |lessor| lessor.is_revoked = true);
            }
            Ok(())
        });
        if let Err(problem) = revoking.await {
            tracing::warn!(target: "neblo", %problem, "cannot take the copies back from keepers");
        }
    }
}
