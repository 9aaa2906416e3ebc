//! Finds a stream's next hop. `Node` decides, and the swarm joins the two substreams.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::open::OpenPathEvent;
use super::own_paths::OwnPath;
use super::relay_table::PathKey;
use super::tickets::rename_ticket;
use super::{Bind, Expect, Expecting, PathCtx, PathEvent, PathMessage, PathTimer, Paths, send_broken_to_leader};
use crate::context::{Contact, Peer, Time};
use crate::interface::{OWN_STREAMS, Purpose, Refusal, StreamHeader, StreamLoad, Token};
use crate::leader_rpc::PathEnd;

/// How long a ticket waits for its stream.
const TICKET_LASTS: Duration = Duration::from_secs(60);
/// Most tickets kept. The oldest makes way, because an honest stream follows its ticket within a second.
const MAX_TICKETS: usize = 4_096;
/// How long a last relay holds an early stream. Tuned by hand: leaders answer sooner, or the requester asks again.
const EARLY_WAITS_FOR: Duration = Duration::from_secs(3);
/// Most early streams that a last relay holds.
///
/// Tuned by hand: each waits for a few round trips. A refused requester opens a usual stream later.
const MAX_EARLY: usize = 64;
/// Most waiting early streams from one neighbour.
const MAX_EARLY_PER_NEIGHBOUR: usize = 16;

/// Where a last relay sends the stream with this ticket. Each ticket lets one stream through.
#[derive(Clone, Debug)]
pub(super) enum Ticket<P> {
    /// A stream from another last relay goes down this path to the publisher.
    Expect { path: PathKey<P> },
    /// A stream from the requester goes from this path to another last relay. `early` streams may pass too.
    Bind { path: PathKey<P>, next: Contact<P>, next_ticket: [u8; 16], early: bool },
    /// A stream ends at this publisher. Its ticket had this value before the relays renamed it.
    Renamed([u8; 16]),
    /// A stream from a last relay ends at this publisher, which does not hide.
    ExpectOpenly,
    /// A stream of this peer goes straight to the publisher's last relay.
    BindOpenly { next: Contact<P>, next_ticket: [u8; 16] },
}

/// A ticket, and when it expires.
#[derive(Clone, Debug)]
struct KeptTicket<P> {
    ticket: Ticket<P>,
    until: Time,
}

/// A stream that arrived before the leader said where it goes.
#[derive(Clone, Debug)]
struct EarlyStream<P> {
    stream: u64,
    from: P,
    header: StreamHeader,
    until: Time,
}

/// Where a stream goes next.
enum StreamRoute<P> {
    /// To this peer, with this request.
    Next { next: Contact<P>, header: StreamHeader },
    /// The stream has reached its publisher, with this ticket.
    Here([u8; 16]),
    /// The same over the open path.
    HereOpenly([u8; 16]),
}

impl<P> StreamRoute<P> {
    /// Creates the route to a peer. `link` is the path's id on the link to it. Last relays have none between them.
    fn next(next: Contact<P>, link: Option<u64>, ticket: [u8; 16], early: bool) -> Self {
        Self::Next { next, header: stream_header(link, ticket, early) }
    }
}

fn stream_header(link: Option<u64>, ticket: [u8; 16], early: bool) -> StreamHeader {
    StreamHeader { link, ticket, version: 1, download: None, early }
}

/// The streams over this peer's paths and relayed ones, and the tickets that let them pass.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct Streams<P> {
    tickets: BTreeMap<[u8; 16], KeptTicket<P>>,
    /// Whether the timer for tickets is running.
    has_timer: bool,
    early: Vec<EarlyStream<P>>,
    /// Tickets and commands of own streams that wait for the leader's word, because this peer is its own last relay.
    unbound: Vec<([u8; 16], Token)>,
    /// The publisher's tickets of streams that end here.
    arrived: BTreeMap<u64, [u8; 16]>,
    /// Open streams with their two neighbours.
    open: BTreeMap<u64, [Option<P>; 2]>,
    /// The loads of neighbours, except heavy ones.
    loads: BTreeMap<P, StreamLoad>,
}

