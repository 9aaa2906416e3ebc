//! Prepares streams (design D10).
//!
//! The publisher's leader names the last relay of the publisher's current path, and tells it to expect the stream. The
//! requester's leader tells the requester's last relay where to forward it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::rows::Row;
use super::{
    Directory, DirectoryCtx, DirectoryEvent, DirectoryMessage, DirectoryTimer, OtherLeaders, ResolveAnswer, ResolveAsk,
    ReturnPath, SealedAsk, send_reply,
};
use crate::address::OverlayAddr;
use crate::circle::Party;
use crate::context::{Contact, Peer, Time, random_bytes};
use crate::interface::STREAMS_PER_ROW;
use crate::leader_rpc::{
    Incoming, LeaderReply, PathEnd, Resolve, Resolved, SealedResolve, SealedTarget, open_target, publisher_ticket,
};
use crate::path::Bind;
use crate::rate::{Limit, Rates};

/// Time-out for preparing a stream.
const PREPARED_WITHIN: Duration = Duration::from_secs(6);
/// Time for a publisher to announce again after its path broke. It does so as soon as it has a new path.
const REANNOUNCED_WITHIN: Duration = Duration::from_secs(2);
/// Time in which a new leader waits for unknown publishers. The copied table may lack them.
const TABLE_INCOMPLETE_FOR: Duration = Duration::from_secs(10);
/// Most streams in preparation.
const MAX_STREAMS: usize = 4_096;
/// Most attempts to prepare one stream over the publisher's paths.
///
/// Tuned by hand: an attacker may request its own publication and keep changing its path. This limits how long that can go on.
const MAX_ATTEMPTS: u8 = 4;
/// Streams between subgroups to prepare for one other leader, or for one last relay.
///
/// Anybody can be a leader, and each answer names a last relay. Tuned by hand: the same as for lookups, because one comes before each
/// download.
const STREAMS_PER_PEER: Limit = Limit { per_second: 20, burst: 100 };
/// Streams within this subgroup to prepare for one last relay. No other leader works for them.
///
/// Each download of a small file needs one. Tuned by hand: a node with two cores fetches fewer files in a second.
const LOCAL_STREAMS_PER_RELAY: Limit = Limit { per_second: 500, burst: 500 };

/// A stream in preparation.
#[derive(Debug)]
enum StreamRequest<P> {
    /// For an own member. `leader` is the publisher's leader, or `None` while it is unknown.
    Member {
        requester: ReturnPath<P>,
        request: u64,
        ticket: [u8; 16],
        /// The publisher's ticket that the requester expects.
        expected_ticket: Option<[u8; 16]>,
        leader: Option<P>,
        subgroup: OverlayAddr,
        target: Target,
    },
    /// To an own member, for the requester's leader.
    ///
    /// With an `end`, it waits for the last relay to confirm the ticket. Without one, it waits for the publisher to announce
    /// again.
    Publisher { asker: AskingLeader<P>, row: u64, end: Option<PathEnd<P>>, attempts: u8 },
}

/// The row that a member wants a stream to.
#[derive(Debug)]
enum Target {
    Row(u64),
    /// Only the publisher's leader can open it.
    Sealed(SealedTarget),
}

/// The leader that asks for a stream, and its nonce for the request.
#[derive(Clone, Copy, Debug)]
struct AskingLeader<P> {
    /// `None` for this leader.
    peer: Option<P>,
    nonce: [u8; 16],
    /// The requester's nonce, from which the publisher's ticket follows. It is another one if the row was sealed.
    requester_nonce: [u8; 16],
}

#[derive(Debug)]
pub(super) struct StreamRequests<P> {
    /// Requests of own members by nonce, and streams to own members by ticket.
    open: BTreeMap<[u8; 16], StreamRequest<P>>,
    rate: Rates<Party<P>>,
    local_rate: Rates<Party<P>>,
    row_rate: Rates<(Party<P>, u64)>,
}

