//! What an anonymous author shows to her neighbours, and what she believes of an exit.

use futures::future::join_all;
use libp2p::gossipsub::{self, IdentTopic, MessageAcceptance, MessageAuthenticity};
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use neblo_behaviour::gossip::{self, Author};

use super::*;

#[derive(NetworkBehaviour)]
struct Subscriber {
    gossipsub: gossip::Behaviour,
    neblo: neblo_behaviour::Behaviour,
}

fn name_topic() -> IdentTopic {
    IdentTopic::new("news")
}

/// Starts five subscribers. Also returns the author of the last one.
async fn start_subscribers(net: &Testnet) -> (Vec<Node<Subscriber>>, Author) {
    let nodes = net.start_nodes_with(5, |key, neblo| {
        let config = gossipsub::ConfigBuilder::default().validate_messages().build().unwrap();
        let signed = MessageAuthenticity::Signed(key.clone());
        let mut gossipsub = gossip::Behaviour::new(&neblo.handle(), signed, config).unwrap();
        gossipsub.subscribe(&name_topic()).unwrap();
        Subscriber { gossipsub, neblo }
    });
    let nodes = nodes.await;
    net.advance(30 * SECOND).await;
    let author = nodes[4].with_swarm(|swarm| swarm.behaviour().gossipsub.author());
    (nodes, author)
}

/// Accepts all messages, or rejects all.
async fn validate(node: &Node<Subscriber>, accepts: bool) {
    while let Some(event) = node.next_event().await {
        let SwarmEvent::Behaviour(SubscriberEvent::Gossipsub(event)) = event else { continue };
        let gossipsub::Event::Message { message_id, propagation_source, .. } = event else { continue };
        let acceptance = if accepts { MessageAcceptance::Accept } else { MessageAcceptance::Reject };
        node.with_swarm(|swarm| {
            let gossipsub = &mut swarm.behaviour_mut().gossipsub;
            gossipsub.report_message_validation_result(&message_id, &propagation_source, acceptance)
        });
    }
}

/// Counts the bytes of NEBLO's frames, and not those of gossipsub.
async fn count_sent(node: &Node<Subscriber>) -> u64 {
    read_counter(node, "swarm_frame_bytes_out").await
}

async fn read_counter(node: &Node<Subscriber>, counter: &str) -> u64 {
    let counters = node.handle().status().await.unwrap().counters;
    counters.into_iter().find(|(name, _)| *name == counter).unwrap().1
}

/// The leader sees when a member begins to load it, and would link that to her first message.
#[test]
fn an_author_loads_the_catalogue_before_she_publishes() {
    run(async |net| {
        let (nodes, _) = start_subscribers(&net).await;
        assert!(read_counter(&nodes[4], "swarm_sent_frames_catalogue").await > 0);
    });
}

#[test]
fn an_author_keeps_her_two_relays() {
    const LEN: usize = 20_000;
    run(async |net| {
        let (nodes, author) = start_subscribers(&net).await;
        let before = join_all(nodes.iter().map(count_sent)).await;
        let publishing = async {
            for number in 0..12 {
                author.publish(name_topic(), vec![number; LEN]).await.unwrap();
            }
        };
        tokio::select! {
            () = publishing => {}
            _ = join_all(nodes.iter().map(|node| validate(node, true))) => unreachable!("the nodes run"),
        }
        let after = join_all(nodes.iter().map(count_sent)).await;
        let senders = after.iter().zip(&before).filter(|(after, before)| *after - *before > LEN as u64).count();
        assert!((1..=3).contains(&senders), "{senders} nodes have sent flights");
    });
}

#[test]
fn one_exit_that_calls_a_message_invalid_does_not_stop_it() {
    run(async |net| {
        let (nodes, author) = start_subscribers(&net).await;
        let publishing_until_refused_once = async {
            while author.publish(name_topic(), "hello").await.unwrap().exits == 1 {
                net.advance(SECOND).await;
            }
        };
        let validating = nodes.iter().enumerate().map(|(number, node)| validate(node, number != 1));
        tokio::select! {
            () = publishing_until_refused_once => {}
            _ = join_all(validating) => unreachable!("the nodes run"),
        }
    });
}
