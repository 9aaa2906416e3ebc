//! Tests which leaders a lookup reaches (paths paper §3.2).

use super::leaders::{all_announce, list, members};
use super::*;
use neblo_protocol::interface::Command;

/// The leader's connections close, so all notice its death at once. Nobody has replaced it yet.
#[test]
fn a_search_waits_for_the_successor_of_a_leader_that_just_died() {
    for seed in seeds(500..506) {
        let mut sim = start_ready_network(seed, 24, 8);
        let (publisher, requester) = pick_strangers(&sim);
        announce(&mut sim, publisher, b"a picture");
        sim.run(Duration::from_secs(4));
        let all = leaders(&sim).len() as u32;
        let leader = list(&sim, publisher).leader().unwrap().contact.peer;
        sim.kill(leader);
        sim.run(Duration::from_millis(300));
        assert_eq!(leaders(&sim).len() as u32, all - 1, "seed {seed}: another leads already");
        let (hits, answered, asked) = look_up_for(&mut sim, requester, b"picture", Duration::from_secs(12));
        assert_eq!((answered, asked), (all, all), "seed {seed}");
        assert!(hits.iter().any(|hit| *hit.payload == *b"a picture"), "seed {seed}");
    }
}

#[test]
fn a_search_tells_how_many_leaders_did_not_answer() {
    let (mut lookups, mut complete) = (0, 0);
    for seed in seeds(490..494) {
        let mut sim = start_ready_network(seed, 30, 6);
        for round in 0..8u64 {
            // A leader dies, is suspended for a while, or leaves.
            let all = leaders(&sim);
            let requester = members(&sim)[sim.draw(5)];
            let own = list(&sim, requester).leader().unwrap().contact.peer;
            let others: Vec<_> = all.iter().filter(|leader| **leader != own).copied().collect();
            let victim = others[sim.draw(others.len())];
            match round % 2 {
                0 => sim.kill(victim),
                _ => {
                    sim.command(victim, |token| Command::Leave { token });
                }
            }
            sim.run(Duration::from_millis(100 * round));
            let (_, answered, of) = look_up(&mut sim, requester, b"anything");
            // Leaders that led and were linked before and after.
            let steady = all.iter().filter(|leader| **leader != victim).count() as u32;
            lookups += 1;
            assert!(answered <= of, "seed {seed}: {answered} of {of}");
            assert!(answered >= steady || answered < of, "seed {seed}: {answered} of {of}, of {steady} leaders");
            complete += u32::from(answered >= steady);
            sim.run(Duration::from_secs(8));
        }
        // After a quiet period everything works again.
        sim.run(Duration::from_secs(40));
        let all = leaders(&sim).len() as u32;
        let requester = members(&sim)[0];
        let (_, answered, of) = look_up(&mut sim, requester, b"anything");
        assert_eq!(answered, all, "seed {seed}: {answered} of {of}");
    }
    println!("{complete} of {lookups} lookups reached all leaders that stayed");
    assert!(complete * 10 >= lookups * 8, "{complete} of {lookups}");
}

/// A lookup asks each leader's application once.
#[test]
fn a_lookup_reaches_every_leader_once() {
    for seed in seeds(495..498) {
        let mut sim = start_ready_network(seed, 24, 6);
        all_announce(&mut sim);
        let with_rows = leaders(&sim).into_iter().filter(|leader| sim.node(*leader).directory().rows() > 0).count();
        let counts = std::rc::Rc::new(std::cell::RefCell::new(std::collections::BTreeMap::<u32, u32>::new()));
        let counting = counts.clone();
        sim.set_application(Box::new(move |peer: u32, event: &neblo_protocol::interface::Event<u32>| {
            if matches!(event, neblo_protocol::interface::Event::DirectoryAsked { .. }) {
                *counting.borrow_mut().entry(peer).or_insert(0) += 1;
            }
            None
        }));
        let requester = members(&sim)[3];
        let (_, answered, of) = look_up(&mut sim, requester, b"picture");
        let all = leaders(&sim);
        assert_eq!((answered, of), (all.len() as u32, all.len() as u32), "seed {seed}");
        assert!(counts.borrow().values().all(|count| *count == 1), "seed {seed}: {counts:?}");
        // Leaders without rows answer without asking their application.
        assert_eq!(counts.borrow().len(), with_rows, "seed {seed}");
    }
}
