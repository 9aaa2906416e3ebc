//! Draws the route of a flight, so that it tells no hop who has drawn it.
//!
//! The sender draws two relays and an exit, all of different people. **It is one of the candidates itself.** So neither the exit, nor the
//! relay before it, nor the absence of either says anything about the sender, however many messages it sends.
//!
//! | the sender has drawn itself as | the flight goes |
//! |---|---|
//! | nobody | sender, first relay, last relay, exit |
//! | the first relay | sender, last relay, exit |
//! | the last relay | sender, exit |
//! | the exit | sender, first relay, last relay, sender |
//!
//! A relay that also owns the address could match the flight with the message by their times. So the relays are no owners, as far as
//! there are other members. The first relay has priority, because only it sees the sender.
//!
//! A client may have so few neighbours that most of what it passes on is its own. So a member with a range is preferred as the last
//! relay, unless it owns the address.

use std::iter::once;

use derive_where::derive_where;
use rand::Rng;

use super::Fingerprint;
use crate::address::{AddrRange, OverlayAddr};
use crate::circle::{Party, People};
use crate::context::{Contact, Peer};
use crate::hashing::{finish, hasher};

/// People who must show the key of a neighbour. A key that only this node has got would name it.
const WITNESSES: usize = 2;
/// The same for a key in the member list. One link is still needed: an exit that only this node reaches would name it too.
const WITNESSES_OF_LISTED: usize = 1;

/// Returns the hash by which adverts name a peer with its key.
pub(super) fn fingerprint<P: Peer>(peer: P, key: &[u8; 32]) -> Fingerprint {
    finish(hasher!("neblo 1 flight key").update(key).update(&peer.to_bytes()))
}

/// A hop of a route.
#[derive(Clone, Debug)]
pub struct Hop<P> {
    /// The peer. It needs addresses unless it is a neighbour of the hop before.
    pub contact: Contact<P>,
    /// Its X25519 key for slots.
    pub key: [u8; 32],
}

/// This node or a neighbour.
#[derive(Clone, Debug)]
pub(super) struct Member<P> {
    peer: P,
    key: [u8; 32],
    fingerprint: Fingerprint,
    range: Option<AddrRange>,
    links: Vec<Fingerprint>,
}

impl<P: Peer> Member<P> {
    pub(super) fn new(peer: P, key: [u8; 32], range: Option<AddrRange>, links: Vec<Fingerprint>) -> Self {
        Self { peer, key, fingerprint: fingerprint(peer, &key), range, links }
    }

    fn is_linked_to(&self, other: &Self) -> bool {
        self.links.contains(&other.fingerprint)
    }

    fn owns_any(&self, places: &[OverlayAddr]) -> bool {
        self.range.is_some_and(|range| places.iter().any(|place| range.contains(*place)))
    }

    fn to_hop(&self) -> Hop<P> {
        Hop { contact: Contact::bare(self.peer), key: self.key }
    }
}

/// The relays of flights that leave together.
#[derive(Debug)]
pub struct Routes<P> {
    /// The member that was drawn as the first relay. It may be the sender.
    pub first: P,
    /// The relays behind the sender.
    pub relays: Vec<Hop<P>>,
    /// The exits that the last relay reaches, in random order.
    pub exits: Vec<Hop<P>>,
}

/// How a pair of relays could reveal the sender. The fields are in order of severity, so the derived ordering ranks the pairs.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Risk {
    is_first_reader: bool,
    is_last_reader: bool,
    is_last_client: bool,
}

/// The two relays of a route.
struct Pair<'a, P> {
    first: &'a Member<P>,
    last: &'a Member<P>,
}

impl<P: Peer> Pair<'_, P> {
    /// Returns whether the relays are two people with a link.
    fn is_linked(&self, people: &People<P>) -> bool {
        !people.is_same(self.first.peer, self.last.peer) && self.first.is_linked_to(self.last)
    }
}

