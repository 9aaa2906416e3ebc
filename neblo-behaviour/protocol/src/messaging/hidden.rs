//! Lets hidden messages enter the ring at the exit of a flight (design D56).
//!
//! The sender's messages wait here until the node sends them in flights. The exit treats each like one that it forwards.

use std::collections::BTreeSet;
use std::time::Duration;

use super::return_path::{ReturnKey, ReturnPath, Sent, failure_of};
use super::{
    MAX_COPIES, Message, Messaging, MessagingCtx, MessagingEvent, MessagingMessage, Request, Router, Subject,
    find_quarter, placement,
};
use crate::address::OverlayAddr;
use crate::context::Peer;
use crate::interface::{FIRST_USER_PORT, Failure, Limit};

/// Most payload bytes of own requests in flight. It is half of what a neighbour's lane holds.
const MAX_BYTES_IN_FLIGHT: usize = 4 << 20;
pub(super) const TOO_MANY_BYTES: Limit = Limit::Calls { what: "MiB of requests", max: MAX_BYTES_IN_FLIGHT >> 20 };

/// How an own message hides its sender.
#[derive(Clone, Copy, Debug)]
pub struct Hiding {
    /// Whether it may take the direct route among fewer than four people.
    pub allow_weak: bool,
    /// Whether nobody answers it. It then ends when it has left.
    pub is_one_way: bool,
}

/// A hidden message that can leave now.
#[derive(Debug)]
pub struct Departure {
    /// Identifies the message for [`Messaging::on_departed`] and [`Messaging::on_flight_ended`].
    pub id: u64,
    /// The place on the ring whose owner gets it.
    pub place: OverlayAddr,
    /// How long the sender waits for the answer, if there is one.
    pub wait: Option<Duration>,
    /// What the exit sends.
    pub cargo: MessagingMessage,
}

impl Departure {
    /// Keeps the first relay from forwarding the message. It would otherwise see both the sender and the content.
    pub fn avoid_forwarder<P: Peer>(&mut self, first_relay: P) {
        if let MessagingMessage::Message(Message { avoid, .. }) | MessagingMessage::Request(Request { avoid, .. }) =
            &mut self.cargo
        {
            *avoid = Some(find_quarter(first_relay));
        }
    }
}

/// The own messages that wait for a flight, and the bytes of those in flight.
#[derive(Clone, Debug, Default)]
pub(super) struct Departures {
    /// Their ids, oldest first.
    pub(super) waiting: BTreeSet<u64>,
    pub(super) bytes_in_flight: usize,
}

impl<P: Peer> Messaging<P> {
    /// Returns whether hidden messages wait, and there is room for another flight.
    pub fn has_departures(&self) -> bool {
        let departures = &self.own_requests.departures;
        !departures.waiting.is_empty() && departures.bytes_in_flight < MAX_BYTES_IN_FLIGHT
    }

    /// Takes the oldest waiting messages, as many as an address has copies. They leave together.
    pub fn take_departures(&mut self, ctx: &mut MessagingCtx<'_, P>) -> Vec<Departure> {
        let ids: Vec<u64> = self.own_requests.departures.waiting.iter().take(MAX_COPIES.into()).copied().collect();
        ids.into_iter().filter_map(|id| self.take_departure(ctx, id)).collect()
    }

    fn take_departure(&mut self, ctx: &mut MessagingCtx<'_, P>, id: u64) -> Option<Departure> {
        self.set_sent(id, Sent::Flight);
        let open = self.own_requests.rows.get(&id)?;
        let Subject { port, to, copy } = open.subject;
        let place = placement(to, copy);
        // The exit draws the hops.
        if open.is_one_way() {
            let message = Message { port, to, copy, hops: 0, payload: open.payload.clone(), past: None, avoid: None };
            return Some(Departure { id, place, wait: None, cargo: MessagingMessage::Message(message) });
        }
        // The exact time that is left would tell the exit how long the sender's steps take.
        let wait = Duration::from_secs(open.deadline.since(ctx.now).as_millis().div_ceil(1_000).try_into().ok()?);
        Some(Departure { id, place, wait: Some(wait), cargo: MessagingMessage::Request(open.to_request(0, wait)) })
    }

    /// Records that a message has left, or why it could not.
    pub fn on_departed(&mut self, ctx: &mut MessagingCtx<'_, P>, id: u64, result: Result<(), Failure>) {
        match result {
            Ok(()) if self.own_requests.rows.get(&id).is_some_and(|open| open.is_one_way()) => {
                self.finish(ctx, id, Ok(Vec::new()));
            }
            Ok(()) => {}
            Err(failure) => self.on_failure(ctx, id, failure),
        }
    }

    /// Handles the exit's answer to an own request, or the loss of its flight.
    pub fn on_flight_ended(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        id: u64,
        reply: Result<MessagingMessage, Failure>,
    ) {
        let response = reply.and_then(|reply| match reply {
            MessagingMessage::Response(response) => Ok(response.payload),
            MessagingMessage::NoResponse(no) => Err(failure_of(no.reason)),
            MessagingMessage::Message(_) | MessagingMessage::Request(_) => Err(Failure::NextHopDied),
        });
        self.on_result(ctx, id, response);
    }

    /// Sends waiting messages on the direct route, because too few people are online. Without `has_consent`, each must allow that itself.
    pub fn send_without_hiding(&mut self, ctx: &mut MessagingCtx<'_, P>, router: &Router<'_, P>, has_consent: bool) {
        let rows = &self.own_requests.rows;
        let allows_weak = |id: &u64| rows.get(id).and_then(|open| open.hiding).is_some_and(|hiding| hiding.allow_weak);
        let waiting = self.own_requests.departures.waiting.iter().copied();
        let ids: Vec<u64> = waiting.filter(|id| has_consent || allows_weak(id)).collect();
        for id in ids {
            self.set_sent(id, Sent::No);
            self.attempt_directly(ctx, router, id);
        }
    }

    /// Lets the cargo of a flight enter the ring here. `from` has brought it. [`MessagingEvent::FlightAnswered`] has the answer.
    ///
    /// Only programs send flights, so nobody reaches NEBLO's own ports that way.
    pub fn on_flight_arrived(
        &mut self,
        ctx: &mut MessagingCtx<'_, P>,
        router: &Router<'_, P>,
        from: P,
        flight: Option<u64>,
        cargo: MessagingMessage,
    ) {
        match (cargo, flight) {
            (MessagingMessage::Message(message), None) if message.port >= FIRST_USER_PORT => {
                let message = Message { hops: super::first_hops(ctx), past: None, ..message };
                self.on_one_way_message(ctx, router, from, None, message);
            }
            (MessagingMessage::Request(request), Some(flight)) if request.port >= FIRST_USER_PORT => {
                let hops = self.draw_request_hops(ctx);
                let request = Request { hops, last: false, onion: None, past: None, ..request };
                self.on_request(
                    ctx,
                    router,
                    from,
                    request,
                    ReturnPath::Neighbour { peer: from, by: ReturnKey::Flight(flight) },
                );
            }
            _ => ctx.out.emit(MessagingEvent::Dropped("flights with an invalid cargo")),
        }
    }
}
