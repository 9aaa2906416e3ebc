//! A candidate's copy of the leader's table, and its use once the candidate leads (paths paper §4).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::copying::TablePart;
use super::quota::{MAX_ROWS, MAX_TABLE_BYTES};
use super::repairable::{MAX_PATHS, RepairablePath, RepairablePaths};
use super::rows::{Row, SealedRow, row_number};
use super::{
    CopiedRow, Directory, DirectoryCtx, DirectoryEvent, DirectoryMessage, SubgroupLeader, TableCopied, TableCopy,
    TableKey,
};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time};
use crate::interface::Event;
use crate::leader_rpc::PathEnd;

/// Most early messages to keep. The oldest goes first. Tuned by hand: leaders hardly ever change at once.
const MAX_EARLY: usize = 4;

/// A candidate's copy of the table.
#[derive(Debug)]
pub(super) struct Replica<P> {
    subgroup: OverlayAddr,
    copy: u64,
    sequence: u64,
    pub(super) rows: BTreeMap<u64, SealedRow<P>>,
    paths: BTreeMap<PathEnd<P>, RepairablePath>,
    /// Parts of an earlier copy that this one has not confirmed. They stay until this copy is complete.
    earlier: BTreeSet<TablePart<P>>,
    bytes: usize,
}

/// A message of a new leader that overtook the news of its election.
///
/// Members accept a new leader up to a second after it has sent its first copies and keys.
#[derive(Debug)]
pub(super) enum EarlyMessage<P> {
    Piece(TableCopy<P>),
    Key(TableKey),
}

impl<P: Peer> Replica<P> {
    fn new(subgroup: OverlayAddr) -> Self {
        Self {
            subgroup,
            copy: 0,
            sequence: 0,
            rows: BTreeMap::new(),
            paths: BTreeMap::new(),
            earlier: BTreeSet::new(),
            bytes: 0,
        }
    }

    fn put_row(&mut self, now: Time, row: CopiedRow<P>) {
        let number = row.row;
        let until = now + Duration::from_secs(u64::from(row.lasts));
        let end = PathEnd { last_relay: row.last.peer, id: row.id };
        let row = SealedRow { end, until, sealed: row.sealed.into_inner() };
        self.earlier.remove(&TablePart::Row(number));
        self.remove_row(number);
        let len = row.sealed.len();
        if self.rows.len() < MAX_ROWS && self.bytes + len <= MAX_TABLE_BYTES {
            self.bytes += len;
            self.rows.insert(number, row);
        }
    }

    fn remove_row(&mut self, number: u64) {
        if let Some(row) = self.rows.remove(&number) {
            self.bytes = self.bytes.saturating_sub(row.sealed.len());
        }
    }

    fn apply(&mut self, now: Time, piece: TableCopy<P>) {
        if piece.sequence == 1 {
            let rows = self.rows.keys().map(|row| TablePart::Row(*row));
            self.earlier = rows.chain(self.paths.keys().copied().map(TablePart::Path)).collect();
        }
        self.copy = piece.copy;
        self.sequence = piece.sequence;
        for row in piece.rows_gone.iter() {
            self.earlier.remove(&TablePart::Row(*row));
            self.remove_row(*row);
        }
        for row in piece.rows.into_inner() {
            self.put_row(now, row);
        }
        for gone in piece.paths_gone.iter() {
            let end = PathEnd { last_relay: gone.last.peer, id: gone.id };
            self.earlier.remove(&TablePart::Path(end));
            self.paths.remove(&end);
        }
        for path in piece.paths.into_inner() {
            let end = PathEnd { last_relay: path.last.peer, id: path.id };
            self.earlier.remove(&TablePart::Path(end));
            if self.paths.len() < MAX_PATHS || self.paths.contains_key(&end) {
                self.paths.insert(end, RepairablePath::of_copy(path));
            }
        }
        if piece.whole {
            for key in std::mem::take(&mut self.earlier) {
                match key {
                    TablePart::Row(row) => self.remove_row(row),
                    TablePart::Path(end) => drop(self.paths.remove(&end)),
                }
            }
        }
    }
}

impl<P: Peer> Directory<P> {
    /// Sets the subgroups of this peer, and their leaders. It accepts the table of the leader at home, and keys of both.
    pub fn follow(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        home: Option<SubgroupLeader<P>>,
        guest: Option<SubgroupLeader<P>>,
    ) {
        if self.follows == home && self.guest_of == guest {
            return;
        }
        let [at_home, as_guest] = [&home, &guest].map(|leader| leader.as_ref().map(|leader| leader.subgroup));
        (self.follows, self.guest_of) = (home, guest);
        self.replica.take_if(|replica| Some(replica.subgroup) != at_home);
        self.kept_keys.retain(|kept| [at_home, as_guest].contains(&Some(kept.subgroup)));
        for (from, message) in std::mem::take(&mut self.early) {
            match message {
                EarlyMessage::Piece(piece) => self.on_table_copy(ctx, from, piece),
                EarlyMessage::Key(key) => self.keep_key(from, key),
            }
        }
    }

