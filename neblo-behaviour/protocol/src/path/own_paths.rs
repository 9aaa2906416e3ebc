//! The paths of this peer: one each for publishing, searching and downloading (design D10).
//!
//! ```text
//!           its wait is over             Opened
//! Waiting ────────────────────▶ Building ───────▶ Ready
//!    ▲                              │               │
//!    └────────────── Broken ────────┴───────────────┘
//! ```
//!
//! If path setup takes too long, the owner starts again at once. It also rebuilds a ready path at once after the first few breaks.
//!
//! A path in use may have a successor, and older ones stay open for a while. [`Role`] tells them apart.

use std::time::Duration;

use derive_where::derive_where;

use super::breaks::DOUBTED_AFTER;
use super::first_relays::Candidates;
use super::next_hop::Shape;
use super::relay_table::LinkEnd;
use super::{Open, PathCtx, PathEvent, PathMessage, PathTimer, Paths, View, send_broken_to_leader};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::context::{Contact, Peer, Time, random_bytes};
use crate::interface::Purpose;
use crate::timers::TimerTable;

/// Time-out for the first path setup. Each failure extends it by half.
///
/// Tuned by hand: several dials in a row fit, and a dead relay costs little time.
const SETUP_WITHIN: Duration = Duration::from_millis(1_500);
/// Longest time-out for path setup.
const LONGEST_SETUP: Duration = Duration::from_secs(8);
/// Waits after refused path setups.
const RETRY: Backoff = Backoff { first: Duration::from_millis(100), longest: Duration::from_secs(10) };

/// Weight of one answer in a path's success rate. Tuned by hand: two missing answers in a row bring it below [`LEAST_SUCCESS`].
const ANSWER_WEIGHT: f32 = 0.3;
/// Success rate below which the owner rebuilds a path, because a relay may drop everything.
const LEAST_SUCCESS: f32 = 0.5;

enum State<P> {
    /// The path waits for its next setup, or for a member that can relay.
    Waiting {
        /// Number of failed setups in a row.
        failures: u32,
    },
    /// The path has broken too often, and waits so that nobody can force many new ones.
    Delayed,
    /// The owner has sent `Open` to the first relay, and waits for `Opened`.
    Building { first: LinkEnd<P>, failures: u32 },
    /// The path carries messages.
    Ready {
        first: LinkEnd<P>,
        /// Average success of requests, from 0 to 1.
        success: f32,
        /// Whether it is due for early replacement, because the subgroup has grown.
        hastened: bool,
    },
}

/// The present use of an own path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It carries requests, once it is ready.
    InUse,
    /// It replaces the path in use as soon as it is ready.
    Next {
        /// Whether the other path is just old.
        due_to_age: bool,
    },
    /// Another path has replaced it. It closes at this time.
    Replaced { closes_at: Time },
    /// It leads to a subgroup that this peer has left. It closes with the next report of breaks.
    Former,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokenBy {
    /// The first relay has died.
    DeadFirstRelay,
    /// The link to the first relay was reset. The relay can force a reset, so this counts like any other break.
    ResetLink,
    /// Any relay on the path, perhaps on purpose. Each such break makes the owner wait longer.
    AnyRelay,
}

/// One of this peer's own paths.
pub(super) struct OwnPath<P> {
    pub(super) purpose: Purpose,
    pub(super) role: Role,
    state: State<P>,
    pub(super) subgroup: OverlayAddr,
    pub(super) leader: P,
    /// The last key of that leader that this peer could use. A ready path has one.
    pub(super) leader_key: Option<[u8; 32]>,
    /// Whether `Opened` has come, and the path waits only for that key.
    awaits_key: bool,
    /// Number of possible relays at path setup. The owner replaces the path once there are twice as many.
    relays_at_setup: usize,
    /// The kind of path that the subgroup allowed at path setup.
    shape: Shape,
    /// The first relay that the owner chose at path setup. Among few members, the path may skip it.
    first_relay: Option<P>,
    pub(super) set_up_at: Time,
    /// The repair secret of the first relay (design D11).
    repair_secret: [u8; 16],
    /// The X25519 key pair to which the leader seals its replies.
    pub(super) secret: [u8; 32],
    pub(super) public: [u8; 32],
    /// Number of paths in a row that this peer abandoned for lack of answers.
    abandoned_in_a_row: u8,
}

