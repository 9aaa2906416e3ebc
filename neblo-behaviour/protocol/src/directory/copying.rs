//! Copies the leader's table to the next two candidates, and to the successor before a handover (paths paper §4).
//!
//! For each of them, the leader keeps a set of changed rows and paths. It sends them one piece at a time, in their current state.
//! It sends the next piece after the candidate has acknowledged the last one, and resends unanswered pieces unchanged. A
//! candidate that has missed a piece gets a full copy. Pieces need no signature, because the connection authenticates both ends.
//!
//! Candidates are relays too, and relays must not read publications. So the leader seals the rows with a key that other members
//! keep (`table_key.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use derive_where::derive_where;

use super::{
    Directory, DirectoryCtx, DirectoryEvent, DirectoryMessage, DirectoryTimer, GonePath, Leadership, MAX_COPIED,
    TableCopied, TableCopy, TableKey,
};
use crate::address::OverlayAddr;
use crate::codec::List;
use crate::context::{Contact, Peer, Time};
use crate::hashing::{finish, hasher};
use crate::leader_rpc::PathEnd;

/// Time for collecting changes.
const COLLECT_CHANGES_FOR: Duration = Duration::from_millis(100);
/// Wait before resending an unanswered piece.
const RESEND_PIECE_AFTER: Duration = Duration::from_secs(2);
/// Approximate size of a piece in bytes. One row may exceed it. Tuned by hand: below 64 KiB with the longest row.
const PIECE_BYTES: usize = 52 * 1024;
/// Upper bounds for a row without its payload, and for a path, in bytes. Measured.
const ROW_BYTES: usize = 352;
const PATH_BYTES: usize = 1_100;
/// Smallest piece whose transfer time tells the bandwidth.
const LEAST_MEASURED_BYTES: usize = 4 * 1024;

/// A part of the table that may have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TablePart<P> {
    /// A row.
    Row(u64),
    /// A path that relays may repair.
    Path(PathEnd<P>),
}

/// A piece that a candidate has not acknowledged.
#[derive(Debug)]
struct SentPiece<P> {
    piece: TableCopy<P>,
    size: usize,
    at: Time,
}

/// A candidate, and its progress in copying the table.
#[derive(Debug)]
struct Follower<P> {
    contact: Contact<P>,
    copy: u64,
    sequence: u64,
    /// Parts of the table that it does not have yet.
    changed: BTreeSet<TablePart<P>>,
    sent: Option<SentPiece<P>>,
    /// Whether it has received the whole table.
    is_whole: bool,
    /// Whether a handover waits until it has everything.
    is_awaited: bool,
}

impl<P: Peer> Follower<P> {
    fn new(contact: Contact<P>, copy: u64, all: BTreeSet<TablePart<P>>) -> Self {
        Self { contact, copy, sequence: 0, changed: all, sent: None, is_whole: false, is_awaited: false }
    }

    /// Starts a full copy under a new id.
    fn restart(&mut self, copy: u64, all: BTreeSet<TablePart<P>>) {
        self.copy = copy;
        self.sequence = 0;
        self.changed = all;
        self.sent = None;
        self.is_whole = false;
    }
}

/// The copies of a leader's table.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct TableCopies<P> {
    followers: Vec<Follower<P>>,
    /// Secret for the labels of copied paths. This leader keeps it as long as it leads, and tells nobody.
    label_key: [u8; 32],
}

impl<P: Peer> TableCopies<P> {
    /// Drops all copies at the start of a new leadership.
    pub(super) fn reset(&mut self, label_key: [u8; 32]) {
        self.followers.clear();
        self.label_key = label_key;
    }

    fn follower(&mut self, peer: P) -> Option<&mut Follower<P>> {
        self.followers.iter_mut().find(|follower| follower.contact.peer == peer)
    }
}

impl<P: Peer> Directory<P> {
    /// Returns a label for the end of a path. Candidates can compare labels, but cannot learn the last relay.
    ///
    /// It stays the same under a new table key. Otherwise, a new copy would add each path again beside its old label.
    fn label(&self, end: PathEnd<P>) -> PathEnd<P> {
        let mut hasher = hasher!("neblo 1 copied path");
        hasher.update(&self.copies.label_key).update(&end.id.to_be_bytes()).update(&end.last_relay.to_bytes());
        PathEnd { last_relay: self.me, id: u64::from_be_bytes(finish(&hasher)) }
    }

    fn all_parts(&self) -> BTreeSet<TablePart<P>> {
        self.rows.numbers().map(TablePart::Row).chain(self.repairable.ends().map(TablePart::Path)).collect()
    }

    /// Sets the candidates that receive the table.
    pub fn set_followers(&mut self, ctx: &mut DirectoryCtx<'_, P>, wanted: &[Contact<P>]) {
        let wanted = if self.leads.is_some() { wanted } else { &[] };
        self.copies.followers.retain(|follower| wanted.contains(&follower.contact));
        self.choose_keepers(ctx, wanted);
        for contact in wanted {
            if self.copies.follower(contact.peer).is_none() {
                let follower = Follower::new(contact.clone(), ctx.rng.next_u64(), self.all_parts());
                self.copies.followers.push(follower);
                self.send_changes_soon(ctx);
            }
        }
    }

    /// Emits [`DirectoryEvent::TableCopied`] once this candidate has everything.
    pub fn await_copy(&mut self, ctx: &mut DirectoryCtx<'_, P>, peer: P) {
        if let Some(follower) = self.copies.follower(peer) {
            follower.is_awaited = true;
        }
        self.send_table_copies(ctx);
    }

