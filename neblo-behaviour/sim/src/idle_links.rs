//! A model of idle links for runs of many nodes over many hours. It counts probes instead of simulating them.
//!
//! In an idle network, nine of ten events belong to link probes. They only show that the other end is alive. The model therefore suspends
//! the timer of an idle link. If the other end dies, the timer fires when its next probe would have been due. From there the node's own
//! code takes over: it probes, waits and declares the peer dead.
//!
//! Links that carry streams are modelled too, with more frequent probes. So are checks for an answer on an idle link. Probes that
//! somebody waits for are simulated.
//!
//! The count assumes links without other traffic, so it is slightly too high. The model does not support partitions or suspended hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::queue::Due;
use super::{Host, Simulation};
use neblo_protocol::context::Time;
use neblo_protocol::link::{LinkMessage, LinkTimer};
use neblo_protocol::node::{Frame, Timer};

/// Probe interval for a link for which the node gives none.
const SELDOM: Duration = Duration::from_secs(30);

/// A suspended timer.
#[derive(Clone, Copy, Debug)]
struct SuspendedTimer {
    timer: LinkTimer<u32>,
    /// When it would have fired.
    due: Time,
}

/// The suspended timers of one host, by the peer at the other end.
#[derive(Debug, Default)]
pub(super) struct IdleLinks(BTreeMap<u32, SuspendedTimer>);

impl Host {
    /// Returns how often the node probes an idle link now. This may have changed since its timer was suspended. Timers fire up to an
    /// eighth late.
    fn probes_after(&self, now: Time, peer: u32) -> Duration {
        let every = self.node.links().probed_after(now, peer).unwrap_or(SELDOM);
        every + every / 16
    }
}

impl Simulation {
    /// Sets whether to model idle links. Default off. Call this before adding hosts.
    pub fn model_idle_links(&mut self, on: bool) {
        self.models_links = on;
    }

    /// Suspends the timer of a link if the link is idle. Returns whether it did.
    pub(super) fn suspend_timer(&mut self, host: u32, after: Duration, timer: LinkTimer<u32>) -> bool {
        let (peer, due) = (timer.peer(), self.now + after);
        let alive = self.hosts.get(peer as usize).is_some_and(|other| other.alive) && self.connections.has(peer, host);
        let Host { node, idle_links: idle, .. } = &mut self.hosts[host as usize];
        // A new timer replaces the old one.
        idle.0.remove(&peer);
        let links = node.links();
        let waits_for_nobody = links.probed_after(self.now, peer).is_some() || links.only_comes_back(peer, after);
        let is_idle = alive && !after.is_zero() && waits_for_nobody;
        if is_idle {
            idle.0.insert(peer, SuspendedTimer { timer, due });
        }
        is_idle
    }

    /// Forgets the timer of a link that the node no longer keeps.
    pub(super) fn forget_link(&mut self, host: u32, peer: u32) {
        self.hosts[host as usize].idle_links.0.remove(&peer);
    }

    /// Resumes the timers of all links to a dead host, so that its peers probe it when they would have.
    pub(super) fn resume_timers_to(&mut self, gone: u32) {
        self.hosts[gone as usize].idle_links.0.clear();
        for other in self.connections.of(gone).clone() {
            let host = &mut self.hosts[other as usize];
            if let Some(SuspendedTimer { timer, due }) = host.idle_links.0.remove(&gone) {
                let every = host.probes_after(self.now, gone);
                let late = u64::try_from(self.now.since(due).as_micros()).unwrap_or(u64::MAX);
                let period = u64::try_from(every.as_micros()).unwrap_or(u64::MAX).max(1);
                let next = if due > self.now { due } else { due + every * (late / period + 1) as u32 };
                self.queue.push(next, Due::Expired { host: other, life: host.life, timer: Timer::Link(timer) });
            }
        }
    }

    /// Returns all idle links, each once, with their probe intervals.
    pub fn idle_links(&self) -> impl Iterator<Item = (u32, u32, Duration)> + '_ {
        (0u32..).zip(&self.hosts).filter(|(_, host)| host.alive).flat_map(move |(one, host)| {
            host.idle_links.0.keys().filter_map(move |other| {
                let back = self.hosts.get(*other as usize).filter(|back| back.idle_links.0.contains_key(&one));
                let every = host.probes_after(self.now, *other);
                match back {
                    // The other end has listed this link.
                    Some(_) if *other < one => None,
                    Some(back) => Some((one, *other, every.min(back.probes_after(self.now, one)))),
                    None => Some((one, *other, every)),
                }
            })
        })
    }

    /// Returns the size of a probe and its answer together.
    pub fn probe_bytes() -> u64 {
        let len =
            |answer| Frame::<u32>::Link(LinkMessage { nonce: 0x8000, answer, patient: true }).encoded_len() as u64;
        len(false) + len(true)
    }
}
