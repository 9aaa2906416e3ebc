//! A web site that its visitors cannot locate: axum over anonymous connections. Start three nodes, each in its own terminal:
//!
//! ```text
//! cargo run -p neblo-behaviour -F axum --example http
//! cargo run -p neblo-behaviour -F axum --example http -- ADDRESS            # as another node printed it
//! cargo run -p neblo-behaviour -F axum --example http -- ADDRESS SITE       # reads the site that the first node printed
//! ```

use axum::{Router, routing::get};
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use libp2p::{SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::{Behaviour, Config, net::ListenOptions, net::Pause};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let known = arguments.next().map(|address| address.parse()).transpose()?;
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Behaviour::new(key, Config::default().with_network("http")))?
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

    if let Some(site) = arguments.next() {
        let mut stream = neblo.dial(&site.parse()?).await?.open_stream().await?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: site\r\nConnection: close\r\n\r\n").await?;
        let mut page = String::new();
        stream.read_to_string(&mut page).await?;
        println!("{page}");
        return Ok(neblo.shutdown().await?);
    }
    let site = Router::new().route("/", get(async || "You cannot see where this comes from.\n"));
    let mut listener = neblo.listen_with("site", ListenOptions::waiting(Pause::NewCallers)).await?;
    println!("serving {} once enough nodes are online", listener.address());
    let mut server = hyper::server::conn::http1::Builder::new();
    server.auto_date_header(false); // `axum::serve` would send this computer's clock
    loop {
        let stream = TokioIo::new(listener.accept_stream().await?);
        tokio::spawn(server.serve_connection(stream, TowerToHyperService::new(site.clone())));
    }
}
