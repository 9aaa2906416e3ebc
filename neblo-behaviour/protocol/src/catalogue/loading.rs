//! Asks for the pages that this node lacks, and answers such requests of others.
//!
//! Every member loads every page, in a random order. So a request says nothing about its user's interests.

use std::time::Duration;

use super::{Catalogue, CatalogueCtx, CatalogueTimer};
use crate::address::OverlayAddr;
use crate::catalogue_rpc::{AskPage, AskPages, CatalogueMessage, Page, PageName, ShelfNews};
use crate::codec::{List, encoded_len};
use crate::context::{Contact, Peer, Time, below};
use crate::rate::{Limit, Rates};

/// Most open requests. Pages of about 10 KB then fill a line of 10 Mbit/s up to a round trip of 0.25 s.
const MAX_OPEN: usize = 32;
/// Most open requests for one shard if there are others, so that a silent leader cannot hold them up.
const MAX_OPEN_PER_SHARD: usize = 8;
/// A member that lacks more pages of a shard asks a neighbour first. Fewer are new, and only the leader has them yet.
const FEW_PAGES: usize = 4;
/// Time for the answer of a neighbour, which may keep no catalogue, and for that of a leader.
const NEIGHBOUR_ANSWERS_WITHIN: Duration = Duration::from_secs(2);
const LEADER_ANSWERS_WITHIN: Duration = Duration::from_secs(5);
/// Pause after a leader had no answer. Its shard has probably changed, and the next head is on its way.
pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// Bytes of answers to one peer, and to all together. Beyond that, a node answers without rows.
const SERVED_PER_PEER: Limit = Limit { per_second: 2 << 20, burst: 4 << 20 };
const SERVED_IN_ALL: Limit = Limit { per_second: 8 << 20, burst: 16 << 20 };
/// Requests of one peer. Further ones get no answer.
const REQUESTS_PER_PEER: Limit = Limit { per_second: 500, burst: 2_000 };

/// A request without an answer so far.
#[derive(Debug)]
struct OpenRequest<P> {
    subgroup: OverlayAddr,
    /// `None` for the names of all pages.
    page: Option<PageName>,
    /// `None` for the leader.
    neighbour: Option<P>,
    until: Time,
}

/// The requests of this node, and the limits for those of others.
#[derive(Debug)]
pub(super) struct Requests<P> {
    open: Vec<OpenRequest<P>>,
    /// Fellow members, each with whether it has answered all requests in time.
    neighbours: Vec<(P, bool)>,
    /// Pages that a neighbour did not have. The leader gets the next request for them.
    refused: Vec<PageName>,
    asked: Rates<P>,
    served: Rates<P>,
    served_in_all: Rates<()>,
}

impl<P: Peer> Default for Requests<P> {
    fn default() -> Self {
        Self {
            open: Vec::new(),
            neighbours: Vec::new(),
            refused: Vec::new(),
            asked: Rates::new(REQUESTS_PER_PEER),
            served: Rates::new(SERVED_PER_PEER),
            served_in_all: Rates::new(SERVED_IN_ALL),
        }
    }
}

impl<P: Peer> Requests<P> {
    pub(super) fn set_neighbours(&mut self, neighbours: Vec<P>) {
        let is_silent = |peer| self.neighbours.contains(&(peer, false));
        self.neighbours = neighbours.into_iter().map(|peer| (peer, !is_silent(peer))).collect();
    }

    /// Forgets all requests, because this node has another leader.
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }

    /// Ends the request for the names of a shard's pages. Returns false if there is none.
    pub(super) fn take_for_pages(&mut self, subgroup: OverlayAddr) -> bool {
        self.open.extract_if(.., |open| open.subgroup == subgroup && open.page.is_none()).count() > 0
    }

    fn is_open(&self, subgroup: OverlayAddr, page: Option<&PageName>) -> bool {
        self.open.iter().any(|open| open.subgroup == subgroup && open.page.as_ref() == page)
    }

    fn record_refusal(&mut self, page: PageName) {
        if self.refused.len() >= MAX_OPEN {
            self.refused.remove(0);
        }
        self.refused.push(page);
    }

    /// Draws the neighbour to ask for a page. `None` stands for the leader.
    fn choose_neighbour(&mut self, ctx: &mut CatalogueCtx<'_, P>, page: &PageName) -> Option<P> {
        if self.refused.extract_if(.., |refused| refused == page).count() > 0 {
            return None;
        }
        let answering: Vec<_> = self.neighbours.iter().filter(|(_, answers)| *answers).collect();
        answering.get(below(ctx.rng, answering.len())).map(|(peer, _)| *peer)
    }

    /// Counts the bytes of an answer. Returns false if they are too many.
    fn may_serve(&mut self, now: Time, to: P, bytes: usize) -> bool {
        self.served.take(now, to, bytes as u64) && self.served_in_all.take(now, (), bytes as u64)
    }
}

