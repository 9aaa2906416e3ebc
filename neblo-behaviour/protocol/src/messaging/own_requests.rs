//! This peer's own requests. It retries each one until it succeeds or the time is up.

use std::collections::BTreeMap;
use std::time::Duration;

use super::hidden::{Departures, Hiding, TOO_MANY_BYTES};
use super::onion::Onions;
use super::return_path::{ReturnPath, Sent};
use super::timer_wheel::TimerWheel;
use super::{
    LONGEST_WAIT, Messaging, MessagingCtx, MessagingEvent, MessagingTimer, Payload, Request, Route, Router, Subject,
    check, first_hops,
};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::config::ReturnWay;
use crate::context::{Contact, Peer, Time, below};
use crate::interface::{FIRST_USER_PORT, Failure, Limit, MAX_PROGRAM_REQUESTS, Recipients, placement};

/// Most own requests at once. Each copy counts. The last ones are only for NEBLO itself.
const MAX_OPEN_REQUESTS: usize = MAX_PROGRAM_REQUESTS + 64;
/// Wait before another attempt. Tuned by hand: after a death, the next owner usually takes over at once.
const RETRY: Backoff = Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(64) };
/// Failures after which the wait doubles each time. Tuned by hand: an unreachable owner may stay so for minutes.
const FAST_RETRIES: u32 = 3;
/// Length of a bucket. The requests in a bucket share a timer, so they may end early by this much.
const BUCKET_LENGTH: Duration = Duration::from_millis(10);

/// An own request.
#[derive(Clone, Debug)]
pub(super) struct OwnRequest<P> {
    token: u64,
    pub(super) subject: Subject,
    pub(super) payload: Payload,
    pub(super) deadline: Time,
    pub(super) hiding: Option<Hiding>,
    /// The first hop, if the ring does not choose it. A new member asks through a peer that it knows.
    via: Option<Contact<P>>,
    sent: Sent<P>,
    /// Number of failed attempts.
    failures: u32,
    /// The result of the last attempt.
    last_failure: Failure,
}

impl<P> OwnRequest<P> {
    pub(super) fn is_one_way(&self) -> bool {
        self.hiding.is_some_and(|hiding| hiding.is_one_way)
    }

    pub(super) fn to_request(&self, hops: u8, wait: Duration) -> Request {
        let Subject { port, to, copy } = self.subject;
        let wait = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let payload = self.payload.clone();
        Request { track: 0, port, to, copy, hops, wait, last: false, payload, onion: None, past: None, avoid: None }
    }
}

/// A request to send.
#[derive(Clone, Debug)]
pub struct OutgoingRequest<P> {
    /// The owners to ask.
    pub recipients: Recipients,
    /// The port.
    pub port: u16,
    /// The address.
    pub to: OverlayAddr,
    /// The payload.
    pub payload: Vec<u8>,
    /// The longest wait.
    pub wait: Duration,
    /// The first hop, if the ring does not choose it.
    pub via: Option<Contact<P>>,
    /// How it hides its sender. Without that, it takes the direct route.
    pub hiding: Option<Hiding>,
}

/// Pending own requests.
#[derive(Clone, Debug)]
pub(super) struct OwnRequests<P> {
    pub(super) rows: BTreeMap<u64, OwnRequest<P>>,
    pub(super) departures: Departures,
    timer_wheel: TimerWheel,
}

impl<P> Default for OwnRequests<P> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), departures: Departures::default(), timer_wheel: TimerWheel::early(BUCKET_LENGTH) }
    }
}

impl<P> OwnRequests<P> {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }
}

