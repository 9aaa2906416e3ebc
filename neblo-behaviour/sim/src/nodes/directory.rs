//! The application of every node: leaders index contents. It also counts frames, because the counts depend on who leads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use neblo_protocol::interface::{Command, Event};

use super::content_of;
use super::counts::{LINKS, Load, MULTICAST, Traffic, kind};
use super::{Hour, KINDS};
use crate::{Sent, Simulation, application::Application};

/// The application's state on one host.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Whether the host has joined a subgroup in this stay.
    in_subgroup: bool,
    /// Its rows as a leader, and the rows of each content.
    rows: BTreeMap<u64, u32>,
    offers: BTreeMap<u32, Vec<u64>>,
}

/// Counters of one host. They are small, because each frame updates two of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counted {
    leads: bool,
    /// Frames and bytes sent and received in this hour.
    carried: Traffic,
}

impl Seen {
    fn add(&mut self, row: u64, content: u32) {
        self.rows.insert(row, content);
        self.offers.entry(content).or_default().push(row);
    }

    fn remove(&mut self, row: u64) {
        let Some(content) = self.rows.remove(&row) else { return };
        if let Some(rows) = self.offers.get_mut(&content) {
            rows.retain(|other| *other != row);
            if rows.is_empty() {
                self.offers.remove(&content);
            }
        }
    }

    fn clear(&mut self) {
        self.rows.clear();
        self.offers.clear();
    }
}

/// State shared by the run, the application and the frame counter.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) hosts: Vec<Seen>,
    counted: Vec<Counted>,
    /// Peers that have just joined a subgroup.
    pub(super) newcomers: Vec<u32>,
    pub(super) count_bytes: bool,
    pub(super) messages: [u64; KINDS.len()],
    pub(super) bytes: [u64; KINDS.len()],
    pub(super) load: [Load; 2],
}

impl Shared {
    pub(super) fn new(peers: u32, count_bytes: bool) -> Self {
        let hosts = (0..peers).map(|_| Seen::default()).collect();
        Self { hosts, counted: vec![Counted::default(); peers as usize], count_bytes, ..Self::default() }
    }

    pub(super) fn watch(&mut self, sent: &Sent<'_>) {
        let bytes = if self.count_bytes { sent.frame.encoded_len() as u64 } else { 0 };
        let kind = kind(sent.frame);
        self.messages[kind] += 1;
        self.bytes[kind] += bytes;
        for (peer, sends) in [(sent.from, true), (sent.to, false)] {
            let Some(host) = self.counted.get_mut(peer as usize) else { continue };
            host.carried.add(bytes);
            let load = &mut self.load[usize::from(host.leads)];
            if sends { load.sent.add(bytes) } else { load.received.add(bytes) }
        }
    }

    /// Counts the probes of modelled links for a period. Each pair comes with its probe interval.
    pub(super) fn idle_links(&mut self, over: Duration, pairs: impl Iterator<Item = (u32, u32, Duration)>) {
        let bytes = if self.count_bytes { Simulation::probe_bytes() } else { 0 };
        for (one, other, every) in pairs {
            let probes = (over.as_micros() / every.as_micros().max(1)) as u64;
            let each = Traffic { frames: probes, bytes: probes * bytes / 2 };
            // Each probe has an answer, so both ends send a frame.
            self.messages[LINKS] += 2 * each.frames;
            self.bytes[LINKS] += 2 * each.bytes;
            for peer in [one, other] {
                let Some(host) = self.counted.get_mut(peer as usize) else { continue };
                let load = &mut self.load[usize::from(host.leads)];
                for traffic in [&mut load.sent, &mut load.received] {
                    traffic.frames += each.frames;
                    traffic.bytes += each.bytes;
                }
                host.carried.frames += 2 * each.frames;
                host.carried.bytes += 2 * each.bytes;
            }
        }
    }

    /// Counts the traffic of the multicast, which runs only between leaders.
    pub(super) fn multicast(&mut self, frames: u64, bytes: u64) {
        self.messages[MULTICAST] += frames;
        self.bytes[MULTICAST] += bytes;
        for traffic in [&mut self.load[1].sent, &mut self.load[1].received] {
            traffic.frames += frames;
            traffic.bytes += bytes;
        }
    }

    /// Adds a minute to the role of every online peer.
    pub(super) fn minute(&mut self, there: impl Iterator<Item = u32>) {
        for peer in there {
            let leads = self.counted.get(peer as usize).is_some_and(|host| host.leads);
            self.load[usize::from(leads)].minutes += 1;
        }
    }

    /// The leaders that currently list a content.
    pub(super) fn listed_by(&self, content: u32) -> Vec<u32> {
        let lists = |(_, host, counted): &(u32, &Seen, &Counted)| counted.leads && host.offers.contains_key(&content);
        let hosts = (0u32..).zip(&self.hosts).zip(&self.counted).map(|((peer, host), counted)| (peer, host, counted));
        hosts.filter(lists).map(|(peer, ..)| peer).collect()
    }

    /// Clears the application's state on a host that left.
    pub(super) fn clear_host(&mut self, peer: u32) {
        if let Some(host) = self.hosts.get_mut(peer as usize) {
            host.in_subgroup = false;
            host.clear();
            self.counted[peer as usize].leads = false;
        }
    }

    /// Moves the counters into the hour's results.
    pub(super) fn hour_ends(&mut self, hour: &mut Hour) {
        hour.messages = std::mem::take(&mut self.messages);
        hour.bytes = std::mem::take(&mut self.bytes);
        hour.load = std::mem::take(&mut self.load);
        for host in &mut self.counted {
            let carried = std::mem::take(&mut host.carried);
            if host.leads && carried.bytes.max(carried.frames) > hour.busiest.bytes.max(hour.busiest.frames) {
                hour.busiest = carried;
            }
        }
    }
}

/// The application on all hosts.
pub(super) struct Directory(pub(super) Rc<RefCell<Shared>>);

impl Application for Directory {
    fn event(&mut self, peer: u32, event: &Event<u32>) -> Option<Vec<(Duration, Command<u32>)>> {
        let mut shared = self.0.borrow_mut();
        let host = shared.hosts.get_mut(peer as usize)?;
        match event {
            Event::SubgroupChanged { is_leader, .. } => {
                let new = !std::mem::replace(&mut host.in_subgroup, true);
                shared.counted[peer as usize].leads = *is_leader;
                if new {
                    shared.newcomers.push(peer);
                }
            }
            Event::RowAdded { row, payload } => {
                if let Some(content) = content_of(payload) {
                    host.add(*row, content);
                }
            }
            Event::RowRemoved { row } => host.remove(*row),
            Event::RowsCleared => host.clear(),
            Event::DirectoryAsked { ask, query, limit } => {
                let offers = content_of(query).and_then(|content| host.offers.get(&content));
                let rows = offers.map(Vec::as_slice).unwrap_or_default();
                // Newest first.
                let rows = rows.iter().rev().take(usize::from(*limit)).copied().collect();
                return Some(vec![(Duration::ZERO, Command::DirectoryAnswer { ask: *ask, rows })]);
            }
            _ => {}
        }
        Some(Vec::new())
    }
}
