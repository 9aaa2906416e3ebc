use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::{Multiaddr, SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::net::{ListenOptions, Pause};
use neblo_behaviour::{Behaviour, Config};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Behaviour::new(key, Config::default().with_network("echo")))?
        .build();
    swarm.listen_on("/ip4/0.0.0.0/tcp/0".parse()?)?; // on any free port
    let neblo = swarm.behaviour().handle(); // any task may use it
    tokio::spawn(async move {
        while let Some(event) = swarm.next().await {
            if let SwarmEvent::NewListenAddr { address, .. } = event {
                println!("others join through {address}/p2p/{}", swarm.local_peer_id());
            }
        }
    });

    // An address that another node printed. Without one, this node creates the network.
    let known: Option<Multiaddr> = std::env::args().nth(1).map(|address| address.parse()).transpose()?;
    neblo.subscribe(known.into_iter().collect()).await?;

    let mut listener = neblo.listen_with("shout", ListenOptions::waiting(Pause::NewCallers)).await?;
    println!("listening on {}", listener.address());
    loop {
        let mut stream = listener.accept_stream().await?;
        tokio::spawn(async move {
            let mut text = String::new();
            (&mut stream).take(1024).read_to_string(&mut text).await?;
            stream.write_all(text.to_uppercase().as_bytes()).await
        });
    }
}
