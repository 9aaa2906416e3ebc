use super::*;
use neblo_protocol::OverlayAddr;
use neblo_protocol::interface::{Command, HandlerKind, Ownership};
use neblo_protocol::node::Frame;
use neblo_protocol::ring::{Hop, RingMessage};

#[test]
fn a_ring_forms_and_every_address_has_one_owner() {
    for (seed, n) in [(1, 2), (2, 5), (3, 9), (4, 12), (5, 24), (6, 48)] {
        let mut sim = start_network(seed, n, 8);
        assert!(sim.run_until(Duration::from_secs(120), is_ideal), "seed {seed}, {n} hosts: {sim:?}");
    }
}

#[test]
fn hosts_that_join_at_the_same_moment_form_one_ring() {
    for seed in seeds(10..16) {
        let mut sim = Simulation::new(seed, Conditions::default());
        let config = Config::default().with_subgroup_size(6);
        sim.join(config.clone(), &[]);
        for _ in 1..24 {
            sim.join(config.clone(), &[0]);
        }
        assert!(sim.run_until(Duration::from_secs(120), is_ideal), "seed {seed}");
    }
}

#[test]
fn the_range_of_a_dead_peer_is_taken_over() {
    for seed in seeds(20..26) {
        let mut sim = start_network(seed, 24, 8);
        assert!(sim.run_until(Duration::from_secs(120), is_ideal), "seed {seed}");
        for _ in 0..6 {
            let living = sim.living();
            let victim = living[1 + sim.draw(living.len() - 1)];
            sim.kill(victim);
            sim.run(Duration::from_millis(700));
        }
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}");
    }
}

#[test]
fn a_quiet_ring_learns_of_a_newcomer_although_the_nudges_are_lost() {
    for seed in seeds(26..30) {
        let config = Config::default().with_subgroups(false);
        let mut sim = start_network_with(seed, 24, config.clone());
        // By then, the rounds are four minutes apart.
        sim.run(Duration::from_secs(900));
        let until = sim.now() + Duration::from_secs(5);
        sim.filter_frames(move |sent| sent.at > until || !matches!(sent.frame, Frame::Ring(RingMessage::Nudge(_))));
        sim.join(config, &[0]);
        assert!(sim.run_until(Duration::from_secs(40), is_ideal), "seed {seed}");
    }
}

#[test]
fn a_small_ring_outlives_its_founder() {
    for seed in seeds(30..34) {
        let mut sim = start_network(seed, 6, 8);
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}");
        sim.kill(0);
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed} after the founder's death");
        for _ in 0..8 {
            sim.join(Config::default().with_subgroup_size(8), &[1, 2]);
        }
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed} after growing on");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let run = |seed| {
        let mut sim = start_network(seed, 20, 6);
        sim.run(Duration::from_secs(20));
        sim.kill(3);
        sim.run(Duration::from_secs(20));
        sim.trace()
    };
    assert_eq!(run(7), run(7));
    assert_ne!(run(7), run(8));
}

#[test]
fn a_member_that_leaves_hands_over_its_range() {
    for (seed, n) in [(50, 2), (51, 4), (52, 12), (53, 24)] {
        let mut sim = start_network(seed, n, 8);
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}");
        let leaver = sim.draw(n) as u32;
        sim.command(leaver, |token| Command::Leave { token });
        let others = |sim: &Simulation| sim.living().into_iter().filter(|peer| *peer != leaver).collect::<Vec<_>>();
        let whole = |sim: &Simulation| {
            sim.node(leaver).ring().range().is_none()
                && others(sim).iter().all(|peer| sim.node(*peer).ring().is_member())
                && (0..64u32).all(|nth| {
                    let address = OverlayAddr::hash(&[&nth.to_le_bytes()]);
                    let owns = |peer: &&u32| sim.node(**peer).ring().ownership(address) == Ownership::Yes;
                    others(sim).iter().filter(owns).count() == 1
                })
        };
        assert!(sim.run_until(Duration::from_secs(10), whole), "seed {seed}");
    }
}

/// Only its neighbours hear that a member leaves. The others learn it from the first frame that they send there.
#[test]
fn newcomers_join_through_a_member_whose_finger_has_left() {
    for seed in seeds(54..58) {
        let config = Config::default().with_subgroups(false);
        let mut sim = start_network_with(seed, 40, config.clone());
        // Older members rarely ask for fingers.
        sim.run(Duration::from_secs(1_200));
        let are_neighbours = |one: u32, other: u32| {
            let lists = |one: u32, other| sim.node(one).ring().successors().iter().any(|it| it.contact.peer == other);
            lists(one, other) || lists(other, one)
        };
        let list_fingers = |peer: u32| sim.node(peer).fingers().iter().map(move |finger| (peer, finger.clone()));
        let (member, finger) = (sim.living().into_iter().flat_map(list_fingers))
            .filter(|(peer, finger)| !are_neighbours(*peer, finger.contact.peer))
            .max_by_key(|(_, finger)| finger.level)
            .expect("a member has a distant finger");
        let leaver = finger.contact.peer;
        let has_finger = |sim: &Simulation| sim.node(member).fingers().iter().any(|it| it.contact.peer == leaver);
        // It must be the only finger of its level, so that routes use it.
        let others = sim.node(member).fingers().iter().filter(|it| it.level == finger.level);
        for leaver in others.map(|it| it.contact.peer).collect::<Vec<_>>() {
            sim.command(leaver, |token| Command::Leave { token });
            assert!(sim.run_until(Duration::from_secs(10), |sim| sim.node(leaver).ring().me().is_none()));
        }
        assert!(has_finger(&sim), "seed {seed}");
        for nth in 0..12 {
            // Every second newcomer also asks the leaver. It gets the same notice, and must still join.
            let newcomer = sim.join(config.clone(), &[member, leaver][..1 + nth % 2]);
            let has_joined = |sim: &Simulation| sim.node(newcomer).ring().successors().len() > 1;
            assert!(sim.run_until(Duration::from_secs(10), has_joined), "seed {seed}, newcomer {nth}");
        }
        assert!(!has_finger(&sim), "seed {seed}");
    }
}