impl<P: Peer> Default for StreamRequests<P> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            rate: Rates::new(STREAMS_PER_PEER),
            local_rate: Rates::new(LOCAL_STREAMS_PER_RELAY),
            row_rate: Rates::new(STREAMS_PER_ROW),
        }
    }
}

impl<P: Peer> StreamRequests<P> {
    /// Drops all requests. Their limit stays.
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    /// Counts a request from a leader or last relay. Returns false if it is one too many.
    fn admit(&mut self, now: Time, from: Party<P>, row: Option<u64>) -> bool {
        self.open.len() < MAX_STREAMS
            && self.rate.take(now, from, 1)
            && row.is_none_or(|row| self.admit_row(now, from, row))
    }

    /// Does the same for a member's request for a row of this leader.
    fn admit_local(&mut self, now: Time, from: Party<P>, row: u64) -> bool {
        self.open.len() < MAX_STREAMS && self.local_rate.take(now, from, 1) && self.admit_row(now, from, row)
    }

    /// Counts the same request for its publication.
    fn admit_row(&mut self, now: Time, from: Party<P>, row: u64) -> bool {
        self.row_rate.take(now, (from, row), 1)
    }

    /// Returns whether a requester may use this nonce: it is free, or the requester repeats its request.
    ///
    /// The first answer then counts for both requests. With two nonces, two streams would get one ticket.
    fn may_use(&self, nonce: &[u8; 16], repeated: (u64, [u8; 16])) -> bool {
        match self.open.get(nonce) {
            None => true,
            Some(StreamRequest::Member { request, ticket, .. }) => (*request, *ticket) == repeated,
            Some(StreamRequest::Publisher { .. }) => false,
        }
    }

    /// Moves the members' requests over a repaired path to its new end.
    pub(super) fn move_path(&mut self, old: PathEnd<P>, new: PathEnd<P>) {
        for stream in self.open.values_mut() {
            match stream {
                StreamRequest::Member { requester, .. } if requester.end == old => requester.end = new,
                _ => {}
            }
        }
    }
}

impl<P: Peer> Directory<P> {
    /// Asks the publisher's leader to prepare a stream for an own member.
    pub(super) fn on_resolve(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        others: &dyn Fn() -> OtherLeaders<P>,
        from: ReturnPath<P>,
        resolve: &Resolve,
    ) {
        let Resolve { request, subgroup, row, ticket, nonce } = *resolve;
        let (expected_ticket, target) = (resolve.publisher_ticket(), Target::Row(row));
        let stream =
            StreamRequest::Member { requester: from, request, ticket, expected_ticket, leader: None, subgroup, target };
        self.ask_for_stream(ctx, others, stream, nonce);
    }

    /// Does the same without learning the row.
    pub(super) fn on_sealed_resolve(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        others: &dyn Fn() -> OtherLeaders<P>,
        from: ReturnPath<P>,
        resolve: SealedResolve,
    ) {
        let SealedResolve { request, subgroup, target, ticket, publisher_ticket } = resolve;
        let (expected_ticket, target) = (Some(publisher_ticket), Target::Sealed(target));
        let stream =
            StreamRequest::Member { requester: from, request, ticket, expected_ticket, leader: None, subgroup, target };
        // A repeated request gets the same nonce.
        self.ask_for_stream(ctx, others, stream, Some(publisher_ticket));
    }

