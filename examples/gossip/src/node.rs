//! An ordinary program with gossipsub. The lines that end with `// NEBLO` let it publish anonymously.

use futures::StreamExt;
use libp2p::gossipsub::{self, IdentTopic, MessageAcceptance, MessageAuthenticity};
use libp2p::identity::Keypair;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{PeerId, Swarm};
use neblo_behaviour::gossip; // NEBLO
use tokio::sync::mpsc;

pub(crate) const TOPIC: &str = "news";

#[derive(NetworkBehaviour)]
pub(crate) struct Behaviours {
    pub(crate) gossipsub: gossip::Behaviour,      // NEBLO
    pub(crate) neblo: neblo_behaviour::Behaviour, // NEBLO
}

/// These are gossipsub's defaults, except that the program validates each message before gossipsub forwards it.
pub(crate) fn configure() -> gossipsub::Config {
    gossipsub::ConfigBuilder::default().validate_messages().build().expect("these settings fit together")
}

pub(crate) fn create_behaviours(key: &Keypair, neblo: neblo_behaviour::Behaviour) -> Behaviours {
    let signed = MessageAuthenticity::Signed(key.clone());
    let mut gossipsub = gossip::Behaviour::new(&neblo.handle(), signed, configure()).expect("they are safe"); // NEBLO
    gossipsub.subscribe(&IdentTopic::new(TOPIC)).expect("no filter refuses the topic");
    Behaviours { gossipsub, neblo }
}

/// The program's own rule: a message is one line of text.
fn is_valid(data: &[u8]) -> bool {
    str::from_utf8(data).is_ok_and(|text| !text.contains(char::is_control))
}

/// Runs the event loop. `inbox` gets each valid message, with the neighbour that has sent it.
pub(crate) async fn run(mut swarm: Swarm<Behaviours>, inbox: mpsc::Sender<(gossipsub::Message, PeerId)>) {
    loop {
        if let SwarmEvent::Behaviour(BehavioursEvent::Gossipsub(event)) = swarm.select_next_some().await
            && let gossipsub::Event::Message { message, message_id, propagation_source } = event
        {
            let gossipsub = &mut swarm.behaviour_mut().gossipsub;
            if is_valid(&message.data) {
                gossipsub.report_message_validation_result(&message_id, &propagation_source, MessageAcceptance::Accept);
                let _full = inbox.try_send((message, propagation_source));
            } else {
                gossipsub.report_message_validation_result(&message_id, &propagation_source, MessageAcceptance::Reject);
            }
        }
    }
}
