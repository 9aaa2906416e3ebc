//! Keeps paths working, with pings, failure notifications and totalPings (paths paper §3.1, §4). Handles changes of members and
//! leader.

use std::time::Duration;

use super::table::{Entry, RoutingTable};
use super::{Connection, Failure, Members, Paper, PaperCtx, PaperMessage, PaperTimer, Ping, Replace, TotalPing};
use crate::context::{Contact, Peer};

/// Time-out of a ping.
const PING_WITHIN: Duration = Duration::from_secs(2);
/// Time-out of a totalPing. Tuned by hand: twenty hops of 100 ms in each direction.
pub(super) const TOTAL_PING_WITHIN: Duration = Duration::from_secs(4);
/// How long an owner waits until all members have received the leader's broadcast.
const REPUBLISH_AFTER: Duration = Duration::from_millis(500);

impl<P: Peer> Paper<P> {
    /// Pings all neighbours on paths: "For each entry, it will send a ping message to the previous and the following peer."
    pub(super) fn ping_neighbours(&mut self, ctx: &mut PaperCtx<'_, P>) {
        if self.members.is_none() {
            self.has_ping_timer = false;
            return;
        }
        ctx.out.arm(self.config.timer, PaperTimer::PingNeighbours);
        let me = self.me;
        let entries = self.table.all().flat_map(|(connection, entry)| {
            [entry.previous, Some(entry.next)].into_iter().flatten().map(move |peer| (connection, peer))
        });
        let ends = self.leader.ends();
        self.unanswered = entries.chain(ends).filter(|(_, peer)| *peer != me).collect();
        if self.unanswered.is_empty() {
            return;
        }
        for (connection, peer) in self.unanswered.clone() {
            self.send(ctx, peer, PaperMessage::Ping(Ping { connection, answer: false }));
        }
        ctx.out.arm(PING_WITHIN, PaperTimer::FailSilentNeighbours);
    }

    /// Handles a ping. A peer that has restarted has no entry for it, and does not answer.
    pub(super) fn on_ping(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, ping: &Ping) {
        let connection = ping.connection;
        if ping.answer {
            self.unanswered.remove(&(connection, from));
            return;
        }
        let on_path =
            self.table.entries_of(&connection).any(|entry| entry.previous == Some(from) || entry.next == from);
        if on_path || self.leader.end(&connection) == Some(from) {
            self.send(ctx, from, PaperMessage::Ping(Ping { connection, answer: true }));
        }
    }

    /// Handles missing answers: "If a peer detects a connection failure, it generates a RW failure notification."
    pub(super) fn fail_silent_neighbours(&mut self, ctx: &mut PaperCtx<'_, P>) {
        for (connection, peer) in std::mem::take(&mut self.unanswered) {
            if self.leader.end(&connection) == Some(peer) {
                self.forget_path(ctx, &connection);
            }
            let entries: Vec<_> = self.table.entries_of(&connection).cloned().collect();
            for entry in entries {
                if entry.previous == Some(peer) {
                    self.fail_towards_leader(ctx, connection, &entry);
                } else if entry.next == peer {
                    self.fail_towards_owner(ctx, connection, &entry);
                }
            }
        }
    }

    /// Deletes the entry of a failed path, and tells the peers between this one and the leader.
    fn fail_towards_leader(&mut self, ctx: &mut PaperCtx<'_, P>, connection: Connection, entry: &Entry<P>) {
        self.table.remove(&connection, entry);
        self.send(ctx, entry.next, PaperMessage::Failure(Failure { connection, to_leader: true }));
    }

    /// Deletes the entry of a failed path, and tells the peers between this one and the owner. The owner publishes again.
    fn fail_towards_owner(&mut self, ctx: &mut PaperCtx<'_, P>, connection: Connection, entry: &Entry<P>) {
        self.table.remove(&connection, entry);
        match entry.previous {
            Some(previous) => {
                self.send(ctx, previous, PaperMessage::Failure(Failure { connection, to_leader: false }));
            }
            None => self.republish(ctx),
        }
    }

