//! Checks that neighbours are alive (design D14).
//!
//! ```text
//!          idle for too long              three probes without an answer
//! quiet ─────────────────────▶ probed ─────────────────────────────────────▶ dead
//!   ▲                            │
//!   └── anything from the peer ──┘
//! ```
//!
//! How long a link may be idle depends on its [use](LinkUse). If something over it ends or awaits an answer, the node *suspects* the
//! link: it probes at once, and gives each probe less time.
//!
//! One probe serves the ring, the subgroup and every path over the link.

mod rtt;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rtt::{LONGEST_BUSY_TIME_OUT, LONGEST_TIME_OUT, RttEstimator};

use super::codec::record;
use super::config::PROBE_BUSY_AFTER;
use super::context::{Contact, Ctx, Part, Peer, Time};

record! {
    /// A probe or its answer.
    pub struct LinkMessage {
        1 => nonce: u64,
        2 => answer: bool,
        /// The sender keeps unused connections for minutes. Without this promise, it may close them after 45 s.
        3 => patient: bool,
    }
}

/// The timer that checks a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkTimer<P> {
    peer: P,
    /// Only the link's latest timer has an effect.
    generation: u64,
}

impl<P: Peer> LinkTimer<P> {
    /// Returns the peer at the other end of the link.
    pub fn peer(&self) -> P {
        self.peer
    }
}

/// Events of links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkEvent<P> {
    /// The peer is dead.
    Dead(P),
    /// A peer has not answered a probe in time, and something waits for it.
    Silent(P),
}

/// The purpose of a link, in order of urgency. This decides how soon the node notices a death.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkUse {
    /// A fellow member of a subgroup. Others watch it, and the leader reports its death.
    Reported,
    /// A finger, or a successor after the first. The member before it reports its death.
    Seldom,
    /// A peer that this node watches: a neighbour on the ring or on a member list, another leader, or a circuit relay of this node.
    Neighbour,
    /// The leader, for the members that watch it. Searches wait for its successor.
    Leader,
    /// A link with streams, or with answers that somebody waits for.
    Streams,
}

/// Why this node cannot connect to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialFailure {
    /// The dial failed, or the peer lacks our protocol.
    Unreachable,
    /// This node or the peer has too many connections.
    NoRoom,
}

/// Multiple of the idle time before probing a rarely used link. The node probes it sooner when something depends on it.
///
/// Tuned by hand: half a minute by default, as in MSPastry (design D2).
const SELDOM_FACTOR: u32 = 5;
/// The same for a fellow member that has been alive for long.
///
/// Tuned by hand: 3 minutes by default. It needs a transport that notices a dead connection by itself. Otherwise, a peer that has given
/// this node up would go unnoticed for that long. Peers that are not patient close an idle connection after 45 s.
const REPORTED_FACTOR: u32 = 30;
/// Share of the idle time before a member probes the leader that it watches, in percent. Tuned by hand: a search waits some seconds for all
/// leaders, and a successor needs three of them.
const LEADER_PERCENT: u32 = 80;
/// Wait before the node probes a peer that has just sent something. Tuned by hand: one or two round trips.
const PROBE_ACTIVE_AFTER: Duration = Duration::from_millis(250);
/// How long the node waits for an answer to a message that it has forwarded, before it probes the link.
///
/// Tuned by hand: answers take the same seven hops back. Without this wait, every second message over a finger causes a probe.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// How long a link stays suspected. By then, its peer has answered a probe or is dead.
///
/// Tuned by hand: `ANSWER_WITHIN` and three time-outs, with an eighth more because timers vary.
const SUSPECTED_FOR: Duration = Duration::from_secs(4);
/// Least time by which a timer moves to save a wakeup. A busy link would otherwise move it with each frame.
const MIN_POSTPONEMENT: Duration = Duration::from_secs(1);
/// Number of unanswered probes or failed dials after which a peer is dead (design D2).
const MAX_STRIKES: u8 = 3;
/// Largest nonce of a probe. Tuned by hand: it takes three bytes on the wire, and only has to tell a link's probes apart.
const MAX_NONCE: u64 = 0xffff;
/// Wait before dialling an unreachable watched peer again.
const REDIAL_AFTER: Duration = Duration::from_millis(500);
/// The same when there was no room for a connection. Tuned by hand: unused connections close in that time.
const REDIAL_WITHOUT_ROOM_AFTER: Duration = Duration::from_secs(20);

