//! What a host tells of its addresses.

use futures::StreamExt;
use libp2p::identify;
use libp2p::swarm::SwarmEvent;
use neblo_host::circle::{InviteOptions, Network};
use neblo_host::{Builder, Error};

use super::*;

fn open_builder(net: &Testnet) -> Builder {
    let mut network = Network::new("chess");
    network.join_cost = 0;
    net.add_machine().host_builder().with_open_network(network, [])
}

#[test]
fn identify_tells_a_stranger_no_listening_address_and_no_version() {
    run(async |net| {
        let members = net.start_circle(1).await;
        let machine = net.add_machine();
        let config = identify::Config::new("/stock/1".into(), machine.identity().public());
        let mut stranger = machine.create_swarm(identify::Behaviour::new(config));
        stranger.dial(members[0].address()).unwrap();
        let told = loop {
            if let SwarmEvent::Behaviour(identify::Event::Received { info, .. }) = stranger.select_next_some().await {
                break info;
            }
        };
        assert_eq!(told.listen_addrs, []);
        assert_eq!(told.agent_version, "neblo");
        let protocols = format!("{:?}", told.protocols);
        assert!(protocols.contains("/ipfs/ping") && !protocols.contains("/kad/"), "{protocols}");
    });
}

#[test]
fn a_hidden_home_is_in_no_invitation() {
    run(async |net| {
        for is_hidden in [false, true] {
            let host = open_builder(&net).with_hidden_home(is_hidden).start().await.unwrap();
            let invited = host.invite(InviteOptions::default());
            assert_eq!(matches!(invited, Err(Error::NoAddress)), is_hidden);
        }
    });
}

#[test]
fn a_host_refuses_settings_that_would_undo_each_other() {
    run(async |net| {
        let with_mdns = open_builder(&net).with_hidden_home(true).with_mdns(true);
        let with_own_transport = open_builder(&net).with_interface("lo");
        for (builder, cause) in [(with_mdns, "hidden home"), (with_own_transport, "tied to an interface")] {
            let refusal = format!("{:?}", builder.start().await.unwrap_err());
            assert!(refusal.contains(cause), "{refusal}");
        }
    });
}