impl<P: Peer> OwnPath<P> {
    pub(super) fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready { .. })
    }
    /// Returns the link to the first relay, once path setup has begun.
    fn link(&self) -> Option<&LinkEnd<P>> {
        match &self.state {
            State::Waiting { .. } | State::Delayed => None,
            State::Building { first, .. } | State::Ready { first, .. } => Some(first),
        }
    }
    /// Returns the same link, once the path is ready.
    pub(super) fn ready_link(&self) -> Option<&LinkEnd<P>> {
        self.link().filter(|_| self.is_ready())
    }
    pub(super) fn first(&self) -> Option<&Contact<P>> {
        self.link().map(|first| &first.contact)
    }
    /// Returns the first relay, even if the path skips it, unless the path waits for its next setup.
    pub(super) fn first_relay(&self) -> Option<P> {
        self.first().and(self.first_relay)
    }
    pub(super) fn is_at(&self, first: P, id: u64) -> bool {
        self.link().is_some_and(|link| link.contact.peer == first && link.id == id)
    }
    pub(super) fn goes_through(&self, first: P) -> bool {
        self.first().is_some_and(|contact| contact.peer == first)
    }
    /// Records an answer from the leader.
    pub(super) fn record_answer(&mut self) {
        if let State::Ready { success, .. } = &mut self.state {
            *success += ANSWER_WEIGHT * (1.0 - *success);
        }
        self.abandoned_in_a_row = 0;
    }
    /// Tells the relays to close the path.
    pub(super) fn close(&self, ctx: &mut PathCtx<'_, P>) {
        if let Some(first) = self.link() {
            send_broken_to_leader(ctx, &first.contact, first.id);
        }
    }
    /// Returns whether the path leads to the leader in this view. A path without relays fits only while there are none.
    ///
    /// Another key of the same leader does not count. Otherwise a leader could show one member a new key and watch whose paths restart.
    pub(super) fn fits(&self, view: &View<P>) -> bool {
        let is_same_leader = self.subgroup == view.subgroup && self.leader == view.leader.peer;
        is_same_leader && (self.relays_at_setup > 0 || view.relays.is_empty())
    }
    /// Returns whether the subgroup has outgrown this path. In a small subgroup, a path goes back and forth between the same
    /// members.
    fn is_outgrown(&self, relays: usize) -> bool {
        relays >= 2 * self.relays_at_setup && self.relays_at_setup > 0
    }
    /// Marks a ready path for early replacement. Returns whether this is the first time.
    pub(super) fn hasten(&mut self) -> bool {
        match &mut self.state {
            State::Ready { hastened, .. } => !std::mem::replace(hastened, true),
            _ => false,
        }
    }
}

/// All paths of this peer. For each purpose, one is in use.
#[derive_where(Default)]
pub(super) struct OwnPaths<P>(Vec<OwnPath<P>>);

impl<P: Peer> OwnPaths<P> {
    pub(super) fn iter(&self) -> std::slice::Iter<'_, OwnPath<P>> {
        self.0.iter()
    }

    /// Returns the paths in use.
    pub(super) fn in_use(&self) -> impl Iterator<Item = &OwnPath<P>> {
        self.iter().filter(|path| path.role == Role::InUse)
    }

    pub(super) fn get(&self, purpose: Purpose) -> Option<&OwnPath<P>> {
        self.in_use().find(|path| path.purpose == purpose)
    }

    pub(super) fn get_mut(&mut self, purpose: Purpose) -> Option<&mut OwnPath<P>> {
        self.0.iter_mut().find(|path| path.role == Role::InUse && path.purpose == purpose)
    }

    /// Returns the successor of the path in use.
    pub(super) fn next_mut(&mut self, purpose: Purpose) -> Option<&mut OwnPath<P>> {
        self.0.iter_mut().find(|path| matches!(path.role, Role::Next { .. }) && path.purpose == purpose)
    }

    /// Returns the path with this link to its first relay.
    pub(super) fn at_mut(&mut self, first: P, id: u64) -> Option<&mut OwnPath<P>> {
        self.0.iter_mut().find(|path| path.is_at(first, id))
    }

    pub(super) fn add(&mut self, path: OwnPath<P>) {
        self.0.push(path);
    }

    /// Removes and returns these paths, the oldest first.
    pub(super) fn take(&mut self, which: impl Fn(&OwnPath<P>) -> bool) -> Vec<OwnPath<P>> {
        self.0.extract_if(.., |path| which(path)).collect()
    }

    /// Removes and returns the oldest of these paths, if there are more than `most`.
    pub(super) fn take_surplus(&mut self, most: usize, which: impl Fn(&OwnPath<P>) -> bool) -> Option<OwnPath<P>> {
        let oldest = self.iter().position(&which)?;
        (self.iter().filter(|path| which(path)).count() > most).then(|| self.0.remove(oldest))
    }

    /// Removes and returns the path in use.
    pub(super) fn take_used(&mut self, purpose: Purpose) -> Option<OwnPath<P>> {
        self.take(|path| path.role == Role::InUse && path.purpose == purpose).pop()
    }
}