impl<P: Peer> Messaging<P> {
    /// Sends a request (`REQ_send`). One result with this token follows within `request.wait`.
    pub fn request(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        token: u64,
        request: OutgoingRequest<P>,
    ) -> Result<(), Failure> {
        let payload = check(request.payload)?;
        let copies = request.recipients.copies()?;
        let most = if request.port < FIRST_USER_PORT { MAX_OPEN_REQUESTS } else { MAX_PROGRAM_REQUESTS };
        if self.own_requests.len() + copies.len() > most {
            return Err(Limit::Calls { what: "messages and requests", max: most }.into());
        }
        let deadline = ctx.now + request.wait.min(LONGEST_WAIT);
        let mut ids = Vec::new();
        for copy in copies {
            let id = self.next_number();
            let open = OwnRequest {
                token,
                subject: Subject { port: request.port, to: request.to, copy },
                payload: payload.clone(),
                deadline,
                hiding: request.hiding,
                via: request.via.clone(),
                sent: Sent::No,
                failures: 0,
                last_failure: Failure::TimedOut,
            };
            self.own_requests.rows.insert(id, open);
            if let Some((after, bucket)) = self.own_requests.timer_wheel.add(ctx.now, deadline, id) {
                ctx.out.arm(after, MessagingTimer::EndRequests(bucket));
            }
            ids.push(id);
        }
        // The first copy may fail at once. By then, the others must be in the table.
        for id in ids {
            self.attempt(ctx, router, id);
        }
        Ok(())
    }

    /// Cancels an own request. No result follows.
    pub fn cancel(&mut self, token: u64) {
        let ids: Vec<u64> =
            self.own_requests.rows.iter().filter(|(_, open)| open.token == token).map(|(id, _)| *id).collect();
        for id in ids {
            self.close(id);
        }
    }

    fn close(&mut self, id: u64) -> Option<OwnRequest<P>> {
        if let Sent::Track(track) = self.own_requests.rows.get(&id)?.sent {
            self.tracks.remove(track);
        }
        self.set_sent(id, Sent::No);
        let open = self.own_requests.rows.remove(&id)?;
        self.own_requests.timer_wheel.remove(open.deadline, id);
        Some(open)
    }

    /// Sends a request, unless an attempt is pending.
    pub(super) fn attempt(&mut self, ctx: &mut MessagingCtx<'_, P>, router: &Router<'_, P>, id: u64) {
        let Some(open) = self.own_requests.rows.get(&id).filter(|open| open.sent == Sent::No) else { return };
        if open.hiding.is_none() {
            return self.attempt_directly(ctx, router, id);
        }
        self.set_sent(id, Sent::Waiting);
        ctx.out.emit(MessagingEvent::DepartureDue);
    }

    /// Sends a request on the direct route.
    pub(super) fn attempt_directly(&mut self, ctx: &mut MessagingCtx<'_, P>, router: &Router<'_, P>, id: u64) {
        let Some(open) = self.own_requests.rows.get(&id) else { return };
        let Subject { port, to, copy } = open.subject;
        if open.is_one_way() {
            let sent = self.send(ctx, router, Recipients::Only(copy), port, to, open.payload.to_vec());
            return self.on_departed(ctx, id, sent);
        }
        let route = match &open.via {
            Some(via) => Route::Next(via.clone(), None),
            None => (router.route)(placement(to, copy), None, None),
        };
        let hops = self.draw_request_hops(ctx);
        let mut request = open.to_request(hops, open.deadline.since(ctx.now));
        match route {
            Route::Here => {
                self.set_sent(id, Sent::Here);
                self.deliver(ctx, request, ReturnPath::Own(id));
            }
            Route::Next(next, past) => {
                request.past = past;
                ctx.out.emit(MessagingEvent::Forwarded(next.peer));
                self.send_request(ctx, router, request, ReturnPath::Own(id), &next);
            }
            Route::Nowhere => self.on_failure(ctx, id, Failure::NoRoute),
        }
    }

    /// Draws the most hops for a request that enters the ring here.
    pub(super) fn draw_request_hops(&self, ctx: &mut MessagingCtx<'_, P>) -> u8 {
        match self.return_way {
            ReturnWay::Tracks => first_hops(ctx),
            ReturnWay::Onions => Onions::first_hops(ctx),
        }
    }

    pub(super) fn set_sent(&mut self, id: u64, sent: Sent<P>) {
        let OwnRequests { rows, departures, .. } = &mut self.own_requests;
        let Some(open) = rows.get_mut(&id) else { return };
        match std::mem::replace(&mut open.sent, sent) {
            Sent::Waiting => _ = departures.waiting.remove(&id),
            Sent::Flight => departures.bytes_in_flight = departures.bytes_in_flight.saturating_sub(open.payload.len()),
            _ => {}
        }
        match sent {
            Sent::Waiting => _ = departures.waiting.insert(id),
            Sent::Flight => departures.bytes_in_flight += open.payload.len(),
            _ => {}
        }
    }

