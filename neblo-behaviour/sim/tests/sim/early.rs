//! Requesters open streams before their leader has answered.

use super::speeds::list_relays;
use super::*;
use neblo_protocol::interface::{Answer, Command, Purpose};

/// One-way latency of every link.
const LINK: Duration = Duration::from_millis(10);

/// Returns how many links are crossed, one after another, until the publisher has the stream. Also returns the relays that the
/// requester's path and the publisher's have fewer than three.
fn count_links(seed: u64, mut sim: Simulation) -> (usize, [usize; 2]) {
    sim.set_conditions(Conditions { latency: (LINK, LINK), ..Conditions::default() });
    let (publisher, requester) = pick_strangers(&sim);
    announce(&mut sim, publisher, b"picture");
    sim.run(Duration::from_secs(2));
    let (hits, ..) = look_up(&mut sim, requester, b"picture");
    let hit = Box::new(hits[0].clone());
    let (begun, end) = (sim.now(), sim.now() + Duration::from_secs(5));
    let token = sim.command(requester, |token| Command::Connect { token, hit, allow_weak: false });
    while sim.answers(requester, token).is_empty() {
        assert!(sim.step(end), "seed {seed}: no stream");
    }
    assert!(matches!(sim.answers(requester, token), [Answer::Ok]), "seed {seed}");
    let paths = [(requester, Purpose::Downloading), (publisher, Purpose::Publishing)];
    let links = sim.now().since(begun).as_micros() / LINK.as_micros();
    (links as usize, paths.map(|(owner, purpose)| 3 - list_relays(&sim, owner, purpose).len()))
}

/// The request crosses four links to the leader, and one to the publisher's leader. This leader asks a relay, which takes two links, and
/// answers over two more to the requester's last relay. The stream waits there, and crosses the last four links.
#[test]
fn a_stream_does_not_wait_for_the_answer_to_its_requester() {
    for seed in seeds(2_100..2_104) {
        let (links, [up, down]) = count_links(seed, start_ready_network(seed, 18, 6));
        assert_eq!(links, 13 - up - down, "seed {seed}");
    }
}
