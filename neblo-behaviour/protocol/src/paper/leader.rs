//! The leader. It keeps a table of (identifier, publication, last peer), and copies it to candidates (paths paper §3.1, §4). It
//! sends lookups to all leaders, and their responses to the requester (§3.2).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use derive_where::derive_where;

use super::upkeep::TOTAL_PING_WITHIN;
use super::{
    Connection, Content, Lookup, LookupResponse, Paper, PaperCast, PaperCtx, PaperEvent, PaperMessage, PaperTimer,
    PathFailed, Publish, Table, TableRow, TotalPing,
};
use crate::codec::{Blob, from_bytes, to_bytes};
use crate::context::{Contact, Peer, random_bytes};
use crate::interface::{Event, PublicationId, Verdict, day_at, read_key_query};

/// Most rows, paths and searches kept.
const MAX_ROWS: usize = 200_000;
const MAX_PATHS: usize = 65_536;
const MAX_SEARCHES: usize = 256;
/// Most responses that wait for one totalPing.
const MAX_WAITING_RESPONSES: usize = 256;
/// How long the leader waits until the application answers a search. The usual mechanism waits as long.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Most hits for one lookup.
const MAX_HITS: u16 = 256;
/// Largest age of a lookup in seconds. Tuned by hand: clocks differ, and the multicast takes time.
const MAX_AGE_SECONDS: u64 = 600;
/// Most lookups that a leader remembers.
pub(super) const MAX_SEEN: usize = 8_192;
/// How long a leader remembers a lookup. Then the lookup is too old by any allowed clock.
pub(super) const SEEN_FOR: Duration = Duration::from_secs(2 * MAX_AGE_SECONDS + 1);
/// Number of candidates with a copy of the table (paths paper §4).
const TABLE_COPIES: usize = 2;

#[derive(Debug)]
struct Row {
    connection: Connection,
    content: Content,
}

/// The leader's table.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Leader<P> {
    rows: BTreeMap<u64, Row>,
    by_content: BTreeMap<(Connection, PublicationId), u64>,
    /// The key and the number of each row.
    by_key: BTreeSet<([u8; 32], u64)>,
    /// The last peer of each path that ends here. On the leader's own path, this may be the leader itself.
    ends: BTreeMap<Connection, P>,
    /// Searches that the application has not answered yet.
    searches: BTreeMap<u64, Search<P>>,
}

/// A lookup that this leader answers.
#[derive(Clone, Debug)]
struct Search<P> {
    /// The requester's leader. `None` if it is this one.
    leader: Option<Contact<P>>,
    requester: Connection,
}

/// A publication that matches a search.
#[derive(Debug)]
struct Match<P> {
    search: Search<P>,
    content: Content,
}

impl<P: Peer> Leader<P> {
    pub(super) fn rows(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn end(&self, connection: &Connection) -> Option<P> {
        self.ends.get(connection).copied()
    }

    pub(super) fn ends(&self) -> impl Iterator<Item = (Connection, P)> {
        self.ends.iter().map(|(connection, last)| (*connection, *last))
    }

    pub(super) fn set_end(&mut self, connection: Connection, last: P) {
        self.ends.insert(connection, last);
    }
}

/// A check of an owner's path, and the responses that wait for it.
#[derive(Debug)]
pub(super) struct PathCheck<P> {
    number: u64,
    waiting: Vec<Match<P>>,
}

impl<P: Peer> Paper<P> {
    pub(super) fn on_publish(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, publish: Publish) {
        let connection = publish.connection;
        if self.leads() {
            self.store(ctx, from, publish);
            return;
        }
        let ttl = self.next_ttl(ctx, publish.ttl);
        if let Some(next) = self.extend_path(ctx, &connection, Some(from), ttl) {
            self.send(ctx, next, PaperMessage::Publish(Publish { ttl, ..publish }));
        }
    }

    fn store(&mut self, ctx: &mut PaperCtx<'_, P>, last: P, publish: Publish) {
        let Publish { connection, content, .. } = publish;
        let is_expired = content.expiry_day < day_at(ctx.unix);
        let has_room = self.leader.rows.len() < MAX_ROWS && self.leader.ends.len() < MAX_PATHS;
        if is_expired || !has_room {
            return;
        }
        self.leader.ends.insert(connection, last);
        let table_row = TableRow { connection, last: self.contact(ctx, last), content: Some(content.clone()) };
        if let Entry::Vacant(entry) = self.leader.by_content.entry((connection, content.id())) {
            let row = u64::from_be_bytes(random_bytes(ctx.rng));
            entry.insert(row);
            self.leader.by_key.insert((content.key, row));
            let payload = content.payload.clone().into_inner();
            ctx.out.emit(PaperEvent::Application(Event::RowAdded { row, payload }));
            self.leader.rows.insert(row, Row { connection, content });
        }
        self.copy_changes(ctx, &[table_row], &[]);
    }

