//! Compares an exposed port with a Tor onion service on the same machine.

mod network;

use std::time::Instant;

use anyhow::ensure;
use bytesize::ByteSize;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, repeat};
use tokio::net::{TcpListener, TcpStream};

use self::network::TorNetwork;
use crate::{compare::create_workspace, measured::median, network::Network, transport::Transport};

/// Small requests on each connection.
const REQUESTS: usize = 50;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Bytes to fetch over each connection
    #[arg(long, default_value = "64MiB")]
    size: ByteSize,
    /// Number of new paths on each side. Each serves two connections
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
}

/// One connection.
#[derive(Debug)]
struct Fetched {
    /// Seconds from the request to the first byte.
    first_byte: f64,
    /// Seconds for a small request on the open connection.
    round_trip: f64,
    /// MiB a second.
    rate: f64,
}

/// Connections of one side.
#[derive(Debug, Default)]
struct Side {
    /// Those that had to wait for a new path.
    new: Vec<Fetched>,
    /// Those over a path that existed.
    existing: Vec<Fetched>,
}

/// Measures both sides in turn and prints the medians.
pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    let size = options.size.as_u64();
    let dir = create_workspace()?;
    eprintln!("starting a private Tor network, which takes a minute or two");
    let tor_network = TorNetwork::start(&dir.path().join("tor"), serve(size).await?).await?;
    eprintln!("starting a NEBLO network");
    let mut network = Network::start(Transport::Tcp, dir.path(), None).await?;
    let (mut neblo, mut tor) = (Side::default(), Side::default());
    for run in 1..=options.runs {
        eprintln!("run {run} of {}", options.runs);
        let link = network.expose(serve(size).await?).await?;
        let began = Instant::now();
        let opened = network.open(&link).await?;
        neblo.new.push(fetch(began, TcpStream::connect(&opened.at).await?, size).await?);
        let began = Instant::now();
        neblo.existing.push(fetch(began, TcpStream::connect(&opened.at).await?, size).await?);

        let user = format!("run {run}");
        let began = Instant::now();
        tor.new.push(fetch(began, tor_network.connect(&user).await?, size).await?);
        let began = Instant::now();
        tor.existing.push(fetch(began, tor_network.connect(&user).await?, size).await?);
    }
    println!("{} MiB over six relays, medians; times in ms", size >> 20);
    println!(
        "{:<8}{:>24}{:>21}{:>12}{:>8}",
        "", "first byte on a new path", "on an existing path", "round trip", "MiB/s"
    );
    for (name, side) in [("neblo", &neblo), ("tor", &tor)] {
        let first_byte = |fetched: &[Fetched]| median(fetched, |it| it.first_byte * 1000.0);
        let (new, existing, rate) =
            (first_byte(&side.new), first_byte(&side.existing), median(&side.existing, |it| it.rate));
        let round_trip = median(&side.existing, |it| it.round_trip * 1000.0);
        println!("{name:<8}{new:>24.1}{existing:>21.1}{round_trip:>12.2}{rate:>8.1}");
    }
    Ok(())
}

/// Listens at a new local port, and returns it. Everybody who connects gets a byte, one more for each request, and then `size` bytes.
async fn serve(size: u64) -> anyhow::Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                stream.set_nodelay(true)?;
                for _ in 0..=REQUESTS {
                    stream.write_u8(7).await?;
                    stream.read_u8().await?;
                }
                copy(&mut repeat(7).take(size), &mut stream).await
            });
        }
    });
    Ok(port)
}

/// Reads a whole connection that was requested at `began`.
async fn fetch(began: Instant, mut stream: TcpStream, size: u64) -> anyhow::Result<Fetched> {
    let mut buffer = vec![0; 64 * 1024];
    stream.set_nodelay(true)?;
    stream.read_u8().await?;
    let (first_byte, mut round_trips) = (began.elapsed().as_secs_f64(), Vec::new());
    for _ in 0..REQUESTS {
        let asked = Instant::now();
        stream.write_u8(7).await?;
        stream.read_u8().await?;
        round_trips.push(asked.elapsed().as_secs_f64());
    }
    stream.write_u8(7).await?;
    let (started, mut done) = (Instant::now(), 0);
    while let read @ 1.. = stream.read(&mut buffer).await? {
        done += read;
    }
    ensure!(done as u64 == size, "a connection ended after {done} bytes");
    let rate = done as f64 / started.elapsed().as_secs_f64() / f64::from(1 << 20);
    Ok(Fetched { first_byte, round_trip: median(&round_trips, |seconds| *seconds), rate })
}
