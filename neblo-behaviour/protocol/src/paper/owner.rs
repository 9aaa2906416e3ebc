//! The owner of a path. It publishes, searches and downloads (paths paper §3).

use std::collections::BTreeSet;
use std::time::Duration;

use super::upkeep::TOTAL_PING_WITHIN;
use super::{
    Connection, Content, DownloadRequest, Lookup, LookupResponse, Paper, PaperCtx, PaperEvent, PaperMessage,
    PaperTimer, Publish, Reference, TotalPing, message,
};
use crate::address::OverlayAddr;
use crate::codec::Blob;
use crate::context::{Peer, random_bytes};
use crate::interface::{
    Announcement, Answer, Failure, Hit, Limit, MAX_PUBLICATION, PublicationId, Search, Token, day_at, publication_id,
};

/// How long the owner waits for a download to begin.
const DOWNLOAD_WITHIN: Duration = Duration::from_secs(15);
/// Most publications of one peer, and most lookups and downloads in progress.
const MAX_CONTENTS: usize = 10_000;
const MAX_OPEN_REQUESTS: usize = 1_024;
/// Most commands that wait for one publication.
const MAX_WAITING_COMMANDS: usize = 16;
/// Up to this many publications, the list grows one at a time.
const MAX_EXACT_CAPACITY: usize = 4;
/// Paths that may fail in a row before the waiting commands do.
const MAX_FAILED_PATHS: u8 = 5;

/// This peer's path and publications.
#[derive(Debug, Default)]
pub(super) struct Own {
    /// "Each peer is associated to only a connection identifier."
    pub(super) connection: Option<Connection>,
    /// Publications, sorted by id.
    pub(super) contents: Vec<OwnContent>,
    /// Number of failed paths in a row.
    pub(super) failed_paths: u8,
}

impl Own {
    fn place(&self, id: &PublicationId) -> Result<usize, usize> {
        self.contents.binary_search_by(|content| content.id.cmp(id))
    }

    fn content(&self, id: &PublicationId) -> Option<&OwnContent> {
        self.place(id).ok().and_then(|at| self.contents.get(at)).filter(|content| !content.is_paused)
    }

    fn content_mut(&mut self, id: &PublicationId) -> Option<&mut OwnContent> {
        self.place(id).ok().and_then(|at| self.contents.get_mut(at))
    }

    fn add(&mut self, content: OwnContent) {
        if let Err(at) = self.place(&content.id) {
            if self.contents.len() < MAX_EXACT_CAPACITY {
                // Most peers publish little. A list would otherwise start with room for four.
                self.contents.reserve_exact(1);
            }
            self.contents.insert(at, content);
        }
    }

    fn take(&mut self, id: &PublicationId) -> Option<OwnContent> {
        self.place(id).ok().map(|at| self.contents.remove(at))
    }
}

#[derive(Debug)]
pub(super) struct OwnContent {
    id: PublicationId,
    announcement: Announcement,
    key: [u8; 32],
    tokens: Vec<Token>,
    /// Whether the leader has confirmed it.
    stored: bool,
    sent: bool,
    is_paused: bool,
}

impl OwnContent {
    fn content(&self) -> Content {
        Content {
            key: self.key,
            expiry_day: self.announcement.expiry_day,
            payload: Blob::new(self.announcement.payload.clone()).unwrap_or_default(),
        }
    }
}

/// A lookup. Responses do not name their lookup, so only one runs at a time, and the others queue.
#[derive(Debug)]
pub(super) struct OpenLookup {
    token: Token,
    query: Blob<{ MAX_PUBLICATION }>,
    window: Duration,
    limit: u16,
    found: BTreeSet<PublicationId>,
}

/// A download that has not begun.
#[derive(Debug)]
pub(super) struct OpenDownload {
    pub(super) token: Token,
    pub(super) content: [u8; 32],
}

impl<P: Peer> Paper<P> {
    fn own_connection(&mut self, ctx: &mut PaperCtx<'_, P>) -> Connection {
        *self.own.connection.get_or_insert_with(|| random_bytes(ctx.rng))
    }

    /// Returns the number of publications, and of those that a leader holds.
    pub fn publications(&self) -> (usize, usize) {
        (self.own.contents.len(), self.own.contents.iter().filter(|content| content.stored).count())
    }

    fn check_anonymity_set(&self, allow_weak: bool) -> Result<(), Failure> {
        let members = self.members();
        // The usual mechanism has the same limit (design D18).
        if members > 0 && members < 4 && !allow_weak { Err(Failure::TooWeak { members }) } else { Ok(()) }
    }

