//! Admits only members to a circle, and spreads removals (design D28).
//!
//! A node asks each unknown peer for its pass. The question proves that the node knows the network's secret. So a stranger gets no
//! pass, and cannot tell one circle from another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::closings::send_closings;
use super::message::{AskPasses, CompareRemovals, MAX_PASSES_AT_ONCE, Passes, Removals, SubgroupMessage};
use super::poll::Polls;
use super::{SubgroupCtx, SubgroupEvent, SubgroupTimer, Subgroups};
use crate::circle::{Circle, CircleStatus, CodeKey, Pass, People, Refused, Removal, Roster};
use crate::codec::{Blob, List};
use crate::context::{Contact, Peer, Time};
use crate::hashing::{finish, hasher};
use crate::rate::{Limit, Rates};
use crate::seal::Keys;

/// Time for a peer to show its pass. It covers a few round trips over a busy line.
const SHOWN_WITHIN: Duration = Duration::from_secs(10);
/// Pause before a peer that goes on sending is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Most peers that owe their pass: more than a node has connections. Further ones are disconnected at once.
const MAX_ASKED: usize = 1_024;
/// Number of peers that a node asks for their friends after its start. An invitation names three.
const ASKED_FOR_FRIENDS: u8 = 4;
/// Passes and removals from one person. Each costs signatures to check. The burst has room for the largest subgroup and all friends.
const CHECKS_PER_PERSON: Limit = Limit { per_second: 100, burst: 2_048 };
/// Long answers to one person: friends, members or removals.
const ANSWERS_PER_PERSON: Limit = Limit { per_second: 4, burst: 64 };
/// Changes within this time reach the application together.
const SAVE_AFTER: Duration = Duration::from_millis(500);

/// A peer that owes its pass.
#[derive(Clone, Copy, Debug)]
struct Asked {
    first: Time,
    last: Time,
}

/// The state of a member of a circle.
#[derive(Debug)]
pub(super) struct Admission<P> {
    pub(super) roster: Roster<P>,
    pub(super) polls: Polls<P>,
    /// Members that have sent something over their present link.
    pub(super) heard: BTreeSet<P>,
    /// Those of them whose closings have just differed from this peer's.
    pub(super) differing: BTreeSet<P>,
    asked: BTreeMap<P, Asked>,
    asks_for_friends: u8,
    pub(super) checks: Rates<crate::circle::Party<P>>,
    pub(super) answers: Rates<crate::circle::Party<P>>,
    /// Peers whose passes were refused because of a closed code.
    pub(super) latecomers: BTreeSet<P>,
    /// Whether a latecomer has shown its pass since `Node` last asked.
    pub(super) has_met_latecomer: bool,
    /// The leader that has had no room for this peer.
    pub(super) turned_away_by: Option<P>,
    /// The hash of the memory that the application has.
    saved: blake3::Hash,
}

impl<P: Peer> Subgroups<P> {
    /// Makes this peer a member of a circle.
    pub fn enter_circle(&mut self, keys: &dyn Keys<P>, circle: &Circle) {
        self.circle = Some(Admission {
            roster: Roster::new(keys, self.me, circle),
            polls: Polls::default(),
            heard: BTreeSet::new(),
            differing: BTreeSet::new(),
            asked: BTreeMap::new(),
            asks_for_friends: ASKED_FOR_FRIENDS,
            checks: Rates::new(CHECKS_PER_PERSON),
            answers: Rates::new(ANSWERS_PER_PERSON),
            latecomers: BTreeSet::new(),
            has_met_latecomer: false,
            turned_away_by: None,
            saved: blake3::hash(&circle.memory),
        });
        self.restore_size_limit(keys);
    }

    /// Returns which nodes belong to one person.
    pub fn people(&self) -> People<P> {
        self.circle.as_ref().map(|circle| circle.roster.people().clone()).unwrap_or_default()
    }

    /// Returns whether a peer may take part. In a circle, it needs a pass.
    pub fn admits(&self, peer: P) -> bool {
        self.circle.as_ref().is_none_or(|circle| circle.roster.people().admits(peer))
    }

    /// Returns whether this peer has heard that its code was taken back, or was closed before it came.
    pub(crate) fn is_removed(&self) -> bool {
        self.circle.as_ref().is_some_and(|circle| circle.roster.is_removed())
    }

