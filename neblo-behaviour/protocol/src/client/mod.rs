//! Publisher and requester: announces, searches and connects over this peer's own paths (paths paper §3).

mod incoming_streams;
mod publications;
mod publisher;
mod removals;
mod requester;
#[cfg(test)]
mod tests;
mod visibility;
mod withdrawals;

use std::collections::BTreeMap;
use std::time::Duration;

use incoming_streams::IncomingStreams;
use publications::{Publication, Publications};
use publisher::PublishRequest;
use removals::Removals;
pub(crate) use removals::RowState;
use requester::{OpenLookup, PendingStream};
use visibility::Visibility;
use withdrawals::Withdrawals;

use super::context::{Part, Peer, Time};
use super::interface::{Answer, Failure, Limit, PublicationId, Purpose, Token};
use super::leader_rpc::LeaderReply;
use super::path::PathUserCtx;
use crate::address::OverlayAddr;

/// Timers of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientTimer {
    /// Send the announcements and renewals that are due.
    AnnounceDue,
    /// End a lookup or a request for a stream.
    EndRequest(u64),
    /// Resend a lookup or a request for a stream, unless the leader has answered.
    Resend(u64),
    /// Refuse streams whose ticket has not come.
    RefuseStreams,
    /// Request a refused stream again.
    RetryStream(u64),
}

/// Events of the client.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum ClientEvent {
    /// Answer a command of the application.
    Answer(Token, Answer),
    /// A leader has stored this publication.
    Stored(PublicationId),
    /// The rows of some withdrawn publications are gone, or one of them is announced again.
    WithdrawalsEnded,
    /// Accept a stream for a publication of this peer.
    AcceptStream {
        stream: u64,
        publication: PublicationId,
        /// The secret of the publication's key.
        secret: [u8; 32],
    },
}

/// The anonymity set of a request: the subgroup that hides this peer.
#[derive(Clone, Copy, Debug)]
pub struct AnonymitySet {
    /// Whether this peer has a subgroup for its paths.
    pub known: bool,
    /// Number of members.
    pub members: usize,
}

impl AnonymitySet {
    /// Fewest members with which a node publishes and searches (design D18).
    pub const LEAST: usize = 4;
    /// Members that cannot relay this peer's paths: itself, and the leader at their end.
    pub const NON_CARRIERS: usize = 2;

    /// Returns whether a request may go now. Without a subgroup, it waits for one that is large enough.
    pub(crate) fn check(self, allow_weak: bool) -> Result<bool, Failure> {
        if self.known && self.members < Self::LEAST && !allow_weak {
            return Err(Failure::TooWeak { members: self.members });
        }
        Ok(self.known || allow_weak)
    }
}

/// The publications, searches and requested streams of one peer.
#[derive(Debug)]
pub struct Client<P> {
    visibility: Visibility,
    /// The leader of the subgroup in which this peer has its paths.
    leader: Option<P>,
    /// When an unanswered request last counted against each path.
    last_misses: BTreeMap<Purpose, Time>,

    /// Each leader in the catalogue, and its key for sealed requests.
    sealing: BTreeMap<OverlayAddr, (P, [u8; 32])>,

    // As a publisher:
    publications: Publications,
    /// Publications that it neither serves nor renews, because too few people are online.
    paused: BTreeMap<PublicationId, Box<Publication>>,
    /// Unanswered announcements and renewals by request number.
    unanswered: BTreeMap<u64, PublishRequest>,
    withdrawals: Withdrawals<P>,
    removals: Removals,
    /// Interval of renewals: two thirds of the time for which a leader keeps a publication.
    renew_every: Duration,
    /// Number of the last announcement or renewal. Leaders use it to order them.
    last_number: Option<u64>,
    /// Time of the next check for due announcements.
    next_check: Option<Time>,
    /// Day of the last check, in days since 1970.
    last_day: u32,
    /// Time until which a publishing path counts as new.
    new_until: BTreeMap<Purpose, Time>,
    incoming_streams: IncomingStreams,

