//! If a peer dies silently, no request fails or waits long.

use super::*;
use neblo_protocol::interface::{Answer, Failure, Refusal};
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;

/// Starts a network with a publisher and a requester, whose stream has ended.
fn stream_once(seed: u64) -> Streaming {
    let mut once = start_stream(seed, 24, 8);
    let stream = *once.sim.streams().keys().last().unwrap();
    once.sim.end_stream(stream);
    once.sim.run(Duration::from_secs(8));
    once
}

/// A requester connects before anybody has noticed the death of a relay. Each relay of both paths dies in turn, including first relays.
///
/// The paths are repaired while the requester asks the leaders again.
#[test]
fn a_stream_opens_although_a_relay_has_just_vanished() {
    let (mut all, mut longest) = (0, Duration::ZERO);
    // With the last three seeds, the stream is refused several times before the publisher's leader hears of the broken path.
    for seed in all_seeds(900..912).chain([931, 948, 961]) {
        let mut nth = 0;
        loop {
            let Streaming { mut sim, requester, hit, relays, .. } = stream_once(seed);
            sim.vanish(relays[nth]);
            sim.run(Duration::from_millis(300));
            let began = sim.now();
            let answer = connect(&mut sim, requester, &hit);
            assert!(answer.is_ok(), "seed {seed}: {answer:?} without relay {nth} of {relays:?}");
            (all, longest) = (all + 1, longest.max(sim.now().since(began)));
            nth += 1;
            if nth == relays.len() {
                break;
            }
        }
    }
    println!("{all} relays vanished, a stream after {longest:?} at most");
    // In a subgroup of eight, a path may pass one relay three times and then break in three places.
    assert!(all > 40 && longest < Duration::from_secs(15), "{all}, {longest:?}");
}

/// The requester stops after a few attempts.
#[test]
fn connecting_to_a_vanished_publisher_fails_in_time() {
    for seed in seeds(920..926) {
        let Streaming { mut sim, publisher, requester, hit, .. } = stream_once(seed);
        sim.vanish(publisher);
        let ups = std::rc::Rc::new(std::cell::Cell::new(0));
        let seen = ups.clone();
        sim.watch_frames(move |sent| {
            if sent.from == requester && matches!(sent.frame, Frame::Path(PathMessage::Up(_))) {
                seen.set(seen.get() + 1);
            }
        });
        let began = sim.now();
        let answer = connect(&mut sim, requester, &hit);
        let took = sim.now().since(began);
        let known = [Failure::Gone, Failure::TimedOut, Failure::StreamRefused(Refusal::Unreachable)];
        let Err(Answer::Failed(failure)) = &answer else { panic!("seed {seed}: {answer:?}") };
        assert!(known.contains(failure) && took <= Duration::from_secs(16), "seed {seed}: {failure:?} after {took:?}");
        // This includes renewals and records that it relays.
        assert!(ups.get() < 40, "seed {seed}: {}", ups.get());
    }
}

/// A guest may hear of the new leader before it notices the death of the old one. It must remain a guest, because it is still on the
/// list. Otherwise it would refuse every member that picks it as first relay.
#[test]
fn a_guest_on_the_list_of_a_new_leader_relays_for_it() {
    let mut guests = 0;
    for seed in all_seeds(940..956) {
        let mut sim = start_ready_network(seed, 24, 8);
        let all = leaders(&sim);
        for leader in &all {
            announce(&mut sim, *leader, b"of a leader");
        }
        sim.run(Duration::from_secs(10));
        // A leader that has another one as its guest.
        let led_by = |peer: &u32| Some(sim.node(*peer).subgroups().guest()?.leader()?.contact.peer);
        let Some(victim) = all.iter().find_map(led_by).filter(|leader| all.contains(leader)) else { continue };
        sim.vanish(victim);
        sim.run(Duration::from_secs(15));
        for leader in leaders(&sim) {
            let home = sim.node(leader).subgroups().home().unwrap();
            for guest in home.list.members.iter().filter(|member| member.guest).map(|member| member.contact.peer) {
                let at = sim.node(guest).subgroups().guest().map(|guest| guest.subgroup());
                assert_eq!(at, Some(home.subgroup()), "seed {seed}: {guest} on the list of {leader} after {victim}");
                guests += 1;
            }
        }
    }
    assert!(guests > 10, "{guests}");
}