    /// Returns a snapshot of the circle, or `None` in an open network.
    pub fn describe_circle(&self) -> Option<CircleStatus> {
        Some(self.circle.as_ref()?.roster.describe(&self.list_members()))
    }

    /// Lists a few nodes of each person, those that are here first.
    pub fn list_friends(&self) -> Vec<Contact<P>> {
        let Some(circle) = &self.circle else { return Vec::new() };
        let members = self.list_members();
        let friends = circle.roster.list_friends(|peer| circle.heard.contains(&peer) || members.contains(&peer));
        friends.into_iter().map(|pass| pass.contact.clone()).collect()
    }

    pub(super) fn list_members(&self) -> Vec<P> {
        self.home().iter().flat_map(|home| home.list.members.iter()).map(|member| member.contact.peer).collect()
    }

    /// Notes a frame from a member. At the first one of a link, both compare their removals and closings.
    pub fn on_member_heard(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P) {
        let Some(circle) = &mut self.circle else { return };
        if circle.heard.insert(from) {
            if let digest @ Some(_) = circle.roster.digest_removals() {
                let compare = CompareRemovals { digest, answer: false };
                ctx.out.send(&Contact::bare(from), SubgroupMessage::CompareRemovals(compare));
            }
            circle.compare_closings(ctx, from);
            circle.send_size_limit(ctx, Contact::bare(from));
        }
        if self.home().is_some_and(|home| home.list.member(from).is_none()) {
            self.ask_for_vote(ctx, from);
        }
    }

    /// Asks an unknown peer for its pass. It is expelled unless it shows one soon.
    pub fn ask_for_pass(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        let Some(circle) = &mut self.circle else { return };
        match circle.asked.get(&peer) {
            Some(asked) if ctx.now.since(asked.last) < ASK_AGAIN_AFTER => return,
            None if circle.asked.len() >= MAX_ASKED => return ctx.out.emit(SubgroupEvent::Expel(peer)),
            _ => circle.asked.entry(peer).or_insert(Asked { first: ctx.now, last: ctx.now }).last = ctx.now,
        }
        let friends = circle.asks_for_friends > 0;
        let ask = AskPasses { proof: self.prove_secret(self.me, peer), friends, peers: List::default() };
        ctx.out.send(&Contact::bare(peer), SubgroupMessage::AskPasses(ask));
        self.timers.start(ctx, SHOWN_WITHIN, SubgroupTimer::ExpelStrangers);
    }

    /// Expels the peers that have shown no pass in time.
    pub(super) fn expel_strangers(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(circle) = &mut self.circle else { return };
        circle.asked.retain(|peer, asked| {
            let is_late = ctx.now.since(asked.first) >= SHOWN_WITHIN;
            if is_late {
                ctx.out.emit(SubgroupEvent::Expel(*peer));
            }
            !is_late
        });
        if let Some(first) = circle.asked.values().map(|asked| asked.first).min() {
            self.timers.set(ctx, (first + SHOWN_WITHIN).since(ctx.now), SubgroupTimer::ExpelStrangers);
        }
    }

    /// Computes a value that only members of this circle know. It differs for each pair of peers.
    fn prove_secret(&self, from: P, to: P) -> [u8; 16] {
        let founder = self.circle.as_ref().map_or(&[][..], |circle| circle.roster.founder());
        let mut hasher = hasher!("neblo 1 circle secret");
        for part in [self.config.network.as_bytes(), founder, &from.to_bytes(), &to.to_bytes()] {
            hasher.update(blake3::hash(part).as_bytes());
        }
        finish(&hasher)
    }