impl<P: Peer> Streams<P> {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns the number of streams that pass through this peer.
    pub(super) fn relayed(&self) -> usize {
        self.open.values().filter(|neighbours| neighbours.iter().all(Option::is_some)).count()
    }

    /// Returns the neighbours on all streams.
    ///
    /// A stream may outlive its path, and two last relays are neighbours only through a stream.
    pub(super) fn neighbours(&self) -> impl Iterator<Item = P> {
        self.open.values().flatten().flatten().copied()
    }

    pub(super) fn is_quiet(&self, neighbour: P) -> bool {
        self.loads.get(&neighbour) == Some(&StreamLoad::Quiet)
    }

    /// Returns the neighbours on the streams that pass through this peer, and that may have a heavy load.
    pub(super) fn list_relayed_neighbours(&self) -> Vec<P> {
        let pairs = self.open.values().filter_map(|[one, other]| Some([(*one)?, (*other)?]));
        pairs.filter(|pair| pair.iter().any(|peer| !self.loads.contains_key(peer))).flatten().collect()
    }

    fn add_arrived(&mut self, stream: u64, from: P, ticket: [u8; 16]) {
        self.open.insert(stream, [Some(from), None]);
        self.arrived.insert(stream, ticket);
    }

    /// Counts the substreams with a neighbour. A stream that returns to the same neighbour takes two.
    fn count_with(&self, peer: P) -> usize {
        self.neighbours().filter(|neighbour| *neighbour == peer).count()
    }

    /// Releases a dead peer, because its streams are about to end.
    pub(super) fn remove_peer(&mut self, peer: P) {
        for neighbour in self.open.values_mut().flatten().filter(|neighbour| **neighbour == Some(peer)) {
            *neighbour = None;
        }
    }

    /// Removes expired tickets. Returns when the next one expires.
    fn expire(&mut self, now: Time) -> Option<Time> {
        self.tickets.retain(|_, kept| kept.until > now);
        self.tickets.values().map(|kept| kept.until).min()
    }

    pub(super) fn forget_path(&mut self, key: PathKey<P>) {
        self.tickets.retain(|_, kept| match &kept.ticket {
            Ticket::Expect { path } | Ticket::Bind { path, .. } => *path != key,
            Ticket::Renamed(_) | Ticket::ExpectOpenly | Ticket::BindOpenly { .. } => true,
        });
    }
}

impl<P: Peer> Paths<P> {
    /// Records the load of a neighbour. Returns whether it has any streams.
    pub(crate) fn set_stream_load(&mut self, peer: P, load: StreamLoad) -> bool {
        match load {
            StreamLoad::Heavy => self.streams.loads.remove(&peer),
            _ => self.streams.loads.insert(peer, load),
        };
        self.streams.count_with(peer) > 0
    }

    pub(super) fn keep_ticket(&mut self, ctx: &mut PathCtx<'_, P>, name: [u8; 16], ticket: Ticket<P>) {
        self.streams.expire(ctx.now);
        let tickets = &mut self.streams.tickets;
        if tickets.len() >= MAX_TICKETS {
            let oldest = tickets.iter().min_by_key(|(_, kept)| kept.until).map(|(name, _)| *name);
            oldest.and_then(|name| tickets.remove(&name));
        }
        tickets.insert(name, KeptTicket { ticket, until: ctx.now + TICKET_LASTS });
        self.schedule_expiry(ctx);
    }

    /// Starts the timer for tickets and detours. One serves them all, however often a peer repeats its message.
    pub(super) fn schedule_expiry(&mut self, ctx: &mut PathCtx<'_, P>) {
        if !std::mem::replace(&mut self.streams.has_timer, true) {
            ctx.out.arm(TICKET_LASTS, PathTimer::ExpireTickets);
        }
    }

    /// Remembers the `original` value of a ticket, which the requester's handshake names.
    pub(super) fn keep_renamed_ticket(&mut self, ctx: &mut PathCtx<'_, P>, ticket: [u8; 16], original: [u8; 16]) {
        self.keep_ticket(ctx, ticket, Ticket::Renamed(original));
    }

