//! The ring's own port. Peers ask there for the owner of an address, for a finger, or to restore lost data.

use std::time::Duration;

use super::{Node, PORT_RING, ReplyTo, Step};
use crate::address::{AddrRange, OverlayAddr};
use crate::codec::{Wire, choice, from_bytes, record, standalone, to_bytes};
use crate::context::{Contact, Peer};
use crate::interface::{Failure, Recipients};
use crate::messaging::{OutgoingRequest, Request};
use crate::ring::Level;

/// Time-out for locating an owner or a finger.
pub(super) const LOCATE_WITHIN: Duration = Duration::from_secs(4);

record! {
    /// Asks for the owner of an address. The answer is sealed to `reply`, so no forwarder learns the owner.
    pub struct Locate { 1 => reply: [u8; 32] }
}

record! {
    /// Asks for a finger: a peer at this address, or at most `slack` beyond it (design D6). The answer is a sealed contact without
    /// an overlay address.
    pub struct FingerAsk { 1 => reply: [u8; 32], 2 => slack: [u8; 16] }
}

record! {
    /// Asks the owners of `range` to restore copies of lost data.
    ///
    /// `range` lies `shift` steps of 2^128 / R after the lost range. The acknowledgement follows when the handlers of all its
    /// owners have finished (design D4).
    pub struct RegenerateAsk { 1 => range: AddrRange, 2 => shift: u8, 3 => epoch: u64 }
}

choice! {
    /// Requests on the ring's own port.
    pub enum RingRequest {
        /// Locate the owner of the address.
        0 => Locate(Locate),
        /// Find a finger near the address.
        1 => Finger(FingerAsk),
        /// Restore lost copies.
        2 => Regenerate(RegenerateAsk),
    }
}
standalone!(RingRequest);

impl<P: Peer> Node<P> {
    /// Sends a request to the owner of an address, through the known peer `via` if there is one. The response goes to `reply_to`.
    pub(super) fn send_ring_request(
        &mut self,
        step: &mut Step<'_, P>,
        to: OverlayAddr,
        request: &RingRequest,
        wait: Duration,
        via: Option<Contact<P>>,
        reply_to: ReplyTo<P>,
    ) {
        let (recipients, payload) = (Recipients::First(1), to_bytes(request));
        self.send_request(
            step,
            OutgoingRequest { recipients, port: PORT_RING, to, payload, wait, via, hiding: None },
            reply_to,
        );
    }

    /// Handles a request on the ring's own port.
    pub(super) fn on_ring_request(&mut self, step: &mut Step<'_, P>, ask: u64, request: Request) {
        match from_bytes(&request.payload) {
            Ok(RingRequest::Locate(locate)) => self.respond_with_contact(step, ask, &locate.reply),
            Ok(RingRequest::Finger(finger)) => self.on_finger_request(step, ask, request, &finger),
            Ok(RingRequest::Regenerate(interval)) => self.on_regenerate_request(step, ask, request.to, interval),
            Err(_) => self.respond(step, ask, Err(Failure::Refused)),
        }
    }

    /// Picks the peer that becomes the finger. It may be another one, which then answers in this peer's place.
    fn on_finger_request(&mut self, step: &mut Step<'_, P>, ask: u64, request: Request, finger: &FingerAsk) {
        if request.last {
            // Another owner has picked this peer.
            return self.respond_with_contact(step, ask, &finger.reply);
        }
        let slack = u128::from_be_bytes(finger.slack);
        match self.ring.finger_answerer(request.to, slack, &self.fingers, step.rng) {
            None => self.respond(step, ask, Err(Failure::Refused)),
            Some(picked) if picked.peer == self.me.peer => self.respond_with_contact(step, ask, &finger.reply),
            Some(picked) => self.messaging(step, |messaging, ctx, router| {
                messaging.hand_on(ctx, router, ask, request, &picked);
            }),
        }
    }

    /// Responds with this peer's contact, sealed to the requester's key `reply`.
    fn respond_with_contact(&mut self, step: &mut Step<'_, P>, ask: u64, reply: &[u8; 32]) {
        let sealed = self.keys.seal(step.rng, reply, &to_bytes(&self.me));
        self.respond(step, ask, Ok(sealed));
    }

    /// Requests a finger.
    pub(super) fn request_finger(&mut self, step: &mut Step<'_, P>) {
        let Some(level) = self.fingers.next_level(&self.ring) else { return };
        let Some(me) = self.ring.me().map(|me| me.address) else { return };
        let to = self.fingers.target(me, level, step.rng);
        let (secret, reply) = self.keys.generate(step.rng);
        let slack = self.fingers.slack(level).to_be_bytes();
        let request = RingRequest::Finger(FingerAsk { reply, slack });
        self.send_ring_request(step, to, &request, LOCATE_WITHIN, None, ReplyTo::Finger { level, secret });
    }

    /// Handles the response to a request for a finger.
    pub(super) fn on_finger_response(
        &mut self,
        step: &mut Step<'_, P>,
        level: Level,
        secret: &[u8; 32],
        result: Result<Vec<u8>, Failure>,
    ) {
        let finger = result.ok().and_then(|sealed| self.open_sealed::<Contact<P>>(secret, &sealed));
        if let Some(finger) = finger.filter(|finger| finger.peer != self.me.peer)
            && self.fingers.add(level, finger)
        {
            self.refresh_soon(step);
        }
    }

    /// Opens a response that is sealed to this request's key.
    pub(super) fn open_sealed<T: Wire>(&self, secret: &[u8; 32], sealed: &[u8]) -> Option<T> {
        from_bytes(&self.keys.open(secret, sealed)?).ok()
    }
}
