//! The flights whose reply has not passed this node yet.

use std::collections::BTreeMap;

use derive_where::derive_where;

use super::Caller;
use crate::context::{Peer, Time};
use crate::shares::Shares;

/// Most flights of others, in all and from one neighbour. Further ones are refused, and their senders draw another route.
const MAX_PENDING: usize = 65_536;
const MAX_PER_NEIGHBOUR: usize = 4_096;

/// Where a reply goes.
#[derive(Clone, Copy)]
pub(super) enum Origin<P> {
    /// This node has sent the flight, for this caller.
    Own { caller: Caller, reply_key: [u8; 32] },
    /// A neighbour has brought it, with this id and so many bytes of cargo.
    Neighbour { peer: P, id: u64, len: usize },
}

/// Where a reply comes from.
#[derive(Clone, Copy)]
pub(super) enum Source<P> {
    NextHop(P),
    /// This node is the exit.
    Here {
        reply_key: [u8; 32],
    },
}

#[derive(Clone, Copy)]
pub(super) struct PendingFlight<P> {
    pub(super) origin: Origin<P>,
    pub(super) source: Source<P>,
    pub(super) until: Time,
}

impl<P: Peer> PendingFlight<P> {
    pub(super) fn goes_to(&self, peer: P) -> bool {
        matches!(self.source, Source::NextHop(next) if next == peer)
    }
}

/// Flights by their id at the next hop. The sender limits its own.
#[derive_where(Default)]
pub(super) struct PendingFlights<P> {
    flights: BTreeMap<u64, PendingFlight<P>>,
    shares: Shares<P>,
}

impl<P: Peer> PendingFlights<P> {
    pub(super) fn is_empty(&self) -> bool {
        self.flights.is_empty()
    }

    pub(super) fn has_room(&self, from: P) -> bool {
        self.flights.len() < MAX_PENDING && self.shares.of(from) < MAX_PER_NEIGHBOUR
    }

    pub(super) fn get(&self, id: u64) -> Option<&PendingFlight<P>> {
        self.flights.get(&id)
    }

    pub(super) fn insert(&mut self, id: u64, flight: PendingFlight<P>) {
        self.remove(id);
        if let Origin::Neighbour { peer, .. } = flight.origin {
            self.shares.add(peer);
        }
        self.flights.insert(id, flight);
    }

    pub(super) fn remove(&mut self, id: u64) -> Option<PendingFlight<P>> {
        let flight = self.flights.remove(&id)?;
        if let Origin::Neighbour { peer, .. } = flight.origin {
            self.shares.remove(peer);
        }
        Some(flight)
    }

    /// Removes and returns the flights that match.
    pub(super) fn remove_all(&mut self, is_match: impl Fn(&PendingFlight<P>) -> bool) -> Vec<PendingFlight<P>> {
        let ids: Vec<u64> = self.flights.iter().filter(|(_, flight)| is_match(flight)).map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }
}
