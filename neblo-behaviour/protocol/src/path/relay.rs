//! Sets up and keeps the paths of others (paths paper §3.1).
//!
//! A path that this peer relays has three states:
//!
//! ```text
//!         Opened          the next hop dies
//! Opening ─────▶ Open ─────────────────────▶ Repairing
//!                 ▲                              │
//!                 └──────────── Opened ──────────┘
//! ```

use super::next_hop::NextHop;
use super::relay_table::{MAX_RELAYED, PathKey, RelayState, RelayedPath};
use super::repair::next_secret;
use super::{
    Open, Opened, PathCtx, PathEvent, PathMessage, Paths, RELAYS, View, send_broken_to_leader, send_broken_to_owner,
};
use crate::context::{Contact, Peer, random_bytes};

/// Next hops that a relay tries before path setup fails.
const MAX_REDIRECTS: u8 = 3;

impl<P: Peer> Paths<P> {
    /// Handles path setup.
    pub(super) fn on_open(&mut self, ctx: &mut PathCtx<'_, P>, from: P, open: &Open) {
        let leads = self.leads == Some(open.subgroup);
        // A count means that the sender does not know this leader yet. The path would lack relays.
        let is_valid = open.left.is_none_or(|left| !leads && (1..=RELAYS).contains(&left));
        if !is_valid || !self.open_rates.take(ctx.now, self.people.party(from), 1) {
            send_broken_to_owner(ctx, from, open.id);
        } else if leads {
            self.accept_path(ctx, from, open.id);
        } else {
            self.extend_path(ctx, from, open);
        }
    }

    /// Extends a path to another relay while the count allows, and then to the leader.
    fn extend_path(&mut self, ctx: &mut PathCtx<'_, P>, from: P, open: &Open) {
        let is_repeated = self.relay_table.by_previous(from, open.id).is_some();
        let room = self.relay_table.room(ctx.now, from, MAX_RELAYED).filter(|_| !is_repeated);
        let Some((view, room)) = self.view(open.subgroup).zip(room) else {
            return send_broken_to_owner(ctx, from, open.id);
        };
        if let Some(key) = room.instead_of {
            self.close_relayed(ctx, key);
        }
        let hop = self.choose_next_hop(ctx, &view.relays, from, open.left);
        let mut entry = RelayedPath {
            subgroup: open.subgroup,
            previous: from,
            previous_id: open.id,
            // `send_open` sets these three.
            next: view.leader.clone(),
            next_id: 0,
            is_last_relay: true,
            relays_left: open.left,
            repair_secret: open.resume,
            repairs: 0,
            state: RelayState::Opening,
            redirects: 0,
            last_message: ctx.now,
        };
        self.send_open(ctx, &mut entry, &view, hop);
        self.relay_table.insert(entry);
    }

    /// Continues the setup of a path at its next hop, under a new id.
    pub(super) fn send_open(
        &self,
        ctx: &mut PathCtx<'_, P>,
        entry: &mut RelayedPath<P>,
        view: &View<P>,
        hop: NextHop<P>,
    ) {
        entry.is_last_relay = matches!(hop, NextHop::Leader);
        entry.next_id = ctx.rng.next_u64();
        let (next, resume, left) = match hop {
            NextHop::Relay { contact, left } => (contact, next_secret(&entry.repair_secret), left),
            // The leader could count the relays with a secret from the chain.
            NextHop::Leader => (view.leader.clone(), random_bytes(ctx.rng), None),
        };
        entry.next = next;
        ctx.out
            .send(&entry.next, PathMessage::Open(Open { id: entry.next_id, subgroup: entry.subgroup, resume, left }));
        ctx.out.emit(PathEvent::AwaitsAnswer(entry.next.peer));
    }

    /// Replaces a next hop that answers no probes during path setup. The owner then need not start again.
    pub fn on_peer_silent(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        for old_id in self.redirect_setups(ctx, peer) {
            self.backed_off.add_silent(ctx.now, peer);
            send_broken_to_leader(ctx, &Contact::bare(peer), old_id);
        }
    }

