//! A leader's neighbours in the multicast: other leaders that it greets (design D13).
//!
//! They pass on news of new leaders, and of subgroups that have ended.

use std::time::Duration;

use derive_where::derive_where;

use super::membership::Membership;
use super::message::{LeaderHello, LeaderRow, SteppedDown, SubgroupMessage};
use super::{SubgroupCtx, SubgroupEvent, Subgroups};
use crate::address::OverlayAddr;
use crate::context::{Contact, Peer, Time, shuffle};

/// Number of neighbours that a leader looks for (design D13).
const WANTED_LINKS: usize = 8;
/// How long a silent neighbour stays.
///
/// Tuned by hand: two checks, one a minute, with an eighth more because timers vary, and a little extra.
const LINK_LASTS: Duration = Duration::from_secs(140);

/// How long a leader greets a lost neighbour that has no successor. Later, it finds that one only in the registry.
const LOST_GREETED_FOR: Duration = Duration::from_secs(3_600);

/// A neighbour whose link has ended, or has never begun. It may still lead.
#[derive(Clone, Debug)]
struct LostNeighbour<P> {
    contact: Contact<P>,
    subgroup: OverlayAddr,
    lost_at: Time,
}

#[derive(Clone, Debug)]
struct Link<P> {
    contact: Contact<P>,
    /// Time of its last greeting.
    heard: Time,
}

#[derive(Clone, Debug)]
#[derive_where(Default)]
pub(super) struct LeaderLinks<P> {
    links: Vec<Link<P>>,
    /// Leaders that have not answered this one's greeting.
    open_greetings: Vec<P>,
    /// At most [`WANTED_LINKS`]. The oldest goes first.
    lost: Vec<LostNeighbour<P>>,
}

impl<P: Peer> LeaderLinks<P> {
    pub(super) fn contacts(&self) -> impl Iterator<Item = &Contact<P>> {
        self.links.iter().map(|link| &link.contact)
    }

    pub(super) fn contains(&self, peer: P) -> bool {
        self.contacts().any(|contact| contact.peer == peer)
    }

    /// Returns the number of further leaders to greet.
    fn room(&self) -> usize {
        WANTED_LINKS.saturating_sub(self.links.len() + self.open_greetings.len())
    }

    /// Forgets a greeting to a lost leader, to make room for another.
    pub(super) fn forget_greeting(&mut self, peer: P) {
        self.open_greetings.retain(|leader| *leader != peer);
    }

    /// Stops greeting a lost neighbour, because it has closed its subgroup.
    pub(super) fn forget_lost(&mut self, peer: P, subgroup: OverlayAddr) {
        self.lost.retain(|lost| lost.contact.peer != peer || lost.subgroup != subgroup);
    }

    /// Records a leader's greeting. Returns whether it is a new neighbour, or `None` if there are too many.
    fn add(&mut self, now: Time, leader: &Contact<P>) -> Option<bool> {
        self.forget_greeting(leader.peer);
        self.lost.retain(|lost| lost.contact.peer != leader.peer);
        if let Some(link) = self.links.iter_mut().find(|link| link.contact == *leader) {
            link.heard = now;
            return Some(false);
        }
        if self.links.len() >= 2 * WANTED_LINKS {
            return None;
        }
        self.links.push(Link { contact: leader.clone(), heard: now });
        Some(true)
    }

    /// Removes a neighbour. Returns false if the peer was not one.
    fn remove(&mut self, peer: P) -> bool {
        let before = self.links.len();
        self.links.retain(|link| link.contact.peer != peer);
        self.links.len() < before
    }

    fn silent(&self, now: Time) -> Vec<P> {
        let silent = self.links.iter().filter(|link| now.since(link.heard) > LINK_LASTS);
        silent.map(|link| link.contact.peer).collect()
    }
}

