//! Passes commands from handles to the node, and its answers and events back.

use std::task::Context;

use futures::channel::mpsc;
use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use libp2p_swarm::ToSwarm;
use neblo_protocol::interface::{Answer, Command, Event as NodeEvent, Failure, Limit, Ownership, Purpose, Token};
use neblo_protocol::node::Input;

use super::{Behaviour, Mode};
use crate::swarm::callbacks::{Arrival, Position};
use crate::swarm::counters::count;
use crate::swarm::event::{Event, LookupEvent};
use crate::swarm::handle::{DirectoryEvent, ExitEvent, Pending, Request};

/// Unanswered commands. Further ones fail.
const MAX_PENDING: usize = 4096;

/// Whether the caller has stopped waiting.
fn is_cancelled(pending: &Pending) -> bool {
    match pending {
        Pending::Once(reply) | Pending::Response { reply, .. } => reply.is_canceled(),
        Pending::Connect(connect) => connect.reply.is_canceled(),
        Pending::Lookup(events) => events.is_closed(),
        Pending::Subscription => false,
    }
}

/// Sends the last event of a lookup. A cloned sender has a slot of its own, so the event fits even into a full queue.
fn send_last(events: &mpsc::Sender<LookupEvent>, event: LookupEvent) {
    let _ = events.clone().try_send(event);
}

fn is_join(command: &Command<PeerId>) -> bool {
    matches!(command, Command::Subscribe { .. } | Command::Rejoin { .. })
}

impl Behaviour {
    /// Answers a command with a failure.
    fn fail(&mut self, pending: Pending, failure: Failure) {
        match pending {
            Pending::Once(reply) | Pending::Response { reply, .. } => drop(reply.send(Err(failure))),
            Pending::Connect(connect) => drop(connect.reply.send(Err(failure))),
            Pending::Lookup(events) => send_last(&events, LookupEvent::Failed(failure)),
            Pending::Subscription => self.events.push_back(ToSwarm::GenerateEvent(Event::SubscribeFailed(failure))),
        }
    }

    /// Queues a command for the node.
    pub(super) fn push_command(&mut self, command: Command<PeerId>) {
        if let Command::Subscribe { known, .. } | Command::Rejoin { known, .. } | Command::AddKnownPeers { known } =
            &command
        {
            self.addresses.remember_given(known);
        }
        if let Command::Subscribe { token, known } = &command {
            self.begin_joining(*token, known);
        }
        if is_join(&command) {
            self.set_left(false);
            self.start_choosing_mode();
        }
        if matches!(command, Command::AwaitWithdrawals { .. }) {
            // An offer may have been dropped since the notes were read.
            self.inputs.extend(self.shared.offers.lock().take_queued_commands().into_iter().map(Input::Command));
        }
        if let Command::Leave { token } = command {
            self.leave_token = Some(token);
        }
        self.inputs.push_back(Input::Command(command));
    }

    /// Handles a request of a handle.
    pub(super) fn on_request(&mut self, request: Request) {
        match request {
            // The caller stopped waiting before we read the command.
            Request::Run { pending, .. } if is_cancelled(&pending) => {}
            Request::Run { pending, .. } if self.pending.len() >= MAX_PENDING => {
                self.fail(pending, Limit::Calls { what: "calls", max: MAX_PENDING }.into())
            }
            Request::Run { token, command, pending } => {
                if let Some(fault) = self.guest.setup.find_fault().filter(|_| is_join(&command)) {
                    return self.fail(pending, fault);
                }
                self.pending.insert(token, pending);
                self.push_command(command);
            }
            Request::Notify(command) => self.push_command(command),
            // The caller no longer waits, so it does not expect the handler.
            Request::Register { reply, .. } if reply.is_canceled() => {}
            Request::Register { slot, reader, reply } => {
                let result = self.callbacks.register(slot, reader).map(|command| self.push_command(command));
                let _ = reply.send(result);
            }
            Request::Clear(port) => self.inputs.extend(self.callbacks.clear(port).into_iter().map(Input::Command)),
            Request::AddRangeTask { task, reply } => {
                let _ = reply.send(self.callbacks.range_tasks.add(task));
                self.review_range_tasks();
            }
            Request::CheckLeftovers(reply) => drop(reply.send(Ok(self.callbacks.range_tasks.check_leftovers()))),
            Request::Watch(reply) => self.watchers.waiting.push(reply),
            Request::Permitted(request, permit) => {
                drop(permit);
                self.on_request(*request);
            }
        }
    }

    /// Tells the node whether ranges have handlers, because one has come or gone.
    fn review_range_tasks(&mut self) {
        self.callbacks.range_tasks.remove_ended();
        self.push_command(self.callbacks.describe_range_tasks());
    }

    /// Tells the async range handlers of a change of the node's range.
    pub(super) fn send_position(&mut self) {
        if !self.callbacks.range_tasks.is_empty() {
            self.callbacks.range_tasks.send_position(Position::read(&self.node));
        }
    }

