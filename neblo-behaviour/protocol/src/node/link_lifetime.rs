//! Begins and ends all state for a peer with its link (design D46).
//!
//! A link is this node's session with one peer. It loses nothing while it lasts, and both ends learn when it ends. So each end forgets
//! the other in [`Node::end_link`], and both compare what must agree in [`Node::begin_link`].

use super::log::log_death;
use super::{Node, Output, Step, part};
use crate::context::Peer;
use crate::link::{DialFailure, LinkUse};

/// Why a link has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkEnd {
    /// The peer has given this node up, or a frame was lost. Nothing says that the peer is gone.
    Reset,
    /// Its last connection has closed, perhaps because it was idle.
    Closed,
    /// The peer is dead, has restarted, or was expelled.
    Dead,
    /// It never began. The frames for it are lost.
    DialFailed(DialFailure),
}

impl<P: Peer> Node<P> {
    /// Compares everything that this node and a peer must agree on. An earlier link may have lost news of it.
    ///
    /// Members of a circle compare their removals once the peer has shown its pass.
    pub(super) fn begin_link(&mut self, step: &mut Step<'_, P>, peer: P) {
        self.linked_peers.insert(peer);
        self.fingers.end_back_offs(step.now, Some(peer));
        self.links.on_connected(step.now, peer);
        self.paths.end_detour_to(peer);
        let is_alone = self.ring.is_alone();
        if is_alone {
            self.upkeep.search_soon();
        }
        if is_alone || self.find_use(peer).is_some() {
            self.hurry_upkeep(step);
            part!(self, step, |ctx| self.subgroups.restart_fast_rounds(ctx));
        }
        if self.other_rings.record_return(peer) {
            self.hurry_upkeep(step);
            part!(self, step, keyless | ctx | self.ring.ask_for_roster(ctx, peer));
            part!(self, step, |ctx| self.subgroups.hurry_leader_rounds(ctx));
        }
        if self.subgroups.leads() {
            part!(self, step, over_paths | ctx | self.directory.repeat_table_key(ctx, peer));
        }
        if self.flights.is_chosen(peer) {
            self.refresh_soon(step);
        }
        self.set_witness_reachable(step, peer, true);
        self.resume_catalogue(step, peer);
        self.resume_topics(step, peer);
        self.tell_of_open_service(step, |member| member == peer);
    }

    /// Ends everything that this node keeps for a peer. No other place forgets one.
    pub(super) fn end_link(&mut self, step: &mut Step<'_, P>, peer: P, end: LinkEnd) {
        let is_held = self.find_use(peer).is_some();
        self.end_watch(step, peer, end);
        part!(self, step, keyless | ctx | self.messaging.on_peer_dead(ctx, peer));
        if !self.flights.is_idle() && part!(self, step, |ctx| self.flights.on_link_ended(ctx, peer)) {
            self.refresh_soon(step);
        }
        if let LinkEnd::DialFailed(failure) = end {
            self.fingers.back_off(peer, step.now);
            self.end_paths(step, peer, end);
            if failure == DialFailure::Unreachable {
                self.avoid_unreachable(step, peer);
            }
        } else {
            self.forget_stranger(peer);
            self.fingers.remove(peer);
            self.fingers.back_off(peer, step.now);
            self.probe_relays_of(step, peer);
            part!(self, step, |ctx| self.catalogue.on_link_ended(ctx, peer));
            part!(self, step, |ctx| self.subgroups.on_peer_dead(ctx, peer));
            self.end_paths(step, peer, end);
        }
        if self.subgroups.leads() {
            part!(self, step, over_paths | ctx | self.directory.on_peer_dead(ctx, peer));
        }
        if matches!(end, LinkEnd::Dead | LinkEnd::DialFailed(_)) {
            self.set_witness_reachable(step, peer, false);
            if self.ring_client.gateway().is_some() {
                part!(self, step, |ctx| self.flights.back_off(ctx, peer));
            }
        }
        if is_held || end != LinkEnd::Closed {
            self.refresh_soon(step);
        } else if self.connectivity.is_checked(peer) {
            // The connections of checks close when idle. If paths then avoided all homes, they would prefer public nodes again.
            self.paths.end_back_off(peer);
        }
    }

