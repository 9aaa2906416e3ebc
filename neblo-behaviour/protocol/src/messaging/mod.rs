//! Sends one-way messages and requests to overlay addresses (NEBLO paper §3, §4.1, §4.2, §6.1, design D5, D7, D8).
//!
//! Responses return without revealing the requester. Forwarders on the way can read and change messages.
//!
//! | a peer | in |
//! |---|---|
//! | sends its own requests, until one succeeds | `own_requests` |
//! | sends them in flights, and is the exit for those of others | `hidden` |
//! | lets its application change messages of others | `forwarders` |
//! | waits for its application to answer a request | `pending_answers` |
//! | returns answers to the requester | `return_path`, `tracks`, `onion` |
//!
//! Every table that neighbours fill has a limit, and each neighbour has a share of it. So a flood from one does not starve the
//! others:
//!
//! | data | limit | when it is full |
//! |---|---|---|
//! | copies of own requests | 1,024, with 64 reserved for NEBLO itself | the request fails, and names this limit |
//! | tracks | 65,536, and 4,096 for a neighbour | the oldest ones end as overloaded |
//! | pending answers | 1,024 | the neighbour with the most loses one, as overloaded |
//! | messages waiting for a forwarder | 1,024, 64 for a port, and 16 MiB | the neighbour with the most loses one |
//! | recent return paths (onions) | 128 | the oldest is removed |
//! | bytes forwarded for a neighbour | `Config::carry_rate` | messages are dropped, requests refused as overloaded |
//! | requests to NEBLO itself from a neighbour | 256 a second | refused as overloaded |
//!
//! Nobody can tell a neighbour's own messages from those that it forwards. So a flood from farther away also slows down other messages
//! through the same neighbour.

mod forwarders;
mod hidden;
mod message;
mod onion;
mod own_requests;
mod pending_answers;
mod return_path;
#[cfg(test)]
mod tests;
mod timer_wheel;
mod tracks;

use std::time::Duration;

pub use super::interface::{MAX_COPIES, originals, placement};
use forwarders::Forwarders;
pub use hidden::{Departure, Hiding};
pub use message::*;
use onion::Onions;
pub use onion::{ONION, Onion};
pub use own_requests::OutgoingRequest;
use own_requests::OwnRequests;
use pending_answers::{Full, PendingAnswers};
use return_path::{ReturnKey, ReturnPath, failure_of};
use tracks::Tracks;

use super::config::ReturnWay;
use super::context::{Contact, Ctx, Part, Peer, below};
use super::interface::{Event, FIRST_USER_PORT, Failure, Passing, PreviousHop, Recipients};
use super::rate::{Limit, Rates};
use super::seal::Keys;
use crate::address::OverlayAddr;

/// Longest wait for a response.
const LONGEST_WAIT: Duration = Duration::from_secs(120);

/// Cost of a message besides its payload, in bytes. Short messages take work too.
const MESSAGE_OVERHEAD: u64 = 512;

/// Returns the cost of forwarding a payload.
fn cost(payload: usize) -> u64 {
    MESSAGE_OVERHEAD.saturating_add(payload as u64)
}

/// Most requests to NEBLO itself from one neighbour, a second and in a burst. Tuned by hand: their answers need signatures and
/// encryption.
const OWN_REQUEST_RATE: u64 = 256;

/// Counter for messages beyond a neighbour's rate.
const OVER_RATE: &str = "messages over a neighbour's rate";

/// Where a message goes next, according to the ring.
#[derive(Clone, Debug)]
pub enum Route<P> {
    /// This peer: the message has arrived.
    Here,
    /// Another peer. If that peer may lie beyond the target, also how many predecessors back the message may go.
    Next(Contact<P>, Option<u8>),
    /// No hop.
    Nowhere,
}

/// Finds the next hop to an address. A neighbour's message comes with its previous hop, and a hidden one with the quarter that it avoids.
type FindRoute<'a, P> = dyn Fn(OverlayAddr, Option<PreviousHop<P>>, Option<u8>) -> Route<P> + 'a;

/// Finds next hops for messaging, and lends it the node's keys.
pub struct Router<'a, P> {
    /// Finds next hops.
    pub route: &'a FindRoute<'a, P>,
    /// The node's keys.
    pub keys: &'a dyn Keys<P>,
}

