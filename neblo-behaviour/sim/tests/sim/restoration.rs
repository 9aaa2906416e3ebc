//! Path repair without the owner (design D11; paths paper §3.1, §4).

use super::*;
use neblo_protocol::interface::{Command, Event, Purpose};

fn has_lost_path(sim: &Simulation, peer: u32, since: usize) -> bool {
    sim.events()[since..].iter().any(|(_, at, event)| *at == peer && matches!(event, Event::PathLost(_)))
}

/// Kills one relay of a stream in each run. Only owners can replace first relays, so those stay alive. So do both owners, which a path
/// may pass.
#[test]
fn behind_a_dead_relay_the_path_is_repaired_without_its_owner() {
    let (mut repaired, mut rebuilt) = (0, 0);
    for seed in all_seeds(300..340) {
        let Streaming { mut sim, publisher, requester, hit, hops, .. } = start_stream(seed, 24, 8);
        let firsts = [hops[1], hops[hops.len() - 2]];
        let home = |peer: u32| sim.node(peer).subgroups().home().unwrap().subgroup();
        // Only the publisher's path lies in its own subgroup.
        let between = &hops[1..hops.len() - 1];
        let candidates: Vec<_> = between
            .iter()
            .filter(|hop| home(**hop) == home(publisher))
            .filter(|hop| !firsts.contains(hop) && **hop != publisher && **hop != requester)
            .copied()
            .collect();
        let Some(victim) = candidates.first().copied() else { continue };
        let once = hops.iter().filter(|hop| **hop == victim).count() == 1;
        if !once {
            continue;
        }
        let since = sim.events().len();
        sim.kill(victim);
        let took = connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(5));
        let again = sim.streams().values().last().unwrap().hops.clone();
        // Path setup, answer, registration and stream take the new path in turn, at up to 60 ms a hop. Longer paths therefore take
        // longer.
        let long = Duration::from_millis(150) * again.len() as u32;
        assert!(took < long.max(Duration::from_secs(3)), "seed {seed}: {took:?} over {} hops", again.len());
        assert!(!again.contains(&victim), "seed {seed}");
        assert_eq!(again[again.len() - 2], hops[hops.len() - 2], "seed {seed}: the first relay stays");
        match has_lost_path(&sim, publisher, since) {
            true => rebuilt += 1,
            false => repaired += 1,
        }
        // The registration moves to the path's new end, so lookups still find it.
        let (hits, ..) = look_up(&mut sim, requester, b"picture");
        assert_eq!(hits.len(), 1, "seed {seed}");
    }
    println!("{repaired} repaired behind the break, {rebuilt} rebuilt by their owner");
    assert!(repaired >= 10 && rebuilt * 5 <= repaired, "{repaired} repaired, {rebuilt} rebuilt");
}

/// Relays die one after another, and the publisher does nothing. There are enough repair values for all of them.
#[test]
fn a_path_survives_the_death_of_one_relay_after_another() {
    for seed in seeds(340..346) {
        let Streaming { mut sim, publisher, requester, hit, .. } = start_stream(seed, 24, 8);
        for _ in 0..4 {
            let hops = sim.streams().values().last().unwrap().hops.clone();
            let spared = [requester, publisher, hops[1], hops[hops.len() - 2]];
            let victim = hops.iter().find(|hop| !spared.contains(hop)).copied();
            let Some(victim) = victim else { break };
            sim.kill(victim);
            connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(5));
            sim.run(Duration::from_secs(1));
        }
    }
}

#[test]
fn both_last_relays_die_at_once() {
    for seed in seeds(350..358) {
        let Streaming { mut sim, publisher, requester, hit, hops, .. } = start_stream(seed, 24, 8);
        let home = sim.node(publisher).subgroups().home().unwrap().subgroup();
        let at_home = |peer: u32| sim.node(peer).subgroups().home().unwrap().subgroup() == home;
        // The link between the two subgroups.
        let Some(over) = hops.windows(2).find(|link| !at_home(link[0]) && at_home(link[1])) else { continue };
        let over = over.to_vec();
        if over.iter().any(|last| [requester, publisher].contains(last)) {
            continue;
        }
        for last in over {
            sim.kill(last);
        }
        connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(6));
    }
}

