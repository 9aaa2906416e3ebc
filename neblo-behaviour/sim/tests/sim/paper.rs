//! The path mechanism of the paths paper, section by section.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Answer, Command, Hit};
use neblo_protocol::node::Frame;
use neblo_protocol::paper::{Content, PaperMessage, Reference, Table, TableRow};
use neblo_protocol::{Blob, List, PathPolicy};

use super::*;

fn start_paper_network(seed: u64, n: usize, size: usize, policy: PathPolicy) -> Simulation {
    let config = Config::default().with_subgroup_size(size).with_path_policy(policy);
    let mut sim = start_network_with(seed, n, config);
    let done = sim.run_until(Duration::from_secs(60), |sim| all_in_subgroups(sim) && leaders_know_each_other(sim));
    assert!(done, "seed {seed}: not ready");
    sim
}

fn start_usual_network(seed: u64) -> Simulation {
    start_paper_network(seed, 24, 8, PathPolicy::paper())
}

fn publish(sim: &mut Simulation, peer: u32, payload: &[u8]) {
    let token = announce(sim, peer, payload);
    assert!(sim.run_until(Duration::from_secs(30), |sim| !sim.answers(peer, token).is_empty()));
    assert!(matches!(sim.answers(peer, token)[0], Answer::Announced(_)), "{:?}", sim.answers(peer, token));
}

fn look_up(sim: &mut Simulation, peer: u32, query: &[u8]) -> Vec<Hit> {
    let (query, window) = (query.to_vec(), Duration::from_secs(6));
    let token = sim.command(peer, |token| Command::Lookup { token, query, limit: 50, window, allow_weak: false });
    let ended = |sim: &Simulation| matches!(sim.answers(peer, token).last(), Some(Answer::LookupEnded { .. }));
    assert!(sim.run_until(Duration::from_secs(20), ended), "{:?}", sim.answers(peer, token));
    let hits = sim.answers(peer, token).iter().filter_map(|answer| match answer {
        Answer::Hits { hits, .. } => Some(hits.clone()),
        _ => None,
    });
    hits.flatten().collect()
}

/// Frames of the paper's mechanism: sender, receiver and message.
type Sent = (u32, u32, PaperMessage<u32>);
type Frames = Rc<RefCell<Vec<Sent>>>;

fn watch(sim: &mut Simulation) -> Frames {
    let frames = Frames::default();
    let kept = frames.clone();
    sim.watch_frames(move |sent| {
        if let Frame::Paper(message) = sent.frame {
            kept.borrow_mut().push((sent.from, sent.to, message.clone()));
        }
    });
    frames
}

fn leader_of(sim: &Simulation, peer: u32) -> u32 {
    sim.node(peer).subgroups().home().unwrap().leader().unwrap().contact.peer
}

/// The path of the last publication, from owner to leader.
fn publish_path(frames: &Frames) -> Vec<u32> {
    let mut hops = Vec::new();
    for (from, to, message) in frames.borrow().iter() {
        if let PaperMessage::Publish(_) = message {
            if hops.is_empty() {
                hops.push(*from);
            }
            hops.push(*to);
        }
    }
    hops
}

/// Publishes, and returns the path used.
fn publish_and_watch(sim: &mut Simulation, publisher: u32, payload: &[u8]) -> Vec<u32> {
    let frames = watch(sim);
    publish(sim, publisher, payload);
    publish_path(&frames)
}

/// A peer on a path that is neither its owner nor its leader.
fn relay(hops: &[u32]) -> Option<u32> {
    hops[1..hops.len() - 1].iter().find(|hop| **hop != hops[0]).copied()
}