impl<P: Peer> Paths<P> {
    /// Starts a path for a purpose now. The node rebuilds it whenever it breaks.
    pub fn open_path(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        self.timers.stop(PathTimer::StartPath(purpose));
        if self.wanted.insert(purpose) {
            match self.own.take_used(purpose) {
                Some(mut joining) if joining.is_ready() => {
                    // It closes some time after the new path is ready.
                    joining.role = Role::Replaced { closes_at: Time(u64::MAX) };
                    self.own.add(joining);
                }
                Some(joining) => joining.close(ctx),
                None => {}
            }
            self.build(ctx, purpose, 0);
        }
    }

    /// Returns whether the first relay of the ready path for a purpose is this member, or another node of its user.
    pub(crate) fn is_watched_by(&self, purpose: Purpose, member: P) -> bool {
        let first = self.own.get(purpose).filter(|path| path.is_ready()).and_then(OwnPath::first_relay);
        first.is_some_and(|first| self.people.is_same(first, member))
    }

    /// Abandons all paths of this peer. Relays hear of it later, so that the time does not reveal who left.
    pub fn leave(&mut self, ctx: &mut PathCtx<'_, P>) {
        self.open.close(ctx);
        self.wanted.clear();
        self.timers = TimerTable::default();
        self.abandon_replacements(ctx, None);
        for path in self.own.take(|path| path.role == Role::InUse) {
            self.close_with_report(ctx, &path);
        }
    }

    /// Returns the purpose of the path in use on this link.
    pub(super) fn own_at(&self, first: P, id: u64) -> Option<Purpose> {
        self.own.in_use().find(|path| path.is_at(first, id)).map(|path| path.purpose)
    }

    pub(super) fn build(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, failures: u32) {
        let path = self.set_up(ctx, purpose, Role::InUse, failures);
        self.own.take_used(purpose);
        let Some(path) = path else { return };
        let time_out = (0..failures.min(8)).fold(SETUP_WITHIN, |time, _| time + time / 2).min(LONGEST_SETUP);
        self.timers.set(ctx, time_out, PathTimer::RetryPath(purpose));
        self.own.add(path);
    }

    /// Picks the first relay of a new path. A second publishing path gets another one than all others.
    pub(super) fn choose_first_relay(
        &mut self,
        ctx: &mut PathCtx<'_, P>,
        view: &View<P>,
        is_second: bool,
    ) -> Option<Contact<P>> {
        let candidates = Candidates::new(view, &self.backed_off, &self.people, self.reach).avoiding(&self.avoided.0);
        let pool = self.find_first_pool(&candidates);
        let candidates = candidates.within(&pool);
        let order = self.first_relays.all();
        let first = self.first_relays.choose(ctx.rng, ctx.now, candidates, is_second);
        // With nobody between this peer and the leader, it relays for itself. Both know each other anyway (design D18).
        let is_alone_with_leader = view.relays.is_empty() && view.leader.peer != self.me;
        let first = first.or_else(|| is_alone_with_leader.then(|| Contact::bare(self.me)));
        if self.first_relays.all() != order {
            ctx.out.emit(PathEvent::FirstRelaysChanged);
        }
        first
    }

