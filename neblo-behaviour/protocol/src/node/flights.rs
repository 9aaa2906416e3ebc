//! Sends the hidden messages of programs in flights, once enough people are online, and lets those of others enter the ring.
//!
//! A program can also call the service of an exit that it has chosen, and run such a service.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Node, ReplyTo, Step, Timer, arm, check_port, part};
use crate::client::AnonymitySet;
use crate::codec::{Blob, List, from_bytes};
use crate::context::{Addresses, Contact, Peer};
use crate::flight::{Caller, Expectation, FlightEvent, FlightMessage, Hop, Position, Surroundings};
use crate::interface::{Answer, Event, ExitCall, Failure, Token};
use crate::messaging::{Departure, MessagingMessage, OutgoingRequest, Payload};
use crate::ring::MAX_SUCCESSORS;
use crate::subgroup::stated_addresses;

/// Time for which a message waits for others. The copies of one call then share their relays, and only one member sees them leave.
const GATHER_FOR: Duration = Duration::from_millis(1);

impl<P: Peer> Node<P> {
    /// Sends a program's message or request in a flight.
    pub(super) fn send_hidden(&mut self, step: &mut Step<'_, P>, token: Token, request: OutgoingRequest<P>) {
        let has_joined = self.ring.is_member() || self.ring_client.gateway().is_some();
        let is_one_way = request.hiding.is_some_and(|hiding| hiding.is_one_way);
        match check_port(request.port) {
            Err(failure) => Self::answer(step, token, Answer::Failed(failure)),
            Ok(()) if is_one_way && !has_joined => Self::answer(step, token, Answer::Failed(Failure::NoRoute)),
            Ok(()) => {
                self.wake_flights(step);
                self.send_request(step, request, ReplyTo::Application(token));
            }
        }
    }

    /// Makes one attempt to call the service of an exit.
    pub(super) fn call_exit(&mut self, step: &mut Step<'_, P>, token: Token, call: ExitCall<P>) -> Result<(), Failure> {
        self.wake_flights(step);
        let payload = Payload::new(call.payload).ok_or(Failure::Invalid("the payload is longer than 64 KiB"))?;
        let people = self.subgroups.people();
        if !people.admits(call.exit.peer) {
            return Err(Failure::NotFound);
        }
        let allows_weak = call.allow_weak || self.allows_weak() && self.knows_company();
        let relays = if self.can_hide_flights() {
            self.flights.pick_lasting_relays(&people, &call.relay_seed, call.exit.peer).ok_or(Failure::NoPath)?
        } else if allows_weak && !self.expects_flight_people(step) {
            Vec::new()
        } else {
            return Err(self.explain_missing_flight(step));
        };
        let exit = Hop { contact: call.exit, key: call.key };
        let expectation = Some(Expectation { caller: Caller::Command(token), wait: call.wait });
        part!(self, step, |ctx| self.flights.depart(ctx, &relays, &exit, &payload, expectation))
    }

    /// Starts or ends this node's service.
    pub(super) fn set_exit_service(&mut self, step: &mut Step<'_, P>, secret: Option<[u8; 32]>) {
        self.flights.set_service(secret);
        self.wake_flights(step);
        self.emit_exit_contact(step);
    }

    /// Tells a service where its callers reach this node.
    pub(super) fn emit_exit_contact(&self, step: &mut Step<'_, P>) {
        if self.flights.has_service() {
            let addresses = stated_addresses(&self.me).map(<[u8]>::to_vec).collect();
            Self::emit(step, Event::ExitContact(Contact::new(self.me.peer, addresses)));
        }
    }

    pub(super) fn answer_exit_call(&mut self, step: &mut Step<'_, P>, flight: u64, payload: Vec<u8>) {
        if let Some(payload) = Payload::new(payload) {
            part!(self, step, |ctx| self.flights.reply(ctx, flight, &payload));
        }
    }

    /// Makes this node look for neighbours, because a program uses the ring.
    pub(super) fn wake_flights(&mut self, step: &mut Step<'_, P>) {
        if self.flights.wake() {
            self.update_flights(step);
            self.refresh_soon(step);
        }
    }

    /// Tells flights about this node's place on the ring.
    pub(super) fn update_flights(&mut self, step: &mut Step<'_, P>) {
        if self.flights.is_idle() && self.ring_client.gateway().is_none() {
            return;
        }
        let successors: Vec<_> = self.ring.successors().iter().map(|member| member.contact.clone()).collect();
        let is_client = self.ring_client.gateway().is_some();
        let position = Position {
            key: self.sealing.public,
            range: self.ring.range().map(|(range, _)| range),
            addresses: if is_client { self.list_stated_addresses() } else { Addresses::default() },
            relayed: if is_client { self.list_relayed_peers() } else { BTreeSet::new() },
            chosen: self.choose_neighbours(&successors),
            successors,
            listed_keys: self.list_member_keys(),
        };
        let people = self.subgroups.people();
        part!(self, step, |ctx| self.flights.update(ctx, position, &self.linked_peers, &people));
    }

