//! Chooses the peers that carry this node's flights, and exchanges adverts with them.
//!
//! A member chooses its successors. A client chooses its gateway, and the peers that the gateway suggests. Those are the gateway's
//! successors, and in a small ring also other clients. Two peers are neighbours if either has chosen the other.
//!
//! Those connections cost something, so a node chooses them only while it is *awake*. It wakes when its program uses the ring, or when an
//! awake peer sends an advert. So the whole ring wakes, and nobody can tell whose program sends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use derive_where::derive_where;

use super::introductions::Introductions;
use super::pool::{Member, fingerprint};
use super::{Advert, FlightCtx, FlightMessage, MAX_SUGGESTIONS};
use crate::address::{AddrRange, OverlayAddr};
use crate::codec::{List, to_bytes};
use crate::context::{Addresses, Contact, Peer, Time};
use crate::hashing::{finish, hasher};

/// Most members, and most clients, that become neighbours by their own choice. As many members have a node among their successors.
const MAX_CHOOSERS: usize = 8;
/// Time without a change after which no further neighbour is expected. Tuned by hand: a dial and two rounds of adverts.
pub(super) const SETTLED_AFTER: Duration = Duration::from_secs(3);

/// What the ring says about this node.
#[derive(Debug)]
pub struct Position<P> {
    /// Its X25519 key for slots.
    pub key: [u8; 32],
    /// Its range, if it has one.
    pub range: Option<AddrRange>,
    /// Its successors.
    pub successors: Vec<Contact<P>>,
    /// Where other clients reach it, if it is a client.
    pub addresses: Addresses,
    /// The peers to which only circuits lead, if it is a client. Their relay may be the member that reads a flight, and could match the times.
    pub relayed: BTreeSet<P>,
    /// The peers that it wants as neighbours.
    pub chosen: Vec<Contact<P>>,
    /// The keys in its member lists. All members have the same ones.
    pub listed_keys: Vec<(P, [u8; 32])>,
}

/// The last advert that a peer has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SentAdvert {
    hash: [u8; 32],
    is_chosen: bool,
}

#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Neighbours<P> {
    pub(super) is_awake: bool,
    pub(super) introductions: Introductions<P>,
    chosen: Vec<Contact<P>>,
    /// The peers whose adverts this node uses.
    used: Vec<P>,
    received: BTreeMap<P, Advert<P>>,
    sent: BTreeMap<P, SentAdvert>,
    /// Linked peers whose release has no flights.
    outdated: BTreeSet<P>,
    changed_at: Time,
}

impl<P: Peer> Neighbours<P> {
    pub(super) fn is_empty(&self) -> bool {
        self.chosen.is_empty() && self.received.is_empty() && self.sent.is_empty()
    }

    pub(super) fn is_chosen(&self, peer: P) -> bool {
        self.chosen.iter().any(|contact| contact.peer == peer)
    }

    pub(super) fn has_advert(&self, peer: P) -> bool {
        self.received.contains_key(&peer)
    }

    pub(super) fn record_advert(&mut self, now: Time, from: P, advert: Advert<P>) {
        self.is_awake |= advert.is_awake;
        self.changed_at = now;
        let was_chosen = self.sent.get(&from).is_some_and(|sent| sent.is_chosen);
        if advert.is_chosen || was_chosen {
            self.received.insert(from, advert);
        } else {
            self.received.remove(&from);
            self.sent.remove(&from);
        }
    }

    pub(super) fn record_outdated(&mut self, peer: P) {
        self.outdated.insert(peer);
    }

    pub(super) fn forget_outdated(&mut self, peer: P) {
        self.outdated.remove(&peer);
    }

    /// Forgets a peer whose link has ended. Returns whether it was a neighbour.
    pub(super) fn remove(&mut self, peer: P) -> bool {
        self.sent.remove(&peer);
        self.used.retain(|other| *other != peer);
        self.received.remove(&peer).is_some()
    }

