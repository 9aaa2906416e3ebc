//! Peers that a node knows from before. Through them it joins its ring again, and finds other rings.
//!
//! The application can add *candidates* at any time. Each stays in the list at least until the node has asked it for its ring.

use std::collections::{BTreeSet, VecDeque};

use derive_where::derive_where;

use super::{Node, Step};
use crate::context::{Contact, Peer};
use crate::interface::Event;

/// Known peers that the node keeps for long.
pub(super) const MAX_KNOWN: usize = 32;
/// Most known peers, with the candidates that wait to be asked. The oldest of those makes way for a further one.
const MAX_WITH_CANDIDATES: usize = 1_024;
/// Candidates that the node asks in one round.
const ASKED_PER_ROUND: usize = 4;
/// How many of the first known peers are never removed.
pub(super) const MAX_PERMANENT: usize = 8;

/// Most addresses of a permanent peer that come before its latest ones. A contact has room for eight, and the peer may have moved.
const MAX_FIRST_ADDRESSES: usize = 6;

/// Most known peers of one person in a circle. False nodes then cannot push the friends out.
const MAX_PER_PERSON: usize = 3;

/// The known peers. The node asks them in turn.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct KnownPeers<P> {
    peers: Vec<Contact<P>>,
    /// The first of them, as the application has named them. They are never removed, and keep these addresses.
    permanent: Vec<Contact<P>>,
    /// Those that the application has named. It hears when one is dropped.
    named: BTreeSet<P>,
    /// The candidates that this node has not asked yet, the oldest first.
    unasked: VecDeque<P>,
    /// The named peers that were dropped since the application last heard of any.
    dropped: Vec<P>,
    /// Number of turns so far. The next one belongs to the peer at this index, modulo the number of peers.
    turn: usize,
}