#[test]
fn after_a_relay_left_another_stream_opens_at_once() {
    for seed in seeds(370..378) {
        let Streaming { mut sim, publisher, requester, hit, hops, .. } = start_stream(seed, 24, 8);
        let between = hops[1..hops.len() - 1].iter().find(|hop| ![requester, publisher].contains(hop));
        let Some(leaver) = between.copied() else { continue };
        let token = sim.command(leaver, |token| Command::Leave { token });
        assert!(sim.run_until(Duration::from_secs(20), |sim| !sim.answers(leaver, token).is_empty()));
        sim.kill(leaver);
        connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(3));
    }
}

#[test]
fn a_first_relay_that_dies_is_replaced_by_a_spare() {
    for seed in seeds(380..386) {
        let Streaming { mut sim, publisher, requester, hit, hops, .. } = start_stream(seed, 24, 8);
        for victim in [hops[1], hops[hops.len() - 2]] {
            if [requester, publisher].contains(&victim) || !sim.living().contains(&victim) {
                continue;
            }
            let spares = |peer: u32, sim: &Simulation| sim.node(peer).paths().first_relays().all();
            let (of_requester, of_publisher) = (spares(requester, &sim), spares(publisher, &sim));
            sim.kill(victim);
            connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(4));
            let again = sim.streams().values().last().unwrap().hops.clone();
            assert!(of_requester.iter().any(|(_, spare)| *spare == again[1]), "seed {seed}");
            assert!(of_publisher.iter().any(|(_, spare)| *spare == again[again.len() - 2]), "seed {seed}");
        }
    }
}

/// A restarted node keeps its first relays and publications, because the application stores them.
#[test]
fn publisher_and_requester_restart() {
    for seed in seeds(390..394) {
        let Streaming { mut sim, publisher, requester, hit, .. } = start_stream(seed, 24, 8);
        let config = Config::default().with_subgroup_size(8);
        for peer in [publisher, requester] {
            let relays = sim.node(peer).paths().first_relays().all();
            sim.restart(peer, config.clone());
            let kept = relays.clone();
            sim.command(peer, |_| Command::PreferRelays { relays: kept });
            let known = vec![contact(0)];
            sim.command(peer, |token| Command::Subscribe { token, known });
            let ready = |sim: &Simulation| sim.node(peer).is_ready(Purpose::Publishing);
            // If all other subgroups are full it may create one, and closes it again when nobody joins.
            assert!(sim.run_until(Duration::from_secs(90), ready), "seed {seed}");
            let began = sim.now();
            if peer == publisher {
                announce(&mut sim, publisher, b"picture");
            }
            loop {
                let (hits, ..) = look_up(&mut sim, requester, b"picture");
                let took = sim.now().since(began);
                assert!(took < Duration::from_secs(30), "seed {seed}: {took:?}");
                // For some seconds, lookups may still find announcements from before the restart.
                let same = hits.iter().filter(|other| other.id() == hit.id());
                if same.into_iter().any(|hit| connect(&mut sim, requester, hit).is_ok()) {
                    break;
                }
                sim.run(Duration::from_millis(500));
            }
            let first = sim.node(peer).paths().first_link(Purpose::Publishing).unwrap().0;
            let home = sim.node(peer).subgroups().home().unwrap().subgroup();
            if relays.iter().any(|(subgroup, relay)| *subgroup == home && sim.living().contains(relay)) {
                assert!(relays.contains(&(home, first)), "seed {seed}: {first} of {relays:?}");
            }
        }
    }
}

