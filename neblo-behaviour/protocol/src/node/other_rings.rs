//! Looks for other rings of the same network. They appear when a partition heals, or when nodes start apart.

use std::time::Duration;

use super::known_peers::MAX_KNOWN;
use super::ring_port::{LOCATE_WITHIN, Locate, RingRequest};
use super::{Node, ReplyTo, Step, part};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time, below};
use crate::interface::Failure;

/// Maintenance rounds until the next search after many simultaneous losses.
///
/// Tuned by hand: after a partition, one side loses many members. After a single loss, neighbours name the successor.
const FIRST_SEARCH_ROUNDS: u64 = 8;
/// Most maintenance rounds between two searches.
const MAX_SEARCH_ROUNDS: u64 = 2_048;
/// The first interval in a small ring, which may be part of a split one.
///
/// Tuned by hand: 4 s, because others may have created a ring at the same moment, as after a power cut.
const FIRST_SMALL_RING_ROUNDS: u64 = 2;
/// The longest interval in a small ring.
const MAX_SMALL_RING_ROUNDS: u64 = 64;
/// The longest interval while lost peers may soon return. With its random extra, it leaves half a minute for the merger.
const MAX_AWAITING_ROUNDS: u64 = 12;
/// How long the node awaits them so often. Most lost peers are asleep, so it does not go on for ever.
const AWAITED_FOR: Duration = Duration::from_secs(3_600);
/// Awaited peers that each search asks, in turn.
const ASKED_AWAITED: usize = 4;
/// Known peers that a member of a small ring asks in each search.
const ASKED_BY_SMALL_RING: usize = 4;
/// Known peers that an isolated node asks in each search.
const ASKED_BY_ISOLATED: usize = 8;
/// An isolated node that has found another ring this many times joins it with a new address. The owner of its old address there may not
/// answer.
const MAX_VAIN_SEARCHES: u8 = 3;
/// Losses within this time count as one event. Tuned by hand: twice the time to detect a death.
const LOST_TOGETHER_WITHIN: Duration = Duration::from_secs(30);
/// The ring may have split if a node loses one in this many neighbours at once.
const SPLIT_IF_ONE_IN: usize = 3;

/// A lost peer.
#[derive(Debug)]
struct LostPeer<P> {
    contact: Contact<P>,
    /// Number of searches that have asked it since.
    searches: u32,
    lost_at: Time,
    /// Whether a link to it has begun since.
    has_returned: bool,
    /// Whether it may be behind a partition: it was one of many losses, or a member of a small ring.
    may_be_cut_off: bool,
}

/// When to search for another ring, in maintenance rounds.
#[derive(Clone, Copy, Debug)]
struct SearchPlan {
    /// Rounds until the next search.
    rounds_left: u64,
    /// Rounds between the last two searches.
    every: u64,
}

impl SearchPlan {
    fn every(rounds: u64) -> Self {
        Self { rounds_left: rounds, every: rounds }
    }

    /// Counts these rounds. Returns whether a search is due.
    fn count_rounds(&mut self, rounds: u32) -> bool {
        self.rounds_left = self.rounds_left.saturating_sub(u64::from(rounds));
        self.rounds_left == 0
    }

    /// Lets the next searches come after at most so many rounds.
    fn limit_to(&mut self, rounds: u64) {
        self.rounds_left = self.rounds_left.min(rounds);
        self.every = self.every.min(rounds);
    }

    /// Plans the next search, after a longer interval than before.
    fn slow_down(&mut self, is_small_ring: bool) {
        *self = Self::every(if is_small_ring {
            (self.every * 5 / 4 + 1).min(MAX_SMALL_RING_ROUNDS)
        } else {
            (self.every * 2).min(MAX_SEARCH_ROUNDS)
        });
    }
}

/// The search for other rings, and its results.
#[derive(Debug)]
pub(super) struct OtherRings<P> {
    /// Lost peers with addresses. After a partition, they may have a ring of their own.
    lost: Vec<LostPeer<P>>,
    plan: SearchPlan,
    /// Whether this isolated node has found another ring since its last search.
    has_found_one: bool,
    /// Searches in a row that found another ring, and did not help.
    vain_searches: u8,
}

