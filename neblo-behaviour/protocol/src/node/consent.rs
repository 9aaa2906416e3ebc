//! Applies the user's consent to weak anonymity, which holds only among the members that it names.

use super::{Node, Step, part};
use crate::context::Peer;
use crate::interface::{Company, Consent};

impl<P: Peer> Node<P> {
    /// Returns whether the user's consent for the whole node holds now.
    pub(super) fn allows_weak(&self) -> bool {
        self.consent.as_ref().is_some_and(|consent| consent.holds(&self.read_census().company))
    }

    /// Returns whether this node has learnt who is online. Until then, any consent would hold.
    pub(super) fn knows_company(&self) -> bool {
        !self.config.subgroups || self.subgroups.home().is_some() || self.ring.is_alone()
    }

    /// Lists the members of this node's subgroups. Without subgroups, it lists its neighbours on the ring.
    pub(super) fn list_company(&self) -> Vec<P> {
        if self.config.subgroups {
            return self.fellow_members.clone();
        }
        let successors = self.ring.successors().iter().map(|member| member.contact.peer);
        let mut company: Vec<P> = successors.chain(self.flights.list_neighbours().map(|(peer, _)| peer)).collect();
        company.sort_unstable();
        company.dedup();
        company
    }

    pub(super) fn describe_company(&self) -> Company {
        let others = self.list_company().into_iter().filter(|member| *member != self.me.peer);
        let online: Vec<_> = others.map(|member| member.to_bytes()).collect();
        if self.config.circle.is_none() {
            return Company { known: online.clone(), online };
        }
        let people = self.subgroups.people();
        let known = people.list().filter(|member| *member != self.me.peer);
        Company { online, known: known.map(|member| member.to_bytes()).collect() }
    }

    /// Trusts everybody whom this node knows now.
    pub(super) fn renew_consent(&mut self, step: &mut Step<'_, P>) {
        let consent = self.consent.take().unwrap_or_default().renew(&self.describe_company());
        self.set_consent(step, Some(consent));
    }

    pub(super) fn set_consent(&mut self, step: &mut Step<'_, P>, consent: Option<Consent>) {
        self.consent = consent;
        if self.consent.is_none() {
            part!(self, step, |ctx| self.topics.withdraw_consent(ctx));
        }
        self.mechanism.on_members_changed(self, step, false);
        self.depart_soon(step);
    }

    /// Lets a consent that was given before this node knew anybody name the first that it meets.
    pub(super) fn update_consent(&mut self) {
        if let Some(mut consent) = self.consent.take() {
            consent.update(&self.describe_company());
            self.consent = Some(consent);
        }
    }

    /// Notes who has come. The consent of a post for later names nobody, so it ends with the first newcomer.
    pub(super) fn notice_newcomers(&mut self, step: &mut Step<'_, P>) {
        self.update_consent();
        self.depart_soon(step);
        let people = self.subgroups.people();
        let before = std::mem::replace(&mut self.people_before, people.clone());
        if people.list().any(|member| !before.admits(member)) {
            part!(self, step, |ctx| self.topics.withdraw_consent(ctx));
        }
    }
}
