//! Paths that end at this peer, because it leads their subgroup.

use std::collections::BTreeSet;
use std::time::Duration;

use super::forwarding::seal;
use super::one_shot::OneShotEvent;
use super::relay_table::MAX_PER_PREVIOUS_HOP;
use super::{Down, Opened, PathCtx, PathEvent, PathMessage, Paths, Up, send_broken_to_owner};
use crate::codec::from_bytes;
use crate::context::{Contact, Peer, Time};
use crate::hashing::{finish, hasher};
use crate::leader_rpc::{Delivery, Envelope, LeaderReply, OneShotEnvelope, OneShotRequest, PathEnd};
use crate::rate::{Limit, Rates};
use crate::seal::{Keys, open_bytes};
use crate::seen::Seen;

/// Most paths that may end at a leader.
const MAX_ENDS: usize = 65_536;
/// Requests from one path that the leader cannot open. Each one costs it a key exchange.
///
/// Beyond this limit, it drops all requests of this path unopened. Tuned by hand: honest owners send none.
pub(super) const BAD_REQUESTS_PER_PATH: Limit = Limit { per_second: 1, burst: 8 };
/// Requests that the leader cannot open, over all paths of one last relay.
///
/// Tuned by hand: one owner needs a hundred paths through a relay to block the others there.
const BAD_REQUESTS_PER_RELAY: Limit = Limit { per_second: 100, burst: 512 };
/// How long a leader remembers a request. A relay that resends one gets no second reply.
const REQUESTS_SEEN_FOR: Duration = Duration::from_secs(3_600);
/// Most requests that it remembers. Tuned by hand: 18 a second for an hour.
const MAX_SEEN_REQUESTS: usize = 65_536;

/// A request that the leader has tried to open.
enum Request {
    Usual(Box<Envelope>),
    OneShot(Delivery),
    /// No key opens it. Its owner has missed that the leader has rotated its key, and needs a new path.
    WrongKey,
}

fn decode_request(bytes: &[u8]) -> Option<Request> {
    let one_shot = |OneShotEnvelope { request: OneShotRequest::Delivery(delivery) }| Request::OneShot(delivery);
    from_bytes(bytes).map(Request::Usual).or_else(|_| from_bytes(bytes).map(one_shot)).ok()
}

pub(super) struct Ends<P> {
    ends: BTreeSet<PathEnd<P>>,
    /// The leader's secret before its last rotation, while that still works.
    former_secret: Option<[u8; 32]>,
    has_rotated: bool,
    /// Requests that the leader has opened. It ignores repeated ones.
    seen_requests: Seen,
    /// Limits the requests that the leader cannot open.
    bad_requests_by_path: Rates<PathEnd<P>>,
    bad_requests_by_relay: Rates<P>,
}