    /// Sends a member's request to the publisher's leader, under the nonce that the member suggests.
    fn ask_for_stream(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        others: &dyn Fn() -> OtherLeaders<P>,
        mut stream: StreamRequest<P>,
        nonce: Option<[u8; 16]>,
    ) {
        let StreamRequest::Member { requester, request, ticket, leader, subgroup, target, .. } = &mut stream else {
            return;
        };
        let subgroup = *subgroup;
        let row = if let Target::Row(row) = target { Some(*row) } else { None };
        let is_own = self.leads.is_some_and(|leads| leads.subgroup == subgroup);
        let last_relay = ctx.paths.people().party(requester.end.last_relay);
        let is_admitted = if is_own {
            row.is_some_and(|row| self.streams.admit_local(ctx.now, last_relay, row))
        } else {
            self.streams.admit(ctx.now, last_relay, row)
        };
        if self.leads.is_none() || !is_admitted {
            return send_resolved(ctx, *requester, *request, None);
        }
        let nonce = nonce.filter(|nonce| self.streams.may_use(nonce, (*request, *ticket)));
        let nonce = nonce.unwrap_or_else(|| random_bytes(ctx.rng));
        ctx.arm(PREPARED_WITHIN, DirectoryTimer::AbandonStream(nonce));
        if is_own {
            *leader = Some(self.me);
        } else if let Some(other) = others().leaders.into_iter().find(|other| other.subgroup == subgroup) {
            *leader = Some(other.contact.peer);
            send_resolve_ask(ctx, &other.contact, nonce, target, subgroup);
        } else {
            ctx.emit(DirectoryEvent::SeekLeader { subgroup, except: None });
        }
        self.streams.open.insert(nonce, stream);
        if let Some(row) = row.filter(|_| is_own) {
            self.prepare(ctx, AskingLeader { peer: None, nonce, requester_nonce: nonce }, row, 0);
        }
    }

    /// Prepares a stream to an own member, for another leader. `is_known` tells whether this peer knows it as a leader.
    pub fn on_resolve_ask(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, is_known: bool, ask: &ResolveAsk) {
        let ResolveAsk { nonce, registration: row, subgroup } = *ask;
        if self.admit_ask(ctx, from, is_known, nonce, subgroup)
            && self.streams.admit_row(ctx.now, Party::Node(from), row)
        {
            self.prepare(ctx, AskingLeader { peer: Some(from), nonce, requester_nonce: nonce }, row, 0);
        }
    }

    /// Does the same for a sealed row. `sealing` is this leader's secret key for requests.
    pub fn on_sealed_ask(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        sealing: &[u8; 32],
        from: P,
        is_known: bool,
        ask: &SealedAsk,
    ) {
        if !self.admit_ask(ctx, from, is_known, ask.nonce, Some(ask.subgroup)) {
            return;
        }
        let asker = |requester_nonce| AskingLeader { peer: Some(from), nonce: ask.nonce, requester_nonce };
        let open = |secret| open_target(ctx.keys, secret, &ask.target);
        match open(sealing).or_else(|| open(self.former_secret.as_ref()?)) {
            Some((row, nonce)) if self.streams.admit_row(ctx.now, Party::Node(from), row) => {
                self.prepare(ctx, asker(nonce), row, 0)
            }
            Some(_) => {}
            // The requester has sealed it to the leader before this one, and asks again.
            None => self.send_resolve_answer(ctx, asker([0; 16]), None, [0; 16]),
        }
    }

    /// Counts a request of another leader. Returns false if it is one too many, comes from no known leader, or if this peer
    /// does not lead that subgroup.
    fn admit_ask(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        from: P,
        is_known: bool,
        nonce: [u8; 16],
        subgroup: Option<OverlayAddr>,
    ) -> bool {
        let led = self.leads.map(|leads| leads.subgroup);
        if led.is_none() || subgroup.is_some_and(|subgroup| led != Some(subgroup)) {
            let answer = ResolveAnswer { nonce, next: None, ticket: [0; 16], elsewhere: true };
            ctx.send(&Contact::bare(from), DirectoryMessage::ResolveAnswer(answer));
            return false;
        }
        // News of a new leader arrives within a second, and the requester asks again.
        is_known && self.streams.admit(ctx.now, Party::Node(from), None)
    }

    /// Looks for the successor of a dead leader, which then gets the open requests.
    pub fn on_peer_dead(&mut self, ctx: &mut DirectoryCtx<'_, P>, peer: P) {
        let mut seek = Vec::new();
        for stream in self.streams.open.values_mut() {
            if let StreamRequest::Member { leader, subgroup, .. } = stream
                && *leader == Some(peer)
                && peer != self.me
            {
                *leader = None;
                seek.push(*subgroup);
            }
        }
        seek.dedup();
        for subgroup in seek {
            ctx.emit(DirectoryEvent::SeekLeader { subgroup, except: Some(peer) });
        }
    }