#[test]
fn section_3_1_a_publish_message_builds_a_path_of_random_length() {
    let mut lengths: BTreeMap<usize, u32> = BTreeMap::new();
    let ttl = 4;
    for seed in all_seeds(400..412) {
        let mut sim = start_paper_network(seed, 24, 12, PathPolicy::paper().with_ttl(ttl));
        let members: Vec<_> = sim.living().into_iter().filter(|peer| !leaders(&sim).contains(peer)).collect();
        for publisher in members {
            let frames = watch(&mut sim);
            publish(&mut sim, publisher, format!("content of {publisher}").as_bytes());
            let hops = publish_path(&frames);
            assert_eq!((hops[0], *hops.last().unwrap()), (publisher, leader_of(&sim, publisher)));
            assert!(!hops[1..hops.len() - 1].contains(&leader_of(&sim, publisher)));
            let ttls: Vec<u8> = frames
                .borrow()
                .iter()
                .filter_map(|(.., message)| match message {
                    PaperMessage::Publish(publish) => Some(publish.ttl),
                    _ => None,
                })
                .collect();
            assert!(ttls.iter().enumerate().all(|(nth, found)| *found == ttl - nth as u8), "{ttls:?}");
            *lengths.entry(hops.len() - 1).or_default() += 1;
        }
    }
    // P(n) = p^(n-1) (1-p) below the TTL, and p^(TTL-1) at the TTL (equation 1).
    let all: u32 = lengths.values().sum();
    println!("{all} paths by length: {lengths:?}");
    let p: f64 = 0.7;
    for n in 1..=usize::from(ttl) {
        let wanted = if n < usize::from(ttl) { p.powi(n as i32 - 1) * (1.0 - p) } else { p.powi(n as i32 - 1) };
        let found = f64::from(lengths.get(&n).copied().unwrap_or(0)) / f64::from(all);
        let deviation = (wanted * (1.0 - wanted) / f64::from(all)).sqrt();
        assert!((found - wanted).abs() < 3.5 * deviation, "{n} hops: {found:.3}, not {wanted:.3}");
    }
    assert!(lengths.keys().all(|length| *length <= usize::from(ttl)));
}

#[test]
fn section_3_1_all_publications_of_a_peer_share_one_path() {
    for seed in seeds(420..424) {
        let mut sim = start_usual_network(seed);
        let (publisher, _) = pick_strangers(&sim);
        let frames = watch(&mut sim);
        publish(&mut sim, publisher, b"first");
        let first = publish_path(&frames);
        let frames = watch(&mut sim);
        publish(&mut sim, publisher, b"second");
        assert_eq!(publish_path(&frames), first, "seed {seed}");
        // The owner checks the path first.
        let pings = frames.borrow().iter().position(|(.., message)| matches!(message, PaperMessage::TotalPing(_)));
        let publish = frames.borrow().iter().position(|(.., message)| matches!(message, PaperMessage::Publish(_)));
        assert!(pings.unwrap() < publish.unwrap());
    }
}

#[test]
fn section_3_1_after_a_failed_total_ping_the_owner_publishes_all_again() {
    let mut broken = 0;
    for seed in all_seeds(430..454) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        let hops = publish_and_watch(&mut sim, publisher, b"first");
        let Some(victim) = relay(&hops) else { continue };
        broken += 1;
        sim.kill(victim);
        sim.run(Duration::from_secs(3));
        publish(&mut sim, publisher, b"second");
        let found = look_up(&mut sim, requester, b"s");
        assert_eq!(found.len(), 2, "seed {seed}");
    }
    assert!(broken >= 4);
}

#[test]
fn section_3_1_when_the_timer_expires_pings_find_broken_paths() {
    let mut broken = 0;
    for seed in all_seeds(450..462) {
        let mut sim = start_paper_network(seed, 24, 8, PathPolicy::paper().with_timer(Duration::from_secs(30)));
        let (publisher, requester) = pick_strangers(&sim);
        let hops = publish_and_watch(&mut sim, publisher, b"picture");
        let Some(victim) = relay(&hops) else { continue };
        broken += 1;
        sim.kill(victim);
        let frames = watch(&mut sim);
        sim.run(Duration::from_secs(40));
        let again = publish_path(&frames);
        assert_eq!((again[0], *again.last().unwrap()), (publisher, leader_of(&sim, publisher)), "seed {seed}");
        assert!(!again.contains(&victim));
        let mut found = look_up(&mut sim, requester, b"picture");
        if found.is_empty() {
            // By the paper's rules, one in forty finds it only after the next timer.
            sim.run(Duration::from_secs(40));
            found = look_up(&mut sim, requester, b"picture");
        }
        assert_eq!(found.len(), 1, "seed {seed}");
        connect(&mut sim, requester, &found[0]).unwrap();
    }
    assert!(broken >= 4);
}

