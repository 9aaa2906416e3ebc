//! Subgroups: members and their leader, which is registered on the ring (paths paper §2, design D9, D12, D13).
//!
//! | a peer | in |
//! |---|---|
//! | joins, and keeps the member list | `joining`, `subgroup_choice`, `member_list`, `guests` |
//! | leads | `leading`, `limits`, `merging` |
//! | stays with its friends in a circle | `admission`, `closings`, `full_circle`, `poll` |
//! | watches others | `watching` |
//! | gets another leader | `candidate_ranking`, `leader_handover`, `succession`, `leader_conflict`, `equivocation` |
//! | finds other leaders | `registry`, `registry_client`, `leader_search`, `known_leaders`, `leader_links` |
//!
//! `membership` has the state of a member.

mod admission;
mod candidate_ranking;
mod capacity;
mod closings;
mod equivocation;
mod full_circle;
mod guests;
mod joining;
mod known_leaders;
mod leader_conflict;
mod leader_handover;
mod leader_links;
mod leader_search;
mod leading;
mod limits;
mod member_list;
mod membership;
mod merging;
mod message;
mod poll;
mod registry;
mod registry_client;
mod subgroup_choice;
mod succession;
#[cfg(test)]
mod tests;
mod watching;

use admission::Admission;
pub use candidate_ranking::LeaderPolicy;
use candidate_ranking::Observations;
pub use equivocation::DEPOSED_WITHIN;
use equivocation::ListComparison;
pub use joining::MAX_TIME_WITHOUT_SUBGROUP;
use known_leaders::KnownLeaders;
use leader_handover::LeaderHandover;
use leading::Leading;
use limits::Limits;
use membership::MembershipState;
pub use membership::{Membership, Place};
pub use message::*;
pub(crate) use registry::COPIES;
use registry::Registry;
use registry_client::RegistryRequests;
use succession::Succession;

use super::context::{Contact, Part, Peer, Time};
use super::cost::JoinCost;
use super::interface::Recipients;
use super::seal::KeyCtx;
use super::timers::TimerTable;
use crate::address::OverlayAddr;
use crate::circle::{ClosingMessage, SizeLimit};

/// Timers of subgroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SubgroupTimer {
    /// Retry a step of joining, or take another.
    ContinueJoining(Place),
    /// Renew this leader's registration, and look for other leaders.
    RunLeaderRound,
    /// Send the collected changes of the member list.
    SendListChange,
    /// Try the next candidate. Neither the leader nor an earlier candidate has answered.
    TryNextCandidate,
    /// Show the list's root to another member.
    CompareLists,
    /// Leave the guest subgroup, if it still has no leader, and look for another.
    LeaveLeaderless,
    /// Continue a handover whose successor has not answered.
    ContinueHandover,
    /// Make way for a dialable leader, because nobody can dial this one.
    MakeWay,
    /// Ask the registry again for this subgroup's leader.
    AskForLeader(OverlayAddr),
    /// Accept another leader's claim, unless the present leader denies it.
    JudgeClaim(Place),
    /// Decide between this leader and a rival by the members' answers.
    JudgeRival,
    /// Conclude a search for a leader, with the answers so far.
    ConcludeSearch(u64),
    /// Expel the peers that have shown no pass.
    ExpelStrangers,
    /// Give the circle's memory to the application.
    SaveCircle,
    /// Compare the closings with all linked members.
    CompareClosings,
    /// Ask the members whose closings have differed for theirs.
    AskForClosings,
    /// Conclude a poll, with the votes so far.
    ConcludePoll,
    /// Ask a friend for its vote.
    AskFriend,
}

/// Events of subgroups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum SubgroupEvent<P> {
    /// Send a request to the registry. [`Subgroups::on_registry_answer`] takes the answer.
    AskRegistry {
        /// Identifies the request.
        token: u64,
        /// The copies to ask.
        recipients: Recipients,
        /// The address.
        to: OverlayAddr,
        /// The request.
        payload: Vec<u8>,
    },
    /// Another member has declared this peer dead: the leader has removed it from the list, or a member reports it as a dead
    /// leader.
    ReportedDead(P),
    /// The subgroup, its leader, its members or this peer's role changed.
    Changed {
        /// Whether it concerns the guest membership.
        guest: bool,
        /// Whether the leader changed.
        leader: bool,
    },
    /// This peer has started or stopped leading its subgroup.
    Leads(bool),
    /// A leader has become a multicast neighbour, or has stopped being one.
    LeaderLink {
        /// The leader.
        peer: P,
        /// Whether it is a neighbour now.
        on: bool,
    },
    /// Copy the table to this peer. [`Subgroups::on_table_copied`] takes the completion.
    CopyTable(P),
    /// This peer has left its subgroup properly.
    Left,
    /// A peer has shown the pass that this one asked for.
    Admitted(P),
    /// A peer has shown no pass, or has been removed from the circle.
    Expel(P),
    /// Send a message about closed codes, in a frame of its own kind.
    SendClosing { to: Contact<P>, message: ClosingMessage },
    /// Send the founder's limit, in a frame of its own kind.
    SendSizeLimit { to: Contact<P>, limit: Box<SizeLimit> },
    /// The circle's friends or removals have changed.
    CircleMemory(Vec<u8>),
    /// The search of [`Subgroups::seek_leader`] has found a leader.
    LeaderFound { subgroup: OverlayAddr, leader: Contact<P> },
}

