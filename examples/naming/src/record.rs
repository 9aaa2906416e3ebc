//! A record holds a name, its value, a version, and the signature of its owner.

use std::cmp::Ordering;

use anyhow::{Context, Result, ensure};
use libp2p::identity::{Keypair, PublicKey};
use neblo_behaviour::OverlayAddr;
use neblo_behaviour::store::Rule;
use serde::{Deserialize, Serialize};

/// Longest name and value together, in bytes.
const LONGEST: usize = 4096;

/// The signed value of a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) value: String,
    /// The highest version wins.
    version: u64,
    key: Vec<u8>,
    signature: Vec<u8>,
}

/// The address to which the lookups of a name go.
pub(crate) fn address_of(name: &str) -> OverlayAddr {
    OverlayAddr::from(name)
}

impl Record {
    pub(crate) fn sign(keypair: &Keypair, name: &str, value: &str, version: u64) -> Result<Self> {
        let key = keypair.public().encode_protobuf();
        let mut record = Self { name: name.into(), value: value.into(), version, key, signature: Vec::new() };
        record.signature = keypair.sign(&record.signed()?)?;
        Ok(record)
    }

    /// The signed bytes.
    fn signed(&self) -> Result<Vec<u8>> {
        Ok(serde_json::to_vec(&("neblo naming example", &self.name, &self.value, self.version, &self.key))?)
    }

    /// Checks the address and the signature. Owners, caches and requesters all do this.
    pub(crate) fn check(&self, at: OverlayAddr) -> Result<()> {
        ensure!(address_of(&self.name) == at, "the record of {:?} belongs to another address", self.name);
        ensure!(self.name.len() + self.value.len() <= LONGEST, "name and value have more than {LONGEST} bytes");
        let key = PublicKey::try_decode_protobuf(&self.key).context("the record's key cannot be read")?;
        ensure!(key.verify(&self.signed()?, &self.signature), "the signature of {:?} is wrong", self.name);
        Ok(())
    }
}

/// The store's rule: a name belongs to the first key that registers it, and that key's highest version counts.
#[derive(Debug)]
pub(crate) struct FirstSigner;

impl Rule for FirstSigner {
    fn is_valid(&self, key: &[u8], value: &[u8]) -> bool {
        serde_json::from_slice::<Record>(value).is_ok_and(|record| record.check(OverlayAddr::hash(&[key])).is_ok())
    }

    fn compare(&self, _: &[u8], one: &[u8], other: &[u8]) -> Ordering {
        match [one, other].map(serde_json::from_slice::<Record>) {
            [Ok(one), Ok(other)] if one.key == other.key => one.version.cmp(&other.version),
            // An owner keeps the record that it has.
            _ => Ordering::Equal,
        }
    }
}

#[test]
fn only_its_owner_replaces_a_record() {
    let (ann, bob) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let [first, second] = [1, 2].map(|version| Record::sign(&ann, "shop", "10.0.0.1", version).unwrap());
    first.check(address_of("shop")).unwrap();
    assert!(first.check(address_of("other")).is_err());
    let changed = Record { value: "10.0.0.9".into(), ..first.clone() };
    assert!(changed.check(address_of("shop")).unwrap_err().to_string().contains("signature"));
    let other = Record::sign(&bob, "shop", "10.0.0.2", 2).unwrap();
    let [first, second, other] = [first, second, other].map(|record| serde_json::to_vec(&record).unwrap());
    assert!(FirstSigner.is_valid(b"shop", &other) && !FirstSigner.is_valid(b"other", &other));
    assert_eq!(FirstSigner.compare(b"shop", &other, &first), Ordering::Equal);
    assert_eq!(FirstSigner.compare(b"shop", &second, &first), Ordering::Greater);
}