#[test]
fn section_3_1_a_peer_that_leaves_connects_its_neighbours() {
    let mut spliced = 0;
    for seed in all_seeds(470..494) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        let hops = publish_and_watch(&mut sim, publisher, b"picture");
        let relays = &hops[1..hops.len() - 1];
        let mut distinct = hops.clone();
        distinct.sort_unstable();
        distinct.dedup();
        // If a path crosses itself, two of its links may merge into one. Its owner then builds another path.
        let Some(leaver) = relays.first().copied().filter(|_| distinct.len() == hops.len()) else { continue };
        let before: Vec<_> = hops.iter().filter(|hop| **hop != leaver).copied().collect();
        spliced += 1;
        let token = sim.command(leaver, |token| Command::Leave { token });
        assert!(sim.run_until(Duration::from_secs(20), |sim| !sim.answers(leaver, token).is_empty()));
        sim.kill(leaver);
        let frames = watch(&mut sim);
        publish(&mut sim, publisher, b"second picture");
        assert_eq!(publish_path(&frames), before, "seed {seed}");
        assert_eq!(look_up(&mut sim, requester, b"picture").len(), 2, "seed {seed}");
    }
    assert!(spliced >= 4, "{spliced}");
}

#[test]
fn section_3_2_a_lookup_reaches_all_leaders_and_the_response_names_the_last_peer() {
    for seed in seeds(490..496) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        let hops = publish_and_watch(&mut sim, publisher, b"picture");
        let frames = watch(&mut sim);
        let found = look_up(&mut sim, requester, b"picture");
        assert_eq!(found.len(), 1, "seed {seed}");
        let reference = Reference::<u32>::from_bytes(found[0].reference.as_ref().unwrap()).unwrap();
        assert_eq!(reference.last.peer, hops[hops.len() - 2], "seed {seed}");
        // The leader checks the owner's path before it responds.
        let (leader, owner) = (leader_of(&sim, publisher), reference.owner);
        let position = |wanted: &dyn Fn(&Sent) -> bool| frames.borrow().iter().position(wanted);
        let ping = position(&|(from, _, message)| {
            *from == leader
                && matches!(message, PaperMessage::TotalPing(ping) if ping.connection == owner && !ping.answer)
        });
        let response = position(&|(from, _, message)| {
            *from == leader && matches!(message, PaperMessage::LookupResponse(response) if response.owner == owner)
        });
        assert!(ping.unwrap() < response.unwrap(), "seed {seed}");
    }
}

#[test]
fn section_3_2_the_leader_broadcasts_that_an_owners_path_has_failed() {
    let mut broken = 0;
    for seed in all_seeds(500..518) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        let hops = publish_and_watch(&mut sim, publisher, b"picture");
        let Some(victim) = relay(&hops) else { continue };
        broken += 1;
        sim.kill(victim);
        sim.run(Duration::from_secs(3));
        let frames = watch(&mut sim);
        assert!(look_up(&mut sim, requester, b"picture").is_empty(), "seed {seed}: no response over a broken path");
        let leader = leader_of(&sim, publisher);
        let told: Vec<_> = frames
            .borrow()
            .iter()
            .filter(|(from, _, message)| *from == leader && matches!(message, PaperMessage::PathFailed(_)))
            .map(|(_, to, _)| *to)
            .collect();
        let members = sim.node(publisher).subgroups().home().unwrap().list.members.len();
        assert!(told.len() >= members - 2, "seed {seed}: {told:?}");
        sim.run(Duration::from_secs(6));
        assert_eq!(look_up(&mut sim, requester, b"picture").len(), 1, "seed {seed}");
    }
    assert!(broken >= 4);
}

