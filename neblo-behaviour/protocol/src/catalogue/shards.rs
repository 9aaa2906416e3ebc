//! Accepts the heads of shards, and shares the catalogue's room among them.

use super::comparing::pass_on_head;
use super::rows::{CATALOGUE_ROOM, Rows, hash_pages, measure};
use super::{Catalogue, CatalogueCtx, CatalogueEvent};
use crate::address::OverlayAddr;
use crate::catalogue_rpc::{Difference, MAX_SHELVES, PageName, ShelfHead, ShelfNews};
use crate::context::{Peer, Time, shuffle};
use crate::interface::CatalogueState;
use crate::rate::{Bucket, Limit};

/// Bytes that a node loads for one shard. It may load a full catalogue twice at once. After that, a leader that keeps changing its
/// rows costs 170 MB a day at most.
const LOADED_PER_SHARD: Limit = Limit { per_second: 2_000, burst: 2 * CATALOGUE_ROOM };
/// Bytes that a head counts as.
const HEAD_BYTES: u64 = 300;

/// The rows of one leader.
#[derive(Debug)]
pub(super) struct Shard<P> {
    /// The latest head. `None` while the rows are those of an earlier run.
    pub(super) head: Option<ShelfHead<P>>,
    pub(super) rows: Rows,
    /// The latest pages that this node knows, and their head.
    pub(super) pages: Vec<PageName>,
    pub(super) head_of_pages: Option<ShelfHead<P>>,
    /// Those of them that it lacks, each with its lowest number.
    pub(super) missing: Vec<(u64, PageName)>,
    /// Whether the catalogue has room for it.
    pub(super) fits: bool,
    /// Whether it has been complete before.
    pub(super) was_loaded: bool,
    /// Space of its rows when it was last complete, or was read from an earlier run.
    pub(super) size_before_load: u64,
    /// As a leader: the head that the members have.
    pub(super) told: Option<ShelfHead<P>>,
    /// Whether there was room for the shard with that head.
    pub(super) told_fits: bool,
    /// This node asks for nothing before this time.
    pub(super) pauses_until: Time,
    loaded: Bucket,
}

impl<P: Peer> Shard<P> {
    pub(super) fn new(now: Time) -> Self {
        Self {
            head: None,
            rows: Rows::default(),
            pages: Vec::new(),
            head_of_pages: None,
            missing: Vec::new(),
            fits: true,
            was_loaded: false,
            size_before_load: 0,
            told: None,
            told_fits: true,
            pauses_until: Time(0),
            loaded: Bucket::new(LOADED_PER_SHARD, now),
        }
    }

    pub(super) fn leader(&self) -> Option<P> {
        self.head.as_ref().map(|head| head.leader.peer)
    }

    /// Returns whether this node knows the pages of the latest head.
    pub(super) fn has_pages(&self) -> bool {
        self.head.as_ref().zip(self.head_of_pages.as_ref()).is_some_and(|(latest, paged)| latest.root == paged.root)
    }

    /// Returns whether nothing is left to load.
    pub(super) fn is_settled(&self) -> bool {
        !self.fits || self.has_pages() && self.missing.is_empty()
    }

    /// Counts bytes that this node has loaded, and pauses if they are too many.
    pub(super) fn count_loaded(&mut self, now: Time, difference: Option<&Difference>, other_bytes: u64) {
        let rows: u64 = difference.iter().flat_map(|difference| difference.added.iter()).map(measure).sum();
        self.pauses_until = self.pauses_until.max(now + self.loaded.borrow(now, LOADED_PER_SHARD, rows + other_bytes));
    }

    /// Takes the names of all pages, and finds those that differ from the rows here.
    fn set_pages(&mut self, ctx: &mut CatalogueCtx<'_, P>, head: ShelfHead<P>, pages: Vec<PageName>) {
        let firsts = [0].into_iter().chain(pages.iter().map(|page| page.last.saturating_add(1)));
        let all = firsts.zip(pages.iter().cloned());
        self.missing = all.filter(|(first, name)| !self.rows.has_page(*first, name)).collect();
        // Each member has another order, so they can help each other.
        shuffle(ctx.rng, &mut self.missing);
        (self.pages, self.head_of_pages) = (pages, Some(head));
    }
}