    /// Returns whether this peer follows that leader, at home or as a guest.
    pub(super) fn is_led_by(&self, subgroup: OverlayAddr, leader: P) -> bool {
        let leader = Some(SubgroupLeader { subgroup, contact: Contact::bare(leader) });
        self.follows == leader || self.guest_of == leader
    }

    /// Keeps the last message of a peer that this one does not follow yet.
    ///
    /// A new leader sends each member either the key or a piece. So nobody needs room for more, and one stranger cannot fill it.
    pub(super) fn keep_early(&mut self, from: P, message: EarlyMessage<P>) {
        self.early.retain(|(peer, _)| *peer != from);
        if self.early.len() >= MAX_EARLY {
            self.early.pop_front();
        }
        self.early.push_back((from, message));
    }

    /// Returns the path ends in the copied table, for tests and simulations.
    pub fn copied_ends(&self) -> Vec<PathEnd<P>> {
        let rows = |replica: &Replica<P>| replica.rows.values().map(|row| row.end).collect::<Vec<_>>();
        let paths = self.replica.iter().flat_map(|replica| replica.paths.keys().copied());
        paths.chain(self.replica.iter().flat_map(rows)).collect()
    }

    /// Returns the number of rows in the copied table.
    pub fn copied_rows(&self) -> usize {
        self.replica.as_ref().map_or(0, |replica| replica.rows.len())
    }

    /// Stores a piece of the leader's table, and acknowledges it.
    pub(super) fn on_table_copy(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, piece: TableCopy<P>) {
        if self.leads.is_some() {
            return;
        }
        if self.follows != Some(SubgroupLeader { subgroup: piece.subgroup, contact: Contact::bare(from) }) {
            return self.keep_early(from, EarlyMessage::Piece(piece));
        }
        let replica = self.replica.get_or_insert_with(|| Replica::new(piece.subgroup));
        let (copy, sequence) = (piece.copy, piece.sequence);
        let next = if replica.copy == copy { replica.sequence + 1 } else { 1 };
        // The leader resends a piece if its acknowledgement was lost.
        let is_repeated = replica.copy == copy && replica.sequence == sequence;
        let missed = !is_repeated && next != sequence;
        if !is_repeated && !missed {
            replica.apply(ctx.now, piece);
        }
        let answer = TableCopied { copy, sequence, missed };
        ctx.send(&Contact::bare(from), DirectoryMessage::TableCopied(answer));
    }

    /// Takes over the former leader's rows. Its publishers are still rebuilding their paths.
    ///
    /// After a handover, the new leader has the key. After a death, it asks the members that keep the key.
    pub(super) fn take_over(&mut self, ctx: &mut DirectoryCtx<'_, P>, subgroup: OverlayAddr) {
        let Some(replica) = self.replica.take().filter(|replica| replica.subgroup == subgroup) else { return };
        self.repairable = RepairablePaths::of_copies(ctx.now, replica.paths);
        self.sealed = replica.rows;
        let table_keys: Vec<_> = self.kept_keys.iter().map(|kept| kept.key).collect();
        self.unseal(ctx, &table_keys);
        self.ask_for_table_key(ctx, 0);
    }

    /// Opens copied rows with these keys. Rows that none of them opens stay sealed.
    pub(super) fn unseal(&mut self, ctx: &mut DirectoryCtx<'_, P>, table_keys: &[[u8; 32]]) {
        for (number, sealed) in std::mem::take(&mut self.sealed) {
            let row = table_keys.iter().find_map(|table_key| Row::of_copy(ctx.keys, table_key, &sealed));
            match row.filter(|row| row_number(&row.registration) == number) {
                // The publisher has announced it again, and that row is newer.
                Some(_) if self.rows.get(number).is_some() => {}
                Some(mut row) => {
                    row.inherit(ctx.now, self.row_lifetime, ctx.paths.people().is_circle());
                    ctx.emit(DirectoryEvent::Application(Event::RowAdded { row: number, payload: row.payload() }));
                    self.rows.put(number, row);
                    self.mark_changed(ctx, TablePart::Row(number));
                }
                None => drop(self.sealed.insert(number, sealed)),
            }
        }
        self.check_broken_later(ctx);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::run_at;
    use super::*;
    use crate::codec::List;

    #[test]
    fn a_candidate_stores_a_piece_that_came_before_the_news_of_its_leader() {
        let subgroup = OverlayAddr(1);
        let led_by = |peer: u32| Some(SubgroupLeader { subgroup, contact: Contact::bare(peer) });
        let piece = TableCopy {
            subgroup,
            copy: 7,
            sequence: 1,
            rows: List::default(),
            rows_gone: List::default(),
            paths: List::default(),
            paths_gone: List::default(),
            whole: true,
        };
        let mut candidate = Directory::new(1, Duration::from_secs(60));
        let out = run_at(Time(0), &mut candidate, |candidate, ctx| {
            candidate.follow(ctx, led_by(2), None);
            candidate.on_table_copy(ctx, 3, piece);
            candidate.follow(ctx, led_by(3), None);
        });
        let stored = TableCopied { copy: 7, sequence: 1, missed: false };
        assert_eq!(out.sent, [(3, DirectoryMessage::TableCopied(stored))]);
    }
}
