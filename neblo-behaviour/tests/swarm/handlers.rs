//! Tests handlers: what they can do, and that a slow one delays nobody else.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use neblo_behaviour::swarm::{Ask, Delivery, Responder, ResponseHandle, Transit};
use neblo_protocol::ReturnWay;
use neblo_protocol::interface::{Ownership, Passage, Passing};

use super::*;

const PORT: u16 = 2_000;
const WAIT: Duration = Duration::from_secs(10);

/// Answers requests with their own payload.
fn echo(_: &Handle, ask: Ask, responder: Responder) {
    responder.respond(Some(ask.payload));
}

async fn address(host: &Node) -> OverlayAddr {
    host.handle().address().await.unwrap().unwrap()
}

async fn counter(host: &Node, name: &str) -> u64 {
    let counters = host.handle().status().await.unwrap().counters;
    counters.iter().find(|(known, _)| *known == name).map_or(0, |(_, count)| *count)
}

/// These tests follow the routes of the ring, or have fewer than four nodes.
fn direct(host: &Node) -> Handle {
    host.handle().clone().without_anonymity()
}

async fn ask(host: &Node, to: OverlayAddr, payload: &[u8]) -> Result<Vec<u8>, Failure> {
    let asked = direct(host).request(1, PORT, to, payload.to_vec(), WAIT).await?;
    asked.wait().await
}

/// Panics without printing a message.
fn panics(_: &Handle, _: Ask, _: Responder) {
    std::panic::resume_unwind(Box::new("on purpose"));
}

/// Hosts with their overlay addresses, in the order of the ring.
type Ring<'a> = [(OverlayAddr, &'a Node)];

/// Sends requests until one has passed a forwarder, which `passed` recognises by the answer. Returns requester, owner and answer.
///
/// A finger may lead directly to an owner, and fingers change, so this may take several attempts.
async fn ask_past<'a>(
    ring: &Ring<'a>,
    payload: &[u8],
    passed: impl Fn(&Result<Vec<u8>, Failure>) -> bool,
) -> (&'a Node, &'a Node, Vec<u8>) {
    let work = async {
        loop {
            for (at, (_, asker)) in ring.iter().enumerate() {
                // A requester knows the eight owners after it.
                for (to, owner) in ring.iter().cycle().skip(at + 9).take(ring.len() - 9) {
                    let answer = ask(asker, *to, payload).await;
                    if passed(&answer) {
                        return (*asker, *owner, answer.unwrap_or_default());
                    }
                }
            }
        }
    };
    ring[0].1.clock().timeout(MINUTE, work).await.expect("in time")
}

