//! The node's host, configured by its settings and with the data directory as its storage.

use std::sync::Arc;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use neblo_behaviour::internal::address::is_circuit;
use neblo_host::{Builder, DialCause, DialFailure, Host, OwnBehaviour};
use neblo_protocol::{interface::Purpose, subgroup::Resources};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{datadir::DataDir, membership::open_host};
use crate::{
    config::Config,
    formats::codes::address::Reach,
    model::{Direction, Peer, Reachability, reachability},
    problem::NodeProblem,
    streams::parting,
};

/// A snapshot of the swarm, readable without waiting for its task.
#[derive(Debug)]
pub(crate) struct Net {
    host: Host,
    /// Waits here for the task that runs it.
    parting: Mutex<Option<OwnBehaviour<parting::Behaviour>>>,
    /// Whether this node meets its friends through IPFS.
    meets: bool,
    /// Whether it could, because its network has a secret.
    has_secret: bool,
}

impl Net {
    /// Starts the host. It listens, but has not joined a ring yet.
    pub(super) async fn start(
        config: &Config,
        data: Arc<DataDir>,
        attach: impl FnOnce(Builder) -> Builder,
    ) -> Result<Self, NodeProblem> {
        let builder = configure_host(open_host(data.clone(), config)?.with_clock(data.clock().clone()), config);
        let (host, parting) = attach(builder).start_with(parting::create_behaviour()).await?;
        Ok(Self {
            host,
            parting: Mutex::new(Some(parting)),
            meets: config.ipfs.is_on(),
            has_secret: config.secret.is_some(),
        })
    }

    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    pub(super) fn take_parting(&self) -> Option<OwnBehaviour<parting::Behaviour>> {
        self.parting.lock().take()
    }

    /// The node's identity.
    pub(crate) fn peer_id(&self) -> PeerId {
        self.host.peer_id()
    }

    /// Addresses to join through, with `/p2p/<peer id>`. Public ones come first, then the one on the home network.
    /// Loopback comes last.
    pub(crate) fn addresses(&self) -> Vec<Multiaddr> {
        self.host.addresses()
    }

    /// Connected peers.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        let describe = |peer: neblo_host::Peer| Peer {
            peer_id: peer.id.to_string(),
            address: peer.address.to_string(),
            direction: if peer.is_outbound { Direction::Outbound } else { Direction::Inbound },
            transport: if peer.address.iter().any(|part| part == Protocol::QuicV1) { "quic" } else { "tcp" }.to_owned(),
            connections: peer.connections,
            seconds: self.host.handle().clock().elapsed(peer.since).as_secs(),
        };
        self.host.peers().into_iter().map(describe).collect()
    }

    /// Number of connected peers.
    pub(crate) fn connected(&self) -> usize {
        self.host.peers().len()
    }

    /// Describes how others reach this node.
    pub(crate) fn reachability(&self) -> Reachability {
        reachability::describe(&self.host.reachability(), self.has_secret && !self.meets)
    }

    /// Paths lost since the start.
    pub(crate) fn paths_lost(&self) -> u64 {
        self.host.paths_lost()
    }

    /// Returns a token that is cancelled as soon as a new stream may be faster than one that opens now.
    pub(crate) fn watch_faster_paths(&self) -> CancellationToken {
        self.host.watch_faster_paths()
    }

    /// Returns the most telling failure among the last dials of `peers`: one that was tried, at an address that works in most places.
    pub(super) fn find_dial_failure(&self, peers: impl IntoIterator<Item = PeerId>) -> Option<DialFailure> {
        let rank = |DialFailure { address, cause, .. }: &DialFailure| {
            let is_direct = !address.as_ref().is_some_and(is_circuit);
            let was_tried = !matches!(cause, DialCause::Vetoed(_));
            (address.as_ref().and_then(Reach::of), is_direct, was_tried, *cause != DialCause::NoAnswer)
        };
        peers.into_iter().flat_map(|peer| self.host.dial_failures(&peer)).max_by_key(rank)
    }
}

fn configure_host(builder: Builder, config: &Config) -> Builder {
    let mut builder = builder
        .with_protocol(configure_protocol(config))
        .with_listen(config.listen.clone())
        .with_announce(config.announce.clone())
        .with_hidden_home(config.hide_home)
        .allow_running_without_vpn(config.without_vpn)
        .with_mdns(config.lan)
        .with_relaying(config.limits.relay)
        .with_relay_rate(config.limits.relayed_rate.bytes())
        .with_max_connections(config.limits.connections)
        .with_memory_limit(config.limits.memory.bytes().and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX));
    if let Some(interface) = &config.interface {
        builder = builder.with_interface(interface);
    }
    if config.ipfs.is_on() {
        builder = builder.with_ipfs(config.ipfs.bootstrap.clone());
    }
    builder
}

fn configure_protocol(config: &Config) -> neblo_behaviour::Config {
    // The node claims these resources under the paper's policy.
    let cpu = std::thread::available_parallelism().ok().and_then(|cpu| u32::try_from(cpu.get()).ok());
    let bandwidth = config.limits.relayed_rate.bytes().map(|rate| u32::try_from(rate / 1024).unwrap_or(u32::MAX));
    neblo_behaviour::Config::default()
        .with_path_policy(config.paths.policy())
        .with_batch_schedule(config.paths.describe_batches())
        .with_resources(Resources::default().with_cpu(cpu).with_bandwidth(bandwidth))
        .with_max_streams(config.limits.relayed_streams)
}

/// Name of a path's purpose in JSON.
pub(super) fn name_purpose(purpose: Purpose) -> String {
    match purpose {
        Purpose::Publishing => "publishing",
        Purpose::Searching => "searching",
        Purpose::Downloading => "downloading",
        Purpose::PublishingAgain => "publishing again",
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use neblo_host::Folder;

    use super::*;

    /// Describes the builder for these settings. No host starts.
    fn describe_builder(settings: &str) -> String {
        let dir = tempfile::tempdir().unwrap();
        let builder = Host::builder(Folder::open(&dir).unwrap()).unwrap();
        format!("{:?}", configure_host(builder, &toml::from_str(settings).unwrap()))
    }

    #[test]
    fn each_setting_that_protects_reaches_the_host_and_none_that_reveals_is_on_by_default() {
        let by_default = describe_builder("");
        for (setting, field) in [
            ("hide_home = true", "hides_home: true"),
            ("interface = 'wg0'", "interface: Some(\"wg0\")"),
            ("without_vpn = true", "may_run_without_vpn: true"),
            ("lan = true", "uses_mdns: true"),
            ("ipfs = { meet = true, bootstrap = [] }", "ipfs: Some("),
            ("limits.relay = false", "relays: false"),
            ("limits.connections = 17", "max_connections: 17,"),
            ("limits.relayed_streams = 17", "max_streams: 17,"),
            ("limits.relayed_rate = '17 kB/s'", "relay_rate: Some(17000)"),
            ("limits.memory = '170 MB'", "limit: 170000000,"),
        ] {
            assert!(describe_builder(setting).contains(field) && !by_default.contains(field), "{setting}");
        }
    }
}
