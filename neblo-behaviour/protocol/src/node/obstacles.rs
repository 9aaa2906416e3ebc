//! Works with the connections that there are, while limits or bans keep this node from some peers (design D49).
//!
//! The binding says which peers lie behind an [`Obstacle`]. Routes and paths avoid them, and the node holds no spare connection to them.

use std::collections::BTreeMap;

use derive_where::derive_where;

use super::frame::Stranded;
use super::{Frame, Node, Step};
use crate::client::AnonymitySet;
use crate::context::{Contact, Peer};
use crate::interface::{Event, Failure, Need, Obstacle};

/// The obstacles that a member reports to its leader, with their codes. Nobody learns whom a program has banned.
const REPORTED: [(Obstacle, u8); 2] = [(Obstacle::NoRoom, 1), (Obstacle::LimitedCircuit, 2)];

#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Obstacles<P> {
    /// Those that the binding has recorded. It limits their number.
    recorded: BTreeMap<P, Obstacle>,
    /// Whether this swarm has no room for further peers.
    is_full: bool,
    /// Members that have told this leader that they reach no other member.
    stranded: BTreeMap<P, Obstacle>,
    /// The leader that this node has told the same, with the code.
    reported: Option<(P, u8)>,
    /// The fellow members that paths avoid.
    members: BTreeMap<P, Obstacle>,
    /// Whether routes or paths may avoid anybody.
    is_in_effect: bool,
    needs_review: bool,
}

impl<P: Peer> Obstacles<P> {
    fn record(&mut self, peer: P, obstacle: Option<Obstacle>) {
        match obstacle {
            Some(obstacle) => self.recorded.insert(peer, obstacle),
            None => self.recorded.remove(&peer),
        };
        self.needs_review = true;
    }

    pub(super) fn record_room(&mut self, has_room: bool) {
        self.is_full = !has_room;
        self.needs_review = true;
    }

    /// Lets the node look at its obstacles again, because its links, members or neighbours have changed.
    pub(super) fn review_soon(&mut self) {
        self.needs_review |= self.is_in_effect;
    }

    /// Forgets the reports from and to a peer, because its link has ended.
    pub(super) fn forget_link(&mut self, peer: P) {
        self.stranded.remove(&peer);
        self.reported.take_if(|(leader, _)| *leader == peer);
        self.review_soon();
    }

    /// Returns whether a swarm has refused the last connection to a peer.
    pub(super) fn is_refused(&self, peer: P) -> bool {
        self.recorded.get(&peer) == Some(&Obstacle::NoRoom)
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn count_members(&self) -> usize {
        self.members.len()
    }
}

impl<P: Peer> Node<P> {
    /// Returns what keeps this node from a peer.
    pub(super) fn find_obstacle(&self, peer: P) -> Option<Obstacle> {
        if self.obstacles.is_full && !self.connectivity.is_connected_directly(peer) && peer != self.me.peer {
            return Some(self.obstacles.recorded.get(&peer).copied().unwrap_or(Obstacle::NoRoom));
        }
        self.obstacles.recorded.get(&peer).copied()
    }

    /// Tells routes and paths whom to avoid, if that may have changed.
    pub(super) fn review_obstacles(&mut self, step: &mut Step<'_, P>) {
        if !std::mem::take(&mut self.obstacles.needs_review) {
            return;
        }
        let Obstacles { recorded, is_full, stranded, .. } = &self.obstacles;
        self.obstacles.is_in_effect = *is_full || !recorded.is_empty() || !stranded.is_empty();
        self.fingers.set_obstructed(self.list_obstructed_hops());
        self.report_stranding(step);
        let find = |peer: &P| self.find_obstacle(*peer).or_else(|| self.obstacles.stranded.get(peer).copied());
        let members = self.fellow_members.iter().filter_map(|peer| Some((*peer, find(peer)?)));
        let members: BTreeMap<_, _> = members.collect();
        if members != self.obstacles.members {
            self.paths.set_obstructed(members.keys().copied().collect());
            self.obstacles.members = members;
            self.mechanism.on_members_changed(self, step, true);
            Self::emit(step, Event::RelaysChanged);
        }
    }

    /// Lists the successors and fingers that messages skip. There is no way round an essential neighbour, so the node keeps trying it.
    fn list_obstructed_hops(&self) -> Vec<P> {
        let successors = self.ring.successors().iter().map(|successor| successor.contact.peer);
        let hops = successors.chain(self.fingers.iter().map(|finger| finger.contact.peer));
        hops.filter(|peer| self.is_skipped(*peer)).collect()
    }

    /// Returns whether an obstacle keeps this node from a peer that the ring can do without.
    pub(super) fn is_skipped(&self, peer: P) -> bool {
        self.find_obstacle(peer).is_some() && self.ring.list_essential().all(|essential| essential != peer)
    }

