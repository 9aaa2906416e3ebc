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

#[test]
fn a_host_with_a_public_ipv4_address_counts_as_dialable_unless_tests_fail() {
    let [v4, v6, home] = ["/ip4/203.0.113.7/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip4/192.168.1.7/tcp/1"]
        .map(|address| address.parse::<Multiaddr>().unwrap());
    let at_home = AddressManager { listening: vec![home.clone(), v6.clone()], ..AddressManager::default() };
    assert!(at_home.list_presumed().is_empty());
    let listening = vec![home, v4.clone(), v6.clone()];
    let mut reach = AddressManager { listening, ..AddressManager::default() };
    assert_eq!(reach.list_presumed(), BTreeSet::from([v4.clone(), v6]));
    (0..2).for_each(|_| reach.firewall.record_test(false, Clock::system().now()));
    assert!(reach.list_presumed().is_empty());
    reach.remove_address(&v4);
    assert!(!reach.firewall.is_closed(), "the machine has moved");
}

#[test]
fn a_host_with_many_ipv6_addresses_advertises_the_latest_that_work() {
    let parse = |text: &str| text.parse::<Multiaddr>().unwrap();
    let days = (1..=9).flat_map(|day| ["tcp/1", "udp/1/quic-v1"].map(|port| format!("/ip6/2001:db8::{day}/{port}")));
    let listening: Vec<_> = days.map(|address| parse(&address)).collect();
    let [named, home] = ["/ip6/2001:db8::3/tcp/9", "/ip4/203.0.113.7/tcp/1"].map(parse);
    let reach = AddressManager {
        listening: listening.clone(),
        announced_addresses: [named.clone()].into(),
        ..AddressManager::default()
    };
    // Nobody has tested the address of the last day yet.
    let working = listening[..16].iter().cloned().chain([named.clone(), home.clone()]).collect();
    let expected: BTreeSet<_> = listening[12..16].iter().cloned().chain([named, home]).collect();
    assert_eq!(reach.leave_out_old_v6(working), expected);
}

#[test]
fn only_a_dialable_node_relays_and_only_if_its_user_lets_it() {
    for (relays, is_public) in [(true, true), (true, false), (false, true)] {
        let address = is_public.then(|| "/ip4/203.0.113.7/tcp/1".parse().unwrap());
        let public_addresses = address.into_iter().collect();
        let reach = AddressManager { public_addresses, relays, ..AddressManager::default() };
        assert_eq!(reach.relays_for_others(), relays && is_public);
    }
}

#[test]
fn a_node_needs_relays_for_those_who_cannot_dial_it() {
    let (v4, v6, home) = ("/ip4/203.0.113.7/tcp/1", "/ip6/2001:db8::7/tcp/1", "/ip4/192.168.1.7/tcp/1");
    let need = |public: &[&str], listening: &[&str]| {
        let parse = |all: &[&str]| all.iter().map(|address| address.parse().unwrap()).collect::<Vec<Multiaddr>>();
        let public_addresses = parse(public).into_iter().collect();
        let reach = AddressManager { public_addresses, listening: parse(listening), ..AddressManager::default() };
        let need = reach.find_need();
        (need.relays, need.over)
    };
    assert_eq!(need(&[v4, v6], &[v4, v6]).0, 0);
    assert_eq!(need(&["/dns4/example.org/tcp/1", v4], &[v4]).0, 0);
    assert_eq!(need(&[v4], &[v4, v6]), (1, Over::V6));
    // A router forwards a port.
    assert_eq!(need(&["/dns4/example.org/tcp/1"], &[home]), (1, Over::Any));
    assert_eq!(need(&[v4, v6], &[home, v6]), (1, Over::Any));
    assert_eq!(need(&[v4], &[home, v6]), (2, Over::Each));
    assert_eq!(need(&[v6], &[home, v6]), (1, Over::V4));
    assert_eq!(need(&[], &[home, v6]), (2, Over::Any));
    assert_eq!(need(&[], &["/ip4/127.0.0.1/tcp/1", v6]), (2, Over::Each));
}