impl<P: Peer> Ends<P> {
    pub(super) fn new() -> Self {
        Self {
            ends: BTreeSet::new(),
            former_secret: None,
            has_rotated: false,
            seen_requests: Seen::new(MAX_SEEN_REQUESTS, REQUESTS_SEEN_FOR),
            bad_requests_by_path: Rates::new(BAD_REQUESTS_PER_PATH),
            bad_requests_by_relay: Rates::new(BAD_REQUESTS_PER_RELAY),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PathEnd<P>> {
        self.ends.iter()
    }

    pub(super) fn contains(&self, end: &PathEnd<P>) -> bool {
        self.ends.contains(end)
    }

    /// Adds a path. Returns false if there are too many, in all or from this last relay.
    fn insert(&mut self, end: PathEnd<P>) -> bool {
        let with_id = |id| PathEnd { id, ..end };
        let of_relay = self.ends.range(with_id(0)..=with_id(u64::MAX)).count();
        let has_room = self.ends.len() < MAX_ENDS && of_relay < MAX_PER_PREVIOUS_HOP;
        if has_room {
            self.ends.insert(end);
        }
        has_room
    }

    /// Opens a sealed request. Returns `None` for a damaged or repeated one, or if too many were damaged.
    fn open_request(
        &mut self,
        now: Time,
        keys: &dyn Keys<P>,
        leader_secret: &[u8; 32],
        end: PathEnd<P>,
        sealed: &[u8],
    ) -> Option<Request> {
        if !self.bad_requests_by_path.has_one(now, end) || !self.bad_requests_by_relay.has_one(now, end.last_relay) {
            return None;
        }
        let request = finish(hasher!("neblo 1 record").update(sealed));
        if self.seen_requests.contains(&request) {
            return None;
        }
        let bytes = [leader_secret].into_iter().chain(&self.former_secret).find_map(|it| open_bytes(keys, it, sealed));
        let envelope = bytes.as_deref().and_then(decode_request);
        if envelope.is_some() {
            self.seen_requests.insert(now, request);
        } else {
            self.bad_requests_by_path.take(now, end, 1);
            self.bad_requests_by_relay.take(now, end.last_relay, 1);
        }
        if bytes.is_none() && self.has_rotated { Some(Request::WrongKey) } else { envelope }
    }
}

impl<P: Peer> Paths<P> {
    /// Completes the setup of a path at this leader. Its last relay must be a member, because each one gets a share of the leader.
    pub(super) fn accept_path(&mut self, ctx: &mut PathCtx<'_, P>, last_relay: P, id: u64) {
        let view = self.leads.and_then(|subgroup| self.view(subgroup));
        let is_member =
            view.is_some_and(|view| last_relay == self.me || view.relays.iter().any(|relay| relay.peer == last_relay));
        if is_member && self.ends.insert(PathEnd { last_relay, id }) {
            ctx.out.send(&Contact::bare(last_relay), PathMessage::Opened(Opened { id }));
        } else {
            send_broken_to_owner(ctx, last_relay, id);
        }
    }

    /// Handles a sealed request to this leader.
    pub(super) fn on_request(&mut self, ctx: &mut PathCtx<'_, P>, leader_secret: &[u8; 32], end: PathEnd<P>, up: &Up) {
        match self.ends.open_request(ctx.now, ctx.keys, leader_secret, end, &up.sealed) {
            Some(Request::Usual(mut envelope)) => {
                if let Some((sealed, arrived)) = envelope.request.find_ticket().zip(up.ticket) {
                    *sealed = arrived;
                }
                ctx.out.emit(PathEvent::RequestArrived { end, envelope });
            }
            Some(Request::OneShot(delivery)) => {
                self.one_shots.events.push_back(OneShotEvent::Arrived { end, delivery })
            }
            Some(Request::WrongKey) => self.close_end(ctx, end),
            None => {}
        }
    }

    pub(crate) fn set_former_secret(&mut self, secret: Option<[u8; 32]>) {
        self.ends.has_rotated |= secret.is_some();
        self.ends.former_secret = secret;
    }

    /// Sends a reply from this leader down a path.
    pub fn send_down(&mut self, ctx: &mut PathCtx<'_, P>, end: PathEnd<P>, reply: &[u8; 32], message: &LeaderReply) {
        if !self.ends.contains(&end) {
            return;
        }
        let ticket = match message {
            LeaderReply::Incoming(incoming) => Some(incoming.ticket),
            _ => None,
        };
        if let Some(sealed) = seal(ctx.keys, ctx.rng, reply, message) {
            ctx.out.send(&Contact::bare(end.last_relay), PathMessage::Down(Down { id: end.id, sealed, ticket }));
        }
    }

    /// Forgets a path that ends at this leader. Returns false if there is none.
    pub(super) fn forget_end(&mut self, ctx: &mut PathCtx<'_, P>, end: PathEnd<P>) -> bool {
        let is_known = self.ends.ends.remove(&end);
        if is_known {
            ctx.out.emit(PathEvent::EndLost(end));
        }
        is_known
    }

    /// Forgets all paths from a dead last relay.
    pub(super) fn forget_ends_from(&mut self, ctx: &mut PathCtx<'_, P>, last_relay: P) {
        let lost: Vec<_> = self.ends.iter().filter(|end| end.last_relay == last_relay).copied().collect();
        for end in lost {
            self.forget_end(ctx, end);
        }
    }

    /// Closes a path that ends at this leader.
    pub fn close_end(&mut self, ctx: &mut PathCtx<'_, P>, end: PathEnd<P>) {
        if self.ends.contains(&end) {
            send_broken_to_owner(ctx, end.last_relay, end.id);
            self.forget_end(ctx, end);
        }
    }

    /// Closes all paths that end here, because this peer leads another subgroup or none.
    pub(super) fn close_all_ends(&mut self, ctx: &mut PathCtx<'_, P>) {
        for end in self.ends.iter().copied().collect::<Vec<_>>() {
            self.close_end(ctx, end);
        }
    }

    /// Closes the old end of a repaired path at this leader.
    pub fn close_moved_end(&mut self, ctx: &mut PathCtx<'_, P>, old: PathEnd<P>) {
        if self.ends.ends.remove(&old) {
            send_broken_to_owner(ctx, old.last_relay, old.id);
        }
    }
}
