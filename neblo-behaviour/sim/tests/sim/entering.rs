//! Tests who gets into a ring, and when. One joiner never answers, one has its own ring, and one was told to leave.

use neblo_protocol::OverlayAddr;
use neblo_protocol::context::Contact;
use neblo_protocol::interface::{Answer, Command, Event, Failure};
use neblo_protocol::node::Frame;
use neblo_protocol::node::Input;
use neblo_protocol::ring::{Join, Principal, RingMessage};

use super::*;

fn is_member(sim: &Simulation, peer: u32) -> bool {
    sim.node(peer).address().is_some()
}

/// A small ring admits one newcomer at a time.
#[test]
fn a_joiner_that_never_answers_keeps_nobody_out_of_a_small_ring() {
    for seed in seeds(1_400..1_406) {
        let mut sim = start_network(seed, 1 + (seed % 5) as usize, 8);
        sim.run(Duration::from_secs(5));
        let ghost = sim.add(Config::default());
        let me =
            Principal { address: OverlayAddr::hash(&[&seed.to_le_bytes()]), incarnation: 1, contact: contact(ghost) };
        let join = Join { request: 1, me, proof: None, epoch: None };
        sim.inject(ghost, 0, Frame::Ring(RingMessage::Join(join)));
        sim.run(Duration::from_secs(1));
        let late = sim.join(Config::default(), &[0]);
        assert!(sim.run_until(Duration::from_secs(60), |sim| is_member(sim, late)), "seed {seed}");
    }
}

/// Nobody else may ask for its range or get it meanwhile.
#[test]
fn a_lone_member_keeps_its_address_while_it_looks_for_peers() {
    let mut sim = Simulation::new(1_410, Conditions::default());
    let away: Vec<u32> = (0..8).map(|_| sim.add(Config::default())).collect();
    away.iter().for_each(|peer| sim.vanish(*peer));
    let known = away.iter().map(|peer| contact(*peer)).collect();
    let alone = sim.add(Config::default());
    sim.command(alone, |token| Command::CreateRing { token, known });
    assert!(sim.run_until(Duration::from_secs(5), |sim| is_member(sim, alone)));
    let address = sim.node(alone).address();
    let left = |sim: &Simulation| sim.node(alone).address() != address;
    assert!(!sim.run_until(Duration::from_secs(600), left), "was no member for a while");
}

/// This also works if only the ring that remains knows the other one.
#[test]
fn two_rings_become_one_if_either_knows_the_other() {
    for seed in seeds(1_420..1_436) {
        let (one, other) = (1 + seed % 3, 1 + seed / 3 % 4);
        let mut sim = start_network(seed, one as usize, 8);
        let first = sim.join(Config::default(), &[]);
        for _ in 1..other {
            sim.run(Duration::from_millis(500));
            sim.join(Config::default(), &[first]);
        }
        let joined = |sim: &Simulation| sim.living().iter().all(|peer| is_member(sim, *peer));
        assert!(sim.run_until(Duration::from_secs(30), joined), "seed {seed}");
        assert!(!is_ideal(&sim));
        // A newcomer that knows both rings joins one of them.
        let both = sim.join(Config::default(), &[0, first]);
        assert!(sim.run_until(Duration::from_secs(600), is_ideal), "seed {seed}: {both} in one of {one} and {other}");
    }
}

#[test]
fn a_joiner_can_leave_or_cancel_and_subscribe_again() {
    let mut sim = start_network(1_440, 3, 8);
    let late = sim.add(Config::default());
    let away = sim.add(Config::default());
    sim.vanish(away);
    let subscribe = |sim: &mut Simulation, known: u32| {
        sim.command(late, |token| Command::Subscribe { token, known: vec![contact(known)] })
    };
    let first = subscribe(&mut sim, away);
    let left = sim.command(late, |token| Command::Leave { token });
    sim.run(Duration::from_secs(2));
    assert!(matches!(sim.answers(late, first), [Answer::Failed(Failure::Left)]), "{:?}", sim.answers(late, first));
    assert!(matches!(sim.answers(late, left), [Answer::Ok]));
    let second = subscribe(&mut sim, away);
    sim.command(late, |_| Command::Cancel { token: second });
    let third = subscribe(&mut sim, 0);
    assert!(sim.run_until(Duration::from_secs(10), |sim| is_member(sim, late)));
    assert!(matches!(sim.answers(late, third), [Answer::Subscribed { .. }]));
    assert!(sim.answers(late, second).is_empty());
}

/// Relays and newcomers dial the addresses on the list.
#[test]
fn a_subgroup_learns_a_new_address_within_minutes() {
    let mut sim = start_network(1_450, 8, 8);
    assert!(sim.run_until(Duration::from_secs(60), all_in_subgroups));
    sim.run(Duration::from_secs(180));
    for moved in sim.living() {
        let address = vec![4, 9, 9, 9, moved as u8];
        sim.hand_in(moved, Input::Addresses(vec![address.clone()]));
        let known = |sim: &Simulation| {
            sim.living().into_iter().all(|peer| {
                let home = sim.node(peer).subgroups().home().unwrap();
                home.list.member(moved).unwrap().contact.addresses().eq([&address[..]])
            })
        };
        assert!(sim.run_until(Duration::from_secs(120), known), "{moved}");
    }
}

