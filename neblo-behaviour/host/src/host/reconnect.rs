//! Looks for friends that a node has lost, and checks its own names meanwhile.
//!
//! The protocol's searches become rare after some minutes. But the one reachable friend cannot dial anybody when it returns.

use std::collections::BTreeSet;
use std::sync::Weak;

use neblo_behaviour::internal::address::{ip, is_circuit};
use neblo_behaviour::internal::address_policy::{Recheck, choose_pause, is_named, judge_stranger};

use super::{Host, Inner, Request};
use crate::address::find_peer;

/// With up to so many peers, a node is connected to all members that are online. It has so many successors.
const SMALL_RING: usize = 8;

/// Runs until the host stops.
pub(super) async fn keep_reconnecting(host: Weak<Inner>) {
    let Some(mut activity) = host.upgrade().map(|host| host.shared.watch_activity()) else { return };
    let clock = activity.clock.clone();
    let mut last_round = clock.now();
    let mut last_state: Option<(Recheck, _)> = None;
    let mut rounds = 0;
    loop {
        let awaited = last_state.as_ref().map_or(Recheck::LostFriends, |(recheck, _)| *recheck);
        let _is_due = clock.timeout_at(last_round + choose_pause(awaited, rounds), activity.wait_for_change()).await;
        let Some(host) = host.upgrade().map(Host) else { return };
        let recheck = if host.relays().is_empty() { Recheck::LostFriends } else { Recheck::MissingFriends };
        let state = Some((recheck, host.0.shared.monitor.snapshot()));
        if state != last_state {
            if matches!(last_state, Some((Recheck::LostFriends, _))) {
                host.meet_relays();
            }
            last_state = state;
            rounds = 0;
        }
        if clock.elapsed(last_round) >= choose_pause(recheck, rounds) {
            last_round = clock.now();
            rounds = rounds.saturating_add(1);
            host.redial_friends(recheck).await;
            host.check_own_names().await;
        }
    }
}

impl Host {
    /// Lets the protocol ask known relays for their ring. A reservation may have reached one before a dial from here.
    fn meet_relays(&self) {
        let relays: BTreeSet<_> = self.relays().iter().filter_map(find_peer).collect();
        let known = self.list_targets().into_iter().rev().filter_map(|address| Some((find_peer(&address)?, address)));
        self.0.shared.lock().reunited.extend(known.filter(|(peer, _)| relays.contains(peer)));
        self.0.shared.publish_activity(|_| {});
    }

    async fn redial_friends(&self, recheck: Recheck) {
        let connected: BTreeSet<_> = self.peers().iter().map(|peer| peer.id).collect();
        let is_small = connected.len() <= SMALL_RING;
        if !is_small && recheck == Recheck::MissingFriends {
            return;
        }
        let mut missing = self.list_targets();
        if self.was_member() {
            missing.extend(self.0.shared.lock().private_ends.iter().cloned());
        }
        missing.retain(|address| {
            !is_circuit(address) && find_peer(address).is_some_and(|peer| !connected.contains(&peer))
        });
        // A large network within one site has no relays, and needs none.
        missing.retain(|address| is_small || judge_stranger(address).is_ok());
        if missing.is_empty() || self.read_circle().await.is_ok_and(|(_, circle)| circle.is_removed) {
            return;
        }
        // A newcomer has seen no pass yet.
        let request = if self.was_member() { Request::DialMembers } else { Request::Dial };
        self.request(|reply| request(missing, reply)).await;
    }

    /// Looks up the announced names, unless they work.
    async fn check_own_names(&self) {
        let reachability = self.reachability();
        if reachability.has_callers && reachability.obstacle.is_none() {
            return;
        }
        let mut lookups = Vec::new();
        for name in self.address_facts().announced.iter().filter(|address| is_named(address)) {
            let named = name.clone().with_p2p(self.peer_id()).unwrap_or_else(|named| named);
            let found = self.0.shared.look_up_names(&[named]).await;
            lookups.push((name.clone(), found.iter().filter_map(ip).collect()));
        }
        if !lookups.is_empty() {
            self.request(|reply| Request::RecordLookups(lookups, reply)).await;
        }
    }
}
