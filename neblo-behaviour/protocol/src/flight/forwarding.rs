//! Sends flights, relays and unloads those of others, and carries replies back.

use std::time::Duration;

use rand::Rng;

use super::pending::{Origin, PendingFlight, Source};
use super::{
    CARGO_SIZES, Cargo, Flight, FlightCtx, FlightEvent, FlightMessage, FlightTimer, Flights, Hop, Instruction, Lost,
    Relay, Reply, SLOT_SIZE, SLOTS, Slot, Unload,
};
use crate::circle::People;
use crate::codec::{List, Wire};
use crate::context::{Contact, Peer, random_bytes};
use crate::hashing::{finish, hasher};
use crate::interface::{Failure, Token};
use crate::seal::{ENCRYPTION_OVERHEAD, Keys, open_padded, pad, seal_padded, unpad};

/// Cost of a flight besides its cargo, in bytes: the slots, and as much again for the key exchange.
const FLIGHT_OVERHEAD: u64 = 2 * (SLOTS * SLOT_SIZE) as u64;
/// Longest time for which a hop expects a reply, in seconds. It is the longest wait of a request.
const LONGEST_WAIT: u8 = 120;
/// Time between two searches for flights that nobody waits for any more.
const EXPIRE_EVERY: Duration = Duration::from_secs(5);

/// Who waits for the reply to an own flight.
#[derive(Clone, Copy, Debug)]
pub enum Caller {
    /// The request to the ring with this id.
    Request(u64),
    /// The command with this token, which has chosen its exit.
    Command(Token),
}

/// What a hop needs from its node.
#[derive(Debug)]
pub struct Surroundings<'a, P> {
    /// The secrets of the node's keys for slots.
    pub secrets: &'a [[u8; 32]],
    /// Who may take part.
    pub people: &'a People<P>,
}

/// The sender's wish for a reply.
#[derive(Clone, Copy, Debug)]
pub struct Expectation {
    /// Identifies the flight in [`FlightEvent::Ended`].
    pub caller: Caller,
    /// How long the sender waits.
    pub wait: Duration,
}

impl<P: Peer> Flights<P> {
    /// Sends a cargo over these relays to an exit.
    pub fn depart(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        relays: &[Hop<P>],
        exit: &Hop<P>,
        cargo: &impl Wire,
        expectation: Option<Expectation>,
    ) -> Result<(), Failure> {
        let seconds = expectation.map_or(0, |expectation| expectation.wait.as_secs().saturating_add(1));
        let wait = u8::try_from(seconds).unwrap_or(u8::MAX).min(LONGEST_WAIT);
        let unload = Unload { cargo_key: random_bytes(ctx.rng), reply_key: random_bytes(ctx.rng), wait };
        let too_long = Failure::Invalid("the message or the exit's addresses are too long");
        let cargo = encrypt(ctx.keys, ctx.rng, &unload.cargo_key, cargo).ok_or(too_long.clone())?;
        let slots = seal_slots(ctx, relays, exit, &unload).ok_or(too_long)?;
        let next = &relays.first().unwrap_or(exit).contact;
        let origin = expectation.map(|it| Origin::Own { caller: it.caller, reply_key: unload.reply_key });
        if next.peer == ctx.me.peer {
            // This node is its own last relay, and has chosen its own service.
            return self.unload(ctx, next.peer, origin, &unload, &cargo, true);
        }
        let id = origin.map(|origin| self.add_pending(ctx, origin, Source::NextHop(next.peer), wait));
        send_flight(ctx, next, Flight { id, slots, cargo });
        Ok(())
    }

    /// Sends this exit's reply to a flight that has [arrived](FlightEvent::Arrived).
    pub fn reply(&mut self, ctx: &mut FlightCtx<'_, P>, flight: u64, reply: &impl Wire) {
        let Some(PendingFlight { origin, source: Source::Here { reply_key }, .. }) = self.pending.remove(flight) else {
            return;
        };
        let cargo = encrypt(ctx.keys, ctx.rng, &reply_key, reply);
        self.finish(ctx, origin, cargo.ok_or(Failure::NextHopDied));
    }

    /// Passes a reply back. The cargo of an answered flight has left all queues, so it counts against its neighbour's rate no more.
    fn finish(&mut self, ctx: &mut FlightCtx<'_, P>, origin: Origin<P>, reply: Result<Cargo, Failure>) {
        if let (Origin::Neighbour { peer, len, .. }, Ok(_)) = (origin, &reply) {
            self.rates.give_back(peer, len as u64);
        }
        send_back(ctx, origin, reply);
    }

