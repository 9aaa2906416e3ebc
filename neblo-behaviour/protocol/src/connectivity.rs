//! Finds out which fellow members this node reaches directly, by a punched hole too (design D24).
//!
//! ```text
//!           a frame opens a circuit            no direct connection in time
//! Planned ─────────────────────────▶ Running ──────────────────────────────▶ relayed
//!    └───────────────────────────────────┴──── a direct connection opens ──▶ direct
//! ```
//!
//! The node checks each member that neither side can dial. The result holds while that member stays, also without a connection. Each
//! later circuit that no direct connection follows corrects it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use derive_where::derive_where;

use crate::codec::record;
use crate::context::{Contact, Ctx, Part, Peer, Time, below};

/// Mean pause between two checks, in milliseconds. Their times are random, because hole punching is slower if both ends begin at once.
const CHECK_EVERY: usize = 200;
/// Time for a direct connection. If one router changes ports, only the second try succeeds, which begins after 4 s and takes up to 5 s.
const DIRECT_WITHIN: Duration = Duration::from_secs(12);
/// Time without a change of members after which their list counts as complete. Newcomers have stated their speeds by then.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Longest wait for that. In a large subgroup, members come and go all the time.
const STABLE_WITHIN: Duration = Duration::from_secs(60);
/// Pause before the node looks again whether all checks have ended.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Most direct connections to remember. Further ones count as relayed.
const MAX_DIRECT: usize = 4_096;

record! {
    /// Tells a fellow member how well the sender connects. Sending it also opens a connection for a check.
    pub struct ConnectivityReport {
        /// The sender reaches more than a quarter of the members only through circuits.
        1 => is_limited: bool,
    }
}

/// Timers of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectivityTimer<P> {
    /// Connect to this member.
    BeginCheck(P),
    /// Stop waiting for a direct connection to this member.
    EndCheck(P),
    /// Look whether members and results are stable.
    CheckStable,
}

/// Events of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectivityEvent {
    /// The node knows something new about a member.
    Changed,
    /// The members have not changed for a while, and all checks have ended.
    Stable,
}

/// How this node connects to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Direct,
    /// The first check has not ended.
    Unknown,
    /// Only through a circuit, or not at all.
    Relayed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Idle,
    /// It has no timer yet.
    Wanted,
    Planned,
    Running {
        until: Time,
    },
}

#[derive(Debug)]
struct Member<P> {
    contact: Contact<P>,
    /// Whether one side can dial the other, by their addresses.
    is_dialable: bool,
    route: Route,
    check: Check,
    /// Its last report.
    is_limited: bool,
    /// This node's last report to it.
    has_heard_limited: bool,
    /// Whether any report to it has said that this node is limited.
    was_told_limited: bool,
}

impl<P: Peer> Member<P> {
    /// Forgets the result of earlier checks.
    fn reset(&mut self, is_connected_directly: bool) {
        (self.route, self.check) = match self.is_dialable || is_connected_directly {
            true => (Route::Direct, Check::Idle),
            false => (Route::Unknown, Check::Wanted),
        };
    }

    fn report(&mut self, ctx: &mut ConnectivityCtx<'_, P>, is_limited: bool) {
        self.has_heard_limited = is_limited;
        self.was_told_limited |= is_limited;
        ctx.out.send(&self.contact, ConnectivityReport { is_limited });
    }

    fn await_direct(&mut self, ctx: &mut ConnectivityCtx<'_, P>) {
        self.check = Check::Running { until: ctx.now + DIRECT_WITHIN };
        ctx.out.arm(DIRECT_WITHIN, ConnectivityTimer::EndCheck(self.contact.peer));
    }
}

