//! Receives the member list, whole or as a change from the last version.

use super::leader_handover::LeaderHandover;
use super::membership::{Membership, MembershipState, Stage};
use super::merging::LEAST_MEMBERS;
use super::message::{
    AskMembers, JoinSubgroup, LeaveSubgroup, ListRoot, MemberChange, MemberList, Statement, SubgroupMessage,
    stated_addresses,
};
use super::{Place, SubgroupCtx, SubgroupEvent, Subgroups, registry};
use crate::address::OverlayAddr;
use crate::codec::{List, Shared};
use crate::context::{Contact, Peer};
use crate::cost::{STATEMENT_LASTS, week_at};
use crate::seal::Keys;

/// Highest accepted term and version of an unknown list. Later lists need room above them.
const MAX_FIRST_NUMBER: u64 = 1 << 62;

/// The number of a list among all lists of its subgroup. Terms count first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ListNumber {
    pub(super) term: u64,
    pub(super) version: u64,
}

impl ListNumber {
    /// Returns whether a list with this number may follow the known one.
    ///
    /// The next leader needs higher numbers. If a leader could sign the highest ones, nobody could succeed it.
    fn is_within_reach(self, known: Option<Self>) -> bool {
        let reach = |known: u64| known.saturating_add(registry::TERM_STEP);
        let most = known.map_or(Self { term: MAX_FIRST_NUMBER, version: MAX_FIRST_NUMBER }, |known| Self {
            term: reach(known.term),
            version: reach(known.version),
        });
        self.term <= most.term && self.version <= most.version
    }
}

/// Why a peer takes a place on a member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ListReason {
    /// It has asked this leader for the place.
    Awaited,
    /// It had stopped waiting for this answer, but has found no better place.
    Late,
    /// It is a member there, and this list is newer.
    Newer,
}

impl<P: Peer> MemberList<P> {
    pub(super) fn number(&self) -> ListNumber {
        ListNumber { term: self.term, version: self.version }
    }
}

impl<P: Peer> MemberChange<P> {
    /// Returns the number of the new list.
    fn number(&self) -> ListNumber {
        ListNumber { term: self.term, version: self.version }
    }
}

impl ListRoot {
    pub(super) fn number(&self) -> ListNumber {
        ListNumber { term: self.term, version: self.version }
    }
}

impl<P: Peer> Membership<P> {
    /// Returns whether `list` is a newer one from a member of this subgroup.
    fn is_older_than(&self, list: &MemberList<P>, from: P) -> bool {
        self.subgroup() == list.subgroup && list.number() > self.list.number() && self.list.member(from).is_some()
    }
}

impl<P: Peer> Subgroups<P> {
    /// Handles a complete list, from its leader or another member.
    pub(super) fn on_members(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, list: MemberList<P>) {
        let known = self.membership(list.subgroup).map(|known| known.list.number());
        if !list.number().is_within_reach(known) {
            return;
        }
        let Some(leader) = list.leader().map(|leader| leader.contact.clone()).filter(|leader| leader.peer == from)
        else {
            return self.on_forwarded_list(ctx, from, list);
        };
        let root = list.list_root();
        if !self.is_sound(ctx.unix, ctx.keys, &list, &root) {
            return;
        }
        let is_newer = self.home().is_some_and(|home| home.is_older_than(&list, from));
        let by_successor = self.handover.as_ref().and_then(LeaderHandover::successor).is_some_and(|to| to.peer == from);
        if by_successor && is_newer {
            self.complete_handover(ctx, &list);
        } else if self.leads() && is_newer {
            return self.on_rival(ctx, list.subgroup, leader, list.term);
        }
        if list.member(self.me).is_none() {
            let is_removed_guest =
                self.guest().is_some_and(|guest| guest.is_led_by(from) && guest.is_older_than(&list, from));
            if is_removed_guest && matches!(self.guest.stage, Stage::Joined) {
                return self.rejoin(ctx, Place::Guest, list.subgroup, leader);
            }
            return self.on_forwarded_list(ctx, from, list);
        }
        let reason = |place| Some((place, self.reason_to_take(place, &list, from)?));
        let Some((place, reason)) = Place::BOTH.into_iter().find_map(reason) else {
            if self.membership(list.subgroup).is_some() {
                return self.answer_rival(ctx, from, list.subgroup, list.term);
            }
            // This peer has joined another subgroup by now.
            let leave = LeaveSubgroup { subgroup: list.subgroup };
            return ctx.out.send(&Contact::bare(from), SubgroupMessage::Leave(leave));
        };
        match reason {
            ListReason::Newer if !by_successor && self.is_leader_alive(place, from) => {
                self.verify_claim(ctx, place, leader, Some(list));
            }
            ListReason::Awaited if self.should_decline(place, &list) => self.decline(ctx, place, from, list.subgroup),
            _ => self.enter_subgroup(ctx, place, Membership { list, root }),
        }
    }

