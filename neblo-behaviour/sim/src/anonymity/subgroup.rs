//! Runs the production path code of one subgroup and logs every step of path setup.
//!
//! All members learn of changes at once, and in the hardened mechanism the leader keeps no table. Only path setup is measured.

mod network;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::{BEGINS, StandInKeys, contact, queue::Queue};
use neblo_protocol::OverlayAddr;
use neblo_protocol::context::{Contact, Time};
use neblo_protocol::interface::{Announcement, Purpose};
use neblo_protocol::leader_rpc::{LeaderRequest, PathEnd};
use neblo_protocol::paper::{Members, Paper, PaperConfig, PaperTimer};
use neblo_protocol::path::{PathConfig, PathMessage, Paths, View};
use neblo_protocol::policy::{Mechanism, PathPolicy};
use neblo_protocol::seal::Keys;
use network::{Context, Due, Member, Message, Network, Outbox, latency};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::log::{Log, RelayCounts, Step};

/// The day on which publications expire.
const EXPIRY_DAY: u32 = (BEGINS / 86_400) as u32 + 36_500;
/// The leader, and the secret key that opens messages sealed for it.
const LEADER: u32 = 0;
const SECRET: [u8; 32] = [7; 32];
const SUBGROUP: OverlayAddr = OverlayAddr(1);

/// The starting value of a path's TTL; paper's mechanism only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// The same for all owners.
    Fixed(u8),
    /// Each owner draws its value once from this range, both ends included.
    Between(u8, u8),
    /// Starts at the first value. Each peer leaves it unchanged with the second, a probability in percent.
    Sticky(u8, u8),
}

/// Parameters of a simulated subgroup.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setting {
    /// The path mechanism.
    pub mechanism: Mechanism,
    /// Members without the leader.
    pub members: u32,
    /// Probability that a path continues after a relay.
    pub p: f64,
    /// Starting value of TTLs; paper's mechanism only.
    pub ttl: Ttl,
    /// Whether peers repair the paper's paths, with its timer of 300 s.
    pub restoration: bool,
}

impl Setting {
    /// The `hardened()` mechanism with this many members.
    pub fn hardened(members: u32) -> Self {
        Self { mechanism: Mechanism::Hardened, restoration: true, ..Self::paper(members, Ttl::Fixed(0)) }
    }

    /// The `paper()` mechanism with this many members and without repair.
    pub fn paper(members: u32, ttl: Ttl) -> Self {
        let policy = PathPolicy::paper();
        let (p, mechanism) = (policy.p(), policy.mechanism());
        Self { mechanism, members, p, ttl, restoration: false }
    }

    /// Adds that some members do not know the relay count.
    pub fn with_uncounted(self, uncounted: u32) -> Mix {
        Mix { uncounted, ..self.into() }
    }

    /// Adds that some members are reachable only through a libp2p relay.
    pub fn with_relayed(self, relayed: u32) -> Mix {
        Mix { relayed, ..self.into() }
    }
}

/// Parameters of a subgroup whose members differ.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Mix {
    /// The setting of all members.
    pub setting: Setting,
    /// Members that do not know the relay count; hardened mechanism only. On links to and from them, chance decides whether a path
    /// continues.
    pub uncounted: u32,
    /// Members that others reach only through a libp2p relay; hardened mechanism only. These are the last members.
    pub relayed: u32,
}

impl From<Setting> for Mix {
    fn from(setting: Setting) -> Self {
        Self { setting, uncounted: 0, relayed: 0 }
    }
}

/// The contact of a member that is reachable only through a libp2p relay.
fn relayed(peer: u32) -> Contact<u32> {
    // /dns4/x/tcp/4097/p2p/<3 bytes>/p2p-circuit
    let circuit = [&[54, 1, b'x', 6, 0x10, 0x01, 0xa5, 0x03, 3][..], &[0, 1, 7], &[0xa2, 0x02]].concat();
    Contact::new(peer, vec![circuit])
}

/// One simulated subgroup.
pub struct Subgroup {
    mix: Mix,
    network: Network,
    members: BTreeMap<u32, Member>,
    /// Members that are on no list. They have paths, but relay for nobody.
    hidden: BTreeSet<u32>,
    next_peer: u32,
}

impl std::fmt::Debug for Subgroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subgroup").field("now", &self.network.now).field("members", &self.members.len()).finish()
    }
}

