//! Two people share files as soon as both are there, without a third node.

use super::*;
use neblo_protocol::interface::{Announcement, Answer, Command, Hit};

fn publish(sim: &mut Simulation, peer: u32, payload: &[u8]) {
    let announcement = Announcement { secret: [peer as u8; 32], payload: payload.to_vec(), expiry_day: 30_000 };
    let token = sim.command(peer, |token| Command::Announce { token, announcement, allow_weak: true });
    let is_held = |sim: &Simulation| sim.node(peer).status().publications_held > 0;
    assert!(sim.run_until(Duration::from_secs(20), is_held), "{:?}", sim.answers(peer, token));
}

fn find(sim: &mut Simulation, peer: u32, query: &[u8]) -> Hit {
    let (query, window) = (query.to_vec(), Duration::from_secs(3));
    let token = sim.command(peer, |token| Command::Lookup { token, query, limit: 5, window, allow_weak: true });
    let first = |sim: &Simulation| {
        sim.answers(peer, token).iter().find_map(|answer| match answer {
            Answer::Hits { hits, .. } => hits.first().cloned(),
            _ => None,
        })
    };
    assert!(
        sim.run_until(Duration::from_secs(10), |sim| first(sim).is_some()),
        "{:?} {:#?}",
        sim.answers(peer, token),
        sim.node(peer).status()
    );
    first(sim).unwrap()
}

#[test]
fn two_nodes_publish_search_and_open_streams() {
    for seed in seeds(2_300..2_308) {
        let mut sim = start_network(seed, 2, 6);
        assert!(sim.run_until(Duration::from_secs(30), all_in_subgroups), "seed {seed}");
        // Frames overtake each other, as those of two lanes do.
        sim.set_conditions(Conditions { jitter: Duration::from_millis(30), ..Conditions::default() });
        for (publisher, requester) in [(0, 1), (1, 0)] {
            let payload = format!("photo of {publisher}");
            publish(&mut sim, publisher, payload.as_bytes());
            let hit = Box::new(find(&mut sim, requester, payload.as_bytes()));
            let token = sim.command(requester, |token| Command::Connect { token, hit, allow_weak: true });
            let is_open = |sim: &Simulation| matches!(sim.answers(requester, token), [Answer::Ok]);
            assert!(
                sim.run_until(Duration::from_secs(10), is_open),
                "seed {seed}, from {publisher}: {:?}",
                sim.answers(requester, token)
            );
        }
    }
}
