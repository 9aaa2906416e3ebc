//! Messages, requests, copies and forwarders.

use super::*;
use neblo_protocol::OverlayAddr;
use neblo_protocol::interface::{Answer, Command, Event, Failure, HandlerKind, Passage, Passing, Recipients};
use neblo_protocol::messaging::placement;
use neblo_sim::Application;

pub(super) const PORT: u16 = 2_000;
pub(super) const WAIT: Duration = Duration::from_secs(5);

pub(super) fn start_ring(seed: u64, n: usize, config: Config) -> Simulation {
    let mut sim = Simulation::new(seed, Conditions::default());
    let config = config.with_subgroups(false);
    sim.join(config.clone(), &[]);
    for _ in 1..n {
        sim.run(Duration::from_millis(150));
        sim.join(config.clone(), &[0]);
    }
    assert!(sim.run_until(Duration::from_secs(120), is_ideal), "seed {seed}: no ring");
    for peer in sim.living() {
        set_handler(&mut sim, peer, HandlerKind::RequestReceiver, true);
        set_handler(&mut sim, peer, HandlerKind::MessageReceiver, true);
    }
    sim
}

pub(super) fn set_handler(sim: &mut Simulation, peer: u32, kind: HandlerKind, on: bool) {
    sim.command(peer, |_| Command::SetHandler { port: PORT, kind, on });
}

pub(super) fn find_owner(sim: &Simulation, address: OverlayAddr) -> u32 {
    let owns = |peer: &u32| sim.node(*peer).ring().range().is_some_and(|(range, _)| range.contains(address));
    sim.living().into_iter().find(owns).unwrap()
}

pub(super) fn ask(
    sim: &mut Simulation,
    asker: u32,
    recipients: impl Into<Recipients>,
    to: OverlayAddr,
    payload: &[u8],
) -> u64 {
    let (recipients, payload) = (recipients.into(), payload.to_vec());
    sim.command(asker, |token| Command::Request { token, recipients, port: PORT, to, payload, timeout: WAIT })
}

pub(super) fn wait_result(sim: &mut Simulation, asker: u32, token: u64) -> Result<Vec<u8>, Failure> {
    let began = sim.now();
    // Step by event, because `run_until` only checks every 10 ms.
    let end = began + WAIT + Duration::from_secs(1);
    while sim.answers(asker, token).is_empty() && sim.step(end) {}
    let took = sim.now().since(began);
    assert!(took <= WAIT + Duration::from_millis(30), "{took:?}");
    match sim.answers(asker, token) {
        [Answer::Response(payload)] => Ok(payload.clone()),
        [Answer::Failed(failure)] => Err(failure.clone()),
        other => panic!("{other:?}"),
    }
}

/// Picks a requester, and an address some hops away from it.
pub(super) fn pick_far_address(sim: &mut Simulation) -> (u32, OverlayAddr) {
    loop {
        let living = sim.living();
        let asker = living[sim.draw(living.len())];
        let to = OverlayAddr::hash(&[&sim.draw(1 << 20).to_le_bytes()]);
        let from = sim.node(asker).address().unwrap();
        let ring = sim.node(asker).ring();
        let seen = ring.successors().last().map_or(0, |last| from.distance_to(last.address));
        if find_owner(sim, to) != asker && from.distance_to(to) > seen {
            return (asker, to);
        }
    }
}

/// Creates an application whose forwarders decide at once, with `passage`.
pub(super) fn decide_with(kind: Passing, passage: impl Fn(&[u8]) -> Passage + 'static) -> Box<dyn Application> {
    Box::new(move |_: u32, event: &Event<u32>| match event {
        Event::Passing { pass, kind: passing, payload, .. } if *passing == kind => {
            Some(vec![(Duration::ZERO, Command::Pass { pass: *pass, passage: Ok(passage(payload)) })])
        }
        _ => None,
    })
}

fn list_passages(sim: &Simulation) -> Vec<(u32, Passing, OverlayAddr, u8)> {
    let passing = |(_, peer, event): &(_, u32, Event<u32>)| match event {
        Event::Passing { kind, to, copy, .. } => Some((*peer, *kind, *to, *copy)),
        _ => None,
    };
    sim.events().iter().filter_map(passing).collect()
}

