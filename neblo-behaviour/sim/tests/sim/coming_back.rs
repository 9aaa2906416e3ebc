//! Networks recover quickly after all nodes were off, or after a split.

use super::*;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Command, Event};

/// Peers that a node remembers over a restart.
const REMEMBERED: usize = 16;

/// The peers that each host knows after a restart: the first host, which everybody joined through, and the ones that it heard of last.
fn remembered(sim: &mut Simulation) -> Vec<Vec<Contact<u32>>> {
    let mut known = vec![vec![0]; sim.living().len()];
    for (_, peer, event) in sim.take_events().into_iter().rev() {
        let known = &mut known[peer as usize];
        if let Event::Known(other) = event
            && known.len() < REMEMBERED
            && !known.contains(&other.peer)
        {
            known.push(other.peer);
        }
    }
    let others = |(peer, known): (usize, Vec<u32>)| {
        known.into_iter().filter(|known| *known != peer as u32).map(contact).collect()
    };
    known.into_iter().enumerate().map(others).collect()
}

/// Kills all hosts and restarts those in `back`, spread over `within`.
fn all_off_and_on(sim: &mut Simulation, back: &[u32], config: &Config, within: Duration) {
    let known = remembered(sim);
    sim.living().into_iter().for_each(|peer| sim.kill(peer));
    sim.run(Duration::from_secs(60));
    for peer in back {
        sim.restart(*peer, config.clone());
        let known = known[*peer as usize].clone();
        sim.command(*peer, |token| Command::Rejoin { token, known });
        sim.run(within / back.len() as u32);
    }
}

/// Whether all hosts can publish and search.
fn all_ready(sim: &Simulation) -> bool {
    sim.living().into_iter().all(|peer| sim.node(peer).status().ready)
}

fn come_back(seeds: std::ops::Range<u64>, first: u32, within: Duration) {
    for (n, size) in [(6, 50), (16, 6)] {
        for seed in seeds.clone() {
            let config = Config::default().with_subgroup_size(size);
            let mut sim = start_young_network(seed, n, config.clone());
            sim.run(Duration::from_secs(60));
            let back: Vec<u32> = (first..n as u32).collect();
            all_off_and_on(&mut sim, &back, &config, Duration::from_millis(300));
            let began = sim.now();
            let ready = sim.run_until(within, all_ready);
            let states = back
                .iter()
                .map(|peer| sim.node(*peer).status())
                .map(|it| (it.successors, it.members, it.is_leader, it.paths_ready.len()));
            assert!(ready, "seed {seed}, {n} hosts: {:?}", states.collect::<Vec<_>>());
            println!("seed {seed}: {n} hosts are ready {:?} after they came back", sim.now().since(began));
            let member = |sim: &Simulation, nth: usize| {
                back.iter().copied().filter(|peer| !sim.node(*peer).subgroups().leads()).nth(nth).unwrap()
            };
            let (publisher, requester) = (member(&sim, 0), member(&sim, 1));
            announce(&mut sim, publisher, b"a picture");
            sim.run(Duration::from_secs(2));
            let (hits, answered, asked) = look_up(&mut sim, requester, b"picture");
            assert_eq!(hits.len(), 1, "seed {seed}: {answered} of {asked}");
        }
    }
}

#[test]
fn after_a_restart_of_all_nodes_streams_open_within_15_s() {
    come_back(seeds(1_500..1_504), 0, Duration::from_secs(15));
}

#[test]
fn without_the_first_node_streams_open_within_30_s() {
    come_back(seeds(1_510..1_514), 1, Duration::from_secs(30));
}

/// The halves have lost each other, and each has created its own ring.
#[test]
fn two_halves_with_a_ring_each_soon_merge() {
    for seed in seeds(1_520..1_526) {
        let config = Config::default().with_subgroup_size(50);
        let n = 6 + seed as usize % 2 * 6;
        let mut sim = start_young_network(seed, n, config.clone());
        sim.run(Duration::from_secs(60));
        let partition = (0..n).map(|peer| (peer % 2) as u8).collect();
        sim.set_conditions(Conditions { partition, ..Conditions::default() });
        let back: Vec<u32> = (0..n as u32).collect();
        all_off_and_on(&mut sim, &back, &config, Duration::from_secs(1));
        sim.run(Duration::from_secs(20));
        assert!(!is_ideal(&sim));
        sim.set_conditions(Conditions::default());
        let began = sim.now();
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}: still apart");
        println!("seed {seed}: {n} hosts are one ring after {:?}", sim.now().since(began));
    }
}

/// A laptop moves to another network. For some seconds, it can reach nobody. It notices that sooner than the others do, or later.
#[test]
fn four_friends_are_together_again_soon_after_one_has_moved() {
    // With the last two seeds, a member changes to the ring of the one that has moved, while its former founder still lists it.
    for seed in all_seeds(2_400..2_440).chain([2_510, 2_906]) {
        let away = Duration::from_secs(3 + seed % 12);
        for (quiet, moved) in [3, 600].into_iter().flat_map(|quiet| (0..4).map(move |moved| (quiet, moved))) {
            let mut sim = start_young_network(seed, 4, Config::default());
            sim.run(Duration::from_secs(quiet));
            let partition = (0..4).map(|peer| u8::from(peer == moved)).collect();
            sim.set_conditions(Conditions { partition, ..Conditions::default() });
            sim.close_connections(moved);
            sim.run(away);
            sim.set_conditions(Conditions::default());
            let is_whole =
                |sim: &Simulation| (0..4).all(|peer| sim.node(peer).status().successors == 3) && all_in_subgroups(sim);
            let met = sim.run_until(Duration::from_secs(15), is_whole);
            assert!(met, "seed {seed}: {moved} was away for {away:?} after {quiet} s");
        }
    }
}
