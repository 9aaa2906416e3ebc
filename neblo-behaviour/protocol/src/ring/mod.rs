//! The ring decides who owns an overlay address (NEBLO paper §2, rules of design D2).
//!
//! [`Ring`] uses neither time nor randomness, so a model checker can compare its states. The `link` part detects deaths.
//!
//! 1. A newcomer sends [`Join`] to the owner of its address. The owner answers with [`Joined`], and gives it a part of its range.
//! 2. In each round, a member sends [`Ask`] to its first successor, and copies the successors from its [`Neighbours`]. Then it sends
//!    [`Notify`], so that the successor knows its predecessor. A [`Nudge`] asks the predecessor to start its round now.
//! 3. A leaving member offers its range with [`Give`]. The new owner answers `Accepted`. The old one sends its data, then `Migrated`.
//!
//! | a member | in |
//! |---|---|
//! | joins and leaves | `joining`, `leaving` |
//! | knows its neighbours | `stabilise`, `successors`; `roster` in a ring of up to eight members |
//! | owns a range | `own_range`, `epochs`, `epoch_ack` |
//! | hands ranges over | `handover`, `outgoing`, `incoming` |
//! | finds the next hop to an address | `routing`, `fingers`, `level` |
//! | merges its ring with another | `ring_merge` |

mod epoch_ack;
mod epochs;
mod fingers;
mod handover;
mod ideal;
mod incoming;
mod interface;
mod joining;
mod leaving;
mod level;
mod message;
mod outgoing;
mod own_range;
mod ring_merge;
mod roster;
mod rounds;
mod routing;
mod stabilise;
mod successors;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use fingers::{Finger, Fingers};
pub use interface::{RingEvent, RingInput, RingTimer};
pub use level::Level;
pub use message::*;
pub use rounds::Rounds;
pub use routing::Hop;

use super::context::{Contact, Ctx, Part, Peer};
use crate::address::AddrRange;
use derive_where::derive_where;
use epoch_ack::EpochAck;
use epochs::Epochs;
use incoming::IncomingRanges;
use leaving::Leaving;
use outgoing::OutgoingRanges;
use own_range::{CLAIM_AFTER, OwnRange};
use roster::{Departure, SmallRing};
use stabilise::Question;
use successors::Successors;

/// Time-out for a question to another member. It does not mean a death.
///
/// Tuned by hand: longer than three unanswered probes, which reveal a death sooner.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// A peer's progress in joining the ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase<P> {
    #[default]
    Outside,
    Joining {
        request: u64,
        /// The peer that this one has asked to let it in. `None` while it looks for the owner of its address.
        target: Option<P>,
    },
    Member,
}

/// Two rules of design D2. The model checker can switch them off, to show that they are needed. No setting can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    /// Rule 5: contact a member before adopting it.
    pub contact_first: bool,
    /// Rule 6: answer "busy" while an own question is open.
    pub busy: bool,
}

impl Default for Rules {
    fn default() -> Self {
        Self { contact_first: true, busy: true }
    }
}

/// Settings of a peer. They stay when it joins another ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Settings {
    /// Number of successors to keep: r in design D2.
    max_successors: usize,
    rules: Rules,
    /// Wait before a member inherits a pending range.
    claim_after: Duration,
    /// Whether the application keeps data at this member's addresses.
    has_data: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self { max_successors: MAX_SUCCESSORS, rules: Rules::default(), claim_after: CLAIM_AFTER, has_data: false }
    }
}

/// A peer's place in the ring.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[derive_where(Default; P: Peer)]
pub struct Ring<P> {
    phase: Phase<P>,
    /// This peer's own place, once it joins.
    me: Option<Principal<P>>,

    // Neighbours
    predecessor: Option<Principal<P>>,
    successors: Successors<P>,
    question: Option<Question<P>>,
    /// The owner of this member's address in another ring. This member asks it once no other question is open.
    other_ring_owner: Option<Contact<P>>,

    // This member's range
    own_range: OwnRange<P>,
    epochs: Epochs,
    epoch_ack: EpochAck<P>,
    /// The range that this member owned before its ring merged into another one, and its epoch.
    former_range: Option<(AddrRange, u64)>,

    // Ranges that get another owner
    outgoing: OutgoingRanges<P>,
    incoming: IncomingRanges<P>,
    leaving: Option<Leaving>,

    /// All members, while the ring is small.
    roster: Option<Roster<P>>,
    small_ring: SmallRing<P>,

    settings: Settings,
    /// The last number given to a message or timer.
    last_request: u64,
}

impl<P: Peer> Part<P> for Ring<P> {
    type Message = RingMessage<P>;
    type Timer = RingTimer;
    type Event = RingEvent<P>;
}

type RingCtx<'a, P> = Ctx<'a, P, Ring<P>>;

