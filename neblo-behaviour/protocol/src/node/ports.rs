//! Ports: each message and request goes to the handler of its port (NEBLO paper §4.2).
//!
//! Applications set their own handlers. NEBLO itself answers on the ports of the ring (`ring_port`) and of the registry of subgroups.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Node, PORT_REGISTRY, PORT_RING, Step, part};
use crate::address::OverlayAddr;
use crate::context::{Ctx, Peer};
use crate::interface::{Answer, Event, FIRST_USER_PORT, Failure, HandlerKind, Passing, PreviousHop, Recipients, Token};
use crate::messaging::{Message, Messaging, MessagingMessage, OutgoingRequest, Request, Route, Router, find_quarter};
use crate::ring::{Fingers, Hop, Level, Ring};

/// Time-out for requests to the registry.
const REGISTRY_WITHIN: Duration = Duration::from_secs(4);

/// The receiver of a response. A `secret` opens a sealed response.
#[derive(Clone, Debug)]
pub(super) enum ReplyTo<P> {
    /// The command with this token.
    Application(Token),
    /// The regeneration of this interval.
    Interval(u64),
    /// The search for another ring.
    OtherRing { secret: [u8; 32] },
    /// The question to a known peer for the owner of this node's new address.
    OwnerQuery { number: u64, via: P, secret: [u8; 32] },
    /// The search for a finger of this level.
    Finger { level: Level, secret: [u8; 32] },
    /// The subgroup part, which knows the request by this token.
    Subgroups(u64),
    /// Nobody.
    Nobody,
}

/// The handlers that the application has set.
#[derive(Debug, Default)]
pub(super) struct Handlers {
    ports: BTreeSet<(u16, HandlerKind)>,
    pub(super) migration: bool,
    pub(super) regeneration: bool,
}

impl<P: Peer> Node<P> {
    /// Sets or removes a handler. Applications cannot use NEBLO's own ports.
    pub(super) fn set_handler(&mut self, step: &mut Step<'_, P>, port: u16, kind: HandlerKind, on: bool) {
        if check_port(port).is_err() {
            return;
        }
        if on {
            self.handlers.ports.insert((port, kind));
            self.fingers.add_fine_levels();
            self.fingers.follow_growth(&self.ring);
            self.wake_flights(step);
        } else {
            self.handlers.ports.remove(&(port, kind));
        }
        let passing = match kind {
            HandlerKind::MessageReceiver | HandlerKind::RequestReceiver => return,
            HandlerKind::MessageForwarder => Passing::Message,
            HandlerKind::RequestForwarder => Passing::Request,
            HandlerKind::ResponseForwarder => Passing::Response,
        };
        self.messaging.set_forwarder(port, passing, on);
    }

    /// Passes a neighbour's message to messaging.
    pub(super) fn on_messaging_message(&mut self, step: &mut Step<'_, P>, from: P, message: MessagingMessage) {
        self.tell_left(step, from, &message);
        match message {
            // Refuse at once, so that a returning peer learns that this one has no ring yet.
            MessagingMessage::Request(request)
                if request.port == PORT_RING && !request.last && !self.ring.is_member() =>
            {
                part!(self, step, keyless | ctx | self.messaging.refuse(ctx, from, request));
            }
            message => self.messaging(step, |messaging, ctx, router| messaging.on_message(ctx, router, from, message)),
        }
    }

    pub(super) fn on_message_arrived(&mut self, step: &mut Step<'_, P>, message: Message, from: Option<P>) {
        if self.handlers.ports.contains(&(message.port, HandlerKind::MessageReceiver)) {
            let (port, to, copy) = (message.port, message.to, message.copy);
            let payload = message.payload.into_inner();
            Self::emit(step, Event::Delivered { port, to, copy, payload, from });
        } else {
            self.count("messages without a receiver");
        }
    }

    pub(super) fn on_request_arrived(&mut self, step: &mut Step<'_, P>, ask: u64, request: Request, from: Option<P>) {
        let answer = match request.port {
            PORT_RING => return self.on_ring_request(step, ask, request),
            PORT_REGISTRY => {
                let (at, payload) = (request.to, request.payload);
                let answer = part!(self, step, |ctx| self.subgroups.on_registry_request(ctx, at, &payload));
                answer.ok_or(Failure::Refused)
            }
            port if self.handlers.ports.contains(&(port, HandlerKind::RequestReceiver)) => {
                let (to, copy) = (request.to, request.copy);
                let payload = request.payload.into_inner();
                return Self::emit(step, Event::Asked { ask, port, to, copy, payload, from });
            }
            _ => Err(Failure::NoReceiver),
        };
        self.respond(step, ask, answer);
    }

