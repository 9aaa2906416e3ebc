//! Reports the state of the node: its ring, paths and peers.

use std::{collections::BTreeSet, time::Duration};

use libp2p::{PeerId, multiaddr::Protocol};
use neblo_behaviour::internal::HandleExt;
use neblo_behaviour::swarm::Details;
use neblo_protocol::{client::AnonymitySet, interface};

use super::Service;
use crate::{
    config::Policy,
    model::{self, PathState, Paths, Peer, Range, Ring, Role, Status, Subgroup, reachability},
    model::{MissingConsent, RelayLimit, RelayLimitReason},
    node::{
        context::{
            observers::Evening,
            peer_name,
            small_circle::{count_nodes, judge_privacy},
        },
        net,
    },
    problem::NodeProblem,
    tasks,
};

impl Service {
    /// The node's status.
    pub(crate) async fn report_status(&self) -> Result<Status, NodeProblem> {
        let status = self.node.protocol_status().await?;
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
        let net = &self.node.net;
        let (circle, trouble) = self.describe_circle().await?;
        let is_removed = circle.as_ref().is_some_and(|circle| circle.is_removed);
        let trouble = trouble.or_else(|| self.node.diagnose());
        let next = trouble.as_ref().and_then(|trouble| trouble.next.clone());
        let (publications, publications_held) = self.publications.count_publications();
        let (keepers, me) = (self.node.keepers.borrow().clone(), net.peer_id());
        let (facts, budget) = (net.host().reachability(), net.host().memory_budget());
        let details = self.node.handle().details().await.unwrap_or_default();
        let is_ready = self.node.is_ready();
        let relay_limit = self.node.handle().relay_rate().map(|rate| {
            let reason = if self.node.config().limits.relayed_rate.bytes().is_some() {
                RelayLimitReason::Setting
            } else if details.is_line_busy {
                RelayLimitReason::Busy
            } else if details.has_line_grown {
                RelayLimitReason::Grown
            } else {
                RelayLimitReason::Measured
            };
            RelayLimit { rate, reason, line_speed: details.line_speed }
        });
        let data = self.node.data.clone();
        let disk_trouble = tasks::spawn_blocking(move || data.find_trouble()).await?;
        let settings = self.read_settings().await;
        let reachability = net.reachability();
        let mut report = Status {
            privacy: None,
            is_open: self.node.config().secret.is_none(),
            waits: [
                Vec::from_iter(self.node.explain_start_wait()),
                Vec::from_iter(details.path_wait.map(explain_path_wait)),
                Vec::from_iter(details.withdrawal_wait.map(explain_withdrawal_wait)),
                self.tunnels.list_waits(),
                self.publications.list_waits(),
            ]
            .concat(),
            doubts: self.publications.list_doubts(),
            unknown_copies: self.publications.describe_unknown_copies(),
            observers: Vec::new(),
            unreadable_publications: self.publications.count_unreadable(),
            next_batch: self.publications.has_any_for_later().then(|| self.node.find_next_batch()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            peer_id: net.peer_id().to_string(),
            listen_addrs: net.addresses().iter().map(ToString::to_string).collect(),
            network: self.node.config().network.clone(),
            circle,
            ready: ring.is_some()
                && !is_removed
                && subgroup.is_some()
                && status.ready
                && is_ready
                && count_nodes(&status) >= self.node.needed_nodes(false),
            computers: ring.as_ref().and_then(|_| self.node.count_computers(&status)),
            allows_weak: self.node.allows_weak(),
            missing_consent: None,
            trusted_computers: self.node.count_trusted(),
            saved_consents: self.count_saved_consents().await?,
            unconfirmed: self.node.list_unconfirmed(),
            next_step: next.as_ref().map(|step| model::write_hint(step, "")),
            next,
            trouble: trouble.map(|trouble| trouble.message),
            ring,
            subgroup,
            publications,
            publications_held,
            is_keeper: self.keeper.is_on(),
            keeping: self.keeper.summarize(),
            keepers: keepers.listed.iter().filter(|keeper| **keeper != me).count(),
            keepers_here: keepers.present.iter().filter(|keeper| **keeper != me).count(),
            paths,
            anonymity_set: status.carriers,
            odds_of_exposure: (self.node.config().paths.policy == Policy::Hardened && status.carriers > 0)
                .then(|| (100.0 * status.odds_of_exposure(status.carriers.div_ceil(10))).round() as u8),
            connections: net.connected(),
            reach_step: reachability.to_do.clone().map(reachability::classify_advice),
            reachability,
            router: reachability::describe_router(&facts),
            vpn: facts.vpn.clone(),
            address_uses: facts.addresses.iter().filter_map(reachability::describe_address).collect(),
            decoder_fault: self.publications.find_decoder_fault().map(|fault| fault.to_string()),
            disk_trouble,
            preferences: self.describe_preferences(&settings).await.ok(),
            settings_trouble: settings.err().map(|problem| problem.message),
            places: reachability::describe_shortage(&facts),
            ipfs: reachability::describe_ipfs(&facts),
            is_pending: facts.awaits_address,
            memory_used: budget.used(),
            memory_cuts: budget.cuts(),
            relayed_streams: status.relayed_streams,
            relayed_bytes: self.node.handle().relayed_bytes(),
            relay_limit,
            directory_rows: status.rows,
            leaders: status.leaders,
            services: self.tunnels.services(),
            clock_ahead: self.node.handle().clock_ahead(),
            outdated_peers: self.node.handle().list_outdated_peers().iter().map(ToString::to_string).collect(),
            counters: status.counters.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect(),
        };
        report.missing_consent = self.find_missing_consent(&report).filter(|_| !is_removed);
        let is_alone = report.ring.as_ref().is_none_or(|ring| ring.successors == 0);
        report.privacy =
            judge_privacy(report.count_people(), status.carriers, &details).filter(|_| !is_removed && !is_alone);
        // The paper's paths give no such promise.
        if report.privacy.is_some() && self.node.config().paths.policy == Policy::Hardened {
            let circuit_relays = &self.list_circuit_relays(&report, &details);
            let evening =
                Evening { people: status.anonymity_set, details: &details, keepers: &keepers.present, circuit_relays };
            report.observers = evening.list_observers();
        }
        Ok(report)
    }

    /// Returns what still goes on, if too few people are here and the user has not agreed to that.
    fn find_missing_consent(&self, report: &Status) -> Option<MissingConsent> {
        let has_company = report.subgroup.as_ref().is_some_and(|subgroup| subgroup.members > 1)
            || report.computers.as_ref().is_some_and(|computers| computers.here > 1);
        let people = report.count_people()?;
        if !has_company || people >= AnonymitySet::LEAST || report.allows_weak == Some(true) {
            return None;
        }
        let (downloads, uploads) = (self.downloads.count_receiving(), self.describe_use().uploads);
        Some(MissingConsent { people, downloads, uploads, tunnels: self.tunnels.count_tunnels() })
    }

    /// Lists the members that carry circuits to this node, or from it to its first relay.
    fn list_circuit_relays(&self, report: &Status, details: &Details) -> BTreeSet<PeerId> {
        let mut relays: BTreeSet<_> = report.reachability.relay_ids.iter().filter_map(|id| id.parse().ok()).collect();
        let peers = self.node.net.host().peers();
        for first in peers.iter().filter(|peer| details.first_relay_nodes.contains(&peer.id.to_bytes())) {
            let ids =
                first.address.iter().filter_map(|part| if let Protocol::P2p(id) = part { Some(id) } else { None });
            relays.extend(ids.filter(|id| *id != first.id));
        }
        relays
    }

    /// Reports the next batch.
    pub(crate) async fn report_batch(&self) -> model::Batch {
        model::Batch { appears_at: self.node.find_next_batch(), keepers: self.node.list_holding_keepers().await.len() }
    }

    /// The node's paths and relayed traffic.
    pub(crate) async fn report_paths(&self) -> Result<Paths, NodeProblem> {
        let status = self.node.protocol_status().await?;
        Ok(Paths {
            own: path_state(&status),
            anonymity_set: status.carriers,
            relayed_paths: status.relayed_paths,
            relayed_streams: status.relayed_streams,
            relayed_bytes: self.node.handle().relayed_bytes(),
            lost: self.node.net.paths_lost(),
        })
    }

    /// Connected peers.
    pub fn peers(&self) -> Vec<Peer> {
        self.node.net.peers()
    }
}

/// Explains why a path is not built again at once.
fn explain_path_wait(wait: Duration) -> String {
    let seconds = wait.as_secs().max(1);
    format!("a path has broken too often, and waits {seconds} s more, so that no relay can force many new paths")
}

/// Explains why an unpublished file may still be listed.
fn explain_withdrawal_wait(wait: Duration) -> String {
    let seconds = wait.as_secs().max(1);
    format!("a former leader may list unpublished files for {seconds} s more, so that it cannot tell whose they were")
}

fn path_state(status: &interface::Status) -> PathState {
    let names = |purposes: &[interface::Purpose]| purposes.iter().copied().map(net::name_purpose).collect();
    PathState {
        ready: names(&status.paths_ready),
        building: names(&status.paths_building),
        later: names(&status.paths_later),
    }
}