    /// Starts path setup. Returns `None` without a subgroup.
    pub(super) fn set_up(
        &mut self,
        ctx: &mut PathCtx<'_, P>,
        purpose: Purpose,
        role: Role,
        failures: u32,
    ) -> Option<OwnPath<P>> {
        let view = self.own_view.clone()?;
        let first = self.choose_first_relay(ctx, &view, purpose == Purpose::PublishingAgain);
        let first_relay = first.as_ref().map(|first| first.peer);
        let first_hop = first.map(|first| self.choose_first_hop(ctx, &view, first));
        let (secret, public) = ctx.keys.generate(ctx.rng);
        let id = ctx.rng.next_u64();
        let repair_secret = random_bytes(ctx.rng);
        let state = match first_hop {
            Some((contact, left)) => {
                let open = Open { id, subgroup: view.subgroup, resume: repair_secret, left: Some(left) };
                ctx.out.send(&contact, PathMessage::Open(open));
                ctx.out.emit(PathEvent::SetupBegan(contact.peer));
                State::Building { first: LinkEnd { contact, id }, failures }
            }
            None => State::Waiting { failures },
        };
        Some(OwnPath {
            purpose,
            role,
            state,
            subgroup: view.subgroup,
            leader: view.leader.peer,
            leader_key: view.leader_key,
            awaits_key: false,
            relays_at_setup: view.relays.len(),
            shape: self.find_shape(&view),
            first_relay,
            set_up_at: ctx.now,
            repair_secret,
            secret,
            public,
            abandoned_in_a_row: self.own.get(purpose).map_or(0, |path| path.abandoned_in_a_row),
        })
    }

    pub(super) fn on_own_opened(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let Some(path) = self.own.get_mut(purpose) else { return };
        let State::Building { first, .. } = &path.state else { return };
        self.first_relays.mark_working(first.contact.peer);
        path.state = State::Ready { first: first.clone(), success: 1.0, hastened: false };
        let repair_secret = path.repair_secret;
        self.send_checks(ctx, purpose, repair_secret);
        self.schedule_replacement(ctx, purpose);
        let is_old = |path: &OwnPath<P>| matches!(path.role, Role::Replaced { .. }) && path.purpose == purpose;
        let old_path_works = self.own.iter().any(is_old);
        ctx.out.emit(PathEvent::Ready { purpose, old_path_works });
        self.retry_others(ctx);
        // Somebody may have come or left during the setup.
        if self.own.get(purpose).is_some_and(|path| self.has_wrong_shape(path)) {
            self.check_own(ctx);
        }
    }

    /// Retries refused paths at once, because path setup works again.
    fn retry_others(&mut self, ctx: &mut PathCtx<'_, P>) {
        let refused = self.own.in_use().filter_map(|path| match path.state {
            State::Waiting { failures } if failures > 0 => Some((path.purpose, failures)),
            _ => None,
        });
        for (purpose, failures) in refused.collect::<Vec<_>>() {
            self.retry_after(ctx, purpose, failures, Duration::ZERO);
        }
    }

    /// Rebuilds a broken path behind the same first relay, unless that relay died.
    pub(super) fn rebuild(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, by: BrokenBy) {
        let first = match self.own.get(purpose).map(|path| &path.state) {
            None | Some(State::Waiting { .. } | State::Delayed) => return,
            Some(State::Building { first, failures }) => {
                let (first, failures) = (first.contact.peer, *failures);
                return self.on_setup_refused(ctx, purpose, first, failures);
            }
            Some(State::Ready { first, .. }) => first.contact.peer,
        };
        ctx.out.emit(PathEvent::Lost(purpose));
        match by {
            // All paths broke together with their first relay. Starting them together again would link them.
            BrokenBy::DeadFirstRelay | BrokenBy::ResetLink if self.starts_at_random(purpose) => {
                self.postpone(ctx, purpose)
            }
            BrokenBy::DeadFirstRelay => self.build(ctx, purpose, 0),
            BrokenBy::AnyRelay | BrokenBy::ResetLink => {
                let reaction = self.breaks.entry(purpose).or_default().count_break(ctx.now);
                if reaction.doubt {
                    self.replace_first_relay(ctx, first);
                }
                if reaction.wait.is_zero() {
                    self.build(ctx, purpose, 0);
                } else if let Some(path) = self.own.get_mut(purpose) {
                    path.state = State::Delayed;
                    self.timers.set(ctx, reaction.wait, PathTimer::RetryPath(purpose));
                }
            }
        }
    }

