//! Searches, and requests streams to publishers (paths paper §3.2, §3.3).
//!
//! A requested stream has four stages:
//!
//! ```text
//!         request sent         leader is ready
//! Waiting ───────────▶ Asking ────────────────▶ Opening
//!    ▲                   │ publisher is gone       │ a peer refuses
//!    └──── Resting ◀─────┴─────────────────────────┘
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use super::{AnonymitySet, Client, ClientCtx, ClientEvent, ClientTimer};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::codec::Blob;
use crate::context::{Peer, Time, random_bytes};
use crate::interface::{Answer, Failure, Hit, Limit, MAX_PUBLICATION, Purpose, Refusal, Search, Token, day_at};
use crate::leader_rpc::{Hits, LONGEST_WINDOW, LeaderRequest, Lookup, Resolve, Resolved, SealedResolve};

/// Most open lookups, and most requested streams.
const MAX_OPEN_REQUESTS: usize = 1_024;
/// Extends a lookup's deadline, because its path may have to be built first.
const PATH_SETUP_ALLOWANCE: Duration = Duration::from_secs(12);
/// Shortest window of a lookup that is sent late. Tuned by hand: leaders answer within tenths of a second.
const LEAST_WINDOW: Duration = Duration::from_secs(1);
/// Time for a leader's last hits to arrive. Tuned by hand: a round trip over a path.
const LAST_HITS_WITHIN: Duration = Duration::from_millis(250);
/// Time after which the requester resends an unanswered lookup. Tuned by hand: the first leaders answer within tenths of a second.
const RESEND_LOOKUP_AFTER: Duration = Duration::from_millis(1_500);
/// Time after which a leader's reports on a lookup count as stopped. Tuned by hand: it reports every second, at most an eighth late.
const REPORTS_STOP_AFTER: Duration = Duration::from_millis(2_200);
/// Time after which the requester resends an unanswered request for a stream.
///
/// Tuned by hand: leaders answer sooner, even if they wait for the publisher to announce again.
const RESEND_AFTER: Duration = Duration::from_millis(2_500);
/// Time-out for preparing a stream, including path setup and retries.
const CONNECT_WITHIN: Duration = Duration::from_secs(15);
/// Waits before the requester asks for a refused stream again.
///
/// Tuned by hand: relays detect a dead peer and repair the path within about two seconds.
const RETRY: Backoff = Backoff { first: Duration::from_millis(500), longest: CONNECT_WITHIN };
/// Retries after the leader says that a publication is gone. Tuned by hand: 3.5 s are enough to repair a path.
const RETRIES_IF_GONE: u32 = 3;

#[derive(Debug)]
pub(super) struct OpenLookup {
    pub(super) token: Token,
    /// When it was last sent over the present path.
    sent_at: Option<Time>,
    /// Whether it was sent over this path more than once.
    is_resent: bool,
    /// When the leader last reported.
    heard_at: Time,
    /// Whether it has reported without news. Only then does its silence mean anything.
    has_regular_reports: bool,
    /// Whether the subgroup is large enough, or need not be.
    pub(super) may_send: bool,
    request: Lookup,
    window: Duration,
    /// The end of the window.
    until: Time,
    /// When the lookup fails, if no leader has answered by then.
    fails_at: Time,
    answered: u32,
    asked: u32,
}

impl OpenLookup {
    /// Records that it was sent. Returns the timers to set.
    fn mark_sent(&mut self, now: Time) -> [(Duration, ClientTimer); 2] {
        self.sent_at = Some(now);
        let (request, window) = (self.request.request, Duration::from_millis(u64::from(self.request.window)));
        // The leader sends its last hits at the end, and its timer may be an eighth late.
        let late = LEAST_WINDOW.max(window / 8 + LAST_HITS_WITHIN);
        [(window + late, ClientTimer::EndRequest(request)), (RESEND_LOOKUP_AFTER, ClientTimer::Resend(request))]
    }

    /// Lets the lookup wait for the next path.
    pub(super) fn forget_path(&mut self) {
        (self.sent_at, self.is_resent) = (None, false);
    }
}

/// A stream that this peer has requested.
#[derive(Debug)]
pub(super) struct PendingStream<P> {
    pub(super) token: Token,
    /// The member that serves it in the open. It must not be the first relay too.
    server: Option<P>,
    /// Whether the subgroup is large enough, or need not be.
    pub(super) may_send: bool,
    stage: Stage,
    /// When the request to the leader was last sent.
    sent_at: Time,
    resolve: Resolve,
    /// An early stream is open, and nobody has refused it yet.
    early: bool,
    /// A peer has refused this try's early stream as full.
    is_early_full: bool,
    /// False once the leader has named another ticket. An early stream could then spend the ticket of every try.
    may_open_early: bool,
    /// How often a peer has refused it.
    refused: u32,
    /// How often the leader did not know the publisher.
    ///
    /// The count is separate, because a refusal often arrives before the leader hears of the broken path.
    gone: u32,
    /// When the stream fails, if it is not open by then.
    until: Time,
}

