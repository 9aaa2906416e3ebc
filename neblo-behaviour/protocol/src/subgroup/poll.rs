//! Keeps a circle in one subgroup (design D29).
//!
//! One person can fill the ring, the registry and any list with false nodes. So a member of a circle believes none of them. It asks
//! its friends which leader they follow, and goes where most people are.
//!
//! A member polls when it starts, and when a vote differs from its own. It asks for the vote of each peer that is not on its list.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::membership::Stage;
use super::message::{SubgroupMessage, Vote};
use super::{Place, SubgroupCtx, SubgroupTimer, Subgroups};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::context::{Contact, Peer, Time};

/// Time for friends to vote. A later vote that differs starts another poll.
const VOTES_WITHIN: Duration = Duration::from_secs(1);
/// Pauses between questions to the nodes behind one code, and between the polls that they cause. A poll dials all friends.
const PAUSES: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(1_800) };
/// Interval at which a member asks one friend for its vote. Most are away, and each dial costs some kilobytes.
const ASK_FRIEND_EVERY: Duration = Duration::from_secs(600);
/// Time after a handover for which members may still vote for the former leader. Each asks that one first, for up to 1.5 s.
const STALE_VOTES_LAST: Duration = Duration::from_secs(10);

/// A subgroup and its leader.
type Choice<P> = (OverlayAddr, P);

/// Something that the nodes behind a code can make this peer do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effort {
    Question,
    Poll,
}

/// The polls of one member.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Polls<P> {
    /// The peers of the running poll, each with its vote once that has arrived.
    voters: BTreeMap<P, Option<Vote<P>>>,
    /// The last effort for each code, and the number of those before it.
    efforts: BTreeMap<(u128, Effort), (Time, u32)>,
    /// The leader that has handed over to this peer, and when.
    predecessor: Option<(P, Time)>,
}

impl<P: Peer> Subgroups<P> {
    /// Returns whether the nodes behind this peer's code may cause another effort now.
    fn take_turn(&mut self, now: Time, peer: P, effort: Effort) -> bool {
        let Some(circle) = &mut self.circle else { return false };
        let Some(code) = circle.roster.people().code_id(peer) else { return false };
        let before = match circle.polls.efforts.get(&(code, effort)) {
            Some((last, before)) if now.since(*last) < PAUSES.after(*before) => return false,
            // The pauses grow only while the cause goes on.
            Some((last, before)) if now.since(*last) < PAUSES.after(*before) * 2 + PAUSES.after(5) => before + 1,
            _ => 0,
        };
        circle.polls.efforts.insert((code, effort), (now, before));
        true
    }

    /// Starts the pauses again, because this peer has another leader.
    pub(super) fn restart_polls(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if let Some(circle) = &mut self.circle {
            circle.polls.efforts.clear();
            self.timers.set(ctx, ASK_FRIEND_EVERY, SubgroupTimer::AskFriend);
        }
    }

    /// Lets polls pass over the leader that has just handed over to this peer. Stepping down for it would leave nobody to lead.
    pub(super) fn record_predecessor(&mut self, now: Time, peer: P) {
        if let Some(circle) = &mut self.circle {
            circle.polls.predecessor = Some((peer, now));
        }
    }

    fn is_recent_predecessor(&self, now: Time, peer: P) -> bool {
        let predecessor = self.circle.as_ref().and_then(|circle| circle.polls.predecessor);
        self.leads() && predecessor.is_some_and(|(former, at)| former == peer && now.since(at) < STALE_VOTES_LAST)
    }

    fn write_vote(&self, asks: bool) -> Vote<P> {
        let info = self.describe_subgroup(0);
        let has_leader = self.home.has_place();
        Vote { subgroup: info.subgroup.filter(|_| has_leader), leader: info.leader.filter(|_| has_leader), asks }
    }

    /// Asks a peer that may follow another leader for its vote.
    pub(super) fn ask_for_vote(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        if self.take_turn(ctx.now, peer, Effort::Question) {
            ctx.out.send(&Contact::bare(peer), SubgroupMessage::Vote(self.write_vote(true)));
        }
    }

    /// Asks a random friend for its vote. Two halves of a circle meet this way if nothing else connects them.
    pub(super) fn ask_friend(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if self.home().is_none() {
            return;
        }
        if let Some(friend) = self.people().draw(ctx.rng, &self.list_friends(), |friend| friend.peer) {
            ctx.out.send(friend, SubgroupMessage::Vote(self.write_vote(true)));
        }
        self.timers.set(ctx, ASK_FRIEND_EVERY, SubgroupTimer::AskFriend);
    }

    /// Asks all friends and known peers for their votes, unless a poll is running.
    pub(super) fn start_poll(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if self.timers.get(SubgroupTimer::ConcludePoll).is_some() {
            return;
        }
        let (friends, vote) = (self.list_friends(), self.write_vote(true));
        let Some(circle) = &mut self.circle else { return };
        circle.polls.voters.clear();
        for voter in self.home.known_peers.iter().chain(&friends) {
            if circle.polls.voters.insert(voter.peer, None).is_none() {
                ctx.out.send(voter, SubgroupMessage::Vote(vote.clone()));
            }
        }
        if circle.polls.voters.is_empty() {
            return self.conclude_poll(ctx);
        }
        self.timers.set(ctx, VOTES_WITHIN, SubgroupTimer::ConcludePoll);
    }

