//! Random runs. Each seed simulates an hour or more. Its 16 to 64 hosts come and go, under loss, reordering and partitions.
//!
//! `NEBLO_FIRST_SEED` and `NEBLO_SEEDS` select other seeds. A failing seed prints the command to repeat it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::*;

/// Joins, leaves, crashes, partitions and changes of network conditions in each run.
const EVENTS: u64 = 100;
/// Seconds that a dead member's range may go without an owner, while only dead peers time out.
///
/// The first value applies when the member's connections closed, which peers notice at once. The second applies to silent deaths, which a
/// probe detects. `UNOWNED_BESIDE` is added once for each run.
const UNOWNED: [f64; 2] = [5.0, 30.0];
const UNOWNED_BESIDE: f64 = 10.0;
const HOUR: Duration = Duration::from_secs(3_600);

/// Results of a seed.
#[derive(Clone, Debug, Default)]
struct Report {
    line: String,
    events: u64,
    calm_rounds: f64,
    heal_rounds: f64,
    unowned: f64,
    calm: traffic::Ends,
    rough: traffic::Ends,
    ring_changes: u64,
    migrations: u64,
    regenerations: u64,
    tolerated: std::collections::BTreeMap<&'static str, u64>,
}

struct Run {
    world: World,
    /// Approximate number of hosts.
    size: usize,
    traffic_every: u32,
}

impl Run {
    fn draw(&mut self, below: usize) -> usize {
        self.world.sim.draw(below)
    }

    fn number(&mut self) -> u16 {
        self.draw(1 << 16) as u16
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.draw(100) < percent
    }

    /// Lets time pass and sends traffic meanwhile.
    fn pass(&mut self, millis: u32) -> Result<(), String> {
        let mut left = millis;
        while left > 0 {
            let some = left.min(self.traffic_every);
            left -= some;
            self.world.apply(Op::Run(some))?;
            let (nth, key) = (self.number(), self.number());
            let copies = if self.chance(70) { 0 } else { self.draw(8) as u8 };
            let op = if self.chance(60) { Op::Request(nth, key, copies) } else { Op::Send(nth, key, copies) };
            self.world.apply(op)?;
        }
        Ok(())
    }

    /// Draws one event of churn. It tends towards the network's size.
    fn churn(&mut self) -> Result<(), String> {
        let nth = self.number();
        let grow = self.world.members().len() < self.size;
        let op = match self.draw(100) {
            draw if draw < 25 || grow && draw < 55 => {
                if self.chance(25) {
                    Op::Rejoin(nth)
                } else {
                    Op::Join(nth)
                }
            }
            draw if draw < 70 => Op::Leave(nth),
            draw if draw < 88 => Op::Crash(nth),
            draw if draw < 95 => Op::Vanish(nth),
            _ => Op::CrashRow(nth, 2 + self.draw(6) as u8),
        };
        self.world.apply(op)
    }

    /// A period of churn with single and simultaneous events.
    fn stretch(&mut self, events: usize, apart: u32) -> Result<(), String> {
        for _ in 0..events {
            for _ in 0..if self.chance(15) { 2 + self.draw(4) } else { 1 } {
                self.churn()?;
            }
            let millis = 50 + self.draw(2 * apart as usize) as u32;
            self.pass(millis)?;
        }
        Ok(())
    }

    fn all(&mut self) -> Result<(), String> {
        for _ in 0..self.size {
            let nth = self.number();
            self.world.apply(Op::Join(nth))?;
            let millis = self.draw(3_000) as u32;
            self.world.apply(Op::Run(millis))?;
        }
        self.world.apply(Op::Settle)?;
        while self.world.figures.events < EVENTS + self.size as u64 || self.world.sim.now().0 < HOUR.as_micros() as u64
        {
            match self.draw(10) {
                0..=4 => {
                    let gusty = self.chance(50);
                    self.world.apply(Op::Weather(if gusty { Weather::Gusty } else { Weather::Fair }))?;
                    self.stretch(6, 20_000)?;
                }
                5 | 6 => {
                    let thousandths = 5 + self.draw(45) as u16;
                    self.world.apply(Op::Weather(Weather::Storm(thousandths)))?;
                    self.stretch(5, 20_000)?;
                    self.world.apply(Op::Weather(Weather::Fair))?;
                }
                7 | 8 => {
                    let number = self.number();
                    self.world.apply(Op::Part(number))?;
                    self.stretch(4, 20_000)?;
                    self.world.apply(Op::Heal)?;
                }
                _ => self.pass(60_000)?,
            }
            self.world.apply(Op::Settle)?;
        }
        self.pass(10_000)?;
        self.world.checks.account(self.world.sim.now());
        let strict = self.world.checks.strict;
        let bound = UNOWNED_BESIDE + UNOWNED.iter().zip(strict.orphaned).map(|(most, part)| most * part).sum::<f64>();
        if strict.unowned > bound {
            let text = format!("{:.1} s of the circle, where {bound:.1} s follow from deaths", strict.unowned);
            self.world.checks.wrong("unowned", text)?;
        }
        Ok(())
    }
}

