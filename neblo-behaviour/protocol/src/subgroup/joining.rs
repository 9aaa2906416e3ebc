//! Joins a subgroup through known peers, the registry and the leader (paths paper §2), and leaves it.

use std::time::Duration;

use super::leader_handover::LeaderHandover;
use super::membership::{CREATE_SUBGROUP_AFTER, Membership, MembershipState, Stage};
use super::message::{AskSubgroup, JoinSubgroup, LeaveSubgroup, Redirect, Statement, SubgroupInfo, SubgroupMessage};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, random_bytes};
use crate::cost::{STATEMENT_LASTS, week_at};

/// Wait before retrying a step of joining.
const RETRY_STEP_AFTER: Duration = Duration::from_millis(400);
/// Time-out for a step of joining.
const STEP_WITHIN: Duration = Duration::from_secs(3);
/// Time-out for answers from known peers.
const KNOWN_PEERS_WITHIN: Duration = Duration::from_secs(1);
/// Steps after which a guest stops looking.
const MAX_STEPS: u32 = 40;
/// Steps after which a member stops trying to move to another subgroup.
const MAX_MOVE_STEPS: u32 = 4;
/// Steps before a newcomer that finds no leader asks the known peers again.
const START_OVER_EVERY_FINDING: u32 = 12;
/// Steps before a newcomer whose leader does not answer asks the known peers again.
const START_OVER_EVERY_JOINING: u32 = 6;
/// Longest time without a subgroup, after the peer has joined the ring or lost its leader.
///
/// Each step of the search has a time-out. After the search, the peer leads a subgroup of its own, which merges with another if
/// it stays small.
pub const MAX_TIME_WITHOUT_SUBGROUP: Duration = Duration::from_secs(30);
/// Most known peers to ask for their subgroup.
const MAX_KNOWN_PEERS: usize = 3;
/// How often in a row a newcomer may be redirected.
const MAX_REFUSALS: u32 = 6;

