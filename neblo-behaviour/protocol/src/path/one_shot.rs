//! One-shot paths: each carries one request and its reply, and then closes (design D41).
//!
//! A leader can link all requests that come over one path. It cannot link two of these. Relays handle them like any other path.
//! Nobody repairs one: its owner tries again.

use std::collections::{BTreeMap, VecDeque};

use derive_where::derive_where;

use super::forwarding::seal;
use super::relay_table::LinkEnd;
use super::{Down, Open, PathCtx, PathEvent, PathMessage, Paths, Sealed, Up, send_broken_to_leader};
use crate::context::{Contact, Peer, random_bytes};
use crate::interface::Failure;
use crate::leader_rpc::{Delivery, OneShotEnvelope, OneShotRequest, PathEnd};

/// Events of one-shot paths.
#[derive(Debug)]
pub(crate) enum OneShotEvent<P> {
    /// An own path has ended, with or without a reply.
    Ended { number: u64, reply: Option<Sealed> },
    /// A request has reached this leader.
    Arrived { end: PathEnd<P>, delivery: Delivery },
}

struct OneShotPath<P> {
    first: LinkEnd<P>,
    /// The request, until the path is ready.
    request: Option<Sealed>,
}

/// The one-shot paths of this peer, by the caller's numbers. The caller limits how many there are, and how long they last.
#[derive_where(Default)]
pub(super) struct OneShots<P> {
    paths: BTreeMap<u64, OneShotPath<P>>,
    /// The node takes these after each input.
    pub(super) events: VecDeque<OneShotEvent<P>>,
}

impl<P: Peer> OneShots<P> {
    pub(super) fn list_first_relays(&self) -> impl Iterator<Item = &Contact<P>> {
        self.paths.values().map(|path| &path.first.contact)
    }

    pub(super) fn on_peer_dead(&mut self, peer: P) {
        self.paths.retain(|number, path| {
            let is_lost = path.first.contact.peer == peer;
            self.events.extend(is_lost.then_some(OneShotEvent::Ended { number: *number, reply: None }));
            !is_lost
        });
    }

    /// Handles a message about one of these paths. Returns any other message.
    pub(super) fn on_message(
        &mut self,
        ctx: &mut PathCtx<'_, P>,
        from: P,
        message: PathMessage<P>,
    ) -> Option<PathMessage<P>> {
        let id = match &message {
            PathMessage::Opened(opened) => opened.id,
            PathMessage::Down(down) => down.id,
            PathMessage::Broken(broken) if !broken.up => broken.id,
            _ => return Some(message),
        };
        let found = self.paths.iter_mut().find(|(_, path)| (path.first.contact.peer, path.first.id) == (from, id));
        let Some((&number, path)) = found else { return Some(message) };
        let reply = match message {
            PathMessage::Opened(_) => {
                let sealed = path.request.take()?;
                ctx.out.send(&path.first.contact, PathMessage::Up(Up { id, sealed, ticket: None }));
                return None;
            }
            PathMessage::Down(down) => {
                send_broken_to_leader(ctx, &path.first.contact, id);
                Some(down.sealed)
            }
            _ => None,
        };
        self.paths.remove(&number);
        self.events.push_back(OneShotEvent::Ended { number, reply });
        None
    }
}

impl<P: Peer> Paths<P> {
    pub(crate) fn take_one_shot_event(&mut self) -> Option<OneShotEvent<P>> {
        self.one_shots.events.pop_front()
    }

    /// Sends a request to the leader over a new path. It fails if the user of `hidden_from` would be the first relay.
    pub(crate) fn send_one_shot(
        &mut self,
        ctx: &mut PathCtx<'_, P>,
        number: u64,
        delivery: Delivery,
        hidden_from: Option<P>,
    ) -> Result<(), Failure> {
        let view = self.own_view.clone().ok_or(Failure::NoPath)?;
        // A handover for the leader is sealed to the same key.
        let leader_key = view.leader_key.ok_or(Failure::NoPath)?;
        let first_relay = self.choose_first_relay(ctx, &view, false).ok_or(Failure::NoPath)?;
        if hidden_from.is_some_and(|member| member != self.me && self.people.is_same(member, first_relay.peer)) {
            return Err(Failure::ServerIsFirstRelay);
        }
        let envelope = OneShotEnvelope { request: OneShotRequest::Delivery(delivery) };
        let request = seal(ctx.keys, ctx.rng, &leader_key, &envelope).ok_or(Failure::Invalid("too long"))?;
        let ((contact, left), id) = (self.choose_first_hop(ctx, &view, first_relay), ctx.rng.next_u64());
        let open = Open { id, subgroup: view.subgroup, resume: random_bytes(ctx.rng), left: Some(left) };
        ctx.out.send(&contact, PathMessage::Open(open));
        ctx.out.emit(PathEvent::SetupBegan(contact.peer));
        self.one_shots.paths.insert(number, OneShotPath { first: LinkEnd { contact, id }, request: Some(request) });
        Ok(())
    }

    /// Closes a path whose reply has not come in time.
    pub(crate) fn close_one_shot(&mut self, ctx: &mut PathCtx<'_, P>, number: u64) {
        if let Some(OneShotPath { first, .. }) = self.one_shots.paths.remove(&number) {
            send_broken_to_leader(ctx, &first.contact, first.id);
        }
    }

    /// Sends a sealed reply from this leader down a one-shot path. Without a reply, it closes the path.
    pub(crate) fn answer_one_shot(&mut self, ctx: &mut PathCtx<'_, P>, end: PathEnd<P>, reply: Option<Sealed>) {
        match reply.filter(|_| self.ends.contains(&end)) {
            Some(sealed) => {
                ctx.out
                    .send(&Contact::bare(end.last_relay), PathMessage::Down(Down { id: end.id, sealed, ticket: None }));
            }
            None => self.close_end(ctx, end),
        }
    }
}
