//! One of thirteen people runs false nodes, and gains nothing by their number.

use std::sync::Mutex;

use neblo_protocol::interface::Purpose;
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::SubgroupMessage;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const HONEST: usize = 12;
const THREADS: usize = 3;

/// Counts how often something was the attacker's.
#[derive(Debug, Default)]
struct Share {
    his: usize,
    all: usize,
}

impl Share {
    fn count(&mut self, is_his: bool) {
        self.his += usize::from(is_his);
        self.all += 1;
    }

    fn value(&self) -> f64 {
        self.his as f64 / self.all as f64
    }
}

#[derive(Debug, Default)]
struct Outcome {
    first_relays: Share,
    second_relays: Share,
    leaders: Share,
}

/// Runs an hour in which an honest node restarts every two minutes.
///
/// Half of the false nodes join the friends. The others ignore the friends' votes, and vote for a subgroup of their own.
fn run_hour(seed: u64, false_nodes: usize, outcome: &Mutex<Outcome>) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut friends = Friends::found(seed, Config::default());
    friends.sim.model_idle_links(true);
    let mut arrivals: Vec<_> = (1..=HONEST).collect();
    arrivals.shuffle(&mut rng);
    let (mut honest, deaf) = (vec![0], Rc::<RefCell<Vec<bool>>>::default());
    let ignores = deaf.clone();
    friends.sim.filter_frames(move |sent| {
        let is_deaf = |peer: u32| ignores.borrow().get(peer as usize) == Some(&true);
        !matches!(sent.frame, Frame::Subgroup(SubgroupMessage::Vote(_))) || !is_deaf(sent.to) || is_deaf(sent.from)
    });
    for code in arrivals {
        let newcomer = friends.invite(0, code as u32, 1);
        friends.sim.run(Duration::from_secs(2));
        if code < HONEST {
            honest.push(newcomer);
            continue;
        }
        for nth in 1..false_nodes as u32 {
            // Some use his code again, and others get one of their own from him.
            let peer =
                if nth % 3 == 0 { friends.invite(0, code as u32, 1) } else { friends.invite(newcomer, 100 + nth, 0) };
            deaf.borrow_mut().resize(peer as usize, false);
            deaf.borrow_mut().push(nth % 2 == 0);
            friends.sim.run(Duration::from_millis(100));
        }
    }
    friends.wait_until_together(&honest, 90);
    for _ in 0..30 {
        let restarted = honest[rng.random_range(0..HONEST)];
        friends.sim.kill(restarted);
        friends.sim.run(Duration::from_secs(20));
        friends.restart(restarted);
        friends.sim.run(Duration::from_secs(100));
        friends.sim.take_answers();
        friends.wait_until_together(&honest, 0);
        let (sim, mut outcome) = (&friends.sim, outcome.lock().unwrap());
        outcome.leaders.count(leader_of(sim, 0).is_some_and(|leader| !honest.contains(&leader)));
        for owner in &honest {
            assert_eq!(sim.node(*owner).status().anonymity_set, HONEST + 1, "seed {seed}");
            for (first, id) in Purpose::ALL.iter().filter_map(|purpose| sim.node(*owner).paths().first_link(*purpose)) {
                outcome.first_relays.count(!honest.contains(&first));
                if let Some((second, _)) = sim.node(first).paths().next_link((*owner, id)) {
                    outcome.second_relays.count(!honest.contains(&second));
                }
            }
        }
    }
}

/// Prints and checks the attacker's share. One person among eleven possible relays has 0.09. By nodes, he would have 0.5 or more.
fn measure(false_nodes: usize, seeds: std::ops::Range<u64>) {
    // With 500 nodes, this is the longest of all tests. So its hours share the cores.
    let outcome = Mutex::default();
    std::thread::scope(|threads| {
        let outcome = &outcome;
        for first in 0..THREADS {
            let own = seeds.clone().skip(first).step_by(THREADS);
            threads.spawn(move || own.for_each(|seed| run_hour(seed, false_nodes, outcome)));
        }
    });
    let outcome: Outcome = outcome.into_inner().unwrap();
    let [first, second, leader] = [&outcome.first_relays, &outcome.second_relays, &outcome.leaders].map(Share::value);
    let hours = seeds.count();
    println!(
        "{false_nodes} false nodes, {hours} hours: first relay {first:.2}, second relay {second:.2}, leader {leader:.2}"
    );
    assert!(outcome.first_relays.all > 200 * hours && first < 0.2 && second < 0.2, "{outcome:?}");
}

#[test]
fn an_attacker_with_12_nodes_counts_as_one() {
    // An hour has only about twelve draws, so fewer hours can pass the limit by chance.
    measure(12, all_seeds(4_200..4_220));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_attacker_with_50_nodes_counts_as_one() {
    measure(50, all_seeds(4_210..4_218));
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn an_attacker_with_500_nodes_counts_as_one() {
    // Owners keep their first relays, so an hour has only about twelve draws. The limit holds for the hours together.
    measure(500, all_seeds(4_220..4_223));
}

#[test]
#[ignore = "takes minutes: cargo test -p neblo-sim --test sim circle::capture::many -- --ignored --nocapture"]
fn many_hours_with_false_nodes() {
    for (false_nodes, hours) in [(1, 40), (12, 40), (50, 40), (500, 10)] {
        measure(false_nodes, all_seeds(4_300..4_300 + hours));
    }
}
