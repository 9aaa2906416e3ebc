//! Senders on a model of a path: one queue before a line, and a delay with jitter.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::swarm::Clock;

const MBIT: f64 = 125_000.0;

struct Path {
    /// Bytes a second.
    rate: f64,
    rtt: Duration,
    /// The longest time for which each of seven links delays a pong, one time in four. Busy computers and Wi-Fi do that.
    jitter: Duration,
    now: Instant,
    /// When the queue is empty.
    drained: Instant,
    /// The pongs on their way, each with the number of its sender. `None` confirms a chunk of a competitor whose window is fixed.
    pongs: VecDeque<(Instant, Option<(usize, u32)>)>,
    senders: Vec<Delivery>,
    rng: StdRng,
}

impl Path {
    fn new(seed: u64, megabits: f64, rtt: u64) -> Self {
        let now = Clock::system().now();
        let mut path = Self {
            rate: megabits * MBIT,
            rtt: Duration::from_millis(rtt),
            jitter: Duration::ZERO,
            now,
            drained: now,
            pongs: VecDeque::new(),
            senders: Vec::new(),
            rng: StdRng::seed_from_u64(seed),
        };
        path.add_sender();
        path
    }

    fn add_sender(&mut self) {
        let mut sender = Delivery::default();
        sender.begin_path();
        self.senders.push(sender);
    }

    fn queue_chunk(&mut self) {
        self.drained = self.drained.max(self.now) + Duration::from_secs_f64(MAX_CHUNK as f64 / self.rate);
    }

    fn queue_pong(&mut self, value: Option<(usize, u32)>) {
        let mut arrival = self.drained.max(self.now) + self.rtt.mul_f64(self.rng.random_range(1.0..1.05));
        for _ in 0..7 {
            if !self.jitter.is_zero() && self.rng.random_bool(0.25) {
                arrival += self.jitter.mul_f64(self.rng.random());
            }
        }
        self.pongs.push_back((arrival, value));
    }

    fn send_competing_chunk(&mut self) {
        self.queue_chunk();
        self.queue_pong(None);
    }

    /// Lets a sender fill its window. Notes how long each chunk waits in the queue.
    fn fill_window(&mut self, number: usize, waits: &mut Vec<Duration>) {
        loop {
            if let Some(ping) = self.senders[number].take_urgent_ping(self.now) {
                self.queue_pong(Some((number, ping)));
            }
            if !self.senders[number].has_room(false) {
                return assert!(self.senders[number].has_room(true), "a small stream need not wait");
            }
            waits.push(self.drained.saturating_duration_since(self.now));
            self.senders[number].record_sent(MAX_CHUNK, false);
            self.queue_chunk();
        }
    }

    /// Sends for this time. Returns each sender's share of the line, and the median wait in the queue.
    fn run_for(&mut self, time: Duration) -> (Vec<f64>, Duration) {
        let end = self.now + time;
        let before = Vec::from_iter(self.senders.iter().map(|sender| sender.confirmed));
        let mut waits = Vec::new();
        let mut woken = 0..self.senders.len();
        while self.now < end {
            std::mem::take(&mut woken).for_each(|number| self.fill_window(number, &mut waits));
            let (arrival, pong) = self.pongs.pop_front().expect("a blocked sender waits for a pong");
            self.now = self.now.max(arrival);
            match pong {
                Some((number, value)) => {
                    self.senders[number].on_pong(value, self.now);
                    woken = number..number + 1;
                }
                None => self.send_competing_chunk(),
            }
        }
        waits.sort();
        let find_share =
            |(sender, before): (&Delivery, u64)| (sender.confirmed - before) as f64 / self.rate / time.as_secs_f64();
        (
            self.senders.iter().zip(before).map(find_share).collect(),
            waits.get(waits.len() / 2).copied().unwrap_or_default(),
        )
    }

    /// Sends for this many seconds. Returns the share of all senders together, and the median wait.
    fn run(&mut self, seconds: u64) -> (f64, Duration) {
        let (shares, wait) = self.run_for(Duration::from_secs(seconds));
        (shares.iter().sum(), wait)
    }

    #[track_caller]
    fn assert_full_and_quick_after(&mut self, seconds: u64) {
        self.run(seconds);
        let (share, wait) = self.run(30);
        // Two chunks are the least window.
        let allowed = (self.rtt / 2).max(Duration::from_secs_f64(MAX_CHUNK as f64 / self.rate));
        assert!(share > 0.93 && wait <= allowed, "{} Mbit/s, {:?}: {share}, {wait:?}", self.rate / MBIT, self.rtt);
    }
}

