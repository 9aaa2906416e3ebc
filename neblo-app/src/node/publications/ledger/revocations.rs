//! Takes copies back from keepers: whole publications, single files, and versions that a new one has replaced (design D38).
//!
//! The revocations of a publication for later wait for a batch. All others go out at once.

use std::collections::BTreeSet;

use super::lessor::{Ending, Lessor, Predecessor};
use super::step::{Action, Step};
use super::urgent_revocations::UrgentRevocations;
use crate::{
    formats::metadata::revocation::{RevocationRow, Scope, to_prefix},
    node::context::{comeback::Attendance, revocation_posts::DelayedRevocation},
    storage::{content::Root, index::Leases},
};

/// Most earlier versions and previews that keepers go on serving. The oldest is revoked first.
const MAX_PREDECESSORS: usize = 8;

impl Lessor {
    /// Returns whether a keeper has a whole copy of this version, as far as the node knows.
    pub(crate) fn is_kept(&self, leases: &Leases) -> bool {
        self.find_confirmed_day().is_some() || leases.holders(self.id()).any(|(holder, _)| holder.is_whole)
    }
}

impl Step<'_> {
    /// Chooses when revocations go out. No other place asks for any.
    fn send_revocations(&mut self, lessor: Lessor, rows: Vec<RevocationRow>, ending: Option<Ending>) {
        let leases = self.at.leases;
        // No holder takes the posts of a removed member.
        let may_post = *self.at.attendance != Attendance::Removed;
        if let Some(later) = lessor.later.filter(|_| may_post) {
            let is_unseen = leases.rows_with_key(lessor.key).next().is_none();
            let delay = |row: RevocationRow| DelayedRevocation {
                allow_weak: later.allow_weak,
                untold: if leases.is_listed(row.id) { BTreeSet::new() } else { lessor.deposited_at.clone() },
                // Its moment tells nothing if nobody ever sees the publication.
                unseen_until: later.batch.filter(|_| is_unseen && row.scope() == Scope::Final).unwrap_or(0),
                row,
            };
            return self.actions.push(Action::RevokeLater(rows.into_iter().map(delay).collect()));
        }
        let is_deposited = !lessor.deposited_at.is_empty();
        let is_kept = is_deposited || !lessor.predecessors.is_empty() || lessor.is_kept(leases);
        let needs_post = may_post && (is_deposited || is_kept && ending == Some(Ending::Unpublished));
        let revocations = UrgentRevocations { lessor, rows, ending, today: self.at.today(), is_kept, needs_post };
        self.actions.push(Action::RevokeNow(Box::new(revocations)));
    }

    /// Returns the day on which a revocation is signed, as far as others may know.
    fn choose_signing_day(&self, lessor: &Lessor) -> u32 {
        if lessor.later.is_some() { self.at.window_day } else { self.at.today() }
    }

    fn revoke_versions(&mut self, lessor: &Lessor, versions: &[Predecessor], ending: Ending) {
        let day = self.choose_signing_day(lessor);
        let sign = |it: &Predecessor| {
            lessor.sign_revocation(it.serial, if it.is_previews { Ending::Unpublished } else { ending }, day)
        };
        let rows = versions.iter().map(sign).collect();
        self.send_revocations(lessor.clone(), rows, Some(ending));
    }

    /// Tells keepers to stop serving a publication.
    pub(super) fn revoke_lease(&mut self, ending: Ending) {
        let Some(lessor) = &mut self.record.version.lessor else { return };
        if !std::mem::replace(&mut lessor.is_revoked, true) || ending == Ending::Unpublished {
            let lessor = lessor.clone();
            self.revoke_versions(&lessor, &lessor.list_versions(), ending);
            self.record.kept = None;
        }
    }

    /// Revokes the earlier versions of a publication that keepers have now.
    pub(super) fn revoke_predecessors(&mut self) {
        if let Some(lessor) = self.record.version.lessor.as_mut().filter(|it| !it.predecessors.is_empty()) {
            let (before, versions) = (lessor.clone(), std::mem::take(&mut lessor.predecessors));
            self.revoke_versions(&before, &versions, Ending::Replaced);
        }
    }

    /// Tells keepers that these versions have changed, and which of their files are withdrawn. Previews show those, so they end.
    fn withdraw_from(&mut self, lessor: Lessor, versions: &[Predecessor], files: &BTreeSet<Root>) {
        let (day, mut rows) = (self.choose_signing_day(&lessor), Vec::new());
        for &Predecessor { serial, is_previews, .. } in versions {
            let known = self.at.leases.find_changes(lessor.find_id(serial));
            let is_news = |file: &&Root| known.is_none_or(|known| !known.is_withdrawn(file));
            let news: BTreeSet<_> = files.iter().filter(is_news).map(to_prefix).collect();
            match is_previews {
                _ if self.at.leases.find_revocation(lessor.find_id(serial)).is_some() => {}
                true => {
                    rows.extend((!files.is_empty()).then(|| lessor.sign_revocation(serial, Ending::Unpublished, day)))
                }
                false if known.is_some() && news.is_empty() => {}
                false => rows.extend(lessor.sign_withdrawal(serial, &news, day)),
            }
        }
        self.send_revocations(lessor, rows, None);
    }

    pub(super) fn withdraw_files(&mut self, files: &BTreeSet<Root>) {
        if let Some(lessor) = self.record.version.lessor.as_mut().filter(|it| !it.is_revoked) {
            lessor.is_changed = true;
            let (lessor, versions) = (lessor.clone(), lessor.list_versions());
            self.withdraw_from(lessor, &versions, files);
        }
    }

    /// Lets keepers serve this version, without the `withdrawn` files, until they have the next one. Returns the predecessors of that.
    pub(super) fn supersede(&mut self, withdrawn: &BTreeSet<Root>) -> Vec<Predecessor> {
        let Some(lessor) = self.record.version.lessor.clone().filter(|it| !it.is_revoked) else { return Vec::new() };
        let mut served = lessor.list_versions();
        let mut ended = Vec::from_iter(served.pop_if(|_| !lessor.is_kept(self.at.leases)));
        ended.extend(served.drain(..served.len().saturating_sub(MAX_PREDECESSORS)));
        self.revoke_versions(&lessor, &ended, Ending::Replaced);
        self.withdraw_from(lessor, &served, withdrawn);
        served
    }

    /// Replaces a lease that has lost files, because the source is whole again.
    pub(super) fn reissue_lease(&mut self) {
        let before = self.record.version.lessor.as_ref().filter(|it| it.is_revoked || it.is_changed);
        let may_show = self.record.may_show_news() && !self.record.is_among_few;
        if before.is_some() && may_show && *self.at.attendance != Attendance::Removed {
            let mut lessor = Lessor::issue(before, self.at.today(), self.rng);
            lessor.predecessors = self.supersede(&BTreeSet::new());
            (self.record.version.lessor, self.record.kept, self.record.deposits.paused_until) =
                (Some(lessor), None, None);
            self.retire_row();
        }
    }

    pub(super) fn restrict(&mut self, no_dates: bool, no_copies: bool) {
        if no_copies {
            self.revoke_lease(Ending::Unpublished);
            self.record.version.lessor = None;
        }
        if no_dates && !self.record.version.choices.no_dates {
            self.change_choices().no_dates = true;
            // Keepers tell the dates that they have got. The next check of the source issues another lease.
            self.revoke_lease(Ending::Replaced);
        }
    }

    /// Revokes the lease if the node is removed from its circle. Nobody else can, because nobody knows which are its own.
    pub(super) fn revoke_if_removed(&mut self) {
        if *self.at.attendance == Attendance::Removed && !std::mem::replace(&mut self.record.has_seen_removal, true) {
            // The revocation of an earlier run may have reached nobody.
            self.record.version.lessor.iter_mut().for_each(|lessor| lessor.is_revoked = false);
            self.revoke_lease(Ending::Replaced);
        }
    }

    pub(super) fn end(&mut self, ending: Option<Ending>) {
        // The database may refuse to delete it.
        self.record.is_checked = false;
        self.drop_row();
        self.save_withdrawal();
        ending.into_iter().for_each(|ending| self.revoke_lease(ending));
    }
}
