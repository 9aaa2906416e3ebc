use neblo_host::Handle;
use neblo_host::libp2p::{Swarm, SwarmBuilder};
use neblo_host::net::{Pause, Transport, discovery};

fn create_swarm(neblo: &Handle) -> Result<Swarm<discovery::Behaviour>, Box<dyn std::error::Error>> {
    let neblo = &neblo.clone().with_dial_pause(Pause::NewCallers);
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_other_transport(|key| Transport::new(neblo, key).map(|it| it.with_pause(Pause::NewCallers)))?
        .with_behaviour(|key| Ok(discovery::Behaviour::new(neblo, "chat", key.public().to_peer_id())?))?
        .build();
    swarm.listen_on("/unix/chat.neblo".parse()?)?; // it waits for four people, and then reports its address
    Ok(swarm)
}