impl<P> PendingStream<P> {
    /// Records that the request to the leader was sent. Returns the timer to set.
    fn mark_sent(&mut self, now: Time) -> (Duration, ClientTimer) {
        if self.stage == Stage::Waiting {
            self.stage = Stage::Asking;
        }
        self.sent_at = now;
        (RESEND_AFTER, ClientTimer::Resend(self.resolve.request))
    }

    /// Returns whether the leader has yet to prepare it.
    pub(super) fn needs_leader(&self) -> bool {
        !matches!(self.stage, Stage::Opening { .. })
    }

    /// Lets an unanswered request wait for the next path.
    pub(super) fn forget_path(&mut self) {
        if self.stage == Stage::Asking {
            self.stage = Stage::Waiting;
        }
    }
}

/// The progress of a requested stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The request to the leader waits for a path, or for a large enough subgroup.
    Waiting,
    /// The leader is preparing the stream.
    Asking,
    /// The stream is being opened.
    Opening {
        /// The publisher's ticket, from the leader's answer.
        publisher_ticket: Option<[u8; 16]>,
    },
    /// The leader did not know the publisher, or a peer refused the stream. The retry is pending.
    Resting,
}

impl<P: Peer> Client<P> {
    /// Searches at all leaders.
    pub fn look_up(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        anonymity_set: AnonymitySet,
        token: Token,
        allow_weak: bool,
        search: Search,
    ) -> Result<(), Failure> {
        let may_send = anonymity_set.check(allow_weak)?;
        if self.lookups.len() >= MAX_OPEN_REQUESTS {
            return Err(Limit::Calls { what: "searches", max: MAX_OPEN_REQUESTS }.into());
        }
        let query =
            Blob::<{ MAX_PUBLICATION }>::new(search.query).ok_or(Failure::Invalid("the query is longer than 8 KiB"))?;
        // A random number keeps leaders from linking this peer's requests on different paths.
        let request = ctx.rng.next_u64();
        // An application may ask for an endless window.
        let window = search.window.min(LONGEST_WINDOW);
        let lookup = Lookup { request, query, limit: search.limit, window: 0 };
        let fails_at = ctx.now + window + PATH_SETUP_ALLOWANCE;
        let open = OpenLookup {
            token,
            sent_at: None,
            is_resent: false,
            heard_at: ctx.now,
            has_regular_reports: false,
            may_send,
            request: lookup,
            window,
            until: ctx.now + window,
            fails_at,
            answered: 0,
            asked: 0,
        };
        self.lookups.insert(request, open);
        ctx.arm(window + PATH_SETUP_ALLOWANCE, ClientTimer::EndRequest(request));
        self.visibility.open_path(ctx, Purpose::Searching);
        self.send_lookups(ctx);
        Ok(())
    }

    pub(super) fn send_lookups(&mut self, ctx: &mut ClientCtx<'_, P>) {
        for lookup in self.lookups.values_mut().filter(|lookup| lookup.sent_at.is_none() && lookup.may_send) {
            let window = lookup.until.since(ctx.now).max(LEAST_WINDOW).min(lookup.window);
            lookup.request.window = u32::try_from(window.as_millis()).unwrap_or(u32::MAX);
            if !self.visibility.send_request(ctx, Purpose::Searching, LeaderRequest::Lookup(lookup.request.clone())) {
                continue;
            }
            tracing::debug!(target: "neblo", "asks the leaders in a search");
            lookup.mark_sent(ctx.now).into_iter().for_each(|(after, timer)| ctx.arm(after, timer));
        }
    }

