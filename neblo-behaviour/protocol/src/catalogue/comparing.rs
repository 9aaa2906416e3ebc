//! A leader compares its heads with each new neighbour in the multicast. News may have passed while the two had no link.
//!
//! It multicasts each later head that it gets in this way, because the leaders behind it have missed that one too.

use std::collections::BTreeMap;
use std::time::Duration;

use derive_where::derive_where;

use super::following::hash_heads;
use super::leading::create_news;
use super::{Catalogue, CatalogueCtx, CatalogueEvent};
use crate::catalogue_rpc::{Digest, ShelfHead, ShelfNews};
use crate::codec::{List, record};
use crate::context::{Contact, Peer, Time};

/// Time from a new link to its comparison. By then, the multicast carries all later news over it.
const COMPARE_AFTER: Duration = Duration::from_secs(2);
/// Time for the neighbour's answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

record! {
    /// Asks a neighbour in the multicast for all its heads, unless they have this hash.
    pub struct CompareHeads { 1 => heads: Digest }
}

#[derive(Clone, Copy, Debug)]
struct Neighbour {
    compares_at: Time,
    has_been_asked: bool,
}

/// The neighbours of this leader in the multicast.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct Comparisons<P> {
    neighbours: BTreeMap<P, Neighbour>,
}

impl<P: Peer> Comparisons<P> {
    pub(super) fn has_pending(&self) -> bool {
        self.neighbours.values().any(|neighbour| !neighbour.has_been_asked)
    }

    /// Returns whether the answer of this neighbour may still arrive.
    pub(super) fn awaits(&self, now: Time, peer: P) -> bool {
        let is_awaited =
            |neighbour: &Neighbour| neighbour.has_been_asked && now.since(neighbour.compares_at) < ANSWERED_WITHIN;
        self.neighbours.get(&peer).is_some_and(is_awaited)
    }
}

/// Sends a head to all leaders.
pub(super) fn pass_on_head<P: Peer>(ctx: &mut CatalogueCtx<'_, P>, head: ShelfHead<P>) {
    ctx.out.emit(CatalogueEvent::Multicast(create_news(head, None).to_bytes()));
}

impl<P: Peer> Catalogue<P> {
    /// Records that a leader has become a neighbour in the multicast, or has stopped being one.
    pub(crate) fn set_neighbour(&mut self, ctx: &mut CatalogueCtx<'_, P>, peer: P, is_neighbour: bool) {
        if is_neighbour {
            let neighbour = Neighbour { compares_at: ctx.now + COMPARE_AFTER, has_been_asked: false };
            self.comparisons.neighbours.insert(peer, neighbour);
            self.on_leaders_changed(ctx);
        } else {
            self.comparisons.neighbours.remove(&peer);
        }
    }

    /// Returns the requests for comparisons that are due, each with its neighbour.
    pub(crate) fn take_due_comparisons(&mut self, now: Time) -> Vec<(P, CompareHeads)> {
        let mut due = Vec::new();
        for (peer, neighbour) in &mut self.comparisons.neighbours {
            if !neighbour.has_been_asked && neighbour.compares_at <= now {
                *neighbour = Neighbour { compares_at: now, has_been_asked: true };
                let heads = hash_heads(self.shards.values().filter_map(|shard| shard.head.as_ref()));
                due.push((*peer, CompareHeads { heads }));
            }
        }
        due
    }

    /// Sends all heads to a neighbour that has others.
    pub(crate) fn on_compare_heads(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, compare: &CompareHeads) {
        let leading = self.leading.as_mut().filter(|_| self.comparisons.neighbours.contains_key(&from));
        if !leading.is_some_and(|leading| leading.follows.take(ctx.now, from, 1)) {
            return;
        }
        let heads = self.shards.values().filter_map(|shard| shard.head.as_ref());
        if hash_heads(heads.clone()) != compare.heads {
            for head in heads {
                ctx.out.send(&Contact::bare(from), create_news(head.clone(), None));
            }
        }
    }

    /// Takes the head of a third leader from a neighbour's answer.
    pub(super) fn on_compared_head(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, head: ShelfHead<P>) {
        if !self.comparisons.awaits(ctx.now, from) || self.is_outdated(&head, ctx.unix) {
            return;
        }
        let is_admitted = self.leading.as_mut().is_some_and(|leading| leading.admit_news(ctx.now, from, &head));
        if is_admitted && head.is_valid(ctx.keys) {
            pass_on_head(ctx, head.clone());
            self.accept_news(ctx, ShelfNews { head, difference: None, pages: List::default() });
        }
    }
}