/// Settings of subgroups.
#[derive(Clone, Debug)]
pub struct SubgroupConfig {
    /// The network's name.
    pub network: String,
    /// The proof of work that members need.
    pub cost: JoinCost,
    /// Number of members at which a subgroup is full.
    pub full: usize,
    /// How candidates are ordered.
    pub policy: LeaderPolicy,
    /// Resources that this peer claims.
    pub resources: Resources,
    /// Whether leaders take guest places without needing them, so that a guest place reveals nothing.
    pub idle_guests: bool,
}

impl SubgroupConfig {
    /// Creates settings without claimed resources or proof of work. Candidates are ordered by observation.
    pub fn new(network: impl Into<String>, full: usize) -> Self {
        let network = network.into();
        Self {
            cost: JoinCost::new(network.clone(), 0),
            network,
            full,
            policy: LeaderPolicy::default(),
            resources: Resources::default(),
            idle_guests: true,
        }
    }
}

/// The subgroups of one peer: its home, and the one in which it is a guest.
pub struct Subgroups<P> {
    config: SubgroupConfig,
    me: P,
    /// This peer's public X25519 key.
    sealing: [u8; 32],
    /// Passes, removals and polls, if the network is a circle.
    circle: Option<Admission<P>>,
    /// The subgroup of this peer's first relays from an earlier run.
    former: Option<OverlayAddr>,
    /// The most peers that this node may keep, under a limit on connections.
    max_peers: Option<usize>,
    home: MembershipState<P>,
    guest: MembershipState<P>,
    /// Whether this peer wants a guest place and keeps looking for one.
    wants_guest: bool,
    observations: Observations<P>,
    comparison: ListComparison<P>,
    /// The replacement of a lost leader.
    succession: Succession,
    /// This peer's state as the leader of its home subgroup.
    leading: Option<Leading<P>>,
    handover: Option<LeaderHandover<P>>,
    /// The leaders of other subgroups.
    leaders: KnownLeaders<P>,
    requests: RegistryRequests<P>,
    /// The rows that this peer keeps for all leaders.
    registry: Registry<P>,
    limits: Limits<P>,
    timers: TimerTable<SubgroupTimer>,
    /// The last number of a request.
    next: u64,
}

impl<P: Peer> std::fmt::Debug for Subgroups<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subgroups")
            .field("home", &self.home.stage)
            .field("guest", &self.guest.stage)
            .finish_non_exhaustive()
    }
}

impl<P: Peer> Part<P> for Subgroups<P> {
    type Message = SubgroupMessage<P>;
    type Timer = SubgroupTimer;
    type Event = SubgroupEvent<P>;
}

type SubgroupCtx<'a, P> = KeyCtx<'a, P, Subgroups<P>>;

impl<P: Peer> Subgroups<P> {
    /// Creates a peer without a subgroup. `sealing` is its public X25519 key.
    pub fn new(config: SubgroupConfig, me: P, sealing: [u8; 32]) -> Self {
        Self {
            config,
            me,
            sealing,
            circle: None,
            former: None,
            max_peers: None,
            home: MembershipState::default(),
            guest: MembershipState::default(),
            wants_guest: false,
            observations: Observations::default(),
            comparison: ListComparison::default(),
            succession: Succession::default(),
            leading: None,
            handover: None,
            leaders: KnownLeaders::default(),
            requests: RegistryRequests::default(),
            registry: Registry::default(),
            limits: Limits::default(),
            timers: TimerTable::default(),
            next: 0,
        }
    }