    /// Removes expired tickets and detours, and sets the next timer.
    pub(super) fn expire_tickets(&mut self, ctx: &mut PathCtx<'_, P>) {
        let next = [self.streams.expire(ctx.now), self.detours.expire(ctx.now)].into_iter().flatten().min();
        self.streams.has_timer = next.is_some();
        if let Some(next) = next {
            ctx.out.arm(next.since(ctx.now).min(TICKET_LASTS), PathTimer::ExpireTickets);
        }
    }

    /// Tells a last relay to expect a stream for its path.
    pub fn expect(&mut self, ctx: &mut PathCtx<'_, P>, end: PathEnd<P>, ticket: [u8; 16]) {
        ctx.out.send(&Contact::bare(end.last_relay), PathMessage::Expect(Expect { id: end.id, ticket }));
        ctx.out.emit(PathEvent::AwaitsAnswer(end.last_relay));
    }

    /// Tells a last relay where to forward a stream.
    pub fn bind(&mut self, ctx: &mut PathCtx<'_, P>, last: P, bind: Bind<P>) {
        ctx.out.send(&Contact::bare(last), PathMessage::Bind(bind));
    }

    /// Finds a path by the id on its last link. Only the leader at the end knows this id.
    fn path_to_leader(&self, leader: P, id: u64) -> Option<PathKey<P>> {
        let entry = self.relay_table.by_next_hop(leader, id)?;
        entry.is_last_relay.then(|| entry.key())
    }

    /// Stores a ticket for an expected stream.
    pub(super) fn on_expect(&mut self, ctx: &mut PathCtx<'_, P>, from: P, expect: &Expect) {
        let Some(path) = self.path_to_leader(from, expect.id) else {
            self.delayed_breaks.take(from, expect.id);
            return send_broken_to_leader(ctx, &Contact::bare(from), expect.id);
        };
        self.keep_ticket(ctx, expect.ticket, Ticket::Expect { path });
        ctx.out.send(&Contact::bare(from), PathMessage::Expecting(Expecting { ticket: expect.ticket }));
    }

    /// Stores a ticket for a requester's stream, and forwards the stream if it is already here.
    pub(super) fn on_bind(&mut self, ctx: &mut PathCtx<'_, P>, from: P, bind: Bind<P>) {
        let Some(path) = self.path_to_leader(from, bind.id) else { return };
        let Bind { ticket, next, next_ticket, early, .. } = bind;
        self.keep_ticket(ctx, ticket, Ticket::Bind { path, next, next_ticket, early });
        let is_bound = |early: &EarlyStream<P>| {
            early.header.ticket == ticket && (early.from, early.header.link) == (path.previous, Some(path.id))
        };
        if let Some(at) = self.streams.unbound.iter().position(|(unbound, _)| *unbound == ticket) {
            let (_, token) = self.streams.unbound.remove(at);
            self.open_renamed_stream(ctx, token, ticket, false);
            return;
        }
        // A requester that has asked again wants only its latest stream.
        if let Some(at) = self.streams.early.iter().rposition(is_bound) {
            let EarlyStream { stream, from, header, .. } = self.streams.early.remove(at);
            self.route_stream(ctx, stream, from, &header);
        }
    }

    /// Returns whether the leader has yet to say where this stream goes.
    fn awaits_leader(&self, from: P, header: &StreamHeader) -> bool {
        let entry = header.link.and_then(|id| self.relay_table.by_previous(from, id));
        header.early
            && entry.is_some_and(|entry| entry.is_last_relay)
            && !self.streams.tickets.contains_key(&header.ticket)
    }

    /// Holds an early stream until the leader says where it goes.
    fn hold_early(&mut self, ctx: &mut PathCtx<'_, P>, stream: u64, from: P, header: StreamHeader) {
        let early = &mut self.streams.early;
        let of_neighbour = early.iter().filter(|other| other.from == from).count();
        if early.len() >= MAX_EARLY || of_neighbour >= MAX_EARLY_PER_NEIGHBOUR {
            return ctx.out.emit(PathEvent::RefuseStream { stream, reason: Refusal::Full });
        }
        early.push(EarlyStream { stream, from, header, until: ctx.now + EARLY_WAITS_FOR });
        ctx.out.arm(EARLY_WAITS_FOR, PathTimer::RefuseEarly);
    }

