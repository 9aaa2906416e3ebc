//! Checks what relays learn while a path is built through them.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use neblo_protocol::node::Frame;
use neblo_protocol::path::PathMessage;
use std::cell::RefCell;
use std::rc::Rc;

/// Relays read the relay count that they receive. Only the first relay learns that the peer before it is the owner.
#[test]
fn the_count_names_the_owner_to_the_first_relay_alone() {
    let (mut paths, mut returned) = (0, 0);
    for seed in all_seeds(700..704) {
        let mut sim = start_ready_network(seed, 37, 37);
        let opens = Rc::new(RefCell::new(BTreeMap::new()));
        let kept = opens.clone();
        sim.watch_frames(move |sent| {
            if let Frame::Path(PathMessage::Open(open)) = sent.frame {
                kept.borrow_mut().insert((sent.from, open.id), open.left);
            }
        });
        // Kill the leader, so that all members rebuild their paths and the test sees each from its start.
        let leader = leaders(&sim)[0];
        sim.kill(leader);
        let whole = |sim: &Simulation| {
            members(sim).iter().all(|owner| {
                let first = sim.node(*owner).paths().first_link(Purpose::Publishing);
                let is_new = first.is_some_and(|(_, id)| opens.borrow().contains_key(&(*owner, id)));
                is_new && hops(sim, *owner, Purpose::Publishing).len() == 5
            })
        };
        assert!(sim.run_until(Duration::from_secs(60), whole), "seed {seed}");
        for owner in members(&sim) {
            let mut link = sim.node(owner).paths().first_link(Purpose::Publishing);
            let (mut before, mut counts) = (owner, Vec::new());
            while let Some((at, id)) = link {
                counts.push(opens.borrow()[&(before, id)]);
                link = sim.node(at).paths().next_link((before, id));
                before = at;
            }
            assert_eq!(counts, [Some(3), Some(2), Some(1), None], "seed {seed}");
            let hops = hops(&sim, owner, Purpose::Publishing);
            paths += 1;
            returned += u32::from(hops[2..].contains(&owner));
        }
    }
    println!("{paths} paths of three relays, {returned} of them come through their owner again");
    assert!(paths > 100);
}

/// Path ids and repair values differ on every link and for every purpose. Sealed records have two sizes.
#[test]
fn no_two_links_share_a_name_and_records_have_two_sizes() {
    let mut sim = start_ready_network(720, 24, 8);
    let opens = Rc::new(RefCell::new(Vec::new()));
    let sizes = Rc::new(RefCell::new(BTreeSet::new()));
    let (kept, measured) = (opens.clone(), sizes.clone());
    sim.watch_frames(move |sent| match sent.frame {
        Frame::Path(PathMessage::Open(open)) => kept.borrow_mut().push((open.id, open.resume)),
        Frame::Path(PathMessage::Up(up)) => {
            measured.borrow_mut().insert(up.sealed.len());
        }
        Frame::Path(PathMessage::Down(down)) => {
            measured.borrow_mut().insert(down.sealed.len());
        }
        _ => {}
    });
    let (publisher, requester) = pick_strangers(&sim);
    announce(&mut sim, publisher, &[b'x'; 4_000]);
    announce(&mut sim, publisher, b"small x");
    sim.run(Duration::from_secs(2));
    look_up(&mut sim, requester, b"x");
    let leader = leaders(&sim)[0];
    sim.kill(leader);
    sim.run(Duration::from_secs(20));
    let opens = opens.borrow();
    let ids: BTreeSet<_> = opens.iter().map(|(id, _)| id).collect();
    let values: BTreeSet<_> = opens.iter().map(|(_, value)| value).collect();
    println!(
        "{} links of paths, {} ids, {} repair values; sizes {:?}",
        opens.len(),
        ids.len(),
        values.len(),
        sizes.borrow()
    );
    assert!(opens.len() > 20);
    assert_eq!((ids.len(), values.len()), (opens.len(), opens.len()));
    assert_eq!(*sizes.borrow(), BTreeSet::from([1_024, 16_384]));
}

/// An attacker who keeps killing the relays behind the first one sees no other first relay.
#[test]
fn breaking_a_path_behind_its_first_relay_shows_the_owner_to_nobody() {
    let (mut kills, mut firsts) = (0, 0);
    for seed in seeds(730..736) {
        let mut sim = start_ready_network(seed, 40, 40);
        sim.run(Duration::from_secs(5));
        let owner = members(&sim)[3];
        let mut seen = BTreeSet::new();
        for nth in 0..12 {
            let hops = hops(&sim, owner, Purpose::ALL[nth % 3]);
            seen.insert(hops[1]);
            let behind = hops[2..hops.len() - 1].iter().find(|hop| **hop != owner && **hop != hops[1]);
            if let Some(victim) = behind.copied() {
                kills += 1;
                sim.kill(victim);
            }
            sim.run(Duration::from_secs(30));
        }
        firsts += seen.len();
        assert_eq!(seen.len(), 1, "seed {seed}: {seen:?}");
    }
    println!("{kills} relays behind the first killed on 6 paths in 6 minutes each: {firsts} first relays in all");
}