    /// Sends path setups that wait for a relay to others. Returns their ids on the old link.
    pub(super) fn redirect_setups(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) -> Vec<u64> {
        let waits = |entry: &&RelayedPath<P>| entry.next.peer == peer && entry.is_in_setup() && !entry.is_last_relay;
        let stuck = self.relay_table.entries().filter(waits).filter(|entry| entry.previous != peer);
        let stuck: Vec<_> = stuck.map(RelayedPath::key).collect();
        let mut old_ids = Vec::new();
        for key in stuck {
            let Some(mut entry) = self.relay_table.take(key) else { continue };
            old_ids.push(entry.next_id);
            let Some(view) = self.view(entry.subgroup).filter(|_| entry.redirects < MAX_REDIRECTS) else {
                self.streams.forget_path(key);
                send_broken_to_owner(ctx, key.previous, key.id);
                continue;
            };
            let others: Vec<_> = view.relays.iter().filter(|relay| relay.peer != peer).cloned().collect();
            let hop = self.choose_relay(ctx, &others, entry.previous, entry.relays_left);
            entry.redirects += 1;
            self.send_open(ctx, &mut entry, &view, hop);
            self.relay_table.insert(entry);
        }
        old_ids
    }

    pub(super) fn on_opened(&mut self, ctx: &mut PathCtx<'_, P>, from: P, id: u64) {
        if self.hold_for_key(from, id) {
            // The path becomes ready with the key.
        } else if let Some(purpose) = self.own_at(from, id) {
            self.on_own_opened(ctx, purpose);
        } else if self.use_next(ctx, from, id) {
            // The path is in use from now on.
        } else if let Some(mut entry) = self.relay_table.take_by_next(from, id) {
            if matches!(entry.state, RelayState::Repairing(_)) {
                return self.complete_repair(ctx, entry);
            }
            entry.state = RelayState::Open;
            let PathKey { previous, id } = entry.key();
            self.relay_table.insert(entry);
            ctx.out.send(&Contact::bare(previous), PathMessage::Opened(Opened { id }));
        }
    }

    /// Repairs relayed paths whose next hop has died, and closes those whose previous hop has.
    pub(super) fn repair_relayed_paths(&mut self, ctx: &mut PathCtx<'_, P>, dead: P) {
        for entry in self.relay_table.remove_all(dead) {
            if entry.previous != dead {
                self.repair_or_break(ctx, entry);
                continue;
            }
            self.streams.forget_path(entry.key());
            if entry.next.peer != dead {
                self.report_later(ctx, &entry.next, entry.next_id);
            }
        }
    }

    /// Breaks paths whose leader has changed.
    ///
    /// A relay may have become the leader before this peer knew. Paths that reached it end there.
    pub(super) fn check_relayed(&mut self, ctx: &mut PathCtx<'_, P>) {
        for entry in self.relay_table.entries_mut().filter(|entry| !entry.is_last_relay) {
            let view = self.views.iter().find(|view| view.subgroup == entry.subgroup);
            entry.is_last_relay = view.is_some_and(|view| view.leader == entry.next);
        }
        let is_stale = |entry: &&RelayedPath<P>| {
            let view = self.views.iter().find(|view| view.subgroup == entry.subgroup);
            view.is_none_or(|view| entry.is_last_relay && view.leader != entry.next)
        };
        let stale: Vec<_> = self.relay_table.entries().filter(is_stale).map(RelayedPath::key).collect();
        for key in stale {
            self.close_relayed(ctx, key);
        }
    }

    /// Closes a path here and tells both neighbours.
    fn close_relayed(&mut self, ctx: &mut PathCtx<'_, P>, key: PathKey<P>) {
        let Some(entry) = self.relay_table.take(key) else { return };
        self.streams.forget_path(key);
        send_broken_to_owner(ctx, key.previous, key.id);
        send_broken_to_leader(ctx, &entry.next, entry.next_id);
    }
}
