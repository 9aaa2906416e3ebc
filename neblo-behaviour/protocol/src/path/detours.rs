//! Passes streams through a third member, while two last relays cannot reach each other (design D47).
//!
//! ```text
//! requester's last relay ──OpenDetour──▶ third member
//!                        ◀─DetourOpened─
//!                        ═════stream═══▶              ═════stream═══▶ publisher's last relay
//! ```
//!
//! Both paths stay as they are. No stream waits for a detour: the one that found the way closed has failed, and its requester asks again.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::{PathCtx, PathEvent, Paths};
use crate::codec::{choice, record};
use crate::context::{Contact, Peer, Time};
use crate::interface::StreamHeader;

/// How long new streams take a detour. Then one of them tries the direct way again, which delays it by about three seconds.
const DETOUR_LASTS: Duration = Duration::from_secs(300);
/// The third member keeps a detour this much longer, for the streams that are on their way.
const LINGER: Duration = Duration::from_secs(10);
/// A last relay looks for a detour only this soon after a stream. A requester tries for as long.
const WANTED_FOR: Duration = Duration::from_secs(15);
/// Most last relays to remember. Streams to further ones get no detour.
const MAX_CROSSINGS: usize = 256;
/// Most detours that this peer carries, in all and for one member. Further ones are refused.
const MAX_CARRIED: usize = 256;
const MAX_CARRIED_PER_MEMBER: usize = 16;

record! {
    /// Asks a fellow member to pass the streams with this id on to a last relay.
    pub struct OpenDetour<P> { 1 => id: u64, 2 => next: Contact<P> }
}

record! {
    /// The member passes these streams on from now on.
    pub struct DetourOpened { 1 => id: u64 }
}

record! {
    /// The member refuses the detour, or has lost that last relay too.
    pub struct DetourClosed { 1 => id: u64 }
}

choice! {
    /// The messages of detours.
    pub enum DetourMessage<P> {
        0 => Open(OpenDetour<P>),
        1 => Opened(DetourOpened),
        2 => Closed(DetourClosed),
    }
}

/// A detour that this last relay has asked for.
#[derive(Debug)]
struct Detour<P> {
    via: Contact<P>,
    id: u64,
    /// When it ends. `None` until the third member has answered.
    until: Option<Time>,
}

/// The way from this last relay to another one.
#[derive(Debug)]
struct Crossing<P> {
    next: Contact<P>,
    last_stream: Time,
    detour: Option<Detour<P>>,
    /// The members that this peer has asked for a detour.
    asked: Vec<P>,
}

impl<P> Crossing<P> {
    fn find_open_detour(&self, now: Time) -> Option<&Detour<P>> {
        self.detour.as_ref().filter(|detour| detour.until.is_some_and(|until| now < until))
    }

    fn expires_at(&self) -> Time {
        let detour_end = self.detour.as_ref().and_then(|detour| detour.until);
        detour_end.unwrap_or_default().max(self.last_stream + WANTED_FOR)
    }
}

/// A detour that leads through this peer.
#[derive(Debug)]
struct CarriedDetour<P> {
    next: Contact<P>,
    until: Time,
}

#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Detours<P> {
    /// By the other last relay.
    crossings: BTreeMap<P, Crossing<P>>,
    /// By the member that has asked, and its id.
    carried: BTreeMap<(P, u64), CarriedDetour<P>>,
}

impl<P: Peer> Detours<P> {
    /// Returns the third members of this peer's detours. A detour ends with the link to its third member.
    pub(super) fn neighbours(&self) -> impl Iterator<Item = P> {
        let detours = self.crossings.values().filter_map(|crossing| crossing.detour.as_ref());
        detours.filter(|detour| detour.until.is_some()).map(|detour| detour.via.peer)
    }

    /// Returns the last relay to which a stream goes that has come over a detour.
    pub(super) fn find_next(&self, from: P, header: &StreamHeader) -> Option<&Contact<P>> {
        self.carried.get(&(from, header.link?)).map(|detour| &detour.next)
    }

    /// Removes expired detours. Returns when the next one expires.
    pub(super) fn expire(&mut self, now: Time) -> Option<Time> {
        self.crossings.retain(|_, crossing| crossing.expires_at() > now);
        self.carried.retain(|_, detour| detour.until > now);
        let crossings = self.crossings.values().filter_map(|crossing| crossing.find_open_detour(now)?.until);
        crossings.chain(self.carried.values().map(|detour| detour.until)).min()
    }

    fn find_asked(&mut self, via: P, id: u64) -> Option<&mut Crossing<P>> {
        let is_asked = |detour: &Detour<P>| detour.via.peer == via && detour.id == id;
        self.crossings.values_mut().find(|crossing| crossing.detour.as_ref().is_some_and(is_asked))
    }

    fn has_room_for(&self, member: P) -> bool {
        let of_member = self.carried.range((member, 0)..=(member, u64::MAX)).count();
        self.carried.len() < MAX_CARRIED && of_member < MAX_CARRIED_PER_MEMBER
    }
}

fn send<P: Peer>(ctx: &mut PathCtx<'_, P>, to: Contact<P>, message: DetourMessage<P>) {
    ctx.out.emit(PathEvent::SendDetour { to, message });
}