    /// Opens the first slot of a flight, and follows its instruction.
    pub(super) fn on_flight(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        node: &Surroundings<'_, P>,
        from: P,
        flight: Flight,
    ) {
        let origin = flight.id.map(|id| Origin::Neighbour { peer: from, id, len: flight.cargo.len() });
        if let Err(failure) = self.carry(ctx, node, from, origin, flight) {
            ctx.out.emit(FlightEvent::Dropped);
            if let Some(origin) = origin {
                send_back(ctx, origin, Err(failure));
            }
        }
    }

    fn carry(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        node: &Surroundings<'_, P>,
        from: P,
        origin: Option<Origin<P>>,
        flight: Flight,
    ) -> Result<(), Failure> {
        let cost = FLIGHT_OVERHEAD + flight.cargo.len() as u64;
        if !self.pending.has_room(from) || !self.rates.take(ctx.now, from, cost) {
            return Err(Failure::Overloaded);
        }
        match self.open_slot(ctx, node.secrets, &flight).ok_or(Failure::NextHopDied)? {
            (Instruction::Relay(Relay { next, wait }), _) => {
                let next = self.check_next_hop(ctx, node.people, from, next)?;
                let id = origin.map(|origin| self.add_pending(ctx, origin, Source::NextHop(next.peer), wait));
                let mut slots = flight.slots.into_inner();
                slots.rotate_left(1);
                send_flight(ctx, &next, Flight { id, slots: List::chop(slots), cargo: flight.cargo });
                Ok(())
            }
            (Instruction::Unload(unload), is_for_service) => {
                self.unload(ctx, from, origin, &unload, &flight.cargo, is_for_service)
            }
        }
    }

    /// Returns the contact for the next hop. A relay dials only a chosen exit, and no stranger to its circle.
    fn check_next_hop(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        people: &People<P>,
        from: P,
        next: Contact<P>,
    ) -> Result<Contact<P>, Failure> {
        if self.neighbours.has_advert(next.peer) {
            return Ok(Contact::bare(next.peer));
        }
        if next.peer == ctx.me.peer || !next.has_addresses() || !people.admits(next.peer) {
            return Err(Failure::NextHopDied);
        }
        if self.dial_rates.take(ctx.now, from, 1) { Ok(next) } else { Err(Failure::Overloaded) }
    }

    /// Decrypts the cargo of a flight that ends here.
    fn unload(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        from: P,
        origin: Option<Origin<P>>,
        unload: &Unload,
        cargo: &Cargo,
        is_for_service: bool,
    ) -> Result<(), Failure> {
        let cargo = decrypt(ctx.keys, &unload.cargo_key, cargo).ok_or(Failure::NextHopDied)?;
        let source = Source::Here { reply_key: unload.reply_key };
        let flight = origin.map(|origin| self.add_pending(ctx, origin, source, unload.wait));
        ctx.out.emit(FlightEvent::Arrived { flight, from, cargo, is_for_service });
        Ok(())
    }

    /// Opens the first slot of a well-formed flight. Each slot works once, so that nobody can repeat a flight or send it in a circle.
    ///
    /// The flag says whether the slot was sealed to this node's service.
    fn open_slot(
        &mut self,
        ctx: &mut FlightCtx<'_, P>,
        secrets: &[[u8; 32]],
        flight: &Flight,
    ) -> Option<(Instruction<P>, bool)> {
        let has_slots = flight.slots.len() == SLOTS && flight.slots.iter().all(|slot| slot.len() == SLOT_SIZE);
        let slot = flight.slots.first().filter(|_| has_slots && CARGO_SIZES.contains(&flight.cargo.len()))?;
        let hash = finish(hasher!("neblo 1 flight slot").update(slot));
        if self.seen.contains(&hash) {
            return None;
        }
        let opened = match secrets.iter().find_map(|secret| open_padded(ctx.keys, secret, slot)) {
            Some(instruction) => (instruction, false),
            None => (open_padded(ctx.keys, self.service_secret.as_ref()?, slot)?, true),
        };
        self.seen.insert(ctx.now, hash);
        Some(opened)
    }

    /// Handles a reply from the next hop, or its report that none will come.
    pub(super) fn on_reply(&mut self, ctx: &mut FlightCtx<'_, P>, from: P, id: u64, reply: Result<Cargo, Failure>) {
        if self.pending.get(id).is_some_and(|flight| flight.goes_to(from))
            && let Some(flight) = self.pending.remove(id)
        {
            self.finish(ctx, flight.origin, reply);
        }
    }