    /// Publishes (§3.1). A totalPing first shows whether the path works. If not, the owner creates another path and publishes
    /// everything again.
    pub fn announce(
        &mut self,
        ctx: &mut PaperCtx<'_, P>,
        token: Token,
        allow_weak: bool,
        announcement: Announcement,
    ) -> Result<(), Failure> {
        self.check_anonymity_set(allow_weak)?;
        announcement.check(ctx.unix)?;
        let key = ctx.keys.public(&announcement.secret);
        let id = publication_id(&key, announcement.expiry_day, &announcement.payload);
        self.resume(ctx, id);
        if let Some(known) = self.own.content_mut(&id) {
            if known.stored {
                ctx.out.emit(PaperEvent::Answer(token, Answer::Announced(id)));
            } else if known.tokens.len() < MAX_WAITING_COMMANDS {
                known.tokens.push(token);
            } else {
                return Err(Limit::Calls { what: "announcements of one publication", max: MAX_WAITING_COMMANDS }.into());
            }
            return Ok(());
        }
        if self.own.contents.len() >= MAX_CONTENTS {
            return Err(Limit::Held { what: "publications", max: MAX_CONTENTS }.into());
        }
        self.own.add(OwnContent {
            id,
            announcement,
            key,
            tokens: vec![token],
            stored: false,
            sent: false,
            is_paused: false,
        });
        self.publish_soon(ctx);
        Ok(())
    }

    /// Publishes everything that has waited. If this peer already has a path, it checks the path first.
    pub fn publish_soon(&mut self, ctx: &mut PaperCtx<'_, P>) {
        if self.members.is_none() || self.pinging.is_some() {
            return;
        }
        let connection = self.own_connection(ctx);
        if self.table.by_previous(&connection, None).is_none() || !self.config.restoration {
            self.publish_unsent(ctx);
        } else if self.own.contents.iter().any(|content| !content.sent) {
            self.send_total_ping(ctx);
        }
    }

    /// Sends unsent publications, then a totalPing. Its answer confirms that the leader has them.
    fn publish_unsent(&mut self, ctx: &mut PaperCtx<'_, P>) {
        let connection = self.own_connection(ctx);
        let unsent: Vec<_> = self
            .own
            .contents
            .iter_mut()
            .filter(|content| !content.is_paused)
            .filter_map(|content| (!std::mem::replace(&mut content.sent, true)).then(|| content.content()))
            .collect();
        if unsent.is_empty() {
            return;
        }
        let ttl = self.config.ttl;
        for content in unsent {
            let Some(next) = self.extend_path(ctx, &connection, None, ttl) else { return };
            self.send_own(ctx, next, PaperMessage::Publish(Publish { connection, ttl, content }));
        }
        self.send_total_ping(ctx);
    }

    /// Sends a message to the first hop of this peer's path. For a leader, this may be the leader itself.
    fn send_own(&mut self, ctx: &mut PaperCtx<'_, P>, next: P, message: PaperMessage<P>) {
        if next != self.me {
            return self.send(ctx, next, message);
        }
        let me = self.me;
        match message {
            PaperMessage::Publish(publish) => self.on_publish(ctx, me, publish),
            PaperMessage::TotalPing(ping) => self.on_total_ping(ctx, me, &ping),
            PaperMessage::DownloadRequest(request) => self.send_across(ctx, request),
            _ => {}
        }
    }

    /// Checks this peer's path after a change of leader. A totalPing shows whether the new leader knows the path.
    pub(super) fn check_own_path(&mut self, ctx: &mut PaperCtx<'_, P>) {
        if !self.config.restoration {
            return;
        }
        self.own.contents.iter_mut().for_each(|content| content.stored = false);
        if self.own.connection.is_some_and(|own| self.table.by_previous(&own, None).is_some()) {
            self.send_total_ping(ctx);
        } else {
            self.republish(ctx);
        }
    }

    fn send_total_ping(&mut self, ctx: &mut PaperCtx<'_, P>) {
        let connection = self.own_connection(ctx);
        let Some(next) = self.table.by_previous(&connection, None).map(|entry| entry.next) else { return };
        let number = self.next_number();
        self.pinging = Some(number);
        if !self.config.restoration {
            return self.on_own_path_checked(ctx);
        }
        ctx.out.arm(TOTAL_PING_WITHIN, PaperTimer::EndTotalPing(number));
        let ping = TotalPing { connection, to_leader: true, answer: false };
        self.send_own(ctx, next, PaperMessage::TotalPing(ping));
    }

