//! Anonymous paths to a subgroup's leader (paths paper §3, design D10), and the streams over them.
//!
//! ```text
//! owner ─▶ first relay ─▶ middle relay ─▶ last relay ─▶ leader
//! ```
//!
//! 1. The owner sends [`Open`], which travels from hop to hop. The leader answers with [`Opened`], which travels back.
//! 2. [`Up`] carries sealed requests to the leader, and [`Down`] its replies. Both have one of two sizes.
//! 3. If a hop dies, the relay before it repairs the path. If that fails, [`Broken`] tells the owner, which sets up another path.
//!
//! The path has another random id on each link. A relay knows only its two neighbours and its position. In a small subgroup, one
//! member may hold two positions.
//!
//! | a peer | in |
//! |---|---|
//! | sets up its own paths | `own_paths`, `first_relays`, `backed_off`, `breaks` |
//! | starts and replaces them at random times | `renewal` |
//! | relays the paths of others | `relay`, `relay_table`, `repair`, `delayed_breaks` |
//! | draws the next hop of a path | `next_hop` |
//! | serves and fetches without hiding | `open` |
//! | sends one request that nobody can link to another | `one_shot` |
//! | receives requests as the leader | `ends` |
//! | sends and forwards messages over paths | `forwarding` |
//! | finds the next hop of a stream | `streams`, `tickets` |
//! | passes streams through a third member | `detours` |
//! | picks relays that it reaches directly | `reach`, `pool` |
//! | avoids slow relays | `speeds` |
//! | lets client and directory use its paths | `user` |

mod backed_off;
mod breaks;
mod delayed_breaks;
mod detours;
mod ends;
mod first_relays;
mod forwarding;
mod held_links;
mod inspection;
mod message;
mod next_hop;
mod one_shot;
mod open;
mod own_paths;
mod pool;
mod reach;
mod relay;
mod relay_table;
mod renewal;
mod repair;
mod saved_relays;
mod speeds;
mod streams;
#[cfg(test)]
mod tests;
mod tickets;
mod user;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use backed_off::BackedOff;
use breaks::Breaks;
use delayed_breaks::DelayedBreaks;
pub(crate) use detours::DetourMessage;
use detours::Detours;
use ends::Ends;
pub use first_relays::FirstRelays;
pub(crate) use inspection::Revision;
pub use inspection::{odds_of_exposure, odds_of_exposure_to};
pub use message::*;
pub(crate) use one_shot::OneShotEvent;
use one_shot::OneShots;
use open::OpenPath;
pub(crate) use open::OpenPathEvent;
use own_paths::{BrokenBy, OwnPaths, Role};
pub(crate) use pool::Routes;
use reach::Reach;
use relay_table::RelayTable;
use speeds::Speeds;
use streams::Streams;
pub use user::{PathUserCtx, PathUserSink};

use super::circle::{Party, People};
use super::context::{Contact, Part, Peer, Time};
use super::interface::{Purpose, Refusal, StreamHeader, Token};
use super::leader_rpc::{Envelope, LeaderReply, PathEnd};
use super::prefix::{IpVersion, read_ip_version};
use super::rate::{Limit, Rates};
use super::seal::KeyCtx;
use super::timers::TimerTable;
use crate::address::OverlayAddr;

/// A subgroup as paths see it: its leader, and the members that may relay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View<P> {
    /// The subgroup.
    pub subgroup: OverlayAddr,
    /// The leader, where the subgroup's paths end.
    pub leader: Contact<P>,
    /// The leader's X25519 key for sealed requests, once other members have shown the same one.
    pub leader_key: Option<[u8; 32]>,
    /// Members that may relay, without the leader and this peer.
    pub relays: Vec<Contact<P>>,
}

/// Timers of paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PathTimer {
    /// Set up a path again, because its setup took too long or its wait is over.
    RetryPath(Purpose),
    /// Do the same for a replacement path.
    RetryReplacement(Purpose),
    /// Start a path for searching or downloading, whether or not it is needed.
    StartPath(Purpose),
    /// Replace an old path.
    ReplacePath(Purpose),
    /// Close replaced paths.
    CloseReplaced,
    /// Remove expired tickets and detours.
    ExpireTickets,
    /// Refuse early streams that have waited too long.
    RefuseEarly,
    /// Retry a repair that took too long.
    RetryRepair(u64),
    /// Report delayed breaks.
    ReportBreaks,
    /// Replace the paths that may have a slow relay.
    ReplaceSlowed,
    /// Report that all members have done so.
    ReportFaster,
}

