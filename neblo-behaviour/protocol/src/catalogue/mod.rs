//! The catalogue: a copy of all leaders' rows at each member, so that nobody has to ask what there is (design D32).
//!
//! The rows of one leader are its *shard*. The leader splits the shard into *pages*, and signs a *head* with the hash of all pages.
//!
//! ```text
//! a leader ──News──▶ all other leaders ──News──▶ their members ──AskPage──▶ a neighbour, or else the leader
//! ```
//!
//! News carry a small change with them. Otherwise, a node asks for the pages that differ, and gets only the rows that it lacks.
//!
//! | a node | in |
//! |---|---|
//! | keeps and hashes the rows of a shard | `rows` |
//! | accepts heads, and shares its room among the shards | `shards` |
//! | asks for pages, and answers such requests | `loading` |
//! | follows its leader | `following` |
//! | as a leader: signs its own shard, and collects those of the others | `leading` |
//! | as a leader: passes all shards to its members | `followers` |
//! | as a leader: compares its heads with those of its neighbours | `comparing` |

mod comparing;
mod followers;
mod following;
mod leading;
mod loading;
mod rows;
mod shards;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use comparing::CompareHeads;
use comparing::Comparisons;
use following::Following;
use leading::Leading;
use loading::Requests;
pub use rows::CATALOGUE_ROOM;
use rows::Change;
use shards::Shard;

use crate::address::OverlayAddr;
use crate::catalogue_rpc::{CatalogueMessage, MAX_SHELVES, Overview};
use crate::context::{Contact, Part, Peer};
use crate::interface::{CatalogueState, Event, ShelfRow};
use crate::seal::KeyCtx;
use crate::timers::TimerTable;

/// Timers of the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CatalogueTimer {
    /// Ask the leader for its heads again.
    Follow,
    /// Repeat requests for pages that nobody has answered.
    Load,
    /// Sign a head with the changes of this leader's rows.
    Sign,
    /// Send this leader's head again, for leaders that have missed it.
    Repeat,
    /// Remove the former leader's rows that this one does not have.
    DropInherited,
    /// Compare the shards with the known leaders.
    Review,
}

/// Events of the catalogue.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "some fields explain themselves")]
pub enum CatalogueEvent<P> {
    /// Send this to all leaders.
    Multicast(Vec<u8>),
    /// Pass the changed rows of this leader to [`Catalogue::sign`].
    AskRows,
    /// Pass the other leaders to [`Catalogue::review`].
    AskLeaders,
    /// A shard has another leader, who opens sealed requests with this key. `None` if the shard is gone.
    Sealing { subgroup: OverlayAddr, leader: Option<(P, [u8; 32])> },
    /// Emit this event for the application.
    Application(Event<P>),
}

/// A node's place in its home subgroup.
#[derive(Debug)]
pub struct Home<'a, P> {
    /// The subgroup.
    pub subgroup: OverlayAddr,
    /// Its leader.
    pub leader: &'a Contact<P>,
    /// All fellow members, in order.
    pub members: &'a [P],
}

/// The catalogue of one node.
#[derive(Debug)]
pub struct Catalogue<P> {
    me: P,
    /// The X25519 key for sealing requests to this node.
    sealing: [u8; 32],
    /// Whether the application wants the catalogue.
    is_followed: bool,
    /// The state that the application has heard last.
    state: CatalogueState,
    /// Whether the application has heard last that the catalogue has caught up.
    is_caught_up: bool,
    /// Peers that have asked for the heads over their present link. They get them while they are members of this leader.
    followers: BTreeSet<P>,
    shards: BTreeMap<OverlayAddr, Shard<P>>,
    /// The last overview: from the leader, or this leader's own.
    overview: Option<Overview>,
    following: Option<Following<P>>,
    leading: Option<Leading<P>>,
    comparisons: Comparisons<P>,
    requests: Requests<P>,
    timers: TimerTable<CatalogueTimer>,
}

impl<P: Peer> Part<P> for Catalogue<P> {
    type Message = CatalogueMessage<P>;
    type Timer = CatalogueTimer;
    type Event = CatalogueEvent<P>;
}

type CatalogueCtx<'a, P> = KeyCtx<'a, P, Catalogue<P>>;

impl<P: Peer> Catalogue<P> {
    /// Creates an empty catalogue. `sealing` is this node's public X25519 key.
    pub fn new(me: P, sealing: [u8; 32]) -> Self {
        Self {
            me,
            sealing,
            is_followed: false,
            state: CatalogueState::Loading,
            is_caught_up: false,
            followers: BTreeSet::new(),
            shards: BTreeMap::new(),
            overview: None,
            following: None,
            leading: None,
            comparisons: Comparisons::default(),
            requests: Requests::default(),
            timers: TimerTable::default(),
        }
    }

    /// Returns whether the application wants the catalogue.
    pub fn is_followed(&self) -> bool {
        self.is_followed
    }

    /// Returns whether a change of the home subgroup concerns this node.
    pub fn is_active(&self) -> bool {
        self.is_followed || self.leading.is_some()
    }