    /// Returns why this peer may take a place on a list from the leader `from`, or `None` if it has no reason.
    fn reason_to_take(&self, place: Place, list: &MemberList<P>, from: P) -> Option<ListReason> {
        let state = self.state(place);
        let membership = state.membership.as_ref();
        if state.has_asked(list.subgroup, from) {
            Some(ListReason::Awaited)
        } else if place == Place::Home
            // In a circle, anybody could send such a list at the right moment.
            && self.circle.is_none()
            && state.leaderless_since.is_some()
            && membership.is_none_or(|home| home.subgroup() != list.subgroup)
            // A list with this peer as a guest is for its guest place.
            && list.member(self.me).is_some_and(|me| !me.guest)
        {
            Some(ListReason::Late)
        } else {
            membership.is_some_and(|old| old.is_older_than(list, from)).then_some(ListReason::Newer)
        }
    }

    /// Returns whether a leader has signed its list, and may lead the members on it.
    ///
    /// Anybody can sign a list. Only an expected one is worth a check of all its members.
    fn is_sound(&self, unix: u64, keys: &dyn Keys<P>, list: &MemberList<P>, root: &ListRoot) -> bool {
        let Some(leader) = list.leader().filter(|leader| root.is_valid(keys, leader)) else { return false };
        let lists_deposed = list.members.iter().any(|member| self.observations.is_deposed(member.contact.peer));
        if lists_deposed && self.home().is_some_and(|home| home.subgroup() == list.subgroup) {
            return false;
        }
        let from = leader.contact.peer;
        let expects = |state: &MembershipState<P>| {
            let membership = state.membership.as_ref();
            state.has_asked(list.subgroup, from) || membership.is_some_and(|old| old.is_older_than(list, from))
        };
        let is_expected = self.home.leaderless_since.is_some() || expects(&self.home) || expects(&self.guest);
        !is_expected || self.are_statements_valid(unix, keys, list.subgroup, &list.members)
    }

    /// Returns whether all these statements are valid, and belong to the subgroup.
    pub(super) fn are_statements_valid(
        &self,
        unix: u64,
        keys: &dyn Keys<P>,
        subgroup: OverlayAddr,
        members: &[Shared<Statement<P>>],
    ) -> bool {
        members.iter().all(|member| member.subgroup == subgroup && member.is_valid(keys, &self.config.cost, unix))
    }

    /// Joins the subgroup of this list. A peer with another home leaves that first, or closes it if it leads there.
    fn enter_subgroup(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, membership: Membership<P>) {
        if place == Place::Home {
            if self.home().is_some_and(|home| home.subgroup() != membership.subgroup()) {
                if self.leads() {
                    self.dissolve(ctx);
                } else {
                    self.leave_place(ctx, Place::Home);
                }
            }
            self.step_down(ctx);
        }
        self.set_membership(ctx, place, membership);
    }

