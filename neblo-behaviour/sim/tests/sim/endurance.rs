//! For minutes, hosts hang, die and restart. The others' publications can always be found, and streams to them open quickly.

use std::collections::{BTreeMap, BTreeSet};

use neblo_protocol::context::Time;
use neblo_protocol::interface::{Announcement, Answer, Command, Event, Hit};

use super::*;

const HOSTS: u32 = 24;
/// Others must find a host's publication if the host has been undisturbed for this long.
const SETTLED: Duration = Duration::from_secs(30);
const DISTURBED_EVERY: Duration = Duration::from_secs(6);
/// Time before a requester tries another hit as well.
const HEAD_START: Duration = Duration::from_secs(1);
/// Peers that a host remembers over a restart.
const REMEMBERED: usize = 16;

/// When and how a host comes back.
#[derive(Clone, Copy)]
struct Return {
    at: Time,
    restarts: bool,
}

/// A network whose hosts are disturbed.
struct Unrest {
    sim: Simulation,
    config: Config,
    /// The time since which each host is undisturbed.
    up: BTreeMap<u32, Time>,
    away: BTreeMap<u32, Return>,
    known: BTreeMap<u32, Vec<u32>>,
    next_disturbance: Time,
}

impl Unrest {
    fn new(seed: u64) -> Self {
        let config = Config::default().with_subgroup_size(8);
        let sim = start_network_with(seed, HOSTS as usize, config.clone());
        let next_disturbance = sim.now() + SETTLED;
        let (up, away, known) = Default::default();
        let mut unrest = Self { sim, config, up, away, known, next_disturbance };
        (0..HOSTS).for_each(|peer| unrest.publish(peer));
        unrest.wait(&[], SETTLED, |_| false);
        unrest
    }

    fn name(peer: u32) -> String {
        format!("file of {peer:02}")
    }

    fn publish(&mut self, peer: u32) {
        let expiry_day = (1_800_000_000 / 86_400) as u32 + 30;
        let payload = Self::name(peer).into_bytes();
        let announcement = Announcement { secret: [peer as u8; 32], payload, expiry_day };
        self.sim.command(peer, |token| Command::Announce { token, announcement, allow_weak: true });
        self.up.insert(peer, self.sim.now());
    }

    /// Lets time pass until `done`, without disturbing `ends`.
    fn wait(&mut self, ends: &[u32], within: Duration, done: impl Fn(&Simulation) -> bool) -> bool {
        let end = self.sim.now() + within;
        let kept: Vec<_> = ends.iter().filter_map(|peer| Some((*peer, self.up.remove(peer)?))).collect();
        while self.sim.now() < end && !done(&self.sim) {
            let next = self.away.values().map(|back| back.at).chain([self.next_disturbance, end]).min().unwrap();
            self.sim.run_until(next.since(self.sim.now()), &done);
            self.remember_peers();
            self.bring_back();
            if self.sim.now() >= self.next_disturbance {
                self.next_disturbance = self.sim.now() + DISTURBED_EVERY;
                self.disturb();
            }
        }
        self.up.extend(kept);
        done(&self.sim)
    }

    fn remember_peers(&mut self) {
        for (_, peer, event) in self.sim.take_events() {
            if let Event::Known(other) = event {
                let known = self.known.entry(peer).or_default();
                known.retain(|known| *known != other.peer);
                known.push(other.peer);
                known.drain(..known.len().saturating_sub(REMEMBERED));
            }
        }
    }

    fn bring_back(&mut self) {
        let now = self.sim.now();
        let due: Vec<_> =
            self.away.iter().filter(|(_, back)| back.at <= now).map(|(peer, back)| (*peer, *back)).collect();
        for (peer, back) in due {
            self.away.remove(&peer);
            if back.restarts {
                self.sim.restart(peer, self.config.clone());
                let known = self.known.get(&peer).into_iter().flatten().copied().map(contact).collect();
                self.sim.command(peer, |token| Command::Rejoin { token, known });
                self.publish(peer);
            } else {
                self.sim.freeze(peer, false);
                self.up.insert(peer, now);
            }
        }
    }

    /// Kills or suspends a host, unless a third of them are away.
    fn disturb(&mut self) {
        let up: Vec<u32> = self.up.keys().copied().collect();
        if self.away.len() >= HOSTS as usize / 3 {
            return;
        }
        let peer = up[self.sim.draw(up.len())];
        self.up.remove(&peer);
        let restarts = self.sim.draw(3) > 0;
        let longest = if restarts { 100 } else { 50 };
        let at = self.sim.now() + Duration::from_secs(3 + self.sim.draw(longest) as u64);
        match restarts {
            true => self.sim.kill(peer),
            false => self.sim.freeze(peer, true),
        }
        self.away.insert(peer, Return { at, restarts });
    }

    /// Searches as the first of `ends`.
    fn look_up(&mut self, ends: &[u32], query: &str) -> Vec<Hit> {
        let (peer, query, window) = (ends[0], query.as_bytes().to_vec(), Duration::from_millis(7_500));
        let lookup = |token| Command::Lookup { token, query, limit: 100, window, allow_weak: true };
        let token = self.sim.command(peer, lookup);
        self.wait(ends, Duration::from_secs(25), |sim| {
            matches!(sim.answers(peer, token).last(), Some(Answer::LookupEnded { .. } | Answer::Failed(_)))
        });
        let hits = self.sim.answers(peer, token).iter().filter_map(|answer| match answer {
            Answer::Hits { hits, .. } => Some(hits.clone()),
            _ => None,
        });
        hits.flatten().collect()
    }

