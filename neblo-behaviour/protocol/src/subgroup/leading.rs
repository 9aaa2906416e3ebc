//! A leader accepts members, sends the member list, and renews its registration in regular rounds (design D13).

use std::time::Duration;

use super::candidate_ranking::plan_moves;
use super::leader_conflict::Rival;
use super::leader_links::LeaderLinks;
use super::member_list::apply_change;
use super::membership::{Membership, Stage};
use super::message::{MemberChange, MemberList, MoveTo, Redirect, Statement, SteppedDown, SubgroupMessage};
use super::{Place, SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups, registry_client};
use crate::address::OverlayAddr;
use crate::codec::{Blob, List, Shared};
use crate::context::{Contact, Peer, Time};

/// How long to collect changes of the list.
const COLLECT_CHANGES_FOR: Duration = Duration::from_millis(150);
/// Most guests.
const MAX_GUESTS: usize = 64;
/// How long to send newcomers to a subgroup that another newcomer should create.
///
/// Tuned by hand: the newcomer may be gone, and the others must not wait for long.
const SUGGESTED_FOR: Duration = Duration::from_secs(5);
/// How often, and how many times, a new leader registers and looks for others before it slows down.
const YOUNG_ROUND_LASTS: Duration = Duration::from_millis(1_500);
const YOUNG_ROUNDS: u32 = 8;
/// Factor by which a round takes longer while no other leader is known.
///
/// Tuned by hand: the leader then renews its row every two minutes. The registry keeps rows for 150 s, and timers may be an eighth late.
const ALONE_FACTOR: u32 = 2;
/// Rounds between checks whether multicast neighbours still lead.
const GREET_EVERY: u32 = 4;

/// A subgroup that a newcomer should create, and how long others are sent there.
#[derive(Clone, Copy, Debug)]
struct Suggestion {
    subgroup: OverlayAddr,
    until: Time,
}

/// The state of a leader.
#[derive(Clone, Debug)]
pub(super) struct Leading<P> {
    suggestion: Option<Suggestion>,
    /// Changes of the list that the members do not know yet.
    removed: Vec<P>,
    pub(super) added: Vec<Shared<Statement<P>>>,
    /// Rounds so far.
    rounds: u32,
    /// The digest of the last registration.
    pub(super) registered: Option<u64>,
    pub(super) links: LeaderLinks<P>,
    /// The intended order of candidates.
    pub(super) order: Option<Vec<P>>,
    /// Since when the subgroup is too small.
    pub(super) small_since: Option<Time>,
    /// The request to the members to join another subgroup.
    pub(super) merge_into: Option<MoveTo<P>>,
    /// Another leader that claims this subgroup.
    pub(super) rival: Option<Rival<P>>,
    /// When this leader last took a higher term than a rival.
    pub(super) term_raised_at: Option<Time>,
}

impl<P: Peer> Subgroups<P> {
    /// Creates a subgroup and leads it.
    pub(super) fn create(&mut self, ctx: &mut SubgroupCtx<'_, P>, subgroup: OverlayAddr) {
        let Some(mine) = self.statement(ctx, subgroup, Place::Home) else {
            return self.start_over_soon(ctx, Place::Home);
        };
        let list = MemberList {
            subgroup,
            term: 1,
            version: 1,
            members: List::chop(vec![mine.into()]),
            signature: Blob::default(),
        };
        self.leave_place(ctx, Place::Home);
        self.home.stage = Stage::Joined;
        self.lead(ctx, list);
    }

    pub(super) fn lead(&mut self, ctx: &mut SubgroupCtx<'_, P>, list: MemberList<P>) {
        let list = list.sign(ctx.keys);
        self.leading = Some(Leading {
            suggestion: None,
            removed: Vec::new(),
            added: Vec::new(),
            rounds: 0,
            registered: None,
            links: LeaderLinks::default(),
            order: None,
            small_since: None,
            merge_into: None,
            rival: None,
            term_raised_at: None,
        });
        self.set_membership(ctx, Place::Home, list.into());
        ctx.out.emit(SubgroupEvent::Leads(true));
        self.schedule_make_way(ctx);
        self.remove_surplus_members(ctx);
        self.start_leader_round(ctx);
    }