    /// Enters a subgroup or replaces its list, and reports the members that are gone.
    pub(super) fn set_membership(&mut self, ctx: &mut SubgroupCtx<'_, P>, place: Place, membership: Membership<P>) {
        let (subgroup, root) = (membership.subgroup(), membership.root.clone());
        let state = self.state_mut(place);
        if !state.is_moving_from(subgroup) {
            state.stop_searching();
        }
        let old = state.membership.take();
        let leader = |membership: &Membership<P>| membership.leader().map(|leader| leader.contact.peer);
        let has_new_leader = old.as_ref().and_then(leader) != leader(&membership);
        let mut here: Vec<P> = membership.list.members.iter().map(|member| member.contact.peer).collect();
        here.sort_unstable();
        let old_list = old.as_ref().map(|old| &old.list).filter(|old| old.subgroup == subgroup);
        let old_members = old_list.into_iter().flat_map(|old| old.members.iter()).map(|member| &member.contact);
        let gone: Vec<_> = old_members.filter(|member| here.binary_search(&member.peer).is_err()).collect();
        if self.leading.is_none() {
            gone.iter().for_each(|member| ctx.out.emit(SubgroupEvent::ReportedDead(member.peer)));
        }
        let size_before = self.size();
        self.state_mut(place).membership = Some(membership);
        // Other leaders can hide here as guests from now on. Their next greeting may be a minute away.
        if size_before < LEAST_MEMBERS - 1 && self.size() >= LEAST_MEMBERS - 1 {
            self.greet_linked_leaders(ctx);
        }
        if place == Place::Home {
            self.observations.update(ctx.now, subgroup, &here, &gone);
            self.succession.stop();
            self.comparison.remember_root(root);
            self.restart_fast_rounds(ctx);
            self.ask_for_missing_passes(ctx);
            if has_new_leader {
                self.restart_polls(ctx);
                if self.leading.is_none() {
                    self.set_turned_away(ctx, None);
                }
            }
            if self.guest().is_some_and(|guest| guest.subgroup() == subgroup) {
                self.guest = MembershipState::default();
            }
        }
        ctx.out.emit(SubgroupEvent::Changed { guest: place == Place::Guest, leader: has_new_leader });
    }

    /// States this peer's speed in its subgroups, in KiB a second.
    pub fn state_bandwidth(&mut self, ctx: &mut SubgroupCtx<'_, P>, speed: u32) {
        if self.config.resources.bandwidth.replace(speed) != Some(speed) {
            self.renew_statements(ctx);
        }
    }

    /// Renews this peer's statements when half of their time has passed, or at once when its addresses, its speed or its date change.
    ///
    /// Also sends a statement again if an older one arrived last, and stands on the list.
    pub(super) fn renew_statements(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let due = ctx.unix + STATEMENT_LASTS / 2;
        for place in Place::BOTH {
            let Some(membership) = &self.state(place).membership else { continue };
            // Compute the next week's proof of work a day early, so that it is ready. A node without subgroups needs none.
            ctx.keys.find_join_proof(&self.config.cost, week_at(ctx.unix.saturating_add(STATEMENT_LASTS)));
            let own = membership.list.member(self.me);
            let is_right = |own: &Statement<P>| {
                let has_new_speed = self.config.resources.bandwidth.is_some_and(|speed| own.bandwidth != Some(speed));
                own.guest == (place == Place::Guest)
                    && !has_new_addresses(ctx.me, own)
                    && !has_new_speed
                    && !own.is_from_future(ctx.unix)
                    && own.sealing == self.sealing
            };
            if own.is_none_or(|own| own.expires > due && is_right(own)) {
                continue;
            }
            let membership = membership.clone();
            let Some(statement) = self.statement(ctx, membership.subgroup(), place) else { return };
            if let Some(leading) = self.leading.as_mut().filter(|_| place == Place::Home) {
                leading.added.push(statement.into());
                self.commit(ctx, None);
            } else if let Some(leader) = membership.leader() {
                self.send_passes(ctx, &leader.contact, vec![self.me]);
                ctx.out.send(&leader.contact, SubgroupMessage::Join(JoinSubgroup { statement }));
            }
        }
    }

    /// Publishes a new key for sealed messages.
    pub(crate) fn set_sealing_key(&mut self, ctx: &mut SubgroupCtx<'_, P>, key: [u8; 32]) {
        self.sealing = key;
        self.renew_statements(ctx);
    }

    /// Sends the list to a present or former member. Any member may do so.
    pub(super) fn on_ask_members(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, subgroup: OverlayAddr) {
        if let Some(home) = self.home.membership.as_ref().filter(|home| home.subgroup() == subgroup)
            && (home.list.member(from).is_some()
                || self.observations.former_members.iter().any(|former| former.peer == from))
            && self.limits.lists.take(ctx.now, from, 1)
        {
            ctx.out.send(&Contact::bare(from), SubgroupMessage::Members(home.list.clone()));
        }
    }

    /// Handles a change of the list. If this peer has missed an earlier one, it asks for the whole list.
    pub(super) fn on_change(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, change: MemberChange<P>) {
        for place in Place::BOTH {
            let Some(old) = &self.state(place).membership else { continue };
            if old.subgroup() != change.subgroup {
                continue;
            }
            if !old.is_led_by(from) {
                self.answer_rival(ctx, from, change.subgroup, change.term);
                continue;
            }
            if change.number() <= old.list.number() {
                return;
            }
            if let Some(new) = self.verify_change(ctx.unix, ctx.keys, old, &change) {
                return self.set_membership(ctx, place, new);
            }
            let ask = AskMembers { subgroup: change.subgroup };
            return ctx.out.send(&Contact::bare(from), SubgroupMessage::AskMembers(ask));
        }
        // Otherwise, members there would still pick this peer as a relay.
        self.deny_membership(ctx, from, change.subgroup);
    }

