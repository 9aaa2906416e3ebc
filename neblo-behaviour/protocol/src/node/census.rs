//! Keeps the part of a node's state that takes a pass over all members.
//!
//! A watched node reads its state after each input, and few inputs change this part.

use std::sync::{Arc, Mutex, PoisonError};

use derive_where::derive_where;

use super::Node;
use crate::circle::People;
use crate::context::Peer;
use crate::interface::Company;
use crate::path::Revision;

/// Counts and lists of members. [`Status`](crate::interface::Status) and [`Details`](crate::interface::Details) explain the fields.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Census {
    pub(super) anonymity_set: usize,
    pub(super) carriers: usize,
    pub(super) possible_first_relays: usize,
    pub(super) slowest_relay_speed: Option<u64>,
    pub(super) people: usize,
    pub(super) computers: usize,
    pub(super) members: Vec<Vec<u8>>,
    pub(super) own_nodes: Vec<Vec<u8>>,
    pub(super) leader_nodes: Vec<Vec<u8>>,
    pub(super) first_relay_nodes: Vec<Vec<u8>>,
    pub(super) company: Arc<Company>,
}

/// Everything from which a census follows.
#[derive(Debug, PartialEq, Eq)]
struct Basis<P> {
    people: People<P>,
    company: Vec<P>,
    paths: Revision<P>,
}

/// The last census, with its basis.
#[derive(Debug)]
#[derive_where(Default)]
pub(super) struct CensusCache<P>(Mutex<Option<(Basis<P>, Arc<Census>)>>);

impl<P: Peer> Node<P> {
    /// Returns the present census. It takes a new one only if the basis has changed.
    pub(super) fn read_census(&self) -> Arc<Census> {
        let basis =
            Basis { people: self.subgroups.people(), company: self.list_company(), paths: self.paths.revision() };
        let mut cache = self.census.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known_basis, census)) = &*cache
            && *known_basis == basis
        {
            debug_assert_eq!(**census, self.take_census(), "the basis lacks an input");
            return census.clone();
        }
        let census = Arc::new(self.take_census());
        *cache = Some((basis, census.clone()));
        census
    }

    fn take_census(&self) -> Census {
        let people = self.subgroups.people();
        let possible_first_relays = self.paths.count_pool();
        Census {
            anonymity_set: self.paths.anonymity_set(),
            carriers: self.paths.count_carriers(possible_first_relays),
            possible_first_relays,
            slowest_relay_speed: self.paths.find_slowest_relay_speed().map(|speed| u64::from(speed) * 1024),
            people: people.count(self.fellow_members.iter().copied()),
            computers: self.fellow_members.iter().filter(|member| people.admits(**member)).count(),
            members: encode_peers(&self.fellow_members),
            own_nodes: encode_peers(&self.paths.list_own_nodes()),
            leader_nodes: encode_peers(&self.paths.list_leader_nodes()),
            first_relay_nodes: encode_peers(&self.paths.list_first_relay_nodes()),
            company: Arc::new(self.describe_company()),
        }
    }
}

pub(super) fn encode_peers<P: Peer>(peers: &[P]) -> Vec<Vec<u8>> {
    peers.iter().map(Peer::to_bytes).collect()
}