    /// Returns a receiver's response, or "not yet" if a move of the address's data may have made it wrong.
    fn check_response(&self, arrival: Arrival, response: Result<Vec<u8>, Failure>) -> Result<Vec<u8>, Failure> {
        if self.callbacks.range_tasks.is_empty() {
            return response;
        }
        let ring = self.node.ring();
        let is_in_range = ring.range().is_some_and(|(range, _)| range.contains(arrival.place));
        let ownership = self.shared.correct_ownership(arrival.place, ring.ownership(arrival.place));
        match response {
            Ok(_) if !is_in_range => Err(Failure::NotYet),
            Err(Failure::Refused) if !arrival.was_owned || ownership != Ownership::Yes => Err(Failure::NotYet),
            response => response,
        }
    }

    /// Turns the notes that handles, offers and streams have left into inputs of the node.
    pub(super) fn read_notes(&mut self, cx: &mut Context<'_>) {
        let notes = self.shared.take_notes();
        self.tasks.start(notes.tasks);
        for (stream, bytes) in notes.ended {
            self.on_stream_ended(stream, bytes);
        }
        for (token, stream) in notes.opened {
            if let Some(Pending::Connect(connect)) = self.pending.remove(&token) {
                let _ = connect.reply.send(Ok(stream));
            }
        }
        for (token, stream, reason) in notes.refused {
            self.on_stream_refused(token, stream, reason);
        }
        for token in notes.cancelled {
            if self.pending.remove(&token).is_some() {
                self.push_command(Command::Cancel { token });
            }
        }
        for (ask, arrival, response) in notes.responses {
            self.push_command(Command::Respond { ask, payload: self.check_response(arrival, response) });
        }
        for (pass, passage) in notes.passages {
            self.push_command(Command::Pass { pass, passage });
        }
        for (work, has_failed) in notes.work_done {
            self.push_command(if has_failed {
                Command::RangeWorkFailed { work }
            } else {
                Command::RangeWorkDone { work }
            });
        }
        if notes.has_range_task_ended {
            self.review_range_tasks();
        }
        for (ask, rows) in notes.search_results {
            self.push_command(Command::DirectoryAnswer { ask, rows });
        }
        self.inputs.extend(self.shared.offers.lock().take_commands(cx).into_iter().map(Input::Command));
        if let Some(saved) = notes.follow_catalogue {
            self.push_command(Command::FollowCatalogue { saved });
        }
        if notes.has_stream_load_risen {
            self.report_stream_loads();
        }
        if notes.replay_rows {
            self.push_command(Command::ReplayRows);
        }
        for id in notes.unregistered {
            self.inputs.extend(self.callbacks.unregister(id).into_iter().map(Input::Command));
        }
    }

    /// Sends the answer to a command to its caller.
    pub(super) fn answer_command(&mut self, token: Token, answer: Answer) {
        if let Answer::Hits { hits, answered, asked } = answer {
            if let Some(Pending::Lookup(events)) = self.pending.get_mut(&token)
                && events.try_send(LookupEvent::Hits { hits, answered, asked }).is_err()
            {
                count(&self.shared.counters.application_dropped);
            }
            return;
        }
        if matches!(answer, Answer::Failed(Failure::NoBootstrap)) && self.continue_joining(token) {
            return;
        }
        let has_left = matches!(answer, Answer::Ok | Answer::Failed(Failure::DataLeftBehind(_)));
        if self.leave_token.take_if(|leave| *leave == token).is_some() && has_left {
            self.set_left(true);
        }
        match (self.pending.remove(&token), answer) {
            (Some(pending), Answer::Failed(Failure::NoBootstrap)) => {
                self.fail(pending, self.explain_failed_join());
            }
            (Some(pending), Answer::Failed(failure)) => self.fail(pending, failure),
            (Some(Pending::Once(reply)), Answer::Details(mut details)) => {
                self.complete_details(&mut details);
                drop(reply.send(Ok(Answer::Details(details))));
            }
            (Some(Pending::Once(reply) | Pending::Response { reply, .. }), answer) => drop(reply.send(Ok(answer))),
            (Some(Pending::Lookup(events)), Answer::LookupEnded { answered, asked }) => {
                send_last(&events, LookupEvent::Ended { answered, asked });
            }
            (Some(_), _) => {}
            (None, answer) => {
                if self.shared.offers.lock().on_answer(token, answer) {
                    // The next poll starts the timer of the retry.
                    self.shared.waker.wake();
                }
            }
        }
    }

    /// Returns why no known peer has let this node join.
    fn explain_failed_join(&self) -> Failure {
        match self.guest.setup.find_likely_fault() {
            Some(fault) => fault,
            None if self.handle.list_outdated_peers().is_empty() => Failure::NoBootstrap,
            None => Failure::OutdatedPeers,
        }
    }

