use std::time::Duration;

use libp2p::core::{ConnectedPoint, Endpoint, transport::PortUse};
use libp2p::{identify, identity::Keypair, relay, swarm::SwarmEvent};

use super::*;
use crate::behaviour::BehaviourEvent;
use crate::host::start::{Parts, build_parts};

#[tokio::test]
async fn a_relay_is_known_by_its_own_information_and_not_by_ours() {
    let (mut builder, _dir) = crate::host::tests::open_builder();
    let Parts { transport, behaviour, config } = build_parts(&mut builder).unwrap();
    let mut swarm = libp2p::Swarm::new(transport, behaviour, builder.identity.public().to_peer_id(), config);
    let (peer_id, connection_id) = (PeerId::random(), ConnectionId::new_unchecked(1));
    let address: Multiaddr = "/ip4/203.0.113.7/tcp/1".parse().unwrap();
    let endpoint =
        ConnectedPoint::Dialer { address: address.clone(), role_override: Endpoint::Dialer, port_use: PortUse::Reuse };
    let mut reach = AddressManager::default();
    reach.on_connected(&mut swarm, peer_id, connection_id, &endpoint);
    let info = identify::Info {
        public_key: Keypair::generate_ed25519().public(),
        protocol_version: String::new(),
        agent_version: String::new(),
        listen_addrs: vec![address.clone()],
        protocols: vec![relay::HOP_PROTOCOL_NAME],
        observed_addr: address,
        signed_peer_record: None,
    };
    let ours = identify::Event::Pushed { connection_id, peer_id, info: info.clone() };
    let theirs = identify::Event::Received { connection_id, peer_id, info };
    for (event, relays) in [(ours, 0), (theirs, 1)] {
        reach.on_swarm_event(&mut swarm, &SwarmEvent::Behaviour(BehaviourEvent::Identify(event)));
        assert_eq!(reach.list_relays().len(), relays);
    }
}

#[tokio::test]
async fn the_upkeep_ends_the_reservation_of_a_stranger_but_not_that_of_a_member() {
    let (mut builder, _dir) = crate::host::tests::open_builder();
    let Parts { transport, behaviour, config } = build_parts(&mut builder).unwrap();
    let mut swarm = libp2p::Swarm::new(transport, behaviour, builder.identity.public().to_peer_id(), config);
    let mut reach = AddressManager::default();
    let client = PeerId::random();
    reach.relay_clients.add(client, reach.clock.now() - Duration::from_secs(10));
    for is_member in [true, false] {
        reach.relay_clients.record_protocols(client, is_member);
        reach.maintain(&mut swarm);
        assert_eq!(reach.relay_clients.count(), usize::from(is_member));
    }
}

pub(super) fn listen_on(addresses: &[&str]) -> AddressManager {
    let mut facts = Facts::default();
    facts.listening = addresses.iter().map(|address| address.parse().unwrap()).collect();
    AddressManager { plan: Plan::new(&facts), facts, ..AddressManager::default() }
}

#[test]
fn only_a_dialable_node_relays_and_only_if_its_user_lets_it() {
    for (relays, is_public) in [(true, true), (true, false), (false, true)] {
        let address = if is_public { "/ip4/203.0.113.7/tcp/1" } else { "/ip4/192.168.1.7/tcp/1" };
        let reach = AddressManager { relays, ..listen_on(&[address]) };
        assert_eq!(reach.relays_for_others(), relays && is_public);
    }
}
