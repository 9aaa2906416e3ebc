//! A member gets the heads of all shards from its leader.

use std::time::Duration;

use super::{Catalogue, CatalogueCtx, CatalogueEvent, CatalogueTimer, Home};
use crate::address::OverlayAddr;
use crate::backoff::Backoff;
use crate::catalogue_rpc::{CatalogueMessage, Digest, Follow, Overview, ShelfHead};
use crate::context::{Contact, Peer, Time};
use crate::hashing::{finish, hasher};
use crate::interface::{CatalogueState, Event};

/// Pauses between requests that the leader does not answer. The longest one is also the interval at which a member compares its heads.
const ASK_AGAIN: Backoff = Backoff { first: Duration::from_millis(400), longest: Duration::from_secs(900) };
/// A leader that has never answered counts as one without a catalogue after this time. It has had four requests by then.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// A member's state towards its leader.
#[derive(Debug)]
pub(super) struct Following<P> {
    subgroup: OverlayAddr,
    pub(super) leader: Contact<P>,
    since: Time,
    has_answered: bool,
    /// Requests since the last answer.
    unanswered: u32,
    freshness: Freshness,
}

/// How far a member has got since it met its leader, or met it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Freshness {
    AwaitsHeads,
    AwaitsPages,
    Current,
}

impl<P> Following<P> {
    /// Returns whether the leader has no catalogue. A leader that falls silent later is dead, and its shards stay good.
    pub(super) fn has_old_leader(&self, now: Time) -> bool {
        !self.has_answered && now.since(self.since) >= ANSWERS_WITHIN
    }
}

/// Computes the hash by which a member and its leader compare their heads.
pub(super) fn hash_heads<'a, P: Peer>(heads: impl Iterator<Item = &'a ShelfHead<P>>) -> Digest {
    let mut hasher = hasher!("neblo 1 shelf heads");
    for head in heads {
        hasher.update(&head.subgroup.to_bytes()).update(&head.sealing).update(&head.root);
    }
    finish(&hasher)
}

impl<P: Peer> Catalogue<P> {
    /// Follows the leader of this subgroup from now on, or nobody.
    pub(super) fn set_leader(&mut self, ctx: &mut CatalogueCtx<'_, P>, home: Option<Home<'_, P>>) {
        let before = self.following.as_ref().map(|following| (following.subgroup, following.leader.peer));
        if before == home.as_ref().map(|home| (home.subgroup, home.leader.peer)) {
            return;
        }
        self.requests.clear();
        self.following = home.map(|Home { subgroup, leader, .. }| Following {
            subgroup,
            leader: leader.clone(),
            since: ctx.now,
            has_answered: false,
            unanswered: 0,
            freshness: Freshness::AwaitsHeads,
        });
        self.ask_for_heads(ctx);
    }

    /// Ends what lasts as long as the link to a peer: its wish for the heads, or the trust in those that it has sent as the leader.
    pub(crate) fn on_link_ended(&mut self, ctx: &mut CatalogueCtx<'_, P>, peer: P) {
        self.followers.remove(&peer);
        if let Some(following) = self.following.as_mut().filter(|following| following.leader.peer == peer) {
            following.freshness = Freshness::AwaitsHeads;
            self.report_caught_up(ctx);
        }
    }

    /// Asks the leader for its heads at once, if it is this peer. News may have been lost with an earlier link to it.
    pub fn on_reconnected(&mut self, ctx: &mut CatalogueCtx<'_, P>, peer: P) {
        if let Some(following) = self.following.as_mut().filter(|following| following.leader.peer == peer) {
            (following.unanswered, following.freshness) = (0, Freshness::AwaitsHeads);
            self.ask_for_heads(ctx);
            self.report_caught_up(ctx);
        }
    }

    /// Returns whether this member has had no heads over its present link to the leader. A leader without a catalogue sends none.
    pub(crate) fn awaits_leader(&self) -> bool {
        let awaits_heads = |following: &Following<P>| following.freshness == Freshness::AwaitsHeads;
        self.state != CatalogueState::Partial && self.following.as_ref().is_some_and(awaits_heads)
    }

    /// Tells the application whether a row that the catalogue lacks is missing at the leader too.
    pub(super) fn report_caught_up(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let is_current = |following: &Following<P>| following.freshness == Freshness::Current;
        let is_caught_up = self.leading.is_some() || self.following.as_ref().is_some_and(is_current);
        if self.is_followed && std::mem::replace(&mut self.is_caught_up, is_caught_up) != is_caught_up {
            ctx.out.emit(CatalogueEvent::Application(Event::CatalogueCaughtUp(is_caught_up)));
        }
    }

    /// Returns whether this member still loads what has changed while it did not hear from its leader.
    pub(crate) fn is_behind(&self) -> bool {
        let is_behind = |following: &Following<P>| following.freshness != Freshness::Current;
        self.state != CatalogueState::Partial && self.following.as_ref().is_some_and(is_behind)
    }

    pub(super) fn update_freshness(&mut self) {
        if let Some(following) = self.following.as_mut().filter(|it| it.freshness == Freshness::AwaitsPages)
            && self.shards.values().all(|shard| shard.head.is_none() || shard.is_settled())
        {
            following.freshness = Freshness::Current;
        }
    }

    /// Returns whether this member gets its heads from that peer.
    pub fn is_led_by(&self, peer: P) -> bool {
        self.following.as_ref().is_some_and(|following| following.leader.peer == peer)
    }

    pub(super) fn ask_for_heads(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let Some(following) = &mut self.following else { return };
        let heads = hash_heads(self.shards.values().filter_map(|shard| shard.head.as_ref()));
        ctx.out.send(&following.leader, CatalogueMessage::Follow(Follow { heads }));
        self.timers.set(ctx, ASK_AGAIN.after(following.unanswered), CatalogueTimer::Follow);
        following.unanswered += 1;
        if following.has_old_leader(ctx.now) {
            // Nobody would correct these rows.
            self.overview = None;
            self.retain_shards(ctx, |_, _| false);
        }
    }

    pub(super) fn on_overview(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, overview: Overview) {
        let Some(following) = self.following.as_mut().filter(|following| following.leader.peer == from) else { return };
        let has_head = |subgroup| self.shards.get(subgroup).is_some_and(|shard| shard.head.is_some());
        following.has_answered = true;
        if overview.subgroups.iter().all(has_head) {
            following.unanswered = 0;
            following.freshness = following.freshness.max(Freshness::AwaitsPages);
            self.timers.set(ctx, ASK_AGAIN.longest, CatalogueTimer::Follow);
        } else {
            self.timers.set(ctx, ASK_AGAIN.after(following.unanswered), CatalogueTimer::Follow);
        }
        // A new leader may still load shards that this member has already.
        if !overview.is_loading {
            self.retain_shards(ctx, |subgroup, _| overview.subgroups.contains(&subgroup));
        }
        self.overview = Some(overview);
    }
}
