//! Finds the other nodes that run a store, and notices when they go (design D50).
//!
//! A node believes only the answers to its own greetings. All else that it hears is a reason to send one.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::{Duration, Instant};

use neblo_protocol::address::{AddrRange, OverlayAddr};
use neblo_protocol::backoff::Backoff;
use neblo_protocol::ring::MAX_SUCCESSORS;

use super::message::{Address, Greeting, MAX_GONE, MAX_MEMBERS, read_address, write_address};
use super::view::{Tag, View, tag};

/// Greetings under way at once.
const MAX_RUNNING: usize = 32;
/// Longest search for the members after joining. A node that never answers would otherwise keep it going.
const EXPLORED_WITHIN: Duration = Duration::from_secs(30);
/// Ticks between two greetings to a member other than the next one.
const TICKS_PER_VISIT: u64 = 6;
/// Ticks after which a successor without the store is greeted again. If it starts one, it greets this node anyway.
const TICKS_PER_RECHECK: u64 = 60;
/// Pauses between two scans.
const SCAN: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(15 * 60) };
/// Greetings in the first scans of a client that knows no member. The later ones are as small as the second.
const CLIENT_SCANS: [u128; 4] = [8, 32, 128, MAX_SCANNED];
/// Longest pause of that client. No member looks for it.
const CLIENT_SCANS_WITHIN: Duration = Duration::from_secs(30);
/// Most greetings of a scan.
const MAX_SCANNED: u128 = 512;
/// Greetings of a scan in a range of the mean length. It then misses one member in 16, which finds this node by a scan of its own.
const SCANNED_PER_RANGE: u128 = 8;

/// A greeting that waits.
#[derive(Debug, Default)]
pub(super) struct Probe {
    wants_members: bool,
    /// Whether the address is only some place in a scan.
    is_scan: bool,
    /// Whether another node has called this member gone. That one tells the others.
    is_reported: bool,
    gone: BTreeSet<OverlayAddr>,
}

/// The answer to a greeting.
#[derive(Debug)]
pub(super) enum Reply {
    /// The member that owns the greeted address, and perhaps all that it knows.
    Member(OverlayAddr, Option<Vec<Address>>),
    /// The owner of the address does not run this store.
    Stranger,
    Silence,
}

#[derive(Debug, Default)]
pub(super) struct Membership {
    own: Option<OverlayAddr>,
    /// The address that this node had before it gave its range away.
    pub(super) former: Option<OverlayAddr>,
    others: BTreeSet<OverlayAddr>,
    /// When the search for members has begun, and whether it has ended.
    began: Option<Instant>,
    is_explored: bool,
    is_changed: bool,
    successors: Vec<OverlayAddr>,
    waiting: BTreeMap<OverlayAddr, Probe>,
    running: BTreeMap<OverlayAddr, Probe>,
    /// Addresses without an answer, which get another greeting at the next tick.
    silent: BTreeSet<OverlayAddr>,
    ticks: u64,
    visited: OverlayAddr,
    scans: u32,
    next_scan: Option<Instant>,
}

impl Membership {
    pub(super) fn own(&self) -> Option<OverlayAddr> {
        self.own
    }

    pub(super) fn contains(&self, address: OverlayAddr) -> bool {
        self.others.contains(&address)
    }

    pub(super) fn set_range(&mut self, range: Option<AddrRange>) {
        let own = range.map(|range| range.to);
        if own != self.own {
            let former = self.own;
            // A leaver that knows nobody looks again, because the node that takes its range may have only just joined.
            if own.is_some() || self.others.is_empty() {
                *self = Self { running: mem::take(&mut self.running), ..Self::default() };
            }
            (self.former, self.own, self.is_changed) = (former, own, true);
        }
        let inherited = self.others.iter().filter(|member| range.is_some_and(|range| range.contains(**member)));
        for member in inherited.copied().collect::<Vec<_>>() {
            self.check(member);
        }
    }

    /// Returns the view if it has changed since the last call.
    pub(super) fn take_view(&mut self, copies: u8) -> Option<View> {
        match (mem::take(&mut self.is_changed), self.is_explored) {
            (false, _) => None,
            (true, false) => Some(View::unexplored(self.own)),
            (true, true) => Some(View::new(&self.others, self.own, copies)),
        }
    }