impl<P> Default for OtherRings<P> {
    fn default() -> Self {
        let plan = SearchPlan::every(FIRST_SMALL_RING_ROUNDS);
        Self { lost: Vec::new(), plan, has_found_one: false, vain_searches: 0 }
    }
}

impl<P> OtherRings<P> {
    /// Returns the rounds until the next search, at least one.
    pub(super) fn rounds_left(&self) -> u32 {
        u32::try_from(self.plan.rounds_left).unwrap_or(u32::MAX).max(1)
    }

    /// Searches as often again as after the start.
    pub(super) fn search_soon(&mut self) {
        self.plan = SearchPlan::every(FIRST_SMALL_RING_ROUNDS);
    }

    /// Forgets the searches of an isolated node, because it has joined a ring.
    pub(super) fn end_isolation(&mut self) {
        (self.has_found_one, self.vain_searches) = (false, 0);
    }
}

impl<P: Peer> OtherRings<P> {
    /// Records that a link to a peer has begun. Returns whether that peer was lost until now, so that a partition may have healed.
    pub(super) fn record_return(&mut self, peer: P) -> bool {
        let Some(lost) = self.lost.iter_mut().find(|lost| lost.contact.peer == peer) else { return false };
        !std::mem::replace(&mut lost.has_returned, true)
    }

    /// Returns the lost peer to ask next: the one asked least often, and the latest lost among those.
    ///
    /// They take turns, because few of them may be alive behind a partition.
    fn next_lost(&mut self) -> Option<Contact<P>> {
        let next = self.lost.iter_mut().rev().min_by_key(|lost| lost.searches)?;
        next.searches += 1;
        Some(next.contact.clone())
    }

    /// Returns the lost peers that one search asks: some that are awaited, or else the next one.
    fn choose_lost(&mut self, now: Time, is_back: impl Fn(&LostPeer<P>) -> bool) -> Vec<Contact<P>> {
        let is_awaited =
            |lost: &LostPeer<P>| lost.may_be_cut_off && now.since(lost.lost_at) < AWAITED_FOR && !is_back(lost);
        let mut awaited: Vec<_> = self.lost.iter_mut().rev().filter(|lost| is_awaited(lost)).collect();
        if awaited.is_empty() {
            return Vec::from_iter(self.next_lost());
        }
        self.plan.limit_to(MAX_AWAITING_ROUNDS);
        awaited.sort_by_key(|lost| lost.searches);
        awaited.truncate(ASKED_AWAITED);
        awaited.iter_mut().for_each(|lost| lost.searches += 1);
        awaited.iter().map(|lost| lost.contact.clone()).collect()
    }
}

impl<P: Peer> Node<P> {
    /// Remembers a lost peer. It is dead, or behind a partition that may heal.
    pub(super) fn remember_lost(&mut self, now: Time, peer: P) {
        let ring = self.ring.successors().iter().chain(self.ring.predecessor()).map(|member| &member.contact);
        let fingers = self.fingers.iter().map(|finger| &finger.contact);
        let contact = ring.chain(fingers).chain(self.known_peers.iter()).find(|contact| contact.peer == peer).cloned();
        if let Some(contact) = contact {
            self.add_lost(now, contact);
        }
    }

    /// Remembers the former neighbours that a small ring lists no more. They may have gone to another ring that they have found first.
    pub(super) fn remember_departed(&mut self, now: Time, former_neighbours: Vec<Contact<P>>) {
        for former in former_neighbours {
            let is_listed = self.ring.neighbours().any(|neighbour| neighbour.peer == former.peer);
            if self.ring.is_small() && !is_listed {
                self.add_lost(now, former);
            }
        }
    }

    fn add_lost(&mut self, now: Time, contact: Contact<P>) {
        if !contact.has_addresses() {
            return;
        }
        let OtherRings { lost, plan, .. } = &mut self.other_rings;
        lost.retain(|other| other.contact.peer != contact.peer);
        if lost.len() >= MAX_KNOWN {
            lost.remove(0);
        }
        lost.push(LostPeer { contact, searches: 0, lost_at: now, has_returned: false, may_be_cut_off: false });
        let is_recent = |lost: &LostPeer<P>| now.since(lost.lost_at) < LOST_TOGETHER_WITHIN;
        let recent_losses = lost.iter().filter(|lost| is_recent(lost)).count();
        let neighbours = self.ring.successors().len() + self.fingers.iter().count();
        if self.ring.is_small() || recent_losses * SPLIT_IF_ONE_IN >= neighbours {
            plan.limit_to(FIRST_SEARCH_ROUNDS);
            lost.iter_mut().filter(|lost| is_recent(lost)).for_each(|lost| lost.may_be_cut_off = true);
        }
    }

