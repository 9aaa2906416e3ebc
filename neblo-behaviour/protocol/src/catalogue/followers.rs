//! A leader passes all shards to the members that follow it.

use super::following::hash_heads;
use super::leading::create_news;
use super::{Catalogue, CatalogueCtx};
use crate::address::OverlayAddr;
use crate::catalogue_rpc::{CatalogueMessage, Difference, Digest, Overview, ShelfHead};
use crate::codec::List;
use crate::context::{Contact, Peer};

/// Most followers: more than a node has links. Further ones get no answer, and ask again.
const MAX_FOLLOWERS: usize = 4_096;

impl<P: Peer> Catalogue<P> {
    /// Returns whether a peer has asked for the heads over its present link.
    #[doc(hidden)]
    pub fn has_follower(&self, peer: P) -> bool {
        self.followers.contains(&peer)
    }

    /// Lists the followers that are members of this leader.
    pub(super) fn list_followers(&self) -> impl Iterator<Item = P> {
        let members = self.leading.iter().flat_map(|leading| &leading.members);
        members.filter(|member| self.followers.contains(member)).copied()
    }

    fn send_to_followers(&self, ctx: &mut CatalogueCtx<'_, P>, message: &CatalogueMessage<P>) {
        for follower in self.list_followers() {
            ctx.out.send(&Contact::bare(follower), message.clone());
        }
    }

    /// Updates this leader's members. Followers among the new ones get the heads.
    pub(super) fn set_members(&mut self, ctx: &mut CatalogueCtx<'_, P>, members: &[P]) {
        let Some(leading) = self.leading.as_ref().filter(|leading| leading.members != members) else { return };
        let is_new = |peer: &&P| self.followers.contains(peer) && leading.members.binary_search(peer).is_err();
        let new: Vec<P> = members.iter().filter(is_new).copied().collect();
        if !new.is_empty() {
            self.prepare_to_load(ctx);
            self.update_overview(ctx);
        }
        if let Some(leading) = &mut self.leading {
            leading.members = members.to_vec();
        }
        for peer in new {
            self.send_heads(ctx, peer, true);
        }
    }

    /// Lets a peer have all heads while its link lasts. `known` is the hash of those that it has.
    ///
    /// Its request may come before it is on the list. It then gets the heads with its place there.
    pub(super) fn add_follower(&mut self, ctx: &mut CatalogueCtx<'_, P>, peer: P, known: Digest) {
        let leading = self.leading.as_mut().filter(|leading| leading.members.binary_search(&peer).is_ok());
        let gets_answer = leading.is_some_and(|leading| leading.follows.take(ctx.now, peer, 1));
        if gets_answer {
            self.prepare_to_load(ctx);
            self.update_overview(ctx);
            let told = hash_heads(self.shards.values().filter_map(|shard| shard.told.as_ref()));
            self.send_heads(ctx, peer, told != known);
        }
        if self.followers.len() < MAX_FOLLOWERS {
            self.followers.insert(peer);
        }
    }

    /// Sends the overview to a member. With `differs`, all heads come first.
    fn send_heads(&self, ctx: &mut CatalogueCtx<'_, P>, to: P, differs: bool) {
        let heads = self.shards.values().filter(|_| differs).filter_map(|shard| shard.told.clone());
        let overview = self.overview.clone().map(CatalogueMessage::Overview);
        for message in heads.map(|head| create_news(head, None)).chain(overview) {
            ctx.out.send(&Contact::bare(to), message);
        }
    }

    /// Passes on the head of a shard that this leader has loaded, unless only its version is new.
    pub(super) fn tell_members(
        &mut self,
        ctx: &mut CatalogueCtx<'_, P>,
        subgroup: OverlayAddr,
        difference: Option<Difference>,
    ) {
        let Some(shard) = self.shards.get_mut(&subgroup).filter(|_| self.leading.is_some()) else { return };
        let Some(head) = &shard.head else { return };
        // Members need not hear how a shard changes for which they have no room.
        let is_same = |told: &ShelfHead<P>| {
            told.sealing == head.sealing && (told.root == head.root || !shard.fits && !shard.told_fits)
        };
        if !shard.told.as_ref().is_some_and(is_same) {
            let news = create_news(head.clone(), difference);
            (shard.told, shard.told_fits) = (Some(head.clone()), shard.fits);
            self.send_to_followers(ctx, &news);
        }
    }

    /// Tells the members when shards come, go or stay away.
    pub(super) fn update_overview(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let Some(others) = self.leading.as_ref().and_then(|leading| leading.list_others(ctx.now)) else { return };
        // A new leader has its shards from its time as a member.
        for shard in self.shards.values_mut().filter(|shard| shard.told.is_none() && shard.is_settled()) {
            (shard.told, shard.told_fits) = (shard.head.clone(), shard.fits);
        }
        let is_told = |subgroup: &OverlayAddr| self.shards.get(subgroup).is_some_and(|shard| shard.told.is_some());
        let absent = || others.iter().filter(|(subgroup, _)| !is_told(subgroup));
        let overview = Overview {
            subgroups: List::chop(self.shards.keys().copied().filter(is_told).collect()),
            is_loading: absent().any(|(_, is_due)| *is_due),
            is_partial: absent().any(|(_, is_due)| !is_due),
        };
        if self.overview.as_ref() != Some(&overview) {
            self.send_to_followers(ctx, &CatalogueMessage::Overview(overview.clone()));
            self.overview = Some(overview);
        }
    }
}
