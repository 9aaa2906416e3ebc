//! The registry during changes of the ring and of leaders.

use std::collections::BTreeSet;

use super::messaging::find_owner;
use super::*;
use neblo_protocol::OverlayAddr;
use neblo_protocol::interface::Command;
use neblo_protocol::messaging::placement;
use neblo_protocol::node::Frame;
use neblo_protocol::subgroup::{LeaderRow, Statement, SubgroupMessage};
use neblo_sim::StandInKeys;

/// Copies of each row.
const COPIES: u8 = 3;

fn subgroup_of(sim: &Simulation, leader: u32) -> OverlayAddr {
    sim.node(leader).subgroups().home().unwrap().subgroup()
}

/// Leaders renew their rows once a minute. After a change of owner, nobody has to wait for that.
#[test]
fn registrations_move_to_the_new_owner_of_their_address_at_once() {
    let mut new = 0;
    for seed in all_seeds(1_300..1_306) {
        let mut sim = start_network(seed, 24, 8);
        assert!(sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim)));
        sim.run(Duration::from_secs(30));
        for newcomer in 24..36 {
            assert_eq!(sim.join(Config::default().with_subgroup_size(8), &[0]), newcomer);
            let in_ring = |sim: &Simulation| sim.node(newcomer).address().is_some() && is_ideal(sim);
            assert!(sim.run_until(Duration::from_secs(20), in_ring), "seed {seed}");
            sim.run(Duration::from_secs(1));
            for subgroup in leaders(&sim).into_iter().map(|leader| subgroup_of(&sim, leader)) {
                for copy in (0..COPIES).filter(|copy| find_owner(&sim, placement(subgroup, *copy)) == newcomer) {
                    let there = sim.node(newcomer).subgroups().registry_rows(sim.now()).any(|(at, _)| at == subgroup);
                    assert!(there, "seed {seed}: copy {copy} of {subgroup:?} is not at {newcomer}");
                    new += 1;
                }
            }
        }
    }
    println!("{new} copies of rows have come to a new owner");
    assert!(new > 10, "{new}");
}

/// Starts a network with more leaders than each has neighbours. Most leaders are therefore not connected to each other.
fn start_with_many_leaders(seed: u64) -> (Simulation, Vec<u32>) {
    let mut sim = start_network(seed, 96, 4);
    let ready = |sim: &Simulation| all_in_subgroups(sim) && leaders_know_each_other(sim);
    assert!(sim.run_until(Duration::from_secs(300), ready), "seed {seed}");
    sim.run(Duration::from_secs(60));
    let all = leaders(&sim);
    assert!(all.len() > 20, "seed {seed}: {} leaders", all.len());
    (sim, all)
}

#[test]
fn all_leaders_hear_of_a_new_one_within_seconds() {
    let mut slowest = Duration::ZERO;
    for seed in seeds(1_310..1_314) {
        let (mut sim, all) = start_with_many_leaders(seed);
        // Pick a leader whose subgroup has a successor.
        let with_members = |leader: &u32| sim.node(*leader).subgroups().home().unwrap().list.members.len() > 2;
        let dies = all.iter().copied().filter(with_members).nth(seed as usize % 5).unwrap();
        let subgroup = subgroup_of(&sim, dies);
        sim.kill(dies);
        let next = |sim: &Simulation| leaders(sim).into_iter().find(|leader| subgroup_of(sim, *leader) == subgroup);
        assert!(sim.run_until(Duration::from_secs(20), |sim| next(sim).is_some()), "seed {seed}");
        let (led, leads) = (sim.now(), next(&sim).unwrap());
        let heard = |sim: &Simulation| {
            let known =
                |leader: u32| sim.node(leader).subgroups().leader_of(subgroup).is_some_and(|it| it.peer == leads);
            leaders(sim).into_iter().all(|leader| leader == leads || known(leader))
        };
        assert!(sim.run_until(Duration::from_secs(10), heard), "seed {seed}: {leads} leads {subgroup:?}");
        slowest = slowest.max(sim.now().since(led));
    }
    println!("all leaders have heard of a new one after {slowest:?} at most");
}

