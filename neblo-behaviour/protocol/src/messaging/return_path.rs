//! Sends answers back to the requester, over tracks or with the request's onion.

use super::onion::{Layer, Onions};
use super::tracks::Track;
use super::{
    Messaging, MessagingCtx, MessagingEvent, MessagingMessage, NoResponse, ONION, OVER_RATE, Onion, Payload, Request,
    Response, Router, cost, wait_of,
};
use crate::config::ReturnWay;
use crate::context::{Contact, Peer};
use crate::interface::{Failure, Passing};

/// State of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent<P> {
    /// No attempt is pending.
    No,
    /// This peer itself owns the address.
    Here,
    /// The attempt's track.
    Track(u64),
    /// The number of the attempt, which is also in the onion, and the first hop.
    Onion { attempt: u64, to: P },
    /// The attempt waits for its flight.
    Waiting,
    /// It is in a flight.
    Flight,
}

/// How the previous hop recognises a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReturnKey {
    Track(u64),
    Onion(Onion),
    /// It came in this flight, and enters the ring here.
    Flight(u64),
}

impl ReturnKey {
    /// Returns the key in a frame. An onion replaces the track.
    pub(super) fn new(track: u64, onion: Option<Onion>) -> Self {
        onion.map_or(Self::Track(track), Self::Onion)
    }
}

/// Where an answer goes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReturnPath<P> {
    /// To an own request here.
    Own(u64),
    /// To the neighbour that delivered the request.
    Neighbour { peer: P, by: ReturnKey },
}

impl<P: Copy> ReturnPath<P> {
    pub(super) fn of_request(from: P, request: &mut Request) -> Self {
        Self::Neighbour { peer: from, by: ReturnKey::new(request.track, request.onion.take()) }
    }

    /// Returns the peer before this one on the request's way along the ring.
    pub(super) fn previous_hop(&self) -> Option<P> {
        self.peer().filter(|_| !matches!(self, Self::Neighbour { by: ReturnKey::Flight(_), .. }))
    }

    pub(super) fn peer(&self) -> Option<P> {
        match self {
            Self::Own(_) => None,
            Self::Neighbour { peer, .. } => Some(*peer),
        }
    }
}

impl<P: Peer> Messaging<P> {
    /// Sends a request to the next hop. Its answer will come back here and take `return_path`.
    pub(super) fn send_request(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        mut request: Request,
        return_path: ReturnPath<P>,
        next: &Contact<P>,
    ) {
        if self.store_return_path(ctx, router, &mut request, &return_path, next.peer).is_none() {
            return self.send_response(ctx, return_path, Err(Failure::Overloaded));
        }
        ctx.out.send(next, MessagingMessage::Request(request));
    }

    /// Stores the return path of a request to `to`: in a track here, or in a layer of the request's onion. Returns `None` if it does
    /// not fit.
    fn store_return_path(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        request: &mut Request,
        return_path: &ReturnPath<P>,
        to: P,
    ) -> Option<()> {
        let (since, until, subject) = (ctx.now, ctx.now + wait_of(request), request.subject());
        let len = request.payload.len();
        match return_path {
            ReturnPath::Own(id) if self.return_way == ReturnWay::Onions => {
                let attempt = self.next_number();
                let layer = Layer { from: None, until, id: *id, attempt, subject };
                let empty = Onions::empty(ctx);
                request.onion = Some(self.onions.seal(ctx, router.keys, &layer, &empty)?);
                self.set_sent(*id, Sent::Onion { attempt, to });
            }
            ReturnPath::Own(id) => {
                let track =
                    Track { from: None, previous_id: *id, is_from_flight: false, to, since, until, subject, len };
                request.track = self.tracks.add(ctx, track)?;
                self.set_sent(*id, Sent::Track(request.track));
            }
            ReturnPath::Neighbour { peer, by: ReturnKey::Onion(onion) } => {
                let layer = Layer { from: Some(*peer), until, id: 0, attempt: 0, subject };
                request.onion = Some(self.onions.seal(ctx, router.keys, &layer, onion)?);
                self.onions.remember(ctx.now, to, *peer, onion.clone());
            }
            ReturnPath::Neighbour { peer, by: ReturnKey::Flight(id) } if self.return_way == ReturnWay::Onions => {
                let layer = Layer { from: Some(*peer), until, id: *id, attempt: 0, subject };
                let empty = Onions::empty(ctx);
                request.onion = Some(self.onions.seal(ctx, router.keys, &layer, &empty)?);
            }
            ReturnPath::Neighbour {
                peer,
                by: by @ (ReturnKey::Track(previous_id) | ReturnKey::Flight(previous_id)),
            } => {
                for old in self.tracks.make_room(*peer) {
                    self.send_response(ctx, old.return_path(), Err(Failure::Overloaded));
                }
                let is_from_flight = matches!(by, ReturnKey::Flight(_));
                let track = Track {
                    from: Some(*peer),
                    previous_id: *previous_id,
                    is_from_flight,
                    to,
                    since,
                    until,
                    subject,
                    len,
                };
                request.track = self.tracks.add(ctx, track)?;
            }
        }
        Some(())
    }

