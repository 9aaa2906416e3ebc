//! An attacker kills first relays, so that owners need new ones. Measures how many peers an hour then learn the owner.

use std::collections::BTreeSet;

use super::*;
use neblo_protocol::interface::Command;

/// An attacker keeps killing the first relay of one owner, for a minute each time or for good.
#[test]
fn taking_first_relays_down_shows_the_owner_to_few_others() {
    for (rate, for_good) in [(30u64, false), (6, true), (30, true)] {
        let (mut seen, mut in_the_first_hour, mut kills) = (BTreeSet::new(), 0, 0);
        let mut sim = start_ready_network(880, 20, 40);
        sim.keep_events(false);
        sim.count_bytes(false);
        sim.run(Duration::from_secs(5));
        let owner = members(&sim)[3];
        let known = |sim: &Simulation, peer: u32| {
            let known = *sim.living().iter().find(|known| **known != peer).unwrap();
            contact(known)
        };
        let mut down: Vec<(u64, u32)> = Vec::new();
        for second in 0..7_200u64 {
            sim.run(Duration::from_secs(1));
            let first = sim.node(owner).paths().first_link(Purpose::Publishing).map(|(first, _)| first);
            seen.extend(first);
            if second == 3_600 {
                in_the_first_hour = seen.len();
            }
            let config = Config::default().with_subgroup_size(40);
            for (_, peer) in down.extract_if(.., |(until, _)| *until <= second) {
                if for_good {
                    // A new peer replaces it.
                    let through = known(&sim, peer).peer;
                    sim.join(config.clone(), &[through]);
                    continue;
                }
                sim.restart(peer, config.clone());
                let known = vec![known(&sim, peer)];
                sim.command(peer, |token| Command::Subscribe { token, known });
            }
            if let (0, Some(first)) = (second % (3_600 / rate), first) {
                kills += 1;
                sim.kill(first);
                down.push((second + 60, first));
            }
        }
        let how = if for_good { "for good" } else { "for 60 s each" };
        let shown = [in_the_first_hour - 1, seen.len() - in_the_first_hour];
        println!(
            "{kills} first relays taken down {how} in two hours: {shown:?} others an hour saw the owner set up paths"
        );
        // If killed relays never return, the owner needs a new first relay for each one. Otherwise only the spares see the owner.
        let most = if for_good { [rate as usize + 1; 2] } else { [2, 0] };
        assert!(shown[0] <= most[0] && shown[1] <= most[1], "{shown:?}");
    }
}