#[test]
fn the_window_fills_slow_and_fast_lines_and_keeps_their_queues_short() {
    for seed in 0..10 {
        for (megabits, rtt) in [(2.0, 70), (2.0, 280), (8.0, 280), (8.0, 700), (30.0, 140), (100.0, 70), (100.0, 250)] {
            Path::new(seed, megabits, rtt).assert_full_and_quick_after(5);
        }
    }
}

#[test]
fn the_window_follows_a_line_that_changes_or_stalls() {
    for seed in 0..10 {
        let mut path = Path::new(seed, 8.0, 280);
        for megabits in [8.0, 40.0, 20.0, 4.0, 8.0] {
            path.rate = megabits * MBIT;
            path.assert_full_and_quick_after(15);
        }
        path.drained += Duration::from_secs(3);
        path.assert_full_and_quick_after(8);
    }
}

#[test]
fn jitter_does_not_empty_the_window() {
    for (megabits, rtt) in [(2.0, 280), (8.0, 280), (30.0, 140), (100.0, 250)] {
        let shares = (0..10).map(|seed| {
            let mut path = Path { jitter: Duration::from_millis(100), ..Path::new(seed, megabits, rtt) };
            path.run(10);
            path.run(30).0
        });
        let shares = Vec::from_iter(shares);
        let mean = shares.iter().sum::<f64>() / 10.0;
        assert!(mean > 0.55 && shares.iter().all(|share| *share > 0.3), "{megabits} Mbit/s: {shares:?}");
    }
}

#[test]
fn the_window_starts_again_on_a_new_path() {
    let mut path = Path::new(1, 40.0, 70);
    for (megabits, rtt) in [(8.0, 500), (2.0, 140), (100.0, 200)] {
        path.run(5);
        (path.rate, path.rtt) = (megabits * MBIT, Duration::from_millis(rtt));
        path.senders[0].begin_path();
        path.assert_full_and_quick_after(5);
    }
}

#[test]
fn a_sender_keeps_a_share_of_a_queue_that_another_one_fills() {
    for seed in 0..10 {
        let mut path = Path::new(seed, 8.0, 280);
        path.run(10);
        (0..64).for_each(|_| path.send_competing_chunk());
        path.run(30);
        let (share, _) = path.run(60);
        assert!((0.3..0.6).contains(&share), "{share}");
    }
}

/// Lets senders begin within 20 s. Returns the least share, the sum of all, and the median wait, in the second minute.
fn share_line(mut path: Path, count: usize) -> (f64, f64, Duration) {
    for _ in 1..count {
        let pause = path.rng.random_range(Duration::ZERO..Duration::from_secs(20) / count as u32);
        path.run_for(pause);
        path.add_sender();
    }
    path.run(50);
    let (shares, wait) = path.run_for(Duration::from_secs(60));
    (shares.iter().copied().fold(1.0, f64::min), shares.iter().sum(), wait)
}

#[test]
fn one_to_eight_senders_share_a_line_and_keep_its_queue_short() {
    for (megabits, rtt) in [(8.0, 280), (30.0, 140)] {
        for count in 1..=8 {
            let runs = Vec::from_iter((0..5).map(|seed| share_line(Path::new(seed, megabits, rtt), count)));
            let mut waits = Vec::from_iter(runs.iter().map(|(_, _, wait)| wait.as_millis() as u64));
            waits.sort_unstable();
            println!("{count} senders on {megabits} Mbit/s wait {waits:?} ms");
            assert!(waits[4] <= if count > 4 { rtt * 3 / 2 } else { rtt * 2 / 3 }, "{count} senders: {waits:?}");
            for (least, sum, _) in runs {
                assert!(sum > 0.93 && least > 0.15 / count as f64, "{count} senders: {least}, {sum}");
            }
        }
    }
}

#[test]
fn only_a_pong_for_sent_bytes_confirms_them_also_past_4_gib() {
    let (mut sender, now) = (Delivery::default(), Clock::system().now());
    for _ in 0..5_000 {
        let position = sender.record_sent(1 << 20, false);
        let ping = sender.take_lazy_ping().unwrap();
        sender.on_pong(ping.wrapping_add(2), now);
        sender.on_pong(ping.wrapping_sub(4 << 20), now);
        assert!(!sender.is_confirmed(position));
        sender.on_pong(ping, now);
        assert!(sender.is_confirmed(position) && !sender.is_confirmed(position + 1));
    }
}
