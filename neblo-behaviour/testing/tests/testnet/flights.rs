//! A program's messages hide their sender.

use std::collections::BTreeSet;

use futures::future::join_all;
use libp2p::gossipsub::{IdentTopic, MessageAuthenticity};
use libp2p::swarm::NetworkBehaviour;
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::{OverlayAddr, gossip};

use super::*;

const PORT: u16 = 2_000;
const LARGEST: usize = 64 * 1024;

async fn start_echoes(net: &Testnet, count: usize) -> Vec<Node> {
    let nodes = net.start_nodes(count).await;
    for node in &nodes {
        tokio::spawn(node.handle().answer(PORT, async |question| Some(question)).await.unwrap());
    }
    nodes
}

#[test]
fn among_three_only_consent_or_the_direct_route_gets_an_answer() {
    run(async |net| {
        let nodes = start_echoes(&net, 3).await;
        let handle = nodes[1].handle().clone().with_deadline(3 * SECOND);
        let too_weak = Failure::TooWeak { members: 3 };
        assert_eq!(handle.ask("oracle", PORT, "?").await, Err(too_weak.clone()));
        assert_eq!(handle.send(1, PORT, "oracle".into(), Vec::new()).await, Err(too_weak));
        assert!(handle.clone().without_anonymity().ask("oracle", PORT, "?").await.is_ok());
        assert!(handle.clone().with_weak_anonymity(true).ask("oracle", PORT, "?").await.is_ok());
        handle.allow_weak_anonymity().await.unwrap();
        assert!(handle.ask("oracle", PORT, "?").await.is_ok());
        assert_eq!(handle.send(3, PORT, "oracle".into(), Vec::new()).await, Ok(()));
    });
}

#[test]
fn the_largest_question_and_its_answer_fit_into_a_flight() {
    run(async |net| {
        let nodes = start_echoes(&net, 4).await;
        for len in [0, 400, 64_000, LARGEST] {
            let question = vec![7; len];
            assert_eq!(nodes[0].handle().ask("oracle", PORT, question.clone()).await, Ok(question));
        }
    });
}

#[test]
fn hiding_adds_three_round_trips_at_most() {
    run(async |net| {
        let nodes = start_echoes(&net, 5).await;
        let round_trip = Duration::from_millis(100);
        net.set_delay(round_trip / 2);
        let ask_all = async || {
            let mut longest = Duration::ZERO;
            for number in 0..50 {
                let began = net.elapsed();
                nodes[number % 5].handle().ask(format!("{number}").as_str(), PORT, "?").await.unwrap();
                longest = longest.max(net.elapsed() - began);
            }
            longest
        };
        // The first questions open the lanes.
        ask_all().await;
        let longest = ask_all().await;
        assert!(longest < 4 * round_trip + round_trip / 10, "{longest:?}");
    });
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn a_thousand_large_questions_at_once_all_get_their_answer() {
    run(async |net| {
        let nodes = net.start_nodes(5).await;
        for node in &nodes {
            tokio::spawn(node.handle().answer(PORT, async |_| Some("done")).await.unwrap());
        }
        net.set_delay(Duration::from_millis(50));
        let began = net.elapsed();
        let ask =
            |number: u32| nodes[0].handle().ask(OverlayAddr::hash(&[&number.to_le_bytes()]), PORT, vec![0; 64_000]);
        let failures: Vec<_> = join_all((0..1_000).map(ask)).await.into_iter().filter_map(Result::err).collect();
        println!("they took {:?}", net.elapsed() - began);
        assert_eq!(failures, []);
    });
}

#[derive(NetworkBehaviour)]
struct WithGossip {
    gossipsub: gossip::Behaviour,
    neblo: neblo_behaviour::Behaviour,
}

/// The leader's table says over which path each row has come.
#[test]
fn what_names_a_node_shares_no_path_and_no_key_with_what_hides_it() {
    run(async |net| {
        let compose = |neblo: neblo_behaviour::Behaviour| {
            let signed = MessageAuthenticity::Signed(libp2p::identity::Keypair::generate_ed25519());
            let mut gossipsub = gossip::Behaviour::new(&neblo.handle(), signed, Default::default()).unwrap();
            gossipsub.subscribe(&IdentTopic::new("news")).unwrap();
            WithGossip { gossipsub, neblo }
        };
        let nodes = net.start_nodes_with(5, move |_, neblo| compose(neblo)).await;
        let mut listeners = Vec::new();
        for node in &nodes {
            listeners.push(node.handle().listen("hidden").await.unwrap());
            listeners.push(node.handle().clone().without_anonymity().listen("open").await.unwrap());
        }
        let catalogue = nodes[0].handle().follow_rows();
        net.wait_until(async || catalogue.list().len() == 3 * nodes.len()).await;
        let keys: BTreeSet<_> = catalogue.list().iter().map(|row| row.key).collect();
        assert_eq!(keys.len(), 3 * nodes.len());

        let list_rows =
            |node: &Node<WithGossip>| node.with_swarm(|swarm| swarm.behaviour().neblo.node().directory().list_rows());
        let rows = nodes.iter().flat_map(list_rows);
        let (hidden, open): (Vec<_>, Vec<_>) =
            rows.partition(|(_, payload, _)| payload.windows(6).any(|part| part == b"hidden"));
        assert_eq!((hidden.len(), open.len()), (nodes.len(), 2 * nodes.len()));
        let open_ends: Vec<_> = open.into_iter().flat_map(|(.., ends)| ends).collect();
        assert!(hidden.iter().all(|(.., ends)| !ends.is_empty() && ends.iter().all(|end| !open_ends.contains(end))));
    });
}
