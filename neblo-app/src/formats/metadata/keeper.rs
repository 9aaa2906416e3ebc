//! The rows of keepers. A keeper signs them with its identity, so members know whether it is here, and nobody can speak for it.
//!
//! Each signature covers the row's own key. So it is worthless in another row.

use libp2p::identity::{
    PeerId,
    ed25519::{Keypair, PublicKey},
};
use serde::{Deserialize, Serialize};

use super::{
    MAX_ENCODED,
    lease::{LeaseId, sign, verify},
};
use crate::cbor::{self, byte_array};

/// The row that says that a member is a keeper.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeeperMark {
    #[serde(rename = "p", with = "byte_array")]
    identity: [u8; 32],
    #[serde(rename = "s", with = "byte_array")]
    signature: [u8; 64],
}

impl KeeperMark {
    pub(crate) fn encode(identity: &Keypair, row_key: &[u8; 32]) -> Vec<u8> {
        let mark = Self { identity: identity.public().to_bytes(), signature: sign(identity, &write_keeper(row_key)) };
        // It is far shorter than the limit.
        cbor::encode(&mark, MAX_ENCODED).unwrap_or_default()
    }

    /// Returns the keeper that an untrusted row names, if its signature is right.
    pub(crate) fn read(payload: &[u8], row_key: &[u8; 32]) -> Option<PeerId> {
        let Self { identity, signature } = cbor::decode(payload, MAX_ENCODED).ok()?;
        to_peer(&identity).filter(|_| verify(&identity, &write_keeper(row_key), &signature))
    }
}

fn write_keeper(row_key: &[u8; 32]) -> Vec<u8> {
    [&b"neblo 1 keeper"[..], row_key].concat()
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