impl<P: Peer> Ring<P> {
    /// Creates a peer outside any ring.
    ///
    /// `claim_after` is how long a member needs to notice that all its successors are dead.
    pub fn new(claim_after: Duration) -> Self {
        Self { settings: Settings { claim_after, ..Settings::default() }, ..Self::default() }
    }

    /// Creates a peer with `r` successors (1 to 8) and these rules, for the model checker.
    ///
    /// Successors know epochs at once, to limit the number of states.
    pub fn with_rules(r: usize, rules: Rules) -> Self {
        let settings = Settings { max_successors: r.clamp(1, MAX_SUCCESSORS), rules, ..Settings::default() };
        Self { settings, epoch_ack: EpochAck::new(u64::MAX), ..Self::default() }
    }

    /// Handles a message.
    pub fn on_message(&mut self, ctx: &mut RingCtx<'_, P>, from: P, message: RingMessage<P>) {
        match message {
            RingMessage::Join(join) => self.on_join(ctx, from, join),
            RingMessage::Joined(joined) => self.on_joined(ctx, from, joined),
            RingMessage::NotJoined(not) => self.on_not_joined(ctx, from, not),
            RingMessage::Roster(roster) => self.on_roster(ctx, from, roster),
            RingMessage::Ask(ask) => self.on_ask(ctx, from, ask),
            RingMessage::Neighbours(answer) => self.on_neighbours(ctx, from, answer),
            RingMessage::Notify(notify) => self.on_notify(ctx, from, notify),
            RingMessage::Nudge(nudge) => self.on_nudge(ctx, from, &nudge),
            RingMessage::Give(give) => self.on_give(ctx, from, &give),
            RingMessage::Accepted(step) => self.on_accepted(ctx, from, &step),
            RingMessage::Refused(step) => self.on_refused(ctx, from, &step),
            RingMessage::Migrating(step) => self.on_migrating(from, &step),
            RingMessage::Migrated(step) => self.on_migrated(ctx, from, step),
            RingMessage::Settled(step) => self.on_settled(ctx, from, &step),
            RingMessage::Hear(hear) => self.on_hear(ctx, from, hear),
            RingMessage::Heard(hear) => self.on_heard(ctx, from, hear),
        }
        self.send_deferred(ctx);
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut RingCtx<'_, P>, timer: RingTimer) {
        match timer {
            RingTimer::Stabilise => self.stabilise(ctx),
            RingTimer::AbandonQuestion(request) => self.abandon_question(ctx, request),
            RingTimer::RetryBusy(request) => self.retry_busy(ctx, request),
            RingTimer::RetryJoin(request) => self.locate_again(ctx, request),
            RingTimer::RemoveNewcomer(incarnation) => self.remove_newcomer(ctx, incarnation),
            RingTimer::RepeatOffers => self.repeat_offers(ctx),
            RingTimer::InheritPending(number) => self.inherit_pending(ctx, number),
            RingTimer::RepeatEpoch(epoch) => self.repeat_epoch(ctx, epoch),
            RingTimer::ForgetEpoch(epoch) => self.forget_epoch(epoch),
            RingTimer::RestoreData(epoch) => self.restore_unless_flowing(ctx, epoch),
        }
        self.send_deferred(ctx);
    }

    /// Handles a death.
    pub fn on_peer_dead(&mut self, ctx: &mut RingCtx<'_, P>, peer: P) {
        if self.roster.is_some() {
            self.remove_from_roster(ctx, peer, Departure::Died);
        } else {
            self.remove_neighbour(ctx, peer);
        }
        self.send_deferred(ctx);
    }

    /// Updates this peer's own transport addresses.
    pub fn set_contact(&mut self, ctx: &mut RingCtx<'_, P>, contact: Contact<P>) {
        if let Some(me) = &mut self.me {
            me.contact = contact;
        }
        self.send_deferred(ctx);
    }

    /// Handles an input that is a value, as the model checker has it.
    pub fn handle(&mut self, ctx: &mut RingCtx<'_, P>, input: RingInput<P>) {
        match input {
            RingInput::CreateRing { me } => self.create_ring(ctx, me),
            RingInput::Join { me } => self.join(ctx, me),
            RingInput::Located(owner) => self.send_join(ctx, &owner),
            RingInput::NotLocated => self.retry_join(ctx),
            RingInput::Leave => self.leave(ctx),
            RingInput::Migrated { epoch } => self.on_data_sent(ctx, epoch),
            RingInput::OtherRing(owner) => self.on_other_ring(ctx, owner),
            RingInput::Received(from, message) => self.on_message(ctx, from, message),
            RingInput::Expired(timer) => self.on_timer(ctx, timer),
            RingInput::Dead(peer) => self.on_peer_dead(ctx, peer),
            RingInput::Contact(contact) => self.set_contact(ctx, contact),
        }
    }