impl<P> std::fmt::Debug for Router<'_, P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").finish_non_exhaustive()
    }
}

/// Timers of messaging.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MessagingTimer {
    /// Remove the expired tracks in this bucket.
    ExpireTracks(u64),
    /// Drop the requests in this bucket. Nobody waits for their answers any more.
    ExpireAnswers(u64),
    /// Stop the messages in this bucket, because no forwarder has decided on them.
    StopPaused(u64),
    /// End the own requests in this bucket.
    EndRequests(u64),
    /// Send this own request again.
    RetryRequest(u64),
}

/// Events of messaging.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum MessagingEvent<P> {
    /// A message has arrived.
    MessageArrived {
        message: Message,
        /// The neighbour that delivered it. This is not the sender.
        from: Option<P>,
    },
    /// A request has arrived. [`Messaging::respond`] takes the answer.
    RequestArrived {
        /// Identifies the request.
        ask: u64,
        request: Request,
        /// The neighbour that delivered it. This is not the requester.
        from: Option<P>,
    },
    /// Emit this event for the application. After [`Event::Passing`], [`Messaging::pass`] takes the forwarder's decision.
    Application(Event<P>),
    /// An own request has ended.
    RequestEnded {
        /// The token from the request.
        token: u64,
        /// The response, or the reason why there is none.
        result: Result<Vec<u8>, Failure>,
    },
    /// A hidden message waits for its flight.
    DepartureDue,
    /// A request that has entered the ring here has its answer.
    FlightAnswered { flight: u64, answer: MessagingMessage },
    /// A neighbour takes a message further.
    Forwarded(P),
    /// Messaging has dropped a message. This is the name of the counter.
    Dropped(&'static str),
}

/// Port, address and copy of a request and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Subject {
    port: u16,
    to: OverlayAddr,
    copy: u8,
}

impl Request {
    fn subject(&self) -> Subject {
        Subject { port: self.port, to: self.to, copy: self.copy }
    }
}

/// The messaging state of one peer.
#[derive(Clone, Debug)]
pub struct Messaging<P> {
    tracks: Tracks<P>,
    own_requests: OwnRequests<P>,
    pending_answers: PendingAnswers<P>,
    forwarders: Forwarders<P>,
    onions: Onions<P>,
    rates: Rates<P>,
    /// Limits for requests to NEBLO itself.
    own_rates: Rates<P>,
    return_way: ReturnWay,
    /// The last number given to a request or message.
    last_number: u64,
}

impl<P: Peer> Part<P> for Messaging<P> {
    type Message = MessagingMessage;
    type Timer = MessagingTimer;
    type Event = MessagingEvent<P>;
}

type MessagingCtx<'a, P> = Ctx<'a, P, Messaging<P>>;

impl<P: Peer> Messaging<P> {
    /// Creates the state. `return_way` applies to own requests. `carry_rate` is how many bytes a second to forward for a neighbour.
    pub fn new(return_way: ReturnWay, carry_rate: u64) -> Self {
        Self {
            tracks: Tracks::default(),
            own_requests: OwnRequests::default(),
            pending_answers: PendingAnswers::default(),
            forwarders: Forwarders::default(),
            onions: Onions::default(),
            rates: Rates::new(Limit::per_second(carry_rate)),
            own_rates: Rates::new(Limit::per_second(OWN_REQUEST_RATE)),
            return_way,
            last_number: 0,
        }
    }

