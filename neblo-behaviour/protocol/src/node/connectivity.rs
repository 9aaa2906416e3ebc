//! Tells the paths which members this node reaches directly, and when to draw the first relay for good.

use super::{Node, Step, part};
use crate::connectivity::{ConnectivityEvent, Route};
use crate::context::Peer;
use crate::path::Routes;

impl<P: Peer> Node<P> {
    /// Starts checks of the members that neither side can dial.
    pub(super) fn update_connectivity(&mut self, step: &mut Step<'_, P>) {
        let members = self.subgroups.memberships().flat_map(|membership| membership.list.members.iter());
        let members = members.map(|member| &member.contact).filter(|contact| contact.peer != self.me.peer);
        let members = members.filter(|contact| self.subgroups.admits(contact.peer));
        if self.connectivity.set_members(step.now, members.map(|contact| (contact, self.paths.can_dial(contact)))) {
            part!(self, step, keyless | ctx | self.connectivity.plan_checks(ctx));
        }
        self.update_routes();
    }

    pub(super) fn update_routes(&mut self) {
        self.paths.set_routes(Routes {
            unknown: self.connectivity.list(Route::Unknown).collect(),
            relayed: self.connectivity.list(Route::Relayed).collect(),
            limited: self
                .connectivity
                .list_limited()
                .chain(self.connectivity.is_limited().then_some(self.me.peer))
                .collect(),
        });
    }

    /// Prepares another draw of the first relay, if the last one was among too few.
    pub(super) fn review_first_relay(&mut self, step: &mut Step<'_, P>) {
        if self.paths.is_draw_due() {
            part!(self, step, keyless | ctx | self.connectivity.await_stable(ctx));
        }
    }

    pub(super) fn on_connectivity_event(&mut self, step: &mut Step<'_, P>, event: ConnectivityEvent) {
        match event {
            ConnectivityEvent::Changed => {
                self.update_routes();
                self.review_first_relay(step);
            }
            ConnectivityEvent::Stable => {
                part!(self, step, |ctx| self.paths.draw_for_good(ctx));
                self.refresh_soon(step);
            }
        }
    }
}