impl Subgroup {
    /// Creates a subgroup whose members have no paths yet.
    pub fn new(seed: u64, setting: impl Into<Mix>) -> Self {
        let mix = setting.into();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let (queue, log) = (Queue::default(), Log::default());
        let network = Network { now: Time(0), queue, log, counts: RelayCounts::default(), arrived: Vec::new(), rng };
        let mut subgroup = Self { mix, network, members: BTreeMap::new(), hidden: BTreeSet::new(), next_peer: 0 };
        for _ in 0..=mix.setting.members {
            subgroup.add();
        }
        subgroup.tell_all();
        subgroup
    }

    /// All members without the leader.
    pub fn members(&self) -> Vec<u32> {
        self.members.keys().copied().filter(|peer| *peer != LEADER).collect()
    }

    /// The leader.
    pub fn leader(&self) -> u32 {
        LEADER
    }

    /// The logged steps.
    pub fn log(&self) -> &Log {
        &self.network.log
    }

    /// Removes and returns the logged steps.
    pub fn take_log(&mut self) -> Log {
        self.take_log_and_counts().0
    }

    /// Removes and returns the logged steps, and the relay counts that they carried.
    pub(super) fn take_log_and_counts(&mut self) -> (Log, RelayCounts) {
        (std::mem::take(&mut self.network.log), std::mem::take(&mut self.network.counts))
    }

    /// Removes and returns the requests that reached the leader, with the last relay of each.
    pub fn take_arrived(&mut self) -> Vec<(u32, LeaderRequest)> {
        std::mem::take(&mut self.network.arrived)
    }

    /// The simulated time.
    pub fn now(&self) -> Time {
        self.network.now
    }

    /// Draws a random number below `bound`.
    pub fn draw(&mut self, bound: usize) -> usize {
        (self.network.rng.next_u64() % bound.max(1) as u64) as usize
    }