/// The members among whom this node draws: itself, and the neighbours whose keys others have shown too.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Pool<P> {
    /// This node comes first.
    members: Vec<Member<P>>,
}

impl<P: Peer> Pool<P> {
    pub(super) fn new(
        mut me: Member<P>,
        neighbours: &[Member<P>],
        listed_keys: &[(P, [u8; 32])],
        people: &People<P>,
    ) -> Self {
        let witnessed = neighbours.iter().filter(|member| {
            let is_listed = listed_keys.contains(&(member.peer, member.key));
            is_witnessed(me.peer, member, neighbours, people, if is_listed { WITNESSES_OF_LISTED } else { WITNESSES })
        });
        let mut witnessed: Vec<_> = witnessed.cloned().collect();
        let range_holders = witnessed.iter().filter(|member| member.range.is_some()).map(|member| member.peer);
        if me.range.is_none() && people.count(range_holders) == 1 {
            witnessed.retain(|member| member.range.is_some() || has_third_client(&me, member, neighbours, people));
        }
        me.links = witnessed.iter().map(|member| member.fingerprint).collect();
        Self { members: once(me).chain(witnessed).collect() }
    }

    pub(super) fn remove(&mut self, peer: P) {
        self.members.retain(|member| member.peer != peer);
    }

    pub(super) fn list(&self) -> impl Iterator<Item = P> {
        self.members.iter().map(|member| member.peer)
    }

    /// Returns whether any route exists. Clients of a single member have none, unless they are linked.
    pub(super) fn has_route(&self, people: &People<P>) -> bool {
        let members = &self.members;
        let mut pairs = members.iter().flat_map(|first| members.iter().map(move |last| Pair { first, last }));
        pairs.any(|pair| pair.is_linked(people) && members.iter().any(|exit| is_exit_for(&pair, exit, people)))
    }

    /// Draws the routes of messages to these places on the ring.
    pub(super) fn draw(&self, rng: &mut dyn Rng, people: &People<P>, places: &[OverlayAddr]) -> Option<Routes<P>> {
        let owners = self.members.iter().filter(|member| member.owns_any(places));
        let owners: Vec<P> = owners.map(|member| member.peer).collect();
        let exits = self.shuffle(rng, people);
        let list_exits = |pair: &Pair<'_, P>| {
            let reached = exits.iter().filter(|exit| is_exit_for(pair, exit, people));
            reached.map(|exit| exit.to_hop()).collect::<Vec<_>>()
        };
        let pair =
            self.draw_pair(rng, people, &owners, |pair| exits.iter().any(|exit| is_exit_for(pair, exit, people)))?;
        Some(Routes { first: pair.first.peer, relays: self.list_relays(&pair), exits: list_exits(&pair) })
    }

    /// Picks the relays to an exit that everybody can name. They stay the same for one `seed`, as long as they are neighbours.
    ///
    /// Anybody may read what that exit gets. So each new first relay would be one more who can name a regular sender.
    pub(super) fn pick_lasting_relays(&self, people: &People<P>, seed: &[u8; 32]) -> Option<Vec<Hop<P>>> {
        let (firsts, lasts) = (self.rank(people, seed, 0), self.rank(people, seed, 1));
        let mut pairs = firsts.iter().flat_map(|first| lasts.iter().map(move |last| Pair { first, last }));
        let pair = pairs.find(|pair| pair.is_linked(people))?;
        Some(self.list_relays(&pair))
    }

    /// Orders the members by a secret hash of their people (rendezvous hashing).
    fn rank(&self, people: &People<P>, seed: &[u8; 32], position: u8) -> Vec<&Member<P>> {
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_cached_key(|member| {
            let person = match people.party(member.peer) {
                Party::Node(peer) => peer.to_bytes(),
                Party::Person(person) => person.to_be_bytes().to_vec(),
            };
            (
                finish::<16>(hasher!("neblo 1 lasting relays").update(seed).update(&[position]).update(&person)),
                member.peer,
            )
        });
        members
    }

    /// Draws two linked relays that `fits` accepts, with the least risk. The `readers` see the message.
    fn draw_pair(
        &self,
        rng: &mut dyn Rng,
        people: &People<P>,
        readers: &[P],
        fits: impl Fn(&Pair<'_, P>) -> bool,
    ) -> Option<Pair<'_, P>> {
        let is_reader = |member: &Member<P>| readers.iter().any(|reader| people.is_same(*reader, member.peer));
        let firsts = self.shuffle(rng, people);
        let mut best: Option<(Risk, Pair<'_, P>)> = None;
        for last in self.shuffle(rng, people) {
            for first in firsts.iter().copied() {
                let pair = Pair { first, last };
                let risk = Risk {
                    is_first_reader: is_reader(first),
                    is_last_reader: is_reader(last),
                    is_last_client: last.range.is_none(),
                };
                let is_better = best.as_ref().is_none_or(|(least, _)| risk < *least);
                if !is_better || !pair.is_linked(people) || !fits(&pair) {
                    continue;
                }
                if risk == Risk::default() {
                    return Some(pair);
                }
                best = Some((risk, pair));
            }
        }
        best.map(|(_, pair)| pair)
    }

    /// Lists the relays that come after this node.
    fn list_relays(&self, pair: &Pair<'_, P>) -> Vec<Hop<P>> {
        let me = self.members.first().map(|me| me.peer);
        let mut relays = vec![pair.first.to_hop(), pair.last.to_hop()];
        if let Some(at) = relays.iter().position(|relay| Some(relay.contact.peer) == me) {
            relays.drain(..=at);
        }
        relays
    }

    /// Returns the members in random order. Each person has the same chance for the first place.
    fn shuffle(&self, rng: &mut dyn Rng, people: &People<P>) -> Vec<&Member<P>> {
        let mut left: Vec<_> = self.members.iter().collect();
        let mut order = Vec::with_capacity(left.len());
        while let Some(drawn) = people.draw(rng, &left, |member| member.peer).copied() {
            left.retain(|member| member.peer != drawn.peer);
            order.push(drawn);
        }
        order
    }
}