    pub(super) fn on_vote(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, vote: Vote<P>) {
        // Its link still works, so nothing else shows that this leader has left its subgroup.
        if self.home().is_some_and(|home| home.is_led_by(from) && vote.subgroup != Some(home.subgroup())) {
            self.on_leader_lost(ctx);
        }
        let (own, is_polling) = (self.write_vote(false), self.timers.get(SubgroupTimer::ConcludePoll).is_some());
        let Some(circle) = &mut self.circle else { return };
        let differs = vote.choice().zip(own.choice()).is_some_and(|(theirs, ours)| theirs != ours);
        if vote.asks {
            ctx.out.send(&Contact::bare(from), SubgroupMessage::Vote(own));
        }
        if let Some(voter) = circle.polls.voters.get_mut(&from).filter(|_| is_polling) {
            *voter = Some(vote);
            if self.is_poll_decided() {
                self.timers.stop(SubgroupTimer::ConcludePoll);
                self.conclude_poll(ctx);
            }
        } else if differs && !is_polling && self.take_turn(ctx.now, from, Effort::Poll) {
            self.start_poll(ctx);
        }
    }

    /// Adds up the votes of the running poll, with this peer's own. The silent voters have the choice `None`.
    fn count_votes(&self, with_silent: bool) -> BTreeMap<Option<Choice<P>>, u64> {
        let mut tally = BTreeMap::new();
        let Some(circle) = &self.circle else { return tally };
        let voters = circle.polls.voters.iter().filter(|(_, vote)| with_silent || vote.is_some());
        let votes = voters.map(|(peer, vote)| (*peer, vote.as_ref().and_then(Vote::choice)));
        let own = self.write_vote(false).choice().map(|choice| (self.me, Some(choice)));
        let (peers, choices): (Vec<_>, Vec<_>) = votes.chain(own).unzip();
        for (choice, weight) in choices.into_iter().zip(circle.roster.people().weigh(&peers)) {
            *tally.entry(choice).or_default() += weight;
        }
        tally
    }

    /// Returns whether all have voted, or more than half of the people agree.
    fn is_poll_decided(&self) -> bool {
        let tally = self.count_votes(true);
        let all: u64 = tally.values().sum();
        tally.iter().any(|(choice, weight)| choice.is_some() && weight * 2 > all)
            || self.circle.iter().flat_map(|circle| circle.polls.voters.values()).all(Option::is_some)
    }

    /// Goes to the leader that most people follow. Equal weights are decided alike by everybody.
    pub(super) fn conclude_poll(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let choices = self.count_votes(false).into_iter().filter_map(|(choice, weight)| Some((weight, choice?)));
        let may_lead = |leader: P| {
            !self.observations.is_deposed(leader)
                && !self.refuses_as_latecomer(leader)
                && !self.is_recent_predecessor(ctx.now, leader)
        };
        let best = choices.filter(|(_, (_, leader))| may_lead(*leader)).max().map(|(_, best)| best);
        let own = self.write_vote(false).choice();
        let other = best.filter(|best| Some(*best) != own && best.1 != self.me);
        let other = other.and_then(|(subgroup, leader)| Some((subgroup, self.find_voted(leader)?)));
        let is_searching = matches!(self.home.stage, Stage::Asking { .. }) && own.is_none();
        let is_settled = matches!(self.home.stage, Stage::Joined) && own.is_some() && self.handover.is_none();
        match other {
            Some((subgroup, leader)) if is_searching => self.ask_leader(ctx, Place::Home, subgroup, leader),
            Some((subgroup, leader)) if is_settled => {
                self.home.steps = 0;
                match self.led_subgroup().is_some_and(|home| home.subgroup() == subgroup) {
                    true => self.step_down_for(ctx, leader),
                    false => self.ask_leader(ctx, Place::Home, subgroup, leader),
                }
            }
            // This peer has made the ring, so the others wait for its subgroup.
            None if is_searching && self.home.known_peers.is_empty() && best.is_none() => {
                let subgroup = self.random_subgroup(ctx);
                self.create(ctx, subgroup);
            }
            None if is_searching => self.retry_soon(ctx, Place::Home),
            None if best == own => self.set_turned_away(ctx, None),
            _ => {}
        }
    }

    /// Finds the addresses of a leader that has got votes. Its pass comes first, because it has signed those.
    fn find_voted(&self, leader: P) -> Option<Contact<P>> {
        let circle = self.circle.as_ref()?;
        let signed = circle.roster.pass(leader).map(|pass| &pass.contact);
        let known = self.home.known_peers.iter();
        let voted = circle.polls.voters.values().flatten().filter_map(|vote| vote.leader.as_ref());
        let contacts = signed.into_iter().chain(known).chain(voted).filter(|contact| contact.peer == leader);
        contacts.cloned().reduce(|all, more| all.with_addresses_of(&more))
    }
}

impl<P: Peer> Vote<P> {
    fn choice(&self) -> Option<Choice<P>> {
        self.subgroup.zip(self.leader.as_ref().map(|leader| leader.peer))
    }
}
