//! Values that only their signer can replace.

use std::cmp::Ordering;

use libp2p_core::SignedEnvelope;
use libp2p_identity::{Keypair, PeerId, SigningError};
use serde::{Deserialize, Serialize};

use super::message::{decode, encode};
use super::rule::Rule;

/// Keeps these signatures apart from all others of the same key.
const DOMAIN: &str = "neblo-store-record";
const PAYLOAD_TYPE: &[u8] = b"/neblo/store/record/1";

/// The rule for [`SignedRecord`]s. A higher version replaces a lower one. Of two with one version, that with the greater data stays.
///
/// ```no_run
/// # async fn example(store: neblo_behaviour::store::Store) -> Result<(), Box<dyn std::error::Error>> {
/// use libp2p::identity::Keypair;
/// use neblo_behaviour::store::SignedRecord;
///
/// let signer = Keypair::generate_ed25519(); // a node's own key would name that node
/// let record = SignedRecord::sign(&signer, "status", 1, "on holiday")?;
/// store.put(record.key(), record.to_bytes(), std::time::Duration::from_secs(3600)).await?;
///
/// let value = store.get(SignedRecord::key_of(&signer.public().to_peer_id(), "status")).await?;
/// let record = value.as_deref().and_then(SignedRecord::from_bytes).ok_or("no status")?;
/// assert_eq!(record.data(), b"on holiday");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SignedRecords;

impl SignedRecords {
    /// Creates the rule.
    pub fn new() -> Self {
        Self
    }
}

impl Rule for SignedRecords {
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool {
        SignedRecord::from_bytes(value).is_some_and(|record| key == record.key())
    }

    fn compare(&self, _: &[u8], one: &[u8], other: &[u8]) -> Ordering {
        let rank = |value| SignedRecord::from_bytes(value).map(|record| (record.payload.version, record.payload.data));
        rank(one).cmp(&rank(other))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Payload {
    #[serde(with = "serde_bytes")]
    name: Vec<u8>,
    version: u64,
    #[serde(with = "serde_bytes")]
    data: Vec<u8>,
}

/// Data with a name, a version and a valid signature. Its key follows from signer and name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedRecord {
    signer: PeerId,
    payload: Payload,
    /// The signed envelope of libp2p, encoded.
    bytes: Vec<u8>,
}

impl SignedRecord {
    /// Signs data. Give each new record of a name a higher version.
    ///
    /// # Errors
    ///
    /// The key cannot sign.
    pub fn sign(
        signer: &Keypair,
        name: impl AsRef<[u8]>,
        version: u64,
        data: impl Into<Vec<u8>>,
    ) -> Result<Self, SigningError> {
        let payload = Payload { name: name.as_ref().to_vec(), version, data: data.into() };
        let envelope = SignedEnvelope::new(signer, DOMAIN.to_owned(), PAYLOAD_TYPE.to_vec(), encode(&payload))?;
        Ok(Self { signer: signer.public().to_peer_id(), payload, bytes: envelope.into_protobuf_encoding() })
    }

    /// Decodes a stored value. Returns `None` unless its signature is valid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let envelope = SignedEnvelope::from_protobuf_encoding(bytes).ok()?;
        let (payload, key) = envelope.payload_and_signing_key(DOMAIN.to_owned(), PAYLOAD_TYPE).ok()?;
        let (signer, payload) = (key.to_peer_id(), decode(payload)?);
        let record = Self { signer, payload, bytes: envelope.into_protobuf_encoding() };
        // Otherwise, anybody could add bytes that the signature does not cover.
        Some(record).filter(|record| record.bytes == bytes)
    }

    /// Returns the key under which a signer's record of this name lies.
    pub fn key_of(signer: &PeerId, name: impl AsRef<[u8]>) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key("neblo 1 key of a signed record");
        hasher.update(blake3::hash(&signer.to_bytes()).as_bytes()).update(name.as_ref()).finalize().into()
    }

    /// Returns its key in the store.
    pub fn key(&self) -> [u8; 32] {
        Self::key_of(&self.signer, &self.payload.name)
    }

    /// Returns its value in the store.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// Returns its version.
    pub fn version(&self) -> u64 {
        self.payload.version
    }

    /// Returns the signed data.
    pub fn data(&self) -> &[u8] {
        &self.payload.data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_signer_makes_a_valid_value_for_a_key() {
        let [ann, bob] = [1, 2].map(|seed| Keypair::ed25519_from_bytes([seed; 32]).unwrap());
        let record = SignedRecord::sign(&ann, "status", 1, "here").unwrap();
        let is_valid = |value: &[u8]| SignedRecords.is_valid(&record.key(), value);
        assert!(is_valid(&record.to_bytes()));
        assert!(!is_valid(&SignedRecord::sign(&bob, "status", 2, "gone").unwrap().to_bytes()));
        assert!(!is_valid(&SignedRecord::sign(&ann, "other", 2, "gone").unwrap().to_bytes()));
        // An unknown field of protobuf.
        assert!(!is_valid(&[record.to_bytes(), vec![0x78, 1]].concat()));
        for at in 0..record.bytes.len() {
            let mut changed = record.to_bytes();
            changed[at] ^= 1;
            assert!(!is_valid(&changed), "byte {at}");
        }
        let newer = SignedRecord::sign(&ann, "status", 2, "away").unwrap();
        assert_eq!(SignedRecords.compare(&record.key(), &newer.to_bytes(), &record.to_bytes()), Ordering::Greater);
    }

    #[test]
    fn a_reader_gets_the_signed_version_and_data_and_expects_newer_ones() {
        let signer = Keypair::ed25519_from_bytes([1; 32]).unwrap();
        let value = SignedRecord::sign(&signer, "status", 7, "here").unwrap().to_bytes();
        let record = SignedRecord::from_bytes(&value).unwrap();
        assert_eq!((record.version(), record.data()), (7, b"here".as_slice()));
        assert!(!SignedRecords.is_immutable());
    }
}