/// Events of paths.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum PathEvent<P> {
    /// A path of this peer is ready.
    Ready {
        purpose: Purpose,
        /// Whether the path that it replaces still works.
        old_path_works: bool,
    },
    /// A path of this peer broke, and is being rebuilt.
    Lost(Purpose),
    /// A path of this peer will start on demand or at a random time.
    Postponed(Purpose),
    /// A relay has repaired a path of this peer. Messages in transit may be lost.
    Mended(Purpose),
    /// This leader received a request over a path.
    RequestArrived {
        /// The path's last link.
        end: PathEnd<P>,
        /// The request.
        envelope: Box<Envelope>,
    },
    /// This leader lost a path.
    EndLost(PathEnd<P>),
    /// The leader sent a reply or message.
    LeaderReply(Box<LeaderReply>),
    /// The last relay has confirmed the ticket to this leader.
    TicketConfirmed([u8; 16]),
    /// Open a stream of this peer.
    OpenStream {
        /// The token of the command.
        token: Token,
        stream: u64,
        /// The first relay.
        next: Contact<P>,
        /// The request to it.
        header: StreamHeader,
    },
    /// Send a message about a detour, in a frame of its own kind.
    SendDetour { to: Contact<P>, message: DetourMessage<P> },
    /// Forward a stream.
    ForwardStream {
        stream: u64,
        /// The next hop.
        next: Contact<P>,
        /// The request to it.
        header: StreamHeader,
    },
    /// Refuse a stream.
    RefuseStream { stream: u64, reason: Refusal },
    /// A stream has arrived for this publisher.
    StreamArrived { stream: u64, ticket: [u8; 16] },
    /// This peer has other first relays, or another order of them.
    FirstRelaysChanged,
    /// A sealed message went to this neighbour.
    Forwarded(P),
    /// This neighbour should answer soon.
    AwaitsAnswer(P),
    /// The same, because the setup of an own path has begun there.
    SetupBegan(P),
    /// Members have replaced the paths that may have a slow relay.
    Faster,
}

/// Path requests that one previous hop may send.
///
/// Tuned by hand: when a relay dies, its neighbours repair all its paths at once.
const OPENS_PER_NEIGHBOUR: Limit = Limit { per_second: 100, burst: 512 };

/// Settings of paths.
#[derive(Clone, Debug)]
pub struct PathConfig {
    /// The chance that a relay adds another relay. It counts only for paths without a count.
    pub p: f64,
    /// Mean time before paths for searching and downloading start, and before they are replaced. `None` starts them at once and
    /// keeps them.
    pub search_anew: Option<Duration>,
    /// Most streams that this peer relays at once.
    pub max_streams: usize,
    /// Most streams that it relays at once for one neighbour.
    pub max_streams_per_neighbour: usize,
    /// Bytes a second that it relays for one neighbour.
    pub carry_rate: u64,
}

/// All paths of one peer: its own, those it relays, and those that end at it as the leader.
pub struct Paths<P> {
    config: PathConfig,
    me: P,
    /// How this peer can connect to others.
    reach: Reach,
    /// IP versions of its connections. Its own addresses may lack one of them.
    ip_versions: Vec<IpVersion>,
    /// Which nodes belong to one person.
    people: People<P>,
    speeds: Speeds<P>,
    routes: Routes<P>,
    /// All subgroups of this peer.
    views: Vec<Arc<View<P>>>,
    /// The subgroup for this peer's paths.
    own_view: Option<Arc<View<P>>>,
    /// The subgroup that this peer leads.
    leads: Option<OverlayAddr>,
    /// Counts the changes of the fields above, and of the members to avoid.
    updates: u64,
    /// Number of the last repair or stream.
    last_number: u64,

