//! A hostile last relay acknowledges announcements but lets no stream pass. The publisher has one publishing path or two.

use super::*;
use neblo_protocol::PathPolicy;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;

fn start_publishing_network(seed: u64, second: bool) -> Simulation {
    let policy = PathPolicy::hardened().with_second_path(second).with_search_anew(None);
    let mut sim = start_network_with(seed, 24, Config::default().with_subgroup_size(12).with_path_policy(policy));
    let publishes = |sim: &Simulation, peer: u32| {
        let node = sim.node(peer);
        node.is_ready(Purpose::Publishing) && (!second || node.is_ready(Purpose::PublishingAgain))
    };
    let all = |sim: &Simulation| members(sim).into_iter().all(|peer| publishes(sim, peer));
    assert!(
        sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim) && all(sim))
    );
    sim
}

#[test]
fn with_a_second_path_a_relay_cannot_block_streams() {
    let mut worked = [0, 0];
    let (mut runs, mut tries) = (0, 0);
    for seed in all_seeds(900..912) {
        for second in [false, true] {
            let mut sim = start_publishing_network(seed, second);
            let (publisher, requester) = pick_strangers(&sim);
            announce(&mut sim, publisher, b"picture");
            sim.run(Duration::from_secs(2));
            let (hits, ..) = look_up(&mut sim, requester, b"picture");
            let last = |purpose| hops(&sim, publisher, purpose).into_iter().rev().nth(1).unwrap();
            let mute = last(Purpose::Publishing);
            if second {
                let firsts = [Purpose::Publishing, Purpose::PublishingAgain].map(|it| hops(&sim, publisher, it)[1]);
                assert_ne!(firsts[0], firsts[1], "seed {seed}");
                if last(Purpose::PublishingAgain) == mute {
                    continue;
                }
                runs += 1;
            }
            sim.filter_frames(move |sent| {
                !(sent.from == mute && matches!(sent.frame, Frame::Path(PathMessage::Expecting(_))))
            });
            for nth in 0..3 {
                if connect(&mut sim, requester, &hits[0]).is_ok() {
                    worked[usize::from(second)] += 1;
                    tries += if second { nth + 1 } else { 0 };
                    break;
                }
            }
        }
    }
    println!("one path: {} of 12 downloads; two: {} of {runs}, {tries} tries", worked[0], worked[1]);
    assert!(worked[0] <= 2, "{worked:?}");
    assert!(worked[1] == runs && runs >= 8 && tries <= 2 * runs, "{worked:?}");
}

#[test]
fn a_publication_is_soon_streamed_after_a_first_relay_dies() {
    let mut took = [Vec::new(), Vec::new()];
    for seed in seeds(912..984) {
        for second in [false, true] {
            let mut sim = start_publishing_network(seed, second);
            let (publisher, requester) = pick_strangers(&sim);
            announce(&mut sim, publisher, b"picture");
            sim.run(Duration::from_secs(2));
            let first = hops(&sim, publisher, Purpose::Publishing)[1];
            let others = [Purpose::PublishingAgain, Purpose::Searching].map(|purpose| hops(&sim, publisher, purpose));
            let asks = [Purpose::Searching, Purpose::Downloading].map(|purpose| hops(&sim, requester, purpose));
            if asks.iter().any(|asks| asks.contains(&first)) || second && others[0].contains(&first) {
                continue;
            }
            sim.kill(first);
            // The dead relay's connections close. The next relay reports the break to the leader once a stream has failed.
            sim.run(Duration::from_millis(100));
            // Lookups find it either way, because leaders keep a row for as long as a repair of its path may take.
            let (hits, ..) = look_up(&mut sim, requester, b"picture");
            assert!(!hits.is_empty(), "seed {seed}");
            let began = sim.now();
            assert!(connect(&mut sim, requester, &hits[0]).is_ok(), "seed {seed}");
            took[usize::from(second)].push(sim.now().since(began).as_millis());
        }
    }
    let [mean, most] = [
        took.each_ref().map(|of| of.iter().sum::<u128>() / of.len() as u128),
        took.each_ref().map(|of| *of.iter().max().unwrap()),
    ];
    println!(
        "one path: {} streams, {} ms, {} at most; two: {}, {} ms, {}",
        took[0].len(),
        mean[0],
        most[0],
        took[1].len(),
        mean[1],
        most[1]
    );
    assert!(
        took[1].len() >= 10 && mean.iter().all(|mean| *mean < 1_000) && most.iter().all(|most| *most < 5_000),
        "{took:?}"
    );
}