    fn list_stated_addresses(&self) -> Addresses {
        List::chop(stated_addresses(&self.me).filter_map(|address| Blob::new(address.to_vec())).collect())
    }

    fn list_relayed_peers(&self) -> BTreeSet<P> {
        self.linked_peers.iter().copied().filter(|peer| !self.connectivity.is_connected_directly(*peer)).collect()
    }

    /// Lets a client tell its neighbours that its addresses or connections have changed.
    pub(super) fn update_client_flights_soon(&mut self, step: &mut Step<'_, P>) {
        if self.ring_client.gateway().is_some() {
            self.refresh_soon(step);
        }
    }

    /// Lists the keys in this node's member lists. A leader's key counts only once others have shown it.
    fn list_member_keys(&self) -> Vec<(P, [u8; 32])> {
        let mut keys = Vec::new();
        for membership in self.subgroups.memberships() {
            let skipped = usize::from(self.find_leader_key(membership.subgroup()).is_none());
            let members = membership.list.members.iter().skip(skipped);
            keys.extend(members.map(|member| (member.contact.peer, member.sealing)));
        }
        keys
    }

    /// Picks the peers that this node wants as neighbours. A client hears from its gateway when the ring wakes.
    fn choose_neighbours(&self, successors: &[Contact<P>]) -> Vec<Contact<P>> {
        let gateway = self.ring_client.gateway();
        let peers = gateway.map_or(successors, |gateway| self.flights.find_suggestions(gateway.peer));
        let peers = peers.iter().filter(|contact| self.flights.is_awake() && !self.is_skipped(contact.peer));
        gateway.into_iter().chain(peers).filter(|contact| contact.peer != self.me.peer).cloned().collect()
    }

    /// Lets the waiting messages leave in a moment, if they can.
    pub(super) fn depart_soon(&mut self, step: &mut Step<'_, P>) {
        if self.messaging.has_departures() && !std::mem::replace(&mut self.is_departure_due, true) {
            arm(step, GATHER_FOR, Timer::Depart);
        }
    }

    /// Sends the waiting messages. Among too few people, only those go that need not hide.
    pub(super) fn depart(&mut self, step: &mut Step<'_, P>) {
        self.is_departure_due = false;
        if self.can_hide_flights() {
            while self.messaging.has_departures() {
                let departures = part!(self, step, keyless | ctx | self.messaging.take_departures(ctx));
                self.send_flights(step, departures);
            }
        } else if !self.expects_flight_people(step) {
            let has_consent = self.allows_weak() && self.knows_company();
            self.messaging(step, |messaging, ctx, router| messaging.send_without_hiding(ctx, router, has_consent));
        }
    }

    /// Sends messages over the same relays. They take different exits as far as possible, so that no single one can drop them all.
    fn send_flights(&mut self, step: &mut Step<'_, P>, mut departures: Vec<Departure>) {
        let places: Vec<_> = departures.iter().map(|departure| departure.place).collect();
        let routes = self.flights.draw_routes(step.rng, &self.subgroups.people(), &places);
        if let Some(routes) = routes.as_ref().filter(|_| self.may_need_forwarders()) {
            for departure in &mut departures {
                departure.avoid_forwarder(routes.first);
            }
        }
        let mut routes =
            routes.iter().flat_map(|routes| routes.exits.iter().cycle().map(|exit| (&routes.relays, exit)));
        for Departure { id, wait, cargo, .. } in departures {
            let expectation = wait.map(|wait| Expectation { caller: Caller::Request(id), wait });
            let result = match routes.next() {
                Some((relays, exit)) => {
                    part!(self, step, |ctx| self.flights.depart(ctx, relays, exit, &cargo, expectation))
                }
                None => Err(Failure::NoPath),
            };
            part!(self, step, keyless | ctx | self.messaging.on_departed(ctx, id, result));
        }
    }

    /// Returns whether the ring may have members that an exit does not reach in one hop.
    fn may_need_forwarders(&self) -> bool {
        self.flights.list_pool().count() > MAX_SUCCESSORS + 1
    }

    fn can_hide_flights(&self) -> bool {
        self.count_flight_people() >= AnonymitySet::LEAST && self.flights.has_route(&self.subgroups.people())
    }

    /// Counts the people among whom a flight hides. A client also counts the other clients, which its neighbours tell it of.
    fn count_flight_people(&self) -> usize {
        let people = self.subgroups.people();
        let in_pool = people.count(self.flights.list_pool());
        if self.ring.range().is_some() {
            return in_pool;
        }
        let most = if people.is_circle() { people.count(self.fellow_members.iter().copied()) } else { usize::MAX };
        in_pool.max(self.flights.count_shown().min(most))
    }

