//! An anonymous echo. Neither side learns who the other one is. Start three nodes within a minute, each in its own terminal:
//!
//! ```text
//! cargo run -p neblo-behaviour --example echo
//! cargo run -p neblo-behaviour --example echo -- ADDRESS            # as another node printed it
//! cargo run -p neblo-behaviour --example echo -- ADDRESS hello      # a node that asks
//! ```

use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::{SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::{Behaviour, Config};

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

    if let Some(text) = arguments.next() {
        let mut stream = neblo.open("shout").await?;
        stream.write_all(text.as_bytes()).await?;
        stream.close().await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        println!("{answer}");
        return Ok(neblo.leave().await?);
    }
    let service = neblo
        .serve("shout", async |mut stream| {
            let mut text = String::new();
            stream.read_to_string(&mut text).await?;
            stream.write_all(text.to_uppercase().as_bytes()).await?;
            stream.close().await
        })
        .await?;
    println!("serving {}", service.link());
    service.await;
    Ok(())
}