    // As a requester, by request number:
    lookups: BTreeMap<u64, OpenLookup>,
    streams: BTreeMap<u64, PendingStream<P>>,
}

impl<P: Peer> Part<P> for Client<P> {
    type Message = void::Void;
    type Timer = ClientTimer;
    type Event = ClientEvent;
}

type ClientCtx<'a, P> = PathUserCtx<'a, P, Client<P>>;

impl<P: Peer> Client<P> {
    /// Creates a client that does nothing yet.
    ///
    /// A leader keeps a publication for the time `lasts` without renewal. With `second_path`, the client also announces over a
    /// second path.
    pub fn new(lasts: Duration, second_path: bool) -> Self {
        Self {
            visibility: Visibility::Hidden,
            renew_every: lasts / 3 * 2,
            publications: Publications::new(second_path),
            paused: BTreeMap::new(),
            unanswered: BTreeMap::new(),
            withdrawals: Withdrawals::default(),
            removals: Removals::default(),
            new_until: BTreeMap::new(),
            lookups: BTreeMap::new(),
            streams: BTreeMap::new(),
            incoming_streams: IncomingStreams::default(),
            last_number: None,
            next_check: None,
            last_day: 0,
            leader: None,
            last_misses: BTreeMap::new(),
            sealing: BTreeMap::new(),
        }
    }

    /// Creates a client that uses the open path.
    pub(crate) fn without_anonymity(lasts: Duration) -> Self {
        Self { visibility: Visibility::Open, ..Self::new(lasts, false) }
    }

