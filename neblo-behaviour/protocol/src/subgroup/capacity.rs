//! Sizes a subgroup by its leader's room, because a leader needs a connection to each member (design D49).
//!
//! The size depends on the swarm's limit alone, and not on the connections that are open. Otherwise, strangers could shrink a subgroup by
//! connecting to its leader.

use super::merging::LEAST_MEMBERS;
use super::{SubgroupCtx, Subgroups};
use crate::context::{Contact, Peer};

/// Peers that a leader needs beside its members: two other leaders, two neighbours on the ring, and two relays.
const PEERS_OUTSIDE: usize = 6;
/// Guests that a leader takes beside all the members it has room for. They are mostly other leaders, which it is linked to anyway.
const GUEST_PLACES: usize = 4;

impl<P: Peer> Subgroups<P> {
    /// Records how many peers this node may keep. A leader removes the members for which it has no room.
    pub(crate) fn set_max_peers(&mut self, ctx: &mut SubgroupCtx<'_, P>, max_peers: Option<usize>) {
        if std::mem::replace(&mut self.max_peers, max_peers) != max_peers {
            self.remove_surplus_members(ctx);
        }
    }

    /// Returns the most members that this node has room to lead, itself included.
    fn capacity(&self) -> usize {
        // All peers of a circle are members.
        let outside = if self.circle.is_some() { 0 } else { PEERS_OUTSIDE };
        self.max_peers.map_or(usize::MAX, |max_peers| (max_peers.saturating_sub(outside) + 1).max(LEAST_MEMBERS))
    }

    /// Returns the number of members at which the home subgroup is full, as far as this peer knows.
    pub(super) fn full_size(&self) -> usize {
        if self.leads() { self.config.full.min(self.capacity()) } else { self.config.full }
    }

    /// Returns the most entries of a list that this node leads, guests included.
    pub(super) fn max_entries(&self) -> usize {
        self.capacity().saturating_add(GUEST_PLACES)
    }

    /// Lists the relays that a node under a limit stays connected to: the two members next to it on each short list.
    ///
    /// Without them, the ring could take all its room. The two choose this node in turn, so neither end gives the connection up.
    pub(crate) fn list_kept_relays(&self) -> impl Iterator<Item = &Contact<P>> {
        let max_peers = self.max_peers.unwrap_or(0);
        let lists = self.memberships().map(|membership| membership.list.members.as_slice());
        let short_lists = lists.filter(move |members| members.len() <= max_peers);
        short_lists.flat_map(|members| {
            let relays = members.get(1..).unwrap_or_default();
            let own_place = relays.iter().position(|relay| relay.contact.peer == self.me);
            let places = own_place.into_iter().flat_map(|at| [at + 1, at + relays.len() - 1]);
            places.filter_map(|at| relays.get(at % relays.len())).map(|relay| &relay.contact)
        })
    }

    /// Removes the last members and guests of the list. They ask for their places again, and are sent to another subgroup.
    pub(super) fn remove_surplus_members(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(home) = self.led_subgroup() else { return };
        let (guests, members): (Vec<_>, Vec<_>) = home.list.members.iter().partition(|member| member.guest);
        let kept_members = members.len().min(self.capacity());
        let kept_guests = self.max_entries() - kept_members;
        let surplus = members.into_iter().skip(kept_members).chain(guests.into_iter().skip(kept_guests));
        let surplus: Vec<P> = surplus.map(|member| member.contact.peer).collect();
        for peer in surplus {
            self.on_member_lost(ctx, peer);
        }
    }
}