    /// Refuses the early streams that have waited too long.
    pub(super) fn refuse_early(&mut self, ctx: &mut PathCtx<'_, P>) {
        for late in self.streams.early.extract_if(.., |early| early.until <= ctx.now) {
            ctx.out.emit(PathEvent::RefuseStream { stream: late.stream, reason: Refusal::Unknown });
        }
    }

    /// Handles a neighbour's request for a stream.
    pub fn on_stream_request(&mut self, ctx: &mut PathCtx<'_, P>, stream: u64, from: P, header: &StreamHeader) {
        self.route_stream(ctx, stream, from, &self.rename_stream(from, header));
    }

    /// Forwards, holds or refuses a stream. Its ticket has the value for the next link.
    fn route_stream(&mut self, ctx: &mut PathCtx<'_, P>, stream: u64, from: P, header: &StreamHeader) {
        if let Some(id) = header.link {
            self.relay_table.mark_used(ctx.now, from, id);
        }
        if self.awaits_leader(from, header) {
            return self.hold_early(ctx, stream, from, header.clone());
        }
        let route = match self.detours.find_next(from, header) {
            _ if header.version != 1 => Err(Refusal::Protocol),
            Some(next) => Ok(StreamRoute::next(next.clone(), None, header.ticket, false)),
            None => self.find_route(from, header).map(|route| self.route_around_cut(ctx.now, route)),
        };
        match route {
            Err(reason) => {
                if reason == Refusal::Unknown
                    && let Some(id) = header.link
                    && let Some(next) = self.delayed_breaks.take(from, id)
                {
                    // A requester is waiting. Tell the leader now, so that it prepares the next attempt over another path.
                    send_broken_to_leader(ctx, &next, id);
                }
                ctx.out.emit(PathEvent::RefuseStream { stream, reason });
            }
            Ok(StreamRoute::Here(ticket)) => {
                self.streams.add_arrived(stream, from, ticket);
                ctx.out.emit(PathEvent::StreamArrived { stream, ticket });
            }
            Ok(StreamRoute::HereOpenly(ticket)) => {
                self.streams.add_arrived(stream, from, ticket);
                self.open.events.push_back(OpenPathEvent::StreamArrived { stream, ticket });
            }
            Ok(StreamRoute::Next { next, header }) => {
                if !self.has_room_between(from, next.peer) {
                    return ctx.out.emit(PathEvent::RefuseStream { stream, reason: Refusal::Full });
                }
                if header.link.is_none() && self.is_obstructed(next.peer) {
                    self.seek_detour_to(ctx, next.peer);
                }
                self.streams.open.insert(stream, [Some(from), Some(next.peer)]);
                ctx.out.emit(PathEvent::ForwardStream { stream, next, header });
            }
        }
    }

    fn route_around_cut(&mut self, now: Time, route: StreamRoute<P>) -> StreamRoute<P> {
        let StreamRoute::Next { next, header } = route else { return route };
        let (next, header) = self.apply_detour(now, next, header);
        StreamRoute::Next { next, header }
    }

    /// Returns whether this peer may relay another stream between these neighbours.
    fn has_room_between(&self, from: P, next: P) -> bool {
        let has_room = |peer| self.streams.count_with(peer) < self.config.max_streams_per_neighbour;
        self.streams.len() < self.config.max_streams && has_room(from) && has_room(next)
    }