    /// Draws a random number from 0 to 1.
    pub fn chance(&mut self) -> f64 {
        (self.network.rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Draws `c` colluding members.
    pub fn draw_colluders(&mut self, c: u32) -> BTreeSet<u32> {
        let members = self.members();
        let mut colluders = BTreeSet::new();
        while colluders.len() < (c as usize).min(members.len()) {
            let at = self.draw(members.len());
            colluders.extend(members.get(at));
        }
        colluders
    }

    fn add(&mut self) -> u32 {
        let peer = self.next_peer;
        self.next_peer += 1;
        let member = self.create_member(peer);
        self.members.insert(peer, member);
        peer
    }

    fn create_member(&mut self, peer: u32) -> Member {
        let Setting { mechanism, p, ttl, restoration, .. } = self.mix.setting;
        if mechanism == Mechanism::Hardened {
            let config = PathConfig {
                p,
                search_anew: None,
                max_streams: 256,
                max_streams_per_neighbour: 32,
                carry_rate: 4 << 20,
            };
            let mut paths = Paths::new(config, peer);
            let _changed = paths.set_contact(&self.contact_of(peer));
            return Member::Hardened(Box::new(paths));
        }
        let ttl = match ttl {
            Ttl::Fixed(ttl) | Ttl::Sticky(ttl, _) => ttl,
            Ttl::Between(least, most) => least + self.draw(usize::from(most - least) + 1) as u8,
        };
        let falls = match self.mix.setting.ttl {
            Ttl::Sticky(_, stays) => 1.0 - f64::from(stays) / 100.0,
            Ttl::Fixed(_) | Ttl::Between(..) => 1.0,
        };
        let config = PaperConfig { p, ttl, falls, timer: PathPolicy::paper().timer(), restoration };
        Member::Paper(Box::new(Paper::new(config, peer)))
    }

    /// Replaces the state of all members. They forget their paths.
    pub fn forget_all(&mut self) {
        for peer in self.members.keys().copied().collect::<Vec<_>>() {
            let member = self.create_member(peer);
            self.members.insert(peer, member);
        }
        self.network.queue = Queue::default();
        self.tell_all();
    }

    /// Sends the member list to all members.
    fn tell_all(&mut self) {
        let list = self.true_list();
        for peer in self.members.keys().copied().collect::<Vec<_>>() {
            self.tell(peer, &list);
        }
    }

    fn true_list(&self) -> Arc<[Contact<u32>]> {
        let listed = self.members.keys().filter(|peer| !self.hidden.contains(peer));
        listed.map(|peer| self.contact_of(*peer)).collect()
    }

    fn contact_of(&self, peer: u32) -> Contact<u32> {
        if self.is_relayed(peer) { relayed(peer) } else { contact(peer) }
    }

    /// Whether others reach the member only through a libp2p relay.
    pub fn is_relayed(&self, peer: u32) -> bool {
        peer > self.mix.setting.members - self.mix.relayed && peer <= self.mix.setting.members
    }

    /// Takes a member off all lists. It still builds paths, but relays for nobody, so such members do not affect each other.
    pub fn hide(&mut self, peer: u32) {
        self.hidden.insert(peer);
        self.tell_all();
    }

    /// The leader shows a member a forged list of the leader, the member and `others`.
    pub fn show_list(&mut self, peer: u32, others: &BTreeSet<u32>) {
        let list: Arc<[Contact<u32>]> = [LEADER, peer].iter().chain(others).map(|peer| Contact::bare(*peer)).collect();
        self.tell(peer, &list);
    }

    /// Gives the member the true list again.
    pub fn show_true_list(&mut self, peer: u32) {
        let list = self.true_list();
        self.tell(peer, &list);
    }

    /// The leader closes the last link of a member's path; `hardened()` only.
    pub fn break_end(&mut self, owner: u32) {
        let Some((last, name)) = self.last_link(owner) else { return };
        self.act(LEADER, |member, mut ctx| {
            if let Member::Hardened(paths) = member {
                paths.close_end(&mut ctx.lend(), PathEnd { last_relay: last, id: name });
            }
        });
    }

    fn tell(&mut self, peer: u32, list: &Arc<[Contact<u32>]>) {
        let leader = Contact::bare(LEADER);
        let relays = || list.iter().filter(|other| other.peer != peer && other.peer != LEADER).cloned().collect();
        self.act(peer, |member, mut ctx| match member {
            Member::Hardened(paths) => {
                let leader_key = Some(ctx.keys.public(&SECRET));
                let view = View { subgroup: SUBGROUP, leader: leader.clone(), leader_key, relays: relays() };
                let leads = (peer == LEADER).then_some(SUBGROUP);
                paths.set_views(&mut ctx.lend(), vec![view], (peer != LEADER).then_some(SUBGROUP), leads);
            }
            Member::Paper(paper) => {
                let members = Members { subgroup: SUBGROUP, leader: leader.clone(), list: list.clone() };
                paper.set_members(&mut ctx.lend(), Some(members));
            }
        });
    }

    /// Calls the path code of one peer and carries out its outputs.
    fn act(&mut self, peer: u32, call: impl FnOnce(&mut Member, Context<'_>)) {
        let Some(member) = self.members.get_mut(&peer) else { return };
        let Network { now, queue, log, counts, arrived, rng } = &mut self.network;
        let mut outbox = Outbox { peer, sent: Vec::new(), armed: Vec::new(), arrived: Vec::new() };
        let keys = StandInKeys::new(peer);
        call(member, Context { now: *now, rng, keys: &keys, me: Contact::bare(peer), outbox: &mut outbox });
        let knows_count = |peer: u32| peer == LEADER || peer > self.mix.uncounted;
        for (to, mut message) in outbox.sent {
            if let Message::Path(PathMessage::Open(open)) = &mut message {
                open.left = open.left.filter(|_| knows_count(peer) && knows_count(to));
                counts.insert((to, open.id), open.left);
            }
            let step = match &message {
                Message::Path(message) => Step::of_path(*now, (peer, to), message),
                Message::Paper(message) => Step::of_paper(*now, (peer, to), message),
            };
            log.steps.extend(step);
            queue.push(*now + latency(peer, to), Due::Message { from: peer, to, message });
        }
        for (after, due) in outbox.armed {
            queue.push(*now + after, due);
        }
        arrived.extend(outbox.arrived);
    }

    // ---- members' actions ------------------------------------------------------------------------------------

    /// Builds a publishing path. In the `paper()` mechanism the member publishes something for this.
    pub fn open(&mut self, owner: u32) {
        self.open_for(owner, Purpose::Publishing);
    }

    /// Builds a path for a purpose. The `paper()` mechanism has one path for all purposes.
    pub fn open_for(&mut self, owner: u32, purpose: Purpose) {
        self.act(owner, |member, mut ctx| match member {
            Member::Hardened(paths) => paths.open_path(&mut ctx.lend(), purpose),
            Member::Paper(paper) => {
                let announcement =
                    Announcement { secret: [1; 32], payload: owner.to_le_bytes().to_vec(), expiry_day: EXPIRY_DAY };
                // This fails only if the subgroup has too few members.
                let _ = paper.announce(&mut ctx.lend(), u64::from(owner), true, announcement);
            }
        });
    }

    /// Rebuilds a member's whole path, as the paper's owners do after a failure.
    pub fn rebuild_path(&mut self, owner: u32) {
        self.act(owner, |member, mut ctx| match member {
            Member::Hardened(paths) => {
                paths.leave(&mut ctx.lend());
                paths.open_path(&mut ctx.lend(), Purpose::Publishing);
            }
            Member::Paper(paper) => paper.on_timer(&mut ctx.lend(), PaperTimer::Republish),
        });
    }

    /// Breaks the link behind the first relay of a member's path. The relay declares the next one dead.
    ///
    /// False if there is no second relay, or if the first relay also starts its own path there.
    pub fn break_behind_first(&mut self, owner: u32) -> bool {
        let path = self.path(owner);
        let [_, first, next, ..] = *path.as_slice() else { return false };
        let own = self.paths(first).and_then(|paths| paths.first_link(Purpose::Publishing));
        if next == LEADER || next == owner || own.is_some_and(|(own, _)| own == next) {
            return false;
        }
        self.break_between(first, next);
        true
    }

    /// Makes a peer declare a linked peer dead.
    pub fn break_between(&mut self, peer: u32, gone: u32) {
        self.network.queue.push(self.network.now, Due::Dead { peer, gone });
    }

    /// Removes a member and adds a new one. Peers that share a path with the removed one notice.
    pub fn replace(&mut self, gone: u32) -> u32 {
        self.members.remove(&gone);
        for (peer, member) in &self.members {
            let linked = match member {
                Member::Hardened(paths) => paths.neighbours().any(|(other, ..)| other == gone),
                // In the paper's mechanism a timer detects this.
                Member::Paper(_) => false,
            };
            if linked {
                self.network.queue.push(self.network.now + Duration::from_millis(50), Due::Dead { peer: *peer, gone });
            }
        }
        let joined = self.add();
        self.run(Duration::from_millis(500));
        self.tell_all();
        joined
    }

    // ---- observations ----------------------------------------------------------------------------------------

    /// The peers of a path from owner to leader, as far as it is complete; `hardened()` only.
    pub fn path(&self, owner: u32) -> Vec<u32> {
        std::iter::once(owner).chain(self.links(owner, Purpose::Publishing).into_iter().map(|(to, _)| to)).collect()
    }

    /// The receiver of each link of a path, with the path's name there; `hardened()` only.
    pub fn links(&self, owner: u32, purpose: Purpose) -> Vec<(u32, u64)> {
        let mut links = Vec::new();
        let mut link = self.paths(owner).and_then(|paths| paths.first_link(purpose));
        let mut before = owner;
        while let Some((at, name)) = link {
            links.push((at, name));
            let next = |paths: &Paths<u32>| {
                paths.relayed_links().find(|(previous, _)| *previous == (before, name)).map(|(_, next)| next)
            };
            link = self.paths(at).and_then(next);
            before = at;
        }
        links
    }

    /// The last relay of a path, and the path's name on the link to the leader.
    fn last_link(&self, owner: u32) -> Option<(u32, u64)> {
        let links = self.links(owner, Purpose::Publishing);
        let [.., (last, _), (LEADER, name)] = *links.as_slice() else { return None };
        Some((last, name))
    }

    /// The first relay of a member's finished path, and the path's name on that link; `hardened()` only.
    pub fn first_relay(&self, owner: u32) -> Option<(u32, u64)> {
        self.paths(owner)?.first_link(Purpose::Publishing)
    }

    fn paths(&self, peer: u32) -> Option<&Paths<u32>> {
        match self.members.get(&peer) {
            Some(Member::Hardened(paths)) => Some(paths),
            _ => None,
        }
    }

    // ---- time ------------------------------------------------------------------------------------------------

    /// Runs the subgroup for some simulated time.
    pub fn run(&mut self, time: Duration) {
        let end = self.network.now + time;
        while let Some((at, due)) = self.network.queue.pop(end) {
            self.network.now = at;
            self.happen(due);
        }
        self.network.now = end;
    }

    fn happen(&mut self, due: Due) {
        match due {
            Due::Message { from, to, message } => self.act(to, |member, mut ctx| match (member, message) {
                (Member::Hardened(paths), Message::Path(message)) => {
                    paths.on_message(&mut ctx.lend(), &SECRET, from, message);
                }
                (Member::Paper(paper), Message::Paper(message)) => {
                    paper.on_message(&mut ctx.lend(), from, message);
                }
                _ => {}
            }),
            Due::Path(peer, timer) => self.act(peer, |member, mut ctx| {
                if let Member::Hardened(paths) = member {
                    paths.on_timer(&mut ctx.lend(), timer);
                }
            }),
            Due::Paper(peer, timer) => self.act(peer, |member, mut ctx| {
                if let Member::Paper(paper) = member {
                    paper.on_timer(&mut ctx.lend(), timer);
                }
            }),
            Due::Dead { peer, gone } => self.act(peer, |member, mut ctx| {
                if let Member::Hardened(paths) = member {
                    paths.on_peer_dead(&mut ctx.lend(), gone);
                }
            }),
        }
    }
}
