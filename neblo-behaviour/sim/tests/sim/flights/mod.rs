//! Hidden messages enter the ring at the exit of a flight.

mod clients;
mod limits;
mod roles;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use neblo_protocol::OverlayAddr;
use neblo_protocol::flight::{Advert, Flight, FlightMessage};
use neblo_protocol::interface::{Answer, Command, Event, ExitCall, Failure, HandlerKind, Recipients};
use neblo_protocol::messaging::MessagingMessage;
use neblo_protocol::node::{Frame, Input};
use neblo_protocol::seal::Keys;
use neblo_sim::StandInKeys;

use super::messaging::{PORT, WAIT, find_owner, set_handler, start_ring, wait_result};
use super::*;

/// Time in which all nodes find their neighbours.
const SETTLING: Duration = Duration::from_secs(5);

/// A frame that has carried a message one hop further.
#[derive(Clone, Debug)]
struct Hop {
    from: u32,
    to: u32,
    /// `None` on the ring, where the message is readable.
    flight: Option<Flight>,
}

fn watch_hops(sim: &mut Simulation) -> Rc<RefCell<Vec<Hop>>> {
    let hops = Rc::<RefCell<Vec<Hop>>>::default();
    let seen = hops.clone();
    sim.watch_frames(move |sent| {
        let flight = match sent.frame {
            Frame::Flight(FlightMessage::Flight(flight)) => Some(flight.clone()),
            Frame::Messaging(MessagingMessage::Request(request)) if request.port == PORT => None,
            _ => return,
        };
        seen.borrow_mut().push(Hop { from: sent.from, to: sent.to, flight });
    });
    hops
}

fn start_settled_ring(seed: u64, count: usize) -> Simulation {
    let mut sim = start_ring(seed, count, Config::default());
    sim.run(SETTLING);
    sim
}

fn name_address(number: usize) -> OverlayAddr {
    OverlayAddr::hash(&[&number.to_le_bytes()])
}

fn start_request(sim: &mut Simulation, asker: u32, copies: u8, to: OverlayAddr, allow_weak: bool) -> u64 {
    let (recipients, payload) = (Recipients::First(copies), b"question".to_vec());
    sim.command(asker, |token| Command::RequestHidden {
        token,
        recipients,
        port: PORT,
        to,
        payload,
        timeout: WAIT,
        allow_weak,
    })
}

fn ask(sim: &mut Simulation, asker: u32, to: OverlayAddr) -> Result<Vec<u8>, Failure> {
    let token = start_request(sim, asker, 1, to, false);
    wait_result(sim, asker, token)
}

fn count_flights(hops: &[Hop]) -> usize {
    hops.iter().filter(|hop| hop.flight.is_some()).count()
}

/// Lets a further host join and answer.
fn add_host(sim: &mut Simulation) -> u32 {
    let host = sim.join(Config::default().with_subgroups(false), &[0]);
    set_handler(sim, host, HandlerKind::RequestReceiver, true);
    host
}

#[test]
fn a_request_waits_for_four_nodes() {
    let mut sim = start_settled_ring(1, 3);
    let hops = watch_hops(&mut sim);
    assert_eq!(ask(&mut sim, 1, name_address(0)), Err(Failure::TooWeak { members: 3 }));
    let token = start_request(&mut sim, 1, 1, name_address(0), false);
    sim.run(Duration::from_secs(1));
    assert!(hops.borrow().is_empty());
    add_host(&mut sim);
    assert_eq!(wait_result(&mut sim, 1, token), Ok(b"question".to_vec()));
    assert!(hops.borrow()[0].flight.is_some());
}

#[test]
fn consent_lifts_the_wait_only_among_those_whom_it_names() {
    let mut sim = start_settled_ring(2, 2);
    sim.command(0, |_| Command::AllowWeak);
    assert!(ask(&mut sim, 0, name_address(0)).is_ok());
    add_host(&mut sim);
    sim.run(SETTLING);
    assert_eq!(ask(&mut sim, 0, name_address(0)), Err(Failure::TooWeak { members: 3 }));
    let token = start_request(&mut sim, 0, 1, name_address(0), true);
    assert!(wait_result(&mut sim, 0, token).is_ok());
}

