//! Passes each input to the part that it concerns: frames of other nodes, timers, and facts about connections.

use std::time::Duration;

use rand::Rng;

use super::frame::{ClaimConnection, Parting};
use super::link_lifetime::LinkEnd;

use super::{Frame, Input, Node, Output, Step, Timer, other_leaders, part};
use crate::context::{Contact, Peer, Time};
use crate::interface::Event;
use crate::link::DialFailure;
use crate::subgroup::SubgroupMessage;

/// A timer this late means that some peers may have stopped waiting for an answer.
const PAUSED_AFTER: Duration = Duration::from_secs(1);
/// A timer this late means that the program or the machine was suspended. Tuned by hand: two rounds. Others declare a silent
/// neighbour dead only later.
const SUSPENDED_AFTER: Duration = Duration::from_secs(4);

impl<P: Peer> Node<P> {
    /// Handles one input, and adds the resulting outputs to `out`.
    ///
    /// `now` must never go back. `unix` is the time in seconds since 1970.
    pub fn process(&mut self, now: Time, unix: u64, rng: &mut dyn Rng, input: Input<P>, out: &mut Vec<Output<P>>) {
        self.now = now;
        let mut step = Step { now, unix, rng, out };
        let step = &mut step;
        match input {
            Input::Received { from, frame } => self.on_frame(step, from, *frame),
            Input::Expired(timer) => self.on_timer(step, timer),
            Input::Late(late) => self.on_late(step, late),
            Input::Heard { from, at } => self.links.record_traffic(at, from),
            Input::LinkBegan(peer) => self.begin_link(step, peer),
            Input::LacksFlights(peer) => self.flights.record_outdated(peer),
            Input::LinkReset(peer) => self.end_link(step, peer, LinkEnd::Reset),
            Input::Route { peer, is_direct } => {
                part!(self, step, keyless | ctx | self.connectivity.on_connection(ctx, peer, is_direct));
                self.obstacles.review_soon();
                self.update_client_flights_soon(step);
            }
            Input::KeepAlive { peer, has_keep_alive } => {
                part!(self, step, keyless | ctx | self.links.record_keep_alive(ctx, peer, has_keep_alive));
            }
            Input::Remote { peer, address } => {
                self.paths.record_connection(&address);
                self.subgroups.record_origin(peer, &address);
                self.distant_peers.insert(peer);
                self.measure_line(step);
            }
            Input::Disconnected(peer) => self.on_disconnected(step, peer),
            Input::Restarted(peer) => self.end_link(step, peer, LinkEnd::Dead),
            Input::ConnectionLost(peer) => part!(self, step, keyless | ctx | self.links.suspect(ctx, peer)),
            Input::Unreachable(peer) => self.end_link(step, peer, LinkEnd::DialFailed(DialFailure::Unreachable)),
            Input::NoRoom(peer) => self.end_link(step, peer, LinkEnd::DialFailed(DialFailure::NoRoom)),
            Input::Obstacle { peer, obstacle } => self.on_obstacle(step, peer, obstacle),
            Input::Room { has_room } => {
                self.obstacles.record_room(has_room);
                self.refresh_soon(step);
            }
            Input::MaxPeers(max_peers) => part!(self, step, |ctx| self.subgroups.set_max_peers(ctx, max_peers)),
            Input::ConnectionShed(peer) => Self::send(step, Contact::bare(peer), Frame::Parting(Parting {})),
            Input::ConnectionShared(peer) => {
                Self::send(step, Contact::bare(peer), Frame::ClaimConnection(ClaimConnection {}));
            }
            Input::NetworkChanged => {
                self.line.forget_speed();
                self.measure_line(step);
            }
            Input::Addresses(addresses) => self.on_addresses(step, addresses),
            Input::CircuitRelays(relays) => self.set_circuit_relays(step, relays),
            Input::Multicast { message, from, bytes } => {
                let verdict = self.mechanism.on_multicast(self, step, &bytes);
                step.out.push(Output::MulticastVerdict { message, from, verdict });
            }
            Input::StreamAsked { stream, from, header } => {
                self.mechanism.on_stream_request(self, step, stream, from, &header);
                self.refresh_soon(step);
            }
            Input::StreamEnded { stream, .. } => {
                for peer in self.paths.on_stream_ended(stream) {
                    part!(self, step, keyless | ctx | self.links.suspect(ctx, peer));
                }
                self.refresh_soon(step);
            }
            Input::StreamRefused { token, reason } if self.open_client.has_stream(token) => {
                self.call_open_client(step, |client, ctx| client.on_stream_refused(ctx, token, reason));
            }
            Input::StreamRefused { token, reason } => {
                part!(self, step, over_paths | ctx | self.client.on_stream_refused(ctx, token, reason));
            }
            Input::StreamLoad { peer, load } => self.record_stream_load(step, peer, load),
            Input::StreamHeldBack => self.line.record_held_back(),
            Input::Command(command) => self.on_command(step, command),
        }
        self.pass_events(step);
        self.review_obstacles(step);
        self.end_wait_for_guest_place(step);
        self.pass_events(step);
        self.watch_leaders(step);
    }

