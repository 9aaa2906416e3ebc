//! Reports the state of the node: its ring, paths and peers.

use neblo_behaviour::protocol::interface;

use super::{Service, failure, small_circle::count_nodes};
use crate::{
    api::{self, CommandStatus, PathState, Paths, Peer, Range, Ring, Role, Status, Subgroup},
    config::Policy,
    node::membership::explain_removal,
    node::{net, reachability},
    problem::Problem,
};

impl Service {
    /// The protocol's own status.
    pub(super) async fn protocol_status(&self) -> Result<interface::Status, Problem> {
        let status = self.handle().status().await;
        status.map_err(|failure| failure::explain("read the state of the node", &failure))
    }

    /// The node's status.
    pub async fn status(&self) -> Result<Status, Problem> {
        self.report_status().await.map(CommandStatus::into_released)
    }

    /// The node's status with all its keys.
    pub(crate) async fn report_status(&self) -> Result<CommandStatus, Problem> {
        let status = self.protocol_status().await?;
        let ring = status.address.map(|address| Ring {
            address: address.to_string(),
            range: status
                .range
                .map(|range| Range { after: range.after.to_string(), to: range.to.to_string() })
                .unwrap_or_default(),
            successors: status.successors,
            fingers: status.fingers,
        });
        let subgroup = status.subgroup.map(|id| Subgroup {
            id: id.to_string(),
            role: if status.is_leader { Role::Leader } else { Role::Member },
            leader: status.leader.as_deref().and_then(peer_name),
            members: status.members,
            candidate: status.candidate,
        });
        let paths = path_state(&status);
        let net = &self.0.net;
        let circle = self.describe_circle().await?;
        let is_removed = circle.as_ref().is_some_and(|circle| circle.is_removed);
        let trouble = if is_removed { Some(explain_removal()) } else { self.find_trouble() };
        let (lists, lists_held) = self.0.offers.count_lists();
        let (facts, budget) = (net.host().reachability(), net.host().memory_budget());
        Ok(CommandStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            peer_id: net.peer_id().to_string(),
            listen_addrs: net.addresses().iter().map(ToString::to_string).collect(),
            network: self.config().network.clone(),
            circle,
            ready: ring.is_some()
                && !is_removed
                && subgroup.is_some()
                && status.ready
                && count_nodes(&status) >= self.needed_nodes(false),
            computers: ring.as_ref().and_then(|_| self.count_computers(&status)),
            allows_weak: self.allows_weak(),
            next_step: trouble.as_ref().and_then(|trouble| trouble.hint.clone()),
            trouble: trouble.map(|trouble| trouble.message),
            ring,
            subgroup,
            publications: status.publications.saturating_sub(lists),
            publications_held: status.publications_held.saturating_sub(lists_held),
            paths,
            anonymity_set: status.carriers,
            odds_of_exposure: (self.config().paths.policy == Policy::Hardened && status.carriers > 0)
                .then(|| (100.0 * status.odds_of_exposure(status.carriers.div_ceil(10))).round() as u8),
            connections: net.connected(),
            reachability: net.reachability(),
            router: reachability::describe_router(&facts),
            places: reachability::describe_shortage(&facts),
            ipfs: reachability::describe_ipfs(&facts),
            is_pending: facts.awaits_address,
            memory_used: budget.used(),
            memory_cuts: budget.cuts(),
            relayed_streams: status.relayed_streams,
            relayed_bytes: self.handle().relayed_bytes(),
            directory_rows: status.rows,
            leaders: status.leaders,
            services: self.services(),
            clock_ahead: self.handle().clock_ahead(),
            counters: status.counters.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect(),
        })
    }

    /// Counts the computers of a small network, and remembers who is here.
    pub(super) fn count_computers(&self, status: &interface::Status) -> Option<api::Computers> {
        let network = &self.config().network;
        let present = status.neighbours.iter().filter_map(|peer| peer_name(peer)).collect();
        self.0.data.remember(|remembered| remembered.note_present(network, &present));
        self.0.data.remembered().count_computers(network, &present)
    }

    /// The node's paths and relayed traffic.
    pub async fn paths(&self) -> Result<Paths, Problem> {
        let status = self.protocol_status().await?;
        Ok(Paths {
            own: path_state(&status),
            anonymity_set: status.carriers,
            relayed_paths: status.relayed_paths,
            relayed_streams: status.relayed_streams,
            relayed_bytes: self.handle().relayed_bytes(),
            lost: self.0.net.paths_lost(),
        })
    }

    /// Connected peers.
    pub fn peers(&self) -> Vec<Peer> {
        self.0.net.peers()
    }
}

fn path_state(status: &interface::Status) -> PathState {
    let names = |purposes: &[interface::Purpose]| purposes.iter().copied().map(net::name_purpose).collect();
    PathState {
        ready: names(&status.paths_ready),
        building: names(&status.paths_building),
        later: names(&status.paths_later),
    }
}

fn peer_name(bytes: &[u8]) -> Option<String> {
    libp2p::PeerId::from_bytes(bytes).ok().map(|peer| peer.to_string())
}
