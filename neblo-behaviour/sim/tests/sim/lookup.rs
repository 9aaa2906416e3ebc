use super::*;
use neblo_protocol::interface::{Answer, Purpose};

/// New users start with this node, and it leads the others.
#[test]
fn the_leader_of_the_only_subgroup_publishes_and_searches() {
    for seed in seeds(1_550..1_554) {
        let mut sim = start_ready_network(seed, 6, 20);
        let [leader] = leaders(&sim)[..] else { panic!("seed {seed}: not one subgroup") };
        let member = sim.living().into_iter().find(|peer| *peer != leader).unwrap();
        announce(&mut sim, leader, b"a picture");
        announce(&mut sim, member, b"a song");
        sim.run(Duration::from_secs(4));
        for (requester, wanted) in [(member, &b"a picture"[..]), (leader, b"a song")] {
            let (hits, ..) = look_up(&mut sim, requester, wanted);
            assert_eq!(hits.len(), 1, "seed {seed}");
            connect(&mut sim, requester, &hits[0]).unwrap();
        }
    }
}

#[test]
fn a_search_waits_for_the_successor_of_a_leader_that_vanished() {
    for seed in seeds(220..232) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (publisher, requester) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(4));
        let leader = sim.node(publisher).subgroups().home().and_then(|home| home.leader()).unwrap().contact.peer;
        sim.vanish(leader);
        // Nobody has noticed the death yet, and the multicast reaches no successor.
        sim.run(Duration::from_millis(500));
        assert!(sim.living().into_iter().all(|peer| peer == leader || !is_next(&sim, peer, publisher)), "seed {seed}");
        let (hits, answered, asked) = look_up_for(&mut sim, requester, b"picture", Duration::from_secs(10));
        assert!(hits.iter().any(|hit| *hit.payload == *b"a picture"), "seed {seed}: {answered} of {asked}");
        assert_eq!(answered, asked, "seed {seed}");
    }
}

/// Whether `peer` leads the subgroup of `member`.
fn is_next(sim: &Simulation, peer: u32, member: u32) -> bool {
    let home = |peer: u32| sim.node(peer).subgroups().home().map(|home| home.subgroup());
    sim.node(peer).subgroups().leads() && home(peer) == home(member)
}

#[test]
fn a_publication_is_found_and_streamed_from_another_subgroup() {
    for seed in seeds(200..206) {
        let mut sim = start_ready_network(seed, 18, 6);
        let (publisher, requester) = pick_strangers(&sim);
        let token = announce(&mut sim, publisher, b"a holiday picture");
        assert!(sim.run_until(Duration::from_secs(5), |sim| !sim.answers(publisher, token).is_empty()));
        let Answer::Announced(id) = sim.answers(publisher, token)[0] else { panic!() };
        let (hits, answered, asked) = look_up(&mut sim, requester, b"holiday");
        let all = leaders(&sim).len() as u32;
        assert_eq!((hits.len(), answered, asked), (1, all, all), "seed {seed}");
        assert_eq!(hits[0].id(), id);
        connect(&mut sim, requester, &hits[0]).unwrap();
        let stream = sim.streams().values().find(|stream| stream.accepted == Some(id)).unwrap();
        assert_eq!((stream.hops[0], *stream.hops.last().unwrap()), (requester, publisher));
        // Both sides use a first relay, and no leader carries the stream.
        let between = &stream.hops[1..stream.hops.len() - 1];
        assert!(between.len() >= 2, "seed {seed}: {:?}", stream.hops);
        assert!(!between.iter().any(|hop| leaders(&sim).contains(hop)), "seed {seed}: {:?}", stream.hops);
    }
}

#[test]
fn the_multicast_brings_a_lookup_to_each_leader_once() {
    for seed in seeds(260..264) {
        let mut sim = start_ready_network(seed, 30, 6);
        // Soon after a change among the leaders, a lookup would ask them twice.
        sim.run(Duration::from_secs(5));
        let (requester, _) = pick_strangers(&sim);
        let delivered = |sim: &Simulation| sim.frames.get("multicast").copied().unwrap_or(0);
        let before = delivered(&sim);
        look_up(&mut sim, requester, b"anything");
        assert_eq!(delivered(&sim) - before, leaders(&sim).len() as u64 - 1, "seed {seed}");
    }
}

#[test]
fn a_leader_publishes_and_searches_as_a_guest() {
    let mut sim = start_ready_network(210, 18, 6);
    let leader = leaders(&sim)[1];
    let home = sim.node(leader).subgroups().home().unwrap().subgroup();
    let token = announce(&mut sim, leader, b"from a leader");
    assert!(sim.run_until(Duration::from_secs(15), |sim| !sim.answers(leader, token).is_empty()));
    assert!(matches!(sim.answers(leader, token)[0], Answer::Announced(_)), "{:?}", sim.answers(leader, token));
    let (hits, ..) = look_up(&mut sim, leader, b"from a");
    assert_eq!(hits.len(), 1);
    assert_ne!(hits[0].subgroup, home);
    let (one, other) = pick_strangers(&sim);
    for requester in [one, other] {
        connect(&mut sim, requester, &hits[0]).unwrap();
    }
}

