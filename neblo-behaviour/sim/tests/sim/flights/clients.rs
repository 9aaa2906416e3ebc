//! Clients carry each other's flights where the ring has few members.

use neblo_protocol::interface::Obstacle;

use super::*;
use crate::relayed::CIRCUIT;

/// Lets a client join through the first host. Others reach it at this address, if it has one.
pub(super) fn add_client(sim: &mut Simulation, config: Config, address: Option<&[u8]>) -> u32 {
    let client = sim.add(config);
    match address {
        Some(address) => sim.set_origin(client, address.to_vec()),
        None => sim.hand_in(client, Input::Addresses(Vec::new())),
    }
    sim.command(client, |_| Command::SetClientMode { is_client: true });
    sim.command(client, |token| Command::Subscribe { token, known: vec![contact(0)] });
    client
}

fn without_subgroups() -> Config {
    Config::default().with_subgroups(false)
}

/// Starts one member, and adds clients. They have yet to join.
fn start_star(seed: u64, clients: usize, address: Option<&[u8]>) -> Simulation {
    let mut sim = start_ring(seed, 1, Config::default());
    for _ in 0..clients {
        add_client(&mut sim, without_subgroups(), address);
    }
    sim
}

fn expect_hidden_answers(sim: &mut Simulation) {
    let hops = watch_hops(sim);
    for host in sim.living() {
        for number in 0..10 {
            assert_eq!(ask(sim, host, name_address(number)), Ok(b"question".to_vec()), "host {host}");
            let hops = hops.take();
            assert!(!hops.is_empty() && count_flights(&hops) == hops.len(), "host {host}: {hops:?}");
        }
    }
}

#[test]
fn clients_of_a_single_member_hide_among_each_other() {
    for (clients, seconds) in [(3, 2), (4, 3), (30, 25)] {
        let mut sim = start_star(30, clients, Some(&CIRCUIT));
        sim.run(Duration::from_secs(seconds));
        expect_hidden_answers(&mut sim);
    }
}

/// Each link begins with a circuit, and the relay has few.
#[test]
fn clients_link_a_few_at_a_time() {
    let mut sim = start_star(38, 30, Some(&CIRCUIT));
    let mut links = 0;
    for _ in 0..100 {
        sim.run(Duration::from_secs(1));
        let pairs = (1..=30).flat_map(|one| (1..one).map(move |other| (one, other)));
        let before =
            std::mem::replace(&mut links, pairs.filter(|(one, other)| sim.node(*one).has_link(*other)).count());
        assert!(links <= before + 7, "{before}, then {links}");
    }
    assert!(links >= 30 * 8, "{links}");
}

#[test]
fn two_clients_and_their_member_are_too_few() {
    let mut sim = start_star(31, 3, Some(&CIRCUIT));
    sim.run(SETTLING);
    sim.kill(3);
    sim.run(Duration::from_secs(60));
    for host in sim.living() {
        assert_eq!(ask(&mut sim, host, name_address(0)), Err(Failure::TooWeak { members: 3 }));
    }
}

#[test]
fn clients_link_once_they_have_an_address() {
    let mut sim = start_star(32, 3, None);
    sim.run(SETTLING);
    assert!(ask(&mut sim, 1, name_address(0)).is_err());
    for client in 1..=3 {
        sim.set_origin(client, CIRCUIT.to_vec());
    }
    sim.run(SETTLING);
    expect_hidden_answers(&mut sim);
}

/// The member may be the relay of that circuit. It would see who sends what it reads.
#[test]
fn no_flight_takes_a_circuit_between_clients() {
    let mut sim = start_star(33, 3, Some(&CIRCUIT));
    let pairs = [(1, 2), (1, 3), (2, 3)];
    for (one, other) in pairs {
        sim.block_direct(one, other, true);
    }
    sim.run(SETTLING);
    let hops = watch_hops(&mut sim);
    for host in sim.living() {
        assert_eq!(ask(&mut sim, host, name_address(0)), Err(Failure::NoPath));
    }
    assert!(hops.borrow().is_empty());
    for (one, other) in pairs {
        sim.block_direct(one, other, false);
    }
    sim.run(SETTLING);
    expect_hidden_answers(&mut sim);
}

/// The first client could be the only one that passes anything to the member.
#[test]
fn clients_of_a_single_member_send_only_if_three_reach_each_other() {
    let mut sim = start_star(39, 3, Some(&CIRCUIT));
    sim.block_direct(2, 3, true);
    sim.run(SETTLING);
    for client in 1..=3 {
        assert_eq!(ask(&mut sim, client, name_address(0)), Err(Failure::NoPath), "client {client}");
    }
}

#[test]
fn a_client_names_what_keeps_it_from_the_others() {
    let mut sim = start_star(34, 3, Some(&CIRCUIT));
    let obstacle = Obstacle::LimitedCircuit;
    for peer in [2, 3] {
        sim.block_direct(1, peer, true);
        sim.hand_in(1, Input::Obstacle { peer, obstacle: Some(obstacle) });
    }
    sim.run(SETTLING);
    let answer = ask(&mut sim, 1, name_address(0));
    assert!(matches!(answer, Err(Failure::TooFewRelays { obstacle: Obstacle::LimitedCircuit, .. })), "{answer:?}");
}

#[test]
fn a_client_dials_unreachable_ones_ever_more_seldom_and_finds_them_later() {
    let mut sim = start_star(35, 3, Some(&CIRCUIT));
    sim.set_conditions(Conditions { undialable: BTreeSet::from([1, 2, 3]), ..Conditions::default() });
    sim.run(Duration::from_secs(3_600));
    let (end, mut choices, mut was_chosen) = (sim.now() + Duration::from_secs(3_600), 0, false);
    while sim.step(end) {
        let is_chosen = sim.node(1).flights().is_chosen(2);
        choices += usize::from(is_chosen && !was_chosen);
        was_chosen = is_chosen;
    }
    assert!((4..=7).contains(&choices), "{choices}");
    sim.set_conditions(Conditions::default());
    sim.run(Duration::from_secs(700));
    expect_hidden_answers(&mut sim);
}

/// With a key for each client, it would know whose flight it opens.
#[test]
fn a_key_that_the_single_member_has_shown_to_one_client_is_not_used() {
    let mut sim = start_star(36, 4, Some(&CIRCUIT));
    let advert = Rc::<RefCell<Option<Advert<u32>>>>::default();
    let last = advert.clone();
    sim.watch_frames(move |sent| {
        if let (0, 1, Frame::Flight(FlightMessage::Advert(advert))) = (sent.from, sent.to, sent.frame) {
            last.replace(Some(advert.clone()));
        }
    });
    sim.run(SETTLING);
    sim.inject(0, 1, Frame::Flight(FlightMessage::Advert(Advert { key: [7; 32], ..advert.take().unwrap() })));
    sim.run(SETTLING);
    let hops = watch_hops(&mut sim);
    assert_eq!(ask(&mut sim, 1, name_address(0)), Err(Failure::NoPath));
    assert!(hops.borrow().is_empty());
}

#[test]
fn clients_of_a_large_ring_do_not_connect_to_each_other() {
    let mut sim = start_settled_ring(37, 9);
    let clients = [(); 3].map(|()| add_client(&mut sim, without_subgroups(), Some(&CIRCUIT)));
    sim.watch_frames(move |sent| assert!(!clients.contains(&sent.from) || !clients.contains(&sent.to)));
    sim.run(2 * SETTLING);
    assert!(ask(&mut sim, clients[0], name_address(0)).is_ok());
}