    /// Handles a message.
    pub fn on_message(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, message: SubgroupMessage<P>) {
        if !message.is_from_newcomer() {
            self.leaders.revive(from);
        }
        match message {
            // A circle has no other leaders. This one is a rival, or leads nodes for which there was no room.
            SubgroupMessage::LeaderHello(_) | SubgroupMessage::LeaderNews(_) if self.circle.is_some() => {
                self.ask_for_vote(ctx, from);
            }
            SubgroupMessage::AskSubgroup(ask) => {
                let info = self.describe_subgroup(ask.request);
                ctx.out.send(&Contact::bare(from), SubgroupMessage::SubgroupInfo(info));
            }
            SubgroupMessage::SubgroupInfo(info) => self.on_subgroup_info(ctx, from, info),
            SubgroupMessage::Join(join) => self.on_join(ctx, from, join.statement),
            SubgroupMessage::Redirect(redirect) => self.on_redirect(ctx, from, &redirect),
            SubgroupMessage::Members(list) => self.on_members(ctx, from, list),
            SubgroupMessage::Change(change) => self.on_change(ctx, from, change),
            SubgroupMessage::AskMembers(ask) => self.on_ask_members(ctx, from, ask.subgroup),
            SubgroupMessage::Leave(leave) => self.on_leave(ctx, from, leave.subgroup),
            SubgroupMessage::Suspect(suspect) => self.on_suspect(ctx, from, &suspect),
            SubgroupMessage::LeaderHello(hello) => self.on_leader_hello(ctx, from, hello),
            SubgroupMessage::Compare(root) => self.on_compare(ctx, from, root),
            SubgroupMessage::EquivocationProof(proof) => self.on_equivocation_proof(ctx, Some(from), proof),
            SubgroupMessage::Lead(lead) => self.on_lead(ctx, from, &lead),
            SubgroupMessage::MoveTo(move_to) => self.on_move_to(ctx, from, move_to),
            SubgroupMessage::LeaderNews(row) => self.on_leader_news(ctx, from, row),
            SubgroupMessage::SteppedDown(_) => self.unlink(ctx, from),
            SubgroupMessage::SilentMember(silent) => self.on_silent_member(ctx, from, &silent),
            SubgroupMessage::AskPasses(ask) => self.on_ask_passes(ctx, from, &ask),
            SubgroupMessage::Passes(passes) => self.on_passes(ctx, from, passes.passes.into_inner()),
            SubgroupMessage::CompareRemovals(compare) => self.on_compare_removals(ctx, from, &compare),
            SubgroupMessage::Removals(removals) => self.on_removals(ctx, from, removals.removals.into_inner()),
            SubgroupMessage::Vote(vote) => self.on_vote(ctx, from, vote),
            SubgroupMessage::Line(_) => {}
        }
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut SubgroupCtx<'_, P>, timer: SubgroupTimer) {
        if !self.timers.expire(ctx.now, timer) {
            return;
        }
        match timer {
            SubgroupTimer::ContinueJoining(place) => self.continue_joining(ctx, place),
            SubgroupTimer::RunLeaderRound => self.start_leader_round(ctx),
            SubgroupTimer::SendListChange => self.commit(ctx, None),
            SubgroupTimer::TryNextCandidate => self.try_next_candidate(ctx),
            SubgroupTimer::CompareLists => self.compare_lists(ctx),
            SubgroupTimer::LeaveLeaderless => self.leave_leaderless(ctx),
            SubgroupTimer::ContinueHandover => self.continue_handover(ctx),
            SubgroupTimer::MakeWay => self.make_way(ctx),
            SubgroupTimer::AskForLeader(subgroup) => self.ask_for_wanted(ctx, subgroup),
            SubgroupTimer::JudgeClaim(place) => self.judge_claim(ctx, place),
            SubgroupTimer::ConcludeSearch(search) => self.conclude_search(ctx, search),
            SubgroupTimer::JudgeRival => self.judge_rival(ctx),
            SubgroupTimer::ExpelStrangers => self.expel_strangers(ctx),
            SubgroupTimer::SaveCircle => self.save_circle(ctx),
            SubgroupTimer::CompareClosings => self.compare_closings_with_all(ctx),
            SubgroupTimer::AskForClosings => self.ask_for_closings(ctx),
            SubgroupTimer::ConcludePoll => self.conclude_poll(ctx),
            SubgroupTimer::AskFriend => self.ask_friend(ctx),
        }
    }

    /// Handles the end of the link to a peer, which may be dead.
    pub fn on_peer_dead(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        if let Some(circle) = &mut self.circle {
            circle.heard.remove(&peer);
            if circle.turned_away_by == Some(peer) {
                self.set_turned_away(ctx, None);
            }
        }
        self.forget_claimed_lists(peer);
        self.greet_lost_neighbour(ctx, peer);
        self.unlink(ctx, peer);
        self.leaders.lose(ctx.now, peer);
        self.on_asked_leader_lost(ctx, peer);
        if self.leading.is_some() {
            if self.candidates().first().is_some_and(|first| first.peer == peer) {
                // It may have lost this leader too, and taken over.
                self.hurry_leader_rounds(ctx);
            }
            self.on_member_lost(ctx, peer);
        } else if self.home().is_some_and(|home| home.is_led_by(peer)) {
            self.on_leader_lost(ctx);
        }
        self.on_guest_leader_lost(ctx, peer);
        self.ask_lost_guest_leader(ctx, peer);
    }