    /// Removes a path, and everything that its owner has published over it.
    pub(super) fn forget_path(&mut self, ctx: &mut PaperCtx<'_, P>, connection: &Connection) {
        if self.leader.ends.remove(connection).is_none() {
            return;
        }
        let gone: Vec<u64> =
            self.leader.rows.iter().filter(|(_, row)| row.connection == *connection).map(|(row, _)| *row).collect();
        for row in gone {
            if let Some(found) = self.leader.rows.remove(&row) {
                self.leader.by_content.remove(&(found.connection, found.content.id()));
                self.leader.by_key.remove(&(found.content.key, row));
            }
            ctx.out.emit(PaperEvent::Application(Event::RowRemoved { row }));
        }
        self.copy_changes(ctx, &[], &[*connection]);
    }

    /// Reports all rows again, because an application has just begun to listen.
    pub fn replay(&self, ctx: &mut PaperCtx<'_, P>) {
        ctx.out.emit(PaperEvent::Application(Event::RowsCleared));
        for (row, found) in &self.leader.rows {
            let payload = found.content.payload.clone().into_inner();
            ctx.out.emit(PaperEvent::Application(Event::RowAdded { row: *row, payload }));
        }
    }

    // ---- lookups ---------------------------------------------------------------------------------------------

    pub(super) fn on_lookup(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, lookup: Lookup) {
        let connection = lookup.connection;
        if !self.leads() {
            let ttl = self.next_ttl(ctx, lookup.ttl);
            if let Some(next) = self.extend_path(ctx, &connection, Some(from), ttl) {
                self.send(ctx, next, PaperMessage::Lookup(Lookup { ttl, ..lookup }));
            }
            return;
        }
        if self.leader.ends.len() >= MAX_PATHS && !self.leader.ends.contains_key(&connection) {
            return;
        }
        if self.leader.ends.insert(connection, from).is_none() {
            let table_row = TableRow { connection, last: self.contact(ctx, from), content: None };
            self.copy_changes(ctx, &[table_row], &[]);
        }
        let cast = PaperCast {
            asker: ctx.me.clone(),
            identity: Blob::new(ctx.keys.identity()).unwrap_or_default(),
            lookup: lookup.clone(),
            nonce: random_bytes(ctx.rng),
            sent: ctx.unix,
            signature: Blob::default(),
        };
        self.seen.insert(ctx.now, cast.nonce);
        ctx.out.emit(PaperEvent::Multicast(to_bytes(&cast.sign(ctx.keys))));
        self.search(ctx, None, lookup);
    }

    /// Handles a lookup from the multicast.
    pub fn on_multicast(&mut self, ctx: &mut PaperCtx<'_, P>, bytes: &[u8]) -> Verdict {
        let Ok(cast) = from_bytes::<PaperCast<P>>(bytes) else { return Verdict::Reject };
        if cast.sent.abs_diff(ctx.unix) > MAX_AGE_SECONDS || self.seen.contains(&cast.nonce) {
            return Verdict::Ignore;
        }
        if !cast.is_valid(ctx.keys) {
            return Verdict::Reject;
        }
        self.seen.insert(ctx.now, cast.nonce);
        if self.leads() && cast.asker.peer != self.me {
            self.search(ctx, Some(cast.asker), cast.lookup);
        }
        Verdict::Accept
    }

    /// Searches the index. `leader` is the requester's leader, or `None` for this one.
    fn search(&mut self, ctx: &mut PaperCtx<'_, P>, leader: Option<Contact<P>>, lookup: Lookup) {
        if self.leader.rows.is_empty() || self.leader.searches.len() >= MAX_SEARCHES {
            return;
        }
        let ask = self.next_number();
        self.leader.searches.insert(ask, Search { leader, requester: lookup.connection });
        let query = lookup.query.into_inner();
        if let Some(key) = read_key_query(&query) {
            // Publishers prove nothing here, so a row may claim another's key. Its stream then fails the handshake.
            let rows = self.leader.by_key.range((key, 0)..=(key, u64::MAX));
            let rows: Vec<_> = rows.take(usize::from(MAX_HITS)).map(|(_, row)| *row).collect();
            return self.answer(ctx, ask, &rows);
        }
        ctx.out.arm(ANSWER_WITHIN, PaperTimer::EndSearch(ask));
        ctx.out.emit(PaperEvent::Application(Event::DirectoryAsked { ask, query, limit: MAX_HITS }));
    }

