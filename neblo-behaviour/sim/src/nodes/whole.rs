//! Checks paths from outside, to measure how long they stay broken after a peer leaves.

use neblo_protocol::interface::Purpose;

use super::Nodes;

/// A path with more hops counts as a loop.
const MOST_HOPS: usize = 256;

impl Nodes {
    /// The peers behind the owner of a path, up to the leader. `None` if one is missing or does not know the next.
    pub(super) fn path(&self, owner: u32, purpose: Purpose) -> Option<Vec<u32>> {
        match self.scenario.config.path_policy().is_paper() {
            true if purpose == Purpose::Publishing => self.paper_path(owner),
            true => None,
            false => self.hardened_path(owner, purpose),
        }
    }

    fn hardened_path(&self, owner: u32, purpose: Purpose) -> Option<Vec<u32>> {
        let (mut before, mut hops) = (owner, Vec::new());
        let mut link = self.sim.node(owner).paths().first_link(purpose)?;
        while hops.len() < MOST_HOPS {
            let (peer, id) = link;
            self.present(peer).then(|| hops.push(peer))?;
            let paths = self.sim.node(peer).paths();
            if paths.is_end((before, id)) {
                return Some(hops);
            }
            link = paths.next_link((before, id))?;
            before = peer;
        }
        None
    }

    fn paper_path(&self, owner: u32) -> Option<Vec<u32>> {
        let (connection, mut next) = self.sim.node(owner).paper().first_hop()?;
        let (mut before, mut hops) = (owner, Vec::new());
        // A leader's path ends at itself.
        if next == owner {
            return None;
        }
        while hops.len() < MOST_HOPS {
            self.present(next).then(|| hops.push(next))?;
            let paper = self.sim.node(next).paper();
            if paper.is_end(&connection, before) {
                return Some(hops);
            }
            (before, next) = (next, paper.next_hop(&connection, Some(before))?);
        }
        None
    }

    /// Other peers' paths through a peer, each with whether it ends there.
    pub(super) fn paths_through(&self, peer: u32) -> Vec<((u32, Purpose), bool)> {
        let mut found = match self.scenario.config.path_policy().is_paper() {
            true => self.there().map(|owner| (owner, Purpose::Publishing)).collect(),
            false => self.hardened_owners(peer),
        };
        found.sort_unstable();
        found.dedup();
        found.retain(|(owner, _)| *owner != peer);
        let through = |path: &(u32, Purpose)| {
            let hops = self.path(path.0, path.1).unwrap_or_default();
            hops.contains(&peer).then(|| (*path, hops.last() == Some(&peer)))
        };
        found.iter().filter_map(through).collect()
    }

    /// Finds the owners of all paths through a peer, with their purposes, by following the links back.
    fn hardened_owners(&self, peer: u32) -> Vec<(u32, Purpose)> {
        let paths = self.sim.node(peer).paths();
        let relayed = paths.relayed_links().map(|(previous, _)| previous);
        let mut owners = Vec::new();
        for link in relayed.chain(paths.all_ends()) {
            let (mut at, mut link) = (peer, link);
            for _ in 0..MOST_HOPS {
                let ((before, id), here) = (link, at);
                if !self.present(before) {
                    break;
                }
                let paths = self.sim.node(before).paths();
                let own = |purpose: &Purpose| paths.first_link(*purpose) == Some((here, id));
                if let Some(purpose) = Purpose::ALL.into_iter().find(own) {
                    owners.push((before, purpose));
                    break;
                }
                match paths.previous_link((here, id)) {
                    Some(previous) => (at, link) = (before, previous),
                    None => break,
                }
            }
        }
        owners
    }

    /// Whether a new leader neither publishes nor searches now. It then has no paths until it needs them (design D12).
    fn needs_none(&self, peer: u32) -> bool {
        let subgroups = self.sim.node(peer).subgroups();
        let asks = self.queries.values().any(|query| query.peer == peer && query.is_open());
        subgroups.leads() && subgroups.guest().is_none() && self.owned[peer as usize].is_empty() && !asks
    }

    /// Checks the paths that were broken.
    pub(super) fn look_at_broken(&mut self) {
        let broken = std::mem::take(&mut self.broken);
        for ((owner, purpose), (since, leader)) in broken {
            // The owner may wait until it needs the path again.
            let put_off = || self.sim.node(owner).paths().later().contains(&purpose);
            if !self.present(owner) || self.needs_none(owner) || put_off() {
                self.hour.abandoned += 1;
            } else if self.path(owner, purpose).is_some() {
                self.hour.restored[usize::from(leader)].push(self.sim.now().since(since));
            } else {
                self.broken.insert((owner, purpose), (since, leader));
            }
        }
    }
}
