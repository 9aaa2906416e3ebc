//! A program's messages hide their sender.

use futures::future::join_all;
use neblo_behaviour::OverlayAddr;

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
