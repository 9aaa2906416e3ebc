//! Connects the catalogue to the subgroup, the directory and the client.

use super::{Frame, Node, Output, Step, other_leaders, part};
use crate::catalogue::{Catalogue, CatalogueEvent, Home};
use crate::context::{Contact, Peer};
use crate::interface::Event;

impl<P: Peer> Node<P> {
    /// Returns the catalogue.
    #[doc(hidden)]
    pub fn catalogue(&self) -> &Catalogue<P> {
        &self.catalogue
    }

    /// Tells the catalogue about the home subgroup.
    pub(super) fn update_catalogue(&mut self, step: &mut Step<'_, P>) {
        if !self.catalogue.is_active() && !self.subgroups.leads() {
            return;
        }
        let home = self.subgroups.home().and_then(|home| {
            Some(Home { subgroup: home.subgroup(), leader: &home.leader()?.contact, members: &self.fellow_members })
        });
        // A peer at the top of a list leads only once it has taken over.
        let home = home.filter(|home| home.leader.peer != self.me.peer || self.subgroups.leads());
        let is_other = |peer: &P| *peer != self.me.peer && home.as_ref().is_some_and(|home| home.leader.peer != *peer);
        let neighbours = self.subgroups.watched(|_| true).iter().map(|member| member.peer).filter(is_other).collect();
        part!(self, step, |ctx| self.catalogue.set_home(ctx, home, neighbours));
    }

    /// Tells the catalogue if this leader knows other leaders than after the last input.
    pub(super) fn watch_leaders(&mut self, step: &mut Step<'_, P>) {
        let changed_at = self.subgroups.leaders_changed_at();
        if std::mem::replace(&mut self.leaders_changed_at, changed_at) != changed_at && self.catalogue.is_active() {
            part!(self, step, |ctx| self.catalogue.on_leaders_changed(ctx));
        }
    }

    /// Lets the catalogue make up for news that an earlier link to this peer has lost.
    pub(super) fn resume_catalogue(&mut self, step: &mut Step<'_, P>, peer: P) {
        if self.catalogue.is_led_by(peer) {
            part!(self, step, |ctx| self.catalogue.on_reconnected(ctx, peer));
        }
    }

    pub(super) fn on_catalogue_event(&mut self, step: &mut Step<'_, P>, event: CatalogueEvent<P>) {
        match event {
            CatalogueEvent::Multicast(bytes) => step.out.push(Output::MulticastPublish(bytes)),
            CatalogueEvent::AskRows => {
                let rows = self.directory.take_changed_rows(step.now);
                part!(self, step, |ctx| self.catalogue.sign(ctx, rows));
            }
            CatalogueEvent::AskLeaders => {
                // A circle has no other leaders.
                let others = other_leaders(&self.subgroups, step.now).leaders.into_iter();
                let others = others.filter(|_| self.config.circle.is_none());
                let others = others.map(|other| (other.subgroup, other.contact)).collect();
                for (peer, compare) in self.catalogue.take_due_comparisons(step.now) {
                    Self::send(step, Contact::bare(peer), Frame::CompareHeads(compare));
                }
                part!(self, step, |ctx| self.catalogue.review(ctx, others));
            }
            CatalogueEvent::Sealing { subgroup, leader } => self.client.set_sealing(subgroup, leader),
            CatalogueEvent::Application(event) => {
                if let Event::ShelfChanged { added, .. } = &event {
                    self.client.share_payloads(added);
                    self.open_client.share_payloads(added);
                }
                Self::emit(step, event);
            }
        }
    }
}