    /// Resends a lookup without hits, or an unanswered request for a stream. Replaces the path if a leader's reports have stopped.
    pub(super) fn resend(&mut self, ctx: &mut ClientCtx<'_, P>, request: u64) {
        let now = ctx.now;
        let is_silent = |lookup: &OpenLookup| {
            let since = lookup.sent_at.map(|sent_at| sent_at.max(lookup.heard_at));
            lookup.has_regular_reports && since.is_some_and(|since| now.since(since) >= REPORTS_STOP_AFTER)
        };
        if self.lookups.get(&request).is_some_and(is_silent) {
            tracing::debug!(target: "neblo", "a leader stopped reporting");
            // A relay may hang.
            return ctx.on_paths(|paths, ctx| paths.replace_silent_path(ctx, Purpose::Searching));
        }
        // A timer from an earlier path expires too soon.
        let is_unanswered = |lookup: &&mut OpenLookup| {
            lookup.asked == 0 && lookup.sent_at.is_some_and(|sent_at| now.since(sent_at) >= RESEND_LOOKUP_AFTER)
        };
        let is_unprepared =
            |stream: &&mut PendingStream<P>| stream.stage == Stage::Asking && now.since(stream.sent_at) >= RESEND_AFTER;
        if let Some(lookup) = self.lookups.get_mut(&request).filter(is_unanswered) {
            lookup.sent_at = None;
            if std::mem::replace(&mut lookup.is_resent, true) {
                // The first time, a new leader may still wait for the key of its table.
                self.count_miss(ctx, Purpose::Searching, RESEND_LOOKUP_AFTER);
            }
            self.send_lookups(ctx);
        } else if let Some(stream) = self.streams.get_mut(&request).filter(is_unprepared) {
            stream.stage = Stage::Waiting;
            self.count_miss(ctx, Purpose::Downloading, RESEND_AFTER);
            self.send_stream_requests(ctx);
        }
    }

    pub(super) fn on_hits(&mut self, ctx: &mut ClientCtx<'_, P>, hits: Hits) {
        let Some(lookup) = self.lookups.get_mut(&hits.request) else { return };
        let (token, answered, asked) = (lookup.token, hits.answered, hits.asked);
        let has_news = !hits.hits.is_empty() || (answered, asked) != (lookup.answered, lookup.asked);
        lookup.has_regular_reports |= !has_news;
        lookup.heard_at = ctx.now;
        if !has_news && !hits.ended {
            return ctx.arm(REPORTS_STOP_AFTER, ClientTimer::Resend(hits.request));
        }
        (lookup.answered, lookup.asked) = (answered, asked);
        let today = day_at(ctx.unix);
        let fresh: Vec<Hit> = hits.hits.into_inner().into_iter().filter(|hit| hit.expiry_day >= today).collect();
        if !fresh.is_empty() || !hits.ended {
            ctx.emit(ClientEvent::Answer(token, Answer::Hits { hits: fresh, answered, asked }));
        }
        if hits.ended {
            self.lookups.remove(&hits.request);
            ctx.emit(ClientEvent::Answer(token, Answer::LookupEnded { answered, asked }));
        }
    }

    /// Requests a stream to the publisher of a hit.
    pub fn connect(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        anonymity_set: AnonymitySet,
        token: Token,
        allow_weak: bool,
        hit: &Hit,
    ) -> Result<(), Failure> {
        self.connect_to_server(ctx, anonymity_set, token, allow_weak, hit, None)
    }

    /// Does the same. The request fails if the path begins at the user of `server`, who would learn who asks.
    pub(crate) fn connect_to_server(
        &mut self,
        ctx: &mut ClientCtx<'_, P>,
        anonymity_set: AnonymitySet,
        token: Token,
        allow_weak: bool,
        hit: &Hit,
        server: Option<P>,
    ) -> Result<(), Failure> {
        let may_send = anonymity_set.check(allow_weak)?;
        if self.streams.values().filter(|it| it.needs_leader()).count() >= MAX_OPEN_REQUESTS {
            return Err(Limit::Calls { what: "dials", max: MAX_OPEN_REQUESTS }.into());
        }
        let request = ctx.rng.next_u64();
        let (ticket, nonce) = (random_bytes(ctx.rng), Some(random_bytes(ctx.rng)));
        let resolve = Resolve { request, subgroup: hit.subgroup, row: hit.registration, ticket, nonce };
        let until = ctx.now + CONNECT_WITHIN;
        let stream = PendingStream {
            token,
            server,
            may_send,
            stage: Stage::Waiting,
            sent_at: ctx.now,
            resolve,
            early: false,
            is_early_full: false,
            may_open_early: true,
            refused: 0,
            gone: 0,
            until,
        };
        self.streams.insert(request, stream);
        ctx.arm(CONNECT_WITHIN, ClientTimer::EndRequest(request));
        self.visibility.open_path(ctx, Purpose::Downloading);
        self.send_stream_requests(ctx);
        Ok(())
    }

    /// Records the leader of a subgroup with its key for sealed requests, or forgets it.
    pub fn set_sealing(&mut self, subgroup: OverlayAddr, leader: Option<(P, [u8; 32])>) {
        match leader {
            Some(leader) => self.sealing.insert(subgroup, leader),
            None => self.sealing.remove(&subgroup),
        };
    }