    /// Asks lost and known peers for the owner of this peer's address. A different owner means that there are two rings.
    ///
    /// Each round calls this, with the number of rounds since the last call. Searches become rarer while nothing is lost.
    pub(super) fn find_other_rings(&mut self, step: &mut Step<'_, P>, rounds: u32) {
        let Some(me) = self.address() else { return };
        if !self.other_rings.plan.count_rounds(rounds) {
            return;
        }
        let is_small = self.ring.is_small();
        self.other_rings.plan.slow_down(is_small);
        // Neighbours would only name this ring.
        let is_neighbour = |peer: P| self.ring.successors().iter().any(|it| it.contact.peer == peer);
        let is_back = |lost: &LostPeer<P>| if is_small { is_neighbour(lost.contact.peer) } else { lost.has_returned };
        let lost = self.other_rings.choose_lost(step.now, is_back);
        let others: Vec<_> = self.known_peers.iter().filter(|known| !is_neighbour(known.peer)).collect();
        let most = if is_small { ASKED_BY_SMALL_RING.min(others.len()) } else { 1 };
        let first = below(step.rng, others.len());
        let some: Vec<_> = others.into_iter().cycle().skip(first).take(most).cloned().collect();
        for via in lost.into_iter().chain(some) {
            self.ask_for_ring(step, me, via);
        }
    }

    /// Asks some of the known peers in turn for their ring, because this member is alone. Its own ring stays, and others may join
    /// it. Without `may_give_up`, it only looks.
    pub(super) fn find_ring_while_isolated(&mut self, step: &mut Step<'_, P>, may_give_up: bool) {
        let Some(me) = self.address() else { return };
        let OtherRings { has_found_one, vain_searches, .. } = &mut self.other_rings;
        let is_vain = std::mem::take(has_found_one);
        *vain_searches = if is_vain { *vain_searches + u8::from(may_give_up) } else { 0 };
        if *vain_searches >= MAX_VAIN_SEARCHES {
            self.abandon_range();
            return self.enter_ring_elsewhere(step);
        }
        if let Some(lost) = self.other_rings.next_lost() {
            // It may not have noticed that the two lost each other.
            part!(self, step, keyless | ctx | self.ring.on_other_ring(ctx, lost));
        }
        let next = self.known_peers.peek(ASKED_BY_ISOLATED);
        self.known_peers.skip(next.len());
        for via in next {
            self.ask_for_ring(step, me, via);
        }
    }

    /// Asks a peer for the owner of this peer's address in its ring.
    pub(super) fn ask_for_ring(&mut self, step: &mut Step<'_, P>, me: OverlayAddr, via: Contact<P>) {
        let (secret, reply) = self.keys.generate(step.rng);
        let request = RingRequest::Locate(Locate { reply });
        self.send_ring_request(step, me, &request, LOCATE_WITHIN, Some(via), ReplyTo::OtherRing { secret });
    }

    /// Handles the response: the owner of this peer's address in the ring of the peer asked.
    pub(super) fn on_other_ring_response(
        &mut self,
        step: &mut Step<'_, P>,
        secret: &[u8; 32],
        result: Result<Vec<u8>, Failure>,
    ) {
        let owner = result.ok().and_then(|sealed| self.open_sealed::<Contact<P>>(secret, &sealed));
        if let Some(owner) = owner.filter(|owner| owner.peer != self.me.peer) {
            // Other members of that ring are close, so search again soon.
            let soon = if self.ring.is_small() { FIRST_SMALL_RING_ROUNDS } else { FIRST_SEARCH_ROUNDS };
            self.other_rings.plan = SearchPlan::every(soon);
            self.other_rings.lost.retain(|lost| lost.contact.peer != owner.peer);
            let owner = self.known_peers.with_known_addresses(owner);
            self.remember_member(step, owner.clone());
            part!(self, step, keyless | ctx | self.ring.on_other_ring(ctx, owner));
            self.other_rings.has_found_one = true;
        }
    }
}