    /// Finds the publication of the second host, and opens a stream to it as a download does.
    fn open_stream(&mut self, ends: &[u32; 2], within: Duration) {
        let (end, peer) = (self.sim.now() + within, ends[0]);
        while self.sim.now() < end {
            let hits = self.look_up(ends, &Self::name(ends[1]));
            let mut tokens = Vec::new();
            for hit in hits.into_iter().map(Some).chain([const { None }; 4]) {
                if let Some(hit) = hit.map(Box::new) {
                    tokens.push(self.sim.command(peer, |token| Command::Connect { token, hit, allow_weak: true }));
                }
                let is_open = |sim: &Simulation| {
                    tokens.iter().any(|token| matches!(sim.answers(peer, *token).first(), Some(Answer::Ok)))
                };
                if self.wait(ends, HEAD_START, is_open) {
                    return;
                }
            }
            for token in tokens {
                self.sim.command(peer, |_| Command::Cancel { token });
            }
        }
    }

    fn settled(&self) -> Vec<u32> {
        let now = self.sim.now();
        self.up.iter().filter(|(_, since)| now.since(**since) >= SETTLED).map(|(peer, _)| *peer).collect()
    }

    /// Draws two settled hosts.
    fn draw_ends(&mut self) -> Option<[u32; 2]> {
        let mut settled = self.settled();
        if settled.len() < 2 {
            return None;
        }
        let requester = settled.swap_remove(self.sim.draw(settled.len()));
        Some([requester, settled[self.sim.draw(settled.len())]])
    }
}

fn describe(name: &str, times: &mut [Duration]) -> [Duration; 2] {
    times.sort();
    let [median, most_within, longest] = [times.len() / 2, times.len() * 95 / 100, times.len() - 1].map(|at| times[at]);
    println!("{} {name}: median {median:.2?}, 95 of 100 within {most_within:.2?}, longest {longest:.2?}", times.len());
    let slow = times.iter().filter(|time| time.as_secs() >= 1).count() as f64 / times.len() as f64;
    let mean = times.iter().sum::<Duration>() / times.len() as u32;
    println!("  mean {mean:.2?}, and {slow:.3} of them take over a second");
    [most_within, longest]
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn publications_are_found_and_streams_open_while_hosts_hang_and_restart() {
    let (mut searches, mut streams, mut incomplete) = (Vec::new(), Vec::new(), 0);
    for seed in seeds(2_000..2_008) {
        let mut unrest = Unrest::new(seed);
        let end = unrest.sim.now() + Duration::from_secs(600);
        while unrest.sim.now() < end {
            unrest.wait(&[], Duration::from_secs(1), |_| false);
            let Some(ends) = unrest.draw_ends() else { continue };
            let began = unrest.sim.now();
            if unrest.sim.draw(3) > 0 {
                unrest.open_stream(&ends, Duration::from_secs(60));
                streams.push(unrest.sim.now().since(began));
                continue;
            }
            let settled = unrest.settled();
            let hits = unrest.look_up(&ends[..1], "file");
            searches.push(unrest.sim.now().since(began));
            let found: BTreeSet<_> = hits.into_iter().map(|hit| hit.payload.into_inner()).collect();
            // Ignore hosts that were disturbed during the search.
            let mut due = settled.iter().filter(|peer| unrest.up.get(peer).is_some_and(|since| *since < began));
            incomplete += usize::from(due.any(|peer| !found.contains(Unrest::name(*peer).as_bytes())));
        }
    }
    let [search_within, longest_search] = describe("searches", &mut searches);
    let [stream_within, longest_stream] = describe("streams", &mut streams);
    println!("{incomplete} searches missed something");
    // If several leaders die together, publishers need seconds to announce again.
    assert!(incomplete * 500 <= searches.len(), "{incomplete} of {}", searches.len());
    assert!(search_within < Duration::from_secs(3) && longest_search < Duration::from_secs(10));
    assert!(stream_within < Duration::from_secs(5) && longest_stream < Duration::from_secs(20));
}

/// A host returns under its old identity, but at another address. Meanwhile the others stall, as on an overloaded machine.
#[test]
fn the_ring_closes_after_quick_restarts_among_stalls() {
    const MEMBERS: usize = 18;
    for seed in seeds(2_100..2_140) {
        let config = Config::default().with_subgroup_size(9);
        let mut sim = start_network_with(seed, MEMBERS, config.clone());
        let killed: BTreeSet<_> = (0..5).map(|_| 1 + sim.draw(MEMBERS - 1) as u32).collect();
        killed.iter().for_each(|peer| sim.kill(*peer));
        let mut restarts = killed.into_iter();
        for _ in 0..5 + seed % 10 {
            let living = sim.living();
            let stalled: BTreeSet<_> = (0..4).map(|_| living[sim.draw(living.len())]).collect();
            stalled.iter().for_each(|peer| sim.freeze(*peer, true));
            let stall = Duration::from_millis(sim.draw(4_000) as u64);
            sim.run(stall);
            stalled.iter().for_each(|peer| sim.freeze(*peer, false));
            if let Some(peer) = restarts.next() {
                sim.restart(peer, config.clone());
                sim.command(peer, |token| Command::Rejoin { token, known: vec![contact(0)] });
            }
        }
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}");
    }
}