    pub(super) fn on_failure(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, failure: &Failure) {
        let connection = failure.connection;
        if !failure.to_leader {
            if let Some(entry) = self.table.by_next(&connection, from).cloned() {
                self.fail_towards_owner(ctx, connection, &entry);
            }
            return;
        }
        if self.leader.end(&connection) == Some(from) {
            self.forget_path(ctx, &connection);
        } else if let Some(entry) = self.table.by_previous(&connection, Some(from)).cloned() {
            self.fail_towards_leader(ctx, connection, &entry);
        }
    }

    /// Deletes a failed path at the leader, with all its publications.
    pub(super) fn remove_path_end(&mut self, ctx: &mut PaperCtx<'_, P>, connection: &Connection, last: P) {
        if self.leader.end(connection) == Some(last) {
            self.forget_path(ctx, connection);
        }
    }

    // ---- totalPing -------------------------------------------------------------------------------------------

    /// Handles a ping over the whole path, or its answer.
    pub(super) fn on_total_ping(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, ping: &TotalPing) {
        let connection = ping.connection;
        if !ping.to_leader {
            self.on_total_ping_to_owner(ctx, from, ping);
        } else if self.leader.end(&connection) == Some(from) && self.leads() {
            self.on_total_ping_to_leader(ctx, from, ping);
        } else if let Some(next) = self.table.by_previous(&connection, Some(from)).map(|entry| entry.next) {
            self.send(ctx, next, PaperMessage::TotalPing(ping.clone()));
        }
    }

    /// Answers an owner's ping, or handles its answer, at this leader.
    fn on_total_ping_to_leader(&mut self, ctx: &mut PaperCtx<'_, P>, last: P, ping: &TotalPing) {
        let connection = ping.connection;
        if ping.answer {
            self.send_waiting_responses(ctx, &connection);
        } else if last == self.me {
            self.on_own_path_checked(ctx);
        } else {
            let answer = TotalPing { connection, to_leader: false, answer: true };
            self.send(ctx, last, PaperMessage::TotalPing(answer));
        }
    }

    fn on_total_ping_to_owner(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, ping: &TotalPing) {
        let connection = ping.connection;
        match self.table.by_next(&connection, from).map(|entry| entry.previous) {
            Some(Some(previous)) => self.send(ctx, previous, PaperMessage::TotalPing(ping.clone())),
            Some(None) if ping.answer => self.on_own_path_checked(ctx),
            Some(None) => {
                let answer = TotalPing { connection, to_leader: true, answer: true };
                self.send(ctx, from, PaperMessage::TotalPing(answer));
            }
            None => {}
        }
    }

    pub(super) fn end_total_ping(&mut self, ctx: &mut PaperCtx<'_, P>, number: u64) {
        self.on_own_path_failed(ctx, number);
        self.on_owner_path_failed(ctx, number);
    }

    /// Handles the leader's broadcast that a path has failed. The owner publishes again, and peers on the path delete their
    /// entries.
    pub(super) fn on_path_failed(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, connection: Connection) {
        if !self.is_leader(from) {
            return;
        }
        self.table.remove_path(&connection);
        if self.own.connection == Some(connection) {
            // Wait. A peer that receives the broadcast late would delete the entry of the next path.
            ctx.out.arm(REPUBLISH_AFTER, PaperTimer::Republish);
        }
    }

    // ---- leaving ---------------------------------------------------------------------------------------------