    // Paths of this peer
    /// Purposes whose path is open or being set up.
    wanted: BTreeSet<Purpose>,
    /// Timers of own paths.
    timers: TimerTable<PathTimer>,
    own: OwnPaths<P>,
    breaks: BTreeMap<Purpose, Breaks>,
    first_relays: FirstRelays<P>,
    /// Members that should not be its first relay, and since when.
    avoided: (Vec<P>, Time),
    open: OpenPath<P>,
    one_shots: OneShots<P>,

    // Paths of others
    relay_table: RelayTable<P>,
    /// Relays to avoid for a while.
    backed_off: BackedOff<P>,
    delayed_breaks: DelayedBreaks<P>,
    detours: Detours<P>,
    streams: Streams<P>,
    /// Limits path setups from each neighbour.
    open_rates: Rates<Party<P>>,
    /// Limits the bytes relayed for each neighbour.
    byte_rates: Rates<Party<P>>,

    /// Paths that end at this leader.
    ends: Ends<P>,
}

impl<P: Peer> std::fmt::Debug for Paths<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Paths")
            .field("own", &self.own.iter().len())
            .field("relayed", &self.relay_table.len())
            .finish_non_exhaustive()
    }
}

impl<P: Peer> Part<P> for Paths<P> {
    type Message = PathMessage<P>;
    type Timer = PathTimer;
    type Event = PathEvent<P>;
}

type PathCtx<'a, P> = KeyCtx<'a, P, Paths<P>>;

impl<P: Peer> Paths<P> {
    /// Creates an empty set of paths.
    pub fn new(config: PathConfig, me: P) -> Self {
        Self {
            open_rates: Rates::new(OPENS_PER_NEIGHBOUR),
            byte_rates: Rates::new(Limit::per_second(config.carry_rate)),
            config,
            me,
            reach: Reach::default(),
            ip_versions: Vec::new(),
            people: People::default(),
            speeds: Speeds::default(),
            routes: Routes::default(),
            views: Vec::new(),
            own_view: None,
            leads: None,
            wanted: BTreeSet::new(),
            timers: TimerTable::default(),
            own: OwnPaths::default(),
            breaks: BTreeMap::new(),
            relay_table: RelayTable::default(),
            ends: Ends::new(),
            first_relays: FirstRelays::default(),
            avoided: (Vec::new(), Time(0)),
            open: OpenPath::default(),
            one_shots: OneShots::default(),
            backed_off: BackedOff::default(),
            streams: Streams::default(),
            delayed_breaks: DelayedBreaks::default(),
            detours: Detours::default(),
            updates: 0,
            last_number: 0,
        }
    }

