#![allow(unreachable_code, reason = "libp2p's derive forwards events that cannot occur")]
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::{identify, ping};
use neblo_testing::Machine;

use super::*;

/// NEBLO next to other behaviours, in a `Toggle`.
#[derive(NetworkBehaviour)]
struct Composed {
    neblo: Toggle<Behaviour>,
    ping: ping::Behaviour,
    identify: identify::Behaviour,
}

fn composed(machine: &Machine, neblo: bool) -> Swarm<Composed> {
    machine.create_swarm(Composed {
        neblo: Toggle::from(neblo.then(|| machine.create_behaviour())),
        ping: ping::Behaviour::default(),
        identify: identify::Behaviour::new(identify::Config::new("/test/1".into(), machine.identity().public())),
    })
}

#[test]
fn neblo_works_beside_other_behaviours() {
    run(async |net| {
        let mut swarm = composed(&net.add_machine(), true);
        let handle = swarm.behaviour().neblo.as_ref().unwrap().handle();
        let plain = net.start_nodes(1).await;
        let reported = async {
            loop {
                if let SwarmEvent::Behaviour(ComposedEvent::Neblo(neblo_behaviour::Event::Subscribed {
                    address, ..
                })) = swarm.select_next_some().await
                {
                    tokio::spawn(swarm.for_each(async |_| ()));
                    return address;
                }
            }
        };
        let (address, reported) = futures::join!(handle.subscribe(vec![plain[0].address()]), reported);
        assert_eq!(address, Ok(reported));
    });
}

#[test]
fn a_node_whose_neblo_is_switched_off_cannot_be_a_bootstrap() {
    run(async |net| {
        let machine = net.add_machine();
        tokio::spawn(composed(&machine, false).for_each(async |_| ()));
        let node = net.start_unjoined_node().await;
        assert_eq!(node.handle().subscribe(vec![machine.address()]).await, Err(Failure::NoBootstrap));
    });
}
