//! An anonymous echo. Neither side sees the other's address. Start three nodes, each in its own terminal:
//!
//! ```text
//! cargo run -p neblo-behaviour --example echo
//! cargo run -p neblo-behaviour --example echo -- ADDRESS            # as another node printed it
//! cargo run -p neblo-behaviour --example echo -- ADDRESS SERVICE    # asks the service that another node printed
//! ```

use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::{SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::{Behaviour, Config, net::ListenOptions, net::Pause};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let known = arguments.next().map(|address| address.parse()).transpose()?;
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Behaviour::new(key, Config::default().with_network("echo")))?
        .build();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    // Three nodes are enough for a first try. To hide, remove this call: that takes nodes of many people.
    let neblo = swarm.behaviour().handle().with_weak_anonymity(true);
    tokio::spawn(async move {
        while let Some(event) = swarm.next().await {
            if let SwarmEvent::NewListenAddr { address, .. } = event {
                println!("others join through {address}/p2p/{}", swarm.local_peer_id());
            }
        }
    });
    neblo.subscribe(known.into_iter().collect()).await?;

    if let Some(service) = arguments.next() {
        let mut stream = neblo.dial(&service.parse()?).await?.open_stream().await?;
        stream.write_all(b"hello").await?;
        stream.close().await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        println!("{answer}");
        return Ok(neblo.shutdown().await?);
    }
    let mut listener = neblo.listen_with("shout", ListenOptions::waiting(Pause::NewCallers)).await?;
    println!("serving {} once enough nodes are online", listener.address());
    loop {
        let mut stream = listener.accept_stream().await?;
        tokio::spawn(async move {
            let mut text = String::new();
            (&mut stream).take(1024).read_to_string(&mut text).await?;
            stream.write_all(text.to_uppercase().as_bytes()).await
        });
    }
}
