//! A member announces the key of a service many times, to hide the service among false ones.

use super::resumes::seal;
use super::*;
use neblo_protocol::interface::{Hit, key_query};
use neblo_protocol::leader_rpc::{Announce, Envelope, LeaderRequest};
use neblo_protocol::node::Frame;
use neblo_protocol::path::{Open, PathMessage, Up};

#[test]
fn a_service_is_found_by_its_key_although_others_announce_it() {
    let mut sim = start_ready_network(786, 20, 40);
    let [owner, squatter, requester] = members(&sim)[..3] else { panic!("too few members") };
    announce(&mut sim, owner, b"service");
    sim.run(Duration::from_secs(2));
    let service = look_up(&mut sim, requester, b"service").0.remove(0);

    let home = sim.node(squatter).subgroups().home().unwrap();
    let (subgroup, leader) = (home.subgroup(), home.leader().unwrap());
    let (leader, leader_key, id) = (leader.contact.peer, leader.sealing, 1 << 40);
    let open = Open { id, subgroup, resume: [1; 16], left: None };
    sim.inject(squatter, leader, Frame::Path(PathMessage::Open(open)));
    for nth in 0..300u16 {
        let announce = Announce {
            request: u64::from(nth),
            registration: [nth.to_be_bytes(); 8].concat().try_into().unwrap(),
            key: service.key,
            expiry_day: service.expiry_day,
            payload: service.payload.clone(),
            second: false,
            proof: Some([7; 16]),
        };
        let envelope = Envelope { reply: [8; 32], request: LeaderRequest::Announce(announce) };
        let sealed = seal(&mut sim, &leader_key, &envelope);
        sim.inject(squatter, leader, Frame::Path(PathMessage::Up(Up { id, sealed, ticket: None })));
    }
    sim.run(Duration::from_millis(200));
    assert_eq!(sim.node(leader).status().rows, 301);

    let is_real = |hit: &Hit| hit.registration == service.registration;
    let by_name = look_up(&mut sim, requester, b"service").0;
    let by_key = look_up(&mut sim, requester, &key_query(&service.key)).0;
    println!(
        "300 false services: {} of {} hits by name are real, {} of {} by key",
        by_name.iter().filter(|hit| is_real(hit)).count(),
        by_name.len(),
        by_key.iter().filter(|hit| is_real(hit)).count(),
        by_key.len()
    );
    assert!(by_name.len() > 10 && by_key.len() == 1 && is_real(&by_key[0]));
    connect(&mut sim, requester, &by_key[0]).unwrap();
}