    pub(super) fn on_frame(&mut self, step: &mut Step<'_, P>, from: P, frame: Frame<P>) {
        let Some(frame) = self.admit(step, from, frame) else { return };
        if self.admits(from) {
            self.links.record_traffic(step.now, from);
        }
        match frame {
            Frame::Hello(_) => {}
            Frame::Link(message) => self.on_link_message(step, from, message),
            Frame::Ring(message) => self.on_ring_message(step, from, message),
            Frame::Messaging(message) => self.on_messaging_message(step, from, message),
            Frame::Flight(message) => self.on_flight_message(step, from, message),
            Frame::Subgroup(SubgroupMessage::Line(message)) => {
                part!(self, step, keyless | ctx | self.line.on_message(ctx, from, &message));
            }
            // A leader needs a connection to each member. One that stays keeps its subgroup if this goes unanswered.
            Frame::Subgroup(SubgroupMessage::Lead(lead)) if !lead.leaving && self.obstacles.is_full() => {
                self.count("handovers declined for lack of room");
            }
            Frame::Subgroup(message) => {
                if let SubgroupMessage::Compare(root) = &message {
                    self.record_shown_root(step, from, root);
                }
                part!(self, step, |ctx| self.subgroups.on_message(ctx, from, message));
            }
            frame @ (Frame::Path(_) | Frame::Directory(_) | Frame::Paper(_)) => {
                self.mechanism.on_frame(self, step, from, frame);
            }
            Frame::Connectivity(report) => {
                if self.connectivity.record_report(from, &report) {
                    self.update_routes();
                }
            }
            Frame::Closing(message) => {
                part!(self, step, |ctx| self.subgroups.on_closing_message(ctx, from, message));
            }
            Frame::Topics(message) => {
                part!(self, step, |ctx| self.topics.on_message(ctx, from, message));
            }
            Frame::SizeLimit(limit) => {
                part!(self, step, |ctx| self.subgroups.on_size_limit(ctx, from, limit));
            }
            Frame::OpenServer(_) => self.record_open_server(step, from),
            Frame::Parting(_) => Self::emit(step, Event::Parting(from)),
            Frame::ClaimConnection(_) => Self::emit(step, Event::ConnectionClaimed(from)),
            Frame::Stranded(report) => self.on_stranded(from, &report),
            Frame::CompareHeads(compare) => {
                part!(self, step, |ctx| self.catalogue.on_compare_heads(ctx, from, &compare));
            }
            Frame::Detour(message) => {
                part!(self, step, |ctx| self.paths.on_detour_message(ctx, from, message));
                self.refresh_soon(step);
            }
        }
    }

    /// Handles late timers. Others may have declared this node dead while it did not run.
    fn on_late(&mut self, step: &mut Step<'_, P>, late: Duration) {
        if late > PAUSED_AFTER {
            part!(self, step, |ctx| self.subgroups.greet_linked_leaders(ctx));
        }
        if late > SUSPENDED_AFTER {
            self.subgroups.on_resumed(step.now);
            part!(self, step, |ctx| self.topics.on_resumed(ctx));
            self.hurry_upkeep(step);
        }
    }

    /// Updates this peer's own addresses.
    fn on_addresses(&mut self, step: &mut Step<'_, P>, addresses: Vec<Vec<u8>>) {
        self.me = Contact::new(self.me.peer, addresses);
        part!(self, step, keyless | ctx | self.ring.set_contact(ctx, self.me.clone()));
        part!(self, step, |ctx| self.subgroups.on_addresses(ctx));
        self.mechanism.on_addresses(self, step);
        self.emit_exit_contact(step);
        self.update_client_flights_soon(step);
        // This machine may be back on a network.
        self.upkeep.search_soon();
        // The members of a small ring learn the addresses in the next rounds.
        self.hurry_upkeep(step);
    }

    fn on_timer(&mut self, step: &mut Step<'_, P>, timer: Timer<P>) {
        match timer {
            Timer::Ring(timer) => self.on_ring_timer(step, timer),
            Timer::Link(timer) => self.on_link_timer(step, timer),
            Timer::Messaging(timer) => {
                self.messaging(step, |messaging, ctx, router| messaging.on_timer(ctx, router, timer));
            }
            Timer::Flight(timer) => part!(self, step, |ctx| self.flights.on_timer(ctx, timer)),
            Timer::Depart => self.depart(step),
            Timer::Subgroup(timer) => part!(self, step, |ctx| self.subgroups.on_timer(ctx, timer)),
            Timer::Path(timer) => {
                part!(self, step, |ctx| self.paths.on_timer(ctx, timer));
                self.refresh_soon(step);
            }
            Timer::Directory(timer) => {
                let now = step.now;
                let others = || other_leaders(&self.subgroups, now);
                part!(self, step, over_paths | ctx | self.directory.on_timer(ctx, &others, timer));
            }
            Timer::Client(timer) => part!(self, step, over_paths | ctx | self.client.on_timer(ctx, timer)),
            Timer::Catalogue(timer) => part!(self, step, |ctx| self.catalogue.on_timer(ctx, timer)),
            Timer::Line(timer) => self.on_line_timer(step, timer),
            Timer::Paper(timer) => part!(self, step, |ctx| self.paper.on_timer(ctx, timer)),
            Timer::RunUpkeep(generation) => self.run_upkeep(step, generation),
            Timer::RefreshConnections => self.refresh_connections(step),
            Timer::AskWitnesses => self.review_leader_keys(step),
            Timer::AnswerLeave => self.answer_leave(step),
            Timer::RetryInterval(interval) => self.retry_interval(step, interval),
            Timer::Connectivity(timer) => {
                part!(self, step, keyless | ctx | self.connectivity.on_timer(ctx, timer))
            }
            Timer::Topics(timer) => part!(self, step, |ctx| self.topics.on_timer(ctx, timer)),
            Timer::OpenClient(timer) => self.call_open_client(step, |client, ctx| client.on_timer(ctx, timer)),
        }
    }
}
