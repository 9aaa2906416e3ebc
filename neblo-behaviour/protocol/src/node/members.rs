//! Updates all parts when this peer's subgroups get other members or another leader.

use super::{Node, Step, part};
use crate::address::OverlayAddr;
use crate::client::AnonymitySet;
use crate::config::Config;
use crate::context::{Peer, Time};
use crate::cost::JoinCost;
use crate::directory::{Leadership, OtherLeaders, SubgroupLeader};
use crate::interface::{Event, Purpose};
use crate::path::View;
use crate::subgroup::{LeaderPolicy, LeaderRow, Membership, SubgroupConfig, Subgroups};

/// Relays that the home subgroup needs, besides its leader and this peer, before paths go through it (design D18).
const ENOUGH_RELAYS: usize = 2;

impl<P: Peer> Node<P> {
    /// Tells the application about the home subgroup.
    pub(super) fn emit_home_subgroup(&mut self, step: &mut Step<'_, P>) {
        let Some(home) = self.subgroups.home() else { return };
        let Some(leader) = home.leader().map(|leader| leader.contact.peer) else { return };
        let event = Event::SubgroupChanged {
            subgroup: home.subgroup(),
            leader,
            is_leader: self.subgroups.leads(),
            members: home.list.members.len(),
        };
        Self::emit(step, event);
    }

    /// Updates all parts after a change of members. With `leader`, one of the subgroups has a new leader.
    pub(super) fn on_subgroups_changed(&mut self, step: &mut Step<'_, P>, leader: bool) {
        let members = self.subgroups.memberships().flat_map(|membership| membership.list.members.iter());
        let mut members: Vec<P> = members.map(|member| member.contact.peer).collect();
        members.sort_unstable();
        let before = std::mem::replace(&mut self.fellow_members, members);
        self.notice_newcomers(step);
        self.update_open_servers(step, &before);
        self.obstacles.review_soon();
        let refresh = leader || self.subgroups.leads() || self.is_connected_to_changed(&before);
        self.mechanism.on_members_changed(self, step, refresh);
    }

    /// Returns whether this peer holds a connection to a member that has joined or left since `before`. Usually it holds none.
    fn is_connected_to_changed(&self, before: &[P]) -> bool {
        let missing = |one: &[P], other: &[P]| {
            one.iter().any(|peer| other.binary_search(peer).is_err() && self.find_connection(*peer).is_ok())
        };
        missing(before, &self.fellow_members) || missing(&self.fellow_members, before)
    }

    /// Updates directory, paths and client. With `refresh`, it also checks which connections to hold.
    pub(super) fn update_paths(&mut self, step: &mut Step<'_, P>, refresh: bool) {
        let outputs = step.out.len();
        let path_subgroup = self.path_subgroup();
        self.paths.set_people(self.subgroups.people());
        self.update_leader_keys(step);
        self.update_directory(step);
        self.update_catalogue(step);
        self.update_topics(step);
        self.measure_line(step);
        self.update_connectivity(step);
        self.update_views(step, path_subgroup);
        if !self.open_servers.is_empty() {
            self.avoid_first_relays(step);
        }
        self.review_first_relay(step);
        self.update_guest_place(step, path_subgroup);
        self.keep_all_paths(step, path_subgroup);
        if refresh || step.out.len() > outputs {
            self.refresh_soon(step);
        }
    }

    /// Starts the paths of a peer that has waited for a guest place, once the last other subgroup has gone.
    pub(super) fn end_wait_for_guest_place(&mut self, step: &mut Step<'_, P>) {
        let may_wait = !self.paths.has_view() && self.config.circle.is_none() && !self.config.path_policy.is_paper();
        if may_wait && self.path_subgroup().is_some() {
            self.update_paths(step, true);
            Self::emit(step, Event::RelaysChanged);
        }
    }

    /// Returns the subgroup for this peer's own paths.
    ///
    /// It is the home subgroup, unless this peer leads it (design D12) or too few members can relay. Then it is the guest subgroup.
    fn path_subgroup(&self) -> Option<OverlayAddr> {
        let relays = |membership: &Membership<P>| membership.relays(self.me.peer).count();
        let home = self.subgroups.home();
        let leads = self.subgroups.leads();
        if let Some(home) = home.filter(|home| !leads && relays(home) >= ENOUGH_RELAYS) {
            return Some(home.subgroup());
        }
        if let Some(guest) = self.subgroups.guest().filter(|guest| relays(guest) > 0) {
            return Some(guest.subgroup());
        }
        // If there are other subgroups, a leader waits for a guest place in one of them. So does a member that is alone with its leader.
        let waits_for_place = |home: &Membership<P>| {
            let is_other = |leader: &LeaderRow<P>| leader.statement.subgroup != home.subgroup();
            (leads || relays(home) == 0) && self.subgroups.leaders().any(is_other)
        };
        home.filter(|home| home.list.members.len() > 1 && !waits_for_place(home)).map(Membership::subgroup)
    }

    /// Tells the directory which subgroup this peer leads, or which leader it follows.
    fn update_directory(&mut self, step: &mut Step<'_, P>) {
        let led_subgroup = self.subgroups.led_subgroup();
        let leads = led_subgroup.map(|home| Leadership { subgroup: home.subgroup(), term: home.list.term });
        let members = led_subgroup.map_or(&[][..], |home| &home.list.members);
        let guests = members.iter().filter(|member| member.guest).map(|member| member.contact.peer).collect();
        self.directory.set_members(members.iter().map(|member| member.contact.clone()).collect(), guests);
        part!(self, step, over_paths | ctx | self.directory.lead(ctx, leads));
        let leader = |membership: &Membership<P>| {
            let contact = membership.leader()?.contact.clone();
            Some(SubgroupLeader { subgroup: membership.subgroup(), contact })
        };
        let [home, guest] = [self.subgroups.home(), self.subgroups.guest()].map(|place| place.and_then(leader));
        part!(self, step, over_paths | ctx | self.directory.follow(ctx, home, guest));
        self.update_followers(step);
    }