    /// Applies a change from the leader of `old`. Returns `None` if this peer has missed an earlier change, or cannot accept this one.
    fn verify_change(
        &self,
        unix: u64,
        keys: &dyn Keys<P>,
        old: &Membership<P>,
        change: &MemberChange<P>,
    ) -> Option<Membership<P>> {
        let (known, new) = (old.list.number(), change.number());
        // A leader may raise its term above a rival's.
        let follows = new.term >= known.term && new.version == known.version.saturating_add(1);
        if !follows
            || !new.is_within_reach(Some(known))
            || !self.are_statements_valid(unix, keys, change.subgroup, &change.added)
        {
            return None;
        }
        let list = MemberList { signature: change.signature.clone(), ..apply_change(&old.list, change) };
        let root = list.list_root();
        let leader = list.leader().filter(|leader| old.is_led_by(leader.contact.peer))?;
        let is_accepted = root.is_valid(keys, leader) && list.member(self.me).is_some();
        is_accepted.then_some(Membership { list, root })
    }
}

/// Applies a change to the list `old`.
pub(super) fn apply_change<P: Peer>(old: &MemberList<P>, change: &MemberChange<P>) -> MemberList<P> {
    let mut members = old.members.clone().into_inner();
    let gone: Vec<P> = change.removed.iter().filter_map(|gone| P::from_bytes(gone)).collect();
    members.retain(|member| !gone.contains(&member.contact.peer));
    for added in change.added.iter() {
        match members.iter_mut().find(|member| member.contact.peer == added.contact.peer) {
            Some(member) => *member = added.clone(),
            None => members.push(added.clone()),
        }
    }
    for moved in change.moved.iter() {
        let peer = P::from_bytes(&moved.peer);
        if let Some(at) = members.iter().position(|member| Some(member.contact.peer) == peer) {
            let member = members.remove(at);
            members.insert(usize::from(moved.place).min(members.len()), member);
        }
    }
    MemberList {
        subgroup: old.subgroup,
        term: change.term,
        version: change.version,
        members: List::chop(members),
        signature: Default::default(),
    }
}

/// Returns whether this peer's addresses differ from those in its statement. A peer without addresses keeps the old ones.
fn has_new_addresses<P: Peer>(me: &Contact<P>, own: &Statement<P>) -> bool {
    let stated: Vec<_> = own.contact.addresses().collect();
    let current: Vec<_> = stated_addresses(me).collect();
    let is_same = current.len() == stated.len() && current.iter().all(|address| stated.contains(address));
    !current.is_empty() && !is_same
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::context::{Outputs, Time};
    use crate::seal::KeyCtx;
    use crate::stand_in::StandInKeys;
    use crate::subgroup::SubgroupConfig;

    /// The member's statement has no valid signature. Nobody notices, because nobody checks it.
    #[test]
    fn an_unexpected_list_costs_one_signature_check() {
        let (keys, subgroup) = (StandInKeys::new(9), OverlayAddr(5));
        let leader = Statement::of(&keys, &Contact::bare(9), [0; 32], subgroup, 3_600, false);
        let forged = Statement { contact: Contact::bare(1), ..leader.clone() };
        let members = List::chop(vec![leader.into(), forged.into()]);
        let list = MemberList { subgroup, term: 1, version: 1, members, signature: Default::default() }.sign(&keys);
        let mut member = Subgroups::new(SubgroupConfig::new("test", 75), 1, [0; 32]);
        let (mut out, mut rng) = (Outputs::<_, Subgroups<u32>>::default(), StdRng::seed_from_u64(1));
        let keys = StandInKeys::new(9);
        let me = &Contact::bare(1);
        let mut ctx = KeyCtx { now: Time(0), unix: 0, rng: &mut rng, keys: &keys, me, out: &mut out };
        member.on_members(&mut ctx, 9, list);
        assert!(matches!(&out.sent[..], [(9, SubgroupMessage::Leave(_))]));
    }
}