#[derive(Clone, Debug)]
struct Link<P> {
    contact: Contact<P>,
    used_for: LinkUse,
    /// When the peer last sent anything. Zero if it never has.
    last_traffic: Time,
    probe: Option<Probe>,
    /// Unanswered probes and failed dials in a row.
    strikes: u8,
    /// When a lack of room last counted as a strike.
    no_room_at: Option<Time>,
    /// When something over the link ended, or began to wait for an answer. Cleared when anything arrives.
    suspected: Option<Time>,
    rtt: RttEstimator,
    /// Since when the peer has answered each probe.
    steady_since: Time,
    /// Whether the peer keeps unused connections for minutes.
    is_patient: bool,
    /// Whether the transport notices a dead connection by itself.
    has_keep_alive: bool,
    /// Identifies the link's latest timer.
    generation: u64,
}

/// A probe without an answer so far.
#[derive(Clone, Copy, Debug)]
struct Probe {
    nonce: u64,
    sent: Time,
}

impl<P> Link<P> {
    fn is_suspected(&self, now: Time) -> bool {
        self.suspected.is_some_and(|since| now.since(since) < SUSPECTED_FOR)
    }

    /// Returns whether something waits for this link.
    fn is_urgent(&self, now: Time) -> bool {
        self.used_for == LinkUse::Streams || self.is_suspected(now)
    }

    /// Returns the time-out of a probe sent now.
    fn time_out(&self, now: Time) -> Duration {
        let longest = if self.is_urgent(now) { LONGEST_BUSY_TIME_OUT } else { LONGEST_TIME_OUT };
        self.rtt.time_out(longest)
    }

    /// Returns the time left for the pending probe.
    fn time_left(&self, now: Time) -> Option<Duration> {
        self.probe.map(|probe| self.time_out(now).saturating_sub(now.since(probe.sent)))
    }

    /// Returns how long the link may be idle before the node probes it.
    fn idle_limit(&self, probe_after: Duration) -> Duration {
        match self.used_for {
            LinkUse::Reported if self.is_patient && self.has_keep_alive => {
                let [shortest, longest] =
                    [SELDOM_FACTOR, REPORTED_FACTOR].map(|factor| probe_after.saturating_mul(factor));
                // A peer that has been alive for long will probably stay for long.
                self.last_traffic.since(self.steady_since).clamp(shortest, longest)
            }
            LinkUse::Reported | LinkUse::Seldom => probe_after.saturating_mul(SELDOM_FACTOR),
            LinkUse::Neighbour => probe_after,
            LinkUse::Leader => probe_after / 100 * LEADER_PERCENT,
            LinkUse::Streams => PROBE_BUSY_AFTER,
        }
    }

    /// Returns how much longer the link may be idle, or `None` if a probe is due.
    fn idle_time_left(&self, now: Time, probe_after: Duration) -> Option<Duration> {
        // A suspicion of any age needs its probe. After a stall, this node's timers may take longer than `SUSPECTED_FOR`.
        if self.strikes > 0 || self.last_traffic == Time(0) || self.suspected.is_some() {
            return None;
        }
        let left = self.idle_limit(probe_after).saturating_sub(now.since(self.last_traffic));
        // Timers count microseconds. A shorter wait would expire at once, again and again.
        (!left.is_zero()).then_some(left.max(Duration::from_millis(1)))
    }
}

/// The links of a node to its neighbours.
#[derive(Clone, Debug)]
pub struct Links<P> {
    links: BTreeMap<P, Link<P>>,
    /// Peers whose transport does not notice a dead connection. They need not be watched yet.
    without_keep_alive: BTreeSet<P>,
    /// Number of the last timer.
    last_timer: u64,
    /// Idle time before probing the link to a neighbour.
    probe_after: Duration,
}

impl<P: Peer> Part<P> for Links<P> {
    type Message = LinkMessage;
    type Timer = LinkTimer<P>;
    type Event = LinkEvent<P>;
}

