//! What a hop cannot open, what it refuses to carry, how many must show its key, and what a message waits for.

use neblo_protocol::flight::Cargo;
use neblo_protocol::interface::Consent;

use super::*;

/// Asks once, and returns the first flight with the cargo of the first reply.
fn record_call(sim: &mut Simulation) -> (Flight, Cargo) {
    let seen = Rc::<RefCell<(Option<Flight>, Option<Cargo>)>>::default();
    let first = seen.clone();
    sim.watch_frames(move |sent| match sent.frame {
        Frame::Flight(FlightMessage::Flight(flight)) => _ = first.borrow_mut().0.get_or_insert(flight.clone()),
        Frame::Flight(FlightMessage::Reply(reply)) => _ = first.borrow_mut().1.get_or_insert(reply.cargo.clone()),
        _ => {}
    });
    assert!(ask(sim, 0, name_address(0)).is_ok());
    let (flight, reply) = seen.take();
    (flight.unwrap(), reply.unwrap())
}

/// The simulator's seals hide nothing, so the keys stand somewhere in the slots.
fn has_key_for(flight: &Flight, cargo: &Cargo) -> bool {
    let keys = StandInKeys::new(0);
    let mut candidates = flight.slots.iter().flat_map(|slot| slot.array_windows());
    candidates.any(|key| keys.decrypt(key, cargo).is_some())
}

#[test]
fn the_keys_of_one_flight_open_neither_the_cargo_nor_the_reply_of_another() {
    let mut sim = start_settled_ring(20, 5);
    let (earlier, _) = record_call(&mut sim);
    let (flight, reply) = record_call(&mut sim);
    assert!(has_key_for(&flight, &flight.cargo) && has_key_for(&flight, &reply));
    assert!(!has_key_for(&earlier, &flight.cargo), "the cargo");
    assert!(!has_key_for(&earlier, &reply), "the reply");
}

#[test]
fn a_hop_takes_the_flights_of_a_neighbour_at_a_limited_rate() {
    let mut sim = start_ring(21, 4, Config::default().with_carry_rate(4_096));
    sim.run(SETTLING);
    let overloads = Rc::<RefCell<Vec<bool>>>::default();
    let seen = overloads.clone();
    sim.watch_frames(move |sent| {
        if let Frame::Flight(FlightMessage::Lost(lost)) = sent.frame {
            seen.borrow_mut().push(lost.is_overloaded);
        }
    });
    for (from, id) in [(1, 1), (1, 2), (2, 3)] {
        let flight = Flight { id: Some(id), slots: Default::default(), cargo: Cargo::default() };
        sim.inject(from, 0, Frame::Flight(FlightMessage::Flight(flight)));
    }
    sim.run(Duration::from_millis(100));
    assert_eq!(*overloads.borrow(), [false, true, false]);
}

/// It knows the sender, so it must not read the request as a forwarder.
#[test]
fn the_first_relay_of_a_flight_does_not_forward_its_request() {
    let mut sim = start_settled_ring(25, 20);
    let hops = watch_hops(&mut sim);
    let mut forwarded = 0;
    for number in 0..300 {
        let to = name_address(number);
        assert!(ask(&mut sim, 0, to).is_ok());
        let hops = hops.take();
        // A shorter flight may have begun with its sender as the first relay.
        if count_flights(&hops) != 3 {
            continue;
        }
        let owner = find_owner(&sim, to);
        for hop in hops.iter().filter(|hop| hop.flight.is_none() && hop.to != owner) {
            assert_ne!(hop.to, hops[0].to, "request {number}");
            forwarded += 1;
        }
    }
    assert!(forwarded > 50, "{forwarded}");
}

#[test]
fn one_accomplice_is_no_proof_of_a_neighbours_key() {
    let (sender, marker, accomplice) = (0, 1, 2);
    let mut sim = start_ring(22, 6, Config::default());
    let advert = Rc::<RefCell<Option<Advert<u32>>>>::default();
    let last = advert.clone();
    sim.watch_frames(move |sent| {
        if let Frame::Flight(FlightMessage::Advert(advert)) = sent.frame
            && sent.from == marker
        {
            last.replace(Some(advert.clone()));
        }
    });
    sim.run(SETTLING);
    let marked = Advert { key: [7; 32], ..advert.take().unwrap() };
    let mut is_used_after_showing = |members: &[u32]| {
        for member in members {
            sim.inject(marker, *member, Frame::Flight(FlightMessage::Advert(marked.clone())));
        }
        sim.run(SETTLING);
        let hops = watch_hops(&mut sim);
        for number in 0..30 {
            start_request(&mut sim, sender, 1, name_address(number), false);
            sim.run(Duration::from_millis(100));
        }
        hops.take().iter().any(|hop| hop.flight.is_some() && hop.to == marker)
    };
    assert!(!is_used_after_showing(&[sender, accomplice]));
    assert!(is_used_after_showing(&[3]));
}

/// Each further first relay would be one more member who sees the sender.
#[test]
fn requests_that_begin_together_share_their_relays() {
    let mut sim = start_settled_ring(23, 8);
    let hops = watch_hops(&mut sim);
    for number in 0..8 {
        start_request(&mut sim, 0, 1, name_address(number), false);
    }
    sim.run(Duration::from_secs(1));
    let senders: BTreeSet<_> = hops.borrow().iter().filter(|hop| hop.flight.is_some()).map(|hop| hop.from).collect();
    assert!((1..=3).contains(&senders.len()), "{senders:?}");
}

/// Until then, nobody seems to be online whom the consent does not name.
#[test]
fn a_consent_lets_no_request_go_before_its_node_has_a_member_list() {
    let mut sim = start_network_with(24, 2, Config::default());
    sim.run(SETTLING);
    let newcomer = 2;
    sim.filter_frames(move |sent| !matches!(sent.frame, Frame::Subgroup(_)) || sent.to != newcomer);
    assert_eq!(sim.join(Config::default(), &[0]), newcomer);
    sim.command(newcomer, |_| Command::SetConsent { consent: Consent::default() });
    assert!(sim.run_until(WAIT, |sim| sim.node(newcomer).address().is_some()));
    let (hops, to) = (watch_hops(&mut sim), sim.node(0).address().unwrap());
    for allow_weak in [false, true] {
        start_request(&mut sim, newcomer, 1, to, allow_weak);
        sim.run(Duration::from_secs(1));
        assert!(sim.node(newcomer).subgroups().home().is_none());
        assert_eq!(!hops.borrow().is_empty(), allow_weak);
    }
}
