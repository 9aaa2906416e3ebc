//! Compares a connection with a raw anonymous stream, over the same paths. All nodes run in this process, on TCP.

use std::time::Instant;

use anyhow::{Context, ensure};
use bytesize::ByteSize;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, StreamExt};
use libp2p::core::upgrade::Version;
use libp2p::{Multiaddr, SwarmBuilder, noise, swarm::SwarmEvent, tcp, yamux};
use neblo_behaviour::internal::{Announcement, HandleExt, IncomingStream};
use neblo_behaviour::{Behaviour, Config, Handle};

use crate::measured::median;

/// The leader, both ends and six relays.
const NODES: usize = 9;
/// Small requests in each run.
pub(crate) const REQUESTS: usize = 200;
/// The default limit of a listener.
const CALLERS: usize = 200;
/// The least speed of a connection, as a part of a raw stream's.
const LEAST_SHARE: f64 = 0.9;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Bytes to fetch in each run
    #[arg(long, default_value = "256MiB")]
    pub(crate) size: ByteSize,
    /// Number of measurements of each side
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) runs: u16,
}

/// One run of one side.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Figures {
    /// Milliseconds until the stream or connection is open.
    connect: f64,
    /// Milliseconds for a small request on an open stream, and on a new one.
    pub(crate) round_trip: f64,
    pub(crate) new_stream: f64,
    /// MiB a second.
    pub(crate) rate: f64,
}

/// Measures both sides in turn, and prints the medians.
pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    let (nodes, size) = (start_nodes().await?, options.size.as_u64());
    let (server, client) = (&nodes[1], &nodes[2]);
    let accept = |incoming: IncomingStream| async move { anyhow::Ok(answer(incoming.accept().await?).await?) };
    tokio::spawn(server.incoming().map(accept).for_each(async |answering| drop(tokio::spawn(answering))));
    let _offer = server.offer_row(Announcement { secret: [7; 32], payload: b"raw".to_vec(), expiry_day: u32::MAX });
    let mut rows = client.follow_rows();
    while rows.list().is_empty() {
        rows.next().await.context("the node has stopped")?;
    }
    let row = rows.list().remove(0);
    client.ready().await?;
    let mut listener = server.listen("connection").await?;
    let address = listener.address().clone();
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept_stream().await {
            tokio::spawn(answer(stream));
        }
    });
    let (mut raw, mut connections) = (Vec::new(), Vec::new());
    for run in 1..=options.runs {
        eprintln!("run {run} of {}", options.runs);
        raw.push(measure(Instant::now(), size, 1, async || Ok(client.connect(&row, false).await?)).await?);
        let began = Instant::now();
        let connection = client.dial(&address).await?;
        connections.push(measure(began, size, REQUESTS, async || Ok(connection.open_stream().await?)).await?);
    }
    print_figures(size, [("raw stream", &raw), ("connection", &connections)]);
    let pairs: Vec<_> = connections.iter().zip(&raw).collect();
    let share = median(&pairs, |(connection, raw)| connection.rate / raw.rate);
    println!("a connection has {share:.2} of a raw stream's speed");
    fill_listener(server, &nodes[2..]).await?;
    ensure!(share >= LEAST_SHARE, "that is less than {LEAST_SHARE}");
    Ok(())
}

pub(crate) fn print_figures(size: u64, sides: [(&str, &[Figures]); 2]) {
    println!("{} MiB, medians; times in ms", size >> 20);
    println!("{:<12}{:>9}{:>12}{:>17}{:>8}", "", "connect", "round trip", "on a new stream", "MiB/s");
    for (name, runs) in sides {
        let (connect, round_trip) = (median(runs, |it| it.connect), median(runs, |it| it.round_trip));
        let (new_stream, rate) = (median(runs, |it| it.new_stream), median(runs, |it| it.rate));
        println!("{name:<12}{connect:>9.1}{round_trip:>12.2}{new_stream:>17.2}{rate:>8.1}");
    }
}

/// Lets all callers that a listener holds dial at once, and then one more.
async fn fill_listener(server: &Handle, clients: &[Handle]) -> anyhow::Result<()> {
    let (listener, began) = (server.listen("crowd").await?, Instant::now());
    let dials = clients.iter().cycle().take(CALLERS).map(|client| client.dial(listener.address()));
    let _callers = futures::future::try_join_all(dials).await?;
    let (filled, began) = (began.elapsed(), Instant::now());
    let refusal = clients[0].dial(listener.address()).await.err().context("a full listener takes another caller")?;
    println!("{CALLERS} callers connect in {filled:.1?}; the next one learns in {:.1?}: {refusal}", began.elapsed());
    Ok(())
}

/// Measures streams from `open`. The first one was asked for at `began`, and `new_streams` more follow.
pub(crate) async fn measure<S: AsyncRead + AsyncWrite + Unpin>(
    began: Instant,
    size: u64,
    new_streams: usize,
    open: impl AsyncFn() -> anyhow::Result<S>,
) -> anyhow::Result<Figures> {
    let to_ms = |began: Instant| began.elapsed().as_secs_f64() * 1000.0;
    let mut stream = open().await?;
    let connect = to_ms(began);
    let (mut on_open, mut on_new) = (Vec::new(), Vec::new());
    for _ in 0..REQUESTS {
        let began = Instant::now();
        fetch(&mut stream, 100).await?;
        on_open.push(to_ms(began));
    }
    for _ in 0..new_streams {
        let began = Instant::now();
        fetch(&mut open().await?, 100).await?;
        on_new.push(to_ms(began));
    }
    let began = Instant::now();
    fetch(&mut stream, size).await?;
    let rate = size as f64 / began.elapsed().as_secs_f64() / f64::from(1 << 20);
    Ok(Figures { connect, round_trip: median(&on_open, |ms| *ms), new_stream: median(&on_new, |ms| *ms), rate })
}

/// Asks for so many bytes, and reads them.
async fn fetch(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), mut size: u64) -> anyhow::Result<()> {
    stream.write_all(&size.to_be_bytes()).await?;
    stream.flush().await?;
    let mut buffer = vec![0; size.min(64 * 1024) as usize];
    while size > 0 {
        let read = stream.read(&mut buffer).await?;
        ensure!(read > 0, "a stream ended too early");
        size -= read as u64;
    }
    Ok(())
}

/// Sends as many bytes as each request names.
pub(crate) async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> std::io::Result<()> {
    static BYTES: [u8; 64 * 1024] = [7; _];
    loop {
        let mut size = [0; 8];
        stream.read_exact(&mut size).await?;
        let mut size = u64::from_be_bytes(size);
        while size > 0 {
            size -= stream.write(&BYTES[..size.min(BYTES.len() as u64) as usize]).await? as u64;
        }
        stream.flush().await?;
    }
}

async fn start_nodes() -> anyhow::Result<Vec<Handle>> {
    let (mut nodes, mut first) = (Vec::new(), None::<Multiaddr>);
    for _ in 0..NODES {
        let mut swarm = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
            .with_behaviour(|key| Behaviour::new(key, Config::default().with_join_cost(0)))?
            .with_swarm_config(|config| config.with_substream_upgrade_protocol_override(Version::V1Lazy))
            .build();
        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
        let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await else {
            anyhow::bail!("cannot listen on loopback");
        };
        let (handle, address) = (swarm.behaviour().handle(), address.with_p2p(*swarm.local_peer_id()).ok());
        tokio::spawn(swarm.for_each(async |_| ()));
        handle.subscribe(first.clone().into_iter().collect()).await?;
        first.get_or_insert(address.context("a listen address names no peer")?);
        nodes.push(handle);
    }
    Ok(nodes)
}
