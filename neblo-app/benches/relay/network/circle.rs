//! A fresh circle of one program, with a home line for each member.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use tempfile::TempDir;

use crate::network::homes::{Faults, Host, Internet, wait_until_ready};
use crate::network::node::Node;

/// Time for the members to measure their lines, and to move their paths to the fast ones.
const SETTLING: Duration = Duration::from_secs(20);
/// Kilobytes that a line carries in each megabit, without the headers of packets.
const PAYLOAD_PER_MEGABIT: f64 = 117.0;

pub(super) struct Circle {
    pub(super) nodes: Vec<Node>,
    pub(super) hosts: Vec<Host>,
    uploads: Vec<f64>,
    _internet: Internet,
    dir: TempDir,
}

impl Circle {
    pub(super) async fn start(
        program: &Path,
        uploads: &[impl Copy + Into<f64>],
        faults: Faults,
        known_lines: bool,
    ) -> anyhow::Result<Self> {
        let ((internet, hosts), dir) = (Internet::connect(uploads, faults)?, tempfile::tempdir()?);
        let mut nodes = Vec::<Node>::new();
        for (number, host) in hosts.iter().enumerate() {
            let data_dir = dir.path().join(format!("node-{number}"));
            if known_lines {
                let rate = uploads[number].into() * PAYLOAD_PER_MEGABIT;
                std::fs::create_dir(&data_dir)?;
                std::fs::write(data_dir.join("neblo.toml"), format!("[limits]\nrelayed_rate = \"{rate} kB/s\"\n"))?;
            }
            let run = async |args: &[&str], data_dir: &Path| {
                let output = host.prepare(program, args).arg("--data-dir").arg(data_dir).output().await?;
                anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
                Ok(String::from_utf8(output.stdout)?)
            };
            let command = if number == 0 {
                // `new` leaves its node in the background, where it would outlive the benchmark.
                run(&["new", "bench", "--no-code"], &data_dir).await?;
                run(&["stop"], &data_dir).await?;
                host.prepare_node(program, &["up"])
            } else {
                let invitation: serde_json::Value =
                    run(&["invite", "--json"], &dir.path().join("node-0")).await?.parse()?;
                host.prepare_node(program, &["join", invitation["code"].as_str().context("no code")?])
            };
            nodes.push(Node::spawn(command, &data_dir, None, None).await?);
        }
        wait_until_ready(&nodes).await?;
        tokio::time::sleep(SETTLING).await;
        Ok(Self {
            nodes,
            hosts,
            uploads: uploads.iter().map(|line| (*line).into()).collect(),
            _internet: internet,
            dir,
        })
    }

    /// Starts the node of a member again, which has been stopped.
    pub(super) async fn start_member(&self, program: &Path, member: usize) -> anyhow::Result<Node> {
        let data_dir = self.dir.path().join(format!("node-{member}"));
        Node::spawn(self.hosts[member].prepare_node(program, &["up"]), &data_dir, None, None).await
    }

    /// Returns the bytes of all packets that the members have sent and received.
    pub(super) fn count_traffic(&self) -> anyhow::Result<u64> {
        self.hosts.iter().map(Host::count_traffic).sum()
    }

    pub(super) async fn count_relayed(&self) -> anyhow::Result<Vec<u64>> {
        futures::future::try_join_all(self.nodes.iter().map(async |node| Ok(node.status().await?.relayed_bytes))).await
    }

    /// Returns the Mbit/s that the lines allow a transfer. It has moved these bytes since `before`. A line that it takes twice allows half.
    pub(super) async fn find_capacity(&self, before: &[u64], moved: f64, sender: usize) -> anyhow::Result<f64> {
        let relayed = self.count_relayed().await?;
        let find_limit = |member: usize| {
            let passes = ((relayed[member] - before[member]) as f64 / moved).round() + f64::from(member == sender);
            self.uploads[member] / passes
        };
        Ok((0..self.nodes.len()).map(find_limit).fold(f64::INFINITY, f64::min))
    }
}