#[test]
fn a_request_that_allows_weak_anonymity_hides_in_a_ring_that_it_wakes() {
    let mut sim = start_network_with(3, 12, Config::default().with_subgroups(false));
    sim.run(SETTLING);
    let hops = watch_hops(&mut sim);
    let token = start_request(&mut sim, 5, 1, name_address(0), true);
    assert_eq!(wait_result(&mut sim, 5, token), Err(Failure::NoReceiver));
    assert!(hops.borrow()[0].flight.is_some());
}

#[test]
fn a_ring_that_no_program_uses_sends_no_advert() {
    let mut sim = Simulation::new(4, Conditions::default());
    sim.watch_frames(|sent| assert!(!matches!(sent.frame, Frame::Flight(_))));
    grow(&mut sim, 12, &Config::default());
    sim.run(SETTLING);
}

#[test]
fn a_node_without_flights_is_named_and_carries_none() {
    let mut sim = start_network_with(5, 4, Config::default().with_subgroups(false));
    sim.run(SETTLING);
    let outdated = 3;
    sim.filter_frames(move |sent| !matches!(sent.frame, Frame::Flight(_)) || ![sent.from, sent.to].contains(&outdated));
    for host in 0..outdated {
        sim.hand_in(host, Input::LacksFlights(outdated));
    }
    for host in sim.living() {
        set_handler(&mut sim, host, HandlerKind::RequestReceiver, true);
    }
    let hops = watch_hops(&mut sim);
    assert_eq!(ask(&mut sim, 0, name_address(0)), Err(Failure::OutdatedPeers));
    assert!(hops.borrow().is_empty());
    assert!(sim.events().iter().any(|(_, host, event)| *host == 0 && matches!(event, Event::MustUpgrade(3))));

    add_host(&mut sim);
    sim.run(SETTLING);
    let its_address = sim.node(outdated).address().unwrap();
    for _ in 0..20 {
        assert!(ask(&mut sim, 0, its_address).is_ok());
    }
    assert!(hops.borrow().iter().all(|hop| hop.flight.is_none() || hop.to != outdated));
}

#[test]
fn a_request_outlasts_the_death_of_any_hop() {
    for (seed, position) in [0, 1, 2].into_iter().enumerate() {
        let mut sim = start_settled_ring(10 + seed as u64, 8);
        let to = sim.node(0).address().unwrap();
        let hops = watch_hops(&mut sim);
        let (token, hop) = loop {
            hops.borrow_mut().clear();
            let token = start_request(&mut sim, 0, 1, to, false);
            let end = sim.now() + WAIT;
            while count_flights(&hops.borrow()) <= position && sim.answers(0, token).is_empty() && sim.step(end) {}
            let hop = hops.borrow().get(position).filter(|hop| hop.flight.is_some() && hop.to != 0).cloned();
            match hop {
                Some(hop) => break (token, hop),
                None => assert!(wait_result(&mut sim, 0, token).is_ok()),
            }
        };
        sim.kill(hop.to);
        assert!(wait_result(&mut sim, 0, token).is_ok(), "hop {position}");
    }
}

#[test]
fn an_exit_that_uses_onions_returns_the_answer() {
    let mut sim = start_ring(6, 20, Config::default().with_return_way(ReturnWay::Onions));
    for number in 0..40 {
        assert!(ask(&mut sim, 0, name_address(number)).is_ok());
    }
}

#[test]
fn a_repeated_flight_gets_nowhere() {
    let mut sim = start_settled_ring(7, 6);
    let hops = watch_hops(&mut sim);
    for number in 0..10 {
        assert!(ask(&mut sim, 0, name_address(number)).is_ok());
    }
    sim.take_events();
    for hop in hops.take() {
        if let Some(flight) = hop.flight {
            sim.inject(hop.from, hop.to, Frame::Flight(FlightMessage::Flight(flight)));
        }
    }
    sim.run(WAIT);
    assert!(hops.borrow().is_empty());
    assert!(sim.events().iter().all(|(_, _, event)| !matches!(event, Event::Asked { .. })));
}

