//! The leaders' multicast. Leaders flood their links, and each leader gets a message once.
//!
//! gossipsub reaches the same leaders over fewer links.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use super::Simulation;
use super::queue::Due;
use neblo_protocol::context::Time;
use neblo_protocol::interface::Verdict;
use neblo_protocol::node::Input;

/// How long a message is remembered. By then, it has reached all hosts.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// A host's state in the multicast.
#[derive(Default)]
pub(super) struct MulticastState {
    /// Whether it takes part.
    pub(super) member: bool,
    /// Its neighbours. A link works once both ends have it.
    links: BTreeSet<u32>,
    /// Neighbours that do not know yet that this host has subscribed. It tells each once, when both ends have the link.
    uninformed: BTreeSet<u32>,
    /// Neighbours that have subscribed. It publishes only to these.
    subscribed: BTreeSet<u32>,
}

/// A message in transit. Each host gets only the first copy.
pub(super) struct MulticastMessage {
    since: Time,
    bytes: Vec<u8>,
    /// When the first copy reaches each host.
    first: BTreeMap<u32, Time>,
    /// Copies in transit: arrival time, receiver and sender. Only the next one is in the event queue.
    copies: BinaryHeap<Reverse<(Time, u32, u32)>>,
    /// When the next copy is due.
    next: Option<Time>,
}

impl Simulation {
    /// Adds or removes a neighbour in the multicast.
    pub(super) fn link_multicast(&mut self, peer: u32, other: u32, on: bool) {
        if !on {
            return self.unlink_multicast(peer, other);
        }
        let own = &mut self.hosts[peer as usize].multicast;
        if own.links.insert(other) {
            own.uninformed.insert(other);
        }
        if self.hosts.get(other as usize).is_some_and(|host| host.multicast.links.contains(&peer)) {
            for (one, other) in [(peer, other), (other, peer)] {
                if self.hosts[one as usize].multicast.uninformed.remove(&other) {
                    self.hosts[other as usize].multicast.subscribed.insert(one);
                }
            }
        }
    }

    /// Removes a neighbour from the multicast.
    pub(super) fn unlink_multicast(&mut self, peer: u32, other: u32) {
        let own = &mut self.hosts[peer as usize].multicast;
        if own.links.remove(&other) {
            own.uninformed.remove(&other);
            own.subscribed.remove(&other);
        }
    }

    /// Publishes a message.
    pub(super) fn publish(&mut self, peer: u32, bytes: Vec<u8>) {
        let now = self.now;
        while self.multicasts.first_key_value().is_some_and(|(_, old)| now.since(old.since) > FORGET_AFTER) {
            self.multicasts.pop_first();
        }
        let message = self.next_number();
        let first = BTreeMap::from([(peer, now)]);
        self.multicasts
            .insert(message, MulticastMessage { since: now, bytes, first, copies: BinaryHeap::new(), next: None });
        self.forward_multicast(peer, None, message);
    }

    /// Sends a message to all neighbours except its sender. The publisher sends it only to those that have subscribed.
    fn forward_multicast(&mut self, peer: u32, from: Option<u32>, message: u64) {
        let Some(sent) = self.multicasts.get_mut(&message) else { return };
        let host = &self.hosts[peer as usize];
        let others = if from.is_some() { &host.multicast.links } else { &host.multicast.subscribed };
        for other in others.iter().copied().filter(|other| Some(*other) != from) {
            if !self.connections.has(peer, other) || host.stale.contains(&other) {
                continue;
            }
            if from.is_some() && !self.hosts[other as usize].multicast.links.contains(&peer) {
                continue;
            }
            let at = self.now + self.conditions.latency(peer, other);
            if sent.first.get(&other).is_none_or(|first| at < *first) {
                sent.first.insert(other, at);
                sent.copies.push(Reverse((at, other, peer)));
            }
        }
        let next = sent.copies.peek().map(|Reverse((at, ..))| *at);
        if let Some(next) = next.filter(|next| sent.next.is_none_or(|known| *next < known)) {
            sent.next = Some(next);
            self.queue.push(next, Due::Multicast(message));
        }
    }

    /// Delivers the copies of a message that are due.
    pub(super) fn on_multicast_due(&mut self, message: u64) {
        while let Some(sent) = self.multicasts.get_mut(&message) {
            let Some(Reverse((at, to, from))) = sent.copies.peek().copied() else { return sent.next = None };
            if at > self.now {
                if sent.next.is_none_or(|next| next <= self.now || at < next) {
                    sent.next = Some(at);
                    self.queue.push(at, Due::Multicast(message));
                }
                return;
            }
            sent.copies.pop();
            // Skip this copy if another one arrived sooner.
            let is_first = sent.first.get(&to) == Some(&at);
            let host = &self.hosts[to as usize];
            if is_first && host.multicast.member && !host.frozen {
                let bytes = sent.bytes.clone();
                *self.bytes.entry("multicast").or_insert(0) += bytes.len() as u64;
                *self.frames.entry("multicast").or_insert(0) += 1;
                self.input(to, Input::Multicast { message, from, bytes });
            }
        }
    }

    pub(super) fn on_verdict(&mut self, peer: u32, message: u64, from: u32, verdict: Verdict) {
        if verdict == Verdict::Accept {
            self.forward_multicast(peer, Some(from), message);
        }
    }
}