/// Runs one seed.
fn run(seed: u64) -> Result<Report, String> {
    let mut world = World::new(seed);
    // Mostly small networks, because faults between neighbours show up there too.
    let size = [16, 18, 20, 24, 28, 32, 48, 64][world.sim.draw(8)];
    let traffic_every = 4_000;
    let mut run = Run { world, size, traffic_every };
    let result = run.all();
    let world = &run.world;
    let (figures, checks, traffic) = (&world.figures, &world.checks, &world.traffic);
    result.map_err(|wrong| format!("seed {seed}, after {:.3} s: {wrong}", world.sim.now().0 as f64 / 1e6))?;
    let line = format!(
        "{size} hosts, {} members at most, {} events, {:.0} s; rounds {:.1} calm, {:.1} healed; unowned {:.3} s calm of {:.3?}, \
         {:.1} s rough, double {:.1} s; {:?} {:?}; messages {} of {}; trace {:016x}",
        figures.most_members,
        figures.events,
        world.sim.now().0 as f64 / 1e6,
        figures.calm_rounds,
        figures.heal_rounds,
        checks.strict.unowned,
        checks.strict.orphaned,
        checks.rough.unowned,
        checks.rough.double,
        traffic.calm,
        traffic.rough,
        figures.messages_delivered,
        figures.messages_sent,
        world.sim.trace(),
    );
    Ok(Report {
        line,
        events: figures.events,
        calm_rounds: figures.calm_rounds,
        heal_rounds: figures.heal_rounds,
        unowned: checks.strict.unowned,
        calm: traffic.calm,
        rough: traffic.rough,
        migrations: checks.migrations / 8,
        regenerations: checks.regenerations,
        tolerated: checks.found.clone(),
        ring_changes: checks.strict.ring_changes + checks.rough.ring_changes,
    })
}

fn setting(name: &str, usual: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(usual)
}

/// Runs seeds on all cores, and prints their results in order.
fn run_all(usual: u64) {
    let (first, count) = (setting("NEBLO_FIRST_SEED", 1), setting("NEBLO_SEEDS", usual));
    let next = AtomicU64::new(first);
    let results = Mutex::new(Vec::new());
    let threads = std::thread::available_parallelism().map_or(1, |threads| threads.get());
    let threads = setting("NEBLO_THREADS", threads as u64);
    let began = std::time::Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        return;
                    }
                    let result = run(seed);
                    results.lock().unwrap().push((seed, result));
                }
            });
        }
    });
    let mut results = results.into_inner().unwrap();
    results.sort_by_key(|(seed, _)| *seed);
    let (mut reports, mut wrongs) = (Vec::new(), Vec::new());
    for (seed, result) in results {
        match result {
            Ok(report) => {
                if count <= 10 {
                    println!("seed {seed}: {}", report.line);
                }
                reports.push(report);
            }
            Err(wrong) => wrongs.push((seed, wrong)),
        }
    }
    let most = |of: fn(&Report) -> f64| reports.iter().map(of).fold(0.0, f64::max);
    let sum = |of: fn(&Report) -> u64| reports.iter().map(of).sum::<u64>();
    println!(
        "{} seeds in {:.1} s: {} events, {} changes of the ring; at most {:.1} rounds calm, {:.1} healed; unowned {:.3} s a \
         run, at most {:.3}; requests calm {} of {} answered, rough {} of {}",
        reports.len(),
        began.elapsed().as_secs_f64(),
        sum(|report| report.events),
        sum(|report| report.ring_changes),
        most(|report| report.calm_rounds),
        most(|report| report.heal_rounds),
        reports.iter().map(|report| report.unowned).sum::<f64>() / reports.len().max(1) as f64,
        most(|report| report.unowned),
        sum(|report| report.calm.answered),
        sum(|report| report.calm.asked),
        sum(|report| report.rough.answered),
        sum(|report| report.rough.asked),
    );
    println!(
        "{} ranges handed over, {} pieces regenerated",
        sum(|report| report.migrations),
        sum(|report| report.regenerations),
    );
    let mut tolerated = std::collections::BTreeMap::new();
    for (kind, count) in reports.iter().flat_map(|report| &report.tolerated) {
        let (all, runs) = tolerated.entry(*kind).or_insert((0, 0));
        *all += count;
        *runs += 1;
    }
    println!("tolerated, and in how many runs: {tolerated:?}");
    for (seed, wrong) in wrongs.iter().take(20) {
        println!(
            "{wrong}\n  again: NEBLO_FIRST_SEED={seed} NEBLO_SEEDS=1 cargo test -p neblo-sim --test sim churn::seeds::many \
             -- --ignored --nocapture"
        );
    }
    assert!(wrongs.is_empty(), "{} of {count} seeds failed", wrongs.len());
}

/// `.ci/long-tests` runs 300 more.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn the_ring_holds_by_a_hundred_seeds() {
    run_all(crate::count_tries(100));
}

/// Seeds that once failed, for these reasons:
///
/// - A joiner kept asking for an address whose owners had all died, until it stopped trying.
/// - Heirs died before their successors knew what they had inherited.
/// - A joiner kept an uncertain range that its heir had given to another member.
/// - A joiner's answer from before its admission arrived late, and the owner declared it dead.
/// - Two halves of a ring asked only dead members of each other.
/// - A member that was leaving and its successor refused each other's offers, and both were sure of the range.
/// - A peer that had left refused the ring's requests without saying why, so a member kept it as a finger.
/// - A nudge was lost, so a quiet member missed a new successor until its next round.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn the_ring_holds_by_seeds_that_failed_once() {
    for seed in [2_357, 2_590, 5_636, 6_133, 10_477, 15_125, 16_996, 22_172, 47_951, 76_734, 89_449] {
        run(seed).unwrap_or_else(|wrong| panic!("{wrong}"));
    }
}

/// CONTRIBUTING.md lists this command.
#[test]
#[ignore = "takes hours: cargo test -p neblo-sim --test sim churn::seeds::many -- --ignored --nocapture"]
fn many_seeds() {
    run_all(100_000);
}
