//! File sharing with the framework alone. Of five nodes in one process, one publishes a file, and another finds and downloads it.
//!
//! ```text
//! cargo run -p files              # shares its own source
//! cargo run -p files -- FILE
//! ```

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::{Multiaddr, SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::swarm::{Announcement, CatalogueEvent, Hit};
use neblo_behaviour::{Behaviour, Config, Handle};

/// A publication is the hash of its file, and then the name.
const HASH_LEN: usize = blake3::OUT_LEN;
/// A stranger may send without an end.
const MAX_FILE_LEN: u64 = 64 << 20;

#[tokio::main]
async fn main() -> Result<()> {
    match std::env::args().nth(1) {
        Some(path) => share(&path, std::fs::read(&path).context("cannot read the file")?).await,
        None => share("main.rs", include_bytes!("main.rs").to_vec()).await,
    }
}

async fn share(name: &str, content: Vec<u8>) -> Result<()> {
    ensure!(content.len() as u64 <= MAX_FILE_LEN, "this example takes files of up to 64 MiB");
    let (founder, address) = start_node(None).await?;
    let mut nodes = vec![founder];
    for _ in 0..4 {
        nodes.push(start_node(Some(address.clone())).await?.0);
    }
    let fetching = async {
        let hit = search(&nodes[4], name).await?;
        println!("found {}", String::from_utf8_lossy(&hit.payload[HASH_LEN..]).escape_debug());
        println!("downloaded {} bytes with the right hash", download(&nodes[4], hit).await?.len());
        Ok(())
    };
    tokio::select! {
        published = publish(&nodes[1], name, &content) => published,
        fetched = nodes[4].clock().timeout(Duration::from_secs(120), fetching) => fetched.context("no download in two minutes")?,
    }
}

async fn start_node(known: Option<Multiaddr>) -> Result<(Handle, Multiaddr)> {
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Behaviour::new(key, Config::default().with_network("files")))?
        .build();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    let address = loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            break format!("{address}/p2p/{}", swarm.local_peer_id()).parse()?;
        }
    };
    let neblo = swarm.behaviour().handle();
    tokio::spawn(swarm.for_each(async |_event| ()));
    neblo.subscribe(known.into_iter().collect()).await?;
    Ok((neblo, address))
}

/// Offers a file, and sends it to each caller in turn, until the future is dropped.
async fn publish(neblo: &Handle, name: &str, content: &[u8]) -> Result<()> {
    let payload = [blake3::hash(content).as_bytes(), name.as_bytes()].concat();
    let mut callers = neblo.incoming();
    let _offer =
        neblo.offer(Announcement { secret: rand::random(), payload, expiry_day: neblo.clock().unix_day() + 7 });
    while let Some(caller) = callers.next().await {
        let sending = async {
            let mut stream = caller.accept().await?;
            stream.write_all(content).await?;
            anyhow::Ok(stream.close().await?)
        };
        if let Err(error) = sending.await {
            eprintln!("a caller has not got the file: {error}");
        }
    }
    Ok(())
}

/// Waits for a name with this word. It reads the node's own catalogue, so nobody learns the word.
async fn search(neblo: &Handle, word: &str) -> Result<Hit> {
    let mut catalogue = neblo.catalogue();
    while let Some(event) = catalogue.next().await {
        if let CatalogueEvent::Added(hit) = event
            && hit.payload.get(HASH_LEN..).is_some_and(|name| String::from_utf8_lossy(name).contains(word))
        {
            return Ok(hit);
        }
    }
    anyhow::bail!("the node has stopped")
}

/// Downloads from anybody who offers the same file. A path or a publisher may fail, so it tries until one works.
async fn download(neblo: &Handle, hit: Hit) -> Result<Vec<u8>> {
    let payload = hit.payload.to_vec();
    let wanted = payload.clone();
    let mut finder = neblo.find(payload.clone(), 20, |_| true).with_catalogue(move |row| *row.payload == *wanted);
    loop {
        neblo.ready().await?;
        if !finder.has_next() {
            finder.look_up(Duration::from_secs(3)).await?;
        }
        if let Some((_, Ok((stream, _)))) = finder.connect(&[]).await {
            let mut content = Vec::new();
            let is_read = stream.take(MAX_FILE_LEN).read_to_end(&mut content).await.is_ok();
            if is_read && payload.starts_with(blake3::hash(&content).as_bytes()) {
                return Ok(content);
            }
        }
        neblo.clock().sleep(Duration::from_millis(250)).await;
    }
}

#[tokio::test]
async fn a_file_is_found_and_arrives() {
    share("holiday.jpg", vec![7; 100_000]).await.unwrap();
}
