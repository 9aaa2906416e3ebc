//! The open path: a link straight to the leader, for publications and streams that need not hide (design D37).
//!
//! ```text
//! requester ─▶ first relay ─▶ middle relay ─▶ last relay ─▶ this peer
//! ```
//!
//! This peer is its own last relay. The leader knows whose it is. Therefore it shares no
//! event, timer or count with the anonymous paths.

mod inspection;

use std::collections::VecDeque;
use std::time::Duration;

use derive_where::derive_where;

use super::forwarding::seal_request;
use super::streams::Ticket;
use super::{Expecting, Open, PathCtx, PathMessage, Paths, View, send_broken_to_leader};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time, random_bytes};
use crate::leader_rpc::{LeaderReply, LeaderRequest};
use crate::seal::open_padded;

/// Shortest time between two setups. The client asks for the path again with each request that it repeats.
const SETUP_INTERVAL: Duration = Duration::from_secs(1);
/// Unanswered requests in a row after which the peer sets up another path.
const MAX_UNANSWERED: u8 = 3;

/// Events of the open path.
#[derive(Debug)]
pub(crate) enum OpenPathEvent {
    Ready,
    Lost,
    Reply(Box<LeaderReply>),
    StreamArrived { stream: u64, ticket: [u8; 16] },
}

struct LeaderLink<P> {
    subgroup: OverlayAddr,
    leader: Contact<P>,
    leader_key: [u8; 32],
    id: u64,
    /// The X25519 key pair to which the leader seals its replies.
    secret: [u8; 32],
    public: [u8; 32],
    is_ready: bool,
    unanswered: u8,
}

impl<P: Peer> LeaderLink<P> {
    fn fits(&self, view: &View<P>) -> bool {
        self.subgroup == view.subgroup && self.leader.peer == view.leader.peer
    }
}

#[derive_where(Default)]
pub(super) struct OpenPath<P> {
    link: Option<LeaderLink<P>>,
    next_setup: Time,
    /// The node takes these after each input.
    pub(super) events: VecDeque<OpenPathEvent>,
}

impl<P: Peer> OpenPath<P> {
    fn ready_link(&self) -> Option<&LeaderLink<P>> {
        self.link.as_ref().filter(|link| link.is_ready)
    }

    fn drop_link(&mut self) {
        if self.link.take().is_some_and(|link| link.is_ready) {
            self.events.push_back(OpenPathEvent::Lost);
        }
    }

    pub(super) fn on_peer_dead(&mut self, peer: P) {
        if self.link.as_ref().is_some_and(|link| link.leader.peer == peer) {
            self.drop_link();
        }
    }

    pub(super) fn close(&mut self, ctx: &mut PathCtx<'_, P>) {
        if let Some(link) = &self.link {
            send_broken_to_leader(ctx, &link.leader, link.id);
        }
        self.drop_link();
    }

    /// Closes the path if it leads to a former leader.
    pub(super) fn check(&mut self, ctx: &mut PathCtx<'_, P>, view: Option<&View<P>>) {
        if self.link.as_ref().is_some_and(|link| view.is_none_or(|view| !link.fits(view))) {
            self.close(ctx);
            self.next_setup = ctx.now;
        }
        if let Some((link, key)) = self.link.as_mut().zip(view.and_then(|view| view.leader_key)) {
            link.leader_key = key;
        }
    }

    pub(super) fn record_unanswered(&mut self, ctx: &mut PathCtx<'_, P>) {
        let Some(link) = self.link.as_mut().filter(|link| link.is_ready) else { return };
        link.unanswered += 1;
        if link.unanswered >= MAX_UNANSWERED {
            self.close(ctx);
        }
    }
}

impl<P: Peer> Paths<P> {
    pub(crate) fn take_open_event(&mut self) -> Option<OpenPathEvent> {
        self.open.events.pop_front()
    }

    /// Sets up the open path, unless it is ready or its setup has just begun.
    pub(crate) fn set_up_open_path(&mut self, ctx: &mut PathCtx<'_, P>) {
        let is_due = self.open.ready_link().is_none() && self.open.next_setup <= ctx.now;
        let Some(view) = self.own_view.clone().filter(|_| is_due) else { return };
        let View { subgroup, ref leader, leader_key: Some(leader_key), .. } = *view else { return };
        self.open.close(ctx);
        let ((secret, public), id) = (ctx.keys.generate(ctx.rng), ctx.rng.next_u64());
        ctx.out.send(leader, PathMessage::Open(Open { id, subgroup, resume: random_bytes(ctx.rng), left: None }));
        let leader = leader.clone();
        self.open.link =
            Some(LeaderLink { subgroup, leader, leader_key, id, secret, public, is_ready: false, unanswered: 0 });
        self.open.next_setup = ctx.now + SETUP_INTERVAL;
    }

    /// Returns the key that seals requests over the open path, if it is ready.
    pub(crate) fn open_leader_key(&self) -> Option<[u8; 32]> {
        self.open.ready_link().map(|link| link.leader_key)
    }

    /// Sends a request over the open path. Returns false if that is not ready, and starts it then.
    pub(crate) fn send_openly(&mut self, ctx: &mut PathCtx<'_, P>, request: LeaderRequest) -> bool {
        self.set_up_open_path(ctx);
        let Some(link) = self.open.ready_link() else { return false };
        let up = seal_request(ctx, (link.id, link.public, link.leader_key), request);
        up.map(|up| ctx.out.send(&link.leader, PathMessage::Up(up))).is_some()
    }

    pub(crate) fn on_unanswered_open_request(&mut self, ctx: &mut PathCtx<'_, P>) {
        self.open.record_unanswered(ctx);
    }

    /// Handles a message from the leader about the open path. Returns any other message.
    pub(super) fn on_open_path_message(
        &mut self,
        ctx: &mut PathCtx<'_, P>,
        from: P,
        message: PathMessage<P>,
    ) -> Option<PathMessage<P>> {
        let Some(link) = self.open.link.as_mut().filter(|link| link.leader.peer == from) else { return Some(message) };
        match message {
            PathMessage::Opened(opened) if opened.id == link.id => {
                if !std::mem::replace(&mut link.is_ready, true) {
                    self.open.events.push_back(OpenPathEvent::Ready);
                }
            }
            PathMessage::Down(down) if down.id == link.id => {
                link.unanswered = 0;
                let secret = link.secret;
                let reply =
                    self.admit(ctx.now, from, &down.sealed).then(|| open_padded(ctx.keys, &secret, &down.sealed));
                self.open.events.extend(reply.flatten().map(|reply| OpenPathEvent::Reply(Box::new(reply))));
            }
            PathMessage::Broken(broken) if broken.id == link.id && !broken.up => self.open.drop_link(),
            PathMessage::Expect(expect) if expect.id == link.id => {
                self.keep_ticket(ctx, expect.ticket, Ticket::ExpectOpenly);
                ctx.out.send(&Contact::bare(from), PathMessage::Expecting(Expecting { ticket: expect.ticket }));
            }
            PathMessage::Bind(bind) if bind.id == link.id => {
                let ticket = Ticket::BindOpenly { next: bind.next, next_ticket: bind.next_ticket };
                self.keep_ticket(ctx, bind.ticket, ticket);
            }
            other => return Some(other),
        }
        None
    }
}