    /// Finds the next hop. A stream goes up the requester's path, over to the publisher's last relay, and down the publisher's path.
    fn find_route(&mut self, from: P, header: &StreamHeader) -> Result<StreamRoute<P>, Refusal> {
        let Some(id) = header.link else {
            return self.enter_publisher_path(header.ticket);
        };
        if let Some(entry) = self.relay_table.by_previous(from, id).cloned() {
            if entry.is_last_relay {
                return self.leave_requester_path(entry.key(), header);
            }
            return Ok(StreamRoute::next(entry.next, Some(entry.next_id), header.ticket, header.early));
        }
        if self.is_publishing_path(from, id) {
            return Ok(StreamRoute::Here(header.ticket));
        }
        if self.is_only_member(from) && self.ends.contains(&PathEnd { last_relay: from, id }) {
            return Ok(StreamRoute::next(Contact::bare(from), None, header.ticket, false));
        }
        let entry = self.relay_table.by_next_hop(from, id).ok_or(Refusal::Unknown)?;
        Ok(StreamRoute::next(Contact::bare(entry.previous), Some(entry.previous_id), header.ticket, false))
    }

    /// Returns whether this peer leads a subgroup with just this other member.
    fn is_only_member(&self, peer: P) -> bool {
        self.views.iter().any(|view| view.leader.peer == self.me && view.relays.iter().map(|it| it.peer).eq([peer]))
    }

    /// Returns the route of a stream from this peer to itself, while it is its own relay. A stream needs a link, so the leader returns it.
    fn find_loop(&self, from: PathKey<P>, ticket: [u8; 16]) -> Option<StreamRoute<P>> {
        let Ticket::Expect { path: to } = self.streams.tickets.get(&ticket)?.ticket else { return None };
        let path =
            self.relay_table.by_previous(self.me, from.id).filter(|_| [from.previous, to.previous] == [self.me; 2])?;
        Some(StreamRoute::next(path.next.clone(), Some(path.next_id), ticket, false))
    }

    /// Returns whether this peer publishes over the path on this link, or did so lately.
    fn is_publishing_path(&self, first: P, id: u64) -> bool {
        let path = self.own.iter().find(|path| path.is_at(first, id));
        path.is_some_and(|path| matches!(path.purpose, Purpose::Publishing | Purpose::PublishingAgain))
    }

    /// Sends a stream from the requester's last relay to the publisher's. So it bypasses the leaders (paths paper §3.3).
    fn leave_requester_path(&mut self, from: PathKey<P>, header: &StreamHeader) -> Result<StreamRoute<P>, Refusal> {
        let kept = self.streams.tickets.get(&header.ticket).cloned();
        let Some(KeptTicket { ticket: Ticket::Bind { path, next, next_ticket, early }, .. }) = kept else {
            return Err(Refusal::Unknown);
        };
        if path != from || header.early && !early {
            return Err(Refusal::Unknown);
        }
        self.streams.tickets.remove(&header.ticket);
        if next.peer == self.me {
            return self.find_loop(from, next_ticket).map_or_else(|| self.enter_publisher_path(next_ticket), Ok);
        }
        Ok(StreamRoute::next(next, None, next_ticket, false))
    }

    /// Sends a stream from a requester's last relay down the publisher's path.
    fn enter_publisher_path(&mut self, ticket: [u8; 16]) -> Result<StreamRoute<P>, Refusal> {
        let path = match self.streams.tickets.get(&ticket).map(|kept| &kept.ticket) {
            Some(Ticket::Expect { path }) => Some(*path),
            Some(Ticket::ExpectOpenly) => None,
            _ => return Err(Refusal::Unknown),
        };
        self.streams.tickets.remove(&ticket);
        let Some(PathKey { previous, id }) = path else { return Ok(StreamRoute::HereOpenly(ticket)) };
        let path = self.relay_table.by_previous(previous, id).ok_or(Refusal::Unknown)?;
        let ticket = rename_ticket(Some(path), ticket);
        if previous == self.me {
            return Ok(StreamRoute::Here(ticket));
        }
        Ok(StreamRoute::next(Contact::bare(previous), Some(id), ticket, false))
    }

    /// Opens a stream for a command over the downloading path. Returns false if the path is not ready.
    ///
    /// An `early` stream does not wait for the leader's answer.
    pub fn open_stream(&mut self, ctx: &mut PathCtx<'_, P>, token: Token, ticket: [u8; 16], early: bool) -> bool {
        // This peer may be its own relay.
        let first = self.first_link(Purpose::Downloading).filter(|(first, _)| *first == self.me);
        let ticket = rename_ticket(first.and_then(|(me, id)| self.relay_table.by_previous(me, id)), ticket);
        self.open_renamed_stream(ctx, token, ticket, early)
    }