impl<P: Peer> Subgroups<P> {
    /// Joins the emptiest subgroup of the `known` peers, or creates the first one of a new network.
    ///
    /// A leader without members starts again after it has left a ring.
    pub fn start(&mut self, ctx: &mut SubgroupCtx<'_, P>, mut known: Vec<Contact<P>>) {
        let is_alone = self.led_subgroup().is_some_and(|home| home.list.members.len() == 1);
        if is_alone && !known.is_empty() && !self.is_leaving() {
            self.dissolve(ctx);
            self.home = MembershipState::default();
            ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: true });
        }
        if matches!(self.home.stage, Stage::Idle) && !self.is_leaving() {
            known.truncate(MAX_KNOWN_PEERS);
            self.home.known_peers = known;
            self.home.start_search_clock(ctx.now);
            self.start_joining(ctx, Place::Home);
        }
    }

    /// Prefers the subgroup of an earlier run. In another one, a further member would become this peer's first relay.
    pub fn prefer(&mut self, former: Option<OverlayAddr>) {
        self.former = former;
    }

    /// Leaves both subgroups. A leader hands over first, then emits [`SubgroupEvent::Left`].
    pub fn leave(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.leave_place(ctx, Place::Guest);
        self.guest = MembershipState::default();
        self.wants_guest = false;
        self.succession.stop();
        if self.leads() {
            return match self.candidates().into_iter().next() {
                Some(next) => self.hand_over_and_leave(ctx, next),
                None => self.leave_at_once(ctx),
            };
        }
        self.leave_place(ctx, Place::Home);
        self.home = MembershipState::default();
    }

    /// Leaves a subgroup, and tells its leader.
    pub(super) fn leave_place(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place) {
        let Some(membership) = self.state_mut(place).membership.take() else { return };
        if let Some(leader) = membership.leader() {
            let leave = LeaveSubgroup { subgroup: membership.subgroup() };
            ctx.out.send(&leader.contact, SubgroupMessage::Leave(leave));
        }
    }

    /// Looks for a place from the start: at home through known peers, or as a guest.
    pub(super) fn start_joining(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place) {
        if self.proof(ctx).is_none() {
            // No leader accepts a peer without proof of work, so wait for it.
            let state = self.state_mut(place);
            state.leaderless_since = state.leaderless_since.map(|_| ctx.now);
            return self.start_over_soon(ctx, place);
        }
        if place == Place::Guest {
            return self.seek_guest_place(ctx);
        }
        if self.circle.is_some() {
            self.start_stage(ctx, place, Stage::Asking { peers: Vec::new(), answers: Vec::new() });
            self.timers.set(ctx, STEP_WITHIN, SubgroupTimer::ContinueJoining(place));
            return self.start_poll(ctx);
        }
        let peers = self.home.known_peers.clone();
        if peers.is_empty() {
            let subgroup = self.random_subgroup(ctx);
            return self.create(ctx, subgroup);
        }
        self.start_stage(ctx, Place::Home, Stage::Asking { peers, answers: Vec::new() });
    }

    /// Names this peer's subgroup and its leader to a peer that asks.
    pub(super) fn describe_subgroup(&self, request: u64) -> SubgroupInfo<P> {
        let home = self.home();
        // The successor already leads, although its list has not arrived yet.
        let successor = self.handover.as_ref().and_then(LeaderHandover::successor);
        SubgroupInfo {
            request,
            subgroup: home.map(Membership::subgroup),
            leader: successor.or(home.and_then(Membership::leader).map(|leader| leader.contact.clone())),
            size: home.map(|home| u16::try_from(home.list.size()).unwrap_or(u16::MAX)),
            full: home.map(|_| u16::try_from(self.full_size()).unwrap_or(u16::MAX)),
        }
    }

    pub(super) fn on_subgroup_info(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, answer: SubgroupInfo<P>) {
        // This peer asks for four reasons. The number of the request tells which one it was.
        self.on_rival_answer(ctx, from, &answer);
        self.on_claim_answer(ctx, from, &answer);
        self.on_silent_leader_answer(ctx, from, &answer);
        self.on_known_peer_answer(ctx, from, answer);
    }

    /// Handles the answer of a known peer, whose subgroup this newcomer may join.
    fn on_known_peer_answer(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, answer: SubgroupInfo<P>) {
        let request = self.home.request;
        let Stage::Asking { peers, answers } = &mut self.home.stage else { return };
        let is_asked = peers.iter().any(|asked| asked.peer == from);
        let has_answered = answers.iter().any(|(peer, _)| *peer == from);
        if answer.request != request || !is_asked || has_answered {
            return;
        }
        answers.push((from, answer));
        if answers.len() == peers.len() {
            self.choose_subgroup(ctx);
        }
    }

    /// Joins the emptiest of the known peers' subgroups. If all are full, the first one's leader names another.
    pub(super) fn choose_subgroup(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Stage::Asking { peers, answers } = self.home.stage.clone() else { return };
        let rank = |(peer, answer): &&(P, SubgroupInfo<P>)| {
            let is_full = answer.is_full();
            let size = if is_full { 0 } else { answer.size.unwrap_or(0) };
            (
                self.former.is_none() || answer.subgroup != self.former,
                is_full,
                size,
                peers.iter().position(|asked| asked.peer == *peer),
            )
        };
        let best = answers.iter().filter(|(_, answer)| answer.subgroup.is_some()).min_by_key(rank).cloned();
        let Some((_, SubgroupInfo { subgroup: Some(subgroup), leader, size, .. })) = best else {
            // None of them has a subgroup yet, so ask again.
            return self.start_over_soon(ctx, Place::Home);
        };
        // A small subgroup is the only one, or it would have merged.
        let has_others = !self.is_small(size.map_or(0, usize::from));
        if let Some(former) = self.former.take().filter(|former| *former != subgroup && has_others) {
            // The next step after this search begins again with the known peers.
            self.home.steps = START_OVER_EVERY_FINDING - 1;
            return self.find_leader(ctx, Place::Home, former);
        }
        let Some(leader) = leader.filter(|leader| leader.peer != self.me) else {
            return self.find_leader(ctx, Place::Home, subgroup);
        };
        // The answering peer may be the leader itself. Use the address at which it was reached.
        let leader = peers.iter().find(|asked| asked.peer == leader.peer).cloned().unwrap_or(leader);
        self.ask_leader(ctx, Place::Home, subgroup, leader);
    }

    /// Handles a leader that has no place for this peer.
    pub(super) fn on_redirect(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, redirect: &Redirect) {
        for place in Place::BOTH {
            if !self.state(place).has_asked(redirect.subgroup, from) {
                continue;
            }
            self.set_turned_away(ctx, Some(from));
            let state = self.state_mut(place);
            state.refusals += 1;
            let has_tried_enough = state.refusals > MAX_REFUSALS;
            if state.has_place() {
                // The peer stays in its subgroup.
                state.stage = Stage::Joined;
            } else if let Some(join) = redirect.join.filter(|_| !has_tried_enough) {
                // The registry may not know it yet, because its founder is about to create it.
                self.find_leader(ctx, place, join);
            } else if place == Place::Guest {
                self.retry_soon(ctx, place);
            } else {
                let subgroup = redirect.create.unwrap_or_else(|| self.random_subgroup(ctx));
                self.create(ctx, subgroup);
            }
        }
    }

    pub(super) fn random_subgroup(&self, ctx: &mut SubgroupCtx<'_, P>) -> OverlayAddr {
        OverlayAddr::from_bytes(random_bytes(ctx.rng))
    }

    /// Starts a stage of joining: sends its requests and sets its time-out.
    pub(super) fn start_stage(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, stage: Stage<P>) {
        let request = self.next_number();
        let mut within = STEP_WITHIN;
        if let Stage::Asking { peers, .. } = &stage {
            within = KNOWN_PEERS_WITHIN;
            for peer in peers {
                ctx.out.send(peer, SubgroupMessage::AskSubgroup(AskSubgroup { request }));
            }
        }
        let state = self.state_mut(place);
        state.request = request;
        state.steps += 1;
        state.stage = stage;
        self.timers.set(ctx, within, SubgroupTimer::ContinueJoining(place));
    }

    /// Asks the registry who leads a subgroup.
    pub(super) fn find_leader(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, subgroup: OverlayAddr) {
        if self.circle.is_some() {
            // A circle has no registry.
            return if self.home.has_place() {
                self.home.stage = Stage::Joined
            } else {
                self.start_over_soon(ctx, place)
            };
        }
        let search = self.search_leader(ctx, subgroup);
        self.start_stage(ctx, place, Stage::Finding { subgroup, search });
    }

    /// Asks a leader for a place, with a new statement.
    pub(super) fn ask_leader(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        place: Place,
        subgroup: OverlayAddr,
        leader: Contact<P>,
    ) {
        let at_home = [self.home().map(Membership::subgroup), self.home.stage.target()];
        if place == Place::Guest && at_home.contains(&Some(subgroup)) {
            // The leader would list this peer as a guest instead of a member.
            return self.start_over_soon(ctx, place);
        }
        let Some(statement) = self.statement(ctx, subgroup, place) else {
            // A new week has begun, so retry with its proof of work.
            let state = self.state_mut(place);
            state.stage = Stage::Joining { subgroup, leader };
            state.steps += 1;
            return self.retry_soon(ctx, place);
        };
        self.send_passes(ctx, &leader, vec![self.me]);
        ctx.out.send(&leader, SubgroupMessage::Join(JoinSubgroup { statement }));
        self.start_stage(ctx, place, Stage::Joining { subgroup, leader });
    }

    /// Asks a leader to let this peer back into its subgroup. If there is no place, the peer looks elsewhere.
    pub(super) fn rejoin(
        &mut self,
        ctx: &mut SubgroupCtx<'_, P>,
        place: Place,
        subgroup: OverlayAddr,
        leader: Contact<P>,
    ) {
        self.state_mut(place).start_search_clock(ctx.now);
        self.ask_leader(ctx, place, subgroup, leader);
    }

    /// Returns the proof of work that a statement needs now, if it is ready.
    fn proof(&self, ctx: &SubgroupCtx<'_, P>) -> Option<u64> {
        ctx.keys.find_join_proof(&self.config.cost, week_at(ctx.unix))
    }

    pub(super) fn statement(
        &self,
        ctx: &SubgroupCtx<'_, P>,
        subgroup: OverlayAddr,
        place: Place,
    ) -> Option<Statement<P>> {
        let proof = self.proof(ctx)?;
        let expires = ctx.unix.saturating_add(STATEMENT_LASTS);
        let (guest, resources) = (place == Place::Guest, self.config.resources);
        Some(Statement::new(ctx.keys, ctx.me, self.sealing, subgroup, expires, guest, (resources, proof)))
    }

    /// Schedules another start of joining.
    pub(super) fn start_over_soon(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place) {
        self.state_mut(place).stage = match place {
            Place::Home => Stage::Asking { peers: Vec::new(), answers: Vec::new() },
            Place::Guest => Stage::Listing,
        };
        self.retry_soon(ctx, place);
    }

    /// Schedules a retry of the current step.
    pub(super) fn retry_soon(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place) {
        self.timers.set(ctx, RETRY_STEP_AFTER, SubgroupTimer::ContinueJoining(place));
    }

    /// Continues joining soon if `peer` is the leader that should answer.
    pub(super) fn on_asked_leader_lost(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        for place in Place::BOTH {
            if matches!(&self.state(place).stage, Stage::Joining { leader, .. } if leader.peer == peer) {
                self.retry_soon(ctx, place);
            }
        }
    }

    /// Takes the next step of joining, because the last one has failed or timed out.
    pub(super) fn continue_joining(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place) {
        let state = self.state_mut(place);
        if matches!(state.stage, Stage::Idle | Stage::Joined) {
            return;
        }
        if state.has_place() && state.steps > MAX_MOVE_STEPS {
            // The peer stays in its subgroup.
            state.stage = Stage::Joined;
            return;
        }
        if place == Place::Guest && state.steps > MAX_STEPS {
            if std::mem::take(state).membership.is_some() {
                ctx.out.emit(SubgroupEvent::Changed { guest: true, leader: true });
            }
            return;
        }
        let is_out_of_time = state.leaderless_since.is_some_and(|since| ctx.now.since(since) >= CREATE_SUBGROUP_AFTER);
        if place == Place::Home && is_out_of_time {
            let subgroup = self.random_subgroup(ctx);
            return self.create(ctx, subgroup);
        }
        let steps = state.steps;
        let (subgroup, start_over_every) = match state.stage.clone() {
            Stage::Asking { answers, .. } if !answers.is_empty() => return self.choose_subgroup(ctx),
            Stage::Finding { subgroup, .. } => (subgroup, START_OVER_EVERY_FINDING),
            Stage::Joining { subgroup, .. } => {
                if self.ask_next_named(ctx, place, subgroup) {
                    return;
                }
                (subgroup, START_OVER_EVERY_JOINING)
            }
            _ => return self.start_joining(ctx, place),
        };
        if place == Place::Home && !steps.is_multiple_of(start_over_every) {
            // Another member may lead by now.
            self.find_leader(ctx, place, subgroup);
        } else {
            // A guest always tries another subgroup.
            self.start_joining(ctx, place);
        }
    }

    /// Asks a large subgroup to accept this peer as a guest, or asks the registry for leaders.
    fn seek_guest_place(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let silent = match &self.guest.stage {
            Stage::Joining { subgroup, .. } => Some(*subgroup),
            _ => None,
        };
        // Known leaders may be gone, so every fourth step asks the registry.
        let chosen = if self.guest.steps % 4 == 3 { None } else { self.draw_largest(ctx, silent) };
        if let Some(row) = chosen {
            let contact = row.statement.contact.clone();
            return self.ask_leader(ctx, Place::Guest, row.statement.subgroup, contact);
        }
        self.ask_buckets(ctx);
        self.start_stage(ctx, Place::Guest, Stage::Listing);
    }
}
