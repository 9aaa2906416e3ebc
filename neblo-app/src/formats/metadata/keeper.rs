//! The rows of keepers. A keeper signs them with its identity, so members know whether it is here, and nobody can speak for it.
//!
//! Each signature covers the row's own key. So it is worthless in another row.

use std::collections::BTreeSet;

use libp2p::identity::{
    PeerId,
    ed25519::{Keypair, PublicKey},
};
use serde::{Deserialize, Serialize};

use super::{
    MAX_ENCODED,
    lease::{LeaseId, sign, verify},
};
use crate::formats::cbor::{self, byte_array};

/// The row that says that a member is a keeper.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeeperMark {
    #[serde(rename = "p", with = "byte_array")]
    identity: [u8; 32],
    #[serde(rename = "s", with = "byte_array")]
    signature: [u8; 64],
    /// Says that it serves copies while they grow. The protocol requires it to be true.
    #[serde(rename = "g", default)]
    serves_growing: bool,
}

impl KeeperMark {
    pub(crate) fn encode(identity: &Keypair, row_key: &[u8; 32]) -> Vec<u8> {
        let mark = Self {
            identity: identity.public().to_bytes(),
            signature: sign(identity, &write_keeper(row_key)),
            serves_growing: true,
        };
        // It is far shorter than the limit.
        cbor::encode(&mark, MAX_ENCODED).unwrap_or_default()
    }

    /// Returns the keeper that an untrusted row names, if its signature is right.
    pub(crate) fn read(payload: &[u8], row_key: &[u8; 32]) -> Option<PeerId> {
        let Self { identity, signature, .. } = cbor::decode(payload, MAX_ENCODED).ok()?;
        to_peer(&identity).filter(|_| verify(&identity, &write_keeper(row_key), &signature))
    }
}

fn write_keeper(row_key: &[u8; 32]) -> Vec<u8> {
    [&b"neblo 1 keeper"[..], row_key].concat()
}

/// The versions that a keeper does not take, so that their publishers need not wait. It is a part of the keeper's row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Declined {
    #[serde(rename = "l")]
    hashes: BTreeSet<u64>,
    /// Whether it declines more than fit into the row.
    #[serde(rename = "m")]
    pub(crate) is_cut: bool,
}

#[derive(Serialize, Deserialize)]
struct SignedDeclined {
    #[serde(rename = "v")]
    declined: Declined,
    #[serde(rename = "s", with = "byte_array")]
    signature: [u8; 64],
}

impl Declined {
    /// Each takes nine bytes of the row.
    const MAX_LISTED: usize = 256;

    pub(crate) fn new(ids: impl IntoIterator<Item = LeaseId>) -> Self {
        let mut ids = ids.into_iter();
        let hashes = ids.by_ref().take(Self::MAX_LISTED).map(hash_id).collect();
        Self { hashes, is_cut: ids.next().is_some() }
    }

    pub(crate) fn contains(&self, id: LeaseId) -> bool {
        self.hashes.contains(&hash_id(id))
    }

    fn write_statement(&self, row_key: &[u8; 32]) -> Vec<u8> {
        let hashes: Vec<u8> = self.hashes.iter().flat_map(|hash| hash.to_be_bytes()).collect();
        [&b"neblo 1 declined"[..], row_key, &[u8::from(self.is_cut)], &hashes].concat()
    }

    /// Adds it to an encoded [`KeeperMark`].
    pub(crate) fn add_to(&self, mark: Vec<u8>, identity: &Keypair, row_key: &[u8; 32]) -> Vec<u8> {
        let signed =
            SignedDeclined { declined: self.clone(), signature: sign(identity, &self.write_statement(row_key)) };
        cbor::add_key(&mark, "x", &signed, MAX_ENCODED).unwrap_or(mark)
    }

    /// Reads it from a keeper's untrusted row, if its signature is right.
    pub(crate) fn read(payload: &[u8], row_key: &[u8; 32]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Row {
            #[serde(with = "byte_array")]
            p: [u8; 32],
            x: SignedDeclined,
        }
        let Row { p: identity, x: SignedDeclined { declined, signature } } = cbor::decode(payload, MAX_ENCODED).ok()?;
        verify(&identity, &declined.write_statement(row_key), &signature).then_some(declined)
    }
}