    /// Tells the directory which candidates copy the table.
    pub(super) fn update_followers(&mut self, step: &mut Step<'_, P>) {
        let followers = self.subgroups.followers();
        part!(self, step, over_paths | ctx | self.directory.set_followers(ctx, &followers));
    }

    /// Tells paths and client about this peer's subgroups. Its own paths go through `path_subgroup`.
    fn update_views(&mut self, step: &mut Step<'_, P>, path_subgroup: Option<OverlayAddr>) {
        let views: Vec<_> = self.subgroups.memberships().filter_map(|membership| self.view(membership)).collect();
        if let Some(view) =
            views.iter().find(|view| Some(view.subgroup) == path_subgroup && self.config.circle.is_none())
        {
            self.client.set_leader(step.now, view.leader.peer);
            self.open_client.set_leader(step.now, view.leader.peer);
        }
        let led_subgroup = self.subgroups.led_subgroup().map(Membership::subgroup);
        let members = self.subgroups.memberships().flat_map(|membership| membership.list.members.iter());
        self.paths.set_speeds(members.filter_map(|member| Some((member.contact.peer, member.bandwidth?))).collect());
        part!(self, step, |ctx| self.paths.set_views(ctx, views, path_subgroup, led_subgroup));
        self.resume_open_path(step);
        let anonymity_set = self.anonymity_set();
        part!(self, step, over_paths | ctx | self.client.on_anonymity_set_changed(ctx, anonymity_set));
    }

    /// Returns the data of a subgroup that paths need, or `None` without a leader.
    fn view(&self, membership: &Membership<P>) -> Option<View<P>> {
        let leader = membership.leader().filter(|leader| self.admits(leader.contact.peer))?;
        Some(View {
            subgroup: membership.subgroup(),
            leader: leader.contact.clone(),
            leader_key: self.find_leader_key(membership.subgroup()),
            relays: membership.relays(self.me.peer).filter(|relay| self.admits(relay.peer)).cloned().collect(),
        })
    }

    /// Looks for a guest place if this peer needs one, and leaves it once the home subgroup is large enough.
    fn update_guest_place(&mut self, step: &mut Step<'_, P>, path_subgroup: Option<OverlayAddr>) {
        let leads = self.subgroups.led_subgroup().is_some();
        let too_few = !leads && self.has_few_members();
        self.guest_for_now = !leads && (self.guest_for_now || too_few);
        let home = self.subgroups.home().map(Membership::subgroup);
        if self.guest_for_now && !too_few && home.is_some() && home == path_subgroup {
            self.guest_for_now = false;
            part!(self, step, |ctx| self.subgroups.leave_guest(ctx));
        }
        // A new leader can continue to publish and search only as a guest elsewhere.
        if too_few || leads && (self.client.is_active() || self.open_client.is_active()) {
            part!(self, step, |ctx| self.subgroups.want_guest(ctx));
        }
    }

    /// Returns whether the home subgroup is too small to hide anybody, as new ones are. Others may be larger.
    fn has_few_members(&self) -> bool {
        self.subgroups.home().is_some_and(|home| home.list.members.len() <= self.ring.successors().len())
            && self.paths.anonymity_set() < AnonymitySet::LEAST
    }

    /// Starts a path for each purpose, sooner or later. All members do so, and a path then reveals nothing.
    fn keep_all_paths(&mut self, step: &mut Step<'_, P>, path_subgroup: Option<OverlayAddr>) {
        let leads = self.subgroups.led_subgroup().is_some();
        if path_subgroup.is_none() || leads && self.subgroups.guest().is_none() {
            return;
        }
        let second = self.config.path_policy.second_path.then_some(Purpose::PublishingAgain);
        for purpose in Purpose::ALL.into_iter().chain(second) {
            part!(self, step, |ctx| self.paths.schedule_path(ctx, purpose));
        }
    }
}

/// Returns the settings for subgroups.
pub(super) fn subgroup_config(config: &Config) -> SubgroupConfig {
    let mut subgroups = SubgroupConfig::new(config.network.clone(), config.subgroup_size);
    subgroups.cost = JoinCost::new(config.network.clone(), config.join_cost);
    subgroups.resources = config.resources;
    if config.path_policy.is_paper() {
        subgroups.policy = LeaderPolicy::Claimed;
        // Leaders move only when they publish or search (paths paper §2).
        subgroups.idle_guests = false;
    }
    subgroups
}

pub(super) fn is_leader_of<P: Peer>(subgroups: &Subgroups<P>, peer: P, subgroup: OverlayAddr) -> bool {
    subgroups.leader_of(subgroup).is_some_and(|leader| leader.peer == peer)
}

/// Returns the leaders to ask: known ones, and those lost recently.
pub(super) fn other_leaders<P: Peer>(subgroups: &Subgroups<P>, now: Time) -> OtherLeaders<P> {
    let living = subgroups.leaders().map(|row| (row.statement.subgroup, &row.statement.contact));
    let leaders = living.chain(subgroups.vacant_subgroups(now));
    let leaders = leaders.map(|(subgroup, contact)| SubgroupLeader { subgroup, contact: contact.clone() });
    OtherLeaders { leaders: leaders.collect(), changed_at: subgroups.leaders_changed_at() }
}