/// Many homes get a new address every night. All others joined through the first member's old address.
#[test]
fn a_small_ring_learns_a_new_address_within_seconds() {
    let mut sim = start_network(1_455, 6, 8);
    assert!(sim.run_until(Duration::from_secs(60), is_ideal));
    sim.run(Duration::from_secs(10));
    for moved in sim.living() {
        let address = vec![4, 9, 9, 9, moved as u8];
        let is_there = |contact: &Contact<u32>| {
            contact.peer == moved && contact.addresses().any(|stated| stated == address.as_slice())
        };
        sim.take_events();
        sim.hand_in(moved, Input::Addresses(vec![address.clone()]));
        let others: Vec<u32> = sim.living().into_iter().filter(|peer| *peer != moved).collect();
        let all_hear = |sim: &Simulation| {
            others.iter().all(|peer| sim.node(*peer).ring().successors().iter().any(|it| is_there(&it.contact)))
        };
        assert!(sim.run_until(Duration::from_secs(20), all_hear), "{moved}");
        sim.run(Duration::from_secs(1));
        let remembers = |event: &Event<u32>| matches!(event, Event::Known(contact) if is_there(contact));
        let mut heard: Vec<u32> =
            sim.take_events().into_iter().filter(|(_, _, event)| remembers(event)).map(|(_, peer, _)| peer).collect();
        heard.sort_unstable();
        heard.dedup();
        assert_eq!(heard, others, "{moved}");
    }
}

/// Both members declare each other dead, and the others hear it from both.
#[test]
fn a_small_ring_survives_a_broken_connection() {
    for seed in seeds(1_460..1_484) {
        let n = 3 + (seed % 6) as usize;
        let mut sim = start_network(seed, n, 8);
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}");
        let one = sim.draw(n) as u32;
        let other = (one + 1 + sim.draw(n - 1) as u32) % n as u32;
        sim.hand_in(one, Input::Restarted(other));
        sim.hand_in(other, Input::Restarted(one));
        sim.run(Duration::from_secs(5));
        assert!(sim.run_until(Duration::from_secs(300), is_ideal), "seed {seed}: {one} and {other} of {n}");
    }
}

/// This works even if many known peers name that owner at once.
#[test]
fn a_lone_member_takes_another_address_if_the_owner_of_its_own_is_silent() {
    for seed in seeds(1_490..1_494) {
        let mut sim = start_network(seed, 12, 8);
        let late = sim.add(Config::default());
        let known = (0..8).map(contact).collect();
        sim.command(late, |token| Command::CreateRing { token, known });
        assert!(sim.run_until(Duration::from_secs(5), |sim| is_member(sim, late)));
        let address = sim.node(late).address().unwrap();
        let owns = |peer: &u32| sim.node(*peer).ring().range().is_some_and(|(range, _)| range.contains(address));
        let silent = (0..12).find(owns).unwrap();
        sim.filter_frames(move |sent| {
            let answers = matches!(sent.frame, Frame::Ring(RingMessage::Neighbours(_)));
            !(answers && (sent.from, sent.to) == (silent, late))
        });
        let moved = |sim: &Simulation| sim.node(late).address() != Some(address);
        assert!(!sim.run_until(Duration::from_secs(35), moved), "seed {seed}: gave its range up at the first look");
        let joined = |sim: &Simulation| !sim.node(late).ring().successors().is_empty();
        assert!(sim.run_until(Duration::from_secs(300), joined), "seed {seed}: alone");
    }
}

/// The member is offline for 15 minutes. By then it searches for others only every two minutes.
#[test]
fn a_member_finds_the_others_as_soon_as_its_machine_is_online() {
    for seed in seeds(1_500..1_504) {
        let mut sim = start_network(seed, 12, 8);
        let late = sim.add(Config::default());
        let partition = (0..=late).map(|peer| u8::from(peer == late)).collect();
        sim.set_conditions(Conditions { partition, ..Conditions::default() });
        let known = (0..8).map(contact).collect();
        sim.command(late, |token| Command::CreateRing { token, known });
        sim.run(Duration::from_secs(900));
        sim.set_conditions(Conditions::default());
        sim.hand_in(late, Input::Addresses(vec![vec![4, 9, 9, 9, 9]]));
        let joined = |sim: &Simulation| !sim.node(late).ring().successors().is_empty();
        assert!(sim.run_until(Duration::from_secs(20), joined), "seed {seed}: alone");
    }
}

/// Two nodes on one home network may start before either finds the other.
#[test]
fn two_lone_members_form_one_ring_once_one_knows_the_other() {
    for seed in seeds(1_510..1_514) {
        let mut sim = start_network(seed, 1, 8);
        let other = sim.join(Config::default(), &[]);
        sim.run(Duration::from_secs(900));
        assert!(!is_ideal(&sim));
        sim.command(other, |_| Command::AddKnownPeers { known: vec![contact(0), contact(other)] });
        assert!(sim.run_until(Duration::from_secs(60), is_ideal), "seed {seed}: still apart");
    }
}