    /// Stops leading, and ends the links to other leaders.
    pub(super) fn step_down(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if let Some(leading) = self.leading.take() {
            for timer in [SubgroupTimer::RunLeaderRound, SubgroupTimer::SendListChange, SubgroupTimer::MakeWay] {
                self.timers.stop(timer);
            }
            self.wants_guest = false;
            for linked in leading.links.contacts() {
                // Gossipsub subscribes only once for each link. So the neighbour must end this one too. Otherwise, it would send
                // nothing when this peer leads again.
                ctx.out.send(linked, SubgroupMessage::SteppedDown(SteppedDown {}));
                ctx.out.emit(SubgroupEvent::LeaderLink { peer: linked.peer, on: false });
            }
            self.handover.take_if(|handover| !handover.leaving);
            ctx.out.emit(SubgroupEvent::Leads(false));
        }
    }

    /// Handles a newcomer, or a member that renews its statement.
    pub(super) fn on_join(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, statement: Statement<P>) {
        let Some(subgroup) = self.led_subgroup().map(Membership::subgroup) else {
            // This peer does not lead, so the newcomer must ask the registry again.
            return;
        };
        if statement.contact.peer != from
            || statement.subgroup != subgroup
            || !self.limits.lists.take(ctx.now, from, 1)
            || !statement.is_valid(ctx.keys, &self.config.cost, ctx.unix)
        {
            return;
        }
        let contact = statement.contact.clone();
        if self.circle.is_some() && statement.guest {
            return;
        }
        let is_full =
            self.home().is_some_and(|home| home.list.member(from).is_none()) && self.size() >= self.full_size();
        if let Some(lighter) = is_full.then(|| self.find_lighter_member(from)).flatten() {
            self.on_member_lost(ctx, lighter);
            self.commit(ctx, None);
        }
        if let Some(redirect) = self.redirect(ctx, &statement) {
            return ctx.out.send(&contact, SubgroupMessage::Redirect(redirect));
        }
        // If this peer's clock has been corrected since its statement, the newcomer would refuse the list.
        self.renew_statements(ctx);
        self.observations.clear_unreachable(from);
        if let Some(leading) = &mut self.leading {
            leading.removed.retain(|gone| *gone != from);
            leading.added.retain(|added| added.contact.peer != from);
            leading.added.push(statement.into());
        }
        // The newcomer gets the list at once, the others a little later.
        self.commit(ctx, Some(&contact));
    }

    /// Returns another subgroup for a peer that this leader does not accept, or `None` if it does.
    fn redirect(&mut self, ctx: &mut SubgroupCtx<'_, P>, newcomer: &Statement<P>) -> Option<Redirect> {
        let (home, leading) = (self.home()?, self.leading.as_ref()?);
        let (subgroup, peer) = (home.subgroup(), newcomer.contact.peer);
        let is_member = home.list.member(peer).is_some();
        if let Some(merge_into) = &leading.merge_into
            && !is_member
        {
            return Some(Redirect { subgroup, join: Some(merge_into.to), create: None });
        }
        let is_accepted = is_member || self.has_room_for(home, newcomer);
        if is_accepted && !self.observations.is_deposed(peer) {
            return None;
        }
        Some(self.choose_other_subgroup(ctx, subgroup))
    }

    fn has_room_for(&self, home: &Membership<P>, newcomer: &Statement<P>) -> bool {
        let members = home.list.size();
        let guests = home.list.members.len() - members;
        let has_room = if newcomer.guest { guests < MAX_GUESTS } else { members < self.full_size() };
        let has_room = has_room && home.list.members.len() < self.max_entries();
        has_room && (self.circle.is_some() || self.accepts_network_of(&newcomer.contact))
    }

    /// Names another subgroup for a newcomer, because this one is full (paths paper §2, design D9).
    fn choose_other_subgroup(&mut self, ctx: &mut SubgroupCtx<'_, P>, subgroup: OverlayAddr) -> Redirect {
        let now = ctx.now;
        let suggestion = self.leading.as_ref().and_then(|leading| leading.suggestion).filter(|it| it.until > now);
        if let Some(join) = suggestion.map(|it| it.subgroup).or_else(|| self.draw_with_room(ctx)) {
            return Redirect { subgroup, join: Some(join), create: None };
        }
        let create = self.random_subgroup(ctx);
        if let Some(leading) = &mut self.leading {
            leading.suggestion = Some(Suggestion { subgroup: create, until: now + SUGGESTED_FOR });
        }
        Redirect { subgroup, join: None, create: Some(create) }
    }