type LinkCtx<'a, P> = Ctx<'a, P, Links<P>>;

impl<P: Peer> Links<P> {
    /// Creates an empty set. The node probes a neighbour after the idle time `probe_after`.
    pub fn new(probe_after: Duration) -> Self {
        Self { links: BTreeMap::new(), without_keep_alive: BTreeSet::new(), last_timer: 0, probe_after }
    }

    /// Handles a probe or an answer.
    pub fn on_message(&mut self, ctx: &mut LinkCtx<'_, P>, from: P, message: LinkMessage) {
        if !message.answer {
            let answer = LinkMessage { nonce: message.nonce, answer: true, patient: true };
            ctx.out.send(&Contact::bare(from), answer);
        }
        let Some(link) = self.links.get_mut(&from) else { return };
        link.is_patient = message.patient;
        if !message.answer {
            return;
        }
        if let Some(probe) = link.probe.take_if(|probe| probe.nonce == message.nonce) {
            link.rtt.update(ctx.now.since(probe.sent));
        }
    }

    /// Checks a link: counts an unanswered probe, then probes again or waits until the link has been idle for long enough.
    pub fn on_timer(&mut self, ctx: &mut LinkCtx<'_, P>, timer: LinkTimer<P>) {
        let nonce = ctx.rng.next_u64() & MAX_NONCE;
        let Some(link) = self.links.get_mut(&timer.peer).filter(|link| link.generation == timer.generation) else {
            return;
        };
        if let Some(probe) = link.probe {
            if link.last_traffic > probe.sent {
                link.probe = None;
            } else {
                link.strikes += 1;
                link.steady_since = ctx.now;
                if link.strikes >= MAX_STRIKES {
                    self.links.remove(&timer.peer);
                    return ctx.out.emit(LinkEvent::Dead(timer.peer));
                }
                if link.is_urgent(ctx.now) {
                    ctx.out.emit(LinkEvent::Silent(timer.peer));
                }
            }
        }
        let after = link.idle_time_left(ctx.now, self.probe_after).unwrap_or_else(|| {
            link.probe = Some(Probe { nonce, sent: ctx.now });
            ctx.out.send(&link.contact, LinkMessage { nonce, answer: false, patient: true });
            link.time_out(ctx.now)
        });
        self.set_timer(ctx, timer.peer, after);
    }

    /// Returns whether a timer that expires at `due` will do nothing but wait much longer. It may then as well expire now.
    #[doc(hidden)]
    pub fn is_timer_needless(&self, timer: LinkTimer<P>, due: Time) -> bool {
        let Some(link) = self.links.get(&timer.peer).filter(|link| link.generation == timer.generation) else {
            return true;
        };
        let is_answered = link.probe.is_none_or(|probe| link.last_traffic > probe.sent);
        is_answered && link.idle_time_left(due, self.probe_after).is_some_and(|left| left >= MIN_POSTPONEMENT)
    }

    /// Starts the time-out of a probe again, because it has waited for the connection.
    pub fn on_connected(&mut self, now: Time, peer: P) {
        if let Some(probe) = self.links.get_mut(&peer).and_then(|link| link.probe.as_mut()) {
            probe.sent = now;
        }
    }

    /// Handles a closed connection to a watched peer. Returns whether the peer is dead.
    ///
    /// A peer that was active a moment ago is dead. An idle connection may only have timed out, so the node dials once more.
    pub fn on_disconnected(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P) -> bool {
        let Some(link) = self.links.get_mut(&peer) else { return true };
        if link.strikes == 0 && link.last_traffic != Time(0) && ctx.now.since(link.last_traffic) < self.probe_after {
            return true;
        }
        (link.strikes, link.probe) = (MAX_STRIKES - 1, None);
        self.set_timer(ctx, peer, Duration::ZERO);
        false
    }

    /// Probes a watched peer whose link was reset. The new probe starts the next link. Any pending probe was lost.
    pub(crate) fn on_reset(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        link.probe = None;
        link.strikes = link.strikes.max(1);
        self.set_timer(ctx, peer, Duration::ZERO);
    }