impl<P: Peer> Catalogue<P> {
    /// Sends requests for all that is missing, as far as there is room.
    pub(super) fn ask_for_missing(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        let Self { shards, requests, following, leading, timers, me, .. } = self;
        let unsettled =
            || shards.iter().filter(|(_, shard)| !shard.is_settled() && shard.leader().is_some_and(|it| it != *me));
        let most = if unsettled().nth(1).is_some() { MAX_OPEN_PER_SHARD } else { MAX_OPEN };
        let mut waits = false;
        for (subgroup, shard) in unsettled() {
            let subgroup = *subgroup;
            let of_shard = leading.as_ref().and_then(|leading| leading.find_leader(subgroup));
            let Some(leader) = of_shard.or(following.as_ref().map(|following| &following.leader)) else { continue };
            waits = true;
            if ctx.now < shard.pauses_until {
                continue;
            }
            let until = ctx.now + LEADER_ANSWERS_WITHIN;
            if !shard.has_pages() && !requests.is_open(subgroup, None) && requests.open.len() < MAX_OPEN {
                requests.open.push(OpenRequest { subgroup, page: None, neighbour: None, until });
                ctx.out.send(leader, CatalogueMessage::AskPages(AskPages { subgroup }));
            }
            let open = requests.open.iter().filter(|open| open.subgroup == subgroup).count();
            let room = most.saturating_sub(open).min(MAX_OPEN.saturating_sub(requests.open.len()));
            let unasked = shard.missing.iter().filter(|(_, name)| !requests.is_open(subgroup, Some(name)));
            for (first, name) in unasked.take(room).cloned().collect::<Vec<_>>() {
                let has_many = following.is_some() && shard.missing.len() > FEW_PAGES;
                let neighbour = has_many.then(|| requests.choose_neighbour(ctx, &name)).flatten();
                let until = neighbour.map_or(until, |_| ctx.now + NEIGHBOUR_ANSWERS_WITHIN);
                requests.open.push(OpenRequest { subgroup, page: Some(name.clone()), neighbour, until });
                let ask = AskPage { subgroup, first, held: shard.rows.list_held(first..=name.last), name };
                ctx.out.send(&neighbour.map_or_else(|| leader.clone(), Contact::bare), CatalogueMessage::AskPage(ask));
            }
        }
        if waits {
            timers.start(ctx, PAUSE, CatalogueTimer::Load);
        }
    }

    /// Gives up requests that nobody has answered in time. A silent neighbour gets no further ones.
    pub(super) fn end_late_requests(&mut self, now: Time) {
        let Requests { open, neighbours, .. } = &mut self.requests;
        for late in open.extract_if(.., |open| open.until <= now) {
            let silent = neighbours.iter_mut().filter(|(peer, _)| Some(*peer) == late.neighbour);
            silent.for_each(|(_, answers)| *answers = false);
        }
    }

    /// Takes a page from anybody, if its hash is right.
    pub(super) fn on_page(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, page: Page) {
        let Page { subgroup, name, difference } = page;
        let of_shard = self.leading.as_ref().and_then(|leading| leading.find_leader(subgroup));
        let leader = of_shard.or(self.following.as_ref().map(|following| &following.leader)).map(|leader| leader.peer);
        let is_asked = |open: &mut OpenRequest<P>| {
            open.subgroup == subgroup && open.page.as_ref() == Some(&name) && open.neighbour.or(leader) == Some(from)
        };
        let was_asked = self.requests.open.extract_if(.., is_asked).count() > 0;
        let Some(shard) = self.shards.get_mut(&subgroup).filter(|_| was_asked || leader == Some(from)) else { return };
        let Some(at) = shard.missing.iter().position(|(_, missing)| *missing == name) else { return };
        let first = shard.missing.get(at).map_or(0, |(first, _)| *first);
        if leader == Some(from) {
            shard.count_loaded(ctx.now, difference.as_ref(), 0);
        }
        let Some(change) = difference.and_then(|difference| shard.rows.apply_page(first, &name, difference)) else {
            if leader == Some(from) {
                shard.pauses_until = shard.pauses_until.max(ctx.now + PAUSE);
                return;
            }
            return self.requests.record_refusal(name);
        };
        shard.missing.remove(at);
        self.report_change(ctx, subgroup, change);
        self.record_progress(ctx.now, subgroup);
        self.on_shard_changed(ctx, subgroup, None);
    }

    /// Answers with the names of a shard's pages.
    pub(super) fn on_ask_pages(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, subgroup: OverlayAddr) {
        let Some(shard) = self.shards.get(&subgroup).filter(|_| self.requests.asked.take(ctx.now, from, 1)) else {
            return;
        };
        let Some(head) = shard.head_of_pages.clone() else { return };
        if self.requests.may_serve(ctx.now, from, 32 * shard.pages.len()) {
            let news = ShelfNews { head, difference: None, pages: List::chop(shard.pages.clone()) };
            ctx.out.send(&Contact::bare(from), CatalogueMessage::News(Box::new(news)));
        }
    }

    /// Answers with the rows of a page that the sender lacks.
    pub(super) fn on_ask_page(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, ask: AskPage) {
        if !self.requests.asked.take(ctx.now, from, 1) {
            return;
        }
        let AskPage { subgroup, first, name, held } = ask;
        let difference = self.shards.get(&subgroup).and_then(|shard| shard.rows.compare_page(first, &name, &held));
        let difference = difference.filter(|it| self.requests.may_serve(ctx.now, from, encoded_len(it)));
        ctx.out.send(&Contact::bare(from), CatalogueMessage::Page(Page { subgroup, name, difference }));
    }
}