    fn list_all(&self) -> BTreeSet<OverlayAddr> {
        self.others.iter().copied().chain(self.own).collect()
    }

    /// Returns the first other member after an address.
    fn find_next(&self, address: OverlayAddr) -> Option<OverlayAddr> {
        self.others.range(address.offset(1)..).chain(&self.others).next().copied()
    }

    /// Plans a greeting, unless too many wait.
    pub(super) fn check(&mut self, address: OverlayAddr) -> Option<&mut Probe> {
        if Some(address) == self.own || self.waiting.len() >= 2 * MAX_MEMBERS && !self.contains(address) {
            return None;
        }
        Some(self.waiting.entry(address).or_default())
    }

    /// Plans a greeting that asks for the receiver's members.
    pub(super) fn compare_with(&mut self, address: OverlayAddr) {
        if let Some(probe) = self.check(address) {
            probe.wants_members = true;
        }
    }

    /// Checks a member that another node calls gone.
    pub(super) fn doubt(&mut self, member: OverlayAddr) {
        if self.contains(member)
            && let Some(probe) = self.check(member)
        {
            probe.is_reported = true;
        }
    }

    /// Checks a node that another one calls a member.
    fn meet(&mut self, address: OverlayAddr) {
        if !self.contains(address) && !self.running.contains_key(&address) {
            self.check(address);
        }
    }

    /// Takes a greeting's hints. Returns the members, if it asks for them.
    pub(super) fn on_greeting(&mut self, greeting: &Greeting) -> Option<Vec<Address>> {
        if let Some(from) = greeting.from.map(read_address).filter(|from| !self.contains(*from)) {
            self.check(from);
        }
        for member in greeting.gone.iter().take(MAX_GONE) {
            self.doubt(read_address(*member));
        }
        greeting.known.filter(|known| *known != self.tag())?;
        Some(self.list_all().into_iter().map(write_address).collect())
    }

    fn tag(&self) -> Tag {
        tag(self.list_all())
    }

    /// Takes the successors of a node that has joined, and greets the new ones.
    pub(super) fn set_successors(&mut self, now: Instant, successors: Vec<OverlayAddr>) {
        self.began.get_or_insert(now);
        for successor in &successors {
            if !self.contains(*successor) && !self.successors.contains(successor) {
                self.compare_with(*successor);
                // Two rings may have merged.
                self.next_scan = self.next_scan.filter(|_| !self.is_explored);
            }
        }
        self.successors = successors;
    }

    /// Plans the regular greetings. Each member watches the next one.
    pub(super) fn tick(&mut self) {
        self.ticks += 1;
        for address in mem::take(&mut self.silent) {
            self.check(address);
        }
        if let Some(next) = self.own.and_then(|own| self.find_next(own)) {
            self.compare_with(next);
        }
        // Nobody tells a client of changes.
        let is_visit_due = self.own.is_none() || self.ticks.is_multiple_of(TICKS_PER_VISIT);
        if let Some(member) = self.find_next(self.visited).filter(|_| is_visit_due) {
            self.visited = member;
            self.compare_with(member);
        }
        if self.ticks.is_multiple_of(TICKS_PER_RECHECK) {
            for successor in self.successors.clone() {
                self.meet(successor);
            }
        }
    }

    /// Returns the start, the length and the number of greetings of a scan, if the next member may hide behind nodes without the store.
    fn plan_scan(&self) -> Option<(OverlayAddr, u128, u128)> {
        let Some(own) = self.own else {
            let count = CLIENT_SCANS.get(self.scans as usize).unwrap_or(&CLIENT_SCANS[1]);
            return if self.others.is_empty() { Some((OverlayAddr(0), u128::MAX, *count)) } else { None };
        };
        let last = *self.successors.get(MAX_SUCCESSORS - 1)?;
        if self.successors.iter().any(|successor| self.contains(*successor)) {
            return None;
        }
        let length = last.distance_to(self.find_next(own).unwrap_or(own));
        let step = own.distance_to(last) / (MAX_SUCCESSORS as u128 * SCANNED_PER_RANGE);
        Some((last, length, (length / step.max(1)).clamp(1, MAX_SCANNED)))
    }

