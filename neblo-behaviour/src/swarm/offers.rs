//! The publications that programs offer. The behaviour passes each to the node, and again after each failure.
//!
//! Once a leader has stored a publication, the node renews it by itself, also over other paths and leaders. It pauses while too few people
//! are online, because a renewal or an answer would then name its publisher.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use futures::FutureExt;
use libp2p_identity::PeerId;
use neblo_protocol::backoff::Backoff;
use neblo_protocol::interface::{Announcement, Answer, Command, Company, Failure, Limit, PublicationId, Token};

use crate::swarm::{
    clock::{Clock, Sleep},
    crowd::{Crowd, Trust},
};

/// Pauses after a failure inside this node. A subgroup is often too small only for a moment, and another try sends nothing.
const PAUSE: Backoff = Backoff { first: Duration::from_millis(250), longest: Duration::from_secs(2) };
/// Pauses after a leader has refused. It may have no room for thousands of publications, and each try loads three relays.
const PAUSE_IF_REFUSED: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(120) };

/// The state of an `Offer`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OfferState {
    /// No leader has the publication at the moment. The node is announcing it.
    Announcing,
    /// A leader has it, so others can find it.
    Held,
    /// The last try has failed. The node tries again, unless it has [stopped](Failure::Closed), or the publication has
    /// [expired](Failure::Invalid).
    Failed(Failure),
}

/// Whether a publication hides this node.
#[derive(Clone, Debug)]
pub(super) enum Anonymity {
    /// It needs four people, unless it trusts all who are online.
    Hidden(Trust),
    None,
}

impl Anonymity {
    fn to_announce(&self, token: Token, announcement: Announcement, company: &Company) -> Command<PeerId> {
        match self {
            Self::None => Command::AnnounceOpenly { token, announcement },
            Self::Hidden(trust) => Command::Announce { token, announcement, allow_weak: trust.holds(company) },
        }
    }

    fn find_pause_reason(&self, crowd: &Crowd) -> Option<Failure> {
        match self {
            Self::None => None,
            Self::Hidden(trust) => crowd.find_pause_reason(trust),
        }
    }

    /// Returns whether a later offer of the same publication brings a consent that replaces this one.
    fn is_relaxed_by(&self, later: &Self) -> bool {
        matches!(
            (self, later),
            (Self::Hidden(Trust::Nobody | Trust::Named(_)), Self::Hidden(Trust::Named(_) | Trust::Everybody))
        )
    }
}

/// A publication that a program wants to be announced.
#[derive(Debug)]
pub(super) struct WantedOffer {
    state: OfferState,
    expiry_day: u32,
    /// `None` once a leader has stored it.
    announcement: Option<Box<Announcement>>,
    anonymity: Anonymity,
    is_paused: bool,
    /// Whether its row stays when its last offer ends.
    pub(super) lingers: bool,
    /// Number of its offers.
    offers: usize,
    /// The number of its commands.
    token: Token,
    since: Instant,
    failures: u32,
    retry_at: Option<Instant>,
    /// Tasks that wait for another state.
    wakers: Vec<Waker>,
}

impl WantedOffer {
    /// Returns its state at a time in seconds since 1970. Leaders drop a row after its last day, and tell nobody.
    pub(super) fn find_state(&self, unix: u64) -> OfferState {
        if u64::from(self.expiry_day) < unix / 86_400 {
            return OfferState::Failed(Failure::Invalid("the day of expiry has passed"));
        }
        self.state.clone()
    }

    /// Whether no leader has stored it within this time.
    pub(super) fn is_late(&self, now: Instant, deadline: Duration) -> bool {
        self.state == OfferState::Announcing
            && self.announcement.is_some()
            && now.saturating_duration_since(self.since) > deadline
    }

    /// Wakes a task after the next try.
    pub(super) fn register(&mut self, waker: &Waker) {
        if !self.wakers.iter().any(|other| other.will_wake(waker)) {
            self.wakers.push(waker.clone());
        }
    }