    /// Reports the loss of all flights that have gone to a peer.
    pub(super) fn fail_flights_to(&mut self, ctx: &mut FlightCtx<'_, P>, peer: P) {
        for flight in self.pending.remove_all(|flight| flight.goes_to(peer)) {
            send_back(ctx, flight.origin, Err(Failure::NextHopDied));
        }
    }

    /// Remembers where the reply to a flight goes. Returns its new id, which is never 0.
    fn add_pending(&mut self, ctx: &mut FlightCtx<'_, P>, origin: Origin<P>, source: Source<P>, wait: u8) -> u64 {
        let id = ctx.rng.next_u64().max(1);
        let until = ctx.now + Duration::from_secs(wait.min(LONGEST_WAIT).into());
        self.pending.insert(id, PendingFlight { origin, source, until });
        if !std::mem::replace(&mut self.is_expiry_armed, true) {
            ctx.out.arm(EXPIRE_EVERY, FlightTimer::Expire);
        }
        id
    }

    /// Forgets flights whose time is over. Nobody needs a report, because the sender has a time-out of its own.
    pub(super) fn expire(&mut self, ctx: &mut FlightCtx<'_, P>) {
        let now = ctx.now;
        self.pending.remove_all(|flight| flight.until <= now);
        self.is_expiry_armed = !self.pending.is_empty();
        if self.is_expiry_armed {
            ctx.out.arm(EXPIRE_EVERY, FlightTimer::Expire);
        }
    }
}

fn send_flight<P: Peer>(ctx: &mut FlightCtx<'_, P>, next: &Contact<P>, flight: Flight) {
    ctx.out.send(next, FlightMessage::Flight(flight));
    ctx.out.emit(FlightEvent::Forwarded(next.peer));
}

/// Passes a reply or a failure to the previous hop, or to this node if it is the sender.
fn send_back<P: Peer>(ctx: &mut FlightCtx<'_, P>, origin: Origin<P>, reply: Result<Cargo, Failure>) {
    match origin {
        Origin::Own { caller, reply_key } => {
            let reply = reply.and_then(|cargo| decrypt(ctx.keys, &reply_key, &cargo).ok_or(Failure::NextHopDied));
            ctx.out.emit(FlightEvent::Ended { caller, reply });
        }
        Origin::Neighbour { peer, id, .. } => {
            let message = match reply {
                Ok(cargo) => FlightMessage::Reply(Reply { id, cargo }),
                Err(failure) => FlightMessage::Lost(Lost { id, is_overloaded: failure == Failure::Overloaded }),
            };
            ctx.out.send(&Contact::bare(peer), message);
        }
    }
}

/// Seals a slot for each hop. A short route gets further slots that nobody can open.
fn seal_slots<P: Peer>(
    ctx: &mut FlightCtx<'_, P>,
    relays: &[Hop<P>],
    exit: &Hop<P>,
    unload: &Unload,
) -> Option<List<Slot, SLOTS>> {
    let mut slots = Vec::with_capacity(SLOTS);
    for (relay, next) in relays.iter().zip(relays.iter().skip(1).chain([exit])) {
        let instruction = Instruction::Relay(Relay { next: next.contact.clone(), wait: unload.wait });
        slots.push(seal_padded(ctx.keys, ctx.rng, &relay.key, &instruction, &[SLOT_SIZE])?);
    }
    slots.push(seal_padded(ctx.keys, ctx.rng, &exit.key, &Instruction::<P>::Unload(unload.clone()), &[SLOT_SIZE])?);
    while slots.len() < SLOTS {
        let nobody = random_bytes(ctx.rng);
        slots.push(seal_padded(ctx.keys, ctx.rng, &nobody, &0_u8, &[SLOT_SIZE])?);
    }
    List::new(slots)
}

fn encrypt<P: Peer>(keys: &dyn Keys<P>, rng: &mut dyn Rng, key: &[u8; 32], value: &impl Wire) -> Option<Cargo> {
    Cargo::new(keys.encrypt(rng, key, &pad(value, &CARGO_SIZES, ENCRYPTION_OVERHEAD)?))
}

fn decrypt<P: Peer>(keys: &dyn Keys<P>, key: &[u8; 32], cargo: &Cargo) -> Option<Vec<u8>> {
    unpad(&keys.decrypt(key, cargo)?)
}
