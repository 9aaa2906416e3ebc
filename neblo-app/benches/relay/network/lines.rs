//! Downloads over home lines, beside a direct connection over the same line.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::ensure;

use super::homes::{Faults, Host, Internet, describe_faults, wait_until_ready};
use super::node::Node;
use crate::files::{check_file, write_file};

/// Uploads of usual home lines, in Mbit/s.
const LINES: [u8; 14] = [20, 50, 10, 40, 5, 10, 40, 20, 10, 50, 5, 20, 40, 10];
/// Nodes with at least this line publish.
const FAST: u8 = 40;
/// Its line uploads 40 Mbit/s.
const KEEPER: usize = 3;
/// Small requests between two hosts, and the bytes of each and of its answer.
const REQUESTS: usize = 21;
const REQUEST_SIZE: usize = 100;

impl Host {
    /// Starts a server that answers each byte with itself. Returns its port.
    fn start_echo(&self) -> io::Result<u16> {
        let listener = self.space.inside(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
        let port = listener.local_addr()?.port();
        let answer = |stream: TcpStream| stream.set_nodelay(true).and_then(|()| io::copy(&mut &stream, &mut &stream));
        std::thread::spawn(move || {
            listener.incoming().flatten().for_each(|stream| _ = std::thread::spawn(move || answer(stream)))
        });
        Ok(port)
    }

    /// Returns the median round trip of small requests over one connection, in milliseconds.
    fn time_requests(&self, at: SocketAddr) -> io::Result<f64> {
        let (mut stream, mut times) = (self.space.inside(move || TcpStream::connect(at))?, Vec::new());
        stream.set_nodelay(true)?;
        for _ in 0..REQUESTS {
            let began = Instant::now();
            stream.write_all(&[7; REQUEST_SIZE])?;
            stream.read_exact(&mut [0; REQUEST_SIZE])?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
        }
        Ok(find_median(&mut times))
    }

    /// Sends bytes straight to another host. Returns how long that took.
    fn send_directly(&self, to: &Self, size: u64) -> anyhow::Result<Duration> {
        let address = to.address;
        let listener = to.space.inside(move || TcpListener::bind((address, 0)))?;
        let (at, began) = (listener.local_addr()?, Instant::now());
        let mut sender = self.space.inside(move || TcpStream::connect(at))?;
        let sending = std::thread::spawn(move || io::copy(&mut io::repeat(7).take(size), &mut sender));
        let received = io::copy(&mut listener.accept()?.0, &mut io::sink())?;
        ensure!(received == size && sending.join().is_ok(), "the direct connection broke");
        Ok(began.elapsed())
    }
}

/// The figures of each network, in the order in which `measure` returns them.
const FIGURES: [&str; 6] = [
    "NEBLO, share of the line",
    "direct, share of the line",
    "from a keeper, Mbit/s",
    "from a keeper, times a direct connection",
    "NEBLO, a small request in ms",
    "direct, a small request in ms",
];

pub(super) fn find_median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Measures so many new networks, and prints the spread of their medians. Packets between two homes have this round trip and loss.
pub(crate) async fn run(size: u64, runs: u16, round_trip: Duration, loss: f64) -> anyhow::Result<()> {
    let (faults, mut networks) = (describe_faults(round_trip, loss)?, Vec::new());
    for _ in 0..runs {
        networks.push(measure(size, faults).await?);
    }
    println!("{runs} networks, a round trip of {round_trip:?}, {} % loss", loss * 100.0);
    for (figure, name) in FIGURES.iter().enumerate() {
        let mut all: Vec<_> = networks.iter().map(|medians| medians[figure]).collect();
        let median = find_median(&mut all);
        println!("{name}: median {median:.2}, networks from {:.2} to {:.2}", all[0], all[all.len() - 1]);
    }
    Ok(())
}

/// Starts a network, and returns its medians. It has ten downloads from publishers, and ten from a keeper.
async fn measure(size: u64, faults: Faults) -> anyhow::Result<[f64; FIGURES.len()]> {
    let [mut shares, mut direct, mut kept, mut kept_direct, mut requests, mut direct_requests] =
        [const { Vec::new() }; 6];
    let (_internet, hosts) = Internet::connect(&LINES, faults)?;
    let dir = tempfile::tempdir()?;
    let nodes = start_nodes(&hosts, dir.path()).await?;
    let (source, target) = (dir.path().join("source"), dir.path().join("target"));
    let publishers = (0..LINES.len()).filter(|number| LINES[*number] >= FAST).cycle();
    for (round, publisher) in publishers.take(10).enumerate() {
        let requester = (publisher + 1 + round) % nodes.len();
        let find_share = |took: Duration| size as f64 * 8e-6 / took.as_secs_f64() / f64::from(LINES[publisher]);
        write_file(&source, size, &format!("round {round}"))?;
        let link = nodes[publisher].publish(&source).await?;
        let began = Instant::now();
        nodes[requester].fetch(&link, &target).await?;
        shares.push(find_share(began.elapsed()));
        check_file(&source, &target)?;
        nodes[publisher].unpublish(link).await?;
        std::fs::remove_file(&source)?;
        direct.push(find_share(hosts[publisher].send_directly(&hosts[requester], size)?));
        println!(
            "{:2} Mbit/s: NEBLO {:.2}, direct {:.2}",
            LINES[publisher],
            shares[shares.len() - 1],
            direct[direct.len() - 1]
        );
    }
    for server in (0..LINES.len()).step_by(3) {
        let (client, port) = ((server + 5) % LINES.len(), hosts[server].start_echo()?);
        let opened = nodes[client].open(&nodes[server].expose(port).await?).await?;
        requests.push(hosts[client].time_requests(opened.at.parse()?)?);
        direct_requests.push(hosts[client].time_requests((hosts[server].address, port).into())?);
    }
    nodes[KEEPER].run(&["keep", "10GB"]).await?;
    let others: Vec<_> = (0..LINES.len()).filter(|number| *number != KEEPER).collect();
    for (round, &publisher) in others.iter().enumerate().take(10) {
        let requester = others[(round + 3) % others.len()];
        let find_rate = |took: Duration| size as f64 * 8e-6 / took.as_secs_f64();
        write_file(&source, size, &format!("kept {round}"))?;
        let link = nodes[publisher].run(&["publish", &source.to_string_lossy(), "--wait-kept"]).await?;
        let began = Instant::now();
        nodes[requester].fetch(&link, &target).await?;
        let rate = find_rate(began.elapsed());
        check_file(&source, &target)?;
        nodes[publisher].unpublish(link).await?;
        std::fs::remove_file(&source)?;
        let straight = find_rate(hosts[publisher].send_directly(&hosts[requester], size)?);
        println!("{:2} Mbit/s: from the keeper {rate:.1} Mbit/s, direct {straight:.1}", LINES[publisher]);
        kept.push(rate);
        kept_direct.push(rate / straight);
    }
    Ok([shares, direct, kept, kept_direct, requests, direct_requests].map(|mut all| find_median(&mut all)))
}

/// Starts a node on each host, and waits until all are ready.
async fn start_nodes(hosts: &[Host], dir: &std::path::Path) -> anyhow::Result<Vec<Node>> {
    let mut nodes = Vec::<Node>::new();
    for (number, host) in hosts.iter().enumerate() {
        let command = host.prepare_node(env!("CARGO_BIN_EXE_neblo").as_ref(), &["up"]);
        let bootstrap = nodes.first().map(|node| node.bootstrap.clone());
        nodes.push(Node::spawn(command, &dir.join(format!("node-{number}")), None, bootstrap.as_deref()).await?);
    }
    wait_until_ready(&nodes).await?;
    Ok(nodes)
}