    /// Asks the other ring's owner once no question is open, and announces a new epoch. Every input ends with this if it can change
    /// either.
    fn send_deferred(&mut self, ctx: &mut RingCtx<'_, P>) {
        if self.question.is_none()
            && let Some(owner) = self.other_ring_owner.take()
        {
            self.on_other_ring(ctx, owner);
        }
        self.send_new_epoch(ctx);
    }

    /// Numbers questions from the start again while no answer is pending. States that differ only in this number then become equal.
    pub fn renumber(&mut self) {
        if self.question.is_none() && self.pending_range().is_none() && !self.is_joining() {
            self.last_request = 0;
        }
    }

    /// Returns whether this member waits for an answer that may change its neighbours.
    pub fn is_asking(&self) -> bool {
        self.question.is_some()
    }

    /// Returns whether this peer is a member.
    pub fn is_member(&self) -> bool {
        self.phase == Phase::Member
    }

    /// Returns whether this peer is joining.
    pub fn is_joining(&self) -> bool {
        matches!(self.phase, Phase::Joining { .. })
    }

    /// Returns whether this peer waits for an answer from `peer` to its request to join.
    pub fn is_asked_to_let_in(&self, peer: P) -> bool {
        matches!(self.phase, Phase::Joining { target, .. } if target == Some(peer))
    }

    /// Returns whether this member is leaving.
    pub fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// Returns whether this member knows no other one.
    pub fn is_alone(&self) -> bool {
        self.is_member() && self.successors.is_empty()
    }

    /// Returns whether the ring is small, so that a roster names all members.
    pub fn is_small(&self) -> bool {
        self.roster.is_some()
    }

    /// Returns this peer's own place, once it joins.
    pub fn me(&self) -> Option<&Principal<P>> {
        self.me.as_ref()
    }

    /// Returns the predecessor, if known.
    pub fn predecessor(&self) -> Option<&Principal<P>> {
        self.predecessor.as_ref()
    }

    /// Returns the successors, nearest first.
    pub fn successors(&self) -> &[Principal<P>] {
        &self.successors
    }

    /// Returns this member's range and epoch, unless it has given the range away.
    pub fn range(&self) -> Option<(AddrRange, u64)> {
        let is_owner = self.is_member() && !self.has_given_all();
        is_owner.then(|| (self.own_range.range(), self.epochs.own()))
    }

    /// Returns the members to stay connected to: the first successors, the predecessor, and partners in handovers.
    pub fn neighbours(&self) -> impl Iterator<Item = &Contact<P>> {
        // A small ring connects all its members. Later, three successors are enough: when two die, the third is connected already.
        let small = self.roster.iter().flat_map(|roster| roster.members.iter());
        let small = small.filter(|member| self.me.as_ref().is_none_or(|me| me.contact != member.contact));
        let nearest = if self.roster.is_some() { self.settings.max_successors } else { 3 };
        let others = self.successors.iter().take(nearest).chain(&self.predecessor);
        let question_peer = self.question.as_ref().and_then(Question::contact);
        small.chain(others).chain(self.partners()).map(|principal| &principal.contact).chain(question_peer)
    }

    /// Lists the neighbours without which this member cannot keep its place. Messages reach all others from successor to successor.
    pub(crate) fn list_essential(&self) -> impl Iterator<Item = P> {
        let roster = self.roster.iter().flat_map(|roster| roster.members.iter());
        let is_founder = roster.clone().next().is_some_and(|founder| self.me.as_ref().is_some_and(|me| founder.is(me)));
        let of_roster = roster.take(if is_founder { usize::MAX } else { 1 });
        let members =
            self.successors.first().into_iter().chain(&self.predecessor).chain(self.partners()).chain(of_roster);
        let asked = self.question.iter().map(|question| question.to.peer);
        members.map(|member| member.contact.peer).chain(asked)
    }

    /// Returns whether a neighbour is only a spare successor. The member before it reports its death.
    pub fn is_spare(&self, peer: P) -> bool {
        let is = |principal: &Principal<P>| principal.contact.peer == peer;
        self.roster.is_none()
            && self.successors.iter().skip(1).any(is)
            && !self.predecessor.as_ref().is_some_and(is)
            && !self.partners().any(is)
            && self.question.as_ref().is_none_or(|question| question.to.peer != peer)
    }

    fn fresh_request(&mut self) -> u64 {
        self.last_request = self.last_request.wrapping_add(1);
        self.last_request
    }

    /// Forgets the ring, but keeps settings and numbers that must never fall.
    fn reset(&mut self) {
        let Self { settings, last_request, epochs, former_range, .. } = *self;
        let epoch_ack = self.epoch_ack.renew();
        *self = Self { settings, last_request, epochs, epoch_ack, former_range, ..Self::default() };
    }

    fn emit_range(&self, ctx: &mut RingCtx<'_, P>) {
        if let Some((range, epoch)) = self.range() {
            ctx.out.emit(RingEvent::Range { range, epoch });
        }
    }
}