    /// Handles a message from a neighbour.
    pub fn on_message(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        from: P,
        message: MessagingMessage,
    ) {
        match message {
            MessagingMessage::Message(message) => self.on_one_way_message(ctx, router, from, Some(from), message),
            MessagingMessage::Request(mut request) => {
                let return_path = ReturnPath::of_request(from, &mut request);
                self.on_request(ctx, router, from, request, return_path);
            }
            MessagingMessage::Response(response) => {
                let key = ReturnKey::new(response.track, response.onion);
                self.on_response(ctx, router, from, key, Ok(response.payload));
            }
            MessagingMessage::NoResponse(no) => {
                self.on_response(ctx, router, from, ReturnKey::new(no.track, no.onion), Err(failure_of(no.reason)));
            }
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut MessagingCtx<'_, P>, router: &Router<'_, P>, timer: MessagingTimer) {
        match timer {
            MessagingTimer::ExpireTracks(bucket) => self.tracks.expire(bucket),
            MessagingTimer::ExpireAnswers(bucket) => self.pending_answers.expire(bucket),
            MessagingTimer::StopPaused(bucket) => self.stop_paused(ctx, bucket),
            MessagingTimer::EndRequests(bucket) => self.end_requests(ctx, bucket),
            MessagingTimer::RetryRequest(id) => self.attempt(ctx, router, id),
        }
    }

    /// Sends a message to some or all copies of an address (`UD_send`).
    pub fn send(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        recipients: Recipients,
        port: u16,
        to: OverlayAddr,
        payload: Vec<u8>,
    ) -> Result<(), Failure> {
        let payload = check(payload)?;
        let mut sent = Err(Failure::NoRoute);
        for copy in recipients.copies()? {
            let hops = first_hops(ctx);
            let mut message = Message { port, to, copy, hops, payload: payload.clone(), past: None, avoid: None };
            match (router.route)(placement(to, copy), None, None) {
                Route::Here => ctx.out.emit(MessagingEvent::MessageArrived { message, from: None }),
                Route::Next(next, past) => {
                    message.past = past;
                    ctx.out.emit(MessagingEvent::Forwarded(next.peer));
                    ctx.out.send(&next, MessagingMessage::Message(message));
                }
                Route::Nowhere => continue,
            }
            sent = Ok(());
        }
        sent
    }

    /// Tells the requester that nobody here answers.
    pub fn refuse(&mut self, ctx: &mut MessagingCtx<'_, P>, from: P, mut request: Request) {
        let return_path = ReturnPath::of_request(from, &mut request);
        self.send_response(ctx, return_path, Err(Failure::NoReceiver));
    }

    /// Answers a request that was delivered here.
    pub fn respond(&mut self, ctx: &mut MessagingCtx<'_, P>, ask: u64, response: Result<Vec<u8>, Failure>) {
        let Some(return_path) = self.pending_answers.take(ask) else { return };
        let response = response.and_then(|bytes| Payload::new(bytes).ok_or(Failure::Refused));
        self.send_response(ctx, return_path, response);
    }

    /// Passes a delivered request to a neighbour, which must answer it (design D6).
    pub fn hand_on(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        ask: u64,
        mut request: Request,
        to: &Contact<P>,
    ) {
        let Some(return_path) = self.pending_answers.take(ask) else { return };
        (request.last, request.past) = (true, None);
        self.send_request(ctx, router, request, return_path, to);
    }

    /// Returns the number of tracks, including those of own requests.
    pub fn tracks(&self) -> usize {
        self.tracks.len()
    }

    /// Returns the number of pending own requests. Each copy counts.
    pub fn open(&self) -> usize {
        self.own_requests.len()
    }

    /// Returns the number of delivered requests without an answer.
    pub fn pending_answers(&self) -> usize {
        self.pending_answers.len()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Handles a message that `from` has brought. It has no `previous` hop on the ring if it came in a flight.
    fn on_one_way_message(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        from: P,
        previous: Option<P>,
        message: Message,
    ) {
        if message.copy >= MAX_COPIES {
            return;
        }
        if matches!(route_message(router, previous, &message), Route::Here) {
            ctx.out.emit(MessagingEvent::MessageArrived { message, from: Some(from) });
        } else if !self.rates.take(ctx.now, from, cost(message.payload.len())) {
            ctx.out.emit(MessagingEvent::Dropped(OVER_RATE));
        } else if self.forwarders.has(message.port, Passing::Message) {
            self.pause_message(ctx, from, previous, message);
        } else {
            self.forward_message(ctx, router, from, previous, message);
        }
    }

    /// Forwards a message, or delivers it if this peer has become the owner.
    fn forward_message(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        from: P,
        previous: Option<P>,
        mut message: Message,
    ) {
        match route_message(router, previous, &message) {
            Route::Here => ctx.out.emit(MessagingEvent::MessageArrived { message, from: Some(from) }),
            Route::Next(next, past) if message.hops > 0 => {
                message.hops -= 1;
                message.past = past;
                ctx.out.emit(MessagingEvent::Forwarded(next.peer));
                ctx.out.send(&next, MessagingMessage::Message(message));
            }
            Route::Next(..) | Route::Nowhere => ctx.out.emit(MessagingEvent::Dropped("messages without a way")),
        }
    }

    fn on_request(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        from: P,
        request: Request,
        return_path: ReturnPath<P>,
    ) {
        if request.copy >= MAX_COPIES {
            return self.send_response(ctx, return_path, Err(Failure::Refused));
        }
        let is_here = matches!(route_request(router, return_path.previous_hop(), &request), Route::Here);
        let is_within_rate = if is_here {
            request.port >= FIRST_USER_PORT || self.own_rates.take(ctx.now, from, 1)
        } else {
            let onion =
                if matches!(return_path, ReturnPath::Neighbour { by: ReturnKey::Onion(_), .. }) { ONION } else { 0 };
            self.rates.take(ctx.now, from, cost(request.payload.len() + onion))
        };
        if !is_within_rate {
            ctx.out.emit(MessagingEvent::Dropped(OVER_RATE));
            return self.send_response(ctx, return_path, Err(Failure::Overloaded));
        }
        if !is_here && self.forwarders.has(request.port, Passing::Request) {
            return self.pause_request(ctx, from, request, return_path);
        }
        self.forward_request(ctx, router, request, return_path);
    }

    /// Forwards a request, or delivers it if this peer is the owner.
    fn forward_request(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        mut request: Request,
        return_path: ReturnPath<P>,
    ) {
        match route_request(router, return_path.previous_hop(), &request) {
            Route::Here => self.deliver(ctx, request, return_path),
            Route::Next(next, past) if request.hops > 0 => {
                request.hops -= 1;
                request.past = past;
                ctx.out.emit(MessagingEvent::Forwarded(next.peer));
                self.send_request(ctx, router, request, return_path, &next);
            }
            Route::Next(..) | Route::Nowhere => self.send_response(ctx, return_path, Err(Failure::NoRoute)),
        }
    }

    /// Delivers a request here. The answer will take `return_path`.
    fn deliver(&mut self, ctx: &mut MessagingCtx<'_, P>, request: Request, return_path: ReturnPath<P>) {
        let ask = self.next_number();
        let from = return_path.peer();
        let until = ctx.now + wait_of(&request);
        match self.pending_answers.add(ctx, ask, return_path, until) {
            Err(Full(return_path)) => self.send_response(ctx, return_path, Err(Failure::Overloaded)),
            Ok(gone) => {
                if let Some(gone) = gone {
                    self.send_response(ctx, gone, Err(Failure::Overloaded));
                }
                ctx.out.emit(MessagingEvent::RequestArrived { ask, request, from });
            }
        }
    }
}

fn check(payload: Vec<u8>) -> Result<Payload, Failure> {
    Payload::new(payload).ok_or(Failure::Invalid("the payload is longer than 64 KiB"))
}

/// Draws the most hops for a message. The limit ends loops. It is random, so that nobody can tell the distance to the sender.
fn first_hops<P: Peer>(ctx: &mut MessagingCtx<'_, P>) -> u8 {
    128 + below(ctx.rng, 64) as u8
}

/// Finds the next hop of a request.
///
/// A peer that does not own the address answers only NEBLO's own requests. So a neighbour cannot force a delivery to an
/// application.
fn route_request<P>(router: &Router<'_, P>, from: Option<P>, request: &Request) -> Route<P> {
    if request.last && request.port < FIRST_USER_PORT {
        return Route::Here;
    }
    let previous = from.map(|peer| PreviousHop { peer, past: request.past });
    (router.route)(placement(request.to, request.copy), previous, request.avoid)
}

/// Finds the next hop of a neighbour's message.
fn route_message<P>(router: &Router<'_, P>, from: Option<P>, message: &Message) -> Route<P> {
    let previous = from.map(|peer| PreviousHop { peer, past: message.past });
    (router.route)(placement(message.to, message.copy), previous, message.avoid)
}

/// Returns how long the requester still waits.
fn wait_of(request: &Request) -> Duration {
    Duration::from_millis(u64::from(request.wait)).min(LONGEST_WAIT)
}