    /// Handles the leader's answer: the path works, and the leader has everything.
    pub(super) fn on_own_path_checked(&mut self, ctx: &mut PaperCtx<'_, P>) {
        if self.pinging.take().is_none() {
            return;
        }
        self.own.failed_paths = 0;
        for content in self.own.contents.iter_mut().filter(|content| content.sent) {
            if !std::mem::replace(&mut content.stored, true) {
                ctx.out.emit(PaperEvent::Stored(content.id));
            }
            for token in std::mem::take(&mut content.tokens) {
                ctx.out.emit(PaperEvent::Answer(token, Answer::Announced(content.id)));
            }
        }
        if self.own.contents.iter().any(|content| !content.sent) {
            self.publish_unsent(ctx);
        }
    }

    pub(super) fn on_own_path_failed(&mut self, ctx: &mut PaperCtx<'_, P>, number: u64) {
        if self.pinging == Some(number) {
            self.republish(ctx);
        }
    }

    /// Creates another path with the same identifier, and "re-publishes all its contents" (§3.1). Peers on the old path delete
    /// their entries when their pings fail.
    pub(super) fn republish(&mut self, ctx: &mut PaperCtx<'_, P>) {
        self.pinging = None;
        let Some(connection) = self.own.connection else { return };
        // The old path may have led back to this peer. Answers on the new path would then follow its old entries.
        self.table.remove_path(&connection);
        for content in &mut self.own.contents {
            (content.sent, content.stored) = (false, false);
        }
        self.own.failed_paths = self.own.failed_paths.saturating_add(1);
        if self.own.failed_paths > MAX_FAILED_PATHS {
            self.own.failed_paths = 0;
            let waiting: Vec<_> =
                self.own.contents.iter_mut().flat_map(|content| std::mem::take(&mut content.tokens)).collect();
            for token in waiting {
                ctx.out.emit(PaperEvent::Answer(token, Answer::Failed(Failure::NoPath)));
            }
        }
        if self.members.is_some() && !self.own.contents.is_empty() {
            self.publish_unsent(ctx);
        }
    }

    /// Neither serves nor publishes a publication from now on.
    pub(crate) fn pause(&mut self, ctx: &mut PaperCtx<'_, P>, id: PublicationId) {
        let members = self.members();
        let Some(content) = self.own.content_mut(&id) else { return };
        content.is_paused = true;
        for token in std::mem::take(&mut content.tokens) {
            ctx.out.emit(PaperEvent::Answer(token, Answer::Failed(Failure::TooWeak { members })));
        }
    }

    pub(crate) fn resume(&mut self, ctx: &mut PaperCtx<'_, P>, id: PublicationId) {
        let Some(content) = self.own.content_mut(&id).filter(|content| content.is_paused) else { return };
        content.is_paused = false;
        content.sent = false;
        content.stored = false;
        self.publish_soon(ctx);
    }

    /// Withdraws a publication.
    ///
    /// The paper has no message for this. So the owner removes its path with a failure notification, and publishes everything else
    /// over another one.
    pub fn withdraw(&mut self, ctx: &mut PaperCtx<'_, P>, id: PublicationId) {
        let Some(gone) = self.own.take(&id) else { return };
        for token in gone.tokens {
            ctx.out.emit(PaperEvent::Answer(token, Answer::Failed(Failure::Gone)));
        }
        self.remove_own_path(ctx);
        self.republish(ctx);
    }

    /// Removes this peer's own path.
    pub(super) fn remove_own_path(&mut self, ctx: &mut PaperCtx<'_, P>) {
        let Some(connection) = self.own.connection else { return };
        let next = self.table.by_previous(&connection, None).map(|entry| entry.next);
        match next {
            Some(next) if next == self.me => self.remove_path_end(ctx, &connection, next),
            Some(next) => {
                let failure = message::Failure { connection, to_leader: true };
                self.send(ctx, next, PaperMessage::Failure(failure));
            }
            None => {}
        }
    }

    // ---- looking up ------------------------------------------------------------------------------------------

    /// Searches (§3.2).
    pub fn look_up(
        &mut self,
        ctx: &mut PaperCtx<'_, P>,
        token: Token,
        allow_weak: bool,
        search: Search,
    ) -> Result<(), Failure> {
        self.check_anonymity_set(allow_weak)?;
        let Search { query, limit, window } = search;
        if self.lookups.len() >= MAX_OPEN_REQUESTS {
            return Err(Limit::Calls { what: "searches", max: MAX_OPEN_REQUESTS }.into());
        }
        let query =
            Blob::<{ MAX_PUBLICATION }>::new(query).ok_or(Failure::Invalid("the query is longer than 8 KiB"))?;
        let request = self.next_number();
        self.lookups.insert(request, OpenLookup { token, query, window, limit, found: BTreeSet::new() });
        self.queued.push_back(request);
        if self.queued.len() == 1 {
            self.look_up_next(ctx);
        }
        Ok(())
    }