    /// Requests the streams that wait for it, and opens them.
    ///
    /// The last relay holds a stream until the leader answers. This saves three round trips of a link.
    pub(super) fn send_stream_requests(&mut self, ctx: &mut ClientCtx<'_, P>) {
        let is_due = |stream: &PendingStream<P>| stream.stage == Stage::Waiting && stream.may_send;
        self.streams.retain(|_, stream| {
            let is_exposed = is_due(stream)
                && stream.server.is_some_and(|server| ctx.paths.is_watched_by(Purpose::Downloading, server));
            if is_exposed {
                ctx.emit(ClientEvent::Answer(stream.token, Answer::Failed(Failure::ServerIsFirstRelay)));
            }
            !is_exposed
        });
        for stream in self.streams.values_mut().filter(|stream| is_due(stream)) {
            let resolve = hide_row(ctx, self.visibility.find_curious_leader(ctx), &self.sealing, &stream.resolve);
            if self.visibility.send_request(ctx, Purpose::Downloading, resolve) {
                let (after, timer) = stream.mark_sent(ctx.now);
                stream.early = stream.may_open_early
                    && self.visibility.open_stream(ctx, stream.token, stream.resolve.ticket, true);
                ctx.arm(after, timer);
            }
        }
    }

    /// Requests all refused streams again, because the downloading path works again.
    pub(super) fn retry_refused_streams(&mut self, ctx: &mut ClientCtx<'_, P>) {
        for stream in self.streams.values_mut().filter(|stream| stream.stage == Stage::Resting) {
            stream.stage = Stage::Waiting;
        }
        self.send_stream_requests(ctx);
    }

    pub(super) fn on_resolved(&mut self, ctx: &mut ClientCtx<'_, P>, resolved: &Resolved) {
        let opening = self.streams.values().filter(|it| !it.needs_leader()).count();
        let unanswered = |stream: &&mut PendingStream<P>| matches!(stream.stage, Stage::Waiting | Stage::Asking);
        let Some(stream) = self.streams.get_mut(&resolved.request).filter(unanswered) else { return };
        let token = stream.token;
        if resolved.found {
            let publisher_ticket = resolved.publisher_ticket;
            stream.stage = Stage::Opening { publisher_ticket };
            if publisher_ticket != stream.resolve.publisher_ticket() {
                // The publisher ends an early stream that names another ticket, so a usual one replaces it.
                (stream.early, stream.may_open_early) = (false, false);
            }
            if !stream.early {
                let ticket = stream.resolve.ticket;
                self.open_prepared_stream(ctx, token, ticket);
            }
            if opening >= MAX_OPEN_REQUESTS {
                // Nobody reports granted streams. Beyond this limit, refused ones are not retried.
                self.streams.remove(&resolved.request);
            }
        } else if stream.gone < RETRIES_IF_GONE {
            let before = stream.gone;
            stream.gone += 1;
            // The publication existed when the lookup found it, so its path may be under repair.
            self.retry_later(ctx, resolved.request, before, Failure::Gone);
        } else {
            self.streams.remove(&resolved.request);
            ctx.emit(ClientEvent::Answer(token, Answer::Failed(Failure::Gone)));
        }
    }

    /// Opens a stream that the leaders have prepared.
    fn open_prepared_stream(&mut self, ctx: &mut ClientCtx<'_, P>, token: Token, ticket: [u8; 16]) {
        if !self.visibility.open_stream(ctx, token, ticket, false) {
            // The path has just broken.
            self.on_stream_refused(ctx, token, Refusal::Unreachable);
        }
    }

    /// Returns the ticket by which the publisher knows the stream that is being opened for this command.
    pub fn publisher_ticket(&self, token: Token) -> Option<[u8; 16]> {
        let stream = self.streams.values().find(|it| it.token == token)?;
        match stream.stage {
            Stage::Opening { publisher_ticket } => publisher_ticket,
            _ => stream.resolve.publisher_ticket(),
        }
    }

    /// Returns whether this client has requested the stream of a command.
    pub(crate) fn has_stream(&self, token: Token) -> bool {
        self.streams.values().any(|it| it.token == token)
    }

