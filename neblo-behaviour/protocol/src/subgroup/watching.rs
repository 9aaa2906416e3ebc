//! Members watch each other in a circle, and report silent ones (design D14).
//!
//! Each member probes only its two neighbours in the circle. If one of them is silent, the member tells the leader. The leader checks its
//! own link, and removes a dead member from the list. So all others learn it.
//!
//! If the leader is silent, its neighbours in the circle tell each other. Once the first candidate considers it dead, it tells everybody.
//! Each member checks its own link before it believes any report.

use super::message::{MemberList, SilentMember, SubgroupMessage};
use super::{SubgroupCtx, SubgroupEvent, Subgroups};
use crate::context::{Contact, Peer};

/// The members of a subgroup in the order of their circle.
///
/// It follows the list. Guests come after the first candidate, because the leader's two neighbours should be candidates.
struct Circle<'a, P>(Vec<&'a Contact<P>>);

impl<'a, P: Peer> Circle<'a, P> {
    fn new(list: &'a MemberList<P>) -> Self {
        let members = |guest: bool| list.members.iter().filter(move |member| member.guest == guest);
        let all = members(false).take(2).chain(members(true)).chain(members(false).skip(2));
        Self(all.map(|member| &member.contact).collect())
    }

    /// Returns the members before and after this place.
    fn around(&self, at: usize) -> [Option<&'a Contact<P>>; 2] {
        let last = self.0.len().saturating_sub(1);
        let sides = [if at == 0 { last } else { at - 1 }, if at == last { 0 } else { at + 1 }];
        sides.map(|side| self.0.get(side).copied())
    }

    /// Returns the two neighbours of a member. In a very small circle, they may be the same, or the member itself.
    fn neighbours(&self, of: P) -> impl Iterator<Item = &'a Contact<P>> {
        let place = self.0.iter().position(|member| member.peer == of);
        place.into_iter().flat_map(|at| self.around(at)).flatten()
    }
}

impl<P: Peer> Subgroups<P> {
    /// Returns the fellow members that this one watches: its neighbours in the circle of each subgroup.
    ///
    /// A leader also watches members whose neighbours report nobody. `reports` tells which peers do. Each says so in its probes.
    pub fn watched(&self, reports: impl Fn(P) -> bool) -> Vec<&Contact<P>> {
        let me = self.me;
        let mut watched = Vec::new();
        for place in self.memberships() {
            let circle = Circle::new(&place.list);
            watched.extend(circle.neighbours(me));
            if place.is_led_by(me) {
                let is_reporting = |other: &Contact<P>| other.peer == me || reports(other.peer);
                let is_reported = |at| circle.around(at).into_iter().flatten().any(is_reporting);
                watched
                    .extend(circle.0.iter().enumerate().filter(|(at, _)| !is_reported(*at)).map(|(_, member)| *member));
            }
        }
        watched
    }

    /// Reports a silent neighbour: to the leader, or to the first candidate if it is the leader.
    pub fn report_silent(&self, ctx: &mut SubgroupCtx<'_, P>, peer: P) {
        let me = self.me;
        for place in
            self.memberships().filter(|place| Circle::new(&place.list).neighbours(me).any(|it| it.peer == peer))
        {
            let candidate = place.list.members.iter().skip(1).find(|member| !member.guest);
            let to = if place.is_led_by(peer) { candidate } else { place.leader() };
            if let Some(to) = to.filter(|to| to.contact.peer != me) {
                let silent = SilentMember { subgroup: place.subgroup(), member: Contact::bare(peer) };
                ctx.out.send(&to.contact, SubgroupMessage::SilentMember(silent));
            }
        }
    }

    /// Tells all members that the leader is silent, so that they soon accept the next one.
    pub(super) fn report_leader_to_all(&self, ctx: &mut SubgroupCtx<'_, P>) {
        let Some((home, leader)) = self.home().and_then(|home| Some((home, home.leader()?))) else { return };
        let silent = SilentMember { subgroup: home.subgroup(), member: Contact::bare(leader.contact.peer) };
        for member in home.relays(self.me) {
            ctx.out.send(member, SubgroupMessage::SilentMember(silent.clone()));
        }
    }

    /// Checks the link to a member that one of its neighbours calls silent.
    pub(super) fn on_silent_member(&self, ctx: &mut SubgroupCtx<'_, P>, from: P, silent: &SilentMember<P>) {
        let member = silent.member.peer;
        let Some(place) = self.membership(silent.subgroup) else { return };
        if Circle::new(&place.list).neighbours(member).any(|neighbour| neighbour.peer == from) {
            ctx.out.emit(SubgroupEvent::ReportedDead(member));
        }
    }
}
