//! Sends and forwards what travels along a path: sealed requests and replies, and reports of breaks.
//!
//! Each message ends at this peer if it owns the path, or leads the subgroup. Otherwise, this peer relays it. Sealed messages are
//! padded to one of two sizes.

use rand::Rng;

use super::own_paths::{BrokenBy, Role};
use super::relay_table::{PathKey, RelayState};
use super::tickets::rename_ticket;
use super::{
    Broken, Down, PathCtx, PathEvent, PathMessage, Paths, Sealed, Up, send_broken_to_leader, send_broken_to_owner,
};
use crate::address::OverlayAddr;
use crate::codec::Wire;
use crate::context::{Contact, Peer, Time};
use crate::interface::Purpose;
use crate::leader_rpc::{Envelope, LeaderReply, LeaderRequest, PathEnd, SEALED_SIZES};
use crate::seal::{Keys, open_padded, seal_padded};

impl<P: Peer> Paths<P> {
    pub(super) fn on_up(&mut self, ctx: &mut PathCtx<'_, P>, leader_secret: &[u8; 32], from: P, up: Up) {
        if !self.admit(ctx.now, from, &up.sealed) {
            return;
        }
        let end = PathEnd { last_relay: from, id: up.id };
        if self.ends.contains(&end) {
            self.on_request(ctx, leader_secret, end, &up);
        } else if let Some(link) = self.relay_table.towards_leader(ctx.now, from, up.id) {
            let path = self.relay_table.by_previous(from, up.id);
            let up = Up { id: link.id, ticket: up.ticket.map(|ticket| rename_ticket(path, ticket)), ..up };
            ctx.out.send(&link.contact, PathMessage::Up(up));
            ctx.out.emit(PathEvent::Forwarded(link.contact.peer));
        } else {
            send_broken_to_owner(ctx, from, up.id);
        }
    }

    pub(super) fn on_down(&mut self, ctx: &mut PathCtx<'_, P>, from: P, down: Down) {
        if !self.admit(ctx.now, from, &down.sealed) {
            return;
        }
        if let Some(own) = self.own.at_mut(from, down.id) {
            let reply = open_padded(ctx.keys, &own.secret, &down.sealed);
            if let Some(mut reply) = reply.filter(|reply| counts_on(own.role, reply)) {
                own.record_answer();
                if let (LeaderReply::Incoming(incoming), Some(ticket)) = (&mut reply, down.ticket) {
                    self.keep_renamed_ticket(ctx, ticket, std::mem::replace(&mut incoming.ticket, ticket));
                }
                ctx.out.emit(PathEvent::LeaderReply(Box::new(reply)));
            }
        } else if let Some(link) = self.relay_table.towards_owner(ctx.now, from, down.id) {
            let path = self.relay_table.by_next_hop(from, down.id);
            let down = Down { id: link.id, ticket: down.ticket.map(|ticket| rename_ticket(path, ticket)), ..down };
            ctx.out.send(&link.contact, PathMessage::Down(down));
            ctx.out.emit(PathEvent::Forwarded(link.contact.peer));
        } else if !self.delayed_breaks.has(from, down.id) {
            // A delayed break waits for the next report. Otherwise, the leader could send a message to find out who has just left.
            send_broken_to_leader(ctx, &Contact::bare(from), down.id);
        }
    }

    /// Checks the size of a sealed payload, and counts its bytes for the sender. Returns whether to accept it.
    pub(super) fn admit(&mut self, now: Time, from: P, sealed: &Sealed) -> bool {
        SEALED_SIZES.contains(&sealed.len()) && self.byte_rates.take(now, self.people.party(from), sealed.len() as u64)
    }

    pub(super) fn on_broken(&mut self, ctx: &mut PathCtx<'_, P>, from: P, broken: Broken) {
        if broken.up {
            self.on_broken_before(ctx, from, broken.id);
        } else {
            self.on_broken_behind(ctx, from, broken.id);
        }
    }