    /// Responds to a request that arrived as `ask`.
    pub(super) fn respond(&mut self, step: &mut Step<'_, P>, ask: u64, result: Result<Vec<u8>, Failure>) {
        part!(self, step, keyless | ctx | self.messaging.respond(ctx, ask, result));
    }

    /// Sends a request to the registry of subgroups. The response goes to `reply_to`.
    pub(super) fn send_registry_request(
        &mut self,
        step: &mut Step<'_, P>,
        to: OverlayAddr,
        recipients: Recipients,
        payload: Vec<u8>,
        reply_to: ReplyTo<P>,
    ) {
        let (port, wait) = (PORT_REGISTRY, REGISTRY_WITHIN);
        self.send_request(
            step,
            OutgoingRequest { recipients, port, to, payload, wait, via: None, hiding: None },
            reply_to,
        );
    }

    /// Sends a request. The response goes to `reply_to`.
    pub(super) fn send_request(&mut self, step: &mut Step<'_, P>, request: OutgoingRequest<P>, reply_to: ReplyTo<P>) {
        let token = self.next_number();
        self.open_requests.insert(token, reply_to);
        let result = self.messaging(step, |messaging, ctx, router| messaging.request(ctx, router, token, request));
        if let Err(failure) = result {
            self.on_response(step, token, Err(failure));
        }
    }

    /// Handles the response to a request, or the reason why there is none.
    pub(super) fn on_response(&mut self, step: &mut Step<'_, P>, request: u64, result: Result<Vec<u8>, Failure>) {
        match self.open_requests.remove(&request) {
            None | Some(ReplyTo::Nobody) => {}
            Some(ReplyTo::Application(token)) => {
                let answer = match result {
                    Ok(response) => {
                        self.ring.on_data_flow();
                        Answer::Response(response)
                    }
                    Err(failure) => Answer::Failed(failure),
                };
                Self::answer(step, token, answer);
            }
            Some(ReplyTo::OwnerQuery { number, via, secret }) => {
                self.on_owner_response(step, number, via, &secret, result);
            }
            Some(ReplyTo::Interval(interval)) => self.on_interval_response(step, interval, &result),
            Some(ReplyTo::OtherRing { secret }) => self.on_other_ring_response(step, &secret, result),
            Some(ReplyTo::Finger { level, secret }) => self.on_finger_response(step, level, &secret, result),
            Some(ReplyTo::Subgroups(token)) => {
                part!(self, step, |ctx| self.subgroups.on_registry_answer(ctx, token, result));
            }
        }
    }

    /// Calls messaging with its environment: the ring's routes and the node's keys.
    pub(super) fn messaging<T>(
        &mut self,
        step: &mut Step<'_, P>,
        call: impl FnOnce(&mut Messaging<P>, &mut Ctx<'_, P, Messaging<P>>, &Router<'_, P>) -> T,
    ) -> T {
        let route = |target, previous: Option<PreviousHop<P>>, avoid| match self.ring_client.gateway() {
            // A client forwards nothing for others.
            Some(gateway) if previous.is_none() && !self.ring.is_member() => Route::Next(gateway.clone(), None),
            _ => route(&self.ring, &self.fingers, target, previous, avoid),
        };
        let router = Router { route: &route, keys: &*self.keys };
        part!(self, step, keyless | ctx | call(&mut self.messaging, ctx, &router))
    }
}

/// Finds the next hop for messaging.
fn route<P: Peer>(
    ring: &Ring<P>,
    fingers: &Fingers<P>,
    target: OverlayAddr,
    previous: Option<PreviousHop<P>>,
    avoid: Option<u8>,
) -> Route<P> {
    let (hop, past) =
        ring.route_on(target, fingers, previous, &|peer| avoid.is_some_and(|avoid| avoid == find_quarter(peer)));
    match hop {
        Hop::Here => Route::Here,
        Hop::Next(next) => Route::Next(next, past),
        Hop::Nowhere => Route::Nowhere,
    }
}

/// Returns an error for NEBLO's own ports.
pub fn check_port(port: u16) -> Result<(), Failure> {
    if port < FIRST_USER_PORT {
        return Err(Failure::Invalid("ports below 1024 are NEBLO's own"));
    }
    Ok(())
}