#[test]
fn forwarders_change_suppress_and_answer_requests() {
    for (seed, way) in [(300, ReturnWay::Tracks), (301, ReturnWay::Onions)] {
        let mut sim = start_ring(seed, 40, Config::default().with_return_way(way));
        let (asker, to) = pick_far_address(&mut sim);
        let owner = find_owner(&sim, to);
        let token = ask(&mut sim, asker, 1, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Ok(b"q".to_vec()));
        assert!(list_passages(&sim).is_empty(), "nothing is set, nothing is shown");

        for peer in sim.living() {
            set_handler(&mut sim, peer, HandlerKind::RequestForwarder, true);
        }
        let with = |byte: u8| move |payload: &[u8]| Passage::Forward([payload, &[byte]].concat());
        sim.set_application(decide_with(Passing::Request, with(b'+')));
        let token = ask(&mut sim, asker, 1, to, b"q");
        let answer = wait_result(&mut sim, asker, token).unwrap();
        let hops = list_passages(&sim);
        assert!(!hops.is_empty() && answer.len() == 1 + hops.len(), "{answer:?} {hops:?}");
        assert!(hops.iter().all(|(peer, kind, at, copy)| {
            ![asker, owner].contains(peer) && (*kind, *at, *copy) == (Passing::Request, to, 0)
        }));

        sim.set_application(decide_with(Passing::Request, |_| Passage::Suppress));
        let token = ask(&mut sim, asker, 1, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Err(Failure::Suppressed));
        sim.set_application(decide_with(Passing::Request, |_| Passage::Answer(b"cached".to_vec())));
        let token = ask(&mut sim, asker, 1, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Ok(b"cached".to_vec()));
        // A payload over the size limit is refused as the forwarder's fault.
        sim.set_application(decide_with(Passing::Request, |_| Passage::Forward(vec![0; 65 * 1024])));
        let token = ask(&mut sim, asker, 1, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Err(Failure::Refused));

        let before = list_passages(&sim).len();
        for peer in sim.living() {
            set_handler(&mut sim, peer, HandlerKind::RequestForwarder, false);
            set_handler(&mut sim, peer, HandlerKind::ResponseForwarder, true);
        }
        sim.set_application(decide_with(Passing::Response, with(b'-')));
        let token = ask(&mut sim, asker, Recipients::Only(3), to, b"q");
        let answer = wait_result(&mut sim, asker, token).unwrap();
        let seen = list_passages(&sim).split_off(before);
        assert_eq!(answer.len(), 1 + seen.len());
        assert!(
            seen.iter()
                .all(|(peer, kind, at, copy)| { *peer != asker && (*kind, *at, *copy) == (Passing::Response, to, 3) })
        );
        sim.set_application(decide_with(Passing::Response, |_| Passage::Suppress));
        let token = ask(&mut sim, asker, 1, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Err(Failure::Suppressed));
        sim.set_application(decide_with(Passing::Response, |_| Passage::Answer(b"instead".to_vec())));
        let token = ask(&mut sim, asker, 1, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Ok(b"instead".to_vec()));
        assert!(sim.living().iter().all(|peer| sim.node(*peer).messages().passing() == 0));
    }
}

fn list_deliveries(sim: &Simulation, payload: &[u8]) -> Vec<(u32, u8, OverlayAddr)> {
    let of = |(_, peer, event): &(_, u32, Event<u32>)| match event {
        Event::Delivered { to, copy, payload: known, .. } if known.starts_with(payload) => Some((*peer, *copy, *to)),
        _ => None,
    };
    sim.events().iter().filter_map(of).collect()
}

#[test]
fn messages_pass_their_forwarders_too() {
    let mut sim = start_ring(310, 40, Config::default());
    let (sender, to) = pick_far_address(&mut sim);
    for peer in sim.living() {
        set_handler(&mut sim, peer, HandlerKind::MessageForwarder, true);
    }
    sim.set_application(decide_with(Passing::Message, |payload| Passage::Forward([payload, b"+"].concat())));
    send(&mut sim, sender, Recipients::First(1), to, b"first");
    assert_eq!(list_deliveries(&sim, b"first+").len(), 1);
    // Messages have no answers, so answering one is the same as suppressing it.
    for passage in [Passage::Suppress, Passage::Answer(vec![1])] {
        sim.set_application(decide_with(Passing::Message, move |_| passage.clone()));
        send(&mut sim, sender, Recipients::First(1), to, b"second");
        assert!(list_deliveries(&sim, b"second").is_empty());
    }
    // Request handlers do not see messages.
    for peer in sim.living() {
        set_handler(&mut sim, peer, HandlerKind::MessageForwarder, false);
        set_handler(&mut sim, peer, HandlerKind::RequestForwarder, true);
        set_handler(&mut sim, peer, HandlerKind::ResponseForwarder, true);
    }
    let before = list_passages(&sim).len();
    send(&mut sim, sender, Recipients::First(1), to, b"third");
    assert_eq!(list_deliveries(&sim, b"third").len(), 1);
    assert_eq!(list_passages(&sim).len(), before);
}

