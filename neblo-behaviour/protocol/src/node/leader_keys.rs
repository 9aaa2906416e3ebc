//! Uses a leader's key only after two other people have shown the same one (design D9).
//!
//! A leader could put another key into the list of one member. Each request that is sealed to that key would then name its sender.
//!
//! The root of a list covers the leader's key. So a member asks others for their roots, and compares them with those of its own lists.
//! Meanwhile, ready paths keep the former key, and new paths wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::{Frame, Node, Step, Timer, arm, part};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::circle::People;
use crate::context::{Contact, Peer, Time, shuffle};
use crate::subgroup::{ListRoot, Membership, SubgroupMessage};

/// People who must show a key. The smallest subgroup that hides anybody has two, besides the leader and this node's user.
const WITNESSES: usize = 2;
/// Pauses between rounds of asking. The first one is short, because a member may get the list a moment after this node.
const ASK_AGAIN: Backoff = Backoff { first: Duration::from_millis(200), longest: Duration::from_secs(30) };
/// Most lists to remember. An answer names a list that is a round trip old at most.
const MAX_LISTS: usize = 16;

/// The key in the list of one subgroup, and who has shown it.
#[derive(Debug)]
pub(super) struct LeaderKey<P> {
    leader: P,
    key: [u8; 32],
    is_usable: bool,
    /// The hashes of this node's latest lists with this key.
    lists: VecDeque<[u8; 32]>,
    /// The hash of the list that each member has shown last.
    shown: BTreeMap<P, [u8; 32]>,
    /// Members that have shown one of `lists`.
    witnesses: Vec<P>,
    /// Members that are dead, or that this node cannot dial.
    unreachable: BTreeSet<P>,
    /// The round in which this node has asked each member last.
    asked: BTreeMap<P, u32>,
    round: u32,
    round_ends: Time,
}

impl<P: Peer> LeaderKey<P> {
    fn new(leader: P, key: [u8; 32]) -> Self {
        Self {
            leader,
            key,
            is_usable: false,
            lists: VecDeque::new(),
            shown: BTreeMap::new(),
            witnesses: Vec::new(),
            unreachable: BTreeSet::new(),
            asked: BTreeMap::new(),
            round: 0,
            round_ends: Time(0),
        }
    }

    fn count_witnesses(&self, people: &People<P>) -> usize {
        people.count(self.witnesses.iter().copied())
    }

    /// Records this node's present list, and forgets the peers that it lacks.
    fn record_list(&mut self, membership: &Membership<P>) {
        let hash = membership.root().members;
        if self.lists.back() == Some(&hash) {
            return;
        }
        if self.lists.len() >= MAX_LISTS {
            self.lists.pop_front();
        }
        self.lists.push_back(hash);
        let is_listed = |peer: &P| membership.list.member(*peer).is_some();
        self.shown.retain(|peer, _| is_listed(peer));
        self.asked.retain(|peer, _| is_listed(peer));
        self.unreachable.retain(is_listed);
    }

    /// Takes a member for a witness if it has shown this key, and is a further person.
    fn add_witness(&mut self, people: &People<P>, member: P) {
        let has_shown = self.shown.get(&member).is_some_and(|hash| self.lists.contains(hash));
        if has_shown && is_further_person(people, &self.witnesses, member) {
            self.witnesses.push(member);
        }
    }
}

fn is_further_person<P: Peer>(people: &People<P>, known: &[P], peer: P) -> bool {
    let all = known.iter().copied().chain([peer]);
    !known.contains(&peer) && people.count(all) > people.count(known.iter().copied())
}

impl<P: Peer> Node<P> {
    /// Returns the key of a subgroup's leader, if this node may seal requests to it.
    pub(super) fn find_leader_key(&self, subgroup: OverlayAddr) -> Option<[u8; 32]> {
        self.leader_keys.get(&subgroup).filter(|state| state.is_usable).map(|state| state.key)
    }

    /// Records the root that a member has shown.
    pub(super) fn record_shown_root(&mut self, step: &mut Step<'_, P>, from: P, root: &ListRoot) {
        if let Some(state) = self.find_open_check(root.subgroup, from).filter(|_| !root.is_request()) {
            state.shown.insert(from, root.members);
            self.review_leader_keys(step);
        }
    }

    /// Records whether this node can reach a peer. It waits for no member that it cannot reach.
    pub(super) fn set_witness_reachable(&mut self, step: &mut Step<'_, P>, peer: P, is_reachable: bool) {
        let subgroups: Vec<_> = self.leader_keys.keys().copied().collect();
        let mut has_changed = false;
        for subgroup in subgroups {
            if let Some(state) = self.find_open_check(subgroup, peer) {
                has_changed |=
                    if is_reachable { state.unreachable.remove(&peer) } else { state.unreachable.insert(peer) };
            }
        }
        if has_changed {
            self.review_leader_keys(step);
        }
    }

