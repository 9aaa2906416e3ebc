//! Ranks the candidates for leader (paths paper §2, design D9).
//!
//! Dialable members come first, because a leader behind a relay is out of reach when the relay fails. Then the leader's own
//! observations count: how long each has been a member, and how fast it received the table.
//!
//! Uptime counts in doublings: 4 to 7 minutes are equal. Among members of similar age, bandwidth decides. Otherwise, the list
//! keeps the order of joining.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use derive_where::derive_where;

use super::message::{MemberList, Moved, Statement};
use super::{SubgroupCtx, SubgroupTimer, Subgroups};
use crate::address::OverlayAddr;
use crate::circle::People;
use crate::codec::{Blob, Shared};
use crate::context::{Contact, Peer, Time};

/// The policy by which a leader ranks its candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderPolicy {
    /// By reachability, then observed uptime, then measured bandwidth (design D9).
    #[default]
    Observed,
    /// By uptime and by claimed processors and bandwidth, as in the paper.
    ///
    /// The paths paper says in §2: "the longer a node remains connected (and the better resources it has), the better candidate
    /// it becomes". So a member that claims much soon leads.
    Claimed,
}

/// Shortest membership before a living leader hands over to a candidate.
const PROVEN_AFTER: Duration = Duration::from_secs(60);
/// Shortest membership before an undialable leader hands over. So short that few members have announced anything yet.
const REPLACES_UNDIALABLE_AFTER: Duration = Duration::from_secs(3);
/// Doublings by which a candidate must lead under the paper's policy. Tuned by hand: otherwise two would keep swapping places.
const CLAIMED_MARGIN: u64 = 2;
/// Most former members to remember.
const MAX_FORMER: usize = 256;
/// Most deposed leaders to remember.
const MAX_DEPOSED: usize = 64;

/// A candidate's rank. The first field that differs decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_dialable: bool,
    /// Doublings of the uptime. Under the paper's policy, also those of the claimed resources.
    score: u64,
    /// Half the doublings of the measured bandwidth.
    bandwidth: u64,
}

/// A member's observations of its home subgroup.
#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct Observations<P> {
    subgroup: Option<OverlayAddr>,
    /// When this peer first saw each member.
    since: BTreeMap<P, Time>,
    /// Former members. One of them may have taken over.
    pub(super) former_members: Vec<Contact<P>>,
    /// Leaders that have signed two lists of one version.
    deposed_leaders: Vec<P>,
    /// Members that this peer could not dial.
    unreachable: Vec<P>,
    /// Measured bandwidth in bytes a second.
    bandwidth: BTreeMap<P, u64>,
}

impl<P: Peer> Observations<P> {
    /// Updates the observations for a new list. `here` is sorted by peer.
    pub(super) fn update(&mut self, now: Time, subgroup: OverlayAddr, here: &[P], gone: &[&Contact<P>]) {
        let is_here = |peer: &P| here.binary_search(peer).is_ok();
        if self.subgroup != Some(subgroup) {
            *self = Self { subgroup: Some(subgroup), ..Self::default() };
        }
        // Usually nothing has changed. Both are sorted by peer.
        if !self.since.keys().eq(here) {
            here.iter().for_each(|member| _ = self.since.entry(*member).or_insert(now));
            self.since.retain(|peer, _| is_here(peer));
        }
        self.unreachable.retain(is_here);
        self.bandwidth.retain(|peer, _| is_here(peer));
        self.former_members.retain(|former| !is_here(&former.peer));
        for member in gone {
            if !self.former_members.contains(member) {
                if self.former_members.len() >= MAX_FORMER {
                    self.former_members.remove(0);
                }
                self.former_members.push((*member).clone());
            }
        }
    }

    /// Counts a member as dialable again, because it has renewed its statement.
    pub(super) fn clear_unreachable(&mut self, peer: P) {
        self.unreachable.retain(|other| *other != peer);
    }

    pub(super) fn is_deposed(&self, peer: P) -> bool {
        self.deposed_leaders.contains(&peer)
    }

    pub(super) fn depose(&mut self, peer: P) {
        if !self.is_deposed(peer) {
            if self.deposed_leaders.len() >= MAX_DEPOSED {
                self.deposed_leaders.remove(0);
            }
            self.deposed_leaders.push(peer);
        }
    }