    /// Leaves the subgroup: "It will get in touch with the previous and the following peer associated to each table entry in order
    /// to update their entries."
    pub fn leave(&mut self, ctx: &mut PaperCtx<'_, P>) {
        self.remove_own_path(ctx);
        if self.leads() {
            if let Some(heir) = self.first_candidate() {
                self.send_table(ctx, &heir);
            }
            self.stop_leading(ctx);
        }
        let entries: Vec<_> = self.table.all().map(|(connection, entry)| (connection, entry.clone())).collect();
        for (connection, entry) in entries {
            if let Some(previous) = entry.previous {
                let (before, after) = (self.contact(ctx, previous), self.contact(ctx, entry.next));
                let to_previous = Replace { connection, next: true, by: after };
                self.send(ctx, previous, PaperMessage::Replace(to_previous));
                let to_next = Replace { connection, next: false, by: before };
                self.send(ctx, entry.next, PaperMessage::Replace(to_next));
            }
            self.table.remove(&connection, &entry);
        }
        self.members = None;
    }

    fn first_candidate(&self) -> Option<Contact<P>> {
        self.members.as_ref().and_then(|members| members.others(self.me).next()).cloned()
    }

    pub(super) fn on_replace(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, replace: Replace<P>) {
        let Replace { connection, next, by } = replace;
        if !next && self.leader.end(&connection) == Some(from) {
            // The sender was the path's last peer.
            return self.leader.set_end(connection, by.peer);
        }
        let names_sender = |entry: &&Entry<P>| if next { entry.next == from } else { entry.previous == Some(from) };
        let Some(entry) = self.table.entries_of(&connection).find(names_sender).cloned() else { return };
        self.table.remove(&connection, &entry);
        let changed = if next {
            Entry { next: by.peer, previous: entry.previous }
        } else {
            Entry { next: entry.next, previous: Some(by.peer) }
        };
        let shares_link = |other: &Entry<P>| other.next == changed.next || other.previous == changed.previous;
        let uses_link_twice = self.table.entries_of(&connection).any(shares_link);
        let leads_nowhere = changed.next == self.me && !self.leads() || changed.previous == Some(self.me);
        if !uses_link_twice && !leads_nowhere {
            self.table.insert(connection, changed);
        } else if next {
            self.fail_towards_owner(ctx, connection, &entry);
        } else {
            self.fail_towards_leader(ctx, connection, &entry);
        }
    }

    // ---- another leader --------------------------------------------------------------------------------------

    /// Adapts to a new subgroup or leader.
    ///
    /// In another subgroup, all paths are gone. In the same subgroup, paths now end at the new leader, which has a copy of the
    /// table (§4). Owners check their path, and publish again if it has failed.
    pub(super) fn on_leader_change(&mut self, ctx: &mut PaperCtx<'_, P>, before: Option<&Members<P>>) {
        let now = self.members.clone();
        let in_same_subgroup = before.zip(now.as_ref()).filter(|(before, now)| before.subgroup == now.subgroup);
        let was_leader = before.is_some_and(|before| before.leader.peer == self.me);
        if was_leader && !self.leads() {
            if let Some((_, now)) = in_same_subgroup {
                self.send_table(ctx, &now.leader);
            }
            self.stop_leading(ctx);
        }
        if let Some((before, now)) = in_same_subgroup {
            self.move_paths(ctx, before.leader.peer, now.leader.peer);
        } else if now.is_some() {
            self.enter_subgroup(ctx);
        }
    }

    /// Lets all paths end at the new leader.
    fn move_paths(&mut self, ctx: &mut PaperCtx<'_, P>, old_leader: P, new_leader: P) {
        for entry in self.table.all_mut().filter(|entry| entry.next == old_leader) {
            entry.next = new_leader;
        }
        // The new leader may have been a relay on these paths.
        if self.leads() {
            self.adopt_table_copy(ctx);
            self.copy_to_new_candidates(ctx);
        } else if !self.own.contents.is_empty() {
            self.pinging = None;
            self.check_own_path(ctx);
        }
    }

    fn enter_subgroup(&mut self, ctx: &mut PaperCtx<'_, P>) {
        self.table = RoutingTable::default();
        self.table_copy.clear();
        if self.leads() {
            self.copy_to_new_candidates(ctx);
        }
        self.republish(ctx);
    }
}
