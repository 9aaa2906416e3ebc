//! Downloads over home lines, beside a direct connection over the same line.
//!
//! Each node has a network namespace whose upload `tc` limits. The namespaces lead nowhere else.

#[expect(dead_code, reason = "the tests with home routers use more of it")]
#[path = "../../../tests/home/space.rs"]
mod space;

use std::io::{self, Read};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use tokio::process::Command;

use self::space::Space;
use super::node::Node;
use crate::files::{check_file, write_file};

/// Uploads of usual home lines, in Mbit/s.
const LINES: [u8; 14] = [20, 50, 10, 40, 5, 10, 40, 20, 10, 50, 5, 20, 40, 10];
/// Nodes with at least this line publish.
const FAST: u8 = 40;
/// Its line uploads 40 Mbit/s.
const KEEPER: usize = 3;
const READY_WITHIN: Duration = Duration::from_secs(90);

/// A computer with its line.
struct Host {
    space: Space,
    address: Ipv4Addr,
}

impl Host {
    /// Connects a host to the bridge. Each has a /24 of its own, because NEBLO limits the members from one network.
    fn connect(internet: &Space, number: u8, line: u8) -> anyhow::Result<Self> {
        let (space, address) = (Space::new().map_err(|why| anyhow!(why))?, Ipv4Addr::new(198, 18, number, 2));
        let cable = format!("link add host{number} type veth peer name wan netns {}", space.process_id());
        let plugged = internet.set_links(&[cable, format!("link set host{number} master internet up")]);
        let configured = [format!("addr add {address}/15 dev wan"), "link set wan up".to_owned()];
        plugged.and_then(|()| space.set_links(&configured)).map_err(|why| anyhow!(why))?;
        let limit = format!("qdisc add dev wan root tbf rate {line}mbit burst 64kb latency 60ms");
        let status = space.inside(move || std::process::Command::new("tc").args(limit.split(' ')).status());
        ensure!(status.context("cannot run tc")?.success(), "cannot limit a line");
        Ok(Self { space, address })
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

/// Prints the share of its publisher's line that each download gets. Each run has a new network, ten downloads from publishers, and ten
/// from a keeper.
pub(crate) async fn run(size: u64, runs: u16) -> anyhow::Result<()> {
    let [mut shares, mut direct, mut kept, mut kept_direct] = [const { Vec::new() }; 4];
    for _ in 0..runs {
        let internet =
            Space::new().map_err(|why| anyhow!("home lines need root, unshare, setpriv, nsenter, ip and tc: {why}"))?;
        internet.set_links(&["link add internet type bridge", "link set internet up"]).map_err(|why| anyhow!(why))?;
        let hosts = (1..).zip(LINES).map(|(number, line)| Host::connect(&internet, number, line));
        let hosts = hosts.collect::<anyhow::Result<Vec<_>>>()?;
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
    }
    for (name, mut all) in [
        ("NEBLO, share of the line", shares),
        ("direct, share of the line", direct),
        ("from a keeper, Mbit/s", kept),
        ("from a keeper, times a direct connection", kept_direct),
    ] {
        all.sort_by(f64::total_cmp);
        println!("{name}: median {:.2}, least {:.2}, most {:.2}", all[all.len() / 2], all[0], all[all.len() - 1]);
    }
    Ok(())
}

/// Starts a node on each host, and waits until all are ready.
async fn start_nodes(hosts: &[Host], dir: &std::path::Path) -> anyhow::Result<Vec<Node>> {
    let mut nodes = Vec::<Node>::new();
    for (number, host) in hosts.iter().enumerate() {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &host.space.process_id().to_string(), env!("CARGO_BIN_EXE_neblo"), "up"]);
        for transport in ["tcp/0", "udp/0/quic-v1"] {
            command.args(["--listen", &format!("/ip4/{}/{transport}", host.address)]);
        }
        let bootstrap = nodes.first().map(|node| node.bootstrap.clone());
        nodes.push(Node::spawn(command, &dir.join(format!("node-{number}")), None, bootstrap.as_deref()).await?);
    }
    let by = Instant::now() + READY_WITHIN;
    for node in &nodes {
        while !node.status().await?.ready {
            ensure!(Instant::now() < by, "the network is not ready in time");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(nodes)
}