    fn set_state(&mut self, state: OfferState) {
        self.state = state;
        std::mem::take(&mut self.wakers).into_iter().for_each(Waker::wake);
    }

    fn to_command(&self, crowd: &Crowd) -> Option<Command<PeerId>> {
        Some(self.anonymity.to_announce(self.token, Announcement::clone(self.announcement.as_ref()?), &crowd.company))
    }
}

/// All offered publications. Each list grows only with the offers that the program holds.
#[derive(Debug, Default)]
pub(super) struct Offers {
    clock: Clock,
    /// They are boxed, because up to half of a map's places are empty.
    wanted_offers: HashMap<PublicationId, Box<WantedOffer>>,
    tokens: HashMap<Token, PublicationId>,
    /// The publications of paused listeners, each with the reason. The node neither announces nor serves them.
    suspended: HashMap<PublicationId, Failure>,
    /// The publications of listeners, which decide for themselves when to pause.
    with_listener: HashSet<PublicationId>,
    /// The people at the last review.
    crowd: Crowd,
    /// The offers that a leader has stored since then.
    unreviewed: Vec<PublicationId>,
    retries: BTreeSet<(Instant, PublicationId)>,
    /// Runs until the first retry.
    timer: Option<(Instant, Sleep)>,
    /// Commands that the behaviour has not taken yet.
    commands: Vec<Command<PeerId>>,
    answers: u64,
    losses: u64,
    is_closed: bool,
}

