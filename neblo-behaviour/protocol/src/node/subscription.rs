//! Joins the ring through a known peer, rejoins it after isolation, and leaves it.

use std::time::Duration;

use derive_where::derive_where;

use super::known_peers::MAX_PERMANENT;
use super::other_rings::OtherRings;
use super::ring_port::{LOCATE_WITHIN, Locate, RingRequest};
use super::{Node, ReplyTo, Step, Timer, arm, part};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::{Contact, Peer, Time, random_bytes};
use crate::interface::{Answer, Event, Failure, Limit, Token};
use crate::ring::Principal;

/// Time-out for locating an owner through one of several known peers. The node can ask others next.
///
/// Tuned by hand: two round trips to an owner.
const LOCATE_THROUGH_ONE_WITHIN: Duration = Duration::from_secs(2);
/// Failed attempts for each known peer before joining fails.
const ATTEMPTS_PER_PEER: usize = 6;
/// How many of them go to the node's own place. The others go to random addresses.
const ATTEMPTS_AT_OWN_PLACE: usize = 3;
/// Number of known peers to ask at once: first one, then more each time. Tuned by hand: four questions reach all of them.
const ASKED_AT_ONCE: [usize; 4] = [1, 4, 11, 16];
/// How long a former member looks for a ring before it creates one, if nobody answers.
///
/// Tuned by hand: nodes that start together are all online by then.
const CREATE_RING_AFTER: Duration = Duration::from_secs(3);
/// The same if another online peer should create the ring.
const CREATE_RING_INSTEAD_AFTER: Duration = Duration::from_secs(14);
/// How long a new member tries one address, whose owner may be silent or refuse it. Tuned by hand: longer than it takes to detect a
/// death, or than a busy owner needs.
const JOIN_WITHIN: Duration = Duration::from_secs(30);
/// Addresses that a former member tries while latecomers answer, before it creates a ring. One of them may run the whole ring.
const MAX_LATECOMER_ATTEMPTS: usize = 4;
/// Most `Leave` commands that wait at once.
const MAX_LEAVING: usize = 16;
/// Delay before the answer to `Leave`.
///
/// Many programs exit on that answer, and would lose the last frames. Tuned by hand: frames cross long distances in that time.
const ANSWER_LEAVE_AFTER: Duration = Duration::from_millis(250);

/// The question to known peers for the owner of an address.
#[derive(Debug)]
#[derive_where(Default)]
struct OwnerQuery<P> {
    /// Identifies the question. 0 without one.
    number: u64,
    /// Number of peers asked.
    peers: usize,
    /// Number of those that have not answered.
    unanswered: usize,
    /// Whether one of them is online, but has no ring or no room yet.
    has_online_peer: bool,
    /// Number of questions so far.
    questions: usize,
    pass: Pass<P>,
}

/// A pass through all known peers. It takes one or more questions.
#[derive(Debug)]
#[derive_where(Default)]
struct Pass<P> {
    /// Number of peers asked so far.
    peers: usize,
    /// Whether one of them seems to have a ring.
    has_seen_ring: bool,
    /// The lowest of those that are online without a ring.
    lowest_ringless: Option<P>,
}

/// Number of known peers in a row that found no owner.
#[derive(Debug, Default)]
struct FailedAttempts {
    total: usize,
    /// Those for this node's current address.
    for_address: usize,
}

/// A node's progress in joining the ring.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Subscription<P> {
    /// The command that waits until this node has joined.
    pub(super) token: Option<Token>,
    failed_attempts: FailedAttempts,
    /// Time at which the address was drawn.
    drawn_at: Time,
    /// Whether that address lies at this node's own place.
    is_at_own_place: bool,
    /// Whether the application wants this node to be a member.
    pub(super) wanted: bool,
    /// Commands to leave that wait until the ring allows it.
    pub(super) leaving: Vec<Token>,
    /// Whether to create a ring if no known peer has one, because this node was a member before.
    may_create_ring: bool,
    /// Start of the search for a ring.
    search_began: Time,
    /// Time at which an online peer without a ring last counted as a failed attempt.
    ringless_counted_at: Time,
    query: OwnerQuery<P>,
    /// Addresses that this node has dropped because a latecomer answered.
    latecomer_attempts: usize,
}