    /// Ends the little that this node keeps for any peer, also for one that no part has heard from.
    pub(super) fn forget_stranger(&mut self, peer: P) {
        self.held_frames.take(peer);
        self.subgroups.forget_origin(peer);
        self.distant_peers.remove(&peer);
        self.connectivity.on_disconnected(peer);
        self.obstacles.forget_link(peer);
        self.forget_open_server(peer);
        self.flights.forget_outdated(peer);
        self.links.forget_transport(peer);
        self.linked_peers.remove(&peer);
    }

    /// Handles the close of a peer's last connection. If this node held it and used it lately, the peer counts as dead.
    pub(super) fn on_disconnected(&mut self, step: &mut Step<'_, P>, peer: P) {
        let is_held = self.find_use(peer).is_some();
        let is_dead = is_held && part!(self, step, keyless | ctx | self.links.on_disconnected(ctx, peer));
        self.end_link(step, peer, if is_dead { LinkEnd::Dead } else { LinkEnd::Closed });
    }

    /// Gives up a peer that has not answered.
    ///
    /// Others may have died at the same moment, or this machine is offline. So those who watch the peer check all their links.
    pub(super) fn on_silent_death(&mut self, step: &mut Step<'_, P>, peer: P) {
        let is_watched = self.subgroups.leads() || self.find_use(peer) > Some(LinkUse::Seldom);
        step.out.push(Output::Disconnect(peer));
        self.end_link(step, peer, LinkEnd::Dead);
        if is_watched {
            part!(self, step, keyless | ctx | self.links.suspect_silent(ctx));
        }
    }

    /// Takes a dead peer off the ring. Any other one that this node needs gets a probe, which begins the next link.
    fn end_watch(&mut self, step: &mut Step<'_, P>, peer: P, end: LinkEnd) {
        match end {
            LinkEnd::Dead => {
                log_death();
                self.release_dead(step, peer);
                self.remember_lost(step.now, peer);
                self.hurry_upkeep(step);
                part!(self, step, keyless | ctx | self.ring.on_peer_dead(ctx, peer));
                self.replace_gateway(step, peer, false);
            }
            LinkEnd::DialFailed(failure) => {
                part!(self, step, keyless | ctx | self.links.on_peer_unreachable(ctx, peer, failure));
                self.replace_gateway(step, peer, true);
            }
            LinkEnd::Reset | LinkEnd::Closed if self.find_use(peer).is_none() => {}
            LinkEnd::Reset => {
                part!(self, step, keyless | ctx | self.links.on_reset(ctx, peer));
                self.hurry_upkeep(step);
            }
            LinkEnd::Closed => self.hurry_upkeep(step),
        }
    }

    fn end_paths(&mut self, step: &mut Step<'_, P>, peer: P, end: LinkEnd) {
        if end == LinkEnd::Reset {
            part!(self, step, |ctx| self.paths.on_link_reset(ctx, peer));
        } else {
            part!(self, step, |ctx| self.paths.on_peer_dead(ctx, peer));
        }
    }

    /// Stops waiting for a peer that this node cannot dial.
    fn avoid_unreachable(&mut self, step: &mut Step<'_, P>, peer: P) {
        part!(self, step, |ctx| self.subgroups.on_peer_unreachable(ctx, peer));
        if self.ring.is_asked_to_let_in(peer) {
            // This node cannot dial the owner of its new address. Try another address.
            self.enter_ring_elsewhere(step);
        }
    }

    /// Probes the neighbours on all paths if the lost peer led this peer's subgroup.
    ///
    /// Relays may have died with it, and now no leader reports them.
    fn probe_relays_of(&mut self, step: &mut Step<'_, P>, lost: P) {
        if !self.subgroups.memberships().any(|membership| membership.is_led_by(lost)) {
            return;
        }
        let relays: Vec<P> = self.paths.neighbours().map(|(peer, ..)| peer).filter(|peer| *peer != lost).collect();
        for relay in relays {
            part!(self, step, keyless | ctx | self.links.suspect(ctx, relay));
        }
    }
}