    /// Handles a path that broke between its owner and this peer.
    fn on_broken_before(&mut self, ctx: &mut PathCtx<'_, P>, previous: P, id: u64) {
        if self.forget_end(ctx, PathEnd { last_relay: previous, id }) {
            return;
        }
        let Some(entry) = self.relay_table.take(PathKey { previous, id }) else { return };
        self.streams.forget_path(entry.key());
        if entry.state == RelayState::Opening {
            // The next hop never answered, so the next path setup avoids it.
            self.backed_off.add_silent(ctx.now, entry.next.peer);
        }
        send_broken_to_leader(ctx, &entry.next, entry.next_id);
    }

    /// Handles a path that broke between this peer and the leader.
    fn on_broken_behind(&mut self, ctx: &mut PathCtx<'_, P>, next: P, id: u64) {
        // The next hop knows already, so it needs no report.
        self.delayed_breaks.take(next, id);
        if let Some(purpose) = self.own_at(next, id) {
            return self.rebuild(ctx, purpose, BrokenBy::AnyRelay);
        }
        if !self.own.take(|path| path.is_at(next, id)).is_empty() {
            // The path was not in use.
            return;
        }
        let Some(entry) = self.relay_table.take_by_next(next, id) else { return };
        if matches!(entry.state, RelayState::Repairing(_)) {
            // This repair failed. Another attempt may succeed.
            return self.repair_or_break(ctx, entry);
        }
        self.streams.forget_path(entry.key());
        send_broken_to_owner(ctx, entry.previous, entry.previous_id);
    }

    /// Returns the key that seals requests over this path, if it is ready.
    pub fn leader_key(&self, purpose: Purpose) -> Option<[u8; 32]> {
        self.own.get(purpose).filter(|path| path.is_ready()).and_then(|path| path.leader_key)
    }

    /// Returns the subgroup and the leader at the end of this path, if it is ready.
    pub fn find_leader(&self, purpose: Purpose) -> Option<(OverlayAddr, P)> {
        self.own.get(purpose).filter(|path| path.is_ready()).map(|path| (path.subgroup, path.leader))
    }

    /// Sends a request to the leader. Returns false if the path is not ready or the request is too long.
    pub fn send_up(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, request: LeaderRequest) -> bool {
        let Some(path) = self.own.get(purpose) else { return false };
        let Some((first, leader_key)) = path.ready_link().zip(path.leader_key) else { return false };
        let up = seal_request(ctx, (first.id, path.public, leader_key), request);
        let Some(up) = up else { return false };
        ctx.out.send(&first.contact, PathMessage::Up(up));
        ctx.out.emit(PathEvent::Forwarded(first.contact.peer));
        true
    }
}

/// Seals a request for a path with this id, reply key and leader's key. Returns `None` if it is too long.
pub(super) fn seal_request<P: Peer>(
    ctx: &mut PathCtx<'_, P>,
    (id, reply, leader_key): (u64, [u8; 32], [u8; 32]),
    mut request: LeaderRequest,
) -> Option<Up> {
    let ticket = request.find_ticket().map(std::mem::take);
    Some(Up { id, sealed: seal(ctx.keys, ctx.rng, &leader_key, &Envelope { reply, request })?, ticket })
}

/// Returns whether a leader's reply counts on an own path with this role.
fn counts_on(role: Role, reply: &LeaderReply) -> bool {
    match reply {
        // Streams use the current path, so only its last relay can prepare them.
        LeaderReply::Resolved(_) => role == Role::InUse,
        LeaderReply::Hits(_) | LeaderReply::Incoming(_) => true,
        // A former leader cannot answer for the present one.
        LeaderReply::Announced(_) | LeaderReply::Renewed(_) | LeaderReply::Declined(_) => role != Role::Former,
    }
}

/// Seals a value to a key. Returns `None` if it does not fit the larger size.
pub(super) fn seal<P: Peer, T: Wire>(
    keys: &dyn Keys<P>,
    rng: &mut dyn Rng,
    to: &[u8; 32],
    value: &T,
) -> Option<Sealed> {
    seal_padded(keys, rng, to, value, &SEALED_SIZES)
}