    /// Answers a request to the registry at the address `at`. Returns `None` to refuse it.
    pub fn on_registry_request(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        at: OverlayAddr,
        payload: &[u8],
    ) -> Option<Vec<u8>> {
        self.circle.is_none().then(|| self.registry.on_request(ctx, &self.config, at, payload))?
    }

    /// Handles a peer that leaves a subgroup. For this subgroup, it counts as dead.
    fn on_leave(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, subgroup: OverlayAddr) {
        if let Some(leading) = &mut self.leading {
            leading.links.forget_lost(from, subgroup);
        }
        if self.leader_of(subgroup).is_some_and(|leader| leader.peer == from) {
            // The leader has closed its subgroup.
            self.leaders.close(ctx.now, subgroup);
            self.unlink(ctx, from);
        }
        if let Some(home) = self.home().filter(|home| home.subgroup() == subgroup) {
            if self.leads() {
                self.on_member_lost(ctx, from);
            } else if home.is_led_by(from) {
                self.on_leader_lost(ctx);
            }
        }
        if self.guest().is_some_and(|guest| guest.subgroup() == subgroup) {
            self.on_guest_leader_lost(ctx, from);
        }
    }

    /// Handles a change of this peer's own addresses. The next round of comparing lists renews the statement.
    pub fn on_addresses(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.restart_fast_rounds(ctx);
    }

    /// Returns the home subgroup.
    pub fn home(&self) -> Option<&Membership<P>> {
        self.home.membership.as_ref()
    }

    /// Returns the subgroup in which this peer is a guest.
    pub fn guest(&self) -> Option<&Membership<P>> {
        self.guest.membership.as_ref()
    }

    /// Returns the home subgroup if this peer leads it.
    pub fn led_subgroup(&self) -> Option<&Membership<P>> {
        self.home().filter(|_| self.leads())
    }

    /// Returns both subgroups, the home subgroup first.
    pub fn memberships(&self) -> impl Iterator<Item = &Membership<P>> {
        self.home().into_iter().chain(self.guest())
    }

    /// Returns the membership in a subgroup.
    pub fn membership(&self, subgroup: OverlayAddr) -> Option<&Membership<P>> {
        self.memberships().find(|membership| membership.subgroup() == subgroup)
    }

    /// Returns whether this peer leads its home subgroup.
    pub fn leads(&self) -> bool {
        self.leading.is_some()
    }

    /// Returns whether this peer leads, or has its list from a leader that it has not lost since.
    pub(crate) fn has_leader(&self) -> bool {
        self.leads() || self.home.has_place()
    }

    /// Returns recently known leaders, without this peer.
    pub fn leaders(&self) -> impl Iterator<Item = &LeaderRow<P>> {
        let mine = self.led_subgroup().map(Membership::subgroup);
        self.leaders.rows().filter(move |row| Some(row.statement.subgroup) != mine)
    }

    /// Returns the known leader of a subgroup.
    pub fn leader_of(&self, subgroup: OverlayAddr) -> Option<&Contact<P>> {
        self.leaders.get(subgroup).map(|row| &row.statement.contact)
    }

    /// Returns the peers to stay connected to: the leaders, and for a leader its members and multicast neighbours.
    pub fn neighbours(&self) -> impl Iterator<Item = &Contact<P>> {
        let me = self.me;
        let leaders = [&self.home, &self.guest].into_iter().filter_map(|state| state.membership.as_ref()?.leader());
        let leaders = leaders.map(|leader| &leader.contact).filter(move |leader| leader.peer != me);
        let led = self.leading.as_ref().zip(self.home()).into_iter();
        leaders.chain(led.flat_map(move |(leading, home)| home.relays(me).chain(leading.links.contacts())))
    }

    /// Returns whether a peer leads a subgroup that this one knows, or has been asked for a place.
    pub(crate) fn is_leading_peer(&self, peer: P) -> bool {
        let is_asked =
            |state: &MembershipState<P>| state.stage.target().is_some_and(|subgroup| state.has_asked(subgroup, peer));
        is_asked(&self.home) || is_asked(&self.guest) || self.leaders().any(|row| row.statement.contact.peer == peer)
    }

    fn state(&self, place: Place) -> &MembershipState<P> {
        match place {
            Place::Home => &self.home,
            Place::Guest => &self.guest,
        }
    }

    fn state_mut(&mut self, place: Place) -> &mut MembershipState<P> {
        match place {
            Place::Home => &mut self.home,
            Place::Guest => &mut self.guest,
        }
    }

    fn next_number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Returns the valid rows that this peer keeps for the registry, with their addresses.
    pub fn registry_rows(&self, now: Time) -> impl Iterator<Item = (OverlayAddr, &LeaderRow<P>)> {
        self.registry.rows(now)
    }
}
