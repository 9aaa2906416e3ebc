use futures::StreamExt;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{SwarmBuilder, identify, noise, ping, tcp, yamux};
use neblo_behaviour::Config;

#[derive(NetworkBehaviour)]
struct Mine {
    neblo: neblo_behaviour::Behaviour,
    ping: ping::Behaviour,
    identify: identify::Behaviour,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Mine {
            neblo: neblo_behaviour::Behaviour::new(key, Config::default().with_network("mine")),
            ping: ping::Behaviour::default(),
            identify: identify::Behaviour::new(identify::Config::new("/mine/1".into(), key.public())),
        })?
        .build();
    swarm.listen_on("/ip4/0.0.0.0/tcp/0".parse()?)?;
    let _neblo = swarm.behaviour().neblo.handle(); // does everything above, in other tasks
    swarm.behaviour_mut().neblo.subscribe(vec![])?;
    loop {
        match swarm.select_next_some().await {
            SwarmEvent::Behaviour(MineEvent::Neblo(event)) => println!("{event:?}"),
            SwarmEvent::Behaviour(MineEvent::Ping(event)) => println!("{event:?}"),
            _ => {}
        }
    }
}