#[test]
fn a_download_survives_the_death_of_the_publishers_leader() {
    for seed in seeds(395..399) {
        let Streaming { mut sim, publisher, requester, hit, .. } = start_stream(seed, 24, 8);
        let leader = sim.node(publisher).subgroups().home().unwrap().leader().unwrap().contact.peer;
        sim.kill(leader);
        // The stream does not pass the leader, so it continues.
        sim.run(Duration::from_secs(2));
        assert!(!sim.streams().values().last().unwrap().ended, "seed {seed}");
        let began = sim.now();
        loop {
            let (hits, ..) = look_up(&mut sim, requester, b"picture");
            if hits.iter().any(|other| other.id() == hit.id() && connect(&mut sim, requester, other).is_ok()) {
                break;
            }
            // A publisher that now leads publishes through another subgroup first. Requesters with an old hit wait for that.
            let most = if sim.node(publisher).subgroups().leads() { 20 } else { 5 };
            let took = sim.now().since(began);
            assert!(took < Duration::from_secs(most), "seed {seed}: {took:?}");
            sim.run(Duration::from_millis(500));
        }
    }
}

/// Over QUIC, only silence reveals a death. Any relay of the stream may die, including first relays.
#[test]
fn a_relay_that_vanishes_is_replaced_within_five_seconds() {
    let mut all = Vec::new();
    for seed in seeds(400..440) {
        let Streaming { mut sim, requester, hit, relays, .. } = start_stream(seed, 24, 8);
        let victim = relays[usize::try_from(seed).unwrap() % relays.len()];
        sim.vanish(victim);
        all.push(connect_within(&mut sim, seed, requester, &hit, Duration::from_secs(5)).as_millis());
    }
    all.sort_unstable();
    println!("connected again after {all:?} ms");
}

/// Relays of a stream die silently and return with the same identity, one after another. In this small network each soon relays the path
/// again.
#[test]
fn downloads_continue_while_relays_vanish_and_return() {
    relays_vanish_and_come_back_after(Duration::from_secs(4));
}

/// The same, but the relays return before anybody has noticed. They tell their peers that they have restarted.
#[test]
fn downloads_continue_when_relays_return_unnoticed() {
    relays_vanish_and_come_back_after(Duration::from_millis(500));
}

fn relays_vanish_and_come_back_after(away: Duration) {
    let (mut kills, mut longest) = (0, Duration::ZERO);
    for seed in seeds(500..516) {
        let mut sim = start_ready_network(seed, 16, 6);
        let (publisher, requester) = pick_strangers(&sim);
        for round in 0..4u8 {
            // A returned peer may move to another subgroup. One with too few members left is too weak (design D18).
            if sim.node(requester).subgroups().home().is_none_or(|home| home.list.members.len() <= 4) {
                break;
            }
            announce(&mut sim, publisher, &[b"picture".as_slice(), &[b'0' + round]].concat());
            sim.run(Duration::from_secs(2));
            let hit = |sim: &mut Simulation| {
                let (hits, ..) = look_up(sim, requester, b"picture");
                hits.into_iter().find(|hit| hit.payload.last() == Some(&(b'0' + round)))
            };
            let Some(hit) = hit(&mut sim) else { panic!("seed {seed}: not found in round {round}") };
            connect(&mut sim, requester, &hit).unwrap();
            sim.run(Duration::from_secs(1));
            let hops = sim.streams().values().last().unwrap().hops.clone();
            let relays: Vec<_> = hops.iter().copied().filter(|hop| ![publisher, requester].contains(hop)).collect();
            let victim = relays[sim.draw(relays.len())];
            sim.vanish(victim);
            let began = sim.now();
            let back = |sim: &mut Simulation| {
                sim.restart(victim, Config::default().with_subgroup_size(6));
                let known = vec![contact(publisher)];
                sim.command(victim, |token| Command::Subscribe { token, known });
            };
            let early = away < Duration::from_secs(1);
            if early {
                sim.run(away);
                back(&mut sim);
            }
            while connect(&mut sim, requester, &hit).is_err() {
                let took = sim.now().since(began);
                assert!(
                    took < Duration::from_secs(20),
                    "seed {seed}, round {round}: {took:?} after {victim} of {hops:?}"
                );
                sim.run(Duration::from_millis(100));
            }
            kills += 1;
            longest = longest.max(sim.now().since(began));
            if !early {
                sim.run(away);
                back(&mut sim);
            }
            sim.run(Duration::from_secs(6));
        }
    }
    println!("{kills} relays vanished for {away:?}: a stream again after {longest:?} at most");
}
