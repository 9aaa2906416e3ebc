//! In a circle, flights count people, and go to no stranger.

use neblo_protocol::List;
use neblo_protocol::codec::to_bytes;
use neblo_protocol::flight::{CARGO_SIZES, Cargo, Flight, FlightMessage, Instruction, Relay, SLOT_SIZE, SLOTS, Slot};
use neblo_protocol::interface::{ExitCall, Failure, Recipients};
use neblo_protocol::node::Frame;
use neblo_protocol::seal::SEAL_OVERHEAD;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::leaders::list;
use crate::messaging::{PORT, WAIT, wait_result};

fn ask(sim: &mut Simulation, asker: u32) -> Result<Vec<u8>, Failure> {
    let token = sim.command(asker, |token| Command::RequestHidden {
        token,
        recipients: Recipients::First(1),
        port: PORT,
        to: OverlayAddr(1),
        payload: Vec::new(),
        timeout: WAIT,
        allow_weak: false,
    });
    wait_result(sim, asker, token)
}

#[test]
fn a_second_computer_is_no_fourth_person_for_a_flight() {
    let mut friends = Friends::gather(4_600, 3, Config::default());
    friends.invite(0, 1, 1);
    friends.wait_until_together(&[0, 1, 2, 3], 30);
    assert_eq!(ask(&mut friends.sim, 2), Err(Failure::TooWeak { members: 3 }));
    friends.invite(0, 3, 1);
    friends.wait_until_together(&[0, 1, 2, 3, 4], 30);
    friends.sim.run(Duration::from_secs(5));
    assert_eq!(ask(&mut friends.sim, 2), Err(Failure::NoReceiver));
}

#[test]
fn no_flight_leaves_for_an_exit_outside_the_circle() {
    let mut sim = Friends::gather(4_601, 4, Config::default()).sim;
    let stranger = sim.add(Config::default());
    assert_eq!(ask(&mut sim, 1), Err(Failure::NoReceiver));
    let call = ExitCall {
        exit: contact(stranger),
        key: [1; 32],
        relay_seed: [2; 32],
        payload: Vec::new(),
        wait: WAIT,
        allow_weak: false,
    };
    let token = sim.command(1, |token| Command::CallExit { token, call: Box::new(call) });
    assert!(matches!(sim.answers(1, token), [Answer::Failed(Failure::NotFound)]));
}

/// Writes a flight that tells a relay with this key to pass it on.
fn write_flight(key: &[u8; 32], next: u32) -> Flight {
    let instruction = to_bytes(&Instruction::Relay(Relay { next: contact(next), wait: 5 }));
    let mut plain = [&(instruction.len() as u32).to_be_bytes()[..], &instruction].concat();
    plain.resize(SLOT_SIZE - SEAL_OVERHEAD, 0);
    let slot = Slot::new(StandInKeys::new(0).seal(&mut ChaCha8Rng::seed_from_u64(0), key, &plain)).unwrap();
    let cargo = Cargo::new(vec![0; CARGO_SIZES[0]]).unwrap();
    Flight { id: Some(next.into()), slots: List::chop(vec![slot; SLOTS]), cargo }
}

#[test]
fn a_relay_passes_no_flight_out_of_the_circle() {
    let mut sim = Friends::gather(4_602, 4, Config::default()).sim;
    let (sender, relay, member, stranger) = (1, 2, 3, sim.add(Config::default()));
    let key = list(&sim, relay).member(relay).unwrap().sealing;
    let receivers = Rc::<RefCell<Vec<u32>>>::default();
    let seen = receivers.clone();
    sim.watch_frames(move |sent| {
        if matches!(sent.frame, Frame::Flight(_)) || sent.to == stranger {
            seen.borrow_mut().push(sent.to);
        }
    });
    // The sender gets the refusal.
    for (next, receiver) in [(stranger, sender), (member, member)] {
        receivers.take();
        sim.inject(sender, relay, Frame::Flight(FlightMessage::Flight(write_flight(&key, next))));
        sim.run(Duration::from_secs(1));
        assert_eq!(receivers.borrow().first(), Some(&receiver));
    }
}