#[test]
fn a_request_fails_if_a_forwarder_never_decides() {
    for way in [ReturnWay::Tracks, ReturnWay::Onions] {
        let mut sim = start_ring(320, 40, Config::default().with_return_way(way));
        let (asker, to) = pick_far_address(&mut sim);
        for kind in [HandlerKind::RequestForwarder, HandlerKind::ResponseForwarder] {
            for peer in sim.living() {
                set_handler(&mut sim, peer, kind, true);
            }
            sim.set_application(Box::new(|_: u32, event: &Event<u32>| {
                matches!(event, Event::Passing { .. }).then(Vec::new)
            }));
            let token = ask(&mut sim, asker, 1, to, b"q");
            assert_eq!(wait_result(&mut sim, asker, token), Err(Failure::Overloaded));
            sim.run(WAIT);
            assert!(sim.living().iter().all(|peer| sim.node(*peer).messages().passing() == 0));
            for peer in sim.living() {
                set_handler(&mut sim, peer, kind, false);
            }
        }
    }
}

fn send(sim: &mut Simulation, sender: u32, recipients: Recipients, to: OverlayAddr, payload: &[u8]) -> Answer {
    let payload = payload.to_vec();
    let token = sim.command(sender, |token| Command::Send { token, recipients, port: PORT, to, payload });
    sim.run(Duration::from_secs(2));
    sim.answers(sender, token)[0].clone()
}

#[test]
fn each_copy_reaches_its_owner() {
    let mut sim = start_ring(330, 24, Config::default());
    let (sender, to) = pick_far_address(&mut sim);
    let nonsense = [Recipients::First(0), Recipients::First(9), Recipients::First(255), Recipients::Only(8)];
    for recipients in nonsense {
        let answer = send(&mut sim, sender, recipients, to, b"x");
        assert!(matches!(answer, Answer::Failed(Failure::Invalid(_))), "{answer:?}");
        let token = ask(&mut sim, sender, recipients, to, b"x");
        assert!(matches!(wait_result(&mut sim, sender, token), Err(Failure::Invalid(_))));
    }
    for copies in 1..=8u8 {
        let payload = [b'0' + copies];
        assert!(matches!(send(&mut sim, sender, Recipients::First(copies), to, &payload), Answer::Ok));
        let reached: Vec<_> = list_deliveries(&sim, &payload);
        assert_eq!(reached.len(), usize::from(copies));
        for (at, copy, original) in reached {
            assert_eq!((at, original), (find_owner(&sim, placement(to, copy)), to));
        }
    }
    for copy in 0..8 {
        send(&mut sim, sender, Recipients::Only(copy), to, &[copy, b'!']);
        assert_eq!(list_deliveries(&sim, &[copy, b'!']), [(find_owner(&sim, placement(to, copy)), copy, to)]);
    }
}

/// Owners take different times to answer. Those of copy `refuses` and all before it refuse.
fn answer_after(refuses: u8, slowest: u8) -> Box<dyn Application> {
    Box::new(move |_: u32, event: &Event<u32>| match event {
        Event::Asked { ask, copy, .. } => {
            let payload = if *copy <= refuses { Err(Failure::Refused) } else { Ok(vec![*copy]) };
            let after = if *copy == slowest { Duration::from_secs(4) } else { Duration::from_millis(200) };
            Some(vec![(after, Command::Respond { ask: *ask, payload })])
        }
        _ => None,
    })
}

/// Returns whether the requester soon forgets a request. Requests that it forwards or that NEBLO itself sends also end soon.
fn forgets(sim: &mut Simulation, asker: u32) -> bool {
    sim.run_until(Duration::from_secs(1), |sim| {
        let messages = sim.node(asker).messages();
        messages.open() == 0 && messages.tracks() == 0
    })
}

#[test]
fn the_first_good_answer_wins_and_ends_the_other_requests() {
    for way in [ReturnWay::Tracks, ReturnWay::Onions] {
        let mut sim = start_ring(340, 24, Config::default().with_return_way(way));
        let (asker, to) = pick_far_address(&mut sim);
        // Refusals do not count as answers, and copy 3 is too slow.
        sim.set_application(answer_after(2, 3));
        let token = ask(&mut sim, asker, 5, to, b"q");
        let began = sim.now();
        assert_eq!(wait_result(&mut sim, asker, token), Ok(vec![4]));
        assert!(sim.now().since(began) < Duration::from_secs(3));
        assert!(forgets(&mut sim, asker), "the rest is cancelled");
        sim.run(Duration::from_secs(8));
        assert_eq!(sim.answers(asker, token).len(), 1);

        // If all refuse, the request fails once, after the last refusal.
        sim.set_application(answer_after(8, 8));
        let token = ask(&mut sim, asker, 8, to, b"q");
        assert_eq!(wait_result(&mut sim, asker, token), Err(Failure::Refused));

        // A cancelled request gets no answer and leaves no state.
        sim.set_application(answer_after(0, 8));
        let token = ask(&mut sim, asker, 8, to, b"q");
        sim.command(asker, |_| Command::Cancel { token });
        assert!(forgets(&mut sim, asker), "given up");
        sim.run(Duration::from_secs(8));
        assert!(sim.answers(asker, token).is_empty());
        assert!(sim.living().iter().all(|peer| sim.node(*peer).messages().pending_answers() == 0));
    }
}

