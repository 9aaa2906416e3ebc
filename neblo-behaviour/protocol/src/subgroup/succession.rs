//! Replaces a dead leader (paths paper §2, §4, design D9).
//!
//! The `link` part notices the death. `docs/protocol.md` gives the times under "Next leader".
//!
//! The member list gives the order of candidates. Each member waits for the first living candidate to send a list with a higher
//! term. After a time-out, it tries the next.

use std::time::Duration;

use super::membership::{CREATE_SUBGROUP_AFTER, Stage};
use super::message::{JoinSubgroup, MemberList, Statement, SubgroupMessage, Suspect};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::codec::{Blob, List, Shared};
use crate::context::{Contact, Peer, Time};

/// Time for the leader to accept this peer again.
///
/// The leader may be alive, and have closed the link because it declared this peer dead. A successor would then split the
/// subgroup.
const RETURNS_WITHIN: Duration = Duration::from_millis(1_500);
/// How long a peer refuses to lead after a suspension. Its member list is old, and another may lead by now.
const NO_LEAD_AFTER_SLEEP: Duration = Duration::from_secs(15);
/// Time for a candidate to appear as the leader.
const TAKES_OVER_WITHIN: Duration = Duration::from_secs(2);

/// A member's report that the leader of this term is dead.
#[derive(Clone, Copy, Debug)]
struct DeathReport {
    term: u64,
    at: Time,
}

/// The replacement of a lost leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Succession {
    /// The next candidate to try, while this peer waits for the leader or a candidate.
    next: Option<usize>,
    death_report: Option<DeathReport>,
    /// Time at which this peer resumed after a suspension.
    resumed_at: Option<Time>,
}

impl Succession {
    /// Returns whether this peer waits for the leader or a candidate.
    pub(super) fn is_running(&self) -> bool {
        self.next.is_some()
    }

    pub(super) fn stop(&mut self) {
        self.next = None;
    }

    fn was_asleep(&self, now: Time) -> bool {
        self.resumed_at.is_some_and(|resumed_at| now.since(resumed_at) < NO_LEAD_AFTER_SLEEP)
    }

    /// Takes the last report. Returns whether it is about this term and recent.
    ///
    /// An old report is not about this failure. It may be an attempt to bypass the leader.
    fn take_report(&mut self, now: Time, term: Option<u64>) -> bool {
        let report = self.death_report.take();
        report.is_some_and(|report| Some(report.term) == term && now.since(report.at) < TAKES_OVER_WITHIN)
    }
}

/// The fate of the former leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FormerLeader {
    /// It is dead.
    Dead,
    /// It leaves, and waits for the new leader's list.
    Leaves,
    /// It becomes a member.
    Stays,
}

impl<P: Peer> Subgroups<P> {
    /// Records that this peer has resumed after a suspension.
    pub fn on_resumed(&mut self, now: Time) {
        self.succession.resumed_at = Some(now);
    }

    pub(super) fn candidates(&self) -> Vec<Contact<P>> {
        self.list_candidates().cloned().collect()
    }

    fn list_candidates(&self) -> impl Iterator<Item = &Contact<P>> {
        let members = self.home().map(|home| home.list.members.as_slice()).unwrap_or_default();
        let may_lead = |member: &&Shared<Statement<P>>| !member.guest && self.admits(member.contact.peer);
        members.iter().skip(1).filter(may_lead).map(|member| &member.contact)
    }

    /// Returns this peer's rank among the candidates, from 1.
    pub fn candidate_rank(&self) -> Option<usize> {
        self.list_candidates().position(|candidate| candidate.peer == self.me).map(|at| at + 1)
    }

    /// Handles a lost leader. It gets a moment to return before this peer tries the candidates.
    pub(super) fn on_leader_lost(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let leader = self.home().and_then(|home| Some((home.subgroup(), home.leader()?.contact.clone())));
        let Some((subgroup, leader)) = leader.filter(|_| !self.succession.is_running()) else { return };
        if self.accept_pending_claim(ctx, Place::Home, leader.peer) {
            return;
        }
        self.home.start_search_clock(ctx.now);
        self.succession.next = Some(0);
        let term = self.home().map(|home| home.list.term);
        let is_reported = self.succession.take_report(ctx.now, term);
        if is_reported && self.candidate_rank() == Some(1) && !self.succession.was_asleep(ctx.now) {
            // The reporting member has already given the leader time to return.
            return self.take_over(ctx, FormerLeader::Dead);
        }
        if self.candidate_rank() == Some(1) {
            self.report_leader_to_all(ctx);
        }
        self.ask_leader(ctx, Place::Home, subgroup, leader);
        self.timers.set(ctx, RETURNS_WITHIN, SubgroupTimer::TryNextCandidate);
    }