/// The state of a node's connections to fellow members.
#[derive(Debug)]
#[derive_where(Default)]
pub(crate) struct Connectivity<P> {
    members: BTreeMap<P, Member<P>>,
    /// Peers with a direct connection now. A newcomer connects before the member list names it.
    direct: BTreeSet<P>,
    /// Whether this node reaches more than a quarter of the members only through circuits.
    is_limited: bool,
    changed_at: Time,
    /// The latest time for [`ConnectivityEvent::Stable`], while somebody waits for it.
    stable_by: Option<Time>,
}

impl<P: Peer> Part<P> for Connectivity<P> {
    type Message = ConnectivityReport;
    type Timer = ConnectivityTimer<P>;
    type Event = ConnectivityEvent;
}

type ConnectivityCtx<'a, P> = Ctx<'a, P, Connectivity<P>>;

impl<P: Peer> Connectivity<P> {
    /// Updates the fellow members. Each comes with whether one side can dial the other. Returns whether to call
    /// [`plan_checks`](Self::plan_checks).
    pub(crate) fn set_members<'a>(&mut self, now: Time, members: impl Iterator<Item = (&'a Contact<P>, bool)>) -> bool {
        let mut peers = Vec::with_capacity(self.members.len() + 1);
        for (contact, is_dialable) in members {
            peers.push(contact.peer);
            let mut is_new = false;
            let member = self.members.entry(contact.peer).or_insert_with(|| {
                is_new = true;
                let (contact, route, check) = (contact.clone(), Route::Unknown, Check::Idle);
                Member {
                    contact,
                    is_dialable,
                    route,
                    check,
                    is_limited: false,
                    has_heard_limited: false,
                    was_told_limited: false,
                }
            });
            // With other addresses, it may be behind another router.
            let has_moved = member.route == Route::Relayed && !member.contact.is_same(contact);
            if is_new || has_moved || member.is_dialable != is_dialable {
                member.is_dialable = is_dialable;
                member.reset(self.direct.contains(&contact.peer));
                self.changed_at = now;
            }
            member.contact.addresses.clone_from(&contact.addresses);
        }
        peers.sort_unstable();
        self.members.retain(|peer, _| peers.binary_search(peer).is_ok());
        self.is_limited || self.members.values().any(|member| member.check == Check::Wanted)
    }

    /// Forgets all failed checks, because this node has other addresses.
    pub(crate) fn forget_failures(&mut self) {
        self.members
            .values_mut()
            .filter(|member| member.route == Route::Relayed)
            .for_each(|member| member.reset(false));
    }

    /// Schedules the checks of new members.
    pub(crate) fn plan_checks(&mut self, ctx: &mut ConnectivityCtx<'_, P>) {
        let within = CHECK_EVERY * self.members.len();
        for (peer, member) in self.members.iter_mut().filter(|(_, member)| member.check == Check::Wanted) {
            member.check = Check::Planned;
            ctx.out.arm(Duration::from_millis(below(ctx.rng, within) as u64), ConnectivityTimer::BeginCheck(*peer));
        }
        self.report_limit(ctx);
    }

    /// Records the best connection to a peer: a direct one, or a circuit.
    pub(crate) fn on_connection(&mut self, ctx: &mut ConnectivityCtx<'_, P>, peer: P, is_direct: bool) {
        self.direct.remove(&peer);
        if is_direct && self.direct.len() < MAX_DIRECT {
            self.direct.insert(peer);
        }
        let Some(member) = self.members.get_mut(&peer) else { return };
        if self.is_limited || member.was_told_limited {
            // It may have restarted since the last report, or an earlier link may have lost that.
            member.report(ctx, self.is_limited);
        }
        if is_direct {
            self.end_check(ctx, peer, Route::Direct);
        } else if member.route != Route::Relayed && !matches!(member.check, Check::Running { .. }) {
            member.await_direct(ctx);
        }
    }

    /// Returns whether a link to a peer has a direct connection now.
    pub(crate) fn is_connected_directly(&self, peer: P) -> bool {
        self.direct.contains(&peer)
    }

    /// Records that no connection to a peer is left.
    pub(crate) fn on_disconnected(&mut self, peer: P) {
        self.direct.remove(&peer);
    }

    /// Records a member's report. Returns whether it says anything new.
    pub(crate) fn record_report(&mut self, from: P, report: &ConnectivityReport) -> bool {
        let member = self.members.get_mut(&from);
        member.is_some_and(|member| std::mem::replace(&mut member.is_limited, report.is_limited) != report.is_limited)
    }

    pub(crate) fn on_timer(&mut self, ctx: &mut ConnectivityCtx<'_, P>, timer: ConnectivityTimer<P>) {
        match timer {
            ConnectivityTimer::BeginCheck(peer) => {
                if let Some(member) = self.members.get_mut(&peer).filter(|member| member.check == Check::Planned) {
                    member.report(ctx, self.is_limited);
                    member.await_direct(ctx);
                }
            }
            ConnectivityTimer::EndCheck(peer) => {
                let check = self.members.get(&peer).map(|member| member.check);
                if matches!(check, Some(Check::Running { until }) if until <= ctx.now) {
                    self.end_check(ctx, peer, Route::Relayed);
                }
            }
            ConnectivityTimer::CheckStable => self.check_stable(ctx),
        }
    }

    fn end_check(&mut self, ctx: &mut ConnectivityCtx<'_, P>, peer: P, route: Route) {
        let Some(member) = self.members.get_mut(&peer) else { return };
        member.check = Check::Idle;
        if std::mem::replace(&mut member.route, route) != route {
            ctx.out.emit(ConnectivityEvent::Changed);
            self.report_limit(ctx);
        }
    }

    /// Tells the members if this node connects badly, or no longer does. They then pick other last relays.
    fn report_limit(&mut self, ctx: &mut ConnectivityCtx<'_, P>) {
        self.is_limited = self.list(Route::Relayed).count() * 4 > self.members.len();
        let is_unaware = |member: &&mut Member<P>| member.has_heard_limited != self.is_limited;
        for member in self.members.values_mut().filter(is_unaware) {
            member.report(ctx, self.is_limited);
        }
    }

    /// Emits [`ConnectivityEvent::Stable`] once, as soon as it holds.
    pub(crate) fn await_stable(&mut self, ctx: &mut ConnectivityCtx<'_, P>) {
        if self.stable_by.is_none() {
            self.stable_by = Some(ctx.now + STABLE_WITHIN);
            ctx.out.arm(STABLE_AFTER, ConnectivityTimer::CheckStable);
        }
    }

    fn check_stable(&mut self, ctx: &mut ConnectivityCtx<'_, P>) {
        let is_checked = self.members.values().all(|member| member.check == Check::Idle);
        let is_stable = is_checked && ctx.now.since(self.changed_at) >= STABLE_AFTER;
        match self.stable_by.take_if(|latest| is_stable || *latest <= ctx.now) {
            Some(_) => ctx.out.emit(ConnectivityEvent::Stable),
            None => ctx.out.arm(LOOK_AGAIN_AFTER, ConnectivityTimer::CheckStable),
        }
    }

    /// Lists the members with this route.
    pub(crate) fn list(&self, route: Route) -> impl Iterator<Item = P> {
        self.members.iter().filter(move |(_, member)| member.route == route).map(|(peer, _)| *peer)
    }

    /// Lists the members that have reported that they connect badly.
    pub(crate) fn list_limited(&self) -> impl Iterator<Item = P> {
        self.members.iter().filter(|(_, member)| member.is_limited).map(|(peer, _)| *peer)
    }

    /// Returns whether this node has reported the same.
    pub(crate) fn is_limited(&self) -> bool {
        self.is_limited
    }

    /// Returns whether the node checks this member, because neither side can dial the other.
    pub(crate) fn is_checked(&self, peer: P) -> bool {
        self.members.get(&peer).is_some_and(|member| !member.is_dialable)
    }
}