#[test]
fn handlers_are_independent_and_reserved_ports_have_none() {
    let mut sim = start_ring(350, 12, Config::default());
    let (asker, to) = pick_far_address(&mut sim);
    let at = find_owner(&sim, to);
    set_handler(&mut sim, at, HandlerKind::MessageReceiver, false);
    send(&mut sim, asker, Recipients::First(1), to, b"message");
    assert!(list_deliveries(&sim, b"message").is_empty());
    let token = ask(&mut sim, asker, 1, to, b"q");
    assert_eq!(wait_result(&mut sim, asker, token), Ok(b"q".to_vec()));
    set_handler(&mut sim, at, HandlerKind::MessageReceiver, true);
    set_handler(&mut sim, at, HandlerKind::RequestReceiver, false);
    send(&mut sim, asker, Recipients::First(1), to, b"message");
    assert_eq!(list_deliveries(&sim, b"message").len(), 1);
    let token = ask(&mut sim, asker, 1, to, b"q");
    assert_eq!(wait_result(&mut sim, asker, token), Err(Failure::NoReceiver));
    // Requests on NEBLO's own ports never reach the application. Fingers and registry keep working.
    for peer in sim.living() {
        for port in [0, 1, 1_023] {
            sim.command(peer, |_| Command::SetHandler { port, kind: HandlerKind::RequestForwarder, on: true });
        }
    }
    sim.run(Duration::from_secs(30));
    assert!(list_passages(&sim).is_empty());
    let token = sim.command(asker, |token| Command::Request {
        token,
        recipients: Recipients::First(1),
        port: 1_023,
        to,
        payload: vec![],
        timeout: WAIT,
    });
    assert!(matches!(wait_result(&mut sim, asker, token), Err(Failure::Invalid(_))));
}

#[test]
fn every_request_gets_one_result_in_time() {
    for (seed, way) in (40..46).zip([ReturnWay::Tracks, ReturnWay::Onions].into_iter().cycle()) {
        let mut sim = start_ring(seed, 32, Config::default().with_return_way(way));
        // One in 64 decisions suppresses, one never comes, and one in 64 answers never comes.
        let mut drawn = 0u32;
        sim.set_application(Box::new(move |_: u32, event: &Event<u32>| {
            drawn = drawn.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            match (drawn >> 26, event) {
                (0, Event::Passing { .. } | Event::Asked { .. }) => Some(Vec::new()),
                (1, Event::Passing { pass, .. }) => {
                    Some(vec![(Duration::ZERO, Command::Pass { pass: *pass, passage: Ok(Passage::Suppress) })])
                }
                _ => None,
            }
        }));
        for peer in sim.living() {
            set_handler(&mut sim, peer, HandlerKind::RequestForwarder, true);
            set_handler(&mut sim, peer, HandlerKind::ResponseForwarder, true);
        }
        sim.set_conditions(Conditions { loss: 0.02, ..Conditions::default() });
        let mut open = Vec::new();
        for round in 0..200u32 {
            let living = sim.living();
            let asker = living[sim.draw(living.len())];
            let to = OverlayAddr::hash(&[&round.to_le_bytes()]);
            let token = ask(&mut sim, asker, 1 + (round % 8) as u8, to, &round.to_le_bytes());
            let until = sim.now() + WAIT + Duration::from_millis(20);
            open.push((asker, token, round, until));
            if round % 20 == 10 {
                let victim = living[1 + sim.draw(living.len() - 1)];
                sim.kill(victim);
            }
            sim.run(Duration::from_millis(250));
            for (asker, token, round, until) in &open {
                let late = sim.now() >= *until && sim.living().contains(asker);
                assert!(!late || sim.answers(*asker, *token).len() == 1, "seed {seed}, round {round}: late");
            }
        }
        sim.run(WAIT + Duration::from_secs(1));
        let living = sim.living();
        open.retain(|(asker, ..)| living.contains(asker));
        let mut good = 0;
        for (asker, token, round, _) in &open {
            match sim.answers(*asker, *token) {
                [Answer::Response(payload)] => {
                    assert_eq!(payload, &round.to_le_bytes());
                    good += 1;
                }
                [Answer::Failed(_)] => {}
                other => panic!("seed {seed}, round {round}: {other:?}"),
            }
        }
        println!("seed {seed}, {way:?}: {good} of {} answered", open.len());
        assert!(good * 10 >= open.len() * 9, "seed {seed}: only {good} of {} answered", open.len());
        assert!(living.iter().all(|peer| sim.node(*peer).messages().passing() == 0), "seed {seed}");
    }
}