    /// Removes a lost member from the list, and stops a handover to it.
    pub(super) fn on_member_lost(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        let failed_handover = self.handover.take_if(|handover| handover.to.peer == peer);
        if failed_handover.is_some_and(|handover| handover.leaving) {
            match self.candidates().into_iter().find(|candidate| candidate.peer != peer) {
                Some(next) => self.hand_over_and_leave(ctx, next),
                None => return self.leave_at_once(ctx),
            }
        }
        let Some(leading) = &mut self.leading else { return };
        leading.links.forget_greeting(peer);
        leading.added.retain(|added| added.contact.peer != peer);
        if self.home.membership.as_ref().is_some_and(|home| home.list.member(peer).is_some()) {
            leading.removed.push(peer);
            let dissolves = leading.merge_into.is_some();
            self.schedule_commit(ctx);
            if dissolves {
                self.commit(ctx, None);
                self.follow_members(ctx);
            }
        }
    }

    fn schedule_commit(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if self.leading.is_some() {
            self.timers.start(ctx, COLLECT_CHANGES_FOR, SubgroupTimer::SendListChange);
        }
    }

    /// Creates a new version of the list with all changes, and sends it to the members.
    pub(super) fn commit(&mut self, ctx: &mut SubgroupCtx<'_, P>, newcomer: Option<&Contact<P>>) {
        let (Some(leading), Some(home)) = (&mut self.leading, &self.home.membership) else { return };
        let removed = std::mem::take(&mut leading.removed);
        let added = std::mem::take(&mut leading.added);
        let order = leading.order.take();
        let people = self.people();
        let added_peers: Vec<P> = added.iter().map(|member| member.contact.peer).collect();
        let mut change = MemberChange {
            subgroup: home.subgroup(),
            term: home.list.term,
            version: home.list.version.saturating_add(1),
            removed: List::chop(removed.iter().filter_map(|peer| Blob::new(peer.to_bytes())).collect()),
            added: List::chop(added),
            signature: Blob::default(),
            moved: List::default(),
        };
        let list = apply_change(&home.list, &change);
        change.moved = List::chop(order.map(|order| plan_moves(&list, &order)).unwrap_or_default());
        if change.removed.is_empty() && change.added.is_empty() && change.moved.is_empty() {
            return;
        }
        if change.moved.is_empty()
            && let Some(order) = self.observations.order_by_reach(&list, &people)
        {
            // The next leader must be dialable, however late it joined.
            change.moved = List::chop(plan_moves(&list, &order));
        }
        let list = apply_change(&home.list, &change).sign(ctx.keys);
        change.signature = list.signature.clone();
        for member in home.relays(self.me) {
            if newcomer.is_none_or(|newcomer| newcomer.peer != member.peer) {
                self.send_passes(ctx, member, added_peers.clone());
                ctx.out.send(member, SubgroupMessage::Change(change.clone()));
            }
        }
        if let Some(newcomer) = newcomer {
            // The passes come first, so that the newcomer draws its first relays among all members.
            self.send_passes(ctx, newcomer, self.list_members());
            ctx.out.send(newcomer, SubgroupMessage::Members(list.clone()));
        }
        self.set_membership(ctx, Place::Home, list.into());
        self.schedule_make_way(ctx);
    }

    /// Lets this leader register and look for others as often as a new one does. It may have been cut off, and replaced meanwhile.
    pub(crate) fn hurry_leader_rounds(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(leading) = self.leading.as_mut().filter(|_| self.circle.is_none()) else { return };
        if std::mem::take(&mut leading.rounds) > YOUNG_ROUNDS {
            self.timers.set(ctx, YOUNG_ROUND_LASTS, SubgroupTimer::RunLeaderRound);
        }
    }

    /// Renews this leader's registration, looks for other leaders, and maintains its own subgroup.
    pub(super) fn start_leader_round(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.leaders.remove_expired(ctx.now);
        // A new leader looks more often, because others may have started at the same moment.
        let rounds = self.leading.as_mut().map_or(0, |leading| {
            leading.rounds = leading.rounds.saturating_add(1);
            leading.rounds
        });
        let young = rounds <= YOUNG_ROUNDS;
        self.use_registry(ctx, (!young).then_some(rounds));
        let lasts = match self.leaders().next() {
            _ if young => YOUNG_ROUND_LASTS,
            None => registry_client::ROUND_LASTS * ALONE_FACTOR,
            Some(_) => registry_client::ROUND_LASTS,
        };
        self.timers.set(ctx, lasts, SubgroupTimer::RunLeaderRound);
        self.maintain_links(ctx, !young && rounds.is_multiple_of(GREET_EVERY));
        self.greet_leaders(ctx);
        self.wants_guest |= !young && self.draw_idle_guest(ctx);
        if self.wants_guest && self.leaders().next().is_some() {
            self.want_guest(ctx);
        }
        if !young {
            self.rank_candidates(ctx);
            self.consider_merging(ctx);
        }
    }
}