#[test]
fn a_key_that_only_the_sender_has_got_is_not_used() {
    let mut sim = start_ring(8, 6, Config::default());
    let advert = Rc::<RefCell<Option<Advert<u32>>>>::default();
    let last = advert.clone();
    sim.watch_frames(move |sent| {
        if let (1, 0, Frame::Flight(FlightMessage::Advert(advert))) = (sent.from, sent.to, sent.frame) {
            last.replace(Some(advert.clone()));
        }
    });
    sim.run(SETTLING);
    let hops = watch_hops(&mut sim);
    let carries_flights = |sim: &mut Simulation| {
        for number in 0..30 {
            assert!(ask(sim, 0, name_address(number)).is_ok());
        }
        hops.take().iter().any(|hop| hop.flight.is_some() && hop.to == 1)
    };
    assert!(carries_flights(&mut sim));
    sim.inject(1, 0, Frame::Flight(FlightMessage::Advert(Advert { key: [7; 32], ..advert.take().unwrap() })));
    sim.run(SETTLING);
    assert!(!carries_flights(&mut sim));
}

#[test]
fn two_flights_of_one_sender_share_no_id_and_no_slot_and_look_alike_at_each_hop() {
    let mut sim = start_settled_ring(9, 5);
    let hops = watch_hops(&mut sim);
    let (mut ids, mut slots, mut sizes) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for _ in 0..50 {
        assert!(ask(&mut sim, 0, name_address(0)).is_ok());
        for flight in hops.take().into_iter().filter_map(|hop| hop.flight) {
            assert!(ids.insert(flight.id) && slots.insert(flight.slots[0].clone()));
            sizes.insert((flight.slots.iter().map(|slot| slot.len()).collect::<Vec<_>>(), flight.cargo.len()));
        }
    }
    assert_eq!(sizes.len(), 1);
}

#[test]
fn calls_to_any_chosen_exit_take_the_same_relays_and_get_their_answer() {
    let mut sim = start_settled_ring(14, 30);
    sim.set_application(Box::new(|host: u32, event: &Event<u32>| {
        let Event::ExitCalled { flight, payload } = event else { return None };
        let payload = [payload.as_slice(), &[host as u8]].concat();
        Some(vec![(Duration::ZERO, Command::AnswerExitCall { flight: *flight, payload })])
    }));
    for host in sim.living() {
        sim.command(host, |_| Command::SetExitService { secret: Some([host as u8; 32]) });
    }
    let hops = watch_hops(&mut sim);
    for seed in 0..40 {
        let mut relays = BTreeSet::new();
        for exit in sim.living() {
            let key = StandInKeys::new(exit).public(&[exit as u8; 32]);
            let call = ExitCall {
                exit: contact(exit),
                key,
                relay_seed: [seed; 32],
                payload: vec![seed],
                wait: WAIT,
                allow_weak: false,
            };
            let token = sim.command(0, |token| Command::CallExit { token, call: Box::new(call) });
            assert_eq!(wait_result(&mut sim, 0, token), Ok(vec![seed, exit as u8]));
            relays.extend(hops.take().iter().map(|hop| hop.from));
        }
        assert!(relays.len() <= 3, "{relays:?}");
    }
}

#[test]
fn a_message_reaches_each_of_its_owners_once() {
    let mut sim = start_settled_ring(13, 20);
    let (recipients, to, payload) = (Recipients::First(8), name_address(0), b"news".to_vec());
    let token = sim.command(3, |token| Command::SendHidden {
        token,
        recipients,
        port: PORT,
        to,
        payload,
        timeout: WAIT,
        allow_weak: false,
    });
    sim.run(WAIT);
    assert!(matches!(sim.answers(3, token), [Answer::Response(_)]));
    let mut delivered = Vec::new();
    for (_, host, event) in sim.events() {
        if let Event::Delivered { copy, .. } = event {
            assert_eq!(*host, find_owner(&sim, neblo_protocol::messaging::placement(to, *copy)));
            delivered.push(*copy);
        }
    }
    delivered.sort_unstable();
    assert_eq!(delivered, Vec::from_iter(0..8));
}
