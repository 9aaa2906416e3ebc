//! In a circle, flights count people, and go to no stranger.

use neblo_protocol::interface::{ExitCall, Failure, Recipients};

use super::*;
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