    /// Handles an answer from an onion.
    ///
    /// A failure counts only for the current attempt. A success counts for any.
    pub(super) fn on_onion_result(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        id: u64,
        attempt: u64,
        response: Result<Payload, Failure>,
    ) {
        let Some(open) = self.own_requests.rows.get(&id) else { return };
        let is_current = matches!(open.sent, Sent::Onion { attempt: current, .. } if current == attempt);
        if is_current || response.is_ok() {
            self.on_result(ctx, id, response);
        }
    }

    /// Fails the requests with an onion whose first hop was lost.
    pub(super) fn fail_requests_through(&mut self, ctx: &mut MessagingCtx<'_, P>, peer: P) {
        let goes_there = |open: &OwnRequest<P>| matches!(open.sent, Sent::Onion { to, .. } if to == peer);
        let ids: Vec<u64> =
            self.own_requests.rows.iter().filter(|(_, open)| goes_there(open)).map(|(id, _)| *id).collect();
        for id in ids {
            self.on_failure(ctx, id, Failure::NextHopDied);
        }
    }

    /// Handles the result of an attempt.
    pub(super) fn on_result(&mut self, ctx: &mut MessagingCtx<'_, P>, id: u64, response: Result<Payload, Failure>) {
        match response {
            Ok(payload) => self.finish(ctx, id, Ok(payload.into_inner())),
            Err(failure) => self.on_failure(ctx, id, failure),
        }
    }

    /// Handles a failed attempt. Another one follows if there is time and it may succeed.
    pub(super) fn on_failure(&mut self, ctx: &mut MessagingCtx<'_, P>, id: u64, failure: Failure) {
        let later = Duration::from_millis(below(ctx.rng, 32) as u64);
        self.set_sent(id, Sent::No);
        let Some(open) = self.own_requests.rows.get_mut(&id) else { return };
        open.failures = open.failures.saturating_add(1);
        let again = later + RETRY.after(open.failures.saturating_sub(FAST_RETRIES));
        open.last_failure = failure.clone();
        // The requester has chosen this first hop itself, so another attempt would fail too.
        let has_lost_first_hop = open.via.is_some() && failure == Failure::NextHopDied;
        let is_temporary = matches!(
            failure,
            Failure::NoRoute | Failure::NoPath | Failure::NextHopDied | Failure::Overloaded | Failure::NotYet
        );
        if is_temporary && !has_lost_first_hop && open.deadline > ctx.now + again {
            return ctx.out.arm(again, MessagingTimer::RetryRequest(id));
        }
        self.finish(ctx, id, Err(failure));
    }

    /// Ends one copy of a request. An answer ends all copies. Otherwise, the request ends only if no other copy is left.
    pub(super) fn finish(&mut self, ctx: &mut MessagingCtx<'_, P>, id: u64, result: Result<Vec<u8>, Failure>) {
        let Some(open) = self.close(id) else { return };
        if result.is_ok() && !open.is_one_way() {
            self.cancel(open.token);
        } else if self.own_requests.rows.values().any(|other| other.token == open.token) {
            return;
        }
        ctx.out.emit(MessagingEvent::RequestEnded { token: open.token, result });
    }

    /// Ends requests whose time is up, with the result of their last attempt.
    pub(super) fn end_requests(&mut self, ctx: &mut MessagingCtx<'_, P>, bucket: u64) {
        for id in self.own_requests.timer_wheel.expire(bucket) {
            let Some(open) = self.own_requests.rows.get(&id) else { continue };
            let failure = match open.sent {
                Sent::Waiting if !self.has_departures() => TOO_MANY_BYTES.into(),
                Sent::Waiting => Failure::NoPath,
                _ => open.last_failure.clone(),
            };
            self.finish(ctx, id, Err(failure));
        }
    }
}
