//! Tests when paths start: the publishing path at once, others on demand or at a random time.

use std::collections::BTreeSet;

use super::*;
use neblo_protocol::interface::{Command, Purpose};

/// Time after which all paths with a random start have started.
const ALL_BEGUN: Duration = Duration::from_secs(2 * 3_600 + 60);

fn start_young_network_of(seed: u64, n: usize, size: usize) -> Simulation {
    start_young_network(seed, n, Config::default().with_subgroup_size(size))
}

fn has(sim: &Simulation, peer: u32) -> Vec<Purpose> {
    sim.node(peer).paths().ready()
}

fn members(sim: &Simulation) -> Vec<u32> {
    sim.living().into_iter().filter(|peer| !sim.node(*peer).subgroups().leads()).collect()
}

#[test]
fn new_members_open_one_path_at_once_and_others_at_random_times() {
    let mut sim = start_young_network_of(1_301, 16, 16);
    for peer in members(&sim) {
        assert_eq!(has(&sim, peer), [Purpose::Publishing]);
        assert!(sim.node(peer).status().has_paths());
    }
    let mut begun = BTreeSet::new();
    let mut moments = Vec::new();
    // Wait twice as long, in case the leader changes.
    let end = sim.now() + ALL_BEGUN * 2;
    while sim.now() < end {
        sim.run(Duration::from_secs(60));
        for peer in members(&sim) {
            for purpose in has(&sim, peer) {
                if purpose != Purpose::Publishing && begun.insert((peer, purpose)) {
                    moments.push(sim.now());
                }
            }
        }
    }
    assert_eq!(begun.len(), 2 * members(&sim).len(), "all have all paths, used or not");
    // These 30 paths have 120 minutes to start in, so they must not start together.
    let most = moments.iter().map(|at| moments.iter().filter(|other| *other == at).count()).max();
    assert!(most <= Some(5), "{most:?} in one minute");
}

#[test]
fn a_path_starts_as_soon_as_it_is_needed() {
    let mut took = Vec::new();
    for seed in seeds(1_310..1_322) {
        let mut sim = start_young_network_of(seed, 24, 8);
        let (publisher, requester) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(3));
        assert_eq!(has(&sim, requester), [Purpose::Publishing], "seed {seed}");
        let (hits, answered, asked) = look_up(&mut sim, requester, b"picture");
        assert!(hits.len() == 1 && answered == asked, "seed {seed}: {hits:?}");
        let before = sim.now();
        connect(&mut sim, requester, &hits[0]).unwrap();
        took.push(sim.now().since(before));
        assert_eq!(has(&sim, requester), Purpose::ALL, "seed {seed}");
    }
    took.sort_unstable();
    println!("from the wish to the stream: {took:?}");
    assert!(
        took[took.len() / 2] < Duration::from_millis(1_500) && took.last() < Some(&Duration::from_secs(6)),
        "{took:?}"
    );
}

/// After a change of leader, an unused path starts only on demand or at its random time.
#[test]
fn after_a_change_of_leader_unused_paths_start_at_random_times() {
    for seed in seeds(1_330..1_336) {
        let mut sim = start_young_network_of(seed, 24, 8);
        let (publisher, requester) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(3));
        let (hits, ..) = look_up(&mut sim, requester, b"picture");
        connect(&mut sim, requester, &hits[0]).unwrap();
        let home = sim.node(requester).subgroups().home().unwrap();
        let leader = home.leader().unwrap().contact.peer;
        sim.kill(leader);
        // Search before anybody has replaced the leader.
        let (hits, answered, asked) = look_up(&mut sim, requester, b"picture");
        assert_eq!(hits.len(), 1, "seed {seed}: {answered} of {asked}");
        assert!(sim.run_until(Duration::from_secs(20), all_in_subgroups), "seed {seed}");
        if sim.node(requester).subgroups().leads() {
            continue;
        }
        let later = sim.node(requester).paths().later();
        assert_eq!(later, [Purpose::Downloading], "seed {seed}");
        connect(&mut sim, requester, &hits[0]).unwrap();
        assert_eq!(has(&sim, requester), Purpose::ALL, "seed {seed}");
    }
}

/// A node may start before its network connection is up. Then its known peers answer only after it has created its own ring.
#[test]
fn a_node_that_created_its_own_ring_joins_the_others_later() {
    for seed in seeds(1_350..1_354) {
        let mut sim = start_young_network_of(seed, 12, 16);
        let others = sim.living();
        let late = sim.add(Config::default().with_subgroup_size(16));
        let apart = |late_alone: u8| [vec![0; others.len()], vec![late_alone]].concat();
        sim.set_conditions(Conditions { partition: apart(1), ..Conditions::default() });
        let known = others.iter().take(3).map(|peer| contact(*peer)).collect();
        sim.command(late, |token| Command::CreateRing { token, known });
        let founded = |sim: &Simulation| sim.node(late).address().is_some();
        assert!(sim.run_until(Duration::from_secs(5), founded), "seed {seed}: has no ring");
        sim.run(Duration::from_secs(60));
        sim.set_conditions(Conditions { partition: apart(0), ..Conditions::default() });
        let joined = |sim: &Simulation| sim.node(late).ring().successors().iter().any(|it| it.contact.peer != late);
        assert!(sim.run_until(Duration::from_secs(90), joined), "seed {seed}: alone");
    }
}

/// Commands given before the node has a subgroup follow the same rules as later ones.
#[test]
fn publications_wait_until_there_are_enough_members() {
    let held = |sim: &Simulation| sim.living().into_iter().map(|peer| sim.node(peer).directory().rows()).sum::<usize>();
    for seed in seeds(1_360..1_364) {
        // The second of two peers publishes before it has joined. Six more peers join later.
        let config = Config::default().with_subgroup_size(16);
        let mut sim = start_network_with(seed, 1, config.clone());
        let publisher = sim.join(config.clone(), &[0]);
        let kept = announce(&mut sim, publisher, b"kept");
        let given_up = announce(&mut sim, publisher, b"given up");
        sim.run(Duration::from_secs(40));
        assert_eq!((held(&sim), sim.answers(publisher, kept).len()), (0, 0), "seed {seed}");
        sim.command(publisher, |_| Command::Cancel { token: given_up });
        (0..6).for_each(|_| _ = sim.join(config.clone(), &[0]));
        let answered = |sim: &Simulation| !sim.answers(publisher, kept).is_empty();
        assert!(sim.run_until(Duration::from_secs(60), answered), "seed {seed}: {:?}", sim.node(publisher).status());
        sim.run(Duration::from_secs(10));
        assert_eq!(held(&sim), 1, "seed {seed}");
        assert!(sim.answers(publisher, given_up).is_empty(), "seed {seed}");
    }
}