    fn open_renamed_stream(&mut self, ctx: &mut PathCtx<'_, P>, token: Token, ticket: [u8; 16], early: bool) -> bool {
        let first = self.own.get(Purpose::Downloading).and_then(OwnPath::ready_link).cloned();
        let Some(first) = first else { return false };
        let (mut next, mut header) = (first.contact, stream_header(Some(first.id), ticket, early));
        if next.peer == self.me {
            // This peer is its own last relay, and learns the way from the leader.
            match self.find_route(self.me, &header) {
                Ok(StreamRoute::Next { next: after, header: to_next }) => (next, header) = (after, to_next),
                _ if early => return false,
                _ => {
                    // The leader's answer has overtaken the ticket. If none follows, the command ends at its deadline.
                    if self.streams.unbound.len() >= MAX_EARLY {
                        self.streams.unbound.remove(0);
                    }
                    self.streams.unbound.push((ticket, token));
                    return true;
                }
            }
        }
        self.start_own_stream(ctx, token, next, header);
        true
    }

    /// Opens a stream for a command as this peer's own last relay. Returns false unless the leader has said where it goes.
    pub(crate) fn open_stream_openly(&mut self, ctx: &mut PathCtx<'_, P>, token: Token, ticket: [u8; 16]) -> bool {
        let kept = self.streams.tickets.get(&ticket).map(|kept| kept.ticket.clone());
        let Some(Ticket::BindOpenly { next, next_ticket }) = kept else { return false };
        self.streams.tickets.remove(&ticket);
        let route = match next.peer == self.me {
            true => self.enter_publisher_path(next_ticket),
            false => Ok(StreamRoute::next(next, None, next_ticket, false)),
        };
        let Ok(StreamRoute::Next { next, header }) = route else { return false };
        self.start_own_stream(ctx, token, next, header);
        true
    }

    fn start_own_stream(&mut self, ctx: &mut PathCtx<'_, P>, token: Token, next: Contact<P>, header: StreamHeader) {
        let (next, header) = self.apply_detour(ctx.now, next, header);
        let stream = OWN_STREAMS | self.next_number();
        self.streams.open.insert(stream, [None, Some(next.peer)]);
        ctx.out.emit(PathEvent::OpenStream { token, stream, next, header });
    }

    /// Returns the ticket by which leader and requester know a stream that has reached this publisher.
    pub fn arrived_ticket(&self, stream: u64) -> Option<[u8; 16]> {
        let arrived = self.streams.arrived.get(&stream)?;
        match self.streams.tickets.get(arrived) {
            Some(KeptTicket { ticket: Ticket::Renamed(original), .. }) => Some(*original),
            _ => Some(*arrived),
        }
    }

    /// Refuses a stream that has reached this publisher.
    pub fn refuse_stream(&mut self, ctx: &mut PathCtx<'_, P>, stream: u64, reason: Refusal) {
        self.on_stream_ended(stream);
        ctx.out.emit(PathEvent::RefuseStream { stream, reason });
    }

    /// Removes a stream that ended or failed. Returns peers to probe, because one of them may have died.
    ///
    /// These are the stream's neighbours. At an end of the stream, they include the first relays of this peer's paths.
    pub fn on_stream_ended(&mut self, stream: u64) -> Vec<P> {
        self.streams.early.retain(|early| early.stream != stream);
        if let Some(ticket) = self.streams.arrived.remove(&stream) {
            self.streams.tickets.remove(&ticket);
        }
        let Some(neighbours) = self.streams.open.remove(&stream) else { return Vec::new() };
        let ends_here = neighbours.iter().any(Option::is_none);
        let first = self.own.in_use().filter(|_| ends_here).filter_map(OwnPath::first).map(|first| first.peer);
        neighbours.into_iter().flatten().chain(first).collect()
    }
}