    /// Marks a row or path as changed.
    pub(super) fn mark_changed(&mut self, ctx: &mut DirectoryCtx<'_, P>, key: TablePart<P>) {
        if let TablePart::Row(number) = key {
            self.mark_for_shard(ctx, number);
        }
        if self.copies.followers.is_empty() {
            return;
        }
        for follower in &mut self.copies.followers {
            follower.changed.insert(key);
        }
        self.send_changes_soon(ctx);
    }

    fn send_changes_soon(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        self.timers.start(&mut ctx.without_paths(), COLLECT_CHANGES_FOR, DirectoryTimer::SendChanges);
    }

    /// Restarts all copies.
    pub(super) fn restart_copies(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        let all = self.all_parts();
        for follower in &mut self.copies.followers {
            follower.restart(ctx.rng.next_u64(), all.clone());
        }
        self.send_changes_soon(ctx);
    }

    /// Sends each candidate its next piece, or an unanswered one again.
    pub(super) fn send_table_copies(&mut self, ctx: &mut DirectoryCtx<'_, P>) {
        let Some(Leadership { subgroup, .. }) = self.leads else { return };
        let mut followers = std::mem::take(&mut self.copies.followers);
        let mut waits = false;
        for follower in &mut followers {
            if let Some(sent) = &mut follower.sent {
                if sent.at + RESEND_PIECE_AFTER <= ctx.now {
                    sent.at = ctx.now;
                    ctx.send(&follower.contact, DirectoryMessage::TableCopy(sent.piece.clone()));
                }
                waits = true;
            } else if !follower.changed.is_empty() || !follower.is_whole {
                let (piece, size) = self.build_piece(ctx, subgroup, follower);
                ctx.send(&follower.contact, DirectoryMessage::TableCopy(piece.clone()));
                follower.sent = Some(SentPiece { piece, size, at: ctx.now });
                waits = true;
            } else if std::mem::take(&mut follower.is_awaited) {
                // This candidate leads next, so it may read the table.
                let key = TableKey { subgroup, key: self.table_key.key };
                ctx.send(&follower.contact, DirectoryMessage::TableKey(key));
                ctx.emit(DirectoryEvent::TableCopied(follower.contact.peer));
            }
        }
        self.copies.followers = followers;
        if waits {
            self.timers.start(&mut ctx.without_paths(), RESEND_PIECE_AFTER, DirectoryTimer::ResendPieces);
        }
    }

    /// Builds the next piece for a candidate. Returns it with its approximate size.
    fn build_piece(
        &self,
        ctx: &mut DirectoryCtx<'_, P>,
        subgroup: OverlayAddr,
        follower: &mut Follower<P>,
    ) -> (TableCopy<P>, usize) {
        let (mut rows, mut rows_gone, mut paths, mut paths_gone) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut size = 0;
        while size < PIECE_BYTES {
            let full =
                [rows.len(), rows_gone.len(), paths.len(), paths_gone.len()].iter().any(|len| *len >= MAX_COPIED);
            let Some(key) = follower.changed.first().copied().filter(|_| !full) else { break };
            follower.changed.remove(&key);
            match key {
                TablePart::Row(number) => match self.rows.get(number) {
                    Some(row) => {
                        size += row.payload_len() + ROW_BYTES;
                        rows.extend(row.to_copy(ctx, &self.table_key.key, |end| self.label(end)));
                    }
                    None => {
                        size += 16;
                        rows_gone.push(number);
                    }
                },
                TablePart::Path(end) => match self.repairable.copy_path(end, self.label(end)) {
                    Some(path) => {
                        size += PATH_BYTES;
                        paths.push(path);
                    }
                    None => {
                        size += 64;
                        let label = self.label(end);
                        paths_gone.push(GonePath { last: Contact::bare(label.last_relay), id: label.id });
                    }
                },
            }
        }
        follower.sequence += 1;
        let whole = follower.changed.is_empty();
        let piece = TableCopy {
            subgroup,
            copy: follower.copy,
            sequence: follower.sequence,
            rows: List::chop(rows),
            rows_gone: List::chop(rows_gone),
            paths: List::chop(paths),
            paths_gone: List::chop(paths_gone),
            whole,
        };
        (piece, size)
    }

    /// Handles a candidate's answer: it has a piece, or missed one.
    pub(super) fn on_table_copied(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, copied: &TableCopied) {
        let all = copied.missed.then(|| self.all_parts());
        let Some(follower) = self.copies.follower(from).filter(|follower| follower.copy == copied.copy) else { return };
        if let Some(all) = all {
            follower.restart(ctx.rng.next_u64(), all);
        } else if let Some(sent) = follower.sent.take_if(|sent| sent.piece.sequence == copied.sequence) {
            follower.is_whole |= sent.piece.whole;
            let took = u64::try_from(ctx.now.since(sent.at).as_micros()).unwrap_or(u64::MAX).max(1);
            if sent.size >= LEAST_MEASURED_BYTES {
                let rate = (sent.size as u64).saturating_mul(1_000_000) / took;
                ctx.emit(DirectoryEvent::BandwidthMeasured { peer: from, rate });
            }
        }
        self.send_table_copies(ctx);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::super::table_key::OwnTableKey;
    use super::*;

    #[test]
    fn a_path_keeps_its_label_under_a_new_table_key() {
        let mut directory = Directory::new(1u32, Duration::from_secs(60));
        directory.copies.label_key = [1; 32];
        let [end, other] = [70, 71].map(|id| PathEnd { last_relay: 7, id });
        let label = directory.label(end);
        directory.table_key = OwnTableKey::random(&mut StdRng::seed_from_u64(1));
        assert_eq!(directory.label(end), label);
        assert_ne!(directory.label(other), label);
        directory.copies.label_key = [2; 32];
        assert_ne!(directory.label(end), label, "another term of leadership");
    }
}
