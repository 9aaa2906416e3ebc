//! A member searches every minute, and matches the hours of a publication with those of its friends.

use neblo_protocol::interface::Announcement;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const PEOPLE: u32 = 12;
/// Host 0 is a server, and the spy never sleeps either.
const SPY: u32 = 1;
const PUBLISHER: u32 = 2;

fn publish(sim: &mut Simulation) {
    let announcement = Announcement { secret: [7; 32], payload: b"diary".to_vec(), expiry_day: 30_000 };
    sim.command(PUBLISHER, |token| Command::Announce { token, announcement, allow_weak: true });
}

fn search(sim: &mut Simulation) -> Option<u64> {
    let (query, window) = (b"diary".to_vec(), Duration::from_secs(3));
    let token = sim.command(SPY, |token| Command::Lookup { token, query, limit: 5, window, allow_weak: true });
    sim.run(Duration::from_secs(60));
    let answers = sim.take_answers().remove(&(SPY, token)).unwrap_or_default();
    let mut hits = answers.into_iter().flat_map(|answer| match answer {
        Answer::Hits { hits, .. } => hits,
        _ => Vec::new(),
    });
    hits.next().map(|hit| hit.registration)
}

/// Runs so many days in which each laptop is on for some hours, and on one day in five not at all. Returns the suspects that remain.
///
/// The spy clears everybody who was away when a row appeared, and everybody who stayed while it vanished.
fn count_suspects(seed: u64, days: usize, is_circle: bool) -> usize {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    // Slow rounds change nothing here, and save most of the run's time.
    let config =
        Config::default().with_stabilise_every(Duration::from_secs(20)).with_probe_after(Duration::from_secs(60));
    let mut friends = Friends::gather(seed, PEOPLE, config.clone());
    if !is_circle {
        friends.sim = start_ready_network_with(seed, PEOPLE as usize, config.clone());
        friends.sim.keep_events(false);
        friends.sim.count_bytes(false);
    }
    friends.sim.model_idle_links(true);
    publish(&mut friends.sim);
    friends.sim.run(Duration::from_secs(10));
    let mut last = search(&mut friends.sim);
    assert!(last.is_some());
    let mut suspects: Vec<u32> = (0..PEOPLE).filter(|peer| *peer != SPY).collect();
    // The minute at which each host last came or went.
    let mut changed_at = [0; PEOPLE as usize];
    for day in 0..days {
        let mut draw_hours = || {
            let from = rng.random_range(6 * 60..18 * 60);
            from..from + if rng.random_bool(0.8) { rng.random_range(60..6 * 60) } else { 0 }
        };
        let hours: Vec<_> = (0..PEOPLE).map(|_| draw_hours()).collect();
        for minute in 0..24 * 60 {
            let (living, now) = (friends.sim.living(), day * 24 * 60 + minute);
            for peer in
                (SPY + 1..PEOPLE).filter(|peer| hours[*peer as usize].contains(&minute) != living.contains(peer))
            {
                changed_at[peer as usize] = now;
                match (living.contains(&peer), is_circle) {
                    (true, _) => friends.sim.kill(peer),
                    (false, true) => friends.restart(peer),
                    (false, false) => {
                        friends.sim.restart(peer, config.clone());
                        friends.sim.command(peer, |token| Command::Rejoin { token, known: vec![contact(0)] });
                    }
                }
                if peer == PUBLISHER && !living.contains(&peer) {
                    publish(&mut friends.sim);
                }
            }
            let found = search(&mut friends.sim);
            let living = friends.sim.living();
            if found != last {
                let has_just_changed = |peer: u32| now - changed_at[peer as usize] < 5;
                suspects.retain(|peer| living.contains(peer) == found.is_some() || has_just_changed(*peer));
            }
            last = found;
        }
    }
    assert!(suspects.contains(&PUBLISHER), "seed {seed}: the spy has cleared the publisher");
    suspects.len()
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_month_of_searches_clears_nobody_in_a_circle() {
    let (in_circle, in_open) = (count_suspects(4_500, 30, true), count_suspects(4_500, 4, false));
    println!("suspects of 11: {in_circle} after a month in a circle, {in_open} after four days in an open network");
    assert!(in_circle >= PEOPLE as usize / 2 && in_open <= 2);
}

#[test]
fn a_row_waits_for_its_publisher_but_not_after_a_withdrawal() {
    let mut friends = Friends::gather(4_510, 8, Config::default());
    publish(&mut friends.sim);
    friends.sim.run(Duration::from_secs(10));
    let row = search(&mut friends.sim).unwrap();
    // The row outlives its publisher and its leader.
    friends.sim.kill(PUBLISHER);
    friends.sim.run(Duration::from_secs(3_600));
    friends.sim.kill(0);
    friends.sim.run(Duration::from_secs(300));
    assert_eq!(search(&mut friends.sim), Some(row));

    // The second restart is so quick that the leader has not heard of the broken path.
    for _ in 0..2 {
        friends.restart(PUBLISHER);
        publish(&mut friends.sim);
        friends.sim.run(Duration::from_secs(10));
        let (hits, ..) = look_up(&mut friends.sim, 3, b"diary");
        assert_eq!(hits.iter().map(|hit| hit.registration).collect::<Vec<_>>(), [row]);
        connect(&mut friends.sim, 3, &hits[0]).unwrap();
    }
    let publication = look_up(&mut friends.sim, 3, b"diary").0[0].id();
    friends.sim.command(PUBLISHER, |token| Command::Withdraw { token, publication });
    friends.sim.run(Duration::from_secs(1));
    assert_eq!(search(&mut friends.sim), None);
}
