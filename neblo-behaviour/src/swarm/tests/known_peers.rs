//! Peers that a program stores for the next start.

use std::task::{Context, Waker};

use futures::FutureExt;
use libp2p_core::transport::ListenerId;
use libp2p_swarm::behaviour::NewListenAddr;
use libp2p_swarm::{FromSwarm, ToSwarm};
use neblo_protocol::interface::Event as NodeEvent;

use super::*;
use crate::swarm::Event;

fn parse(address: &str) -> Multiaddr {
    address.parse().unwrap()
}

/// Creates a node that listens on a public address alone.
fn public() -> Behaviour {
    let mut node = scripted(&Keypair::generate_ed25519(), Config::default(), SwarmConfig::default());
    let (listener_id, addr) = (ListenerId::next(), &parse("/ip4/1.2.3.4/tcp/1"));
    node.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
    node
}

/// Polls a node until it reports a peer to store, or has nothing to do. Returns the addresses of that peer.
fn next_stored(node: &mut Behaviour) -> Option<Vec<Multiaddr>> {
    let mut cx = Context::from_waker(Waker::noop());
    let mut events = std::iter::from_fn(|| match node.poll(&mut cx) {
        Poll::Ready(event) => Some(event),
        Poll::Pending => None,
    });
    events.find_map(|event| match event {
        ToSwarm::GenerateEvent(Event::Known { addresses, .. }) => Some(addresses),
        _ => None,
    })
}

#[test]
fn a_public_node_stores_no_private_address_that_a_peer_states() {
    let (mut node, public, private) = (public(), parse("/ip4/5.6.7.8/tcp/1"), parse("/ip4/127.0.0.1/tcp/80"));
    let peer = Contact::new(PeerId::random(), vec![private.to_vec(), public.to_vec()]);
    node.execute(Output::Event(NodeEvent::Known(peer)));
    assert_eq!(next_stored(&mut node), Some(vec![public]));
    node.execute(Output::Event(NodeEvent::Known(Contact::new(PeerId::random(), vec![private.to_vec()]))));
    assert_eq!(next_stored(&mut node), None);
}

#[test]
fn a_program_may_name_a_private_address_after_joining() {
    let (mut node, private, peer) = (public(), parse("/ip4/10.0.0.3/tcp/1"), PeerId::random());
    let found = vec![private.clone().with_p2p(peer).unwrap()];
    assert_eq!(node.handle().add_known_peers(found).now_or_never(), Some(Ok(())));
    assert_eq!(next_stored(&mut node), None);
    node.execute(Output::Event(NodeEvent::Known(Contact::new(peer, vec![private.to_vec()]))));
    assert_eq!(next_stored(&mut node), Some(vec![private]));
}