    /// Tells the leader when this member reaches no other one, and when it does again.
    fn report_stranding(&mut self, step: &mut Step<'_, P>) {
        let Some(home) = self.subgroups.home().filter(|_| !self.subgroups.leads()) else { return };
        let Some(leader) = home.leader().map(|leader| leader.contact.peer) else { return };
        let obstacles: Option<Vec<_>> = home.relays(self.me.peer).map(|relay| self.find_obstacle(relay.peer)).collect();
        let obstacle = obstacles.and_then(|all| all.into_iter().min());
        let code = REPORTED.into_iter().find(|(known, _)| Some(*known) == obstacle).map(|(_, code)| code);
        let report = code.map(|code| (leader, code));
        // The report belongs to a link, so it must not cause a dial.
        if report != self.obstacles.reported && self.connectivity.is_connected_directly(leader) {
            self.obstacles.reported = report;
            Self::send(step, Contact::bare(leader), Frame::Stranded(Stranded { obstacle: code }));
        }
    }

    pub(super) fn on_stranded(&mut self, from: P, report: &Stranded) {
        let is_member = self.subgroups.leads() && self.fellow_members.binary_search(&from).is_ok();
        match REPORTED.into_iter().find(|(_, code)| is_member && Some(*code) == report.obstacle) {
            Some((obstacle, _)) => self.obstacles.stranded.insert(from, obstacle),
            None => self.obstacles.stranded.remove(&from),
        };
        self.obstacles.needs_review = true;
    }

    pub(super) fn on_obstacle(&mut self, step: &mut Step<'_, P>, peer: P, obstacle: Option<Obstacle>) {
        self.obstacles.record(peer, obstacle);
        if obstacle == Some(Obstacle::NoRoom) {
            self.replace_gateway(step, peer, true);
        }
        self.refresh_soon(step);
    }

    /// Returns the failure of calls, if obstacles leave this node too few relays to hide among.
    pub(super) fn find_relay_shortage(&self) -> Option<Failure> {
        if self.subgroups.leads() && self.subgroups.guest().is_none() && self.subgroups.largest_other() > 0 {
            return self.find_guest_place_shortage();
        }
        if self.obstacles.members.is_empty() || self.paths.anonymity_set() >= AnonymitySet::LEAST {
            return None;
        }
        let list_obstacles = || self.paths.list_possible_relays().map(|relay| self.obstacles.members.get(&relay));
        let obstacle = *list_obstacles().flatten().min()?;
        let relays = list_obstacles().filter(Option::is_none).count();
        Some(Failure::TooFewRelays { relays, obstacle })
    }

    /// Returns the failure of a leader's calls, if obstacles keep it from every other subgroup that could hide it.
    fn find_guest_place_shortage(&self) -> Option<Failure> {
        let largest = self.subgroups.largest_other();
        if largest + 1 < AnonymitySet::LEAST && self.obstacles.is_full {
            // The others have formed small subgroups, because this leader has no room for them.
            return Some(Failure::TooFewRelays { relays: largest, obstacle: Obstacle::NoRoom });
        }
        let hosts = self.subgroups.leaders().filter(|row| usize::from(row.size) + 1 >= AnonymitySet::LEAST);
        let hosts = hosts.map(|row| row.statement.contact.peer).filter(|leader| *leader != self.me.peer);
        let obstacles: Option<Vec<_>> = hosts.map(|leader| self.obstacles.recorded.get(&leader).copied()).collect();
        let obstacle = obstacles?.into_iter().min()?;
        Some(Failure::TooFewRelays { relays: 0, obstacle })
    }

    /// Lists the peers whose connections this node wants, connected or not. All others are [spare](Need::Spare).
    #[doc(hidden)]
    pub fn list_needs(&self) -> BTreeMap<P, Need> {
        let relays = self.paths.neighbours().map(|(peer, ..)| (peer, Need::Relay));
        let essential = self.list_essential().chain(self.paths.list_first_relays_in_use());
        let essential = essential.map(|peer| (peer, Need::Essential));
        relays.chain(essential).filter(|(peer, _)| *peer != self.me.peer).collect()
    }

    /// Lists the peers without which this node loses its place on the ring or in a subgroup.
    fn list_essential(&self) -> impl Iterator<Item = P> {
        let subgroup = self.subgroups.neighbours().chain(self.subgroups.list_kept_relays()).map(|contact| contact.peer);
        let gateway = self.ring_client.gateway().map(|gateway| gateway.peer);
        self.ring.list_essential().chain(subgroup).chain(gateway)
    }

    /// Returns whether this node must try a peer although connections are scarce. While it looks for its place, that is any peer.
    #[doc(hidden)]
    pub fn must_reach(&self, peer: P) -> bool {
        let has_place = !self.ring.is_joining() && (!self.config.subgroups || self.subgroups.has_leader());
        !has_place || self.subgroups.is_leading_peer(peer) || self.list_essential().any(|essential| essential == peer)
    }

    /// Returns the contact of a fellow member.
    #[doc(hidden)]
    pub fn find_member(&self, peer: P) -> Option<&Contact<P>> {
        let member = self.subgroups.memberships().find_map(|membership| membership.list.member(peer));
        member.map(|member| &member.contact)
    }
}
