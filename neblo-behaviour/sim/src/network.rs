//! Connections and frames under simulated conditions.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use rand::Rng;

use super::queue::Due;
use super::traces::Latencies;
use super::{Sent, Simulation, latency};
use neblo_protocol::context::{Contact, chance};
use neblo_protocol::node::{Frame, Input};
use neblo_protocol::prefix::is_circuit;

/// Conditions of the simulated network.
#[derive(Clone, Debug)]
pub struct Conditions {
    /// Shortest and longest one-way latency. Each pair of hosts has a fixed value between them.
    pub latency: (Duration, Duration),
    /// One-way latencies that replace `latency`.
    pub matrix: Option<Arc<Latencies>>,
    /// Maximum extra delay of a frame. Each frame draws its own, so frames can overtake each other.
    pub jitter: Duration,
    /// Probability that a frame is lost.
    pub loss: f64,
    /// How long a dial to a dead host takes to fail.
    pub dial_fails_after: Duration,
    /// The group of each host; 0 if missing. Hosts in different groups cannot communicate.
    pub partition: Vec<u8>,
    /// Hosts that nobody can dial, as behind a home router. They can dial others.
    pub undialable: BTreeSet<u32>,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            latency: (Duration::from_millis(5), Duration::from_millis(60)),
            matrix: None,
            jitter: Duration::ZERO,
            loss: 0.0,
            dial_fails_after: Duration::from_millis(300),
            partition: Vec::new(),
            undialable: BTreeSet::new(),
        }
    }
}

impl Conditions {
    /// Returns the latency between two hosts, from the matrix or a hash of the pair.
    pub(super) fn latency(&self, a: u32, b: u32) -> Duration {
        if let Some(matrix) = &self.matrix {
            return matrix.between(a, b).max(Duration::from_micros(1));
        }
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let (shortest, longest) = self.latency;
        latency::between(a, b, (micros(shortest), micros(longest.saturating_sub(shortest))))
    }

    fn are_apart(&self, a: u32, b: u32) -> bool {
        let group = |peer: u32| self.partition.get(peer as usize).copied().unwrap_or(0);
        group(a) != group(b)
    }

    fn can_dial(&self, from: u32, to: u32) -> bool {
        !self.are_apart(from, to) && !self.undialable.contains(&to)
    }
}

/// How long a QUIC connection stays open after its other end has died.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time from a circuit between two homes to their direct connection.
const PUNCHED_AFTER: Duration = Duration::from_millis(500);

impl Simulation {
    /// Gives a host a transport address, as a binary multiaddr. It announces the address, and peers see it as its origin.
    pub fn set_origin(&mut self, peer: u32, address: Vec<u8>) {
        self.origins.insert(peer, address.clone());
        self.input(peer, Input::Addresses(vec![address]));
    }

    fn report_origins(&mut self, one: u32, other: u32) {
        for (to, peer) in [(one, other), (other, one)] {
            if let Some(address) = self.origins.get(&peer).cloned() {
                self.input(to, Input::Remote { peer, address });
            }
        }
    }

    /// Sets whether two hosts connect only through a circuit. Default: no. Two hosts whose [origins](Self::set_origin) are circuits then
    /// punch a hole.
    pub fn block_direct(&mut self, one: u32, other: u32, is_blocked: bool) {
        let pair = (one.min(other), one.max(other));
        match is_blocked {
            true => self.connections.blocked.insert(pair),
            false => self.connections.blocked.remove(&pair),
        };
        if self.connections.has(one, other) {
            self.record_connection(one, other, Duration::ZERO, !is_blocked);
        }
    }

    /// Tells two hosts that their new connection is a circuit, and later that they have punched a hole. Public hosts need to know neither.
    fn punch_hole(&mut self, one: u32, other: u32) {
        let is_home = |peer| self.origins.get(&peer).is_some_and(|origin| is_circuit(origin));
        let is_blocked = self.connections.blocked.contains(&(one.min(other), one.max(other)));
        if is_blocked || is_home(one) || is_home(other) {
            self.record_connection(one, other, Duration::ZERO, false);
            if !is_blocked {
                self.record_connection(one, other, PUNCHED_AFTER, true);
            }
        }
    }

    fn record_connection(&mut self, one: u32, other: u32, after: Duration, is_direct: bool) {
        for (to, peer) in [(one, other), (other, one)] {
            let input = Input::Route { peer, is_direct };
            self.queue.push(self.now + after, Due::Input(to, Box::new(input)));
        }
    }

    pub(super) fn latency(&self, a: u32, b: u32) -> Duration {
        self.conditions.latency(a, b)
    }

    fn jitter(&mut self) -> Duration {
        let most = u64::try_from(self.conditions.jitter.as_micros()).unwrap_or(u64::MAX);
        if most == 0 { Duration::ZERO } else { Duration::from_micros(self.rng.next_u64() % most) }
    }

    pub(super) fn send(&mut self, from: u32, to: &Contact<u32>, frame: Box<Frame<u32>>) {
        let other = to.peer;
        if self.connections.has(from, other) {
            return self.transmit(from, other, frame);
        }
        self.dial(from, to, Some(frame));
    }