    /// Returns how much of the network the catalogue covers.
    pub fn state(&self) -> CatalogueState {
        self.state
    }

    /// Returns all rows with their subgroups.
    pub fn rows(&self) -> impl Iterator<Item = (OverlayAddr, &ShelfRow)> {
        self.shards.iter().flat_map(|(subgroup, shard)| shard.rows.iter().map(|row| (*subgroup, row)))
    }

    /// Returns the number of rows.
    pub fn count_rows(&self) -> usize {
        self.shards.values().map(|shard| shard.rows.len()).sum()
    }

    /// Keeps the catalogue for the application from now on. `saved` are shards of an earlier run: the node loads only what differs.
    pub fn follow(&mut self, ctx: &mut CatalogueCtx<'_, P>, saved: Vec<(OverlayAddr, Vec<ShelfRow>)>) {
        if self.is_followed {
            return;
        }
        self.prepare_to_load(ctx);
        self.is_followed = true;
        let mut room = CATALOGUE_ROOM;
        for (subgroup, rows) in saved.into_iter().take(MAX_SHELVES) {
            room = room.saturating_sub(rows.iter().map(rows::measure).sum());
            if room > 0 && self.shards.get(&subgroup).is_none_or(|shard| shard.pages.is_empty()) {
                let shard = self.shards.entry(subgroup).or_insert_with(|| Shard::new(ctx.now));
                shard.rows.set(rows.into_iter().map(|row| (row.number, Some(row))));
                shard.size_before_load = shard.rows.size();
            }
        }
        for (subgroup, shard) in &self.shards {
            let mut all = Change::default();
            all.added.extend(shard.rows.iter().cloned());
            self.report_change(ctx, *subgroup, all);
        }
        self.settle(ctx);
    }

    /// Updates the home subgroup. `neighbours` are fellow members to which this node is connected anyway.
    pub fn set_home(&mut self, ctx: &mut CatalogueCtx<'_, P>, home: Option<Home<'_, P>>, neighbours: Vec<P>) {
        let (led, followed) = match home {
            Some(home) if home.leader.peer == self.me => (Some(home), None),
            home => (None, home.filter(|_| self.is_followed)),
        };
        self.requests.set_neighbours(neighbours);
        self.set_leader(ctx, followed);
        self.lead(ctx, led);
        self.settle(ctx);
    }

    /// Handles a message.
    pub fn on_message(&mut self, ctx: &mut CatalogueCtx<'_, P>, from: P, message: CatalogueMessage<P>) {
        match message {
            CatalogueMessage::News(news) => self.on_news(ctx, from, *news),
            CatalogueMessage::Follow(follow) => self.add_follower(ctx, from, follow.heads),
            CatalogueMessage::Overview(overview) => self.on_overview(ctx, from, overview),
            CatalogueMessage::AskPages(ask) => return self.on_ask_pages(ctx, from, ask.subgroup),
            CatalogueMessage::AskPage(ask) => return self.on_ask_page(ctx, from, ask),
            CatalogueMessage::Page(page) => self.on_page(ctx, from, page),
        }
        self.settle(ctx);
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, ctx: &mut CatalogueCtx<'_, P>, timer: CatalogueTimer) {
        if !self.timers.expire(ctx.now, timer) {
            return;
        }
        match timer {
            CatalogueTimer::Follow => self.ask_for_heads(ctx),
            CatalogueTimer::Load => self.end_late_requests(ctx.now),
            CatalogueTimer::Sign => ctx.out.emit(CatalogueEvent::AskRows),
            CatalogueTimer::Repeat => self.repeat_head(ctx),
            CatalogueTimer::DropInherited => self.drop_inherited(ctx),
            CatalogueTimer::Review => ctx.out.emit(CatalogueEvent::AskLeaders),
        }
        self.settle(ctx);
    }

    /// Returns whether this node loads the shards of other leaders: for its application, or for its members.
    fn is_wanted(&self) -> bool {
        self.is_followed || self.list_followers().next().is_some()
    }

    /// Does all that follows from a change: asks for missing pages, and tells members and application.
    fn settle(&mut self, ctx: &mut CatalogueCtx<'_, P>) {
        if !self.is_wanted() {
            return;
        }
        self.ask_for_missing(ctx);
        self.update_overview(ctx);
        self.update_freshness();
        self.report_caught_up(ctx);
        let state = self.find_state(ctx.now);
        if self.is_followed && std::mem::replace(&mut self.state, state) != state {
            ctx.out.emit(CatalogueEvent::Application(Event::CatalogueState(state)));
        }
    }

    fn report_change(&self, ctx: &mut CatalogueCtx<'_, P>, subgroup: OverlayAddr, change: Change) {
        if self.is_followed && !change.is_empty() {
            let Change { added, removed, .. } = change;
            ctx.out.emit(CatalogueEvent::Application(Event::ShelfChanged { subgroup, added, removed }));
        }
    }
}