    /// Returns the state of a key that lacks witnesses, if this peer is a member of its subgroup.
    fn find_open_check(&mut self, subgroup: OverlayAddr, peer: P) -> Option<&mut LeaderKey<P>> {
        let state = self.leader_keys.get_mut(&subgroup)?;
        if state.count_witnesses(self.paths.people()) >= WITNESSES {
            return None;
        }
        self.subgroups.membership(subgroup)?.list.member(peer)?;
        Some(state)
    }

    /// Checks the keys again, and tells the paths of any change.
    pub(super) fn review_leader_keys(&mut self, step: &mut Step<'_, P>) {
        if self.update_leader_keys(step) {
            self.update_paths(step, true);
        }
    }

    /// Judges the key in each list, and asks for missing witnesses. Returns whether that has changed which keys this node may use.
    pub(super) fn update_leader_keys(&mut self, step: &mut Step<'_, P>) -> bool {
        let mut before = std::mem::take(&mut self.leader_keys);
        let leaders = self.subgroups.memberships().filter_map(Membership::leader);
        let listed: Vec<_> = leaders.map(|leader| (leader.subgroup, leader.contact.peer, leader.sealing)).collect();
        let mut has_changed = false;
        for (subgroup, leader, key) in listed {
            let known = before.remove(&subgroup).filter(|state| (state.leader, state.key) == (leader, key));
            let mut state = known.unwrap_or_else(|| LeaderKey::new(leader, key));
            let is_usable = leader == self.me.peer || self.check_witnesses(step, subgroup, &mut state);
            has_changed |= is_usable != state.is_usable;
            state.is_usable = is_usable;
            self.leader_keys.insert(subgroup, state);
        }
        has_changed
    }

    /// Returns whether enough people have shown a key. If not, it asks some.
    ///
    /// If this node reaches only one other person, that one must show it. It judges again when more come.
    /// Reaching nobody suffices only below four people. A leader could otherwise list just those who are away.
    fn check_witnesses(&mut self, step: &mut Step<'_, P>, subgroup: OverlayAddr, state: &mut LeaderKey<P>) -> bool {
        let people = self.paths.people();
        if state.count_witnesses(people) >= WITNESSES {
            return true;
        }
        let Some(membership) = self.subgroups.membership(subgroup) else { return false };
        state.record_list(membership);
        let mut candidates: Vec<_> = membership.relays(self.me.peer).cloned().collect();
        candidates
            .retain(|member| !people.is_same(member.peer, self.me.peer) && !people.is_same(member.peer, state.leader));
        for member in &candidates {
            state.add_witness(people, member.peer);
        }
        let needs_witness = people.count(candidates.iter().map(|member| member.peer)) >= WITNESSES;
        if needs_witness
            && state.witnesses.is_empty()
            && candidates.iter().all(|member| self.is_out_of_reach(state, member))
        {
            self.ask_for_roots(step, subgroup, state, candidates);
            return false;
        }
        candidates.retain(|member| !self.is_out_of_reach(state, member));
        candidates.retain(|member| is_further_person(people, &state.witnesses, member.peer));
        if state.count_witnesses(people) >= WITNESSES || candidates.is_empty() {
            return true;
        }
        self.ask_for_roots(step, subgroup, state, candidates);
        false
    }

    fn is_out_of_reach(&self, state: &LeaderKey<P>, member: &Contact<P>) -> bool {
        state.unreachable.contains(&member.peer) || self.paths.is_obstructed(member.peer)
    }

    /// Asks as many people in each round as are missing. Members take turns, and those that need no dial come first.
    ///
    /// Among them, the neighbours on the list come first. So a new list also reaches a member from which the leader withholds it.
    fn ask_for_roots(
        &mut self,
        step: &mut Step<'_, P>,
        subgroup: OverlayAddr,
        state: &mut LeaderKey<P>,
        mut candidates: Vec<Contact<P>>,
    ) {
        if step.now >= state.round_ends {
            let pause = ASK_AGAIN.after(state.round);
            state.round = state.round.saturating_add(1);
            state.round_ends = step.now + pause;
            arm(step, pause, Timer::AskWitnesses);
        }
        let neighbours: Vec<P> = self.subgroups.watched(|_| true).iter().map(|member| member.peer).collect();
        shuffle(step.rng, &mut candidates);
        candidates.sort_by_key(|member| {
            let last_round = state.asked.get(&member.peer).copied();
            let is_awaited = last_round == Some(state.round);
            let is_linked = self.linked_peers.contains(&member.peer);
            (!is_awaited, last_round, !is_linked, !self.paths.can_dial(member), !neighbours.contains(&member.peer))
        });
        let mut expected = state.witnesses.clone();
        for member in candidates {
            let people = self.paths.people();
            if people.count(expected.iter().copied()) >= WITNESSES {
                break;
            }
            if !is_further_person(people, &expected, member.peer) {
                continue;
            }
            let peer = member.peer;
            expected.push(peer);
            if state.asked.insert(peer, state.round) != Some(state.round) {
                Self::send(step, member, Frame::Subgroup(SubgroupMessage::Compare(ListRoot::request(subgroup))));
                part!(self, step, keyless | ctx | self.links.expect_answer(ctx, peer));
            }
        }
    }
}