impl<P: Peer> KnownPeers<P> {
    /// Starts with these peers. The first `permanent` ones are never removed.
    fn new(mut peers: Vec<Contact<P>>, permanent: usize) -> Self {
        let surplus = peers.split_off(peers.len().min(MAX_WITH_CANDIDATES));
        Self {
            permanent: peers.iter().take(permanent).cloned().collect(),
            named: peers.iter().map(|known| known.peer).collect(),
            unasked: peers.iter().skip(MAX_KNOWN).map(|known| known.peer).collect(),
            dropped: surplus.iter().map(|known| known.peer).collect(),
            peers,
            turn: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.peers.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Contact<P>> {
        self.peers.iter()
    }

    /// Returns the peers whose turn is next, at most `most`. They keep their turn.
    pub(super) fn peek(&self, most: usize) -> Vec<Contact<P>> {
        let first = self.turn % self.peers.len().max(1);
        self.peers.iter().cycle().skip(first).take(self.peers.len().min(most)).cloned().collect()
    }

    /// Forgets a peer, unless it is the only one. Without any, the node would create a ring of its own.
    pub(super) fn remove(&mut self, peer: P) {
        if self.peers.len() > 1 {
            self.peers.retain(|known| known.peer != peer);
            self.named.remove(&peer);
            self.unasked.retain(|candidate| *candidate != peer);
        }
    }

    /// Forgets a peer that must make way for others.
    fn evict(&mut self, peer: P) {
        self.dropped.extend(self.named.take(&peer));
        self.remove(peer);
    }

    pub(super) fn has_unasked(&self) -> bool {
        !self.unasked.is_empty()
    }

    /// Takes the candidates that this node has not asked yet.
    pub(super) fn take_unasked(&mut self) -> Vec<Contact<P>> {
        let unasked: BTreeSet<P> = self.unasked.drain(..).collect();
        self.peers.iter().filter(|known| unasked.contains(&known.peer)).cloned().collect()
    }

    /// Returns the next candidate to ask. It counts among the peers that the node keeps for long from now on.
    fn take_candidate(&mut self) -> Option<Contact<P>> {
        let peer = *self.unasked.front()?;
        let candidate = self.peers.iter().find(|known| known.peer == peer)?.clone();
        // Without an address, it is of use only while it is connected.
        let has_room = if candidate.has_addresses() { self.make_room() } else { self.count_kept() < MAX_KNOWN };
        self.unasked.pop_front();
        if !has_room {
            self.evict(peer);
        }
        Some(candidate)
    }

    fn count_kept(&self) -> usize {
        self.peers.len().saturating_sub(self.unasked.len())
    }

    /// Skips this many peers.
    pub(super) fn skip(&mut self, count: usize) {
        self.turn += count;
    }

    /// Gives a peer the next turn.
    pub(super) fn turn_to(&mut self, peer: P) {
        self.turn = self.peers.iter().position(|known| known.peer == peer).unwrap_or(self.turn);
    }

    /// Gives the next turn to the peer after this one.
    pub(super) fn turn_from(&mut self, peer: P) {
        self.turn_to(peer);
        self.skip(1);
    }

    /// Puts a peer before all others, and gives it the next turn.
    pub(super) fn put_first(&mut self, contact: Contact<P>) {
        self.peers.retain(|known| known.peer != contact.peer);
        self.peers.insert(0, contact);
        self.turn = 0;
    }

    /// Adds the known addresses of a peer to those that it states.
    ///
    /// The peer may have another address by now, or its router lets nobody at home dial the stated one.
    pub(super) fn with_known_addresses(&self, stated: Contact<P>) -> Contact<P> {
        let known = self.peers.iter().find(|known| known.peer == stated.peer);
        known.map_or_else(|| stated.clone(), |known| known.with_addresses_of(&stated))
    }

    /// Returns the latest contact of a peer. If the peer is permanent, the addresses that the application has named come first.
    fn with_permanent_addresses(&self, latest: &Contact<P>) -> Contact<P> {
        let permanent = self.permanent.iter().find(|permanent| permanent.peer == latest.peer);
        let Some(permanent) = permanent else { return latest.clone() };
        let first =
            Contact::new(latest.peer, permanent.addresses().take(MAX_FIRST_ADDRESSES).map(<[u8]>::to_vec).collect());
        first.with_addresses_of(latest).with_addresses_of(permanent)
    }

    /// Adds a peer that the application has found, or new addresses of a known one.
    fn add_found(&mut self, found: Contact<P>) {
        let latest = self.with_permanent_addresses(&found);
        if let Some(known) = self.peers.iter_mut().find(|known| known.peer == found.peer) {
            // The latest addresses come first. A contact has room for eight, and many homes get another one each night.
            *known = latest.with_addresses_of(known);
            return;
        }
        if let Some(oldest) = self.unasked.front().filter(|_| self.peers.len() >= MAX_WITH_CANDIDATES) {
            self.evict(*oldest);
        }
        self.named.insert(found.peer);
        self.unasked.push_back(found.peer);
        self.peers.push(found);
    }

    /// Adds a member of the ring, or replaces its addresses. Returns whether anything has changed.
    fn add_member(&mut self, member: &Contact<P>) -> bool {
        let latest = self.with_permanent_addresses(member);
        if let Some(known) = self.peers.iter_mut().find(|known| known.peer == member.peer) {
            let has_changed = !known.is_same(&latest);
            *known = latest;
            return has_changed;
        }
        let has_room = self.make_room();
        if has_room {
            self.peers.push(member.clone());
        }
        has_room
    }

    /// Makes room for another peer. Returns false if all are permanent.
    fn make_room(&mut self) -> bool {
        if self.count_kept() < MAX_KNOWN {
            return true;
        }
        // Peers behind a relay go first, because they may have changed their relay.
        let unasked: BTreeSet<&P> = self.unasked.iter().collect();
        let can_go = |known: &&Contact<P>| !self.permanent.contains(known) && !unasked.contains(&known.peer);
        let relayed = self.peers.iter().filter(can_go).find(|known| known.is_relayed());
        let Some(evicted) = relayed.or_else(|| self.peers.iter().find(can_go)) else { return false };
        self.evict(evicted.peer);
        true
    }
}

impl<P: Peer> Node<P> {
    /// Starts the list again with these peers. The first `permanent` ones are never removed.
    pub(super) fn replace_known_peers(&mut self, step: &mut Step<'_, P>, mut known: Vec<Contact<P>>, permanent: usize) {
        known.retain(|contact| contact.peer != self.me.peer);
        self.known_peers = KnownPeers::new(known, permanent);
        self.report_dropped_peers(step);
    }

    fn report_dropped_peers(&mut self, step: &mut Step<'_, P>) {
        for peer in std::mem::take(&mut self.known_peers.dropped) {
            Self::emit(step, Event::KnownPeerDropped(peer));
        }
    }

    pub(super) fn add_candidates(&mut self, step: &mut Step<'_, P>, found: Vec<Contact<P>>) {
        for contact in found.into_iter().filter(|contact| contact.peer != self.me.peer) {
            self.known_peers.add_found(contact);
        }
        self.report_dropped_peers(step);
    }

    /// Asks the next candidates for their rings. Each round of a member calls this.
    pub(super) fn ask_candidates(&mut self, step: &mut Step<'_, P>) {
        let Some(me) = self.address() else { return };
        for _ in 0..ASKED_PER_ROUND {
            let Some(candidate) = self.known_peers.take_candidate() else { break };
            // A neighbour would only name this ring.
            if !self.ring.neighbours().any(|neighbour| *neighbour == candidate) {
                self.ask_for_ring(step, me, candidate);
            }
        }
        self.report_dropped_peers(step);
    }

    /// Remembers a peer for later joins.
    pub(super) fn remember_member(&mut self, step: &mut Step<'_, P>, contact: Contact<P>) {
        let people = self.subgroups.people();
        let is_alike = |known: &&Contact<P>| **known != contact && people.is_same(known.peer, contact.peer);
        let has_room = people.admits(contact.peer) && self.known_peers.iter().filter(is_alike).count() < MAX_PER_PERSON;
        if contact.peer != self.me.peer && contact.has_addresses() && has_room && self.known_peers.add_member(&contact)
        {
            Self::emit(step, Event::Known(contact));
            self.report_dropped_peers(step);
        }
    }

    /// Adds peers that the application has found. They may have a ring of their own, so this node asks them soon.
    pub(super) fn add_known_peers(&mut self, step: &mut Step<'_, P>, found: Vec<Contact<P>>) {
        self.add_candidates(step, found);
        self.upkeep.search_soon();
        if self.known_peers.has_unasked() {
            self.hurry_upkeep(step);
        }
        // A user has pasted a friend's new address, and waits. The next round may be minutes away.
        if self.config.circle.is_some() {
            self.other_rings.search_soon();
            self.hurry_upkeep(step);
        }
    }

    /// Adds the friends from an earlier run, as far as there is room.
    pub(super) fn remember_friends(&mut self) {
        let mut friends = self.subgroups.list_friends();
        friends.retain(|friend| friend.has_addresses() && !self.known_peers.peers.contains(friend));
        friends.truncate(MAX_KNOWN.saturating_sub(self.known_peers.len()));
        self.known_peers.peers.extend(friends);
    }

    /// Updates the known addresses of ring neighbours. Many homes get another address each night.
    pub(super) fn update_known_addresses(&mut self, step: &mut Step<'_, P>) {
        let is_known = |neighbour: &&Contact<P>| self.known_peers.peers.contains(neighbour);
        let neighbours: Vec<_> = self.connections.ring_neighbours.iter().filter(is_known).cloned().collect();
        neighbours.into_iter().for_each(|neighbour| self.remember_member(step, neighbour));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_candidate_is_asked_or_reported_and_the_list_shrinks_again() {
        let contact = |peer: u32| Contact::new(peer, vec![vec![1]]);
        let mut known = KnownPeers::new((0..40).map(contact).collect(), MAX_PERMANENT);
        (40..1_030).for_each(|peer| known.add_found(contact(peer)));
        assert_eq!(known.len(), MAX_WITH_CANDIDATES);
        assert_eq!(known.dropped, Vec::from_iter(32..38));
        assert!(known.add_member(&contact(5_000)));
        let asked: Vec<_> = std::iter::from_fn(|| known.take_candidate()).map(|candidate| candidate.peer).collect();
        assert_eq!(asked, Vec::from_iter(38..1_030));
        assert_eq!(known.len(), MAX_KNOWN);
        assert_eq!(known.dropped.len() + known.named.len(), 1_030);
        assert!(known.iter().take(MAX_PERMANENT).map(|known| known.peer).eq(0..8));
    }

    #[test]
    fn a_peer_that_moves_each_night_is_known_at_its_latest_address() {
        let contact = |peer: u32, night: u8| Contact::new(peer, vec![vec![night]]);
        let mut known = KnownPeers::new(vec![contact(2, 0), contact(1, 0)], 1);
        for night in 1..20 {
            known.add_found(contact(1, night));
            known.add_found(contact(2, night));
        }
        let addresses = |at: usize| known.peers[at].addresses().map(<[u8]>::to_vec).collect::<Vec<_>>();
        assert_eq!(addresses(1)[..2], [[19], [18]]);
        // The application named this one when it joined.
        assert_eq!(addresses(0)[..2], [[0], [19]]);
    }
}