fn hash_id(id: LeaseId) -> u64 {
    blake3::hash(&id.to_bytes()).as_bytes().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Marks a row with a lease as that of a keeper's copy.
#[derive(Serialize, Deserialize)]
pub(crate) struct CopyMark {
    #[serde(rename = "p", with = "byte_array")]
    identity: [u8; 32],
    #[serde(rename = "w")]
    is_whole: bool,
    #[serde(rename = "s", with = "byte_array")]
    signature: [u8; 64],
}

/// The keeper behind a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) keeper: PeerId,
    /// False while some files of a folder are damaged.
    pub(crate) is_whole: bool,
}

impl CopyMark {
    pub(crate) fn sign(identity: &Keypair, row_key: &[u8; 32], lease: LeaseId, is_whole: bool) -> Self {
        let signature = sign(identity, &write_copy(row_key, lease, is_whole));
        Self { identity: identity.public().to_bytes(), is_whole, signature }
    }

    pub(crate) fn add_to(&self, payload: &[u8]) -> Option<Vec<u8>> {
        cbor::add_key(payload, "c", self, MAX_ENCODED).ok()
    }

    /// Reads the mark in an untrusted row, if its signature is right.
    pub(crate) fn read(payload: &[u8], row_key: &[u8; 32], lease: LeaseId) -> Option<Holder> {
        #[derive(Deserialize)]
        struct Row {
            c: CopyMark,
        }
        let Self { identity, is_whole, signature } = cbor::decode::<Row>(payload, MAX_ENCODED).ok()?.c;
        let is_valid = verify(&identity, &write_copy(row_key, lease, is_whole), &signature);
        Some(Holder { keeper: to_peer(&identity).filter(|_| is_valid)?, is_whole })
    }
}

fn write_copy(row_key: &[u8; 32], lease: LeaseId, is_whole: bool) -> Vec<u8> {
    [&b"neblo 1 copy"[..], row_key, &lease.to_bytes(), &[u8::from(is_whole)]].concat()
}

fn to_peer(identity: &[u8; 32]) -> Option<PeerId> {
    Some(libp2p::identity::PublicKey::from(PublicKey::try_from_bytes(identity).ok()?).to_peer_id())
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;
    use crate::formats::metadata::lease::to_keypair;

    fn list_ids(count: u64) -> impl Iterator<Item = LeaseId> {
        (0..count).map(|serial| LeaseId { key: [1; 32], serial })
    }

    fn write_row(declined: &Declined) -> Vec<u8> {
        let identity = to_keypair([2; 32]);
        declined.add_to(KeeperMark::encode(&identity, &[5; 32]), &identity, &[5; 32])
    }

    #[test]
    fn a_keepers_row_names_what_it_declines_or_says_that_there_is_more() {
        let row = write_row(&Declined::new(list_ids(2)));
        assert!(KeeperMark::read(&row, &[5; 32]).is_some(), "the added key leaves the mark readable");
        let read = Declined::read(&row, &[5; 32]).unwrap();
        assert_eq!(list_ids(3).map(|id| read.contains(id)).collect::<Vec<_>>(), [true, true, false]);
        assert!(!read.is_cut);
        assert_eq!(Declined::read(&row, &[6; 32]), None);
        assert!(Declined::read(&write_row(&Declined::new(list_ids(5_000))), &[5; 32]).unwrap().is_cut);
    }

    #[test]
    fn a_keeper_of_release_0_2_4_serves_no_growing_copies() {
        let row = KeeperMark::encode(&to_keypair([2; 32]), &[5; 32]);
        assert!(cbor::decode::<KeeperMark>(&row, MAX_ENCODED).unwrap().serves_growing);
    }

    #[test]
    fn only_its_keeper_can_say_that_a_copy_is_whole() {
        let identity = to_keypair([2; 32]);
        let keeper = libp2p::identity::PublicKey::from(identity.public()).to_peer_id();
        let id = LeaseId { key: [1; 32], serial: 7 };
        let read = |mark: &CopyMark| CopyMark::read(&mark.add_to(&write_row(&Declined::default()))?, &[5; 32], id);
        let mark = CopyMark::sign(&identity, &[5; 32], id, false);
        assert_eq!(read(&mark), Some(Holder { keeper, is_whole: false }));
        assert_eq!(read(&CopyMark { is_whole: true, ..mark }), None);
    }

    fn fuzz(run: Run) {
        let declined = Declined::new(list_ids(3));
        run.fuzz("what a keeper declines", &[write_row(&declined)], |bytes| {
            Declined::read(bytes, &[5; 32]).inspect(|read| assert_eq!(*read, declined)).is_some()
        });
    }

    fuzz_tests!(fuzz);
}