#[test]
fn after_a_relay_dies_the_path_keeps_its_first_relay() {
    for seed in seeds(220..226) {
        let Streaming { mut sim, requester, hit, hops, relays, .. } = start_stream(seed, 18, 6);
        let victim = relays[sim.draw(relays.len())];
        sim.kill(victim);
        assert!(sim.streams().values().last().unwrap().ended);
        let mut tries = 0;
        let began = sim.now();
        while connect(&mut sim, requester, &hit).is_err() {
            tries += 1;
            assert!(tries < 20, "seed {seed}");
            sim.run(Duration::from_millis(200));
        }
        let took = sim.now().since(began);
        assert!(took < Duration::from_secs(5), "seed {seed}: {took:?}");
        let again = sim.streams().values().last().unwrap().hops.clone();
        assert!(!again.contains(&victim));
        if hops[1] != victim {
            assert_eq!(hops[1], again[1], "seed {seed}: the first relay has changed");
        }
    }
}

/// A stopped relay closes no connection, but its neighbours on the stream always notice.
///
/// This includes the last relays of the two paths, which only the stream connects. It also holds if the stream's path is gone.
#[test]
fn a_stream_over_a_relay_that_stops_ends_soon() {
    for seed in seeds(250..262) {
        let Streaming { mut sim, requester, hit, hops, relays, .. } = start_stream(seed, 18, 6);
        // Wait until the links count as idle again.
        sim.run(Duration::from_secs(20));
        // Both neighbours must watch the link, because one cannot tell the other side of a stopped relay.
        //
        // If a stream passes a host twice, the simulator only knows the last visit, so such hosts are skipped.
        let once = |peer: u32| hops.iter().filter(|hop| **hop == peer).count() == 1;
        for link in hops.windows(2) {
            for (one, other) in [(link[0], link[1]), (link[1], link[0])] {
                let mut watched = sim.node(one).paths().neighbours();
                let busy = watched.any(|(peer, _, busy)| peer == other && busy);
                assert!(busy || !once(one), "seed {seed}: {one} does not watch {other} of {hops:?}");
            }
        }
        let victim = relays[seed as usize % relays.len()];
        sim.freeze(victim, true);
        let ended = |sim: &Simulation| sim.streams().values().last().unwrap().ended;
        let began = sim.now();
        assert!(sim.run_until(Duration::from_secs(10), ended), "seed {seed}: {victim} of {hops:?}");
        let noticed = sim.now().since(began);
        assert!(noticed < Duration::from_millis(2_800), "seed {seed}: {noticed:?} for {victim} of {hops:?}");
        while connect(&mut sim, requester, &hit).is_err() {
            let took = sim.now().since(began);
            assert!(took < Duration::from_secs(8), "seed {seed}: {took:?} for {victim} of {hops:?}");
            sim.run(Duration::from_millis(200));
        }
        assert!(!sim.streams().values().last().unwrap().hops.contains(&victim));
    }
}

/// An ssh session may be silent for hours. Meanwhile, both ends replace their paths.
#[test]
fn a_silent_stream_outlives_its_paths() {
    for seed in seeds(256..258) {
        let mut sim = start_young_network(seed, 18, Config::default().with_subgroup_size(6));
        sim.keep_events(false);
        let (publisher, requester) = pick_strangers(&sim);
        let token = announce(&mut sim, publisher, b"picture");
        assert!(sim.run_until(Duration::from_secs(20), |sim| !sim.answers(publisher, token).is_empty()));
        let (hits, ..) = look_up(&mut sim, requester, b"picture");
        connect(&mut sim, requester, &hits[0]).unwrap();
        let first_link = |sim: &Simulation| sim.node(requester).paths().first_link(Purpose::Downloading);
        let before = first_link(&sim);
        sim.run(Duration::from_secs(4 * 3_600));
        assert_ne!(first_link(&sim), before, "seed {seed}: the path was never replaced");
        assert!(!sim.streams().values().last().unwrap().ended, "seed {seed}");
    }
}

#[test]
fn with_three_peers_publishing_is_refused_unless_weakness_is_allowed() {
    let mut sim = start_network(240, 3, 6);
    assert!(sim.run_until(Duration::from_secs(30), all_in_subgroups));
    sim.run(Duration::from_secs(5));
    let member = (0..3).find(|peer| !sim.node(*peer).subgroups().leads()).unwrap();
    // The leader of the only subgroup has no others to hide among.
    let leader = (0..3).find(|peer| sim.node(*peer).subgroups().leads() && sim.node(*peer).paths().has_view());
    for peer in [Some(member), leader].into_iter().flatten() {
        let token = announce(&mut sim, peer, b"x");
        sim.run(Duration::from_secs(1));
        assert!(matches!(sim.answers(peer, token), [Answer::Failed(_)]), "{:?}", sim.answers(peer, token));
    }
}