    /// Asks the leader that was just found.
    pub fn on_leader_found(&mut self, ctx: &mut DirectoryCtx<'_, P>, found: OverlayAddr, contact: &Contact<P>) {
        self.ask_found_leader(ctx, found, contact);
        for (nonce, stream) in &mut self.streams.open {
            if let StreamRequest::Member { leader, subgroup, target, .. } = stream
                && leader.is_none()
                && *subgroup == found
            {
                *leader = Some(contact.peer);
                send_resolve_ask(ctx, contact, *nonce, target, found);
            }
        }
    }

    /// Tells a publisher's last relay to expect a stream. `attempts` counts the earlier ones.
    fn prepare(&mut self, ctx: &mut DirectoryCtx<'_, P>, asker: AskingLeader<P>, number: u64, attempts: u8) {
        let may_lack_rows = self.is_new(ctx.now, TABLE_INCOMPLETE_FOR);
        let row = self.rows.get_mut(number).filter(|_| self.leads.is_some());
        if row.as_ref().is_none_or(|row| row.is_orphaned(ctx.now)) && !may_lack_rows || attempts >= MAX_ATTEMPTS {
            return self.send_resolve_answer(ctx, asker, None, [0; 16]);
        }
        let path = row.and_then(|row| Some((row.next_path()?, row.registration)));
        // The requester expects the ticket of the first attempt.
        let first_attempt = self.leads.filter(|_| attempts == 0);
        let expected_ticket =
            first_attempt.map(|leads| publisher_ticket(&asker.requester_nonce, leads.subgroup, number));
        let ticket =
            expected_ticket.filter(|it| !self.streams.open.contains_key(it)).unwrap_or_else(|| random_bytes(ctx.rng));
        let end = path.map(|(publisher, _)| publisher.end);
        let stream = StreamRequest::Publisher { asker, row: number, end, attempts: attempts + 1 };
        self.streams.open.insert(ticket, stream);
        let Some((publisher, registration)) = path else {
            return ctx.arm(REANNOUNCED_WITHIN, DirectoryTimer::AbandonStream(ticket));
        };
        ctx.arm(PREPARED_WITHIN, DirectoryTimer::AbandonStream(ticket));
        send_reply(ctx, publisher, LeaderReply::Incoming(Incoming { registration, ticket }));
        ctx.on_paths(|paths, ctx| paths.expect(ctx, publisher.end, ticket));
    }

    /// Completes the preparation: the last relay has confirmed the ticket.
    pub fn on_ticket_confirmed(&mut self, ctx: &mut DirectoryCtx<'_, P>, ticket: [u8; 16]) {
        if let Some(StreamRequest::Publisher { asker, end: Some(end), .. }) = self.streams.open.get(&ticket) {
            let (asker, last_relay) = (*asker, Contact::bare(end.last_relay));
            self.streams.open.remove(&ticket);
            self.send_resolve_answer(ctx, asker, Some(last_relay), ticket);
        }
    }

    /// Names the publisher's last relay to the requester's leader, or no relay if the preparation failed.
    fn send_resolve_answer(
        &mut self,
        ctx: &mut DirectoryCtx<'_, P>,
        asker: AskingLeader<P>,
        next: Option<Contact<P>>,
        ticket: [u8; 16],
    ) {
        let next = next.map(|next| self.add_addresses(next));
        let answer = ResolveAnswer { nonce: asker.nonce, next, ticket, elsewhere: false };
        match asker.peer {
            Some(leader) => ctx.send(&Contact::bare(leader), DirectoryMessage::ResolveAnswer(answer)),
            None => self.on_resolve_answer(ctx, self.me, answer),
        }
    }