    /// Handles the application's answer: the rows that match. The leader checks the owner's path before it sends a lookup-response
    /// (§3.2).
    pub fn answer(&mut self, ctx: &mut PaperCtx<'_, P>, ask: u64, rows: &[u64]) {
        let Some(search) = self.leader.searches.remove(&ask) else { return };
        for row in rows.iter().take(usize::from(MAX_HITS)) {
            let Some(found) = self.leader.rows.get(row) else { continue };
            let owner = found.connection;
            let found = Match { search: search.clone(), content: found.content.clone() };
            if self.leader.end(&owner) == Some(self.me) || !self.config.restoration {
                self.send_lookup_response(ctx, &owner, found);
            } else {
                self.check_owner_path(ctx, owner, found);
            }
        }
    }

    /// Checks whether the path of a publication's owner works. The response waits for the result.
    fn check_owner_path(&mut self, ctx: &mut PaperCtx<'_, P>, owner: Connection, found: Match<P>) {
        if let Some(check) = self.path_checks.get_mut(&owner) {
            if check.waiting.len() < MAX_WAITING_RESPONSES {
                check.waiting.push(found);
            }
            return;
        }
        let number = self.next_number();
        self.path_checks.insert(owner, PathCheck { number, waiting: vec![found] });
        ctx.out.arm(TOTAL_PING_WITHIN, PaperTimer::EndTotalPing(number));
        if let Some(last) = self.leader.end(&owner) {
            let ping = TotalPing { connection: owner, to_leader: false, answer: false };
            self.send(ctx, last, PaperMessage::TotalPing(ping));
        }
    }

    fn send_lookup_response(&mut self, ctx: &mut PaperCtx<'_, P>, owner: &Connection, found: Match<P>) {
        let Some(last) = self.leader.end(owner).map(|last| self.contact(ctx, last)) else { return };
        let Match { search, content } = found;
        let response = LookupResponse { requester: search.requester, content, owner: *owner, last };
        match search.leader {
            Some(leader) => ctx.out.send(&leader, PaperMessage::LookupResponse(response)),
            None => self.on_lookup_response(ctx, self.me, response),
        }
    }

    /// Sends the responses that have waited for the owner's answer.
    pub(super) fn send_waiting_responses(&mut self, ctx: &mut PaperCtx<'_, P>, connection: &Connection) {
        for found in self.path_checks.remove(connection).map(|check| check.waiting).unwrap_or_default() {
            self.send_lookup_response(ctx, connection, found);
        }
    }

    /// Tells all members that the owner's path has failed, so that its owner publishes again (§3.2).
    pub(super) fn on_owner_path_failed(&mut self, ctx: &mut PaperCtx<'_, P>, number: u64) {
        let found = self.path_checks.iter().find(|(_, check)| check.number == number);
        let Some(connection) = found.map(|(connection, _)| *connection) else { return };
        self.path_checks.remove(&connection);
        self.forget_path(ctx, &connection);
        for other in self.members.iter().flat_map(|members| members.others(self.me)) {
            ctx.out.send(other, PaperMessage::PathFailed(PathFailed { connection }));
        }
    }

    /// Forwards a lookup-response. It goes to the requester's leader, then down the requester's path.
    pub(super) fn on_lookup_response(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, response: LookupResponse<P>) {
        let requester = response.requester;
        // A leader's own path may lead back to the leader. A response that has come down this path must not go down again.
        match self.table.by_next(&requester, from).map(|entry| entry.previous) {
            Some(None) => self.on_own_response(ctx, response),
            Some(Some(previous)) => self.send(ctx, previous, PaperMessage::LookupResponse(response)),
            None => match self.leader.end(&requester).filter(|_| self.leads()) {
                Some(last) if last == self.me => self.on_own_response(ctx, response),
                Some(last) => self.send(ctx, last, PaperMessage::LookupResponse(response)),
                None => {}
            },
        }
    }

