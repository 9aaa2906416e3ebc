//! An anonymous chat. All in a room read every line, and no line carries an address. Start three nodes:
//!
//! ```text
//! cargo run -p neblo-behaviour --example chat                   # offers a room
//! cargo run -p neblo-behaviour --example chat -- ADDRESS        # as another node printed it
//! cargo run -p neblo-behaviour --example chat -- ADDRESS ROOM   # enters the room that another node printed
//! ```

use futures::StreamExt;
use futures::io::{AllowStdIo, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy};
use libp2p::{SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::{Behaviour, Config, net::ListenOptions, net::Pause, net::Stream};
use tokio::sync::broadcast;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let known = std::env::args().nth(1).map(|address| address.parse()).transpose()?;
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Behaviour::new(key, Config::default().with_network("chat")))?
        .build();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    let neblo = swarm.behaviour().handle().with_weak_anonymity(true); // three nodes are enough for a first try
    tokio::spawn(async move {
        while let Some(event) = swarm.next().await {
            if let SwarmEvent::NewListenAddr { address, .. } = event {
                println!("others join through {address}/p2p/{}", swarm.local_peer_id());
            }
        }
    });
    neblo.subscribe(known.into_iter().collect()).await?;
    if let Some(room) = std::env::args().nth(2) {
        let (read, mut write) = neblo.dial(&room.parse()?).await?.open_stream().await?.split();
        let mut typing = async move || {
            copy(AllowStdIo::new(std::io::stdin()), &mut write).await?;
            write.close().await
        };
        std::thread::spawn(move || futures::executor::block_on(typing()));
        return Ok(copy(read, &mut AllowStdIo::new(std::io::stdout())).await.map(drop)?);
    }
    let (options, said) = (ListenOptions::waiting(Pause::AllTraffic), broadcast::channel(100).0);
    let mut listener = neblo.listen_with("room", options).await?;
    println!("the room is {}", listener.address());
    loop {
        tokio::spawn(talk(listener.accept_stream().await?, said.clone()));
    }
}

async fn talk(stream: Stream, said: broadcast::Sender<String>) -> std::io::Result<()> {
    let (read, mut write) = stream.split();
    let (mut lines, mut others) = (BufReader::new(read).lines(), said.subscribe());
    loop {
        tokio::select! {
            Some(line) = lines.next() => drop(said.send(line? + "\n")),
            Ok(line) = others.recv() => write.write_all(line.as_bytes()).await?,
            else => return write.close().await,
        }
    }
}