impl<P> Subscription<P> {
    /// Begins another search for a ring.
    pub(super) fn restart_search(&mut self, now: Time) {
        self.search_began = now;
    }
}

impl<P: Peer> Node<P> {
    /// Returns whether the application has subscribed, and has not asked to leave since.
    pub(super) fn is_staying(&self) -> bool {
        self.subscription.wanted && self.subscription.leaving.is_empty()
    }

    /// Joins through the known peers. Without any, creates a ring.
    pub(super) fn subscribe(&mut self, step: &mut Step<'_, P>, token: Token, known: Vec<Contact<P>>) {
        self.start_subscription(step, token, known, Vec::new());
    }

    /// Joins through the peers `known`, or creates a ring if there are none. The node looks for the rings of the `former` ones later.
    fn start_subscription(
        &mut self,
        step: &mut Step<'_, P>,
        token: Token,
        known: Vec<Contact<P>>,
        former: Vec<Contact<P>>,
    ) {
        if self.subscription.wanted || !self.subscription.leaving.is_empty() {
            return Self::answer(step, token, Answer::Failed(Failure::AlreadySubscribed));
        }
        let found_earlier = self.known_peers.take_unasked();
        self.replace_known_peers(step, known, MAX_PERMANENT);
        self.subscription =
            Subscription { token: Some(token), wanted: true, search_began: step.now, ..Subscription::default() };
        self.other_rings = OtherRings::default();
        self.enter_ring(step);
        if !former.is_empty() {
            self.replace_known_peers(step, former, 0);
        }
        self.add_candidates(step, found_earlier);
        self.remember_friends();
        self.start_upkeep(step);
    }

    /// Joins through the known peers, or creates a ring if none of them has one.
    pub(super) fn rejoin(&mut self, step: &mut Step<'_, P>, token: Token, known: Vec<Contact<P>>) {
        let subscribed = self.subscription.wanted;
        self.subscribe(step, token, known);
        self.subscription.may_create_ring |= !subscribed && self.subscription.wanted;
    }

    /// Creates a ring. The node then keeps looking for the known peers, as after isolation.
    pub(super) fn create_ring(&mut self, step: &mut Step<'_, P>, token: Token, known: Vec<Contact<P>>) {
        self.start_subscription(step, token, Vec::new(), known);
    }

    /// Joins through the known peers, at this node's own place. Without any, creates a ring.
    pub(super) fn enter_ring(&mut self, step: &mut Step<'_, P>) {
        // The owner of a client's address becomes its gateway, and that must be another member after a failure.
        let place = self.keys.derive_place(&self.config.network).filter(|_| !self.ring_client.is_wanted());
        self.enter_ring_at(step, place);
    }

    /// Joins at a random address, because this node cannot join at its last one.
    pub(super) fn enter_ring_elsewhere(&mut self, step: &mut Step<'_, P>) {
        self.enter_ring_at(step, None);
    }

    fn enter_ring_at(&mut self, step: &mut Step<'_, P>, place: Option<OverlayAddr>) {
        let me = self.draw_principal(step, place);
        match self.known_peers.is_empty() {
            true => part!(self, step, keyless | ctx | self.ring.create_ring(ctx, me)),
            false => part!(self, step, keyless | ctx | self.ring.join(ctx, me)),
        }
    }