    /// Shows this peer's pass. A member also gets the others that it asks for.
    pub(super) fn on_ask_passes(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, ask: &AskPasses) {
        // A comparison of hashes takes the same time wherever they differ.
        let knows_secret = blake3::hash(&ask.proof) == blake3::hash(&self.prove_secret(from, self.me));
        let Some(circle) = self.circle.as_mut().filter(|_| knows_secret) else { return };
        let people = circle.roster.people();
        if !circle.checks.take(ctx.now, people.party(from), 1) {
            return;
        }
        let mut peers = vec![self.me];
        let is_member = people.admits(from);
        if is_member && (ask.friends || !ask.peers.is_empty()) && circle.answers.take(ctx.now, people.party(from), 1) {
            peers.extend(ask.peers.iter().filter_map(|peer| P::from_bytes(peer)));
            peers.extend(ask.friends.then(|| self.list_friends()).into_iter().flatten().map(|friend| friend.peer));
        }
        self.send_passes(ctx, &Contact::bare(from), peers);
        if !is_member {
            self.ask_for_pass(ctx, from);
        }
    }

    /// Sends the passes of these peers, as far as they are known. In an open network, it does nothing.
    pub(super) fn send_passes(&self, ctx: &mut SubgroupCtx<'_, P>, to: &Contact<P>, peers: Vec<P>) {
        let Some(circle) = &self.circle else { return };
        let find = |peer| match peer == self.me {
            true => Some(circle.roster.sign_pass(ctx.keys, ctx.me, ctx.unix)),
            false => circle.roster.pass(peer).cloned(),
        };
        let passes: Vec<_> = peers.into_iter().filter(|peer| *peer != to.peer).filter_map(find).collect();
        for passes in passes.chunks(MAX_PASSES_AT_ONCE) {
            ctx.out.send(to, SubgroupMessage::Passes(Passes { passes: List::chop(passes.to_vec()) }));
        }
    }

    /// Asks the leader for the passes that this member lacks for its list.
    pub(super) fn ask_for_missing_passes(&self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(leader) = self.home().and_then(|home| home.leader()).filter(|_| self.circle.is_some()) else { return };
        let missing = self.list_members().into_iter().filter(|peer| !self.admits(*peer));
        let peers = List::chop(missing.filter_map(|peer| Blob::new(peer.to_bytes())).collect());
        if !peers.is_empty() && !self.leads() {
            let ask = AskPasses { proof: self.prove_secret(self.me, leader.contact.peer), friends: false, peers };
            ctx.out.send(&leader.contact, SubgroupMessage::AskPasses(ask));
        }
    }

