//! Repairs a broken path without its owner (design D11).
//!
//! The relay before the break sets up a new path to the leader. It proves that it belongs to the path with a repair value.
//!
//! Each relay has a repair secret. The owner draws s(0) for its first relay, and each relay passes s(i+1) = H(s(i)) to the next.
//! For its n-th repair, relay i shows the value H('v', s(i), n). The leader compares its check, a hash from the owner. A relay
//! cannot compute the values of earlier relays. The leader cannot tell how far from the owner a value was made.

use std::time::Duration;

use super::forwarding::seal;
use super::relay_table::{PathKey, RelayState, RelayedPath, Repair};
use super::{
    Mended, PathCtx, PathEvent, PathMessage, PathTimer, Paths, Up, send_broken_to_leader, send_broken_to_owner,
};
use crate::codec::List;
use crate::context::{Contact, Peer, shuffle};
use crate::hashing::{finish, hasher};
use crate::interface::Purpose;
use crate::leader_rpc::{Envelope, LeaderRequest, MAX_CHECKS, REPAIRING_RELAYS, REPAIRS_PER_RELAY, Resume, Vouch};

/// Time-out for a repair, the same as for an owner's first attempt.
const REPAIR_WITHIN: Duration = Duration::from_millis(1_500);
/// Attempts to repair one break before the owner hears of it.
const MAX_ATTEMPTS: u8 = 2;

/// Computes the next relay's secret, s(i+1) from s(i).
pub(super) fn next_secret(secret: &[u8; 16]) -> [u8; 16] {
    finish(hasher!("neblo 1 resume chain").update(secret))
}

/// Computes the value for the n-th repair by the relay with this secret.
fn repair_value(secret: &[u8; 16], n: u8) -> [u8; 16] {
    finish(hasher!("neblo 1 resume value").update(secret).update(&[n]))
}

impl<P: Peer> Paths<P> {
    /// Gives the leader the checks of all repair values for a new path.
    pub(super) fn send_checks(&mut self, ctx: &mut PathCtx<'_, P>, purpose: Purpose, first_secret: [u8; 16]) {
        let chain =
            std::iter::successors(Some(first_secret), |secret| Some(next_secret(secret))).take(REPAIRING_RELAYS);
        let mut checks: Vec<_> = chain
            .flat_map(|secret| (0..REPAIRS_PER_RELAY).map(move |n| Resume { value: repair_value(&secret, n) }.check()))
            .collect();
        shuffle(ctx.rng, &mut checks);
        debug_assert_eq!(checks.len(), MAX_CHECKS);
        self.send_up(ctx, purpose, LeaderRequest::Vouch(Vouch { checks: List::chop(checks) }));
    }

    /// Starts a repair after the next hop died. Returns the entry if this relay cannot repair it.
    pub(super) fn repair(&mut self, ctx: &mut PathCtx<'_, P>, mut entry: RelayedPath<P>) -> Result<(), RelayedPath<P>> {
        let attempts = match entry.state {
            // The owner handles a path that was never complete.
            RelayState::Opening => return Err(entry),
            RelayState::Open => 0,
            RelayState::Repairing(repair) => repair.attempts,
        };
        // Behind the last relay, the leader itself has died.
        if entry.is_last_relay || attempts >= MAX_ATTEMPTS || entry.repairs >= REPAIRS_PER_RELAY {
            return Err(entry);
        }
        let Some(view) = self.view(entry.subgroup) else { return Err(entry) };
        let hop = self.choose_next_hop(ctx, &view.relays, entry.previous, entry.relays_left);
        let generation = self.next_number();
        entry.state = RelayState::Repairing(Repair { generation, attempts: attempts + 1 });
        self.send_open(ctx, &mut entry, &view, hop);
        ctx.out.arm(REPAIR_WITHIN, PathTimer::RetryRepair(generation));
        self.relay_table.insert(entry);
        Ok(())
    }

    /// Completes a repair: proves to the leader which path this is.
    pub(super) fn complete_repair(&mut self, ctx: &mut PathCtx<'_, P>, mut entry: RelayedPath<P>) {
        let value = repair_value(&entry.repair_secret, entry.repairs);
        entry.repairs += 1;
        entry.state = RelayState::Open;
        let (next, id, subgroup) = (entry.next.clone(), entry.next_id, entry.subgroup);
        let PathKey { previous, id: previous_id } = entry.key();
        self.relay_table.insert(entry);
        let Some(view) = self.view(subgroup) else { return };
        let (_, reply) = ctx.keys.generate(ctx.rng);
        let envelope = Envelope { reply, request: LeaderRequest::Resume(Resume { value }) };
        // Without a key, the owner's next renewal binds its rows to the path.
        if let Some(sealed) = view.leader_key.and_then(|key| seal(ctx.keys, ctx.rng, &key, &envelope)) {
            ctx.out.send(&next, PathMessage::Up(Up { id, sealed, ticket: None }));
        }
        ctx.out.send(&Contact::bare(previous), PathMessage::Mended(Mended { id: previous_id }));
    }

    pub(super) fn on_mended(&mut self, ctx: &mut PathCtx<'_, P>, from: P, id: u64) {
        if let Some(purpose) = self.own_at(from, id) {
            ctx.out.emit(PathEvent::Mended(purpose));
        } else if let Some(link) = self.relay_table.towards_owner(ctx.now, from, id) {
            ctx.out.send(&link.contact, PathMessage::Mended(Mended { id: link.id }));
        }
    }

    pub(super) fn retry_repair(&mut self, ctx: &mut PathCtx<'_, P>, generation: u64) {
        let Some(entry) = self.relay_table.take_repairing(generation) else { return };
        send_broken_to_leader(ctx, &entry.next, entry.next_id);
        self.repair_or_break(ctx, entry);
    }

    /// Repairs a path whose next link broke, or reports the break to its owner.
    pub(super) fn repair_or_break(&mut self, ctx: &mut PathCtx<'_, P>, entry: RelayedPath<P>) {
        self.streams.forget_path(entry.key());
        if let Err(entry) = self.repair(ctx, entry) {
            send_broken_to_owner(ctx, entry.previous, entry.previous_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_repair_values_differ() {
        let first = [7; 16];
        let chain: Vec<_> = std::iter::successors(Some(first), |value| Some(next_secret(value))).take(24).collect();
        let mut all: Vec<_> =
            chain.iter().flat_map(|value| (0..4).map(|n| Resume { value: repair_value(value, n) }.check())).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), MAX_CHECKS);
    }
}
