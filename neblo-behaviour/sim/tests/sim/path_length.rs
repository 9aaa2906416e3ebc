//! Paths have a first, a middle and a last relay, even after a repair, and a member that stays always has a path.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::hostile::{hops, members};
use super::*;
use neblo_protocol::interface::Purpose;
use neblo_protocol::node::Frame;
use neblo_protocol::path::{Open, PathMessage};

/// An owner, three relays and the leader. In a small subgroup, the middle relay may be the last too.
const HOPS: [usize; 2] = [5, 4];

/// All finished paths of members.
fn paths(sim: &Simulation) -> Vec<Vec<u32>> {
    let all = members(sim).into_iter().flat_map(|owner| Purpose::ALL.map(|purpose| (owner, purpose)));
    all.filter(|(owner, purpose)| sim.node(*owner).is_ready(*purpose))
        .map(|(owner, purpose)| hops(sim, owner, purpose))
        .collect()
}

/// Whether all members have a publishing path and every path leads to a leader.
fn are_whole(sim: &Simulation) -> bool {
    let leads = |hops: &Vec<u32>| hops.last().is_some_and(|last| sim.node(*last).subgroups().leads());
    members(sim).iter().all(|owner| sim.node(*owner).is_ready(Purpose::Publishing)) && paths(sim).iter().all(leads)
}

#[test]
fn every_path_has_three_relays() {
    let (mut all, mut short, mut repaired) = (0, 0, 0);
    for seed in all_seeds(740..744) {
        let mut sim = start_ready_network(seed, 24, 12);
        assert!(sim.run_until(Duration::from_secs(30), are_whole), "seed {seed}");
        for _ in 0..6 {
            let before = paths(&sim);
            all += before.len();
            for path in &before {
                assert!(HOPS.contains(&path.len()), "seed {seed}: {path:?}");
                short += usize::from(path.len() < HOPS[0]);
            }
            // Kill a relay behind the first one. The relay before it repairs the path.
            let victim = before[sim.draw(before.len())][2];
            sim.kill(victim);
            sim.run(Duration::from_secs(2));
            assert!(sim.run_until(Duration::from_secs(30), are_whole), "seed {seed}");
            let behind = before.iter().filter(|path| path[2..].contains(&victim) && !path[..2].contains(&victim));
            repaired += behind.count();
        }
    }
    println!("{all} paths checked, {repaired} of them repaired or set up again behind a relay that died");
    assert!(repaired > 50, "{repaired}");
    // Each of about eight members has the same chance to be last.
    assert!(short < all / 5, "{short}");
}

#[test]
fn impossible_relay_counts_are_refused() {
    let mut sim = start_ready_network(745, 12, 12);
    let (from, to) = (members(&sim)[0], members(&sim)[1]);
    let home = sim.node(to).subgroups().home().unwrap();
    let (subgroup, leader) = (home.subgroup(), home.leader().unwrap().contact.peer);
    let broken = Rc::new(RefCell::new(BTreeSet::new()));
    let seen = broken.clone();
    sim.watch_frames(move |sent| {
        if let Frame::Path(PathMessage::Broken(broken)) = sent.frame {
            seen.borrow_mut().insert((sent.from, broken.id));
        }
    });
    let cases = [
        (to, Some(0), false),
        (to, Some(1), true),
        (to, Some(3), true),
        (to, Some(4), false),
        (to, Some(255), false),
        (to, None, true),
        (leader, Some(1), false),
        (leader, None, true),
    ];
    for (id, (to, left, taken)) in (1..).zip(cases) {
        sim.inject(from, to, Frame::Path(PathMessage::Open(Open { id, subgroup, resume: [0; 16], left })));
        assert_eq!(!broken.borrow().contains(&(to, id)), taken, "{left:?}");
    }
}

/// All nodes except one member and the leader are replaced one by one. If the leader left too, the member would inherit the only subgroup,
/// and set up paths there only when it needs them.
#[test]
fn a_member_that_stays_while_all_others_are_replaced_always_has_a_path() {
    for (seed, silently) in [(750, false), (751, false), (752, true), (753, true)] {
        let config = Config::default().with_subgroup_size(12);
        let mut sim = start_ready_network(seed, 12, 12);
        let stays = members(&sim)[3];
        assert!(sim.run_until(Duration::from_secs(30), |sim| sim.node(stays).is_ready(Purpose::Publishing)));
        let (mut without, mut longest, mut firsts) = (None, Duration::ZERO, BTreeSet::new());
        for _ in 0..90 {
            let others: Vec<u32> = members(&sim).into_iter().filter(|peer| *peer != stays).collect();
            let victim = others[sim.draw(others.len())];
            match silently {
                true => sim.vanish(victim),
                false => sim.kill(victim),
            }
            sim.join(config.clone(), &[stays]);
            let end = sim.now() + Duration::from_secs(2);
            while sim.now() < end {
                sim.run(Duration::from_millis(100));
                let now = sim.now();
                match sim.node(stays).paths().first_link(Purpose::Publishing) {
                    Some((first, _)) => {
                        firsts.insert(first);
                        without = None;
                    }
                    None => longest = longest.max(now.since(*without.get_or_insert(now))),
                }
            }
        }
        println!(
            "seed {seed}: 90 others replaced, {} first relays, without a path for {longest:?} at most",
            firsts.len()
        );
        assert!(longest < Duration::from_secs(10), "seed {seed}: {longest:?}");
    }
}