#[test]
fn forwarders_change_suppress_and_answer_messages() {
    run(async |net| {
        let hosts = network(&net, 16, Config::default().with_subgroups(false)).await;
        let mut ring = Vec::new();
        for host in &hosts {
            ring.push((address(host).await, host));
            host.handle().set_request_receiver(PORT, echo).await.unwrap();
        }
        ring.sort_by_key(|(address, _)| *address);
        let (to, owner) = ring[10];
        // Data of its range may still be in transit, from any other member.
        for host in [owner, ring[0].1] {
            eventually(&net, async || host.handle().owns(to).await != Ok(Ownership::Changing)).await;
        }
        assert_eq!(owner.handle().owns(to).await, Ok(Ownership::Yes));
        assert_eq!(ring[0].1.handle().owns(to).await, Ok(Ownership::No));
        assert_eq!(ask(ring[0].1, to, b"q").await, Ok(b"q".to_vec()));

        let seen = Arc::new(Mutex::new(Vec::new()));
        for (at, host) in &ring {
            let (seen, at) = (seen.clone(), *at);
            let forwarder = move |_: &Handle, mut transit: Transit| match &transit.payload[..] {
                b"suppress" => Passage::Suppress,
                b"answer" => Passage::Answer(b"cached".to_vec()),
                _ => {
                    seen.lock().unwrap().push((at, transit.kind, transit.to, transit.copy));
                    transit.payload.push(b'>');
                    Passage::Forward(transit.payload)
                }
            };
            host.handle().set_request_forwarder(PORT, forwarder).await.unwrap();
        }
        let (asker, owner, answer) = ask_past(&ring, b"q", |answer| answer.as_ref().unwrap().len() > 1).await;
        let hops = std::mem::take(&mut *seen.lock().unwrap());
        let (from, to) = (address(asker).await, address(owner).await);
        assert_eq!(answer, [&b"q"[..], &vec![b'>'; hops.len()]].concat(), "{hops:?}");
        assert!(hops.iter().all(|(at, kind, known, copy)| {
            ![from, to].contains(at) && (*kind, *known, *copy) == (Passing::Request, to, 0)
        }));
        ask_past(&ring, b"suppress", |answer| *answer == Err(Failure::Suppressed)).await;
        ask_past(&ring, b"answer", |answer| *answer == Ok(b"cached".to_vec())).await;

        for (_, host) in &ring {
            host.handle().clear_handlers(PORT).await.unwrap();
            host.handle().set_request_receiver(PORT, echo).await.unwrap();
            let back = |_: &Handle, transit: Transit| Passage::Forward([&transit.payload[..], b"<"].concat());
            host.handle().set_response_forwarder(PORT, back).await.unwrap();
        }
        ask_past(&ring, b"q", |answer| {
            let answer = answer.as_ref().unwrap();
            answer.len() > 1 && answer[1..].iter().all(|byte| *byte == b'<')
        })
        .await;

        // One handler changes messages in transit. Another receives them and sends a reply.
        let mut arrived = receive_messages(hosts[0].handle(), PORT).await;
        let home = address(&hosts[0]).await;
        for host in &hosts[1..] {
            let forward = |_: &Handle, transit: Transit| Passage::Forward([&transit.payload[..], b"!"].concat());
            host.handle().set_message_forwarder(PORT, forward).await.unwrap();
            let reply = move |handle: &Handle, delivery: Delivery| {
                let text = [&b"re: "[..], &delivery.payload].concat();
                futures::executor::block_on(handle.send(1, PORT, home, text)).unwrap();
            };
            host.handle().set_message_receiver(PORT, reply).await.unwrap();
        }
        let passed = async {
            loop {
                for (to, _) in ring.iter().filter(|(to, _)| *to != home) {
                    hosts[0].handle().send(1, PORT, *to, b"hello".to_vec()).await.unwrap();
                    let came = arrived.next().await.unwrap().payload;
                    assert!(came.starts_with(b"re: hello"), "{came:?}");
                    if came.starts_with(b"re: hello!") {
                        return;
                    }
                }
            }
        };
        hosts[0].clock().timeout(MINUTE, passed).await.expect("in time");
    });
}

#[test]
fn a_handler_that_blocks_or_panics_delays_no_other() {
    run(async |net| {
        let hosts = network(&net, 3, Config::default().with_subgroups(false)).await;
        let (asker, host) = (&hosts[1], &hosts[2]);
        let to = address(host).await;
        let entered = Arc::new(AtomicUsize::new(0));
        let inside = entered.clone();
        let (_until_the_test_ends, ended) = std::sync::mpsc::channel::<()>();
        let ended = std::sync::Mutex::new(ended);
        let blocks = move |_: &Handle, _: Delivery| {
            inside.fetch_add(1, Ordering::SeqCst);
            let _ended = ended.lock().unwrap().recv();
        };
        host.handle().set_message_receiver(PORT, blocks).await.unwrap();
        host.handle().set_request_receiver(PORT + 1, panics).await.unwrap();
        host.handle().set_request_receiver(PORT + 2, echo).await.unwrap();
        // Send more than its queue holds.
        for _ in 0..200 {
            direct(asker).send(1, PORT, to, b"x".to_vec()).await.unwrap();
        }
        eventually(&net, async || entered.load(Ordering::SeqCst) == 1).await;
        for round in 0..1_000u32 {
            if round % 10 == 0 {
                let asked = direct(asker).request(1, PORT + 1, to, vec![], WAIT).await.unwrap();
                assert_eq!(asked.wait().await, Err(Failure::Refused));
            }
            let asked = direct(asker).request(1, PORT + 2, to, round.to_le_bytes().to_vec(), WAIT).await.unwrap();
            assert_eq!(asked.wait().await, Ok(round.to_le_bytes().to_vec()));
        }
        assert_eq!(entered.load(Ordering::SeqCst), 1, "the first call still blocks");
        assert_eq!(counter(host, "swarm_handler_panics").await, 100);
        assert!(counter(host, "swarm_application_dropped").await >= 100);

        // New and removed handlers take effect although the old one still blocks.
        host.handle().clear_handlers(PORT + 1).await.unwrap();
        host.handle().set_request_receiver(PORT + 1, echo).await.unwrap();
        let asked = direct(asker).request(1, PORT + 1, to, b"q".to_vec(), WAIT).await.unwrap();
        assert_eq!(asked.wait().await, Ok(b"q".to_vec()));
        host.handle().clear_handlers(PORT + 1).await.unwrap();
        let asked = direct(asker).request(1, PORT + 1, to, b"q".to_vec(), WAIT).await.unwrap();
        assert_eq!(asked.wait().await, Err(Failure::NoReceiver));
    });
}