impl<P: Peer> Paths<P> {
    /// Returns the next hop and header of a stream. One that crosses to another last relay takes the detour, if there is one.
    pub(super) fn apply_detour(
        &mut self,
        now: Time,
        next: Contact<P>,
        header: StreamHeader,
    ) -> (Contact<P>, StreamHeader) {
        let crossings = &mut self.detours.crossings;
        if header.link.is_some() || crossings.len() >= MAX_CROSSINGS && !crossings.contains_key(&next.peer) {
            return (next, header);
        }
        let create = || Crossing { next: next.clone(), last_stream: now, detour: None, asked: Vec::new() };
        let crossing = crossings.entry(next.peer).or_insert_with(create);
        crossing.last_stream = now;
        crossing.next = next.clone();
        match crossing.find_open_detour(now) {
            Some(detour) => (detour.via.clone(), StreamHeader { link: Some(detour.id), ..header }),
            None => (next, header),
        }
    }

    /// Asks a further member for a detour to a peer, if a stream has just needed that peer and has no way there.
    pub(super) fn seek_detour_to(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        let Some(crossing) = self.detours.crossings.get(&peer) else { return };
        if ctx.now.since(crossing.last_stream) >= WANTED_FOR || crossing.find_open_detour(ctx.now).is_some() {
            return;
        }
        let via = self.draw_detour(ctx, crossing);
        let Some(crossing) = self.detours.crossings.get_mut(&peer) else { return };
        let Some(via) = via else {
            // All have been asked. The next stream that fails begins again.
            crossing.asked.clear();
            return;
        };
        let id = ctx.rng.next_u64();
        crossing.asked.push(via.peer);
        send(ctx, via.clone(), DetourMessage::Open(OpenDetour { id, next: crossing.next.clone() }));
        crossing.detour = Some(Detour { via, id, until: None });
    }

    /// Draws a member that this peer has not asked yet. A leader comes last, because it otherwise sees no stream's bytes.
    fn draw_detour(&self, ctx: &mut PathCtx<'_, P>, crossing: &Crossing<P>) -> Option<Contact<P>> {
        let is_possible = |member: &&Contact<P>| {
            let is_end = [self.me, crossing.next.peer].contains(&member.peer);
            let is_within_reach = self.reach.can_connect(member) && !self.is_obstructed(member.peer);
            !is_end && !crossing.asked.contains(&member.peer) && is_within_reach
        };
        let relays = self.views.iter().flat_map(|view| &view.relays).filter(is_possible);
        let relay = self.backed_off.choose_best(ctx.rng, ctx.now, relays, &self.people, |_| ());
        relay.or_else(|| self.views.iter().map(|view| &view.leader).find(is_possible)).cloned()
    }

    /// Sends streams straight to a peer again, because a link to it has begun.
    pub(crate) fn end_detour_to(&mut self, peer: P) {
        if let Some(crossing) = self.detours.crossings.get_mut(&peer) {
            crossing.detour = None;
            crossing.asked.clear();
        }
    }

    /// Ends the detours that use the link to a peer.
    pub(super) fn end_detours_over(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        let Detours { crossings, carried } = &mut self.detours;
        carried.retain(|(member, id), detour| {
            if detour.next.peer == peer {
                send(ctx, Contact::bare(*member), DetourMessage::Closed(DetourClosed { id: *id }));
            }
            *member != peer && detour.next.peer != peer
        });
        let mut cut_off = Vec::new();
        for (next, crossing) in crossings {
            if crossing.detour.take_if(|detour| detour.via.peer == peer).is_some() {
                cut_off.push(*next);
            }
        }
        for next in cut_off {
            self.seek_detour_to(ctx, next);
        }
    }

    pub(crate) fn on_detour_message(&mut self, ctx: &mut PathCtx<'_, P>, from: P, message: DetourMessage<P>) {
        match message {
            DetourMessage::Open(open) => self.carry_detour(ctx, from, open),
            DetourMessage::Opened(DetourOpened { id }) => {
                let detour = self.detours.find_asked(from, id).and_then(|crossing| crossing.detour.as_mut());
                if let Some(detour) = detour {
                    detour.until.get_or_insert(ctx.now + DETOUR_LASTS);
                    self.schedule_expiry(ctx);
                }
            }
            DetourMessage::Closed(DetourClosed { id }) => {
                let Some(crossing) = self.detours.find_asked(from, id) else { return };
                crossing.detour = None;
                let next = crossing.next.peer;
                self.seek_detour_to(ctx, next);
            }
        }
    }

    /// Accepts the detour of a fellow member, or refuses it.
    fn carry_detour(&mut self, ctx: &mut PathCtx<'_, P>, from: P, open: OpenDetour<P>) {
        let OpenDetour { id, next } = open;
        let is_member = self.find_member(from).is_some();
        let is_possible =
            ![self.me, from].contains(&next.peer) && self.people.admits(next.peer) && !self.is_obstructed(next.peer);
        let is_accepted = is_member
            && is_possible
            && self.detours.has_room_for(from)
            && self.open_rates.take(ctx.now, self.people.party(from), 1);
        if !is_accepted {
            return send(ctx, Contact::bare(from), DetourMessage::Closed(DetourClosed { id }));
        }
        // A member has signed its addresses on the list.
        let next = self.find_member(next.peer).cloned().unwrap_or(next);
        self.detours.carried.insert((from, id), CarriedDetour { next, until: ctx.now + DETOUR_LASTS + LINGER });
        send(ctx, Contact::bare(from), DetourMessage::Opened(DetourOpened { id }));
        self.schedule_expiry(ctx);
    }

    fn find_member(&self, peer: P) -> Option<&Contact<P>> {
        let mut members = self.views.iter().flat_map(|view| view.relays.iter().chain([&view.leader]));
        members.find(|member| member.peer == peer)
    }
}