    fn uptime(&self, now: Time, peer: P) -> Duration {
        self.since.get(&peer).map_or(Duration::ZERO, |since| now.since(*since))
    }

    /// Returns whether a member states direct addresses and this peer has not failed to dial it.
    fn is_dialable(&self, member: &Statement<P>) -> bool {
        let contact = &member.contact;
        contact.is_dialable() && !self.unreachable.contains(&contact.peer)
    }

    fn rank(&self, policy: LeaderPolicy, now: Time, member: &Statement<P>) -> Rank {
        let peer = member.contact.peer;
        let is_dialable = self.is_dialable(member);
        let minutes = doublings(self.uptime(now, peer).as_secs() / 60);
        match policy {
            LeaderPolicy::Observed => {
                let bandwidth = doublings(self.bandwidth.get(&peer).copied().unwrap_or(0)) / 2;
                Rank { is_dialable, score: minutes, bandwidth }
            }
            LeaderPolicy::Claimed => {
                let claimed =
                    doublings(member.cpu.unwrap_or(0).into()) + doublings(member.bandwidth.unwrap_or(0).into());
                Rank { is_dialable, score: minutes + claimed, bandwidth: 0 }
            }
        }
    }

    /// Moves dialable members to the front, and keeps the order otherwise. In a circle, each person has one place there.
    pub(super) fn put_dialable_first(&self, candidates: &mut [Shared<Statement<P>>], people: &People<P>) {
        candidates.sort_by_key(|member| !self.is_dialable(member));
        if people.is_circle() {
            let mut seen = BTreeSet::new();
            let is_first = |peer: &P| seen.insert(people.party(*peer));
            let first: Vec<P> = candidates.iter().map(|member| member.contact.peer).filter(is_first).collect();
            candidates.sort_by_key(|member| (!self.is_dialable(member), !first.contains(&member.contact.peer)));
        }
    }

    /// Returns the candidates in that order, or `None` if they have it already.
    pub(super) fn order_by_reach(&self, list: &MemberList<P>, people: &People<P>) -> Option<Vec<P>> {
        let before = list.members.get(1..)?;
        if !people.is_circle() && before.is_sorted_by_key(|member| !self.is_dialable(member)) {
            return None;
        }
        let mut candidates = before.to_vec();
        self.put_dialable_first(&mut candidates, people);
        Some(candidates.iter().map(|member| member.contact.peer).collect())
    }
}

/// Returns 0 for 0, 1 for 1, 2 for 2 and 3, and 3 for 4 to 7.
fn doublings(value: u64) -> u64 {
    u64::from(u64::BITS - value.leading_zeros())
}

impl<P: Peer> Subgroups<P> {
    /// Records a candidate's bandwidth in bytes a second.
    pub fn record_bandwidth(&mut self, peer: P, rate: u64) {
        if self.led_subgroup().is_some_and(|home| home.list.member(peer).is_some()) {
            self.observations.bandwidth.insert(peer, rate);
        }
    }

    pub(super) fn mark_unreachable(&mut self, peer: P) {
        if self.home().is_some_and(|home| home.list.member(peer).is_some())
            && !self.observations.unreachable.contains(&peer)
        {
            self.observations.unreachable.push(peer);
        }
    }

    /// Returns whether a member is so much better that the leader should hand over. Small advantages are not worth the change.
    fn is_much_better(&self, now: Time, candidate: &Statement<P>, leader: &Statement<P>) -> bool {
        let policy = self.config.policy;
        let theirs = self.observations.rank(policy, now, candidate);
        let ours = self.observations.rank(policy, now, leader);
        let uptime = self.observations.uptime(now, candidate.contact.peer);
        if theirs.is_dialable != ours.is_dialable {
            return theirs.is_dialable && uptime >= REPLACES_UNDIALABLE_AFTER;
        }
        uptime >= PROVEN_AFTER
            && match policy {
                LeaderPolicy::Observed => theirs.score > ours.score,
                LeaderPolicy::Claimed => theirs.score >= ours.score + CLAIMED_MARGIN && theirs.is_dialable,
            }
    }

