//! A member goes on sealing its requests to a key that the leader has replaced.

use super::resumes::seal;
use super::*;
use neblo_protocol::Blob;
use neblo_protocol::leader_rpc::{Announce, Envelope, LeaderRequest};
use neblo_protocol::node::Frame;
use neblo_protocol::path::{Open, PathMessage, Up};

const MINUTE: Duration = Duration::from_secs(60);

fn find_key(sim: &Simulation, leader: u32) -> [u8; 32] {
    sim.node(leader).subgroups().led_subgroup().unwrap().leader().unwrap().sealing
}

/// Announces a row over a new path with this id. Returns whether the leader has stored it.
fn is_readable(sim: &mut Simulation, leader: u32, key: &[u8; 32], id: u8) -> bool {
    let member = members(sim)[0];
    let subgroup = sim.node(leader).subgroups().home().unwrap().subgroup();
    let rows_before = sim.node(leader).status().rows;
    let announce = Announce {
        request: 1,
        registration: [id; 16],
        key: [id; 32],
        expiry_day: 30_000,
        payload: Blob::default(),
        second: false,
        proof: None,
    };
    let sealed = seal(sim, key, &Envelope { reply: [8; 32], request: LeaderRequest::Announce(announce) });
    let open = Open { id: id.into(), subgroup, resume: [id; 16], left: None };
    sim.inject(member, leader, Frame::Path(PathMessage::Open(open)));
    sim.inject(member, leader, Frame::Path(PathMessage::Up(Up { id: id.into(), sealed, ticket: None })));
    sim.node(leader).status().rows > rows_before
}

#[test]
fn a_leader_forgets_its_former_key_after_an_hour() {
    let mut sim = start_ready_network(787, 4, 8);
    sim.model_idle_links(true);
    let leader = leaders(&sim)[0];
    let former = find_key(&sim, leader);
    assert!(sim.run_until(13 * 60 * MINUTE, |sim| find_key(sim, leader) != former));
    sim.run(55 * MINUTE);
    assert!(is_readable(&mut sim, leader, &former, 1));
    sim.run(15 * MINUTE);
    assert!(!is_readable(&mut sim, leader, &former, 2));
    let present = find_key(&sim, leader);
    assert!(is_readable(&mut sim, leader, &present, 3));
}
