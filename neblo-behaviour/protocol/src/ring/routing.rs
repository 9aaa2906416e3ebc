//! Finds the next hop to an address.

use super::outgoing::Stage;
use super::{Fingers, MAX_SUCCESSORS, Principal, Ring};
use crate::address::{AddrRange, OverlayAddr};
use crate::context::{Contact, Peer};
use crate::interface::PreviousHop;

/// Most hops back from predecessor to predecessor. Tuned by hand: the length of a successor list.
const MAX_HOPS_BACK: u8 = MAX_SUCCESSORS as u8;

/// The next hop of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hop<P> {
    /// This peer owns the address.
    Here,
    /// Another peer.
    Next(Contact<P>),
    /// No hop: this peer is not a member, or has no neighbours.
    Nowhere,
}

impl<P: Peer> Ring<P> {
    /// Returns the next hop for an own message to `target`.
    pub fn route(&self, target: OverlayAddr, fingers: &Fingers<P>) -> Hop<P> {
        self.route_on(target, fingers, None, &|_| false).0
    }

    /// Returns the next hop to `target`. If that hop lies at or beyond the target, also returns how many predecessors back the
    /// message may go.
    ///
    /// Each hop brings the message closer to the target. The last one sends it past the target, to the owner. If that member no
    /// longer owns the address, the message goes back from predecessor to predecessor. It never goes around the ring again, because
    /// the same peers would know no better. A peer for which `is_avoided` holds gets the message only as its owner, or if no other is left.
    pub fn route_on(
        &self,
        target: OverlayAddr,
        fingers: &Fingers<P>,
        previous: Option<PreviousHop<P>>,
        is_avoided: &dyn Fn(P) -> bool,
    ) -> (Hop<P>, Option<u8>) {
        let (hop, past) = self.next_hop(target, fingers, previous, is_avoided);
        let returns = matches!((&hop, previous), (Hop::Next(next), Some(previous)) if next.peer == previous.peer);
        if returns { (Hop::Nowhere, None) } else { (hop, past) }
    }

    /// Finds the next hop. This is the owner, if it is among the successors. Otherwise, it is the farthest finger that surely lies
    /// before the target (design D6), or the last successor before it.
    fn next_hop(
        &self,
        target: OverlayAddr,
        fingers: &Fingers<P>,
        previous: Option<PreviousHop<P>>,
        is_avoided: &dyn Fn(P) -> bool,
    ) -> (Hop<P>, Option<u8>) {
        let Some(me) = self.me.as_ref().filter(|_| self.is_member()) else { return (Hop::Nowhere, None) };
        if self.range().is_some_and(|(range, _)| range.contains(target)) || self.is_pending(target) {
            return (Hop::Here, None);
        }
        if let Some(outgoing) = self.outgoing.open().find(|outgoing| outgoing.range.contains(target)) {
            if outgoing.stage == Stage::Offered {
                // The new owner may not know its range before it accepts.
                return (Hop::Here, None);
            }
            return (hop_to(&outgoing.to), Some(MAX_HOPS_BACK));
        }
        let is_reachable = |member: &&Principal<P>| !fingers.is_backed_off(member.contact.peer);
        let predecessor = self.predecessor.as_ref().filter(is_reachable);
        if let Some(hops_back) = previous.and_then(|previous| previous.past) {
            // The message has gone past its target. The sender may not know the newest members there.
            let is_between =
                |member: &Principal<P>| AddrRange { after: member.address, to: me.address }.contains(target);
            return match (predecessor, hops_back.checked_sub(1)) {
                (Some(predecessor), Some(left)) if !is_between(predecessor) => (hop_to(predecessor), Some(left)),
                _ => (Hop::Nowhere, None),
            };
        }
        let distance = me.address.distance_to(target);
        let owner = self.successors.iter().position(|successor| me.address.distance_to(successor.address) >= distance);
        // A roster names every owner. A needless forwarder could be the first relay of the message's flight.
        let is_on_roster =
            self.is_small() && owner.and_then(|at| self.successors.get(at)).filter(is_reachable).is_some();
        if !is_on_roster && self.is_predecessors(target) {
            if let Some(predecessor) = predecessor {
                return (hop_to(predecessor), Some(MAX_HOPS_BACK));
            }
            if previous.is_some() {
                // The message is past its target, and the predecessor is out of reach. It must not circle the ring.
                return (Hop::Nowhere, None);
            }
        }
        if let Some(owner) = owner {
            let (before, from_owner) = self.successors.split_at(owner);
            if let Some(owner) = from_owner.first().filter(is_reachable) {
                return (hop_to(owner), Some(MAX_HOPS_BACK));
            }
            // The owner may be dead. The successors before it know better who owns its range.
            return (pick_forwarder(before, fingers, is_avoided).map_or(Hop::Nowhere, hop_to), None);
        }
        // The target lies beyond the successor list.
        let last = pick_forwarder(&self.successors, fingers, is_avoided);
        if let Some((reach, finger)) = fingers.farthest_within(distance, is_avoided)
            && last.is_none_or(|last| reach > me.address.distance_to(last.address))
        {
            return (Hop::Next(finger.clone()), None);
        }
        (last.map_or(Hop::Nowhere, hop_to), None)
    }

    /// Returns whether the target lies in the predecessor's range, as far as this member knows.
    fn is_predecessors(&self, target: OverlayAddr) -> bool {
        let (Some(start), Some(before)) = (&self.own_range.predecessor_start, &self.predecessor) else { return false };
        let range = AddrRange { after: start.after, to: before.address };
        self.pending_range().is_none()
            && self.own_range.after() == before.address
            && range.after != range.to
            && (range.contains(target) || start.after == target)
    }
}

/// Returns the last of these successors that is within reach. One that the message does not avoid comes first.
fn pick_forwarder<'a, P: Peer>(
    successors: &'a [Principal<P>],
    fingers: &Fingers<P>,
    is_avoided: &dyn Fn(P) -> bool,
) -> Option<&'a Principal<P>> {
    let mut reachable = successors.iter().rev().filter(|member| !fingers.is_backed_off(member.contact.peer));
    reachable.clone().find(|member| !is_avoided(member.contact.peer)).or_else(|| reachable.next())
}

fn hop_to<P: Peer>(member: &Principal<P>) -> Hop<P> {
    Hop::Next(member.contact.clone())
}
