//! The members of a store as one node knows them, and the owners that follow from them (design D50).

use std::collections::BTreeSet;

use neblo_protocol::address::{AddrRange, OverlayAddr};
use serde_bytes::ByteArray;

use super::span::Span;

/// A short hash of members. Two nodes compare it to see whether they know the same.
pub(super) type Tag = ByteArray<8>;

/// Addresses with the same owners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Section {
    pub(super) span: Span,
    pub(super) owners: Vec<OverlayAddr>,
}

/// The nodes that run a store. Each goes by its overlay address.
#[derive(Debug, Default)]
pub(super) struct View {
    /// Sorted, and with this node.
    pub(super) members: Vec<OverlayAddr>,
    /// `None` for a client, and for a node that has not joined or leaves.
    pub(super) own: Option<OverlayAddr>,
    /// Whether this node has looked for all members.
    pub(super) is_explored: bool,
    /// The sections that this node owns, in ascending order.
    pub(super) share: Vec<Section>,
    copies: u8,
}

impl View {
    pub(super) fn new(others: &BTreeSet<OverlayAddr>, own: Option<OverlayAddr>, copies: u8) -> Self {
        let mut members: Vec<_> = others.iter().copied().chain(own).collect();
        members.sort_unstable();
        let mut view = Self { members, own, is_explored: true, share: Vec::new(), copies };
        view.share = own.map(|own| view.list_sections_of(own)).unwrap_or_default();
        view
    }

    /// Returns the view of a node that still looks for the members.
    pub(super) fn unexplored(own: Option<OverlayAddr>) -> Self {
        Self { own, ..Self::default() }
    }

    pub(super) fn list_others(&self) -> impl Iterator<Item = OverlayAddr> {
        self.members.iter().copied().filter(|member| Some(*member) != self.own)
    }

    pub(super) fn contains(&self, member: OverlayAddr) -> bool {
        self.members.binary_search(&member).is_ok()
    }

    /// Returns whether fewer than two members are known. One node cannot tell what the others have stored.
    pub(super) fn is_alone(&self) -> bool {
        self.members.len() < 2
    }

    /// Lists the distances of the copies from their address. They divide the ring evenly.
    fn list_offsets(&self) -> impl Iterator<Item = u128> + use<> {
        let copies = u128::from(self.copies);
        (0..copies).map(move |copy| u128::MAX / copies * copy)
    }

    /// Lists all members, from the first one at or after a place.
    fn list_from(&self, place: OverlayAddr) -> impl Iterator<Item = OverlayAddr> {
        let (before, from) = self.members.split_at(self.members.partition_point(|member| *member < place));
        from.iter().chain(before).copied()
    }

    /// Returns the owners of an address. Each copy lies at the first member from its place on that has none yet.
    ///
    /// So a member gains addresses only when it joins, or when another one goes.
    pub(super) fn find_owners(&self, address: OverlayAddr) -> Vec<OverlayAddr> {
        let mut owners = Vec::new();
        for offset in self.list_offsets() {
            let owner = self.list_from(address.offset(offset)).find(|member| !owners.contains(member));
            owners.extend(owner);
        }
        owners
    }

    pub(super) fn owns(&self, address: OverlayAddr) -> bool {
        self.share.iter().any(|section| section.span.contains(address))
    }

    /// Returns the section that begins at an address. It ends where the place of a copy reaches a member.
    pub(super) fn find_section(&self, first: OverlayAddr) -> Section {
        let places = self.list_offsets().map(|offset| first.offset(offset));
        let distances = places.filter_map(|place| Some(place.distance_to(self.list_from(place).next()?)));
        let last = OverlayAddr(first.0.saturating_add(distances.min().unwrap_or(u128::MAX)));
        Section { span: Span { first, last }, owners: self.find_owners(first) }
    }

    fn list_sections_of(&self, member: OverlayAddr) -> Vec<Section> {
        // A copy passes over fewer members than there are copies.
        let passed = self.members.len().checked_sub(usize::from(self.copies));
        let after = passed.and_then(|passed| self.list_from(member).nth(passed)).unwrap_or(member);
        let mut candidates = Vec::new();
        for offset in self.list_offsets().map(u128::wrapping_neg) {
            candidates.extend(Span::cut_range(AddrRange { after: after.offset(offset), to: member.offset(offset) }));
        }
        candidates.sort_unstable_by_key(|span| span.first);
        let (mut sections, mut rest) = (Vec::new(), Some(Span::ALL));
        for candidate in candidates {
            while let Some(span) = rest.and_then(|rest| rest.intersect(candidate)) {
                let section = self.find_section(span.first);
                rest = Span::ALL.after(section.span.last);
                if section.owners.contains(&member) {
                    sections.push(section);
                }
            }
        }
        sections
    }

    /// Returns the tag of the owners of these addresses.
    pub(super) fn tag_owners(&self, addresses: impl IntoIterator<Item = OverlayAddr>) -> Tag {
        tag(addresses.into_iter().flat_map(|address| self.find_owners(address)))
    }

    /// Returns the tag of the owners at both ends of these spans.
    pub(super) fn tag_spans(&self, spans: &[Span]) -> Tag {
        self.tag_owners(spans.iter().flat_map(|span| [span.first, span.last]))
    }
}

pub(super) fn tag(members: impl IntoIterator<Item = OverlayAddr>) -> Tag {
    let mut hasher = blake3::Hasher::new_derive_key("neblo 1 tag of members");
    for member in members {
        hasher.update(&member.to_bytes());
    }
    let mut tag = [0; 8];
    hasher.finalize_xof().fill(&mut tag);
    tag.into()
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    fn create_view(members: &BTreeSet<u128>, own: u128, copies: u8) -> View {
        let others = members.iter().filter(|member| **member != own).map(|member| OverlayAddr(*member)).collect();
        View::new(&others, Some(OverlayAddr(own)), copies)
    }

    proptest! {
        #[test]
        fn copies_lie_on_different_members_and_each_knows_its_share(
            members in btree_set(any::<u128>(), 1..14), address: u128, copies in 1..=8_u8
        ) {
            let address = OverlayAddr(address);
            for own in &members {
                let view = create_view(&members, *own, copies);
                let owners = view.find_owners(address);
                prop_assert_eq!(BTreeSet::from_iter(&owners).len(), members.len().min(copies.into()));
                prop_assert_eq!(view.owns(address), owners.contains(&OverlayAddr(*own)));
                prop_assert_eq!(view.find_owners(view.find_section(address).span.last), owners);
            }
        }

        #[test]
        fn only_the_joiner_gains_by_a_join(
            members in btree_set(any::<u128>(), 1..14), joiner: u128, address: u128, copies in 1..=8_u8
        ) {
            let before = create_view(&members, *members.first().unwrap(), copies).find_owners(OverlayAddr(address));
            let after = create_view(&members, joiner, copies).find_owners(OverlayAddr(address));
            prop_assert!(after.iter().all(|owner| owner.0 == joiner || before.contains(owner)));
        }
    }
}
