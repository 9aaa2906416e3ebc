//! Computers on home lines.
//!
//! Each node has a network namespace. Its line delays packets and loses some, and `tc` limits its upload. The namespaces lead nowhere else.

#[expect(dead_code, reason = "the tests with home routers use more of it")]
#[path = "../../../tests/home/space.rs"]
mod space;
#[expect(dead_code, reason = "the tests with home routers use more of it")]
#[path = "../../../tests/home/wire.rs"]
mod wire;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use tokio::process::Command;

use self::space::Space;
pub(super) use self::wire::Faults;
use self::wire::Wire;
use super::node::Node;

const READY_WITHIN: Duration = Duration::from_secs(90);
/// The longest wait of a packet in a line's queue.
const QUEUE: Duration = Duration::from_millis(60);

/// Returns the faults of one line. Packets between two homes have this round trip and loss.
pub(super) fn describe_faults(round_trip: Duration, loss: f64) -> anyhow::Result<Faults> {
    ensure!((0.0..1.0).contains(&loss), "the loss is a share, such as 0.01");
    // A packet crosses two lines on each way.
    Ok(Faults { delay: round_trip / 4, loss: loss / 2.0, burst: 1 })
}

/// The bridge between all lines.
pub(super) struct Internet {
    _space: Space,
}

impl Internet {
    /// Connects a host for each of these uploads in Mbit/s.
    pub(super) fn connect(uploads: &[impl Copy + Into<f64>], faults: Faults) -> anyhow::Result<(Self, Vec<Host>)> {
        let internet =
            Space::new().map_err(|why| anyhow!("home lines need root, unshare, setpriv, nsenter, ip and tc: {why}"))?;
        internet.set_links(&["link add internet type bridge", "link set internet up"]).map_err(|why| anyhow!(why))?;
        let hosts = (1..)
            .zip(uploads.iter().copied())
            .map(|(number, line)| Host::connect(&internet, number, line.into(), faults));
        let hosts = hosts.collect::<Result<Vec<_>, _>>().map_err(|why| anyhow!(why))?;
        Ok((Self { _space: internet }, hosts))
    }
}

/// A computer with its line.
pub(super) struct Host {
    pub(super) space: Space,
    pub(super) address: Ipv4Addr,
}

impl Host {
    /// Connects a host to the bridge. Each has a /24 of its own, because NEBLO limits the members from one network.
    fn connect(internet: &Space, number: u8, line: f64, faults: Faults) -> Result<Self, String> {
        let (space, address, plug) = (Space::new()?, Ipv4Addr::new(198, 18, number, 2), format!("host{number}"));
        Wire::lay([(internet, &plug), (&space, "wan")], faults)?;
        internet.set_links(&[format!("link set {plug} master internet up")])?;
        space.set_links(&[format!("addr add {address}/15 dev wan"), "link set wan up".to_owned()])?;
        space.limit_rate("wan", line, QUEUE)?;
        Ok(Self { space, address })
    }

    /// Changes its upload to so many Mbit/s.
    pub(super) fn set_upload(&self, line: f64) -> anyhow::Result<()> {
        self.space.limit_rate("wan", line, QUEUE).map_err(|why| anyhow!(why))
    }

    /// Returns a command that runs a program on this host.
    pub(super) fn prepare(&self, program: &Path, args: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.space.process_id().to_string()]).arg(program).args(args);
        command
    }

    /// Does the same for a node, which listens on the line.
    pub(super) fn prepare_node(&self, program: &Path, args: &[&str]) -> Command {
        let mut command = self.prepare(program, args);
        for transport in ["tcp/0", "udp/0/quic-v1"] {
            command.args(["--listen", &format!("/ip4/{}/{transport}", self.address)]);
        }
        command
    }

    /// Returns the bytes of all packets on its line, in both directions.
    pub(super) fn count_traffic(&self) -> anyhow::Result<u64> {
        Ok(self.read_counters()?.iter().sum())
    }

    pub(super) fn count_sent(&self) -> anyhow::Result<u64> {
        self.read_counters()?.pop().context("no counter")
    }

    fn read_counters(&self) -> anyhow::Result<Vec<u64>> {
        let devices = std::fs::read_to_string(format!("/proc/{}/net/dev", self.space.process_id()))?;
        let counters = devices.lines().find_map(|line| line.trim().strip_prefix("wan:")).context("no line")?;
        // Each direction has eight counters, and the first is its bytes.
        counters.split_whitespace().step_by(8).map(|bytes| Ok(bytes.parse::<u64>()?)).collect()
    }
}

pub(super) async fn wait_until_ready(nodes: &[Node]) -> anyhow::Result<()> {
    let by = Instant::now() + READY_WITHIN;
    for node in nodes {
        while !node.status().await?.ready {
            ensure!(Instant::now() < by, "the network is not ready in time");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}