    fn look_up_next(&mut self, ctx: &mut PaperCtx<'_, P>) {
        let Some(request) = self.queued.front().copied() else { return };
        let Some((query, window)) = self.lookups.get(&request).map(|lookup| (lookup.query.clone(), lookup.window))
        else {
            self.queued.pop_front();
            return self.look_up_next(ctx);
        };
        ctx.out.arm(window, PaperTimer::EndRequest(request));
        let (connection, ttl) = (self.own_connection(ctx), self.config.ttl);
        let Some(next) = self.extend_path(ctx, &connection, None, ttl) else { return };
        let lookup = Lookup { connection, ttl, query };
        if next == self.me {
            self.on_lookup(ctx, next, lookup);
        } else {
            self.send(ctx, next, PaperMessage::Lookup(lookup));
        }
    }

    /// Handles a lookup-response to this peer. It belongs to the current lookup.
    pub(super) fn on_own_response(&mut self, ctx: &mut PaperCtx<'_, P>, response: LookupResponse<P>) {
        let request = self.queued.front().copied();
        let Some(lookup) = request.and_then(|request| self.lookups.get_mut(&request)) else { return };
        let LookupResponse { content, owner, last, .. } = response;
        let fresh = content.expiry_day >= day_at(ctx.unix);
        if !fresh || lookup.found.len() >= usize::from(lookup.limit) || !lookup.found.insert(content.id()) {
            return;
        }
        let reference = Blob::new(Reference { owner, last }.to_bytes());
        let Content { key, expiry_day, payload } = content;
        let subgroup = OverlayAddr::default();
        let hit = Hit { key, expiry_day, payload, subgroup, registration: 0, reference };
        // With this mechanism, requesters do not learn how many leaders there are.
        ctx.out.emit(PaperEvent::Answer(lookup.token, Answer::Hits { hits: vec![hit], answered: 0, asked: 0 }));
    }

    // ---- downloading -----------------------------------------------------------------------------------------

    /// Requests a download (§3.3).
    pub fn connect(
        &mut self,
        ctx: &mut PaperCtx<'_, P>,
        token: Token,
        allow_weak: bool,
        hit: &Hit,
    ) -> Result<(), Failure> {
        self.check_anonymity_set(allow_weak)?;
        let reference = hit.reference.as_ref().and_then(|bytes| Reference::<P>::from_bytes(bytes).ok());
        let Some(Reference { owner, last: owner_last }) = reference else {
            return Err(Failure::Invalid("this hit was not found by a lookup under the paper's policy"));
        };
        if self.downloads.len() >= MAX_OPEN_REQUESTS {
            return Err(Limit::Calls { what: "dials", max: MAX_OPEN_REQUESTS }.into());
        }
        let (content, ttl) = (hit.id().0, self.config.ttl);
        let requester = self.own_connection(ctx);
        // Use the path of the lookup. If it is gone, create another one.
        let entry = self.table.by_previous(&requester, None);
        let Some(next) = entry.map(|entry| entry.next).or_else(|| self.extend_path(ctx, &requester, None, ttl)) else {
            return Err(Failure::NoPath);
        };
        let request = self.next_number();
        self.downloads.insert(request, OpenDownload { token, content });
        ctx.out.arm(DOWNLOAD_WITHIN, PaperTimer::EndRequest(request));
        let mut asked = DownloadRequest { content, requester, owner, owner_last, requester_last: None };
        if self.is_leader(next) {
            // The path has no other peer, so this one is its last.
            asked.requester_last = Some(ctx.me.clone());
            self.send_across(ctx, asked);
        } else {
            self.send_own(ctx, next, PaperMessage::DownloadRequest(asked));
        }
        Ok(())
    }

    /// Cancels a lookup or download.
    pub fn cancel(&mut self, token: Token) {
        self.lookups.retain(|_, lookup| lookup.token != token);
        self.downloads.retain(|_, download| download.token != token);
    }

    pub(super) fn end_request(&mut self, ctx: &mut PaperCtx<'_, P>, request: u64) {
        if let Some(download) = self.downloads.remove(&request) {
            ctx.out.emit(PaperEvent::Answer(download.token, Answer::Failed(Failure::TimedOut)));
        }
        if let Some(lookup) = self.lookups.remove(&request) {
            ctx.out.emit(PaperEvent::Answer(lookup.token, Answer::LookupEnded { answered: 0, asked: 0 }));
        }
        if self.queued.front() == Some(&request) {
            self.queued.pop_front();
            self.look_up_next(ctx);
        }
    }

    pub(super) fn secret(&self, id: &PublicationId) -> Option<[u8; 32]> {
        self.own.content(id).map(|content| content.announcement.secret)
    }
}
