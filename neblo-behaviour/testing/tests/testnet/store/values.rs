//! Values, as programs and as owners see them.

use std::time::SystemTime;

use libp2p::identity::Keypair;
use neblo_behaviour::store::{Rule, Stored};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::*;

/// Each value has these words.
pub(super) const SECRET: &str = "for friends only";

/// A record in a backend and on the wire.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) k: ByteBuf,
    pub(super) v: ByteBuf,
    pub(super) e: u64,
}

#[derive(Clone)]
pub(super) struct Value {
    pub(super) key: Vec<u8>,
    pub(super) bytes: Vec<u8>,
    pub(super) address: OverlayAddr,
    /// What its owners have.
    sealed: Vec<u8>,
}

pub(super) fn create_signer() -> Keypair {
    Keypair::ed25519_from_bytes([7; 32]).unwrap()
}

/// Returns the end of signed records, which is some weeks after the kit's first day.
pub(super) fn read_end() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_896_000_000)
}

impl Value {
    fn new(rule: impl Rule, key: &[u8], bytes: Vec<u8>) -> Self {
        let (address, sealed) = (OverlayAddr::hash(&[rule.public_key(key)]), rule.seal(key, bytes.clone()).unwrap());
        Self { key: key.to_vec(), bytes, address, sealed }
    }

    pub(super) fn hash(number: usize, len: usize) -> Self {
        let mut bytes = format!("{number} {SECRET}").into_bytes();
        bytes.resize(len, 0);
        Self::new(ContentHash::new(), &ContentHash::key(&bytes), bytes)
    }

    pub(super) fn sign(name: usize, version: u64, text: &str) -> Self {
        let end = read_end();
        let record = SignedRecord::sign(&create_signer(), name.to_string(), version, format!("{text} {SECRET}"), end);
        Self::from_record(&record.unwrap())
    }

    pub(super) fn from_record(record: &SignedRecord) -> Self {
        Self::new(SignedRecords::new(), &record.key(), record.to_bytes())
    }

    pub(super) async fn put(&self, store: &Store, lifetime: Duration) -> Result<Stored, Error> {
        store.put(&self.key, self.bytes.clone(), lifetime).await
    }

    pub(super) fn is_in(&self, backend: &MemoryBackend) -> bool {
        let body = backend.clone().read(self.address).unwrap();
        body.is_some_and(|body| cbor4ii::serde::from_slice::<Record>(&body).unwrap().v == self.sealed)
    }
}

/// Returns the value that a put has lost against.
pub(super) fn find_winner(result: &Result<Stored, Error>) -> Option<&[u8]> {
    match result {
        Err(Error::Superseded { winner, .. }) => Some(winner),
        _ => None,
    }
}