/// Returns whether pages have this root, and cover all numbers once.
fn are_pages_of<P>(head: &ShelfHead<P>, pages: &[PageName]) -> bool {
    pages.is_sorted_by(|one, next| one.last < next.last)
        && pages.last().is_some_and(|page| page.last == u64::MAX)
        && hash_pages(pages) == head.root
}

impl<P: Peer> Catalogue<P> {
    /// Handles news in a frame. A member trusts its leader to name the other leaders. A leader knows them itself.
    pub(super) fn on_news(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, news: ShelfNews<P>) {
        let is_trusted = match &mut self.leading {
            Some(_) if from != news.head.leader.peer => return self.on_compared_head(ctx, from, news.head),
            Some(leading) => leading.admit_news(ctx.now, from, &news.head),
            None => self.following.as_ref().is_some_and(|following| following.leader.peer == from),
        };
        if is_trusted && news.head.is_valid(ctx.keys) {
            if self.comparisons.awaits(ctx.now, from) && !self.is_outdated(&news.head, ctx.unix) {
                pass_on_head(ctx, news.head.clone());
            }
            self.accept_news(ctx, news);
        }
    }

    /// Takes the news of a subgroup's leader. Its signature has been checked.
    pub(super) fn accept_news(&mut self, ctx: &mut CatalogueCtx<'_, P>, news: ShelfNews<P>) {
        let ShelfNews { head, difference, pages } = news;
        let (subgroup, is_wanted) = (head.subgroup, self.is_wanted());
        if self.shards.len() >= MAX_SHELVES && !self.shards.contains_key(&subgroup) {
            return;
        }
        let latest = self.shards.get(&subgroup).and_then(|shard| shard.head.as_ref());
        if latest.is_none_or(|latest| head.replaces(latest, ctx.unix)) {
            self.set_head(ctx, head.clone());
        }
        let is_answer = !pages.is_empty() && self.requests.take_for_pages(subgroup);
        let Some(shard) = self.shards.get_mut(&subgroup).filter(|shard| shard.fits && is_wanted) else { return };
        let is_paused = ctx.now < shard.pauses_until;
        let (mut change, mut applied) = (None, None);
        if is_answer && are_pages_of(&head, &pages) {
            shard.count_loaded(ctx.now, None, HEAD_BYTES + 32 * pages.len() as u64);
            shard.set_pages(ctx, head, pages.into_inner());
        } else if is_answer {
            shard.pauses_until = ctx.now + super::loading::PAUSE;
        } else if let Some(difference) = difference.filter(|_| !is_paused && shard.head.as_ref() == Some(&head)) {
            shard.count_loaded(ctx.now, Some(&difference), HEAD_BYTES);
            if let Some((changed, pages)) = shard.rows.apply_news(head.root, difference.clone()) {
                (shard.pages, shard.head_of_pages, shard.missing) = (pages, Some(head), Vec::new());
                (change, applied) = (Some(changed), Some(difference));
            }
        }
        self.report_change(ctx, subgroup, change.unwrap_or_default());
        self.on_shard_changed(ctx, subgroup, applied);
    }

    /// Makes a head the latest one of its shard.
    pub(super) fn set_head(&mut self, ctx: &mut CatalogueCtx<'_, P>, head: ShelfHead<P>) {
        let (subgroup, leader) = (head.subgroup, Some((head.leader.peer, head.sealing)));
        let shard = self.shards.entry(subgroup).or_insert_with(|| Shard::new(ctx.now));
        let (size, before) = (head.size, shard.head.replace(head));
        if shard.has_pages() {
            shard.head_of_pages.clone_from(&shard.head);
        }
        if before.as_ref().map(|before| (before.leader.peer, before.sealing)) != leader {
            ctx.out.emit(CatalogueEvent::Sealing { subgroup, leader });
        }
        if before.is_none_or(|before| before.size != size) {
            self.share_room(ctx);
        }
    }