    /// Waits before the next path setup. `failures` counts those before this one.
    fn on_setup_refused(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, first: P, failures: u32) {
        let wait = RETRY.after(failures);
        let failures = failures + 1;
        self.first_relays.record_refusal(first);
        if failures.is_multiple_of(DOUBTED_AFTER) {
            self.replace_first_relay(ctx, first);
        }
        self.retry_after(ctx, purpose, failures, wait);
    }

    /// Uses a spare instead of this first relay, because paths behind it keep failing.
    fn replace_first_relay(&mut self, ctx: &mut PathCtx<'_, P>, first: P) {
        self.first_relays.put_last(first);
        ctx.out.emit(PathEvent::FirstRelaysChanged);
    }

    fn retry_after(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, failures: u32, wait: Duration) {
        if let Some(path) = self.own.get_mut(purpose) {
            path.state = State::Waiting { failures };
            self.timers.set(ctx, wait, PathTimer::RetryPath(purpose));
        }
    }

    /// Returns when the last path starts again that waits because it has broken too often.
    pub(crate) fn find_end_of_break_wait(&self) -> Option<Time> {
        let is_delayed = |path: &&OwnPath<P>| matches!(path.state, State::Delayed);
        let delayed = self.own.in_use().filter(is_delayed);
        delayed.filter_map(|path| self.timers.get(PathTimer::RetryPath(path.purpose))).max()
    }

    /// Records that the leader did not answer a request in time.
    pub fn on_unanswered_request(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let Some(path) = self.own.get_mut(purpose) else { return };
        let State::Ready { success, .. } = &mut path.state else { return };
        *success -= ANSWER_WEIGHT * *success;
        if *success < LEAST_SUCCESS {
            self.replace_silent_path(ctx, purpose);
        }
    }

    /// Replaces a path over which no answers come any more.
    pub fn replace_silent_path(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let Some(path) = self.own.get_mut(purpose) else { return };
        let State::Ready { first, .. } = &path.state else { return };
        send_broken_to_leader(ctx, &first.contact, first.id);
        path.abandoned_in_a_row = path.abandoned_in_a_row.saturating_add(1);
        if path.abandoned_in_a_row > 1 {
            // Two paths in a row behind this first relay gave no answers. It may drop everything.
            self.first_relays.doubt(first.contact.peer);
        }
        self.rebuild(ctx, purpose, BrokenBy::AnyRelay);
    }

    pub(super) fn retry_path(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        let Some(path) = self.own.get(purpose) else { return };
        match path.state {
            State::Ready { .. } => {}
            State::Building { .. } if path.awaits_key => {}
            State::Waiting { failures } => self.build(ctx, purpose, failures),
            State::Delayed => self.build(ctx, purpose, 0),
            State::Building { ref first, failures } => {
                // Close the partial path. A first relay that never answers is a bad one.
                send_broken_to_leader(ctx, &first.contact, first.id);
                let first = first.contact.peer;
                if failures == 0 {
                    self.first_relays.record_refusal(first);
                } else {
                    self.first_relays.doubt(first);
                }
                self.build(ctx, purpose, failures + 1);
            }
        }
    }

    /// Rebuilds paths to a former leader, now or at random times. Replaces outdated ones.
    pub fn check_own(&mut self, ctx: &mut PathCtx<'_, P>) {
        self.take_leader_key(ctx);
        for purpose in self.wanted.clone() {
            let fits = match (self.own.get(purpose), &self.own_view) {
                (Some(path), Some(view)) => path.fits(view),
                (path, view) => path.is_none() && view.is_none(),
            };
            if !fits {
                self.restart(ctx, purpose);
            } else if self.own.get(purpose).is_some_and(|path| path.is_ready() && self.is_outdated(ctx.now, path)) {
                self.replace_outdated(ctx, purpose);
            }
        }
    }

    /// Lets an opened path wait if it has no key for its leader yet. Returns whether it waits.
    pub(super) fn hold_for_key(&mut self, first: P, id: u64) -> bool {
        let Some(path) = self.own.at_mut(first, id) else { return false };
        path.awaits_key = path.leader_key.is_none();
        path.awaits_key
    }