impl<P: Peer> Subgroups<P> {
    /// Drops silent neighbours. With `ask`, asks the others whether they still lead.
    pub(super) fn maintain_links(&mut self, ctx: &mut SubgroupCtx<'_, P>, ask: bool) {
        let Some(leading) = &mut self.leading else { return };
        // A greeting may be lost, so free its place.
        leading.links.open_greetings.clear();
        leading.links.lost.retain(|lost| {
            let has_successor =
                self.leaders.get(lost.subgroup).is_some_and(|row| row.statement.contact != lost.contact);
            !has_successor && ctx.now.since(lost.lost_at) < LOST_GREETED_FOR
        });
        let lost: Vec<_> = leading.links.lost.iter().map(|lost| lost.contact.clone()).collect();
        for silent in leading.links.silent(ctx.now) {
            // Gossipsub subscribes only once, so both ends must drop each other.
            ctx.out.send(&Contact::bare(silent), SubgroupMessage::SteppedDown(SteppedDown {}));
            self.unlink(ctx, silent);
        }
        for lost in lost {
            self.greet_leader(ctx, &lost);
        }
        if ask {
            self.greet_linked_leaders(ctx);
        }
    }

    /// Greets a neighbour whose link has just ended. It may only have been reset.
    pub(super) fn greet_lost_neighbour(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        if let Some(contact) = self.record_lost_neighbour(ctx.now, peer) {
            self.greet_leader(ctx, &contact);
        }
    }

    /// Lets each round greet a lost neighbour, or a leader that a greeting has not reached. Returns its contact.
    pub(super) fn record_lost_neighbour(&mut self, now: Time, peer: P) -> Option<Contact<P>> {
        let links = &mut self.leading.as_mut()?.links;
        if !links.contains(peer) && !links.open_greetings.contains(&peer) {
            return None;
        }
        let statement = &self.leaders.rows().find(|row| row.statement.contact.peer == peer)?.statement;
        links.lost.retain(|lost| lost.contact.peer != peer);
        if links.lost.len() >= WANTED_LINKS {
            links.lost.remove(0);
        }
        links.lost.push(LostNeighbour {
            contact: statement.contact.clone(),
            subgroup: statement.subgroup,
            lost_at: now,
        });
        Some(statement.contact.clone())
    }

    fn greet_leader(&self, ctx: &mut SubgroupCtx<'_, P>, leader: &Contact<P>) {
        if let Some(row) = self.own_row(ctx) {
            ctx.out.send(leader, SubgroupMessage::LeaderHello(LeaderHello { row, answer: false }));
        }
    }

    /// Greets all neighbours. A leader that was silent for a moment shows them that it still leads.
    pub fn greet_linked_leaders(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if let (Some(leading), Some(row)) = (&self.leading, self.own_row(ctx)) {
            for linked in leading.links.contacts() {
                let hello = LeaderHello { row: row.clone(), answer: false };
                ctx.out.send(linked, SubgroupMessage::LeaderHello(hello));
            }
        }
    }

    pub(super) fn unlink(&mut self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        if self.leading.as_mut().is_some_and(|leading| leading.links.remove(peer)) {
            ctx.out.emit(SubgroupEvent::LeaderLink { peer, on: false });
        }
    }

    /// Greets random leaders until there are enough neighbours.
    pub(super) fn greet_leaders(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some(leading) = self.leading.as_ref().filter(|leading| leading.links.room() > 0) else { return };
        let links = &leading.links;
        let room = links.room();
        let mut others: Vec<_> = self.leaders().map(|other| other.statement.contact.clone()).collect();
        others.retain(|other| !links.contains(other.peer) && !links.open_greetings.contains(&other.peer));
        shuffle(ctx.rng, &mut others);
        let Some(row) = self.own_row(ctx).filter(|_| !others.is_empty()) else { return };
        let Some(leading) = &mut self.leading else { return };
        for other in others.into_iter().take(room) {
            leading.links.open_greetings.push(other.peer);
            let hello = LeaderHello { row: row.clone(), answer: false };
            ctx.out.send(&other, SubgroupMessage::LeaderHello(hello));
        }
    }

