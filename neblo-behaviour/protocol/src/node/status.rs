//! The state of a node, for people, monitoring and tests.

use super::Node;
use super::census::encode_peers;
use crate::address::OverlayAddr;
use crate::client::AnonymitySet;
use crate::connectivity::Route;
use crate::context::Peer;
use crate::directory::Directory;
use crate::flight::Flights;
use crate::interface::{Details, Failure, Purpose, Status, Token};
use crate::link::Links;
use crate::messaging::Messaging;
use crate::path::Paths;
use crate::ring::{Fingers, Ring};
use crate::subgroup::Subgroups;

impl<P: Peer> Node<P> {
    /// Returns the overlay address of a member.
    pub fn address(&self) -> Option<OverlayAddr> {
        self.ring.me().filter(|_| self.ring.is_member()).map(|me| me.address)
    }

    /// Returns the overlay address of a member or a client.
    #[doc(hidden)]
    pub fn find_joined_address(&self) -> Option<OverlayAddr> {
        self.address().or(self.ring_client.address())
    }

    /// Lists the counters by name.
    #[doc(hidden)]
    pub fn list_counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.counters.iter().map(|(name, count)| (*name, *count))
    }

    /// Returns the ring part.
    #[doc(hidden)]
    pub fn ring(&self) -> &Ring<P> {
        &self.ring
    }

    /// Returns the links, for simulations that model idle ones.
    #[doc(hidden)]
    pub fn links(&self) -> &Links<P> {
        &self.links
    }

    /// Returns the subgroup part.
    #[doc(hidden)]
    pub fn subgroups(&self) -> &Subgroups<P> {
        &self.subgroups
    }

    /// Returns the directory.
    #[doc(hidden)]
    pub fn directory(&self) -> &Directory<P> {
        &self.directory
    }

    /// Returns the path part.
    #[doc(hidden)]
    pub fn paths(&self) -> &Paths<P> {
        &self.paths
    }

    /// Returns the messaging part.
    #[doc(hidden)]
    pub fn messages(&self) -> &Messaging<P> {
        &self.messaging
    }

    /// Returns the part for flights.
    #[doc(hidden)]
    pub fn flights(&self) -> &Flights<P> {
        &self.flights
    }

    /// Returns the long links.
    #[doc(hidden)]
    pub fn fingers(&self) -> &Fingers<P> {
        &self.fingers
    }

    /// Returns the ticket with which a stream has reached this publisher. The requester's handshake names it.
    pub fn arrived_ticket(&self, stream: u64) -> Option<[u8; 16]> {
        self.paths.arrived_ticket(stream)
    }

    /// Returns the ticket by which the publisher knows the stream that is being opened for this command. The requester's handshake
    /// names it.
    pub fn publisher_ticket(&self, token: Token) -> Option<[u8; 16]> {
        self.client.publisher_ticket(token).or_else(|| self.open_client.publisher_ticket(token))
    }

    /// Returns a snapshot of the node.
    pub fn status(&self) -> Status {
        let home = self.subgroups.home();
        let (publications, publications_held) = self.client.publications();
        let leader = home.and_then(|home| home.leader());
        let census = self.read_census();
        let allows_weak = self.allows_weak();
        let (paths_ready, has_view) = (self.paths.ready(), self.paths.has_view());
        let has_crowd = allows_weak || census.anonymity_set >= AnonymitySet::LEAST;
        let is_hidden = paths_ready.contains(&Purpose::Publishing) && has_crowd;
        let future_set = self.future_anonymity_set();
        let carriers = match future_set {
            Some(members) => members.saturating_sub(AnonymitySet::NON_CARRIERS),
            None => census.carriers,
        };
        let members = home.iter().flat_map(|home| home.list.members.iter()).map(|member| member.contact.peer);
        // The leader of the only subgroup has its paths there, once it needs them.
        let leads_all = self.subgroups.leads()
            && self.subgroups.largest_other() == 0
            && (allows_weak || self.find_relay_shortage().is_none())
            && self.subgroups.people().count(members) >= if allows_weak { 1 } else { AnonymitySet::LEAST }
            && home.is_some_and(|home| home.list.members.len() >= 2);
        let can_hide = is_hidden || leads_all || future_set.is_some_and(|members| members >= AnonymitySet::LEAST);
        let has_leader = self.subgroups.has_leader() && !self.catalogue.awaits_leader();
        let status = Status {
            address: self.find_joined_address(),
            range: self.ring.range().map(|(range, _)| range),
            successors: self.ring.successors().len(),
            neighbours: self.ring.successors().iter().map(|entry| entry.contact.peer.to_bytes()).collect(),
            fingers: self.fingers.iter().count(),
            subgroup: home.map(|home| home.subgroup()),
            is_leader: self.subgroups.leads(),
            leader: leader.map(|leader| leader.contact.peer.to_bytes()),
            members: home.map_or(0, |home| home.list.members.len()),
            candidate: self.subgroups.candidate_rank(),
            anonymity_set: census.anonymity_set,
            carriers,
            ready: has_leader && can_hide,
            leaders: self.subgroups.leaders().count() + usize::from(self.subgroups.leads()),
            paths_ready,
            // Without a subgroup, the paths are wanted but not under way.
            paths_building: if has_view { self.paths.building() } else { Vec::new() },
            paths_later: self.paths.later(),
            relayed_paths: self.paths.relayed(),
            relayed_streams: self.paths.relayed_streams(),
            publications,
            publications_held,
            rows: self.directory.rows(),
            copied_rows: self.directory.copied_rows(),
            counters: self.list_counters().collect(),
        };
        self.mechanism.complete_status(self, status)
    }

    /// Returns the facts that [`status`](Self::status) lacks.
    pub fn details(&self) -> Details {
        let census = self.read_census();
        Details {
            // Only the binding knows these two.
            outdated_peers: Vec::new(),
            has_left: false,
            possible_first_relays: census.possible_first_relays,
            is_first_link_relayed: self.paths.is_first_link_relayed(),
            relayed_members: self.connectivity.list(Route::Relayed).count(),
            members: census.members.clone(),
            own_nodes: census.own_nodes.clone(),
            leader_nodes: census.leader_nodes.clone(),
            first_relay_nodes: census.first_relay_nodes.clone(),
            holders: encode_peers(&self.topics.list_holders()),
            missed_batches: self.topics.count_missed_batches(),
            member_limit: self.subgroups.member_limit(),
            path_wait: self.paths.find_end_of_break_wait().map(|end| end.since(self.now)),
            withdrawal_wait: self.client.find_withdrawal_wait(self.now),
            line_speed: self.line.speed(),
            has_line_grown: self.line.has_grown(),
            is_line_busy: self.line.is_busy(),
            slowest_relay_speed: census.slowest_relay_speed,
            is_client: self.ring_client.address().is_some(),
            obstructed_members: self.obstacles.count_members(),
            successor_addresses: self.ring.successors().iter().map(|successor| successor.address).collect(),
            relay_shortage: self.find_relay_shortage(),
            people: self.config.circle.as_ref().map(|_| census.people),
            computers: self.config.circle.as_ref().map(|_| census.computers),
            company: census.company.clone(),
            allows_weak: self.allows_weak(),
            weak_posts: self.topics.count_weak_records(),
            exclusion: self.find_exclusion(),
            is_behind: self.catalogue.is_behind() || self.topics.is_behind(),
            is_ring_only: !self.config.subgroups,
        }
    }

    /// Returns why this node's circle keeps it out.
    fn find_exclusion(&self) -> Option<Failure> {
        if self.subgroups.is_removed() {
            let has_been_in = self.find_joined_address().is_some() && !self.subgroups.is_latecomer();
            return Some(if has_been_in { Failure::Removed } else { Failure::CodeRefused });
        }
        let has_company = !self.ring.successors().is_empty() || self.ring_client.gateway().is_some();
        (self.subgroups.is_turned_away() && has_company).then_some(Failure::CircleFull)
    }

    /// Returns the size of another subgroup, including this peer, where this leader would become a guest.
    ///
    /// Returns `None` for other members, and for a leader that is a guest already.
    fn future_anonymity_set(&self) -> Option<usize> {
        let others = self.subgroups.largest_other();
        (self.subgroups.leads() && self.subgroups.guest().is_none() && others > 0).then_some(others + 1)
    }
}
