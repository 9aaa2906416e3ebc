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

use std::cell::LazyCell;

use super::reach::is_open_to_all;
use super::relay_table::{MAX_RELAYED, PathKey, RelayState, RelayedPath};
use super::repair::next_secret;
use super::{
    Open, Opened, PathCtx, PathEvent, PathMessage, Paths, RELAYS, View, send_broken_to_leader, send_broken_to_owner,
};
use crate::context::{Contact, Peer, chance, draw};

/// Most paths to remember after their previous hop seemed dead. The oldest goes first, because such a peer returns within seconds.
const MAX_ORPHANED: usize = 256;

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
        let (next, is_last_relay) = self.choose_next_hop(ctx, &view, from, open.left);
        let entry = RelayedPath {
            subgroup: open.subgroup,
            previous: from,
            previous_id: open.id,
            next,
            next_id: ctx.rng.next_u64(),
            is_last_relay,
            relays_left: open.left,
            repair_secret: open.resume,
            repairs: 0,
            state: RelayState::Opening,
            redirects: 0,
            last_message: ctx.now,
        };
        self.send_open(ctx, &entry);
        self.relay_table.insert(entry);
    }

    /// Picks the next hop: another relay, or the leader, which makes this peer the last relay.
    ///
    /// Nodes of release 0.1 send no count, so a coin decides.
    pub(super) fn choose_next_hop(
        &self,
        ctx: &mut PathCtx<'_, P>,
        view: &View<P>,
        previous: P,
        left: Option<u8>,
    ) -> (Contact<P>, bool) {
        let continues = left.map_or_else(|| chance(ctx.rng, self.config.p), |left| left > 1);
        match self.choose_relay(ctx, &view.relays, previous, left).filter(|_| continues) {
            Some(relay) => (relay.clone(), false),
            None => (view.leader.clone(), true),
        }
    }

    /// Picks the next relay. A path may return to its owner as its last relay: otherwise, each path would clear one more suspect for the colluders on
    /// it.
    ///
    /// It picks one that it can connect to, if there is any. A last relay should also be open to those of other paths.
    ///
    /// Among those, it avoids the previous hop, and all nodes of that person or its own. So first and last relay differ. Last, it
    /// avoids those outside the pool: slow ones, and those without a direct connection.
    fn choose_relay<'a>(
        &self,
        ctx: &mut PathCtx<'_, P>,
        relays: &'a [Contact<P>],
        previous: P,
        left: Option<u8>,
    ) -> Option<&'a Contact<P>> {
        let is_last = left == Some(2);
        let rank_reach = |relay: &Contact<P>| {
            (self.reach.can_connect(relay), is_last && relay.has_addresses(), is_last && is_open_to_all(relay))
        };
        let best = LazyCell::new(|| relays.iter().map(rank_reach).max());
        let reachable = relays.iter().filter(|relay| Some(rank_reach(relay)) == *best);
        let left_out = self.leave_out_later(&reachable.map(|relay| relay.peer).collect::<Vec<_>>(), is_last);
        self.backed_off.choose_best(ctx.rng, ctx.now, relays, &self.people, |relay| {
            let is_other = [previous, self.me].map(|peer| !self.people.is_same(peer, relay.peer));
            (rank_reach(relay), is_other, !left_out.contains(&relay.peer))
        })
    }

    pub(super) fn send_open(&self, ctx: &mut PathCtx<'_, P>, entry: &RelayedPath<P>) {
        // The leader could count the relays with a secret from the chain.
        let resume = if entry.is_last_relay { draw(ctx.rng) } else { next_secret(&entry.repair_secret) };
        let left = entry.relays_left.filter(|_| !entry.is_last_relay).map(|left| left.saturating_sub(1));
        let open = Open { id: entry.next_id, subgroup: entry.subgroup, resume, left };
        ctx.out.send(&entry.next, PathMessage::Open(open));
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
            let relay = self.choose_relay(ctx, &others, entry.previous, entry.relays_left).cloned();
            entry.is_last_relay = relay.is_none();
            entry.next = relay.unwrap_or_else(|| view.leader.clone());
            entry.next_id = ctx.rng.next_u64();
            entry.redirects += 1;
            self.send_open(ctx, &entry);
            self.relay_table.insert(entry);
        }
        old_ids
    }

    pub(super) fn on_opened(&mut self, ctx: &mut PathCtx<'_, P>, from: P, id: u64) {
        if let Some(purpose) = self.own_at(from, id) {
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
            self.remember_orphaned(entry.key());
            if entry.next.peer != dead {
                self.report_later(ctx, &entry.next, entry.next_id);
            }
        }
    }

    pub(super) fn remember_orphaned(&mut self, key: PathKey<P>) {
        if self.orphaned.len() == MAX_ORPHANED {
            self.orphaned.pop_front();
        }
        self.orphaned.push_back(key);
    }

    /// Tells a peer that seemed dead which of its paths have ended here.
    ///
    /// It may only have hung. If it gets a new connection before it sees the old ones close, it notices nothing by itself.
    pub(crate) fn report_orphaned(&mut self, ctx: &mut PathCtx<'_, P>, peer: P) {
        self.orphaned.retain(|key| {
            if key.previous == peer {
                send_broken_to_owner(ctx, peer, key.id);
            }
            key.previous != peer
        });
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