impl Offers {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, ..Self::default() }
    }

    /// Counts the answers that may have changed the state of an offer.
    pub(super) fn count_answers(&self) -> u64 {
        self.answers
    }

    /// Counts the events after which an offer may no longer be held. Only the end of its last day is not among them.
    pub(super) fn count_losses(&self) -> u64 {
        self.losses
    }

    /// Adds an offer. Several offers of one publication share one entry. It accepts weak anonymity if one of them has. The first decides whether it hides at all.
    pub(super) fn add(&mut self, id: PublicationId, announcement: Announcement, anonymity: Anonymity, token: Token) {
        if self.is_closed {
            return;
        }
        let wanted_offer = self.wanted_offers.entry(id).or_insert_with(|| {
            Box::new(WantedOffer {
                state: OfferState::Announcing,
                expiry_day: announcement.expiry_day,
                announcement: Some(Box::new(announcement)),
                anonymity: anonymity.clone(),
                is_paused: false,
                lingers: false,
                offers: 0,
                token,
                since: self.clock.now(),
                failures: 0,
                retry_at: None,
                wakers: Vec::new(),
            })
        });
        self.tokens.insert(wanted_offer.token, id);
        wanted_offer.offers += 1;
        let has_paused = wanted_offer.retry_at.take().is_some_and(|at| self.retries.remove(&(at, id)));
        let is_relaxed = wanted_offer.anonymity.is_relaxed_by(&anonymity);
        if is_relaxed {
            wanted_offer.anonymity = anonymity;
        }
        if let Some(reason) = self.suspended.get(&id) {
            wanted_offer.state = OfferState::Failed(reason.clone());
            return;
        }
        if wanted_offer.offers == 1 || has_paused || is_relaxed {
            self.commands.extend(wanted_offer.to_command(&self.crowd));
        }
        if wanted_offer.announcement.is_some() {
            // The new offer waits for a try of its own.
            wanted_offer.state = OfferState::Announcing;
        } else {
            self.review_offer(id);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wanted_offers.is_empty()
    }

    pub(super) fn set_has_listener(&mut self, id: PublicationId, has_listener: bool) {
        if has_listener {
            self.with_listener.insert(id);
        } else {
            self.with_listener.remove(&id);
        }
    }

    /// Lets all offers that have a named consent need four people.
    pub(super) fn end_consents(&mut self) {
        for wanted_offer in self.wanted_offers.values_mut() {
            if let Anonymity::Hidden(trust @ Trust::Named(_)) = &mut wanted_offer.anonymity {
                *trust = Trust::Nobody;
            }
        }
        self.review_all();
    }

    /// Pauses and resumes publications as these people demand. Returns whether commands wait for the node.
    pub(super) fn review(&mut self, crowd: &Crowd) -> bool {
        let unreviewed = std::mem::take(&mut self.unreviewed);
        let has_changed = self.crowd != *crowd;
        let may_pause = self.crowd.too_few.is_some() || crowd.too_few.is_some();
        if has_changed {
            self.crowd = crowd.clone();
        }
        if has_changed && may_pause {
            self.review_all();
        } else {
            unreviewed.into_iter().for_each(|id| self.review_offer(id));
        }
        !self.commands.is_empty()
    }

    fn review_all(&mut self) {
        // The order of a hash map would keep a test's seed from repeating.
        let ids: BTreeSet<_> = self.wanted_offers.keys().copied().collect();
        ids.into_iter().for_each(|id| self.review_offer(id));
    }

    /// An offer that no leader has stored yet needs no `Resume`. It goes on trying, and fails while the people are too few.
    fn review_offer(&mut self, id: PublicationId) {
        let Some(wanted_offer) = self.wanted_offers.get_mut(&id) else { return };
        if self.with_listener.contains(&id) {
            return;
        }
        let reason = wanted_offer.anonymity.find_pause_reason(&self.crowd);
        let is_stored = wanted_offer.announcement.is_none();
        let was_paused = std::mem::replace(&mut wanted_offer.is_paused, reason.is_some() && is_stored);
        match reason {
            Some(reason) => {
                if !was_paused {
                    self.commands.push(Command::Pause { publication: id });
                }
                if is_stored {
                    self.losses += 1;
                    wanted_offer.set_state(OfferState::Failed(reason));
                }
            }
            None if was_paused => {
                self.commands.push(Command::Resume { publication: id });
                wanted_offer.set_state(OfferState::Announcing);
            }
            None => {}
        }
    }

    /// Removes an offer. After the last one, the node withdraws the publication.
    pub(super) fn remove(&mut self, id: PublicationId) {
        let Some(wanted_offer) = self.wanted_offers.get_mut(&id) else { return };
        wanted_offer.offers -= 1;
        if wanted_offer.offers == 0 {
            self.tokens.remove(&wanted_offer.token);
            if let Some(at) = wanted_offer.retry_at {
                self.retries.remove(&(at, id));
            }
            // Nobody waits for the answer.
            let withdrawal = Command::Withdraw { token: 0, publication: id };
            self.commands.push(if wanted_offer.lingers { Command::Abandon { publication: id } } else { withdrawal });
            self.wanted_offers.remove(&id);
        }
    }

    /// Stops serving a publication until [`resume`](Self::resume), as if the node had gone. Later offers of it are suspended too.
    pub(super) fn suspend(&mut self, id: PublicationId, announcement: Announcement, reason: Failure) {
        if self.suspended.insert(id, reason.clone()).is_none() {
            self.commands.push(Command::Abandon { publication: id });
        }
        if let Some(wanted_offer) = self.wanted_offers.get_mut(&id) {
            wanted_offer.retry_at.take().map(|at| self.retries.remove(&(at, id)));
            self.losses += 1;
            wanted_offer.announcement = Some(Box::new(announcement));
            wanted_offer.set_state(OfferState::Failed(reason));
        }
    }

    pub(super) fn resume(&mut self, id: PublicationId) {
        if let Some(wanted_offer) = self.suspended.remove(&id).and_then(|_| self.wanted_offers.get_mut(&id)) {
            (wanted_offer.since, wanted_offer.failures) = (self.clock.now(), 0);
            wanted_offer.set_state(OfferState::Announcing);
            self.commands.extend(wanted_offer.to_command(&self.crowd));
        }
    }

    /// Returns `None` once the behaviour has ended.
    pub(super) fn find(&mut self, id: PublicationId) -> Option<&mut WantedOffer> {
        self.wanted_offers.get_mut(&id).map(Box::as_mut)
    }

    /// Takes the commands for the node, also those of retries that are due.
    pub(super) fn take_commands(&mut self, cx: &mut Context<'_>) -> Vec<Command<PeerId>> {
        while let Some(&(at, id)) = self.retries.first() {
            let pause = at.saturating_duration_since(self.clock.now());
            if !pause.is_zero() {
                self.timer.take_if(|(until, _)| *until != at);
                let (_, timer) = self.timer.get_or_insert_with(|| (at, self.clock.sleep(pause)));
                if timer.poll_unpin(cx).is_pending() {
                    break;
                }
            }
            self.retries.pop_first();
            if let Some(wanted_offer) = self.wanted_offers.get_mut(&id) {
                wanted_offer.retry_at = None;
                self.commands.extend(wanted_offer.to_command(&self.crowd));
            }
        }
        self.take_queued_commands()
    }

    /// Takes the commands for the node, but starts no retry.
    pub(super) fn take_queued_commands(&mut self) -> Vec<Command<PeerId>> {
        std::mem::take(&mut self.commands)
    }

    /// Records the node's answer to a command. Returns whether a retry now waits for [`take_commands`](Self::take_commands).
    pub(super) fn on_answer(&mut self, token: Token, answer: Answer) -> bool {
        let id = self.tokens.get(&token).filter(|id| !self.suspended.contains_key(id));
        let Some((id, wanted_offer)) = id.and_then(|id| Some((*id, self.wanted_offers.get_mut(id)?))) else {
            return false;
        };
        if let Some(at) = wanted_offer.retry_at.take() {
            self.retries.remove(&(at, id));
        }
        self.answers += 1;
        match answer {
            Answer::Failed(failure) if wanted_offer.announcement.is_some() => {
                let pause = if failure == Limit::LeaderRows.into() { PAUSE_IF_REFUSED } else { PAUSE };
                let at = self.clock.now() + pause.after(wanted_offer.failures);
                (wanted_offer.retry_at, wanted_offer.failures) = (Some(at), wanted_offer.failures.saturating_add(1));
                wanted_offer.set_state(OfferState::Failed(failure));
                return self.retries.insert((at, id));
            }
            Answer::Announced(_) => {
                wanted_offer.announcement = None;
                wanted_offer.set_state(OfferState::Held);
                self.unreviewed.push(id);
            }
            _ => {}
        }
        false
    }

    /// Records that a leader has a publication again.
    pub(super) fn on_held(&mut self, id: PublicationId) {
        // Before the first answer, the event may be about an earlier offer that is being withdrawn.
        if let Some(wanted_offer) = self
            .wanted_offers
            .get_mut(&id)
            .filter(|wanted_offer| wanted_offer.announcement.is_none() && !wanted_offer.is_paused)
        {
            self.answers += 1;
            wanted_offer.set_state(OfferState::Held);
        }
    }

    /// Records the end of the publishing path, or of the open one. The leader drops all publications, and the node announces them over the next path.
    pub(super) fn on_path_lost(&mut self, is_open: bool) {
        self.losses += 1;
        let on_path = self
            .wanted_offers
            .values_mut()
            .filter(|wanted_offer| matches!(wanted_offer.anonymity, Anonymity::None) == is_open);
        let held = on_path.filter(|wanted_offer| wanted_offer.state == OfferState::Held);
        held.for_each(|wanted_offer| wanted_offer.state = OfferState::Announcing);
    }

    /// Ends all offers, because the behaviour ends.
    pub(super) fn close(&mut self) {
        let open = std::mem::replace(self, Self { is_closed: true, ..Self::default() });
        open.wanted_offers.into_values().flat_map(|wanted_offer| wanted_offer.wakers).for_each(Waker::wake);
    }
}
