//! Publications, and hits that a lookup finds.

use std::collections::BTreeMap;

use rand::Rng;

use super::{Failure, MAX_PUBLICATION};
use crate::address::OverlayAddr;
use crate::codec::{Blob, WireError, from_bytes, record, to_bytes};
use crate::context::shuffle;
use crate::hashing::{finish, hasher};

/// Identifies a publication. [`publication_id`] computes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicationId(pub [u8; 32]);

/// Computes the BLAKE3 hash of a publication's X25519 key, last day (days since 1970) and payload.
///
/// It proves that key and payload belong together. It does not prove that the payload is honest (design D16).
pub fn publication_id(key: &[u8; 32], expiry_day: u32, payload: &[u8]) -> PublicationId {
    let mut hasher = hasher!("neblo 1 publication");
    hasher.update(key).update(&expiry_day.to_le_bytes()).update(payload);
    PublicationId(finish(&hasher))
}

/// Returns the day of a time in seconds since 1970.
pub(crate) fn day_at(unix: u64) -> u32 {
    u32::try_from(unix / 86_400).unwrap_or(u32::MAX)
}

/// A publication as its publisher announces it.
#[derive(Clone)]
pub struct Announcement {
    /// The X25519 secret of this publication: 32 random bytes. The application keeps it across restarts.
    pub secret: [u8; 32],
    /// The payload that leaders index and requesters see, at most [`MAX_PUBLICATION`] bytes.
    pub payload: Vec<u8>,
    /// The last day of the publication, in days since 1970.
    pub expiry_day: u32,
}

impl Announcement {
    /// The publication's X25519 key, as a [`Hit`] holds it.
    pub fn key(&self) -> [u8; 32] {
        curve25519_dalek::MontgomeryPoint::mul_base_clamped(self.secret).to_bytes()
    }

    /// The publication's id, which streams to it carry.
    pub fn id(&self) -> PublicationId {
        publication_id(&self.key(), self.expiry_day, &self.payload)
    }

    /// Returns an error if the payload is too long, or the last day has passed at this time.
    pub(crate) fn check(&self, unix: u64) -> Result<(), Failure> {
        if self.payload.len() > MAX_PUBLICATION {
            return Err(Failure::Invalid("the payload of a publication is longer than 8 KiB"));
        }
        if self.expiry_day < day_at(unix) {
            return Err(Failure::Invalid("the day of expiry has passed"));
        }
        Ok(())
    }
}

impl std::fmt::Debug for Announcement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Announcement").field("expiry_day", &self.expiry_day).finish_non_exhaustive()
    }
}

record! {
    /// A publication that a lookup found. The node has checked its id against key and payload.
    pub struct Hit {
        /// The publication's X25519 public key.
        1 => key: [u8; 32],
        /// The last day of the publication, in days since 1970.
        2 => expiry_day: u32,
        /// The announced payload.
        3 => payload: Blob<{ MAX_PUBLICATION }>,
        /// The subgroup of the leader that holds the publication.
        4 => subgroup: OverlayAddr,
        /// The number of its row at that leader.
        5 => registration: u64,
        /// The owner's [`Reference`](crate::paper::Reference), under the paper's policy. It replaces subgroup and
        /// registration.
        6 => reference: Option<Blob<1536>>,
    }
}

impl Hit {
    /// Returns the id that key, last day and payload give.
    pub fn id(&self) -> PublicationId {
        publication_id(&self.key, self.expiry_day, &self.payload)
    }
    /// Encodes the hit for storage or transfer.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_bytes(self)
    }
    /// Decodes a hit.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        from_bytes(bytes)
    }
}

/// The start of a query for a key.
const KEY_QUERY: &[u8] = b"\0neblo 1 key";

/// Returns the query for the publications with this key.
///
/// Leaders answer it without the application, and list only publishers that own the key. So nobody can hide a publication among false
/// ones. With the paper's paths, leaders list each row that names the key.
pub fn key_query(key: &[u8; 32]) -> Vec<u8> {
    [KEY_QUERY, key].concat()
}

/// Returns the key that a query asks for.
pub(crate) fn read_key_query(query: &[u8]) -> Option<[u8; 32]> {
    query.strip_prefix(KEY_QUERY)?.try_into().ok()
}

/// Orders hits for trying them: one from each subgroup in turn, in random order.
///
/// A leader can invent any number of publications and answer first. Turns limit it to one of the first tries, however many hits it
/// sends. Cut the list after this call, not before.
pub fn in_turn<T>(rng: &mut dyn Rng, found: Vec<T>, subgroup: impl Fn(&T) -> OverlayAddr) -> Vec<T> {
    let mut by_subgroup: BTreeMap<OverlayAddr, Vec<T>> = BTreeMap::new();
    for one in found {
        by_subgroup.entry(subgroup(&one)).or_default().push(one);
    }
    let mut groups: Vec<_> = by_subgroup.into_values().collect();
    shuffle(rng, &mut groups);
    for group in &mut groups {
        shuffle(rng, group);
    }
    let mut order = Vec::new();
    while !groups.is_empty() {
        groups.retain_mut(|group| {
            order.extend(group.pop());
            !group.is_empty()
        });
    }
    order
}