/// The route of a message at this moment, until it arrives or loops.
fn find_route(sim: &Simulation, from: u32, target: OverlayAddr) -> (Vec<u32>, bool) {
    let mut passed = vec![from];
    loop {
        let node = sim.node(*passed.last().unwrap());
        match node.ring().route(target, node.fingers()) {
            Hop::Here => return (passed, true),
            Hop::Next(next) if !passed.contains(&next.peer) => passed.push(next.peer),
            Hop::Next(next) => {
                passed.push(next.peer);
                return (passed, false);
            }
            Hop::Nowhere => return (passed, false),
        }
    }
}

/// After a join, members may briefly pass messages for the newcomer back and forth, until all that should list it do.
#[test]
fn few_messages_loop_after_many_joins() {
    let (mut circles, mut ways, mut longest) = (0, 0, Duration::ZERO);
    for seed in seeds(60..120) {
        let mut sim = Simulation::new(seed, Conditions::default());
        let config = Config::default().with_subgroups(false);
        for nth in 0..16 {
            let peer = sim.join(config.clone(), &[0][..nth.min(1)]);
            assert!(sim.run_until(Duration::from_secs(20), |sim| sim.node(peer).ring().is_member()));
        }
        let since = sim.now();
        for _ in 0..40 {
            for (from, to) in (0..16).flat_map(|from| (0..16).map(move |to| (from, to))) {
                let target = sim.node(to).ring().me().unwrap().address;
                let (passed, arrived) = find_route(&sim, from, target);
                ways += 1;
                if !arrived {
                    let after = sim.now().since(since);
                    assert!(after < Duration::from_secs(3), "seed {seed}: {passed:?} to {to} after {after:?}");
                    circles += 1;
                    longest = longest.max(after);
                }
            }
            sim.run(Duration::from_millis(100));
        }
    }
    println!("{circles} of {ways} ways end in a circle, none later than {longest:?} after the last join");
    assert!(circles * 1_000 < ways);
}

/// A finger is short if the peer that answered had no fingers itself. Young members replace one finger each half minute, until routes
/// are as long as over an ideal ring (design D6, `tests/sim/hops.rs`).
#[test]
#[ignore = "runs in .ci/long-tests"]
fn minutes_after_many_joins_routes_have_their_expected_length() {
    for (n, expected) in [(64, 2.62), (256, 3.99)] {
        let (mut hops, mut ways) = (0, 0);
        for seed in all_seeds(120..124) {
            let mut sim = start_network_with(seed, n, Config::default().with_subgroups(false));
            assert!(sim.run_until(Duration::from_secs(120), is_ideal), "seed {seed}, {n} hosts");
            sim.run(Duration::from_secs(600));
            for nth in 0..5_000u32 {
                let from = nth % n as u32;
                let (passed, arrived) = find_route(&sim, from, OverlayAddr::hash(&[&nth.to_le_bytes()]));
                assert!(arrived, "seed {seed}: {passed:?}");
                hops += passed.len() - 1;
                ways += 1;
            }
        }
        let mean = hops as f64 / f64::from(ways);
        println!("{n} hosts: {mean:.2} hops, {expected} expected");
        assert!((mean / expected - 1.0).abs() < 0.05, "{n} hosts: {mean:.2} hops, {expected} expected");
    }
}

/// A read of the store races three owners, which lie a third of the ring apart.
#[test]
#[ignore = "runs in .ci/long-tests"]
fn programs_among_256_members_mostly_reach_a_copy_in_two_hops() {
    const PORT: u16 = 2_000;

    // Half of the programs start before the ring is vast.
    let mut sim = Simulation::new(125, Conditions::default());
    for nth in 0..256 {
        let peer = sim.join(Config::default().with_subgroups(false), &[0][..nth.min(1)]);
        sim.command(peer, |_| Command::SetHandler { port: PORT, kind: HandlerKind::RequestReceiver, on: true });
        assert!(sim.run_until(Duration::from_secs(20), |sim| sim.node(peer).ring().is_member()));
        sim.run(Duration::from_millis(500));
    }
    sim.run(Duration::from_secs(100));
    let mut members: Vec<_> = sim.living().into_iter().filter_map(|peer| sim.node(peer).address()).collect();
    members.sort();
    let mut near = 0;
    for nth in 0..2_000_u32 {
        let address = OverlayAddr::hash(&[&nth.to_le_bytes()]);
        let places = [0, 1, 2].map(|copy| address.offset(u128::MAX / 3 * copy));
        let owners = places.map(|place| members[members.partition_point(|member| *member < place) % members.len()]);
        near += u32::from(owners.iter().any(|owner| find_route(&sim, nth % 256, *owner).0.len() <= 3));
    }
    println!("{} % of the reads take at most two hops", near / 20);
    assert!(near > 1_000, "{near} of 2,000");
}