/// A subgroup without members is closed. Leaders that still listed it would ask it in each lookup, and then ask the registry for its new
/// leader. In a network of 6,400 nodes, that would be four out of five requests.
///
/// Most leaders are not connected to the one that closes its subgroup.
#[test]
fn all_leaders_hear_within_a_second_that_a_subgroup_has_closed() {
    let mut ended = 0;
    for seed in all_seeds(1_330..1_334) {
        let (mut sim, all) = start_with_many_leaders(seed);
        // Half of the members die, but no leader.
        for member in sim.living().into_iter().filter(|peer| !all.contains(peer)).step_by(2) {
            sim.kill(member);
        }
        let led = |sim: &Simulation| -> BTreeSet<OverlayAddr> {
            leaders(sim).into_iter().map(|leader| subgroup_of(sim, leader)).collect()
        };
        let mut before = led(&sim);
        for _ in 0..120 {
            sim.run(Duration::from_secs(1));
            let now = led(&sim);
            let gone: Vec<_> = before.difference(&now).copied().collect();
            sim.run(Duration::from_secs(1));
            for subgroup in &gone {
                let lists = |leader: &u32| sim.node(*leader).subgroups().leader_of(*subgroup).is_some();
                let listed: Vec<_> = leaders(&sim).into_iter().filter(lists).collect();
                assert!(listed.is_empty(), "seed {seed}: {listed:?} of {} list {subgroup:?}", now.len());
            }
            ended += gone.len();
            before = now;
        }
    }
    println!("{ended} subgroups were given up");
    assert!(ended > 20, "{ended}");
}

/// The registry lists a dead leader for minutes. If its host restarts in that time, the peer is alive, but leads nothing.
#[test]
fn no_lookup_waits_long_for_a_leader_that_has_restarted_as_a_member() {
    let mut slowest = Duration::ZERO;
    for seed in seeds(1_340..1_350) {
        let mut sim = start_ready_network(seed, 24, 8);
        let all = leaders(&sim);
        let (dies, stays) = (all[0], all[1]);
        let (ended, other) = (subgroup_of(&sim, dies), subgroup_of(&sim, stays));
        let members = |sim: &Simulation, subgroup: OverlayAddr| -> Vec<u32> {
            let is_in = |peer: &u32| sim.node(*peer).subgroups().home().is_some_and(|home| home.subgroup() == subgroup);
            sim.living().into_iter().filter(is_in).collect()
        };
        members(&sim, ended).into_iter().for_each(|peer| sim.kill(peer));
        // Make room for the one that comes back.
        members(&sim, other).into_iter().filter(|peer| *peer != stays).take(3).for_each(|peer| sim.kill(peer));
        sim.run(Duration::from_secs(5));
        sim.restart(dies, Config::default().with_subgroup_size(8));
        let known = vec![contact(stays)];
        sim.command(dies, |token| Command::Rejoin { token, known });
        let asker = members(&sim, other).into_iter().find(|peer| *peer != stays).unwrap();
        for _ in 0..15 {
            sim.run(Duration::from_secs(10));
            let began = sim.now();
            look_up_for(&mut sim, asker, b"anything", Duration::from_secs(10));
            slowest = slowest.max(sim.now().since(began));
        }
    }
    println!("a lookup took {slowest:?} at most");
    assert!(slowest < Duration::from_secs(6), "{slowest:?}");
}

/// Leaders accept news only from neighbours, and only if the leader concerned has signed it.
#[test]
fn unsigned_news_of_a_leader_is_ignored() {
    let mut sim = start_network(1_320, 24, 8);
    assert!(sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim)));
    let all = leaders(&sim);
    let subgroup = subgroup_of(&sim, all[1]);
    let liar = sim.living().into_iter().find(|peer| !all.contains(peer)).unwrap();
    let row = |signed_by: u32| {
        let address = contact(liar);
        let statement = Statement::of(&StandInKeys::new(liar), &address, [0; 32], subgroup, sim.unix() + 3_600, false);
        let row = LeaderRow { statement: statement.into(), term: 40, size: 3, full: 8, signature: Default::default() };
        row.sign(&StandInKeys::new(signed_by))
    };
    for (from, row, believed) in [(liar, row(liar), false), (all[2], row(all[2]), false), (all[2], row(liar), true)] {
        sim.inject(from, all[0], Frame::Subgroup(SubgroupMessage::LeaderNews(row)));
        let known = sim.node(all[0]).subgroups().leader_of(subgroup).unwrap().peer;
        assert_eq!(known == liar, believed, "{from}");
    }
}

/// Anybody can keep a leader's row, and register it again when that leader is gone.
#[test]
fn a_row_is_valid_for_an_hour_at_most() {
    let mut sim = start_network(1_330, 16, 8);
    sim.model_idle_links(true);
    sim.keep_events(false);
    assert!(sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim)));
    let read_row = |sim: &Simulation| sim.node(leaders(sim)[0]).subgroups().leaders().next().unwrap().clone();
    let cost = neblo_protocol::cost::JoinCost::new("test", 0);
    let is_valid = |sim: &Simulation, row: &LeaderRow<u32>| row.is_valid(&StandInKeys::new(0), &cost, sim.unix());
    let kept = read_row(&sim);
    assert!(is_valid(&sim, &kept));
    sim.run(Duration::from_secs(3_600));
    assert!(!is_valid(&sim, &kept) && is_valid(&sim, &read_row(&sim)) && leaders_know_each_other(&sim));
}