    // ---- copies of the table ---------------------------------------------------------------------------------

    fn candidates(&self) -> Vec<Contact<P>> {
        self.members.iter().flat_map(|members| members.others(self.me).take(TABLE_COPIES).cloned()).collect()
    }

    fn whole_table(&self, ctx: &PaperCtx<'_, P>) -> Vec<TableRow<P>> {
        let row = |connection: Connection, content| {
            let last = self.leader.end(&connection).map(|last| self.contact(ctx, last))?;
            Some(TableRow { connection, last, content })
        };
        let contents = self.leader.rows.values().filter_map(|found| row(found.connection, Some(found.content.clone())));
        let published: BTreeSet<_> = self.leader.rows.values().map(|found| found.connection).collect();
        let bare = self.leader.ends.keys().filter(|connection| !published.contains(*connection));
        contents.chain(bare.filter_map(|connection| row(*connection, None))).collect()
    }

    fn copy_changes(&mut self, ctx: &mut PaperCtx<'_, P>, rows: &[TableRow<P>], gone: &[Connection]) {
        for candidate in
            self.candidates().iter().filter(|candidate| self.candidates_with_copy.contains(&candidate.peer))
        {
            for table in Table::changes(rows, gone) {
                ctx.out.send(candidate, PaperMessage::Table(table));
            }
        }
    }

    /// Sends the whole table to new candidates.
    pub(super) fn copy_to_new_candidates(&mut self, ctx: &mut PaperCtx<'_, P>) {
        let candidates = self.candidates();
        self.candidates_with_copy.retain(|peer| candidates.iter().any(|candidate| candidate.peer == *peer));
        for candidate in candidates {
            if !self.candidates_with_copy.contains(&candidate.peer) {
                self.candidates_with_copy.push(candidate.peer);
                self.send_table(ctx, &candidate);
            }
        }
    }

    pub(super) fn send_table(&self, ctx: &mut PaperCtx<'_, P>, to: &Contact<P>) {
        for table in Table::whole(&self.whole_table(ctx)) {
            ctx.out.send(to, PaperMessage::Table(table));
        }
    }

    pub(super) fn on_table(&mut self, ctx: &mut PaperCtx<'_, P>, from: P, table: Table<P>) {
        let led = self.leads();
        // Otherwise, anybody could change the table.
        if !self.is_leader(from) && self.former_leader != Some(from) {
            return;
        }
        if table.whole {
            self.table_copy.clear();
        }
        self.table_copy.retain(|row| !table.gone.contains(&row.connection));
        for row in table.rows.into_inner() {
            let same = |other: &TableRow<P>| other.connection == row.connection && other.content == row.content;
            self.table_copy.retain(|other| !same(other));
            if self.table_copy.len() < MAX_ROWS {
                self.table_copy.push(row);
            }
        }
        if led {
            self.adopt_table_copy(ctx);
        }
    }

    /// Turns the copy of the table into this new leader's own table.
    pub(super) fn adopt_table_copy(&mut self, ctx: &mut PaperCtx<'_, P>) {
        let me = self.me;
        for row in std::mem::take(&mut self.table_copy) {
            if self.leader.ends.contains_key(&row.connection) && row.content.is_none() {
                continue;
            }
            let mut last = row.last.peer;
            if last == me {
                // This peer was the last one on the path. Now it is the peer before this one. The leader's own path has none.
                let entry = self.table.entries_of(&row.connection).find(|entry| entry.next == me).cloned();
                last = entry.and_then(|entry| entry.previous).unwrap_or(me);
            }
            match row.content {
                Some(content) => {
                    self.store(ctx, last, Publish { connection: row.connection, ttl: 0, content });
                }
                None => self.leader.set_end(row.connection, last),
            }
        }
        // Paths that now end here need no entries.
        let ended: Vec<_> = self
            .table
            .all()
            .filter(|(_, entry)| entry.next == me && entry.previous.is_some())
            .map(|(connection, entry)| (connection, entry.clone()))
            .collect();
        for (connection, entry) in ended {
            self.table.remove(&connection, &entry);
        }
    }

    pub(super) fn stop_leading(&mut self, ctx: &mut PaperCtx<'_, P>) {
        self.leader = Leader::default();
        self.path_checks.clear();
        self.candidates_with_copy.clear();
        ctx.out.emit(PaperEvent::Application(Event::RowsCleared));
    }
}