    /// Sends an answer or a failure over its return path.
    pub(super) fn send_response(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        return_path: ReturnPath<P>,
        response: Result<Payload, Failure>,
    ) {
        match return_path {
            ReturnPath::Own(id) => self.on_result(ctx, id, response),
            ReturnPath::Neighbour { peer, by: ReturnKey::Track(track) } => {
                ctx.out.send(&Contact::bare(peer), to_message(track, None, response));
            }
            ReturnPath::Neighbour { peer, by: ReturnKey::Onion(onion) } => {
                ctx.out.send(&Contact::bare(peer), to_message(0, Some(onion), response));
            }
            ReturnPath::Neighbour { by: ReturnKey::Flight(flight), .. } => {
                ctx.out.emit(MessagingEvent::FlightAnswered { flight, answer: to_message(0, None, response) });
            }
        }
    }

    /// Handles an answer or a failure from the next hop. A forwarder may decide whether it goes on.
    pub(super) fn on_response(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        from: P,
        key: ReturnKey,
        response: Result<Payload, Failure>,
    ) {
        let (return_path, subject, until) = match key {
            ReturnKey::Track(track) => {
                let Some(track) = self.tracks.take(from, track) else { return };
                if let Some(previous) = track.from.filter(|_| response.is_ok()) {
                    // The request has left all queues, and its owner has wanted it.
                    self.rates.give_back(previous, track.len as u64);
                }
                (track.return_path(), track.subject, track.until)
            }
            ReturnKey::Flight(_) => return,
            ReturnKey::Onion(onion) => {
                let bytes = response.as_ref().map_or(0, |payload| payload.len());
                match self.onions.open(ctx, router.keys, &onion) {
                    None => return ctx.out.emit(MessagingEvent::Dropped("onions that do not open")),
                    Some((Layer { from: Some(peer), until, id, subject, .. }, onion)) => {
                        // Only answers for other peers have a rate.
                        if !self.rates.take(ctx.now, from, cost(bytes + ONION)) {
                            return ctx.out.emit(MessagingEvent::Dropped(OVER_RATE));
                        }
                        let by = if id == 0 { ReturnKey::Onion(onion) } else { ReturnKey::Flight(id) };
                        (ReturnPath::Neighbour { peer, by }, subject, until)
                    }
                    Some((Layer { id, attempt, .. }, _)) => {
                        return self.on_onion_result(ctx, id, attempt, response);
                    }
                }
            }
        };
        match response {
            Ok(payload) if return_path.peer().is_some() && self.forwarders.has(subject.port, Passing::Response) => {
                self.pause_response(ctx, from, subject, payload, return_path, until);
            }
            response => self.send_response(ctx, return_path, response),
        }
    }

    /// Fails all requests that wait for a dead or unreachable neighbour.
    pub fn on_peer_dead(&mut self, ctx: &mut MessagingCtx<'_, P>, peer: P) {
        for track in self.tracks.take_all(peer) {
            self.send_response(ctx, track.return_path(), Err(Failure::NextHopDied));
        }
        for (from, onion) in self.onions.take_lost(ctx.now, peer) {
            let return_path = ReturnPath::Neighbour { peer: from, by: ReturnKey::Onion(onion) };
            self.send_response(ctx, return_path, Err(Failure::NextHopDied));
        }
        self.fail_requests_through(ctx, peer);
    }
}

fn to_message(track: u64, onion: Option<Onion>, response: Result<Payload, Failure>) -> MessagingMessage {
    match response {
        Ok(payload) => MessagingMessage::Response(Response { track, payload, onion }),
        Err(failure) => MessagingMessage::NoResponse(NoResponse { track, reason: reason_of(&failure), onion }),
    }
}

fn reason_of(failure: &Failure) -> u8 {
    match failure {
        Failure::NoRoute => 1,
        Failure::NoReceiver => 2,
        Failure::NextHopDied => 4,
        Failure::Overloaded => 5,
        Failure::Suppressed => 6,
        Failure::NotYet => 7,
        _ => 3,
    }
}

pub(super) fn failure_of(reason: u8) -> Failure {
    match reason {
        1 => Failure::NoRoute,
        2 => Failure::NoReceiver,
        4 => Failure::NextHopDied,
        5 => Failure::Overloaded,
        6 => Failure::Suppressed,
        7 => Failure::NotYet,
        _ => Failure::Refused,
    }
}
