//! Computes where the copies of an address are (symmetric replication, design D5).

use crate::address::{AddrRange, OverlayAddr};

/// Number of copies R, including the address itself. A message reaches at most this many owners (design D5).
pub const MAX_COPIES: u8 = 8;

/// Exponent of a step, the distance between two neighbouring copies: 2^128 / R = 2^125.
const STEP_BITS: u32 = 125;

/// Reverses the three bits of a copy's number. This gives its distance from the address, in steps of 2^128 / R, and back.
///
/// So the first copies lie far apart.
fn reverse(copy: u8) -> u8 {
    (copy % MAX_COPIES).reverse_bits() >> 5
}

/// Returns the place of a copy: `address` + bitrev(copy) 2^128 / R. Copy 0 is the address itself.
pub fn placement(address: OverlayAddr, copy: u8) -> OverlayAddr {
    address.offset(u128::from(reverse(copy)) << STEP_BITS)
}

/// Returns the original addresses whose copy `copy` lies in `range`.
pub fn originals(range: AddrRange, copy: u8) -> AddrRange {
    let offset = placement(OverlayAddr(0), copy).0;
    let back = |address: OverlayAddr| OverlayAddr(address.0.wrapping_sub(offset));
    AddrRange { after: back(range.after), to: back(range.to) }
}

/// Returns the range moved by `shift` steps.
pub(crate) fn shift_range(range: AddrRange, shift: u8) -> AddrRange {
    let by = u128::from(shift) << STEP_BITS;
    AddrRange { after: range.after.offset(by), to: range.to.offset(by) }
}

/// Returns which copy of an address was in a lost range. Its copy `kept` lies `shift` steps after that range.
pub(crate) fn lost_copy(kept: u8, shift: u8) -> u8 {
    reverse(reverse(kept).wrapping_sub(shift))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn originals_are_the_addresses_whose_copy_lies_in_the_range(a: u128, b: u128, x: u128, copy in 0u8..8) {
            let range = AddrRange { after: OverlayAddr(a), to: OverlayAddr(b) };
            let x = OverlayAddr(x);
            prop_assert_eq!(originals(range, copy).contains(x), range.contains(placement(x, copy)));
        }

        #[test]
        fn each_address_in_an_interval_had_a_copy_in_the_lost_range(
            after: u128, to: u128, x: u128, kept in 0u8..8, shift in 1u8..8
        ) {
            let lost = AddrRange { after: OverlayAddr(after), to: OverlayAddr(to) };
            let original = OverlayAddr(x);
            let in_interval = shift_range(lost, shift).contains(placement(original, kept));
            let copy = lost_copy(kept, shift);
            prop_assert_ne!(copy, kept);
            prop_assert_eq!(in_interval, lost.contains(placement(original, copy)));
        }
    }

    #[test]
    fn copies_are_spread_evenly() {
        let at = OverlayAddr(5);
        let mut places: Vec<_> = (0..MAX_COPIES).map(|copy| placement(at, copy)).collect();
        assert_eq!(places.first(), Some(&at));
        assert_eq!(places.get(1), Some(&OverlayAddr(5 + (1 << 127))));
        places.sort();
        assert!(places.windows(2).all(|pair| pair[0].distance_to(pair[1]) == 1 << 125));
    }
}
