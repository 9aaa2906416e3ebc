//! Builds a complete ring at once. Simulations of routes use it, because thousands of joins would take too long.

use super::own_range::OwnRange;
use super::successors::Successors;
use super::{MAX_SUCCESSORS, Phase, Principal, Ring};
use crate::address::AddrRange;
use crate::context::Peer;

impl<P: Peer> Ring<P> {
    /// Returns the state of each member of a complete ring, sorted by address. It needs more than r different members.
    pub fn ideal(mut members: Vec<Principal<P>>) -> Vec<Self> {
        members.sort_by_key(|member| member.address);
        let from = |at: usize| members.iter().cycle().skip(at).cloned();
        (0..members.len())
            .filter_map(|at| {
                let me = members.get(at).cloned()?;
                let predecessor = from(at + members.len() - 1).next()?;
                Some(Self {
                    phase: Phase::Member,
                    own_range: OwnRange::new(AddrRange { after: predecessor.address, to: me.address }),
                    me: Some(me),
                    predecessor: Some(predecessor),
                    successors: Successors::new(from(at + 1).take(MAX_SUCCESSORS).collect(), false),
                    ..Self::default()
                })
            })
            .collect()
    }
}