    /// Handles a message from the leader.
    pub fn on_leader_reply(&mut self, ctx: &mut ClientCtx<'_, P>, message: LeaderReply) {
        match message {
            LeaderReply::Announced(announced) => self.on_publish_request_answered(ctx, announced.request, &[]),
            LeaderReply::Renewed(renewed) => {
                self.on_withdrawals_answered(ctx, renewed.request, &renewed.unknown);
                self.on_publish_request_answered(ctx, renewed.request, &renewed.unknown);
            }
            LeaderReply::Declined(declined) => self.on_declined(ctx, declined.request),
            LeaderReply::Hits(hits) => self.on_hits(ctx, hits),
            LeaderReply::Resolved(resolved) => self.on_resolved(ctx, &resolved),
            LeaderReply::Incoming(incoming) => self.on_incoming(ctx, &incoming),
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut ClientCtx<'_, P>, timer: ClientTimer) {
        match timer {
            ClientTimer::AnnounceDue => self.run_check(ctx),
            ClientTimer::EndRequest(request) => self.end_request(ctx, request),
            ClientTimer::RefuseStreams => self.refuse_streams(ctx),
            ClientTimer::Resend(request) => self.resend(ctx, request),
            ClientTimer::RetryStream(request) => self.retry_stream(ctx, request),
        }
    }

    /// Counts a timed-out request against its path. `waited` is its timeout.
    ///
    /// Requests that wait at the same time count once. One delay holds up all of them, and a new path would cut the open streams.
    fn count_miss(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose, waited: Duration) {
        let last_miss = self.last_misses.get(&purpose);
        if last_miss.is_some_and(|last_miss| ctx.now.since(*last_miss) < waited) {
            return;
        }
        self.last_misses.insert(purpose, ctx.now);
        self.visibility.report_unanswered(ctx, purpose);
    }

    /// Sends the requests that waited for this path. `old_path_works` tells whether the replaced path still carries messages.
    pub fn on_path_ready(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose, old_path_works: bool) {
        if old_path_works {
            self.new_until.insert(purpose, ctx.now + publisher::PATH_SETTLES_WITHIN);
        }
        match purpose {
            Purpose::Publishing | Purpose::PublishingAgain => self.announce_all(ctx, purpose),
            Purpose::Searching => self.send_lookups(ctx),
            Purpose::Downloading => self.retry_refused_streams(ctx),
        }
    }

    /// Marks requests on a lost path, so that they go over the next one.
    pub fn on_path_lost(&mut self, purpose: Purpose) {
        match purpose {
            Purpose::Publishing | Purpose::PublishingAgain => {
                self.unanswered.retain(|_, sent| sent.purpose != purpose);
                self.withdrawals.forget_path(purpose);
                self.publications.change_all(|publication| publication.forget_leader(purpose));
            }
            Purpose::Searching => self.lookups.values_mut().for_each(OpenLookup::forget_path),
            Purpose::Downloading => self.streams.values_mut().for_each(PendingStream::forget_path),
        }
    }

    /// Resends unanswered requests after a relay has repaired the path.
    ///
    /// The relay's proof to the leader has no answer. So the publisher soon renews everything, which binds the rows to the path.
    pub fn on_path_mended(&mut self, ctx: &mut ClientCtx<'_, P>, purpose: Purpose) {
        match purpose {
            Purpose::Publishing | Purpose::PublishingAgain => {
                let renewal = ctx.now + publisher::draw_renewal_after_repair(ctx.rng);
                self.publications.change_all(|publication| publication.hurry(purpose, renewal));
                self.withdrawals.forget_path(purpose);
                self.announce_due(ctx);
            }
            Purpose::Searching | Purpose::Downloading => {
                self.on_path_lost(purpose);
                self.on_path_ready(ctx, purpose, false);
            }
        }
    }

    /// Sends the requests that have waited for a large enough subgroup.
    pub fn on_anonymity_set_changed(&mut self, ctx: &mut ClientCtx<'_, P>, anonymity_set: AnonymitySet) {
        if !matches!(anonymity_set.check(false), Ok(true)) {
            return;
        }
        if self.publications.iter().any(|(_, publication)| !publication.may_send) {
            self.publications.change_all(|publication| publication.may_send = true);
            self.announce_due(ctx);
        }
        // Releases a request. Returns 1 if it has waited.
        let release = |may_send: &mut bool| usize::from(!std::mem::replace(may_send, true));
        if self.lookups.values_mut().map(|it| release(&mut it.may_send)).sum::<usize>() > 0 {
            self.send_lookups(ctx);
        }
        if self.streams.values_mut().map(|it| release(&mut it.may_send)).sum::<usize>() > 0 {
            self.send_stream_requests(ctx);
        }
    }

    fn on_declined(&mut self, ctx: &mut ClientCtx<'_, P>, request: u64) {
        if let Some(lookup) = self.lookups.remove(&request) {
            ctx.emit(ClientEvent::Answer(lookup.token, Answer::Failed(Limit::SearchRate.into())));
        }
        self.on_publish_request_declined(ctx, request);
    }

    /// Cancels a lookup, a requested stream, or an announcement that no leader has stored.
    pub fn cancel(&mut self, ctx: &mut ClientCtx<'_, P>, token: Token) {
        self.lookups.retain(|_, lookup| lookup.token != token);
        self.streams.retain(|_, stream| stream.token != token);
        self.cancel_announcement(ctx, token);
    }

    /// Returns the number for the next announcement or renewal. The first one is random, so it does not reveal how many came
    /// before.
    ///
    /// In a circle, rows outlive a restart. So the numbers follow the clock there.
    fn next_number(&mut self, ctx: &mut ClientCtx<'_, P>) -> u64 {
        let next = match ctx.paths.people().is_circle() {
            true => self.last_number.map_or(0, |last| last + 1).max(ctx.unix << 24),
            false => self.last_number.map_or_else(|| ctx.rng.next_u64() >> 1, |last| last + 1),
        };
        *self.last_number.insert(next)
    }

    /// Returns whether this peer publishes, searches or downloads anything.
    pub fn is_active(&self) -> bool {
        let publishes = !self.publications.is_empty() || self.withdrawals.has_unconfirmed();
        publishes || self.waits_for(Purpose::Searching) || self.waits_for(Purpose::Downloading)
    }

    /// Returns whether a lookup or a requested stream needs the path for this purpose.
    pub fn waits_for(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Publishing | Purpose::PublishingAgain => false,
            Purpose::Searching => !self.lookups.is_empty(),
            Purpose::Downloading => self.streams.values().any(PendingStream::needs_leader),
        }
    }
}