    /// Schedules a check for dialable members, if nobody can dial this leader.
    pub(super) fn schedule_make_way(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(home) = self.led_subgroup() else { return };
        if home.leader().is_some_and(|me| !self.observations.is_dialable(me))
            && home.list.members.iter().any(|member| !member.guest && self.observations.is_dialable(member))
        {
            self.timers.start(ctx, REPLACES_UNDIALABLE_AFTER, SubgroupTimer::MakeWay);
        }
    }

    pub(super) fn make_way(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        self.rank_candidates(ctx);
        // The candidate may need more time, or may have failed to take over.
        self.schedule_make_way(ctx);
    }

    /// Sorts the candidates, and hands over to a much better one.
    pub(super) fn rank_candidates(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(home) = self.home() else { return };
        let policy = self.config.policy;
        let mut order: Vec<_> = home.list.members.iter().skip(1).cloned().collect();
        // The sort is stable: among equals, earlier members stay in front.
        order.sort_by_key(|member| Reverse(self.observations.rank(policy, ctx.now, member)));
        self.observations.put_dialable_first(&mut order, &self.people());
        let best = order.iter().find(|member| !member.guest);
        let better = best.filter(|best| home.leader().is_some_and(|me| self.is_much_better(ctx.now, best, me)));
        let successor = better.map(|better| better.contact.clone());
        let order: Vec<P> = order.into_iter().map(|member| member.contact.peer).collect();
        if let Some(leading) = &mut self.leading {
            leading.order = Some(order);
        }
        self.commit(ctx, None);
        if let Some(successor) = successor.filter(|_| self.handover.is_none()) {
            self.hand_over(ctx, successor);
        }
    }
}