    /// Counts a frame, and shows it to the test. Returns false if the test withholds it.
    fn observe(&mut self, from: u32, to: u32, frame: &Frame<u32>) -> bool {
        let kind = frame.kind();
        *self.frames.entry(kind).or_insert(0) += 1;
        if self.counts_bytes {
            *self.bytes.entry(kind).or_insert(0) += frame.encoded_len() as u64;
        }
        frame.hash(&mut self.trace);
        if let Some(watcher) = &mut self.watcher {
            watcher(Sent { at: self.now, from, to, frame });
        }
        self.filter.as_mut().is_none_or(|passes| passes(&Sent { at: self.now, from, to, frame }))
    }

    fn transmit(&mut self, from: u32, to: u32, frame: Box<Frame<u32>>) {
        if !self.observe(from, to, &frame) {
            return;
        }
        if self.hosts[from as usize].stale.contains(&to) {
            return;
        }
        let is_lost = self.conditions.loss > 0.0 && chance(&mut self.rng, self.conditions.loss);
        if is_lost || self.conditions.are_apart(from, to) {
            return;
        }
        let after = self.latency(from, to) + self.jitter();
        self.queue.push(self.now + after, Due::Frame { from, to, frame });
    }

    pub(super) fn dial(&mut self, from: u32, to: &Contact<u32>, frame: Option<Box<Frame<u32>>>) {
        if self.connections.has(from, to.peer) {
            return;
        }
        let reachable = to.has_addresses()
            && self.hosts.get(to.peer as usize).is_some_and(|host| host.alive)
            && self.conditions.can_dial(from, to.peer);
        let after = if reachable { self.latency(from, to.peer) * 2 } else { self.conditions.dial_fails_after };
        self.queue.push(self.now + after, Due::Dialled { from, to: to.peer, frame });
    }

    pub(super) fn on_dialled(&mut self, from: u32, to: u32, frame: Option<Box<Frame<u32>>>) {
        if !self.hosts[from as usize].alive {
            return;
        }
        // The other host may have dialled back meanwhile.
        let there = self.connections.has(from, to) || self.conditions.can_dial(from, to);
        if !there || self.hosts.get(to as usize).is_none_or(|host| !host.alive) {
            return self.input(from, Input::Unreachable(to));
        }
        if self.connections.insert(from, to) {
            if !self.connections.insert(to, from) {
                self.connections.unreported_ends.insert((to, from));
            }
            let has_restarted = self.hosts[to as usize].stale.remove(&from);
            self.begin_link(from, to, false);
            self.begin_link(to, from, has_restarted);
            self.report_origins(from, to);
            self.punch_hole(from, to);
        }
        if let Some(frame) = frame {
            self.transmit(from, to, frame);
        }
    }

    /// Tells a host of its new link. It first hears that the last one has ended, if it has not noticed that.
    fn begin_link(&mut self, host: u32, peer: u32, has_peer_restarted: bool) {
        let has_missed_end = self.connections.unreported_ends.remove(&(host, peer));
        if has_peer_restarted {
            self.input(host, Input::Restarted(peer));
        } else if has_missed_end {
            self.input(host, Input::LinkReset(peer));
        }
        self.input(host, Input::LinkBegan(peer));
    }

    /// Ends the link between two hosts and begins the next, as the binding does when a connection has lost a frame.
    pub fn reset_link(&mut self, one: u32, other: u32) {
        if !self.connections.has(one, other) || !self.connections.has(other, one) {
            return;
        }
        self.break_streams(|stream| stream.has_link(one, other));
        for (host, peer) in [(one, other), (other, one)] {
            self.connections.unreported_ends.insert((host, peer));
            self.begin_link(host, peer, false);
        }
    }

    pub(super) fn on_frame(&mut self, from: u32, to: u32, frame: Box<Frame<u32>>) {
        if self.connections.has(to, from) {
            return self.input(to, Input::Received { from, frame });
        }
        if self.hosts[from as usize].stale.contains(&to) {
            return;
        }
        // This end closed the connection and could not tell the other, so reset it.
        if self.hosts[to as usize].alive {
            self.disconnect(to, from);
        }
    }

    /// Reports a closed connection to the other end.
    pub(super) fn disconnect(&mut self, closer: u32, other: u32) {
        if self.conditions.are_apart(closer, other) {
            // The partition blocks this. The other end finds out when it sends a frame after the partition.
            return;
        }
        if self.connections.remove(other, closer) {
            self.connections.unreported_ends.insert((other, closer));
            self.unlink_multicast(other, closer);
            let after = self.latency(closer, other);
            let at = self.now + after;
            self.queue.push(at, Due::Input(other, Box::new(Input::Disconnected(closer))));
        }
    }

    /// Marks the old connections of a restarted host as dead at their other ends.
    pub(super) fn mark_connections_stale(&mut self, peer: u32) {
        self.hosts[peer as usize].stale.clear();
        self.connections.unreported_ends.retain(|(host, _)| *host != peer);
        for other in self.connections.take(peer) {
            if self.connections.has(other, peer) {
                self.hosts[other as usize].stale.insert(peer);
                self.queue.push(self.now + IDLE_TIMEOUT, Due::StaleTimeout { peer: other, of: peer });
            }
        }
    }

    pub(super) fn on_stale_timeout(&mut self, peer: u32, of: u32) {
        if self.hosts[peer as usize].stale.remove(&of) {
            self.connections.remove(peer, of);
            self.unlink_multicast(peer, of);
            self.input(peer, Input::Disconnected(of));
        }
    }

    /// Draws a number below `below` from the simulation's random generator.
    pub fn draw(&mut self, below: usize) -> usize {
        (self.rng.next_u64() % below.max(1) as u64) as usize
    }
}