    /// Passes on a node event: to a handler, to the directory, or to the swarm.
    pub(super) fn report(&mut self, event: NodeEvent<PeerId>) {
        let Some(event) = self.callbacks.dispatch(event, self.node.ring()) else { return };
        let event = match event {
            NodeEvent::RowAdded { row, payload } => {
                self.directory.push(DirectoryEvent::RowAdded { row, payload });
                return;
            }
            NodeEvent::RowRemoved { row } => {
                self.directory.push(DirectoryEvent::RowRemoved { row });
                return;
            }
            NodeEvent::RowsCleared => {
                self.directory.push(DirectoryEvent::RowsCleared);
                return;
            }
            NodeEvent::DirectoryAsked { ask, query, limit } => {
                if let Some(rows) = self.directory.push(DirectoryEvent::Asked { ask, query, limit }) {
                    self.push_command(Command::DirectoryAnswer { ask, rows });
                }
                return;
            }
            NodeEvent::ShelfChanged { subgroup, added, removed } => {
                return self.shared.catalogue.lock().change(subgroup, added, removed);
            }
            NodeEvent::CatalogueState(state) => return self.shared.catalogue.lock().set_state(state),
            NodeEvent::CatalogueCaughtUp(is_caught_up) => {
                self.shared.catalogue.lock().set_caught_up(is_caught_up);
                return;
            }
            NodeEvent::PostAdded { entry, order } => return self.shared.posts.lock().add(entry, order),
            NodeEvent::PostPosition(position) => return self.shared.posts.lock().next_position = position,
            NodeEvent::PostRuns { runs, is_restored } => return self.shared.posts.lock().set_runs(runs, is_restored),
            NodeEvent::PostExpired(id) => return self.shared.posts.lock().remove(id),
            NodeEvent::PostsExpired { .. } => return,
            NodeEvent::PostsCaughtUp(is_caught_up) => return self.shared.posts.lock().set_caught_up(is_caught_up),
            NodeEvent::BatchesMissed(batches) => {
                return tracing::warn!(target: "neblo", batches, "this holder has missed batches, so posts appear late");
            }
            NodeEvent::BatchReleased(batch) => return self.shared.posts.lock().last_batch = Some(batch),
            NodeEvent::SavePosts { number, records } => return self.shared.unsaved_posts.lock().add(number, records),
            NodeEvent::RelayRate(rate) => {
                if self.shared.limiter.take_held_back() {
                    self.inputs.push_back(Input::StreamHeldBack);
                }
                return self.shared.limiter.set_line_rate(rate);
            }
            NodeEvent::Subscribed { address, range } => Event::Subscribed { address, range },
            NodeEvent::Isolated => Event::Isolated,
            NodeEvent::ClientMode(is_client) => Event::ModeChanged(if is_client { Mode::Client } else { Mode::Server }),
            NodeEvent::KnownPeerDropped(peer) => Event::KnownPeerDropped(peer),
            NodeEvent::MustUpgrade(peer) => return self.shared.outdated_peers.lock().record(self.timers.now(), peer),
            NodeEvent::ExitContact(contact) => {
                // A cloned sender has a slot of its own, so the event fits even into a full queue.
                if let Some(mut service) = self.shared.exit_service.lock().clone() {
                    let _has_ended = service.try_send(ExitEvent::Contact(contact));
                }
                return;
            }
            NodeEvent::ExitCalled { flight, payload } => {
                let mut service = self.shared.exit_service.lock();
                if service
                    .as_mut()
                    .is_none_or(|service| service.try_send(ExitEvent::Called { flight, payload }).is_err())
                {
                    count(&self.shared.counters.application_dropped);
                }
                return;
            }
            NodeEvent::Parting(peer) => return self.on_parting(peer),
            NodeEvent::ConnectionClaimed(peer) => return self.disown_connections(peer),
            NodeEvent::RangeChanged { range, epoch } => Event::RangeChanged { range, epoch },
            NodeEvent::SubgroupChanged { subgroup, leader, is_leader, members } => {
                // If a search began the load, the leader could link it to the dial that follows.
                if self.shared.has_catalogue {
                    self.handle.load_catalogue(&[]);
                }
                Event::SubgroupChanged { subgroup, leader, is_leader, members }
            }
            NodeEvent::PathReady(purpose) => Event::PathReady(purpose),
            NodeEvent::FasterPaths => Event::FasterPaths,
            NodeEvent::PathLost(purpose) => {
                if purpose == Purpose::Publishing {
                    self.shared.offers.lock().on_path_lost(false);
                }
                Event::PathLost(purpose)
            }
            NodeEvent::OpenPathLost => return self.shared.offers.lock().on_path_lost(true),
            NodeEvent::Held(publication) => return self.shared.offers.lock().on_held(publication),
            NodeEvent::FirstRelays(relays) => Event::FirstRelays(relays),
            NodeEvent::CircleMemory(memory) => Event::CircleMemory(memory),
            NodeEvent::Known(contact) => {
                let addresses = contact.addresses().filter_map(|bytes| Multiaddr::try_from(bytes.to_vec()).ok());
                // The program stores these addresses. After a restart, the node dials them without this check.
                let addresses: Vec<_> = addresses.filter(|address| self.addresses.may_dial(address)).collect();
                if addresses.is_empty() {
                    return;
                }
                Event::Known { peer: contact.peer, addresses }
            }
            // `dispatch` has taken the others.
            _ => return,
        };
        self.events.push_back(ToSwarm::GenerateEvent(event));
    }
}