    /// Gives all paths the leader's present key, and completes those that have waited for one.
    fn take_leader_key(&mut self, ctx: &mut PathCtx<'_, P>) {
        let Some(view) = self.own_view.as_ref().filter(|view| view.leader_key.is_some()) else { return };
        let mut opened = Vec::new();
        for path in self.own.0.iter_mut().filter(|path| path.fits(view)) {
            path.leader_key = view.leader_key;
            if std::mem::take(&mut path.awaits_key) {
                opened.extend(path.link().map(|first| (first.contact.peer, first.id)));
            }
        }
        for (first, id) in opened {
            self.on_opened(ctx, first, id);
        }
    }

    /// Closes the path for a purpose, and starts another one to the present leader.
    fn restart(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose) {
        self.abandon_replacements(ctx, Some(purpose));
        let had_path = self.own.get(purpose).is_some();
        if self.close_outdated(ctx, purpose) {
            ctx.out.emit(PathEvent::Lost(purpose));
        }
        if had_path && self.starts_at_random(purpose) {
            self.postpone(ctx, purpose);
        } else {
            self.build(ctx, purpose, 0);
        }
    }

    /// Returns whether enough first relays remain without these members. Otherwise, avoiding them would avoid nobody.
    pub(crate) fn can_avoid(&self, peers: &[P]) -> bool {
        let Some(view) = &self.own_view else { return true };
        Candidates::new(view, &self.backed_off, &self.people, self.reach).leaves_half(peers)
    }

    /// Moves the paths to the first relay that this peer has just drawn.
    pub(super) fn leave_former_first_relay(&mut self, ctx: &mut PathCtx<'_, P>) {
        let unfinished = self.own.in_use().filter(|path| !path.is_ready() && self.has_former_first_relay(path));
        for purpose in unfinished.map(|path| path.purpose).collect::<Vec<_>>() {
            self.own.get(purpose).into_iter().for_each(|path| path.close(ctx));
            self.build(ctx, purpose, 0);
        }
        self.check_own(ctx);
    }

    /// Returns whether this peer has drawn another first relay since it set up a path, or has begun to avoid that of the path.
    pub(super) fn has_former_first_relay(&self, path: &OwnPath<P>) -> bool {
        let Some((first, view)) = path.first_relay().zip(self.own_view.as_ref()) else { return false };
        let (avoided, since) = &self.avoided;
        let candidates = || Candidates::new(view, &self.backed_off, &self.people, self.reach).avoiding(avoided);
        self.first_relays.is_former(first, path.set_up_at) || path.set_up_at < *since && candidates().avoids(first)
    }

    /// Returns whether a path hides its owner less than the present members could.
    ///
    /// It dates from a time with too few of them. Or it has a middle relay, and so many have left that this is left with one suspect.
    pub(super) fn has_wrong_shape(&self, path: &OwnPath<P>) -> bool {
        let Some(view) = &self.own_view else { return false };
        matches!(
            (path.shape, self.find_shape(view)),
            (Shape::Weak, Shape::WithoutMiddleRelay | Shape::Full) | (Shape::Full, Shape::WithoutMiddleRelay)
        )
    }

    /// Returns whether a path is outdated. The subgroup has outgrown it, it may have a slow relay, or it needs another first relay or
    /// shape.
    fn is_outdated(&self, now: Time, path: &OwnPath<P>) -> bool {
        let Some((view, first)) = self.own_view.as_ref().zip(path.first()) else { return false };
        if path.is_outgrown(view.relays.len())
            || self.speeds.is_slowed(path.set_up_at)
            || self.has_former_first_relay(path)
            || self.has_wrong_shape(path)
        {
            return true;
        }
        // The member list has its latest addresses.
        let first = view.relays.iter().find(|relay| *relay == first).unwrap_or(first);
        let carries_streams = Candidates::new(view, &self.backed_off, &self.people, self.reach)
            .avoiding(&self.avoided.0)
            .can_reach(first);
        // If no fitting relay has answered lately, a new path would be no better. The owner would replace it again and again.
        let mut fitting = view.relays.iter().filter(|relay| self.reach.can_connect(relay));
        !carries_streams && fitting.any(|relay| !self.first_relays.is_dead(now, relay.peer))
    }
}
