//! Knows for each withdrawn publication whether a leader may still list it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Client;
use super::withdrawals::MAX_UNCONFIRMED;
use crate::context::{Peer, Time};
use crate::interface::PublicationId;

/// Most finished removals to remember, so that a program can withdraw a publication twice. The oldest makes way.
const MAX_FINISHED: usize = 4_096;

/// What a client knows of the row of a publication. If two clients differ, the later variant counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RowState {
    Unknown,
    Gone,
    Withdrawing,
    Announced,
}

#[derive(Debug, Default)]
struct Removal {
    /// Those that the leader has not confirmed.
    registrations: Vec<[u8; 16]>,
    /// When this peer has first sent the publication to a leader.
    sent_at: Option<Time>,
}

#[derive(Debug, Default)]
pub(super) struct Removals {
    pending: BTreeMap<PublicationId, Removal>,
    by_registration: BTreeMap<[u8; 16], PublicationId>,
    /// Pending ones that only the leader of a former subgroup may still list.
    at_former_leader: BTreeSet<PublicationId>,
    /// Pending ones that the application relies on. It must not end before their rows are gone.
    owed: BTreeSet<PublicationId>,
    finished: VecDeque<PublicationId>,
}

impl Removals {
    pub(super) fn begin(
        &mut self,
        id: PublicationId,
        registrations: impl Iterator<Item = [u8; 16]>,
        sent_at: Option<Time>,
    ) {
        if self.pending.len() >= MAX_UNCONFIRMED
            && let Some(other) = self.pending.keys().next().copied()
        {
            self.forget(other);
        }
        self.at_former_leader.remove(&id);
        let removal = self.pending.entry(id).or_default();
        removal.sent_at = removal.sent_at.or(sent_at);
        for registration in registrations {
            removal.registrations.push(registration);
            self.by_registration.insert(registration, id);
        }
        if sent_at.is_some() {
            self.owed.insert(id);
        }
    }

    pub(super) fn set_owed(&mut self, id: PublicationId, is_owed: bool) {
        if is_owed && self.pending.contains_key(&id) {
            self.owed.insert(id);
        } else {
            self.owed.remove(&id);
        }
    }

    /// Records that a publication is announced again under this registration. Returns whether its removal was pending.
    pub(super) fn cancel(&mut self, id: PublicationId, registration: [u8; 16]) -> bool {
        let was_pending = self.pending.contains_key(&id);
        self.finished.retain(|finished| *finished != id);
        self.owed.remove(&id);
        if self.by_registration.contains_key(&registration) {
            self.forget(id);
        }
        was_pending
    }

    /// Records that the leader has no row for a registration. `recent_move` is when this peer came from another subgroup, if that one's
    /// leader may still have its rows.
    pub(super) fn confirm(&mut self, registration: [u8; 16], recent_move: Option<Time>) {
        let Some(id) = self.by_registration.remove(&registration) else { return };
        let Some(removal) = self.pending.get_mut(&id) else { return };
        removal.registrations.retain(|other| *other != registration);
        if !removal.registrations.is_empty() {
            return;
        }
        if removal.sent_at.zip(recent_move).is_some_and(|(sent_at, moved_at)| sent_at < moved_at) {
            self.at_former_leader.insert(id);
        } else {
            self.finish(id);
        }
    }

    pub(super) fn waits_for_former_leader(&self) -> bool {
        !self.at_former_leader.is_empty()
    }

    /// Records that the leader of a former subgroup has dropped this peer's rows. Returns whether any removal has waited for that.
    pub(super) fn finish_at_former_leader(&mut self) -> bool {
        let has_waited = self.waits_for_former_leader();
        for id in std::mem::take(&mut self.at_former_leader) {
            self.finish(id);
        }
        has_waited
    }

    /// Records the withdrawal of a publication that no leader has got. An earlier one with the same id may still be pending.
    pub(super) fn finish_unless_pending(&mut self, id: PublicationId) {
        if !self.pending.contains_key(&id) {
            self.finish(id);
        }
    }

    pub(super) fn finish(&mut self, id: PublicationId) {
        self.forget(id);
        if self.finished.len() >= MAX_FINISHED {
            self.finished.pop_front();
        }
        self.finished.push_back(id);
    }

    fn forget(&mut self, id: PublicationId) {
        let removal = self.pending.remove(&id);
        for registration in removal.iter().flat_map(|removal| &removal.registrations) {
            self.by_registration.remove(registration);
        }
        self.at_former_leader.remove(&id);
        self.owed.remove(&id);
    }
}

impl<P: Peer> Client<P> {
    pub(crate) fn find_row_state(&self, id: PublicationId) -> RowState {
        if self.publications.get(id).is_some() || self.paused.contains_key(&id) {
            RowState::Announced
        } else if self.removals.pending.contains_key(&id) {
            RowState::Withdrawing
        } else if self.removals.finished.contains(&id) {
            RowState::Gone
        } else {
            RowState::Unknown
        }
    }

    /// Records that the application relies on a withdrawal, even if only an earlier run can have left the row.
    pub(crate) fn owe_withdrawal(&mut self, id: PublicationId) {
        self.removals.set_owed(id, true);
    }

    /// Returns whether a leader may still list a publication that the application has withdrawn.
    pub(crate) fn owes_withdrawals(&self) -> bool {
        !self.removals.owed.is_empty()
    }
}
