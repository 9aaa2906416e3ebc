//! An ordinary program with gossipsub. The lines that end with `// NEBLO` let it publish anonymously.

use futures::StreamExt;
use libp2p::gossipsub::{self, IdentTopic, MessageAcceptance, MessageAuthenticity, MessageId, ValidationMode};
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{PeerId, Swarm};
use neblo_behaviour::gossip::{Author, Exit}; // NEBLO
use tokio::sync::mpsc;

pub(crate) const TOPIC: &str = "news";

#[derive(NetworkBehaviour)]
pub(crate) struct Behaviours {
    pub(crate) gossipsub: gossipsub::Behaviour,
    pub(crate) neblo: neblo_behaviour::Behaviour, // NEBLO
}

/// Messages carry no author, and their id is their hash. The program validates each before gossipsub forwards it.
pub(crate) fn create_gossipsub() -> gossipsub::Behaviour {
    let config = gossipsub::ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .message_id_fn(|message| MessageId::new(blake3::hash(&message.data).as_bytes()))
        .validate_messages()
        .build();
    let config = config.expect("these settings fit together");
    let mut gossipsub = gossipsub::Behaviour::new(MessageAuthenticity::Anonymous, config).expect("so do these");
    gossipsub.subscribe(&IdentTopic::new(TOPIC)).expect("no filter refuses the topic");
    gossipsub
}

/// The program's own rule: a message is one line of text.
fn is_valid(data: &[u8]) -> bool {
    str::from_utf8(data).is_ok_and(|text| !text.contains(char::is_control))
}

/// Validates a message from a neighbour, which lets gossipsub forward it. Returns it with that neighbour.
pub(crate) fn receive(gossipsub: &mut gossipsub::Behaviour, event: gossipsub::Event) -> Option<(Vec<u8>, PeerId)> {
    let gossipsub::Event::Message { message, message_id, propagation_source } = event else { return None };
    if !is_valid(&message.data) {
        gossipsub.report_message_validation_result(&message_id, &propagation_source, MessageAcceptance::Reject);
        return None;
    }
    gossipsub.report_message_validation_result(&message_id, &propagation_source, MessageAcceptance::Accept);
    Some((message.data, propagation_source))
}

/// Runs the event loop. `inbox` gets each message, with the neighbour that has sent it or with this node's own id.
pub(crate) async fn run(
    mut swarm: Swarm<Behaviours>,
    (author, mut exit): (Author, Exit), // NEBLO
    inbox: mpsc::Sender<(Vec<u8>, PeerId)>,
) {
    loop {
        let seen = tokio::select! {
            event = swarm.select_next_some() => match event {
                SwarmEvent::Behaviour(BehavioursEvent::Gossipsub(event)) => receive(&mut swarm.behaviour_mut().gossipsub, event),
                _ => None,
            },
            Some(data) = exit.next() => { // NEBLO
                let gossipsub = &mut swarm.behaviour_mut().gossipsub; // NEBLO
                let is_published = is_valid(&data) && gossipsub.publish(IdentTopic::new(TOPIC), data.clone()).is_ok(); // NEBLO
                is_published.then_some((data, *swarm.local_peer_id())) // NEBLO
            } // NEBLO
        };
        if let Some((data, from)) = seen {
            author.record_seen(&data); // NEBLO
            let _full = inbox.try_send((data, from));
        }
    }
}