    /// Counts this node's user and the people behind its neighbours that can carry flights.
    fn count_flight_neighbours(&self) -> usize {
        let mut peers: Vec<P> = self.flights.list_neighbours().map(|(peer, _)| peer).chain([self.me.peer]).collect();
        peers.retain(|peer| self.flights.list_outdated().all(|outdated| outdated != *peer));
        peers.sort_unstable();
        peers.dedup();
        self.subgroups.people().count(peers)
    }

    /// Returns whether adverts that are under way may bring enough people. Even a message that need not hide waits for those.
    fn expects_flight_people(&self, step: &Step<'_, P>) -> bool {
        let may_be_enough = self.flights.awaits_advert() || self.count_flight_neighbours() >= AnonymitySet::LEAST;
        may_be_enough && !self.flights.is_settled(step.now)
    }

    /// Returns why a message has found no flight. It tells the application who must upgrade, if that would help.
    pub(super) fn explain_missing_flight(&self, step: &mut Step<'_, P>) -> Failure {
        if !self.ring.is_member() && self.ring_client.gateway().is_none() {
            return Failure::NoRoute;
        }
        let members = self.count_flight_neighbours();
        if members >= AnonymitySet::LEAST || self.count_flight_people() >= AnonymitySet::LEAST {
            return self.find_relay_shortage().unwrap_or(Failure::NoPath);
        }
        let outdated: Vec<P> = self.flights.list_outdated().filter(|peer| self.flights.is_chosen(*peer)).collect();
        let has_outdated_gateway = self.ring_client.gateway().is_some_and(|gateway| outdated.contains(&gateway.peer));
        if members + outdated.len() < AnonymitySet::LEAST && !has_outdated_gateway {
            let shortage = self.find_relay_shortage().or_else(|| self.find_neighbour_shortage(members));
            return shortage.unwrap_or(Failure::TooWeak { members });
        }
        for peer in outdated {
            Self::emit(step, Event::MustUpgrade(peer));
        }
        Failure::OutdatedPeers
    }

    /// Returns the failure of a client's flights, if enough people are online but obstacles leave it only these `members`.
    fn find_neighbour_shortage(&self, members: usize) -> Option<Failure> {
        let gateway = self.ring_client.gateway()?.peer;
        let suggested = self.flights.find_suggestions(gateway).iter().map(|contact| contact.peer);
        let obstacle = suggested.clone().filter_map(|peer| self.find_obstacle(peer)).min()?;
        if self.subgroups.people().count(suggested.chain([gateway, self.me.peer])) < AnonymitySet::LEAST {
            return None;
        }
        Some(Failure::TooFewRelays { relays: members.saturating_sub(1), obstacle })
    }

    pub(super) fn on_flight_message(&mut self, step: &mut Step<'_, P>, from: P, message: FlightMessage<P>) {
        let secrets = self.sealing.list_secrets();
        let people = self.subgroups.people();
        let node = Surroundings { secrets: &secrets, people: &people };
        part!(self, step, |ctx| self.flights.on_message(ctx, &node, from, message));
    }

    pub(super) fn on_flight_event(&mut self, step: &mut Step<'_, P>, event: FlightEvent<P>) {
        match event {
            FlightEvent::Arrived { flight, cargo, is_for_service: true, .. } => {
                match (flight, from_bytes::<Payload>(&cargo)) {
                    (Some(flight), Ok(payload)) => {
                        Self::emit(step, Event::ExitCalled { flight, payload: payload.into_inner() })
                    }
                    _ => self.count("flights with an invalid cargo"),
                }
            }
            FlightEvent::Arrived { flight, from, cargo, .. } => match from_bytes::<MessagingMessage>(&cargo) {
                Ok(cargo) => self.messaging(step, |messaging, ctx, router| {
                    messaging.on_flight_arrived(ctx, router, from, flight, cargo);
                }),
                Err(_) => self.count("flights with an invalid cargo"),
            },
            FlightEvent::Ended { caller: Caller::Command(token), reply } => {
                let reply = reply.and_then(|bytes| from_bytes::<Payload>(&bytes).map_err(|_| Failure::NextHopDied));
                Self::answer(
                    step,
                    token,
                    reply.map_or_else(Answer::Failed, |payload| Answer::Response(payload.into_inner())),
                );
            }
            FlightEvent::Ended { caller: Caller::Request(id), reply } => {
                let reply = reply.and_then(|bytes| from_bytes(&bytes).map_err(|_| Failure::NextHopDied));
                part!(self, step, keyless | ctx | self.messaging.on_flight_ended(ctx, id, reply));
                self.depart_soon(step);
            }
            FlightEvent::UpdateDue => self.refresh_soon(step),
            FlightEvent::NeighboursChanged => self.depart_soon(step),
            FlightEvent::Forwarded(peer) => part!(self, step, keyless | ctx | self.links.on_forwarded(ctx, peer)),
            FlightEvent::Dropped => self.count("flights refused"),
        }
    }
}
