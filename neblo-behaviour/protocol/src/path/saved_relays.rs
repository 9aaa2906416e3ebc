//! The list of first relays as programs store it. One further entry records how they were drawn.

use super::first_relays::{Draw, FirstRelays};
use crate::address::OverlayAddr;
use crate::context::Peer;

/// Begins the subgroup of the entry that records a [`Draw`]. The last four bytes are free.
const DRAW_MARK: u128 = u128::from_be_bytes(*b"first relay \0\0\0\0");
/// Within these, this bit is `has_slow`, and the lower ones count the people.
const HAS_SLOW: u32 = 1 << 31;

impl<P: Peer> FirstRelays<P> {
    /// Returns the list that programs save. Its last entry records the draw, and names the first relay again.
    pub(crate) fn save(&self) -> Vec<(OverlayAddr, P)> {
        let mut relays = self.all();
        if let Some((draw, (_, first))) = self.last_draw().zip(relays.first().copied()) {
            let bits = (draw.people as u32 & !HAS_SLOW) | if draw.has_slow { HAS_SLOW } else { 0 };
            relays.push((OverlayAddr(DRAW_MARK | u128::from(bits)), first));
        }
        relays
    }

    /// Takes over a saved list. One that release 0.2.1 or an earlier one has stored records no draw.
    pub(crate) fn restore(&mut self, mut relays: Vec<(OverlayAddr, P)>) {
        let mark = relays.pop_if(|(subgroup, _)| subgroup.0 >> 32 == DRAW_MARK >> 32).map(|(mark, _)| mark.0 as u32);
        self.prefer(
            relays,
            mark.map(|bits| Draw { people: (bits & !HAS_SLOW) as usize, has_slow: bits & HAS_SLOW != 0 }),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_list_keeps_its_draw() {
        let relays = vec![(OverlayAddr(1), 5_u32), (OverlayAddr(1), 6)];
        for draw in [None, Some(Draw { people: 7, has_slow: false }), Some(Draw { people: 3, has_slow: true })] {
            let (mut before, mut after) = (FirstRelays::default(), FirstRelays::default());
            before.prefer(relays.clone(), draw);
            after.restore(before.save());
            assert_eq!((after.all(), after.last_draw()), (relays.clone(), draw));
        }
    }
}
