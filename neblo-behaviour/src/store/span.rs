//! Intervals of addresses that do not wrap around zero, so that a backend can list them in order.

use neblo_protocol::address::{AddrRange, OverlayAddr};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;

/// The addresses from `first` to `last`, both included. It is never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Ends", try_from = "Ends")]
pub(super) struct Span {
    pub(super) first: OverlayAddr,
    pub(super) last: OverlayAddr,
}

type Ends = (ByteArray<16>, ByteArray<16>);

impl From<Span> for Ends {
    fn from(span: Span) -> Self {
        (span.first.to_bytes().into(), span.last.to_bytes().into())
    }
}

impl TryFrom<Ends> for Span {
    type Error = &'static str;

    fn try_from((first, last): Ends) -> Result<Self, Self::Error> {
        Self::new(OverlayAddr::from_bytes(*first), OverlayAddr::from_bytes(*last)).ok_or("an empty span")
    }
}

impl Span {
    pub(super) const ALL: Self = Self { first: OverlayAddr(0), last: OverlayAddr(u128::MAX) };

    pub(super) fn new(first: OverlayAddr, last: OverlayAddr) -> Option<Self> {
        if first <= last { Some(Self { first, last }) } else { None }
    }

    /// Cuts a range at zero, into one or two spans.
    pub(super) fn cut_range(range: AddrRange) -> Vec<Self> {
        let first = range.after.offset(1);
        match Self::new(first, range.to) {
            Some(span) => vec![span],
            None => vec![Self { first, ..Self::ALL }, Self { last: range.to, ..Self::ALL }],
        }
    }

    pub(super) fn contains(self, address: OverlayAddr) -> bool {
        (self.first..=self.last).contains(&address)
    }

    pub(super) fn intersect(self, other: Self) -> Option<Self> {
        Self::new(self.first.max(other.first), self.last.min(other.last))
    }

    /// Returns its part after an address.
    pub(super) fn after(self, address: OverlayAddr) -> Option<Self> {
        self.intersect(Self { first: OverlayAddr(address.0.checked_add(1)?), ..Self::ALL })
    }

    /// Splits it into at most `count` parts of about equal length.
    pub(super) fn split(self, count: u8) -> Vec<Self> {
        let length_less_one = self.first.distance_to(self.last) / u128::from(count.max(1));
        let mut parts = Vec::new();
        let mut rest = Some(self);
        while let Some(span) = rest {
            let last = OverlayAddr(span.first.0.saturating_add(length_less_one)).min(span.last);
            parts.push(Self { last, ..span });
            rest = span.after(last);
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn draw_address() -> impl Strategy<Value = OverlayAddr> {
        prop_oneof![any::<u128>(), 0..20_u128, u128::MAX - 20..=u128::MAX].prop_map(OverlayAddr)
    }

    proptest! {
        #[test]
        fn the_parts_of_a_range_hold_each_of_its_addresses_once(
            after in draw_address(), to in draw_address(), address in draw_address(), count in 1..=16_u8
        ) {
            let range = AddrRange { after, to };
            let mut holders = 0;
            for span in Span::cut_range(range) {
                let parts = span.split(count);
                prop_assert!(parts.len() <= usize::from(count));
                holders += parts.iter().filter(|part| part.contains(address)).count();
            }
            prop_assert_eq!(holders, usize::from(range.contains(address)));
        }
    }
}
