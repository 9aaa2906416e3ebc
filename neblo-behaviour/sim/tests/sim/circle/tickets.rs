//! A first relay opens streams to all publications, and looks for their tickets among those that it passes to its owners.

use neblo_protocol::interface::{Announcement, Purpose};

use super::*;

/// Returns how many streams passed the publisher's first relay, and how many of them with a ticket that an earlier link had too.
fn count_known_tickets(sim: &mut Simulation, members: u32) -> (usize, usize) {
    for publisher in 1..members {
        announce(sim, publisher, format!("photo {publisher}").as_bytes());
    }
    sim.run(Duration::from_secs(10));
    let (spy, _) = sim.node(1).paths().first_link(Purpose::Publishing).unwrap();
    let (hits, ..) = look_up(sim, spy, b"photo");
    assert_eq!(hits.len(), members as usize - 1);
    hits.iter().for_each(|hit| connect(sim, spy, hit).unwrap());
    let streams: Vec<_> = sim.streams().values().filter(|stream| stream.accepted.is_some()).collect();
    for stream in &streams {
        let different: std::collections::BTreeSet<_> = stream.tickets.iter().collect();
        assert_eq!(different.len(), stream.tickets.len(), "two links share a ticket");
    }
    let is_known = |tickets: &[[u8; 16]]| tickets[..tickets.len() - 1].contains(&tickets[tickets.len() - 1]);
    (streams.len(), streams.iter().filter(|stream| is_known(&stream.tickets)).count())
}

#[test]
fn a_first_relay_finds_none_of_its_tickets() {
    let (mut in_circles, mut in_open) = ((0, 0), (0, 0));
    for seed in all_seeds(4_400..4_404) {
        let mut friends = Friends::gather(seed, 12, Config::default());
        let (all, known) = count_known_tickets(&mut friends.sim, 12);
        in_circles = (in_circles.0 + all, in_circles.1 + known);
        let (all, known) = count_known_tickets(&mut start_ready_network(seed, 12, 75), 12);
        in_open = (in_open.0 + all, in_open.1 + known);
    }
    println!("streams and known tickets: {in_circles:?} in circles, {in_open:?} in open networks");
    assert_eq!((in_circles, in_open), ((44, 0), (44, 0)));
}

#[test]
fn streams_arrive_in_circles_of_two_and_three() {
    for seed in seeds(4_410..4_418) {
        let people = 2 + seed as u32 % 2;
        let mut sim = Friends::gather(seed, people, Config::default()).sim;
        sim.set_conditions(Conditions { jitter: Duration::from_millis(30), ..Conditions::default() });
        (0..people).for_each(|peer| _ = sim.command(peer, |_| Command::AllowWeak));
        for (publisher, requester) in [(0, 1), (1, 0)] {
            let payload = format!("photo of {publisher}").into_bytes();
            let announcement =
                Announcement { secret: [publisher as u8; 32], payload: payload.clone(), expiry_day: 30_000 };
            sim.command(publisher, |token| Command::Announce { token, announcement, allow_weak: false });
            sim.run(Duration::from_secs(5));
            let (hits, ..) = look_up(&mut sim, requester, &payload);
            connect(&mut sim, requester, &hits[0]).unwrap();
        }
    }
}