    /// Handles a message. `leader_secret` is the secret that opens requests to this leader.
    pub fn on_message(&mut self, ctx: &mut PathCtx<'_, P>, leader_secret: &[u8; 32], from: P, message: PathMessage<P>) {
        self.backed_off.remove(from);
        let Some(message) = self.on_open_path_message(ctx, from, message) else { return };
        let Some(message) = self.one_shots.on_message(ctx, from, message) else { return };
        match message {
            PathMessage::Open(open) => self.on_open(ctx, from, &open),
            PathMessage::Opened(opened) => self.on_opened(ctx, from, opened.id),
            PathMessage::Up(up) => self.on_up(ctx, leader_secret, from, up),
            PathMessage::Down(down) => self.on_down(ctx, from, down),
            PathMessage::Broken(broken) => self.on_broken(ctx, from, broken),
            PathMessage::Expect(expect) => self.on_expect(ctx, from, &expect),
            PathMessage::Expecting(expecting) => ctx.out.emit(PathEvent::TicketConfirmed(expecting.ticket)),
            PathMessage::Bind(bind) => self.on_bind(ctx, from, bind),
            PathMessage::Mended(mended) => self.on_mended(ctx, from, mended.id),
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut PathCtx<'_, P>, timer: PathTimer) {
        match timer {
            PathTimer::RetryPath(_)
            | PathTimer::RetryReplacement(_)
            | PathTimer::StartPath(_)
            | PathTimer::ReplacePath(_)
            | PathTimer::ReplaceSlowed
            | PathTimer::ReportFaster
                if !self.timers.expire(ctx.now, timer) => {}
            PathTimer::RetryPath(purpose) => self.retry_path(ctx, purpose),
            PathTimer::RetryReplacement(purpose) => self.retry_replacement(ctx, purpose),
            PathTimer::StartPath(purpose) => self.start_path(ctx, purpose),
            PathTimer::ReplacePath(purpose) => self.replace_path(ctx, purpose),
            PathTimer::CloseReplaced => self.close_replaced(ctx),
            PathTimer::ExpireTickets => self.expire_tickets(ctx),
            PathTimer::RefuseEarly => self.refuse_early(ctx),
            PathTimer::RetryRepair(generation) => self.retry_repair(ctx, generation),
            PathTimer::ReportBreaks => self.report_breaks(ctx),
            PathTimer::ReplaceSlowed => self.replace_slowed(ctx),
            PathTimer::ReportFaster => ctx.out.emit(PathEvent::Faster),
        }
    }

    /// Breaks all paths over the link with a dead peer (design D14).
    pub fn on_peer_dead(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        self.backed_off.add_dead(ctx.now, peer);
        self.first_relays.mark_dead(ctx.now, peer);
        self.break_paths_over(ctx, peer, BrokenBy::DeadFirstRelay);
        self.seek_detour_to(ctx, peer);
    }

    /// Does the same for a peer that may be alive. It stays a relay, so that no further member learns who owns this peer's paths.
    pub(crate) fn on_link_reset(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        self.break_paths_over(ctx, peer, BrokenBy::ResetLink);
    }

    fn break_paths_over(&mut self, ctx: &mut PathCtx<'_, P>, peer: P, by: BrokenBy) {
        self.redirect_setups(ctx, peer);
        self.repair_relayed_paths(ctx, peer);
        self.delayed_breaks.remove_peer(peer);
        self.forget_ends_from(ctx, peer);
        self.open.on_peer_dead(peer);
        self.one_shots.on_peer_dead(peer);
        self.own.take(|path| path.role != Role::InUse && path.goes_through(peer));
        self.streams.remove_peer(peer);
        self.end_detours_over(ctx, peer);
        let lost: Vec<_> = self.own.iter().filter(|path| path.goes_through(peer)).map(|path| path.purpose).collect();
        for purpose in lost {
            self.rebuild(ctx, purpose, by);
        }
    }

    /// Updates the subgroups, and rebuilds paths whose leader has changed.
    ///
    /// `views` are all subgroups of this peer. `own` is the one for its own paths, and `leads` the one that it leads.
    pub fn set_views(
        &mut self,
        ctx: &mut PathCtx<'_, P>,
        views: Vec<View<P>>,
        own: Option<OverlayAddr>,
        leads: Option<OverlayAddr>,
    ) {
        self.views = views.into_iter().map(Arc::new).collect();
        let own_view = own.and_then(|own| self.view(own));
        let before = std::mem::replace(&mut self.own_view, own_view);
        self.explain_breaks(before.as_deref());
        if self.leads != leads {
            self.leads = leads;
            self.close_all_ends(ctx);
        }
        self.open.check(ctx, self.own_view.as_deref());
        self.check_relayed(ctx);
        self.check_speeds(ctx);
        self.updates += 1;
        self.check_own(ctx);
    }

    /// Updates which nodes belong to one person.
    pub fn set_people(&mut self, people: People<P>) {
        self.people = people;
        self.updates += 1;
    }

    /// Returns which nodes belong to one person.
    pub fn people(&self) -> &People<P> {
        &self.people
    }

    /// Forgets breaks that departures since the view `before` explain.
    fn explain_breaks(&mut self, before: Option<&View<P>>) {
        let Some((before, now)) = before.zip(self.own_view.as_deref()) else { return };
        let is_same = before.subgroup == now.subgroup;
        let here: BTreeSet<P> = now.relays.iter().map(|relay| relay.peer).collect();
        let gone = before.relays.iter().filter(|relay| is_same && !here.contains(&relay.peer)).count();
        let new_leader = !is_same || before.leader.peer != now.leader.peer;
        if gone > 0 || new_leader {
            self.breaks.values_mut().for_each(|breaks| breaks.explain(gone, before.relays.len(), new_leader));
        }
    }

    /// Updates this peer's own addresses. It picks relays that can connect to it. Returns whether others can connect in another way.
    pub fn set_contact(&mut self, me: &Contact<P>) -> bool {
        let mut reach = Reach::of(me);
        self.ip_versions.iter().for_each(|version| reach.add(*version));
        self.updates += 1;
        std::mem::replace(&mut self.reach, reach) != reach
    }

    /// Records that this peer has a connection to or from a public address. It can dial other relays over the same IP version.
    ///
    /// Many routers at home block incoming connections over IPv4 alone, so this peer's own addresses lack IPv4.
    pub fn record_connection(&mut self, address: &[u8]) {
        let new = read_ip_version(address).filter(|version| !self.ip_versions.contains(version));
        if let Some(version) = new {
            self.ip_versions.push(version);
            self.reach.add(version);
            self.updates += 1;
        }
    }

    /// Prefers these first relays from an earlier run.
    pub fn prefer(&mut self, relays: Vec<(OverlayAddr, P)>) {
        self.first_relays.restore(relays);
    }

    /// Moves this peer's paths away from these members and their users' other nodes, if half of the people remain as first relays.
    /// Returns whether the list has changed.
    pub(crate) fn avoid_first_relays(&mut self, ctx: &mut PathCtx<'_, P>, peers: Vec<P>) -> bool {
        let has_changed = self.avoided.0 != peers;
        if has_changed {
            self.avoided = (peers, ctx.now);
            self.updates += 1;
            self.leave_former_first_relay(ctx);
        }
        has_changed
    }

    /// Returns whether this peer can dial a member, or be dialled by it.
    pub(crate) fn can_dial(&self, member: &Contact<P>) -> bool {
        self.reach.can_dial(Reach::of(member))
    }

    /// Sets the members that paths and detours avoid, because an obstacle lies between them and this peer.
    pub(crate) fn set_obstructed(&mut self, members: BTreeSet<P>) {
        self.backed_off.obstructed = members;
        self.updates += 1;
    }

    pub(crate) fn is_obstructed(&self, member: P) -> bool {
        self.backed_off.obstructed.contains(&member)
    }

    /// Lets paths use a member again whose connection has closed.
    pub(crate) fn end_back_off(&mut self, peer: P) {
        self.backed_off.remove(peer);
    }

    /// Lists peers to stay connected to. The flag is true if streams or a path setup depend on the link.
    ///
    /// A peer can appear several times. Its addresses are included if known.
    pub fn neighbours(&self) -> impl Iterator<Item = (P, Option<&Contact<P>>, bool)> {
        let first_relays = self.own.iter().filter_map(|path| Some((path.first()?, !path.is_ready())));
        let delayed_breaks = self.delayed_breaks.neighbours().map(|next| (next, false));
        let one_shots = self.one_shots.list_first_relays().map(|first| (first, true));
        let contacts = first_relays.chain(delayed_breaks).chain(one_shots);
        let contacts = contacts.map(|(contact, is_in_setup)| (contact.peer, Some(contact), is_in_setup));
        let relayed = self.relay_table.entries().flat_map(|entry| {
            [(entry.previous, None, false), (entry.next.peer, Some(&entry.next), entry.is_in_setup())]
        });
        let last_relays = self.ends.iter().map(|end| (end.last_relay, None, false));
        let streams = self.streams.neighbours().map(|peer| (peer, None, !self.streams.is_quiet(peer)));
        let detours = self.detours.neighbours().map(|peer| (peer, None, false));
        contacts.chain(relayed).chain(last_relays).chain(streams).chain(detours)
    }

    fn view(&self, subgroup: OverlayAddr) -> Option<Arc<View<P>>> {
        self.views.iter().find(|view| view.subgroup == subgroup).cloned()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

/// Tells the previous hop that a path broke. The message travels on to the owner.
fn send_broken_to_owner<P: Peer>(ctx: &mut PathCtx<'_, P>, previous: P, id: u64) {
    ctx.out.send(&Contact::bare(previous), PathMessage::Broken(Broken { id, up: false }));
}

/// Tells the next hop that a path broke. The message travels on to the leader.
fn send_broken_to_leader<P: Peer>(ctx: &mut PathCtx<'_, P>, next: &Contact<P>, id: u64) {
    ctx.out.send(next, PathMessage::Broken(Broken { id, up: true }));
}
