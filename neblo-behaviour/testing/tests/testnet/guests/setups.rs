//! Setups that cannot work.

use futures::StreamExt;
use libp2p::identity::Keypair;
use libp2p::swarm::NetworkBehaviour;
use neblo_behaviour::swarm::SwarmConfig;
use neblo_behaviour::swarm::circle::{self, Circle};
use neblo_behaviour::{Behaviour, Config};

use super::*;

#[derive(NetworkBehaviour)]
struct TwoNetworks {
    first: Behaviour,
    second: Behaviour,
}

async fn expect_refusal(handle: &Handle, failure: Failure, words: &str) {
    assert!(matches!(failure, Failure::Invalid(reason) if reason.contains(words)), "{failure}");
    assert_eq!(handle.ready().await, Err(failure));
    assert!(matches!(handle.states().next().await, Some(State::Misconfigured { .. })));
}

#[test]
fn a_key_of_another_swarm_is_refused() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let machine = net.add_machine();
        let binding = SwarmConfig::default().with_clock(machine.clock().clone());
        let neblo =
            Behaviour::with_swarm_config(&Keypair::generate_ed25519(), Config::default().with_join_cost(0), binding);
        let (handle, began) = (neblo.handle(), net.elapsed());
        tokio::spawn(machine.create_swarm(neblo).for_each(async |_| {}));
        let failure = handle.subscribe(vec![nodes[0].address()]).await.unwrap_err();
        expect_refusal(&handle, failure, "key is not that of the swarm").await;
        assert!(net.elapsed() - began < 3 * SECOND);
    });
}

#[test]
fn a_second_circle_is_refused_and_the_first_works() {
    run(async |net| {
        let mut machine = net.add_machine();
        let circle = Circle::new(circle::found(machine.identity()), Vec::new());
        machine.configure(|config| config.with_network("family").with_circle(circle));
        let first = machine.create_behaviour();
        machine.configure(|config| config.with_network("club"));
        let both = TwoNetworks { first, second: machine.create_behaviour() };
        let (first, second) = (both.first.handle(), both.second.handle());
        tokio::spawn(machine.create_swarm(both).for_each(async |_| {}));
        let failure = second.subscribe(Vec::new()).await.unwrap_err();
        expect_refusal(&second, failure, "only one circle").await;
        first.subscribe(Vec::new()).await.unwrap();
        assert_eq!(net.elapsed(), Duration::ZERO);
    });
}