    /// Takes the ring's present state, and sends an advert to each linked peer whose last one is out of date.
    pub(super) fn update(&mut self, ctx: &mut FlightCtx<'_, P>, position: Position<P>, linked: &BTreeSet<P>) {
        if self.chosen != position.chosen {
            self.changed_at = ctx.now;
        }
        self.chosen = position.chosen;
        self.used = self.select(position.range.map(|range| range.to).unwrap_or_default(), &position.relayed);
        let suggests = self.is_awake && position.range.is_some();
        let room = if suggests { MAX_SUGGESTIONS.saturating_sub(position.successors.len()) } else { 0 };
        self.introductions.update(ctx.now, &self.list_clients(), room);
        let links = List::chop(self.list_used().map(|(peer, advert)| fingerprint(peer, &advert.key)).collect());
        let chosen = self.chosen.iter().map(|contact| contact.peer);
        let mut peers: BTreeSet<P> = chosen.chain(self.received.keys().chain(self.sent.keys()).copied()).collect();
        peers.retain(|peer| linked.contains(peer) && !self.outdated.contains(peer));
        for peer in peers {
            let theirs = self.received.get(&peer).filter(|advert| advert.is_chosen);
            let has_chosen_this_node = theirs.is_some();
            let needs_suggestions = suggests && theirs.is_some_and(|advert| advert.range.is_none());
            let advert = Advert {
                key: position.key,
                range: position.range,
                links: links.clone(),
                is_chosen: self.is_chosen(peer),
                is_awake: self.is_awake,
                suggestions: if needs_suggestions { self.suggest(peer, &position.successors) } else { List::default() },
                addresses: position.addresses.clone(),
            };
            let hash = finish(hasher!("neblo 1 advert").update(&to_bytes(&advert)));
            let sent = SentAdvert { hash, is_chosen: advert.is_chosen };
            if self.sent.insert(peer, sent) != Some(sent) {
                ctx.out.send(&Contact::bare(peer), FlightMessage::Advert(advert));
            }
            if !sent.is_chosen && !has_chosen_this_node {
                self.received.remove(&peer);
                self.sent.remove(&peer);
            }
        }
    }

    /// Picks the peers whose adverts this node uses: the chosen ones, the nearest members before it, and some clients.
    fn select(&self, address: OverlayAddr, relayed: &BTreeSet<P>) -> Vec<P> {
        let mut used = Vec::new();
        let mut members = Vec::new();
        let mut clients = Vec::new();
        for (peer, advert) in &self.received {
            match advert.range {
                None if relayed.contains(peer) => {}
                _ if self.is_chosen(*peer) => used.push(*peer),
                _ if !advert.is_chosen => {}
                Some(range) => members.push((range.to.distance_to(address), *peer)),
                None => clients.push(*peer),
            }
        }
        members.sort_unstable();
        used.extend(members.into_iter().take(MAX_CHOOSERS).map(|(_, peer)| peer));
        used.extend(clients.into_iter().take(MAX_CHOOSERS));
        used
    }

    /// Lists the clients that have chosen this node, in the order of their ids.
    fn list_clients(&self) -> Vec<Contact<P>> {
        let clients = self.received.iter().filter(|(_, advert)| advert.is_chosen && advert.range.is_none());
        clients
            .map(|(peer, advert)| Contact { peer: *peer, addresses: Some(Arc::new(advert.addresses.clone())) })
            .collect()
    }

    /// Returns the further neighbours for a client of this member.
    fn suggest(&self, client: P, successors: &[Contact<P>]) -> List<Contact<P>, MAX_SUGGESTIONS> {
        List::chop([successors, self.introductions.find(client)].concat())
    }

    fn list_used(&self) -> impl Iterator<Item = (P, &Advert<P>)> {
        self.used.iter().filter_map(|peer| Some((*peer, self.received.get(peer)?)))
    }

    /// Lists the neighbours as their adverts describe them.
    pub(super) fn list_members(&self) -> Vec<Member<P>> {
        let describe =
            |(peer, advert): (P, &Advert<P>)| Member::new(peer, advert.key, advert.range, advert.links.to_vec());
        self.list_used().map(describe).collect()
    }

    /// Lists the peers to stay connected to. A peer can appear twice.
    pub(super) fn list_held(&self) -> impl Iterator<Item = (P, Option<&Contact<P>>)> {
        let chosen = self.chosen.iter().map(|contact| (contact.peer, Some(contact)));
        let used = self.used.iter().filter(|_| self.is_awake);
        chosen.chain(used.map(|peer| (*peer, None)))
    }

    /// Lists the linked peers whose release has no flights.
    pub(super) fn list_outdated(&self) -> impl Iterator<Item = P> {
        self.outdated.iter().copied()
    }

    /// Returns the peers that a member has suggested to this client.
    pub(super) fn find_suggestions(&self, member: P) -> &[Contact<P>] {
        self.received.get(&member).map_or(&[][..], |advert| advert.suggestions.as_slice())
    }

    /// Returns whether a chosen peer has yet to say that it is awake.
    pub(super) fn awaits_advert(&self) -> bool {
        let is_awake = |peer: &P| self.received.get(peer).is_some_and(|advert| advert.is_awake);
        self.chosen.iter().any(|contact| !is_awake(&contact.peer) && !self.outdated.contains(&contact.peer))
    }

    pub(super) fn is_settled(&self, now: Time) -> bool {
        now.since(self.changed_at) >= SETTLED_AFTER
    }

    /// Returns the most nodes that two neighbours each say they are among.
    pub(super) fn count_shown(&self) -> usize {
        let mut counts: Vec<_> = self.list_used().map(|(_, advert)| advert.links.len() + 1).collect();
        counts.sort_unstable();
        counts.into_iter().nth_back(1).unwrap_or(0)
    }
}