/// Returns whether a flight over these relays can enter the ring at this member.
fn is_exit_for<P: Peer>(pair: &Pair<'_, P>, exit: &Member<P>, people: &People<P>) -> bool {
    let is_third_person = !people.is_same(exit.peer, pair.first.peer) && !people.is_same(exit.peer, pair.last.peer);
    is_third_person && exit.range.is_some() && pair.last.is_linked_to(exit)
}

/// Returns whether two clients are linked to each other and to a third person's client.
///
/// The only member reads all that they pass on. Three such clients all draw each other, so that member always has three suspects.
fn has_third_client<P: Peer>(me: &Member<P>, other: &Member<P>, neighbours: &[Member<P>], people: &People<P>) -> bool {
    let mut clients = neighbours.iter().filter(|third| third.range.is_none());
    clients.any(|third| {
        let is_linked = third.is_linked_to(me) && third.is_linked_to(other) && other.is_linked_to(third);
        is_linked && other.is_linked_to(me) && people.count([me.peer, other.peer, third.peer]) == 3
    })
}

/// Returns whether enough other people have shown a member's key. If fewer can, all of them must. Two clients may never reach each other.
fn is_witnessed<P: Peer>(
    me: P,
    member: &Member<P>,
    neighbours: &[Member<P>],
    people: &People<P>,
    needed: usize,
) -> bool {
    let others = neighbours.iter().filter(|other| !people.is_same(other.peer, member.peer));
    let others = others.filter(|other| !people.is_same(other.peer, me));
    let reaching = others.clone().filter(|other| other.range.is_some() || member.range.is_some());
    let possible = people.count(reaching.map(|other| other.peer));
    let witnesses = people.count(others.filter(|other| other.is_linked_to(member)).map(|other| other.peer));
    witnesses >= possible.min(needed)
}