    /// Records whether the transport to a peer notices a dead connection by itself.
    pub(crate) fn record_keep_alive(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P, has_keep_alive: bool) {
        if has_keep_alive {
            self.without_keep_alive.remove(&peer);
        } else {
            self.without_keep_alive.insert(peer);
        }
        let Some(link) = self.links.get_mut(&peer) else { return };
        let former_limit = link.idle_limit(self.probe_after);
        link.has_keep_alive = has_keep_alive;
        let is_idle = link.probe.is_none() && link.suspected.is_none();
        if is_idle && link.idle_limit(self.probe_after) < former_limit {
            self.set_timer(ctx, peer, Duration::ZERO);
        }
    }

    /// Forgets the transport to a peer, because its link has ended.
    pub(crate) fn forget_transport(&mut self, peer: P) {
        self.without_keep_alive.remove(&peer);
    }

    /// Handles a failed dial. After three in a row the peer is dead.
    ///
    /// Without room for another connection, the node waits longer before it dials again. Other dials that fail meanwhile do not count.
    pub fn on_peer_unreachable(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P, failure: DialFailure) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        if failure == DialFailure::NoRoom {
            let counts_from = link.no_room_at.map_or(ctx.now, |at| at + REDIAL_WITHOUT_ROOM_AFTER);
            if ctx.now < counts_from {
                link.probe = None;
                return self.set_timer(ctx, peer, counts_from.since(ctx.now).max(REDIAL_AFTER));
            }
            link.no_room_at = Some(ctx.now);
        }
        link.strikes += 1;
        if link.strikes >= MAX_STRIKES {
            self.links.remove(&peer);
            return ctx.out.emit(LinkEvent::Dead(peer));
        }
        link.probe = None;
        let after = match failure {
            DialFailure::Unreachable => REDIAL_AFTER,
            DialFailure::NoRoom => REDIAL_WITHOUT_ROOM_AFTER,
        };
        self.set_timer(ctx, peer, after);
    }

    /// Records that something arrived from a peer at this time.
    pub fn record_traffic(&mut self, at: Time, peer: P) {
        if let Some(link) = self.links.get_mut(&peer).filter(|link| link.last_traffic < at) {
            link.last_traffic = at;
            link.strikes = 0;
            link.suspected = link.suspected.filter(|since| at <= *since);
        }
    }

    /// Starts to watch a peer, or changes the purpose of its link.
    pub fn watch(&mut self, ctx: &mut LinkCtx<'_, P>, contact: &Contact<P>, used_for: LinkUse) {
        let is_new = !self.links.contains_key(&contact.peer);
        let link = self.links.entry(contact.peer).or_insert_with(|| Link {
            contact: contact.clone(),
            used_for,
            // Probe the peer at once. It may be gone, although the connection is still there.
            last_traffic: Time(0),
            probe: None,
            strikes: 0,
            no_room_at: None,
            suspected: None,
            rtt: RttEstimator::default(),
            steady_since: ctx.now,
            is_patient: false,
            has_keep_alive: !self.without_keep_alive.contains(&contact.peer),
            generation: 0,
        });
        if contact.has_addresses() {
            link.contact = contact.clone();
        }
        let is_more_urgent = used_for > link.used_for;
        link.used_for = used_for;
        let idle_limit = link.idle_limit(self.probe_after);
        if is_new || is_more_urgent && !link.is_suspected(ctx.now) {
            let after = if let Some(left) = link.time_left(ctx.now) {
                left
            } else if link.last_traffic == Time(0) {
                Duration::ZERO
            } else if used_for == LinkUse::Streams {
                // Do not probe yet: the stream's first bytes may answer the question.
                idle_limit
            } else {
                idle_limit.saturating_sub(ctx.now.since(link.last_traffic))
            };
            self.set_timer(ctx, contact.peer, after);
        }
    }

    /// Suspects a peer, because something over its link has ended. The node probes it at once, or a little later if the peer has
    /// just sent something.
    pub fn suspect(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P) {
        let just_now = self.links.get(&peer).is_some_and(|link| ctx.now.since(link.last_traffic) < PROBE_ACTIVE_AFTER);
        self.suspect_after(ctx, peer, if just_now { PROBE_ACTIVE_AFTER } else { Duration::ZERO });
    }

    /// Expects an answer from a peer at once. The node probes it if none arrives.
    pub fn expect_answer(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P) {
        self.suspect_after(ctx, peer, PROBE_ACTIVE_AFTER);
    }

    /// Records that this node has forwarded a message to a peer.
    ///
    /// If the peer has been silent for long and no answer comes back, the node probes it. So the first lost message reveals a dead
    /// finger.
    pub fn on_forwarded(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P) {
        let Some(link) = self.links.get(&peer) else { return };
        let is_silent = ctx.now.since(link.last_traffic) >= self.probe_after;
        if is_silent && link.used_for <= LinkUse::Seldom && link.probe.is_none() {
            self.suspect_after(ctx, peer, ANSWER_WITHIN);
        }
    }

    /// Probes a peer at once, because another member has declared it dead.
    ///
    /// One unanswered probe is then enough, or two on a slow link. A false report only causes a probe.
    pub fn on_reported_dead(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P) {
        if self.links.get(&peer).is_none_or(|link| ctx.now.since(link.last_traffic) < PROBE_ACTIVE_AFTER) {
            return;
        }
        self.suspect_after(ctx, peer, Duration::ZERO);
        if let Some(link) = self.links.get_mut(&peer) {
            let is_slow = link.rtt.time_out(LONGEST_TIME_OUT) > LONGEST_BUSY_TIME_OUT;
            link.strikes = link.strikes.max(if is_slow { MAX_STRIKES - 2 } else { MAX_STRIKES - 1 });
        }
    }

    /// Suspects a peer. The node probes it after this time, unless a probe is already pending.
    fn suspect_after(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P, after: Duration) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        if !link.is_suspected(ctx.now) {
            link.suspected = Some(ctx.now);
            let after = link.time_left(ctx.now).unwrap_or(after);
            self.set_timer(ctx, peer, after);
        }
    }

    /// Replaces the timer of a link.
    fn set_timer(&mut self, ctx: &mut LinkCtx<'_, P>, peer: P, after: Duration) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        self.last_timer += 1;
        link.generation = self.last_timer;
        ctx.out.arm(after, LinkTimer { peer, generation: link.generation });
    }

    /// Stops watching a peer.
    pub fn forget(&mut self, peer: P) {
        self.links.remove(&peer);
    }

    /// Returns whether a peer keeps unused connections for minutes, and reports the members that it watches.
    pub fn is_patient(&self, peer: P) -> bool {
        self.links.get(&peer).is_some_and(|link| link.is_patient)
    }

    /// Returns whether a peer has left all but the last probe before its death unanswered.
    pub fn is_missing(&self, peer: P) -> bool {
        self.links.get(&peer).is_some_and(|link| link.strikes == MAX_STRIKES - 1)
    }

    /// Probes all peers that have been silent for a while. They may have died together with another one.
    pub fn suspect_silent(&mut self, ctx: &mut LinkCtx<'_, P>) {
        let is_silent = |link: &Link<P>| ctx.now.since(link.last_traffic) >= self.probe_after;
        let silent: Vec<P> = self.links.iter().filter(|(_, link)| is_silent(link)).map(|(peer, _)| *peer).collect();
        silent.into_iter().for_each(|peer| self.suspect_after(ctx, peer, Duration::ZERO));
    }

    /// Returns whether a peer is watched.
    pub fn is_watched(&self, peer: P) -> bool {
        self.links.contains_key(&peer)
    }

    /// Returns the idle time before probing a watched peer, or `None` while a probe is pending or the link is suspected.
    pub fn probed_after(&self, now: Time, peer: P) -> Option<Duration> {
        let idle = self.links.get(&peer).filter(|link| link.probe.is_none() && !link.is_suspected(now));
        idle.map(|link| link.idle_limit(self.probe_after))
    }

    /// Returns whether the next check of this link, after this time, only looks for an answer.
    pub fn only_comes_back(&self, peer: P, after: Duration) -> bool {
        after >= ANSWER_WITHIN
            && self.links.get(&peer).is_some_and(|link| link.probe.is_none() && link.suspected.is_some())
    }
}

#[cfg(test)]
mod tests;