#[test]
fn a_request_that_is_dropped_is_cancelled() {
    run(async |net| {
        let hosts = network(&net, 2, Config::default().with_subgroups(false)).await;
        let to = address(&hosts[1]).await;
        let kept = Arc::new(Mutex::new(Vec::new()));
        let keep = kept.clone();
        let later = move |_: &Handle, ask: Ask, responder: Responder| {
            if ask.payload.is_empty() {
                keep.lock().unwrap().push(responder);
            } else {
                responder.respond(Some(ask.payload));
            }
        };
        hosts[1].handle().set_request_receiver(PORT, later).await.unwrap();
        // A node has at most 1,024 open requests.
        for _ in 0..40 {
            let mut asked = Vec::new();
            for _ in 0..50 {
                asked.push(direct(&hosts[0]).request(1, PORT, to, vec![], Duration::from_secs(100)).await.unwrap());
            }
            assert!(asked.iter_mut().all(|asked: &mut ResponseHandle| asked.test().is_none()));
        }
        assert_eq!(ask(&hosts[0], to, b"q").await, Ok(b"q".to_vec()));
        // Late answers are dropped. Handlers on other ports are not affected.
        for responder in kept.lock().unwrap().drain(..) {
            responder.respond(Some(vec![1]));
        }
        assert_eq!(ask(&hosts[0], to, b"q").await, Ok(b"q".to_vec()));
    });
}

#[test]
fn reserved_ports_and_full_queues_are_errors() {
    run(async |net| {
        let host = net.start_unjoined_node().await;
        for port in [0, 1, 1_023] {
            let set = host.handle().set_request_receiver(port, echo).await;
            assert!(matches!(set, Err(Failure::Invalid(_))));
            let set = host.handle().set_message_forwarder(port, |_: &Handle, _| Passage::Suppress).await;
            assert!(matches!(set, Err(Failure::Invalid(_))));
            assert!(matches!(
                host.handle().answer(port, async |it| Some(it)).await.map(drop),
                Err(Failure::Invalid(_))
            ));
        }
        // Nobody polls this behaviour, so its queue only fills.
        let key = libp2p::identity::Keypair::generate_ed25519();
        let mut behaviour = Behaviour::new(&key, Config::default());
        let handle = behaviour.handle();
        for _ in 0..256 {
            behaviour.subscribe(vec![]).unwrap();
        }
        let refusal = behaviour.subscribe(vec![]).unwrap_err();
        assert!(refusal.to_string().starts_with("at most 256 calls"), "{refusal}");
        drop(behaviour);
        assert_eq!(handle.send(1, PORT, OverlayAddr(1), vec![]).await, Err(Failure::Closed));
    });
}

#[test]
fn onions_carry_responses_past_the_same_handlers() {
    run(async |net| {
        let config = Config::default().with_subgroups(false).with_return_way(ReturnWay::Onions);
        let hosts = network(&net, 16, config).await;
        let mut ring = Vec::new();
        for host in &hosts {
            ring.push((address(host).await, host));
            host.handle().set_request_receiver(PORT, echo).await.unwrap();
            let back = |_: &Handle, transit: Transit| Passage::Forward([&transit.payload[..], b"<"].concat());
            host.handle().set_response_forwarder(PORT, back).await.unwrap();
        }
        ring.sort_by_key(|(address, _)| *address);
        let (.., answer) = ask_past(&ring, b"q", |answer| answer.as_ref().unwrap().len() > 1).await;
        assert!(answer.starts_with(b"q<"));
        for host in &hosts {
            assert_eq!(counter(host, "onions that do not open").await, 0);
        }
    });
}
