//! Passes the events of each part to other parts, or to the application.

use super::sink::PartEvent;
use super::{Frame, Node, Output, ReplyTo, Step, other_leaders, part};
use crate::client::ClientEvent;
use crate::context::Peer;
use crate::directory::DirectoryEvent;
use crate::interface::{Event, Failure};
use crate::link::LinkEvent;
use crate::messaging::MessagingEvent;
use crate::path::PathEvent;
use crate::ring::RingEvent;
use crate::subgroup::SubgroupEvent;

impl<P: Peer> Node<P> {
    /// Handles all events. Each may cause others.
    pub(super) fn pass_events(&mut self, step: &mut Step<'_, P>) {
        while let Some(event) = self.take_event() {
            self.log(&event);
            match event {
                PartEvent::Ring(event) => self.on_ring_event(step, event),
                PartEvent::Link(event) => self.on_link_event(step, event),
                PartEvent::Messaging(event) => self.on_messaging_event(step, event),
                PartEvent::Flight(event) => self.on_flight_event(step, event),
                PartEvent::Subgroup(event) => self.on_subgroup_event(step, event),
                PartEvent::Path(event) => self.on_path_event(step, event),
                PartEvent::OpenPath(event) => self.on_open_path_event(step, event),
                PartEvent::Directory(event) => self.on_directory_event(step, event),
                PartEvent::Client(event) => self.on_client_event(step, event),
                PartEvent::Catalogue(event) => self.on_catalogue_event(step, event),
                PartEvent::Line(event) => self.on_line_event(step, event),
                PartEvent::Paper(event) => self.on_paper_event(step, event),
                PartEvent::Connectivity(event) => self.on_connectivity_event(step, event),
                PartEvent::Topics(event) => self.on_topic_event(step, event),
                PartEvent::OneShot(event) => self.on_one_shot_event(step, event),
                PartEvent::ToSelf(message) => {
                    self.mechanism.on_frame(self, step, self.me.peer, Frame::Path(message));
                }
            }
        }
    }

    fn take_event(&mut self) -> Option<PartEvent<P>> {
        let event = self.queue.pop_front().or_else(|| self.paths.take_open_event().map(PartEvent::OpenPath));
        event.or_else(|| self.paths.take_one_shot_event().map(PartEvent::OneShot))
    }

    fn on_ring_event(&mut self, step: &mut Step<'_, P>, event: RingEvent<P>) {
        match event {
            RingEvent::Locate(target) => self.locate(step, target),
            RingEvent::Joined => self.on_joined(step),
            RingEvent::Range { range, epoch } => {
                self.ranges.last = Some((range, epoch));
                self.hurry_upkeep(step);
                Self::emit(step, Event::RangeChanged { range, epoch });
                self.refresh_soon(step);
            }
            RingEvent::HandedOver { range, epoch } => self.on_handed_over(step, range, epoch),
            RingEvent::Inherited { range, epoch } => self.on_inherited(step, range, epoch),
            RingEvent::Left => self.on_left(step),
            RingEvent::Isolated => self.on_isolated(step),
            RingEvent::Dissolved(into) => {
                let into = self.known_peers.with_known_addresses(into);
                self.known_peers.put_first(into);
                self.enter_ring(step);
            }
            RingEvent::Seen(contact) => self.remember_member(step, contact),
        }
    }

    fn on_messaging_event(&mut self, step: &mut Step<'_, P>, event: MessagingEvent<P>) {
        match event {
            MessagingEvent::MessageArrived { message, from } => self.on_message_arrived(step, message, from),
            MessagingEvent::RequestArrived { ask, request, from } => self.on_request_arrived(step, ask, request, from),
            MessagingEvent::Application(event) => Self::emit(step, event),
            MessagingEvent::RequestEnded { token, mut result } => {
                if result == Err(Failure::NoPath) {
                    result = Err(self.explain_missing_flight(step));
                }
                self.on_response(step, token, result);
                self.depart_soon(step);
            }
            MessagingEvent::DepartureDue => self.depart_soon(step),
            MessagingEvent::FlightAnswered { flight, answer } => {
                part!(self, step, |ctx| self.flights.reply(ctx, flight, &answer));
            }
            MessagingEvent::Forwarded(peer) => {
                self.fingers.count_forwarded(peer);
                part!(self, step, keyless | ctx | self.links.on_forwarded(ctx, peer));
            }
            MessagingEvent::Dropped(what) => self.count(what),
        }
    }

    fn on_subgroup_event(&mut self, step: &mut Step<'_, P>, event: SubgroupEvent<P>) {
        match event {
            SubgroupEvent::AskRegistry { token, recipients, to, payload } => {
                self.send_registry_request(step, to, recipients, payload, ReplyTo::Subgroups(token));
            }
            SubgroupEvent::Changed { guest, leader } => {
                self.on_subgroups_changed(step, leader);
                if !guest {
                    self.emit_home_subgroup(step);
                }
            }
            SubgroupEvent::ReportedDead(peer) => {
                part!(self, step, keyless | ctx | self.links.on_reported_dead(ctx, peer))
            }
            SubgroupEvent::Leads(leads) => {
                step.out.push(Output::MulticastMember(leads));
                self.on_subgroups_changed(step, true);
            }
            SubgroupEvent::LeaderLink { peer, on } => {
                self.refresh_soon(step);
                step.out.push(Output::MulticastLink { peer, on });
                if !self.config.path_policy.is_paper() {
                    part!(self, step, |ctx| self.catalogue.set_neighbour(ctx, peer, on));
                }
            }
            SubgroupEvent::CopyTable(peer) => {
                self.update_followers(step);
                part!(self, step, over_paths | ctx | self.directory.await_copy(ctx, peer));
            }
            SubgroupEvent::Left => {
                self.on_subgroups_changed(step, true);
                if self.ring.me().is_none() && !self.is_staying() {
                    self.on_left(step);
                }
            }
            SubgroupEvent::Admitted(peer) => self.on_admitted(step, peer),
            SubgroupEvent::Expel(peer) => self.expel(step, peer),
            SubgroupEvent::SendClosing { to, message } => Self::send(step, to, Frame::Closing(message)),
            SubgroupEvent::SendSizeLimit { to, limit } => Self::send(step, to, Frame::SizeLimit(*limit)),
            SubgroupEvent::CircleMemory(memory) => Self::emit(step, Event::CircleMemory(memory)),
            SubgroupEvent::LeaderFound { subgroup, leader } => {
                part!(self, step, over_paths | ctx | self.directory.on_leader_found(ctx, subgroup, &leader));
            }
        }
    }

