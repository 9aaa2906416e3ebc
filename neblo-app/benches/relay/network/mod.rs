//! NEBLO's side: `neblo up` processes, and a pair of them with the given number of relays between them.

#[cfg(target_os = "linux")]
pub(crate) mod answers;
#[cfg(target_os = "linux")]
mod circle;
#[cfg(target_os = "linux")]
pub(crate) mod crowd;
#[cfg(target_os = "linux")]
pub(crate) mod full_circle;
#[cfg(target_os = "linux")]
mod homes;
#[cfg(target_os = "linux")]
pub(crate) mod idle;
#[cfg(target_os = "linux")]
pub(crate) mod lines;
mod node;
mod pair;
#[cfg(target_os = "linux")]
pub(crate) mod programs;
#[cfg(target_os = "linux")]
mod syncthing;
mod transfer;
mod tunnel;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use neblo_app::api::{Role, Status};

use self::{
    node::Node,
    pair::{Pair, Probe},
};
use crate::{process, transport::Transport};

/// Enough for two subgroups.
const NODES: usize = 14;
/// Time until all nodes are ready, without delay.
const READY_WITHIN: Duration = Duration::from_secs(90);
/// Round trips that are added to it. Nodes join one after the other.
const ROUND_TRIPS: u32 = 200;

/// Nodes of one network on loopback.
#[derive(Debug)]
pub(crate) struct Network {
    dir: PathBuf,
    nodes: Vec<Node>,
    /// The small files of all members.
    probes: Vec<Probe>,
    /// The pair of the last transfer.
    pair: Option<Pair>,
}

impl Network {
    /// Starts all nodes and waits until they are ready. Each link has this round trip, if any.
    pub(crate) async fn start(transport: Transport, dir: &Path, round_trip: Option<Duration>) -> anyhow::Result<Self> {
        let mut network = Self { dir: dir.to_owned(), nodes: Vec::new(), probes: Vec::new(), pair: None };
        for number in 0..NODES {
            let dir = dir.join(format!("node-{number}"));
            let bootstrap = network.nodes.first().map(|node| node.bootstrap.clone());
            network.nodes.push(Node::start(&dir, transport, round_trip, bootstrap.as_deref()).await?);
        }
        let within = READY_WITHIN + round_trip.unwrap_or_default() * ROUND_TRIPS;
        for (number, status) in network.wait_until_ready(within).await?.into_iter().enumerate() {
            let subgroup = status.subgroup.context("ready without a subgroup")?;
            if subgroup.role == Role::Member {
                network.publish_probe(number, subgroup.id).await?;
            }
        }
        Ok(network)
    }

    /// Waits until all nodes are ready and all leaders know each other.
    async fn wait_until_ready(&self, within: Duration) -> anyhow::Result<Vec<Status>> {
        let by = Instant::now() + within;
        loop {
            let mut statuses = Vec::new();
            for node in &self.nodes {
                statuses.push(node.status().await?);
            }
            let leads = |status: &&Status| status.subgroup.as_ref().is_some_and(|it| it.role == Role::Leader);
            let leaders = statuses.iter().filter(leads).count();
            let acquainted = statuses.iter().filter(leads).all(|status| status.leaders == leaders);
            if leaders > 1 && acquainted && statuses.iter().all(|status| status.ready) {
                return Ok(statuses);
            }
            ensure!(Instant::now() < by, "the network is not ready in time: {statuses:#?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Fails if a node dialled another one without the proxy before it.
    pub(crate) async fn check_delay(&self) -> anyhow::Result<()> {
        let hidden: Vec<u16> = self.nodes.iter().filter_map(Node::hidden_port).collect();
        for node in &self.nodes {
            let dialled = node.dialled_ports().await?;
            ensure!(
                !dialled.iter().any(|port| hidden.contains(port)),
                "a link has no delay: a node went around a proxy"
            );
        }
        Ok(())
    }

    /// Returns the peak memory of any process, in bytes.
    pub(crate) fn peak(&self) -> anyhow::Result<u64> {
        let mut peak = 0;
        for node in &self.nodes {
            peak = peak.max(process::read_own_peak(node.id()?)?);
        }
        Ok(peak)
    }

    fn ids(&self) -> anyhow::Result<Vec<u32>> {
        self.nodes.iter().map(Node::id).collect()
    }
}
