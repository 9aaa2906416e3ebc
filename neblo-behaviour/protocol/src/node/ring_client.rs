//! Uses the ring without owning a range, because nobody can dial this node (design D48).
//!
//! ```text
//!          it locates an owner                     the mode ends
//! joining ─────────────────────▶ client ─────────────────────────▶ joining ──▶ member
//!    ▲                              │                                            │
//!    └──── its gateway is lost ─────┴──────── the mode begins: it leaves ────────┘
//! ```
//!
//! A client sends all its messages and requests to one member, its *gateway*. Subgroups and paths treat it like any other node.

use std::time::Duration;

use derive_where::derive_where;

use super::{Node, Step, part};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::{Contact, Peer, Time};
use crate::interface::Event;

/// How long a member keeps its range after the mode has begun. A change of network often takes its addresses only for a moment.
const LEAVE_AFTER: Duration = Duration::from_secs(5);
/// Fellow members that a client remembers when it has lost its gateway.
const REMEMBERED_MEMBERS: usize = 4;

#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct RingClient<P> {
    /// Since when this node should be a client.
    wanted_since: Option<Time>,
    /// Its overlay address, while it is one. Nothing is routed there.
    address: Option<OverlayAddr>,
    gateway: Option<Contact<P>>,
    /// Whether the last gateway could not be dialled. The next one is then a peer that has just answered.
    has_failed_dial: bool,
}

impl<P: Peer> RingClient<P> {
    pub(super) fn is_wanted(&self) -> bool {
        self.wanted_since.is_some()
    }

    pub(super) fn address(&self) -> Option<OverlayAddr> {
        self.address
    }

    pub(super) fn gateway(&self) -> Option<&Contact<P>> {
        self.gateway.as_ref()
    }
}

impl<P: Peer> Node<P> {
    pub(super) fn set_client_mode(&mut self, step: &mut Step<'_, P>, is_client: bool) {
        if self.ring_client.is_wanted() == is_client {
            return;
        }
        self.ring_client.wanted_since = if is_client { Some(step.now) } else { None };
        if !self.is_staying() {
            return;
        }
        self.start_upkeep(step);
        if !is_client && self.ring_client.gateway.is_some() && !self.ring.is_joining() {
            self.subscription.restart_search(step.now);
            self.enter_ring(step);
        }
    }

    /// Hands the range over if this member should be a client. A member that is alone keeps it, so that a ring remains.
    pub(super) fn leave_range_if_due(&mut self, step: &mut Step<'_, P>) {
        let Some((since, successor)) = self.ring_client.wanted_since.zip(self.ring.successors().first()) else {
            return;
        };
        if !self.ring.is_member() || self.ring.is_leaving() {
            return;
        }
        if step.now.since(since) < LEAVE_AFTER {
            return self.hurry_upkeep(step);
        }
        let successor = self.known_peers.with_known_addresses(successor.contact.clone());
        self.known_peers.put_first(successor);
        part!(self, step, keyless | ctx | self.ring.leave(ctx));
    }

    /// Takes a gateway in place of a range. `via` has located the `owner` of this node's new address.
    ///
    /// The owner is a random member. So a peer through which everybody joins does not see everybody's questions.
    pub(super) fn join_as_client(&mut self, step: &mut Step<'_, P>, owner: Contact<P>, via: P) {
        let Some(drawn) = self.ring.me().map(|me| me.address) else { return };
        let has_failed_dial = std::mem::take(&mut self.ring_client.has_failed_dial);
        let takes_owner = owner.is_dialable() && !has_failed_dial && self.find_obstacle(owner.peer).is_none();
        let gateway =
            if takes_owner { owner.clone() } else { self.known_peers.with_known_addresses(Contact::bare(via)) };
        self.ring_client.gateway = Some(gateway);
        part!(self, step, keyless | ctx | self.ring.stay_outside(ctx));
        self.remember_member(step, owner);
        self.refresh_soon(step);
        if self.ring_client.address.is_none() {
            self.ring_client.address = Some(drawn);
            Self::emit(step, Event::ClientMode(true));
            // No range is empty, so this is the smallest one.
            let range = AddrRange { after: drawn.offset(u128::MAX), to: drawn };
            self.complete_subscription(step, drawn, range);
        }
    }

    /// Stops being a client, because this node has taken a range or has left.
    pub(super) fn stop_being_client(&mut self, step: &mut Step<'_, P>) {
        self.ring_client.gateway = None;
        if self.ring_client.address.take().is_some() {
            Self::emit(step, Event::ClientMode(false));
            self.refresh_soon(step);
        }
    }

    /// Looks for another gateway if this peer was the gateway. It has died, has left the ring, or cannot be dialled.
    pub(super) fn replace_gateway(&mut self, step: &mut Step<'_, P>, peer: P, has_failed_dial: bool) {
        if self.ring_client.gateway.take_if(|gateway| gateway.peer == peer).is_none() || !self.is_staying() {
            return;
        }
        self.ring_client.has_failed_dial = has_failed_dial;
        let members = self.subgroups.memberships().flat_map(|membership| membership.list.members.iter());
        let dialable =
            members.map(|member| &member.contact).filter(|contact| contact.is_dialable() && contact.peer != peer);
        for member in dialable.take(REMEMBERED_MEMBERS).cloned().collect::<Vec<_>>() {
            self.remember_member(step, member);
        }
        self.known_peers.turn_from(peer);
        self.subscription.restart_search(step.now);
        self.enter_ring(step);
        self.start_upkeep(step);
        self.refresh_soon(step);
    }
}