/// Returns the moves that put the members behind the leader into this order.
pub(super) fn plan_moves<P: Peer>(list: &MemberList<P>, order: &[P]) -> Vec<Moved> {
    let mut now: Vec<P> = list.members.iter().skip(1).map(|member| member.contact.peer).collect();
    let order: Vec<P> = order.iter().copied().filter(|peer| now.contains(peer)).collect();
    let mut moves = Vec::new();
    for (place, peer) in order.iter().enumerate() {
        if now.get(place) == Some(peer) {
            continue;
        }
        let Some(at) = now.iter().position(|other| other == peer) else { continue };
        now.remove(at);
        now.insert(place, *peer);
        if let (Some(peer), Ok(place)) = (Blob::new(peer.to_bytes()), u16::try_from(place + 1)) {
            moves.push(Moved { peer, place });
        }
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::super::SubgroupConfig;
    use super::super::member_list::apply_change;
    use super::super::message::{MemberChange, Resources};
    use super::*;
    use crate::codec::List;
    use crate::stand_in::StandInKeys;

    fn member(peer: u32, cpu: u32, bandwidth: u32, addressed: bool) -> Statement<u32> {
        let addresses = if addressed { vec![vec![peer as u8]] } else { Vec::new() };
        let resources = Resources { cpu: Some(cpu), bandwidth: Some(bandwidth) };
        let contact = Contact::new(peer, addresses);
        let keys = StandInKeys::new(peer);
        Statement::new(&keys, &contact, [0; 32], OverlayAddr(1), u64::MAX, false, (resources, 0))
    }

    fn list(members: Vec<Statement<u32>>) -> MemberList<u32> {
        MemberList {
            subgroup: OverlayAddr(1),
            term: 1,
            version: 1,
            members: List::chop(members.into_iter().map(Shared::from).collect()),
            signature: Blob::default(),
        }
    }

    fn look(observed: &mut Observations<u32>, now: Time, list: &MemberList<u32>) {
        let here: Vec<_> = list.members.iter().map(|member| member.contact.peer).collect();
        observed.update(now, list.subgroup, &here, &[]);
    }

    #[test]
    fn a_new_member_has_no_uptime_though_the_list_stays_as_long() {
        let (old, new) = (member(1, 1, 1, true), member(2, 1, 1, true));
        let mut observed = Observations::default();
        look(&mut observed, Time(0), &list(vec![member(0, 1, 1, true), old]));
        look(&mut observed, Time(5_000_000), &list(vec![member(0, 1, 1, true), new]));
        let uptimes = [0, 1, 2].map(|peer| observed.uptime(Time(9_000_000), peer).as_secs());
        assert_eq!(uptimes, [9, 0, 4]);
    }

    fn subgroups(policy: LeaderPolicy) -> Subgroups<u32> {
        let config = SubgroupConfig { policy, ..SubgroupConfig::new("test", 8) };
        Subgroups::new(config, 0, [0; 32])
    }

    #[test]
    fn reachability_comes_first_then_uptime_then_bandwidth_and_claims_only_under_the_papers_policy() {
        let minute = |minutes: u64| Time(minutes * 60_000_000);
        let members =
            vec![member(0, 1, 1, true), member(1, 1, 1, false), member(2, 64, 1 << 20, true), member(3, 1, 1, true)];
        let mut observed = Observations::default();
        look(&mut observed, minute(0), &list(members[..1].to_vec()));
        look(&mut observed, minute(1), &list(members[..2].to_vec()));
        look(&mut observed, minute(2), &list(members[..3].to_vec()));
        look(&mut observed, minute(9), &list(members.clone()));
        observed.bandwidth.insert(2, 1 << 20);
        let by = |policy, now| {
            let mut order: Vec<_> = members.iter().collect();
            order.sort_by_key(|member| Reverse(observed.rank(policy, now, member)));
            order.into_iter().map(|member| member.contact.peer).collect::<Vec<_>>()
        };
        // Ten, nine and eight minutes count as equal, so peer 2 wins as the fastest. Peer 3 joined much later. Nobody can dial
        // peer 1.
        assert_eq!(by(LeaderPolicy::Observed, minute(10)), [2, 0, 3, 1]);
        assert_eq!(by(LeaderPolicy::Claimed, minute(10))[0], 2);
        // Under D9, claims do not help: it must also stay longer than the others.
        assert_eq!(by(LeaderPolicy::Observed, minute(3)), [0, 2, 3, 1]);
        assert_eq!(by(LeaderPolicy::Claimed, minute(3))[0], 2);
    }

    #[test]
    fn a_living_leader_hands_over_only_to_a_much_better_candidate() {
        let minute = |minutes: u64| Time(minutes * 60_000_000);
        for (policy, strong) in [(LeaderPolicy::Observed, false), (LeaderPolicy::Claimed, true)] {
            let mut subgroups = subgroups(policy);
            let (leader, like, strongest) =
                (member(0, 4, 1_000, true), member(1, 6, 1_500, true), member(2, 32, 9_000, true));
            let all = list(vec![leader.clone(), like.clone(), strongest.clone()]);
            look(&mut subgroups.observations, minute(0), &all);
            assert!(!subgroups.is_much_better(Time(30_000_000), &strongest, &leader), "not proven yet");
            assert!(!subgroups.is_much_better(minute(9), &like, &leader));
            assert_eq!(subgroups.is_much_better(minute(9), &strongest, &leader), strong);
        }
        // An undialable leader soon hands over. Nobody hands over to such a candidate, however long it has been there.
        for policy in [LeaderPolicy::Observed, LeaderPolicy::Claimed] {
            let mut subgroups = subgroups(policy);
            let (leader, candidate) = (member(0, 64, 1 << 20, false), member(1, 1, 1, true));
            look(&mut subgroups.observations, minute(0), &list(vec![leader.clone()]));
            look(&mut subgroups.observations, minute(9), &list(vec![leader.clone(), candidate.clone()]));
            assert!(subgroups.is_much_better(minute(9) + REPLACES_UNDIALABLE_AFTER, &candidate, &leader));
            assert!(!subgroups.is_much_better(minute(99), &leader, &candidate));
        }
    }

    #[test]
    fn moves_put_a_list_into_the_wanted_order() {
        let members: Vec<_> = (0..6).map(|peer| member(peer, 1, 1, true)).collect();
        let old = list(members);
        for order in [[5, 1, 2, 3, 4], [2, 3, 4, 5, 1], [5, 4, 3, 2, 1], [1, 2, 3, 4, 5]] {
            let change = MemberChange {
                subgroup: old.subgroup,
                term: 1,
                version: 2,
                removed: List::default(),
                added: List::default(),
                signature: Blob::default(),
                moved: List::chop(plan_moves(&old, &order)),
            };
            let new = apply_change(&old, &change);
            let peers: Vec<_> = new.members.iter().map(|member| member.contact.peer).collect();
            assert_eq!(peers, [&[0][..], &order].concat());
        }
    }
}