    /// Begins a scan if one is due, or ends the search for members.
    fn continue_exploring(&mut self, now: Instant) {
        let Some(began) = self.began else { return };
        let is_idle = self.waiting.is_empty() && self.running.is_empty();
        if is_idle
            && self.next_scan.is_none_or(|next| next <= now)
            && let Some((start, length, count)) = self.plan_scan()
        {
            let step = (length / count).max(1);
            let shift = OverlayAddr::hash(&[&start.to_bytes(), &self.scans.to_be_bytes()]).0 % step;
            for number in 0..count {
                if let Some(probe) = self.check(start.offset(shift).offset(number * step)) {
                    probe.is_scan = true;
                }
            }
            let pause = SCAN.after(self.scans);
            self.next_scan = Some(now + if self.own.is_some() { pause } else { pause.min(CLIENT_SCANS_WITHIN) });
            self.scans = self.scans.saturating_add(1);
        } else if !self.is_explored && (is_idle && self.silent.is_empty() || now >= began + EXPLORED_WITHIN) {
            (self.is_explored, self.is_changed) = (true, true);
        }
    }

    /// Returns the greetings that begin now, each with its address.
    pub(super) fn take_greetings(&mut self, now: Instant) -> Vec<(OverlayAddr, Greeting)> {
        self.continue_exploring(now);
        // Each node begins at its own address, so that not all greet the same one at once.
        let start = self.own.unwrap_or_default();
        let addresses = self.waiting.range(start..).chain(self.waiting.range(..start)).map(|(address, _)| *address);
        let free = MAX_RUNNING.saturating_sub(self.running.len());
        let addresses: Vec<_> = addresses.filter(|address| !self.running.contains_key(address)).take(free).collect();
        let mut greetings = Vec::new();
        for address in addresses {
            let probe = self.waiting.remove(&address).unwrap_or_default();
            let greeting = Greeting {
                from: self.own.map(write_address),
                is_new: !self.contains(address) && !probe.is_scan,
                gone: probe.gone.iter().copied().map(write_address).collect(),
                known: if probe.wants_members { Some(self.tag()) } else { None },
            };
            greetings.push((address, greeting));
            self.running.insert(address, probe);
        }
        greetings
    }

    pub(super) fn on_reply(&mut self, address: OverlayAddr, reply: Reply) {
        let probe = self.running.remove(&address).unwrap_or_default();
        match reply {
            Reply::Member(member, members) if member == address => self.on_member(member, members),
            Reply::Member(heir, _) => {
                self.on_gone(address, &probe);
                if !self.contains(heir) && !self.running.contains_key(&heir) {
                    self.compare_with(heir);
                }
            }
            Reply::Stranger => self.on_gone(address, &probe),
            Reply::Silence if self.contains(address) || !self.is_explored => _ = self.silent.insert(address),
            Reply::Silence => self.successors.retain(|successor| *successor != address),
        }
    }

    fn on_member(&mut self, member: OverlayAddr, members: Option<Vec<Address>>) {
        if Some(member) != self.own && self.others.len() + 1 < MAX_MEMBERS && self.others.insert(member) {
            self.is_changed |= self.is_explored;
        }
        let Some(members) = members else { return };
        let theirs: BTreeSet<_> = members.into_iter().map(read_address).collect();
        for missing in &self.others - &theirs {
            self.doubt(missing);
        }
        for address in theirs {
            self.meet(address);
        }
    }

    fn on_gone(&mut self, member: OverlayAddr, probe: &Probe) {
        if !self.others.remove(&member) {
            return;
        }
        self.is_changed |= self.is_explored;
        (self.scans, self.next_scan) = (0, None);
        // It may return at the same address.
        self.successors.retain(|successor| *successor != member);
        if probe.is_reported || self.own.is_none() {
            return;
        }
        for other in self.others.clone() {
            if let Some(probe) = self.check(other).filter(|probe| probe.gone.len() < MAX_GONE) {
                probe.gone.insert(member);
            }
        }
    }
}
