//! The rows of the catalogue that claim to be a signed version, by their key. So a follower reads no other rows.

use std::collections::BTreeMap;

use neblo_behaviour::internal::Hit;

use super::listing::{FIRST_ROW, LAST_ROW, Payload, RowId};
use crate::formats::{codes::follow::FollowKey, metadata::Metadata};

#[derive(Debug, Default)]
pub(crate) struct SignedRows {
    payloads: BTreeMap<(FollowKey, RowId), Payload>,
    keys: BTreeMap<RowId, FollowKey>,
}

impl SignedRows {
    /// Adds a row, or replaces it. It ignores one that names no key.
    pub(crate) fn insert(&mut self, hit: &Hit) {
        let place = (hit.subgroup, hit.registration);
        self.remove(place);
        if let Some(key) = Metadata::decode(&hit.payload).ok().and_then(|metadata| metadata.find_follow_key()) {
            self.keys.insert(place, key);
            self.payloads.insert((key, place), hit.payload.clone());
        }
    }

    pub(crate) fn remove(&mut self, place: RowId) {
        if let Some(key) = self.keys.remove(&place) {
            self.payloads.remove(&(key, place));
        }
    }

    /// Lists the payloads that name this key. Nobody has checked their signatures.
    pub(crate) fn list(&self, key: FollowKey) -> Vec<Payload> {
        self.payloads.range((key, FIRST_ROW)..=(key, LAST_ROW)).map(|(_, payload)| payload.clone()).collect()
    }
}
