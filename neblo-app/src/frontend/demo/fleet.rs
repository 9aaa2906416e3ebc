//! The nodes of the demo.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use libp2p::Multiaddr;
use neblo_platform::shell::TEMPORARY_VARIABLE;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{Options, PathShown, Transport};
use crate::{
    config::Config,
    frontend::{
        api::{Role, Status},
        output::Output,
    },
    node::{DataDir, Node},
    problem::{Code, Problem},
};

/// Pause between joining nodes. A ring of four cannot admit twenty at once.
const JOINING_PAUSE: Duration = Duration::from_millis(100);

/// Nodes in this process, each with its own sockets, tasks and data directory.
#[derive(Debug)]
pub(super) struct Fleet {
    pub(super) nodes: Vec<Option<Node>>,
    joiners: Vec<JoinHandle<Problem>>,
    pub(super) dir: TempDir,
    pub(super) subgroup_size: usize,
}

impl Fleet {
    /// Starts the nodes. All others join through the first one.
    pub(super) async fn start(options: &Options) -> Result<Self, Problem> {
        let dir = create_folder()?;
        let mut fleet = Self { nodes: Vec::new(), joiners: Vec::new(), dir, subgroup_size: options.nodes.div_ceil(3) };
        let mut bootstrap = Vec::new();
        for number in 0..options.nodes {
            let config = Config {
                network: "demo".into(),
                listen: vec![choose_listen_address(options.transport, number)?],
                bootstrap: bootstrap.clone(),
                subgroup_size: fleet.subgroup_size,
                ..Config::default()
            };
            let data = DataDir::open(&fleet.dir.path().join(format!("node-{number}")))?;
            let mut node = Node::start(data, config).await?;
            if bootstrap.is_empty() {
                bootstrap = node.net().addresses();
            }
            fleet.joiners.push(node.join(Output::new(false)));
            fleet.nodes.push(Some(node));
            sleep(JOINING_PAUSE).await;
        }
        Ok(fleet)
    }

    pub(super) fn node(&self, number: usize) -> Result<&Node, Problem> {
        let node = self.nodes.get(number).and_then(Option::as_ref);
        node.ok_or_else(|| Problem::failed(format!("node #{number} is not there any more")))
    }

    /// The running nodes, with their numbers.
    pub(super) fn living(&self) -> impl Iterator<Item = (usize, &Node)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(number, node)| Some((number, node.as_ref()?)))
    }

    /// The status of all running nodes, with their numbers.
    pub(super) async fn statuses(&self) -> Result<Vec<(usize, Status)>, Problem> {
        let asked = self
            .living()
            .map(|(number, node)| async move { node.service().status().await.map(|status| (number, status)) });
        futures::future::try_join_all(asked).await
    }

    /// Waits until all nodes are ready, in at least three subgroups.
    pub(super) async fn wait_ready(
        &mut self,
        within: Duration,
        bar: &ProgressBar,
    ) -> Result<Vec<(usize, Status)>, Problem> {
        let deadline = Instant::now() + within;
        loop {
            if let Some(ended) = self.joiners.iter_mut().find(|joiner| joiner.is_finished()) {
                return Err(match ended.await {
                    Ok(problem) => problem,
                    Err(error) => Problem::failed(format!("a node stopped: {error}")),
                });
            }
            let statuses = self.statuses().await?;
            let ready = statuses.iter().filter(|(_, status)| status.ready).count();
            let groups = count_subgroups(&statuses);
            bar.set_message(format!("{ready} of {} nodes ready, {groups} subgroups", statuses.len()));
            // Until all leaders know each other, a search would cover only part of the network.
            let met = statuses.iter().all(|(_, status)| !is_leader(status) || status.leaders >= groups);
            if ready == statuses.len() && groups >= 3 && met {
                return Ok(statuses);
            }
            if Instant::now() > deadline {
                let on_ring = statuses.iter().filter(|(_, status)| status.ring.is_some()).count();
                for (number, status) in statuses.iter().filter(|(_, status)| !status.ready) {
                    tracing::debug!(target: "neblo", number, ?status, "not ready");
                }
                return Err(Problem::new(
                    Code::Unreachable,
                    format!(
                        "after {} s {ready} of {} nodes are ready, {on_ring} on the ring, in {groups} subgroups",
                        within.as_secs(),
                        statuses.len()
                    ),
                )
                .hint("try again on a machine with less to do, or with fewer --nodes"));
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Kills a node without a goodbye, like a crash.
    pub(super) fn kill(&mut self, number: usize) {
        if let Some(node) = self.nodes.get_mut(number).and_then(Option::take) {
            node.kill();
        }
        if let Some(joiner) = self.joiners.get(number) {
            joiner.abort();
        }
    }

    /// The relays of the current stream, sorted by subgroup. The demo has only one stream.
    pub(super) async fn path(&self, requester: usize, publisher: usize) -> Result<PathShown, Problem> {
        let statuses = self.statuses().await?;
        let group = |number: usize| {
            let status = statuses.iter().find(|(it, _)| *it == number);
            status.and_then(|(_, status)| Some(status.subgroup.as_ref()?.id.clone()))
        };
        let publishers = group(publisher);
        let mut path = PathShown { requester, publisher, ..PathShown::default() };
        for (number, status) in &statuses {
            // A path may cross a node twice, even its owner. Otherwise each path would show colluding relays one more
            // peer that is not the owner.
            let crossed = std::iter::repeat_n(*number, status.relayed_streams);
            if group(*number) == publishers {
                path.publisher_relays.extend(crossed);
            } else {
                path.requester_relays.extend(crossed);
            }
        }
        Ok(path)
    }

    pub(super) async fn count_relayed(&self) -> Result<Vec<Relayed>, Problem> {
        let statuses = self.statuses().await?;
        let relayed = statuses.into_iter().map(|(node, status)| Relayed {
            node,
            is_leader: is_leader(&status),
            bytes: status.relayed_bytes,
        });
        Ok(relayed.collect())
    }
}

/// Bytes that a node has relayed since its start.
#[derive(Debug)]
pub(super) struct Relayed {
    pub(super) node: usize,
    pub(super) is_leader: bool,
    pub(super) bytes: u64,
}

/// Number of subgroups.
pub(super) fn count_subgroups(statuses: &[(usize, Status)]) -> usize {
    let ids = statuses.iter().filter_map(|(_, status)| Some(&status.subgroup.as_ref()?.id));
    ids.collect::<BTreeSet<_>>().len()
}

/// Whether the node leads its subgroup.
pub(super) fn is_leader(status: &Status) -> bool {
    status.subgroup.as_ref().is_some_and(|group| group.role == Role::Leader)
}

pub(crate) fn create_folder() -> Result<TempDir, Problem> {
    TempDir::with_prefix("neblo-demo-").map_err(|error| {
        Problem::failed(format!("cannot make a temporary folder: {error}"))
            .hint(format!("check that {TEMPORARY_VARIABLE} names a folder with room"))
    })
}

pub(crate) fn choose_listen_address(transport: Transport, number: usize) -> Result<Multiaddr, Problem> {
    let quic = match transport {
        Transport::Tcp => false,
        Transport::Quic => true,
        Transport::Both => number % 2 == 1,
    };
    let text = if quic { "/ip4/127.0.0.1/udp/0/quic-v1" } else { "/ip4/127.0.0.1/tcp/0" };
    text.parse().map_err(|error| Problem::failed(format!("{text}: {error}")))
}