    /// Joins the requester's path to the publisher's, or looks for another leader if this one does not know the publisher.
    pub(super) fn on_resolve_answer(&mut self, ctx: &mut DirectoryCtx<'_, P>, from: P, answer: ResolveAnswer<P>) {
        match self.streams.open.get_mut(&answer.nonce) {
            Some(StreamRequest::Member { leader, subgroup, .. }) if *leader == Some(from) => {
                if answer.elsewhere {
                    *leader = None;
                    return ctx.emit(DirectoryEvent::SeekLeader { subgroup: *subgroup, except: Some(from) });
                }
            }
            _ => return,
        }
        let Some(StreamRequest::Member { requester, request, ticket, expected_ticket, .. }) =
            self.streams.open.remove(&answer.nonce)
        else {
            return;
        };
        let Some(next) = answer.next else { return send_resolved(ctx, requester, request, None) };
        // Both messages use the same link, so the relay is ready before the requester starts.
        let early = expected_ticket == Some(answer.ticket);
        let bind = Bind { id: requester.end.id, ticket, next, next_ticket: answer.ticket, early };
        ctx.on_paths(|paths, ctx| paths.bind(ctx, requester.end.last_relay, bind));
        send_resolved(ctx, requester, request, Some(answer.ticket));
    }

    /// Retries streams whose publisher has lost a path. They use its second path, or wait for its next announcement.
    pub(super) fn retry_over_other_path(&mut self, ctx: &mut DirectoryCtx<'_, P>, lost: PathEnd<P>) {
        let mut others = Vec::new();
        for (id, stream) in &mut self.streams.open {
            if let StreamRequest::Publisher { end, row, .. } = stream
                && *end == Some(lost)
            {
                *end = None;
                if self.rows.get(*row).is_some_and(Row::has_working_path) {
                    others.push(*id);
                } else {
                    ctx.arm(REANNOUNCED_WITHIN, DirectoryTimer::AbandonStream(*id));
                }
            }
        }
        for id in others {
            self.retry(ctx, id);
        }
    }

    /// Prepares a publisher's streams over its new path.
    pub(super) fn retry_over_new_path(&mut self, ctx: &mut DirectoryCtx<'_, P>, number: u64) {
        let is_to =
            |stream: &StreamRequest<P>| matches!(stream, StreamRequest::Publisher { row, .. } if *row == number);
        let ids: Vec<_> = self.streams.open.iter().filter(|(_, stream)| is_to(stream)).map(|(id, _)| *id).collect();
        for id in ids {
            self.retry(ctx, id);
        }
    }

    fn retry(&mut self, ctx: &mut DirectoryCtx<'_, P>, id: [u8; 16]) {
        if let Some(StreamRequest::Publisher { asker, row, attempts, .. }) = self.streams.open.remove(&id) {
            self.prepare(ctx, asker, row, attempts);
        }
    }

    /// Ends a preparation that took too long.
    pub(super) fn abandon_stream(&mut self, ctx: &mut DirectoryCtx<'_, P>, id: [u8; 16]) {
        match self.streams.open.remove(&id) {
            Some(StreamRequest::Member { requester, request, .. }) => send_resolved(ctx, requester, request, None),
            Some(StreamRequest::Publisher { asker, .. }) => self.send_resolve_answer(ctx, asker, None, [0; 16]),
            None => {}
        }
    }

    /// Adds a member's addresses, because the other last relay may have to dial it.
    fn add_addresses(&self, contact: Contact<P>) -> Contact<P> {
        self.members.iter().find(|member| member.peer == contact.peer).cloned().unwrap_or(contact)
    }
}

fn send_resolve_ask<P: Peer>(
    ctx: &mut DirectoryCtx<'_, P>,
    leader: &Contact<P>,
    nonce: [u8; 16],
    target: &Target,
    subgroup: OverlayAddr,
) {
    let ask = match target {
        Target::Row(row) => {
            DirectoryMessage::ResolveAsk(ResolveAsk { nonce, registration: *row, subgroup: Some(subgroup) })
        }
        Target::Sealed(target) => DirectoryMessage::SealedAsk(SealedAsk { nonce, subgroup, target: target.clone() }),
    };
    ctx.send(leader, ask);
}