    /// Draws a new incarnation, and an address: at `place`, or else anywhere (design D1).
    ///
    /// Each address at a place lies a little after the earlier ones, because it grows with the time. So no address returns, and its
    /// owner is never an earlier membership of this node that others still list.
    fn draw_principal(&mut self, step: &mut Step<'_, P>, place: Option<OverlayAddr>) -> Principal<P> {
        let random = OverlayAddr::from_bytes(random_bytes(step.rng));
        let incarnation = u64::from_be_bytes(random_bytes(step.rng));
        let offset = (u128::from(step.unix) << 16) | (random.0 & 0xffff);
        let address = place.map_or(random, |place| place.offset(offset));
        self.subscription.is_at_own_place = place.is_some();
        self.subscription.failed_attempts.for_address = 0;
        self.subscription.drawn_at = step.now;
        self.fingers.clear();
        Principal { address, incarnation, contact: self.me.clone() }
    }

    /// Asks known peers for the owner of an address: the best one first, then more at once with each failure.
    pub(super) fn locate(&mut self, step: &mut Step<'_, P>, target: OverlayAddr) {
        let peers = self.known_peers.len();
        if peers == 0 {
            return;
        }
        // A member that has missed a closing lets latecomers onto the ring. This node cannot join at such an owner.
        if self.subgroups.take_met_latecomer() {
            self.subscription.latecomer_attempts += 1;
            let gives_up = self.subscription.latecomer_attempts >= MAX_LATECOMER_ATTEMPTS;
            return if gives_up && self.subscription.may_create_ring {
                self.enter_own_ring(step)
            } else {
                self.enter_ring_elsewhere(step)
            };
        }
        let failed = &self.subscription.failed_attempts;
        if failed.total >= ATTEMPTS_PER_PEER * peers {
            return self.on_join_failed(step);
        }
        let attempts = if self.subscription.is_at_own_place { ATTEMPTS_AT_OWN_PLACE } else { 1 };
        if failed.for_address >= attempts * peers || step.now.since(self.subscription.drawn_at) > JOIN_WITHIN {
            // No known peer finds the owner, or the owner does not accept this peer. It may be dead, and its heir not sure of the
            // range yet. Another address may work.
            return self.enter_ring_elsewhere(step);
        }
        let number = self.next_number();
        let query = &mut self.subscription.query;
        let most = ASKED_AT_ONCE.get(query.questions).or(ASKED_AT_ONCE.last()).copied().unwrap_or(1);
        let some = self.known_peers.peek(most);
        query.number = number;
        (query.peers, query.unanswered) = (some.len(), some.len());
        query.has_online_peer = false;
        query.questions = query.questions.saturating_add(1);
        let wait = if peers == 1 { LOCATE_WITHIN } else { LOCATE_THROUGH_ONE_WITHIN };
        for via in some {
            let (secret, reply) = self.keys.generate(step.rng);
            let request = RingRequest::Locate(Locate { reply });
            let reply_to = ReplyTo::OwnerQuery { number, via: via.peer, secret };
            self.send_ring_request(step, target, &request, wait, Some(via), reply_to);
        }
    }

    fn on_join_failed(&mut self, step: &mut Step<'_, P>) {
        self.subscription.failed_attempts = FailedAttempts::default();
        if self.awaits_new_gateway(step.now) {
            return self.enter_ring_elsewhere(step);
        }
        if let Some(token) = self.subscription.token.filter(|_| !self.subscription.may_create_ring) {
            self.stop_joining(step);
            return Self::answer(step, token, Answer::Failed(Failure::NoBootstrap));
        }
        part!(self, step, keyless | ctx | self.ring.leave(ctx));
        if self.subscription.may_create_ring {
            self.enter_own_ring(step);
        }
    }

    /// Stops joining, because the application no longer waits.
    pub(super) fn stop_joining(&mut self, step: &mut Step<'_, P>) {
        self.subscription.token = None;
        self.subscription.wanted = false;
        part!(self, step, keyless | ctx | self.ring.leave(ctx));
    }

