//! Remembers across restarts what the node has disclosed, and whether it has joined through a VPN.

use std::collections::BTreeSet;

use neblo_behaviour::internal::address::ip;
use neblo_behaviour::internal::address_policy::{is_public_endpoint, judge_stranger};

use super::AddressManager;
use crate::saved_state::{MAX_GIVEN_OUT, SavedState};
use crate::{builder::Builder, membership::Membership};

/// The facts about a node's start that decide what it discloses.
#[derive(Debug, Default)]
pub(super) struct Origin {
    /// Whether it has nobody to join through.
    is_first: bool,
    /// Whether it begins a network without codes. Its user then passes on the addresses that it prints.
    prints_addresses: bool,
    joins_over_internet: bool,
    may_run_without_vpn: bool,
}

impl Origin {
    pub(super) fn new(builder: &Builder, membership: &Membership) -> Self {
        let is_first = membership.bootstrap.is_empty();
        Self {
            is_first,
            prints_addresses: is_first && membership.circle.is_none() && !builder.uses_mdns,
            joins_over_internet: membership.bootstrap.iter().any(|address| judge_stranger(address).is_ok()),
            may_run_without_vpn: builder.may_run_without_vpn,
        }
    }
}

impl AddressManager {
    /// Takes what the user has given out, and what earlier runs have told.
    pub(crate) fn read_saved(&mut self, saved: &SavedState) {
        let Some(disclosure) = &mut self.facts.disclosure else { return };
        disclosure.given_out.clone_from(&saved.given_out);
        // Release 0.2.5 has saved only the addresses at which somebody has come in.
        disclosure.is_way_in = self.origin.is_first || saved.has_told_address || !saved.public_addresses.is_empty();
    }

    /// Returns the saved state with what this run adds to it. `None` if it adds nothing.
    pub(crate) fn update_saved(&self, saved: &SavedState) -> Option<SavedState> {
        let is_newcomer = saved.known.is_empty();
        let is_joining = is_newcomer && (self.origin.joins_over_internet || self.is_online);
        let relies_on_vpn = self.plan.vpn.is_some() && (is_joining || self.facts.hides_home());
        let needs_vpn = saved.needs_vpn || relies_on_vpn && !self.origin.may_run_without_vpn;
        if needs_vpn && !self.origin.may_run_without_vpn {
            self.monitor.require_vpn();
        }
        let has_told_address = saved.has_told_address || self.is_online && self.is_public();
        let printed = self.plan.reachable.iter().filter(|_| is_newcomer && self.origin.prints_addresses);
        let printed = printed.filter(|address| is_public_endpoint(address)).filter_map(ip);
        // More hosts than the saved state keeps would push each other out without end.
        let printed = BTreeSet::from_iter(printed).into_iter().take(MAX_GIVEN_OUT);
        let new_hosts: Vec<_> = printed.filter(|host| !saved.given_out.contains(host)).collect();
        if (needs_vpn, has_told_address) == (saved.needs_vpn, saved.has_told_address) && new_hosts.is_empty() {
            return None;
        }
        let mut updated = SavedState { has_told_address, needs_vpn, ..saved.clone() };
        updated.add_given_out(new_hosts);
        Some(updated)
    }
}