    /// Replaces a leader that has signed two lists of one version. It gets no time to return.
    pub(super) fn replace_deposed_leader(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.home.start_search_clock(ctx.now);
        self.try_candidate(ctx, 0);
    }

    /// Handles an unreachable peer: tries the first candidate if it was the leader, or drops it as a multicast neighbour.
    pub fn on_peer_unreachable(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        self.record_lost_neighbour(ctx.now, peer);
        if let Some(leading) = &mut self.leading {
            leading.links.forget_greeting(peer);
            self.mark_unreachable(peer);
        }
        self.leaders.lose(ctx.now, peer);
        self.on_asked_leader_lost(ctx, peer);
        if self.succession.next == Some(0) && self.home().is_some_and(|home| home.is_led_by(peer)) {
            self.try_candidate(ctx, 0);
        }
    }

    /// Asks a candidate to take over, or takes over if this peer is next.
    fn try_candidate(&mut self, ctx: &mut SubgroupCtx<'_, P>, tried: usize) {
        let Some(home) = self.home().cloned() else { return };
        if self.home.leaderless_since.is_some_and(|since| ctx.now.since(since) >= CREATE_SUBGROUP_AFTER) {
            self.succession.stop();
            let subgroup = self.random_subgroup(ctx);
            return self.create(ctx, subgroup);
        }
        let statement = self.statement(ctx, home.subgroup(), Place::Home);
        match self.candidates().get(tried) {
            Some(candidate) if candidate.peer == self.me && self.succession.was_asleep(ctx.now) => {
                self.try_candidate(ctx, tried + 1);
            }
            Some(candidate) if candidate.peer == self.me => self.take_over(ctx, FormerLeader::Dead),
            Some(candidate) => {
                self.succession.next = Some(tried + 1);
                let suspect = Suspect { subgroup: home.subgroup(), term: home.list.term };
                ctx.out.send(candidate, SubgroupMessage::Suspect(suspect));
                // It may already lead, and its list may lack this peer.
                if let Some(statement) = statement {
                    ctx.out.send(candidate, SubgroupMessage::Join(JoinSubgroup { statement }));
                }
                self.timers.set(ctx, TAKES_OVER_WITHIN, SubgroupTimer::TryNextCandidate);
            }
            None => {
                // Nobody took over, so ask the registry as a newcomer would.
                self.succession.stop();
                self.home.steps = 0;
                self.find_leader(ctx, Place::Home, home.subgroup());
            }
        }
    }

    pub(super) fn try_next_candidate(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if let Some(next) = self.succession.next {
            self.try_candidate(ctx, next);
        }
    }

    /// Handles a report that the leader is dead. This peer checks its own link to the leader before it believes it.
    pub(super) fn on_suspect(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, suspect: &Suspect) {
        let Some(home) = self.home().filter(|home| home.list.member(from).is_some()) else { return };
        if home.subgroup() != suspect.subgroup || home.list.term != suspect.term || self.leads() {
            return;
        }
        let Some(next) = self.succession.next else {
            if let Some(leader) = home.leader() {
                ctx.out.emit(SubgroupEvent::ReportedDead(leader.contact.peer));
            }
            self.succession.death_report = Some(DeathReport { term: suspect.term, at: ctx.now });
            return;
        };
        let is_next = self.candidate_rank().is_some_and(|rank| rank <= next + 1);
        if is_next && !self.succession.was_asleep(ctx.now) {
            self.take_over(ctx, FormerLeader::Dead);
        }
    }

    /// Leads the subgroup in place of its former leader, and tells the members.
    pub(super) fn take_over(&mut self, ctx: &mut SubgroupCtx<'_, P>, former: FormerLeader) {
        let Some(home) = self.home().cloned() else { return };
        self.succession.stop();
        let mut members = home.list.members.clone().into_inner();
        members.retain(|member| {
            let peer = member.contact.peer;
            let is_gone = home.is_led_by(peer) && former != FormerLeader::Stays;
            !is_gone && !self.observations.is_deposed(peer) && self.admits(peer)
        });
        let Some(mine) = members.iter().position(|member| member.contact.peer == self.me) else { return };
        let mine = members.remove(mine);
        self.observations.put_dialable_first(&mut members, &self.people());
        members.insert(0, mine);
        let list = MemberList {
            subgroup: home.subgroup(),
            term: home.list.term.saturating_add(1),
            version: home.list.version.saturating_add(1),
            members: List::chop(members),
            signature: Blob::default(),
        };
        let leaving = home.leader().filter(|_| former == FormerLeader::Leaves).map(|leader| &leader.contact);
        self.home.stage = Stage::Joined;
        self.lead(ctx, list);
        let Some(led) = self.home() else { return };
        for member in led.relays(self.me).chain(leaving) {
            ctx.out.send(member, SubgroupMessage::Members(led.list.clone()));
        }
    }
}