    /// Handles a refused stream. If a peer died or a path changed, the client asks the leader again. In the meantime, relays repair
    /// the path.
    pub fn on_stream_refused(&mut self, ctx: &mut ClientCtx<'_, P>, token: Token, reason: Refusal) {
        let Some(stream) = self.streams.values_mut().find(|it| it.token == token) else {
            return ctx.emit(ClientEvent::Answer(token, Answer::Failed(Failure::StreamRefused(reason))));
        };
        let (request, ticket, refused) = (stream.resolve.request, stream.resolve.ticket, stream.refused);
        let was_early = std::mem::take(&mut stream.early);
        // If the full peer lies behind the last relay, the early stream has spent the ticket.
        let reason = if stream.is_early_full && reason == Refusal::Unknown { Refusal::Full } else { reason };
        stream.is_early_full = was_early && reason == Refusal::Full;
        let failure = Failure::StreamRefused(reason);
        if stream.needs_leader() {
            // A usual stream follows the leader's answer.
            return;
        }
        match reason {
            // The last relay may be full, or may have refused only the early stream.
            Refusal::Unknown | Refusal::Full if was_early => {
                self.open_prepared_stream(ctx, token, ticket);
            }
            Refusal::Unreachable | Refusal::Unknown => {
                stream.refused += 1;
                self.retry_later(ctx, request, refused, failure);
            }
            _ => {
                self.streams.remove(&request);
                ctx.emit(ClientEvent::Answer(token, Answer::Failed(failure)));
            }
        }
    }

    /// Schedules another request with a new number and ticket, if there is time left. `before` counts earlier failures of this
    /// kind.
    fn retry_later(&mut self, ctx: &mut ClientCtx<'_, P>, request: u64, before: u32, failure: Failure) {
        let Some(mut stream) = self.streams.remove(&request) else { return };
        let wait = RETRY.after(before);
        if ctx.now + wait >= stream.until {
            return ctx.emit(ClientEvent::Answer(stream.token, Answer::Failed(failure)));
        }
        let request = ctx.rng.next_u64();
        (stream.resolve.request, stream.resolve.ticket) = (request, random_bytes(ctx.rng));
        stream.resolve.nonce = Some(random_bytes(ctx.rng));
        (stream.stage, stream.early, stream.is_early_full) = (Stage::Resting, false, false);
        ctx.arm(wait, ClientTimer::RetryStream(request));
        ctx.arm(stream.until.since(ctx.now), ClientTimer::EndRequest(request));
        self.streams.insert(request, stream);
    }

    pub(super) fn retry_stream(&mut self, ctx: &mut ClientCtx<'_, P>, request: u64) {
        if let Some(stream) = self.streams.get_mut(&request).filter(|it| it.stage == Stage::Resting) {
            stream.stage = Stage::Waiting;
            self.visibility.open_path(ctx, Purpose::Downloading);
            self.send_stream_requests(ctx);
        }
    }

    pub(super) fn end_request(&mut self, ctx: &mut ClientCtx<'_, P>, request: u64) {
        let failure = |sent| if sent { Failure::TimedOut } else { Failure::NoPath };
        if self.lookups.get(&request).is_some_and(|lookup| lookup.asked == 0 && ctx.now < lookup.fails_at) {
            return;
        }
        if let Some(lookup) = self.lookups.remove(&request) {
            let answer = match lookup.asked {
                0 => Answer::Failed(failure(lookup.sent_at.is_some())),
                asked => Answer::LookupEnded { answered: lookup.answered, asked },
            };
            ctx.emit(ClientEvent::Answer(lookup.token, answer));
        }
        // A stream that is being opened still succeeds, or a peer refuses it.
        if let Some(stream) = self.streams.remove(&request).filter(PendingStream::needs_leader) {
            let failure = failure(stream.stage == Stage::Asking);
            ctx.emit(ClientEvent::Answer(stream.token, Answer::Failed(failure)));
        }
    }
}

/// Hides a row in another subgroup from this peer's own leader. Both leaders must have a shard, because the catalogue tells their keys.
fn hide_row<P: Peer>(
    ctx: &mut ClientCtx<'_, P>,
    own: Option<(OverlayAddr, P)>,
    sealing: &BTreeMap<OverlayAddr, (P, [u8; 32])>,
    resolve: &Resolve,
) -> LeaderRequest {
    let has_shard = |subgroup, leader| sealing.get(&subgroup).is_some_and(|(signer, _)| *signer == leader);
    let may_seal = own.is_some_and(|(subgroup, leader)| subgroup != resolve.subgroup && has_shard(subgroup, leader));
    let key = sealing.get(&resolve.subgroup).filter(|_| may_seal);
    let sealed = key.and_then(|(_, key)| SealedResolve::new(ctx.keys, ctx.rng, key, resolve));
    sealed.map_or_else(|| LeaderRequest::Resolve(resolve.clone()), LeaderRequest::SealedResolve)
}