    /// Handles a known peer's answer or time-out.
    pub(super) fn on_owner_response(
        &mut self,
        step: &mut Step<'_, P>,
        number: u64,
        via: P,
        secret: &[u8; 32],
        result: Result<Vec<u8>, Failure>,
    ) {
        if self.subscription.query.number != number {
            // Another peer has answered first.
            return;
        }
        let is_ringless = result == Err(Failure::NoReceiver);
        // A full swarm needs some seconds to make room.
        let is_full = self.obstacles.is_refused(via);
        let has_ring =
            is_full || matches!(result, Err(Failure::NoRoute | Failure::Overloaded | Failure::LimitReached(_)));
        if let Some(owner) = result.ok().and_then(|sealed| self.open_sealed::<Contact<P>>(secret, &sealed)) {
            self.subscription.failed_attempts = FailedAttempts::default();
            self.subscription.query = OwnerQuery::default();
            self.known_peers.turn_to(via);
            let owner = self.known_peers.with_known_addresses(owner);
            if self.ring_client.is_wanted() && self.ring.is_joining() {
                return self.join_as_client(step, owner, via);
            }
            return part!(self, step, keyless | ctx | self.ring.send_join(ctx, &owner));
        }
        let query = &mut self.subscription.query;
        query.unanswered = query.unanswered.saturating_sub(1);
        query.pass.has_seen_ring |= has_ring;
        query.has_online_peer |= is_ringless || is_full;
        if is_ringless {
            let lowest = query.pass.lowest_ringless.get_or_insert(via);
            *lowest = via.min(*lowest);
        }
        if query.unanswered == 0 {
            self.on_nobody_located(step);
        }
    }

    /// Handles a question that has found no owner.
    fn on_nobody_located(&mut self, step: &mut Step<'_, P>) {
        let subscription = &mut self.subscription;
        let query = &mut subscription.query;
        query.number = 0;
        query.pass.peers += query.peers;
        self.known_peers.skip(query.peers);
        // An online peer may soon have a ring, so it gets as much time as a silent one.
        if !query.has_online_peer || step.now.since(subscription.ringless_counted_at) >= LOCATE_WITHIN {
            subscription.failed_attempts.total += query.peers;
            subscription.failed_attempts.for_address += query.peers;
            subscription.ringless_counted_at = step.now;
        }
        if query.pass.peers >= self.known_peers.len() {
            let pass = std::mem::take(&mut query.pass);
            if self.should_create_ring(step.now, &pass) {
                return self.enter_own_ring(step);
            }
        }
        part!(self, step, keyless | ctx | self.ring.retry_join(ctx));
    }

    /// Returns whether this node should create a ring after a pass without a result.
    fn should_create_ring(&self, now: Time, pass: &Pass<P>) -> bool {
        let searched_for = now.since(self.subscription.search_began);
        // Of several peers without a ring, the lowest creates one.
        let is_my_turn = match pass.lowest_ringless {
            Some(lowest) => self.me.peer < lowest || searched_for >= CREATE_RING_INSTEAD_AFTER,
            None => searched_for >= CREATE_RING_AFTER,
        };
        self.subscription.may_create_ring && !pass.has_seen_ring && is_my_turn && !self.awaits_new_gateway(now)
    }

    /// Returns whether this client has only just lost its gateway. It holds no data, so a ring of its own would look empty to a newcomer.
    fn awaits_new_gateway(&self, now: Time) -> bool {
        let is_client = self.ring_client.is_wanted() && self.ring_client.address().is_some();
        is_client && now.since(self.subscription.search_began) < CREATE_RING_INSTEAD_AFTER
    }

    /// Creates a ring. Others can join through this peer, and it keeps trying the known peers.
    fn enter_own_ring(&mut self, step: &mut Step<'_, P>) {
        self.subscription.failed_attempts = FailedAttempts::default();
        self.subscription.query = OwnerQuery::default();
        let me = self.draw_principal(step, self.keys.derive_place(&self.config.network));
        part!(self, step, keyless | ctx | self.ring.create_ring(ctx, me));
    }