#[test]
fn section_3_3_a_download_bypasses_the_leaders() {
    for seed in seeds(520..532) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        let frames = watch(&mut sim);
        publish(&mut sim, publisher, b"picture");
        let owner_path = publish_path(&frames);
        let frames = watch(&mut sim);
        let found = look_up(&mut sim, requester, b"picture");
        let requester_path: Vec<u32> = {
            let frames = frames.borrow();
            let links = frames.iter().filter(|(.., message)| matches!(message, PaperMessage::Lookup(_)));
            std::iter::once(requester).chain(links.map(|(_, to, _)| *to)).collect()
        };
        connect(&mut sim, requester, &found[0]).unwrap();
        let hops = &sim.streams().values().last().unwrap().hops;
        // Equation 3: 2 (E - 1) + 1 links, without the leaders.
        let before_leader = owner_path[..owner_path.len() - 1].iter();
        let mut wanted: Vec<u32> =
            before_leader.chain(requester_path[..requester_path.len() - 1].iter().rev()).copied().collect();
        wanted.dedup();
        assert_eq!(*hops, wanted, "seed {seed}");
        assert_eq!((hops[0], *hops.last().unwrap()), (publisher, requester), "seed {seed}");
        assert!(!hops.iter().any(|hop| leaders(&sim).contains(hop)), "seed {seed}");
    }
}

#[test]
fn section_4_when_the_leader_dies_the_next_candidate_has_its_table() {
    for seed in seeds(540..546) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        publish(&mut sim, publisher, b"picture");
        sim.run(Duration::from_secs(1));
        let leader = leader_of(&sim, publisher);
        sim.kill(leader);
        let again = |sim: &Simulation| all_in_subgroups(sim) && leaders_know_each_other(sim);
        assert!(sim.run_until(Duration::from_secs(30), again), "seed {seed}");
        sim.run(Duration::from_secs(10));
        let new = leader_of(&sim, publisher);
        assert_ne!(new, leader);
        let found = look_up(&mut sim, requester, b"picture");
        assert_eq!(found.len(), 1, "seed {seed}");
        connect(&mut sim, requester, &found[0]).unwrap();
    }
}

#[test]
fn section_4_a_leader_that_leaves_hands_its_table_over() {
    for seed in seeds(550..554) {
        let mut sim = start_usual_network(seed);
        let (publisher, requester) = pick_strangers(&sim);
        publish(&mut sim, publisher, b"picture");
        let leader = leader_of(&sim, publisher);
        let token = sim.command(leader, |token| Command::Leave { token });
        assert!(sim.run_until(Duration::from_secs(20), |sim| !sim.answers(leader, token).is_empty()));
        sim.kill(leader);
        let again = |sim: &Simulation| all_in_subgroups(sim) && leaders_know_each_other(sim);
        assert!(sim.run_until(Duration::from_secs(30), again), "seed {seed}");
        sim.run(Duration::from_secs(8));
        let found = look_up(&mut sim, requester, b"picture");
        assert_eq!(found.len(), 1, "seed {seed}");
        connect(&mut sim, requester, &found[0]).unwrap();
    }
}

/// A leader publishes over a path that starts and ends at itself.
#[test]
fn section_4_a_leader_publishes_and_searches_like_any_other_peer() {
    for seed in seeds(560..564) {
        let mut sim = start_usual_network(seed);
        let leader = leaders(&sim)[1];
        publish(&mut sim, leader, b"from a leader");
        let (_, requester) = pick_strangers(&sim);
        let found = look_up(&mut sim, requester, b"from a");
        assert_eq!(found.len(), 1, "seed {seed}");
        connect(&mut sim, requester, &found[0]).unwrap();
        let member = sim.living().into_iter().find(|peer| !leaders(&sim).contains(peer)).unwrap();
        publish(&mut sim, member, b"for a leader");
        let found = look_up(&mut sim, leader, b"for a");
        assert_eq!(found.len(), 1, "seed {seed}");
        connect(&mut sim, leader, &found[0]).unwrap();
    }
}

/// A leader accepts rows only from its predecessor.
#[test]
fn section_4_a_member_cannot_change_the_table_of_its_leader() {
    let mut sim = start_usual_network(570);
    let (publisher, _) = pick_strangers(&sim);
    publish(&mut sim, publisher, b"picture");
    let leader = leader_of(&sim, publisher);
    let before = sim.node(leader).status().rows;
    let content = Content { key: [1; 32], expiry_day: u32::MAX, payload: Blob::new(b"forged".to_vec()).unwrap() };
    let forged = TableRow { connection: [7; 16], last: Contact::bare(publisher), content: Some(content) };
    let table = Table { whole: true, rows: List::new(vec![forged]).unwrap(), gone: List::default() };
    sim.inject(publisher, leader, Frame::Paper(PaperMessage::Table(table)));
    assert!(before > 0);
    assert_eq!(sim.node(leader).status().rows, before);
}