    /// Checks a shard whose rows or head have changed, and passes it on once it is complete.
    pub(super) fn on_shard_changed(
        &mut self,
        ctx: &mut CatalogueCtx<'_, P>,
        subgroup: OverlayAddr,
        difference: Option<Difference>,
    ) {
        let Some(shard) = self.shards.get_mut(&subgroup) else { return };
        let stated = shard.head.as_ref().map_or(0, |head| head.size);
        // While it loads, old and new rows lie side by side. A leader may also state less than it sends.
        let most = if shard.is_settled() { stated } else { stated.saturating_add(shard.size_before_load) };
        if shard.rows.size() > most {
            shard.pauses_until = ctx.now + super::loading::PAUSE;
            return self.empty_shard(ctx, subgroup);
        }
        if shard.is_settled() {
            (shard.was_loaded, shard.size_before_load) = (true, shard.rows.size());
            self.tell_members(ctx, subgroup, difference);
        }
    }

    /// Gives room to the smallest shards first, so that a large one cannot push out others. None gets more than half, unless it is
    /// the only one.
    fn share_room(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let sizes = self.shards.iter().filter_map(|(subgroup, shard)| Some((shard.head.as_ref()?.size, *subgroup)));
        let mut sizes: Vec<_> = sizes.collect();
        sizes.sort_unstable();
        let (mut room, most) = (CATALOGUE_ROOM, if sizes.len() > 1 { CATALOGUE_ROOM / 2 } else { CATALOGUE_ROOM });
        for (size, subgroup) in sizes {
            let fits = size <= room.min(most);
            room -= if fits { size } else { 0 };
            let Some(shard) = self.shards.get_mut(&subgroup) else { continue };
            // A leader keeps its own rows in any case.
            let is_own = shard.leader() == Some(self.me);
            if std::mem::replace(&mut shard.fits, fits) && !fits && !is_own {
                self.empty_shard(ctx, subgroup);
            }
            if !fits && !is_own {
                self.tell_members(ctx, subgroup, None);
            }
        }
    }

    /// Removes all rows of a shard, and keeps its head.
    fn empty_shard(&mut self, ctx: &mut CatalogueCtx<'_, P>, subgroup: OverlayAddr) {
        let Some(shard) = self.shards.get_mut(&subgroup) else { return };
        let all: Vec<_> = shard.rows.iter().map(|row| (row.number, None)).collect();
        let change = shard.rows.set(all);
        (shard.pages, shard.head_of_pages, shard.missing) = (Vec::new(), None, Vec::new());
        (shard.was_loaded, shard.size_before_load) = (false, 0);
        self.report_change(ctx, subgroup, change);
    }

    /// Removes the shards that `stays` does not select.
    pub(super) fn retain_shards(
        &mut self,
        ctx: &mut CatalogueCtx<'_, P>,
        stays: impl Fn(OverlayAddr, &Shard<P>) -> bool,
    ) {
        let gone = self.shards.iter().filter(|(subgroup, shard)| !stays(**subgroup, shard));
        let gone: Vec<_> = gone.map(|(subgroup, _)| *subgroup).collect();
        for subgroup in gone.iter().copied() {
            self.empty_shard(ctx, subgroup);
            self.shards.remove(&subgroup);
            ctx.out.emit(CatalogueEvent::Sealing { subgroup, leader: None });
        }
        if !gone.is_empty() {
            self.share_room(ctx);
        }
    }

    /// Returns how much of the network the shards cover.
    pub(super) fn find_state(&self, now: Time) -> CatalogueState {
        if self.following.as_ref().is_some_and(|following| following.has_old_leader(now)) {
            return CatalogueState::Partial;
        }
        let Some(overview) = &self.overview else { return CatalogueState::Loading };
        let shards = || overview.subgroups.iter().map(|subgroup| self.shards.get(subgroup));
        if overview.is_partial || shards().flatten().any(|shard| !shard.fits) {
            CatalogueState::Partial
        } else if overview.is_loading || !shards().all(|shard| shard.is_some_and(|shard| shard.was_loaded)) {
            CatalogueState::Loading
        } else {
            CatalogueState::Whole
        }
    }
}

#[cfg(test)]
mod tests;