    /// Continues after joining the ring.
    pub(super) fn on_joined(&mut self, step: &mut Step<'_, P>) {
        let Some((address, range)) = self.address().zip(self.ring.range().map(|(range, _)| range)) else { return };
        self.stop_being_client(step);
        self.complete_subscription(step, address, range);
    }

    /// Tells the application that this node has joined, and starts what needs the ring.
    pub(super) fn complete_subscription(&mut self, step: &mut Step<'_, P>, address: OverlayAddr, range: AddrRange) {
        self.subscription.failed_attempts = FailedAttempts::default();
        self.subscription.latecomer_attempts = 0;
        self.other_rings.end_isolation();
        self.subscription.may_create_ring = true;
        if let Some(token) = self.subscription.token.take() {
            Self::answer(step, token, Answer::Subscribed { address });
        }
        Self::emit(step, Event::Subscribed { address, range });
        // Ask the peer that let this one in first. The others may belong to other subgroups (paths paper §2).
        let mut known = self.known_peers.peek(usize::MAX);
        if self.ring.is_alone() {
            // Nobody else has a subgroup yet, and newcomers need one to join.
            known.clear();
        }
        if self.config.subgroups {
            part!(self, step, |ctx| self.subgroups.start(ctx, known));
        }
        self.migrate_abandoned(step);
        self.refresh_soon(step);
    }

    /// Rejoins after losing all neighbours.
    pub(super) fn on_isolated(&mut self, step: &mut Step<'_, P>) {
        if self.subscription.wanted {
            Self::emit(step, Event::Isolated);
            self.abandon_range();
            self.subscription.restart_search(step.now);
            self.enter_ring(step);
        }
    }

    /// Leaves paths and subgroup first, and the ring last. The ring must still deliver data to the next owner of this peer's range.
    pub(super) fn leave(&mut self, step: &mut Step<'_, P>, token: Token) {
        if !self.subscription.wanted && self.subscription.leaving.is_empty() {
            return Self::answer(step, token, Answer::Ok);
        }
        if self.subscription.leaving.len() >= MAX_LEAVING {
            return Self::answer(
                step,
                token,
                Answer::Failed(Limit::Calls { what: "calls of `leave`", max: MAX_LEAVING }.into()),
            );
        }
        self.subscription.leaving.push(token);
        if self.subscription.leaving.len() > 1 {
            return;
        }
        if let Some(token) = self.subscription.token.take() {
            Self::answer(step, token, Answer::Failed(Failure::Left));
        }
        self.expect_new_owner();
        self.mechanism.leave(self, step);
        part!(self, step, |ctx| self.subgroups.leave(ctx));
        part!(self, step, keyless | ctx | self.ring.leave(ctx));
        self.on_subgroups_changed(step, true);
        if !self.ring.is_member() {
            // This peer was not a member, so there is nothing to hand over.
            self.on_left(step);
        }
    }

    /// Continues after this peer has left the ring.
    pub(super) fn on_left(&mut self, step: &mut Step<'_, P>) {
        self.ranges.last = None;
        if self.is_staying() {
            // It has only handed its range over, to become a client.
            self.subscription.restart_search(step.now);
            return self.enter_ring(step);
        }
        if self.subscription.leaving.is_empty() {
            return;
        }
        self.subscription.wanted = false;
        self.fingers.clear();
        self.refresh_soon(step);
        if self.subgroups.is_leaving() {
            // The subgroup is still being handed over. The node continues here after that.
            return;
        }
        arm(step, ANSWER_LEAVE_AFTER, Timer::AnswerLeave);
    }

    /// Answers the `Leave` commands. The last frames have left by now.
    pub(super) fn answer_leave(&mut self, step: &mut Step<'_, P>) {
        if self.subscription.wanted || self.subgroups.is_leaving() {
            return;
        }
        self.stop_being_client(step);
        let answer = self.take_migration_failure().map_or(Answer::Ok, Answer::Failed);
        for token in std::mem::take(&mut self.subscription.leaving) {
            Self::answer(step, token, answer.clone());
        }
    }
}