    fn on_path_event(&mut self, step: &mut Step<'_, P>, event: PathEvent<P>) {
        match event {
            PathEvent::Ready { purpose, old_path_works } => {
                part!(self, step, over_paths | ctx | self.client.on_path_ready(ctx, purpose, old_path_works));
                Self::emit(step, Event::PathReady(purpose));
            }
            PathEvent::Lost(purpose) => {
                self.client.on_path_lost(purpose);
                Self::emit(step, Event::PathLost(purpose));
            }
            PathEvent::Postponed(purpose) => {
                if self.client.waits_for(purpose) {
                    part!(self, step, |ctx| self.paths.open_path(ctx, purpose));
                }
            }
            PathEvent::Mended(purpose) => {
                part!(self, step, over_paths | ctx | self.client.on_path_mended(ctx, purpose))
            }
            PathEvent::RequestArrived { end, envelope } => {
                let now = step.now;
                let others = || other_leaders(&self.subgroups, now);
                let secret = &self.sealing.secret;
                part!(self, step, over_paths | ctx | self.directory.on_request(ctx, secret, &others, end, *envelope));
            }
            PathEvent::EndLost(end) => part!(self, step, over_paths | ctx | self.directory.on_end_lost(ctx, end)),
            PathEvent::LeaderReply(message) => {
                part!(self, step, over_paths | ctx | self.client.on_leader_reply(ctx, *message))
            }
            PathEvent::TicketConfirmed(ticket) => {
                part!(self, step, over_paths | ctx | self.directory.on_ticket_confirmed(ctx, ticket))
            }
            PathEvent::OpenStream { token, stream, next, header } => {
                step.out.push(Output::StreamOpen { token, stream, next, header });
                self.refresh_soon(step);
            }
            PathEvent::ForwardStream { stream, next, header } => {
                step.out.push(Output::StreamGranted { stream, next, header });
                if self.line.is_unwatched() {
                    self.watch_line(step);
                }
                self.refresh_soon(step);
            }
            PathEvent::RefuseStream { stream, reason } => step.out.push(Output::StreamRefused { stream, reason }),
            PathEvent::StreamArrived { stream, ticket } => {
                part!(self, step, over_paths | ctx | self.client.on_stream(ctx, stream, ticket));
            }
            PathEvent::Forwarded(peer) => part!(self, step, keyless | ctx | self.links.on_forwarded(ctx, peer)),
            PathEvent::AwaitsAnswer(peer) => part!(self, step, keyless | ctx | self.links.expect_answer(ctx, peer)),
            PathEvent::SetupBegan(peer) => {
                part!(self, step, keyless | ctx | self.links.expect_answer(ctx, peer));
                self.refresh_soon(step);
            }
            PathEvent::SendDetour { to, message } => Self::send(step, to, Frame::Detour(message)),
            PathEvent::Faster => Self::emit(step, Event::FasterPaths),
            PathEvent::FirstRelaysChanged => Self::emit(step, Event::FirstRelays(self.paths.first_relays().save())),
        }
    }

    fn on_directory_event(&mut self, step: &mut Step<'_, P>, event: DirectoryEvent<P>) {
        match event {
            DirectoryEvent::Multicast(bytes) => step.out.push(Output::MulticastPublish(bytes)),
            DirectoryEvent::SeekLeader { subgroup, except } => {
                part!(self, step, |ctx| self.subgroups.seek_leader(ctx, subgroup, except));
            }
            DirectoryEvent::RowsChanged => part!(self, step, |ctx| self.catalogue.on_rows_changed(ctx)),
            DirectoryEvent::TableCopied(peer) => part!(self, step, |ctx| self.subgroups.on_table_copied(ctx, peer)),
            DirectoryEvent::BandwidthMeasured { peer, rate } => self.subgroups.record_bandwidth(peer, rate),
            DirectoryEvent::Application(event) => Self::emit(step, event),
        }
    }

    fn on_client_event(&mut self, step: &mut Step<'_, P>, event: ClientEvent) {
        match event {
            ClientEvent::Answer(token, answer) => Self::answer(step, token, answer),
            ClientEvent::Stored(publication) => Self::emit(step, Event::Held(publication)),
            ClientEvent::WithdrawalsEnded => self.answer_withdrawals(step),
            ClientEvent::AcceptStream { stream, publication, secret } => {
                step.out.push(Output::StreamAccepted { stream, publication, secret });
            }
        }
    }

    fn on_link_event(&mut self, step: &mut Step<'_, P>, event: LinkEvent<P>) {
        match event {
            LinkEvent::Silent(peer) => {
                part!(self, step, |ctx| self.paths.on_peer_silent(ctx, peer));
                self.refresh_soon(step);
            }
            LinkEvent::Dead(peer) => self.on_silent_death(step, peer),
        }
    }
}