    /// Adds passes. An unknown sender must begin with its own.
    pub(super) fn on_passes(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, passes: Vec<Pass<P>>) {
        let members = self.list_members();
        let Some(circle) = &mut self.circle else { return };
        let (mut is_changed, mut is_listed) = (false, false);
        if passes.len() > 1 {
            circle.asks_for_friends = circle.asks_for_friends.saturating_sub(1);
        }
        for pass in passes {
            let (peer, people) = (pass.contact.peer, circle.roster.people());
            if peer != from && !people.admits(from) || !circle.checks.take(ctx.now, people.party(from), 1) {
                break;
            }
            let is_new = !people.admits(peer);
            match circle.roster.add_pass(ctx.keys, pass, ctx.unix) {
                Ok(()) => {
                    is_changed = true;
                    is_listed |= is_new && members.contains(&peer);
                    if circle.asked.remove(&peer).is_some() {
                        ctx.out.emit(SubgroupEvent::Admitted(peer));
                    }
                }
                // The sender has not heard of it yet.
                Err(Refused::Removed(removal)) => send_removals(ctx, &Contact::bare(from), &[*removal]),
                Err(Refused::Closed(records)) => {
                    circle.record_latecomer(peer);
                    circle.has_met_latecomer |= peer == from;
                    if peer == from && circle.answers.take(ctx.now, circle.roster.people().party(from), 1) {
                        send_closings(ctx, &Contact::bare(from), &records);
                    }
                }
                Err(Refused::Invalid) => break,
                Err(Refused::Known) => {}
            }
        }
        circle.roster.make_room(|peer| peer == from || members.contains(&peer));
        if is_listed {
            ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: false });
        }
        if is_changed {
            self.timers.start(ctx, SAVE_AFTER, SubgroupTimer::SaveCircle);
        }
    }

    /// Gives the roster's memory to the application, if it has changed.
    pub(super) fn save_circle(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(circle) = &mut self.circle else { return };
        let memory = circle.roster.write_memory();
        let hash = blake3::hash(&memory);
        if std::mem::replace(&mut circle.saved, hash) != hash {
            ctx.out.emit(SubgroupEvent::CircleMemory(memory));
        }
    }

    /// Takes back a code below this peer. Returns false in an open network, and if the members keep no further removals of it.
    pub fn remove_code(&mut self, ctx: &mut SubgroupCtx<'_, P>, code: &CodeKey) -> bool {
        let Some(circle) = &self.circle else { return false };
        let removal = circle.roster.sign_removal(ctx.keys, code.clone());
        self.add_removal(ctx, &removal)
    }

    /// Does the same with a removal that any member has signed.
    pub(crate) fn add_removal(&mut self, ctx: &mut SubgroupCtx<'_, P>, removal: &Removal) -> bool {
        self.add_removals(ctx, self.me, vec![removal.clone()]);
        self.circle.as_ref().is_some_and(|circle| circle.roster.has_removal(removal))
    }

    /// Sends all removals to a member that has others.
    pub(super) fn on_compare_removals(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, compare: &CompareRemovals) {
        let Some(circle) = &mut self.circle else { return };
        let (digest, to) = (circle.roster.digest_removals(), Contact::bare(from));
        if digest != compare.digest && circle.answers.take(ctx.now, circle.roster.people().party(from), 1) {
            send_removals(ctx, &to, &circle.roster.removals().cloned().collect::<Vec<_>>());
            if !compare.answer {
                ctx.out.send(&to, SubgroupMessage::CompareRemovals(CompareRemovals { digest, answer: true }));
            }
        }
    }

    pub(super) fn on_removals(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, removals: Vec<Removal>) {
        let Some(circle) = &mut self.circle else { return };
        if circle.checks.take(ctx.now, circle.roster.people().party(from), removals.len() as u64) {
            self.add_removals(ctx, from, removals);
        }
    }

    /// Expels the removed peers, and passes new removals on.
    fn add_removals(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, mut removals: Vec<Removal>) {
        let Some(circle) = &mut self.circle else { return };
        removals.retain(|removal| {
            let removed = circle.roster.add_removal(ctx.keys, removal);
            removed.iter().flatten().for_each(|peer| ctx.out.emit(SubgroupEvent::Expel(*peer)));
            removed.is_some()
        });
        if removals.is_empty() {
            return;
        }
        self.list_to_tell(from).iter().for_each(|other| send_removals(ctx, other, &removals));
        // A removed member no longer vouches for anybody.
        self.apply_closings(ctx);
        self.save_circle(ctx);
        ctx.out.emit(SubgroupEvent::Changed { guest: false, leader: false });
    }

    /// Lists the members that get a new removal or closing, which has come from `from`.
    ///
    /// The signer tells all members itself, because the leader may be the one that it removes.
    pub(super) fn list_to_tell(&self, from: P) -> Vec<Contact<P>> {
        let Some(circle) = &self.circle else { return Vec::new() };
        let mut others: BTreeMap<_, _> = circle.heard.iter().map(|peer| (*peer, Contact::bare(*peer))).collect();
        let listed = self.home().filter(|_| from == self.me).into_iter().flat_map(|home| home.list.members.iter());
        others.extend(listed.map(|member| (member.contact.peer, member.contact.clone())));
        others.into_values().filter(|other| ![from, self.me].contains(&other.peer) && self.admits(other.peer)).collect()
    }

    /// Finds the member that makes way for a newcomer to a full circle: the lightest one, if the newcomer is heavier.
    pub(super) fn find_lighter_member(&self, newcomer: P) -> Option<P> {
        let mut peers = self.list_members();
        peers.push(newcomer);
        let mut weights = self.circle.as_ref()?.roster.people().weigh(&peers);
        let heavy = weights.pop()?;
        // The leader is first. Of equal members, the latest goes.
        let (weight, lightest) = weights.into_iter().zip(peers).skip(1).rev().min_by_key(|(weight, _)| *weight)?;
        (weight < heavy).then_some(lightest)
    }
}

fn send_removals<P: Peer>(ctx: &mut SubgroupCtx<'_, P>, to: &Contact<P>, removals: &[Removal]) {
    for removals in removals.chunks(MAX_PASSES_AT_ONCE) {
        ctx.out.send(to, SubgroupMessage::Removals(Removals { removals: List::chop(removals.to_vec()) }));
    }
}