/// Tells a member whether its stream is ready. If so, `publisher_ticket` is the publisher's ticket.
fn send_resolved<P: Peer>(
    ctx: &mut DirectoryCtx<'_, P>,
    requester: ReturnPath<P>,
    request: u64,
    publisher_ticket: Option<[u8; 16]>,
) {
    let resolved = Resolved { request, found: publisher_ticket.is_some(), publisher_ticket };
    send_reply(ctx, requester, LeaderReply::Resolved(resolved));
}

#[cfg(test)]
mod tests {
    use super::super::testing::run_at;
    use super::super::{Leadership, SubgroupLeader};
    use super::*;
    use crate::leader_rpc::{Envelope, LeaderRequest};
    use crate::path::PathMessage;

    /// Returns a leader that has got a request for each of these own rows through the last relay 7.
    fn ask_for_own_rows(rows: impl Iterator<Item = u64>) -> Directory<u32> {
        let subgroup = OverlayAddr(1);
        let others = || OtherLeaders { leaders: Vec::new(), changed_at: Time(0) };
        let mut directory = Directory::new(1, Duration::from_secs(60));
        run_at(Time(0), &mut directory, |directory, ctx| {
            directory.lead(ctx, Some(Leadership { subgroup, term: 1 }));
            for (request, row) in (0..).zip(rows) {
                let resolve = Resolve { request, subgroup, row, ticket: [9; 16], nonce: None };
                let envelope = Envelope { reply: [0; 32], request: LeaderRequest::Resolve(resolve) };
                directory.on_request(ctx, &[0; 32], &others, PathEnd { last_relay: 7, id: 70 }, envelope);
            }
        });
        directory
    }

    #[test]
    fn requests_for_own_rows_are_limited_for_each_last_relay_and_for_each_row() {
        let mut streams = ask_for_own_rows(0..LOCAL_STREAMS_PER_RELAY.burst).streams;
        assert!(!streams.admit_local(Time(0), Party::Node(7), u64::MAX));
        assert!(streams.admit_local(Time(0), Party::Node(8), u64::MAX));

        let mut streams = ask_for_own_rows((0..STREAMS_PER_ROW.burst).map(|_| 5)).streams;
        assert!(!streams.admit_local(Time(0), Party::Node(7), 5));
        assert!(streams.admit_local(Time(0), Party::Node(7), 6));
    }

    /// Requesters ask again if the publisher's path takes long to repair. Then both answers arrive at once.
    #[test]
    fn a_repeated_request_leads_to_one_stream() {
        let (led, other) = (OverlayAddr(1), OverlayAddr(2));
        let leaders = vec![SubgroupLeader { subgroup: other, contact: Contact::bare(2u32) }];
        let others = || OtherLeaders { leaders: leaders.clone(), changed_at: Time(0) };
        let resolve = Resolve { request: 1, subgroup: other, row: 5, ticket: [9; 16], nonce: Some([3; 16]) };
        let mut directory = Directory::new(1, Duration::from_secs(60));
        let asked = run_at(Time(0), &mut directory, |directory, ctx| {
            directory.lead(ctx, Some(Leadership { subgroup: led, term: 1 }));
            let end = PathEnd { last_relay: 7, id: 70 };
            for _ in 0..2 {
                let envelope = Envelope { reply: [0; 32], request: LeaderRequest::Resolve(resolve.clone()) };
                directory.on_request(ctx, &[0; 32], &others, end, envelope);
            }
        });
        assert_eq!(asked.sent.len(), 2);
        let answered = run_at(Time(0), &mut directory, |directory, ctx| {
            for (leader, message) in asked.sent {
                let DirectoryMessage::ResolveAsk(ask) = message else { panic!("another message") };
                let next = Some(Contact::bare(8));
                let answer = ResolveAnswer { nonce: ask.nonce, next, ticket: [4; 16], elsewhere: false };
                directory.on_resolve_answer(ctx, leader, answer);
            }
        });
        let binds = answered.over_paths.iter().filter(|message| matches!(message, PathMessage::Bind(_)));
        assert_eq!(binds.count(), 1);
    }
}