    /// Handles a greeting from another leader, or its answer.
    pub(super) fn on_leader_hello(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, hello: LeaderHello<P>) {
        let statement = &hello.row.statement;
        if statement.contact.peer != from
            || !self.limits.news.take(ctx.now, from, 1)
            || !hello.row.is_valid(ctx.keys, &self.config.cost, ctx.unix)
        {
            return;
        }
        if self.leaders.learn(ctx.now, hello.row.clone()) {
            self.tell_leaders(ctx, from, &hello.row);
        }
        self.report_found_leaders(ctx);
        let Some(row) = self.own_row(ctx) else { return self.refuse_to_lead(ctx, from) };
        if row.statement.subgroup == statement.subgroup {
            return self.on_rival(ctx, statement.subgroup, statement.contact.clone(), hello.row.term);
        }
        let Some(leading) = &mut self.leading else { return };
        let Some(is_new) = leading.links.add(ctx.now, &statement.contact) else { return };
        if is_new {
            ctx.out.emit(SubgroupEvent::LeaderLink { peer: from, on: true });
        }
        if !hello.answer {
            let hello = LeaderHello { row, answer: true };
            ctx.out.send(&Contact::bare(from), SubgroupMessage::LeaderHello(hello));
        }
        if is_new {
            self.name_neighbours(ctx, from);
        }
    }

    /// Tells a new neighbour about the others. The registry may lack some, because its members have just changed.
    ///
    /// This leader hears from its neighbours every minute. Other leaders may have died, and the new neighbour would list them again.
    fn name_neighbours(&self, ctx: &mut SubgroupCtx<'_, P>, to: P) {
        let Some(leading) = &self.leading else { return };
        let neighbours = self.leaders().filter(|row| leading.links.contains(row.statement.contact.peer));
        for row in neighbours.filter(|row| row.statement.contact.peer != to) {
            ctx.out.send(&Contact::bare(to), SubgroupMessage::LeaderNews(row.clone()));
        }
    }

    /// Tells all leaders that this subgroup has ended.
    ///
    /// Otherwise, each lookup would wait for its answer until the registration expires. A row with a size of 0 means the end.
    pub(super) fn announce_end(&mut self, ctx: &mut SubgroupCtx<'_, P>) {
        if let Some(row) = self.own_row(ctx) {
            self.tell_leaders(ctx, self.me, &LeaderRow { size: 0, ..row }.sign(ctx.keys));
        }
    }

    /// Tells multicast neighbours, except the source, that a subgroup has a new leader or none.
    pub(super) fn tell_leaders(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, row: &LeaderRow<P>) {
        let about = row.statement.contact.peer;
        let linked = self.leading.iter().flat_map(|leading| leading.links.contacts());
        for linked in linked.filter(|linked| linked.peer != from && linked.peer != about) {
            ctx.out.send(linked, SubgroupMessage::LeaderNews(row.clone()));
        }
    }

    /// Handles a neighbour's news of a leader, and forwards it if it is new. So all leaders learn it within some round trips.
    pub(super) fn on_leader_news(&mut self, ctx: &mut SubgroupCtx<'_, P>, from: P, row: LeaderRow<P>) {
        let linked = self.leading.as_ref().is_some_and(|leading| leading.links.contains(from));
        let subgroup = row.statement.subgroup;
        let known = self.leader_of(subgroup).is_some_and(|known| known.peer == row.statement.contact.peer);
        // A new leader is news if it was unknown. An end is news if the leader was known.
        let ended = row.size == 0;
        let news = known == ended;
        if !linked
            || !news
            || !self.limits.news.take(ctx.now, from, 1)
            || !row.is_valid(ctx.keys, &self.config.cost, ctx.unix)
        {
            return;
        }
        if ended {
            if self.leaders.end(ctx.now, &row) {
                self.unlink(ctx, row.statement.contact.peer);
                self.tell_leaders(ctx, from, &row);
            }
            return;
        }
        if self.leaders.learn(ctx.now, row.clone()) {
            self.tell_leaders(ctx, from, &row);
            self.report_found_leaders(ctx);
            self.on_rival(ctx, subgroup, row.statement.contact.clone(), row.term);
        }
    }

    /// Returns when a leader last came, went or changed, as far as this peer knows.
    pub fn leaders_changed_at(&self) -> Time {
        self.leaders.changed_at
    }

    /// Returns the subgroups whose leader is lost and may have a successor, each with the lost leader. Lookups must reach them
    /// too.
    pub fn vacant_subgroups(&self, now: Time) -> impl Iterator<Item = (OverlayAddr, &Contact<P>)> {
        let mine = self.led_subgroup().map(Membership::subgroup);
        self.leaders.vacant_subgroups(now).filter(move |(subgroup, _)| Some(*subgroup) != mine)
    }
}
