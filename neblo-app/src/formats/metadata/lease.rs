//! Leases and their revocations. With a lease, a publisher lets keepers hold a copy until some day (design D38).
//!
//! All versions of a file or folder share one Ed25519 key. Each version has a random serial number.

use libp2p::identity::ed25519::{Keypair, PublicKey, SecretKey};
use serde::{Deserialize, Serialize};

use super::{MAX_ENCODED, Metadata};
use crate::formats::cbor::{self, byte_array};

/// Most days for which a lease lasts.
pub(crate) const LEASE_DAYS: u32 = 30;
/// The last day of a lease is a multiple of this. So it does not tell on which day of a week its publisher was online.
pub(crate) const LEASE_GRID_DAYS: u32 = 7;
/// Bytes that a row must have left for a lease and a keeper's mark.
const LEASE_ROOM: usize = 320;

/// Returns the last day of a lease that is issued today.
pub(crate) fn choose_last_day(today: u32) -> u32 {
    today.saturating_add(LEASE_DAYS) / LEASE_GRID_DAYS * LEASE_GRID_DAYS
}

/// The public key of a publication's leases.
pub(crate) type LeaseKey = [u8; 32];

/// Names one version of a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LeaseId {
    #[serde(rename = "k", with = "byte_array")]
    pub(crate) key: LeaseKey,
    #[serde(rename = "n")]
    pub(crate) serial: u64,
}

impl LeaseId {
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [&self.key[..], &self.serial.to_be_bytes()].concat()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    #[serde(rename = "i")]
    pub(crate) id: LeaseId,
    /// In days since 1970.
    #[serde(rename = "d")]
    pub(crate) last_day: u32,
    #[serde(rename = "s", with = "byte_array")]
    signature: [u8; 64],
}

impl Lease {
    pub(crate) fn sign(secret: [u8; 32], serial: u64, last_day: u32, metadata: &Metadata) -> Option<Self> {
        let keypair = to_keypair(secret);
        let id = LeaseId { key: keypair.public().to_bytes(), serial };
        Some(Self { id, last_day, signature: sign(&keypair, &write_lease(id, last_day, metadata)?) })
    }

    pub(crate) fn is_signed_for(&self, metadata: &Metadata) -> bool {
        write_lease(self.id, self.last_day, metadata).is_some_and(|text| verify(&self.id.key, &text, &self.signature))
    }

    /// Returns whether it allows a copy today. A longer one than any publisher issues is false. Clocks may differ by a day.
    pub(crate) fn is_current(&self, today: u32) -> bool {
        (today..=today.saturating_add(LEASE_DAYS + 1)).contains(&self.last_day)
    }

    /// Adds it to the encoded metadata that it is signed for.
    pub(crate) fn add_to(&self, payload: &[u8]) -> Option<Vec<u8>> {
        cbor::add_key(payload, "e", self, MAX_ENCODED).ok()
    }

    /// Reads the lease in a row with this metadata, if its signature is right.
    pub(crate) fn read(payload: &[u8], metadata: &Metadata) -> Option<Self> {
        #[derive(Deserialize)]
        struct Row {
            e: Lease,
        }
        Some(cbor::decode::<Row>(payload, MAX_ENCODED).ok()?.e).filter(|lease| lease.is_signed_for(metadata))
    }
}

fn write_lease(id: LeaseId, last_day: u32, metadata: &Metadata) -> Option<Vec<u8>> {
    let metadata = metadata.encode().ok().filter(|bytes| bytes.len() <= MAX_ENCODED - LEASE_ROOM)?;
    Some([b"neblo 1 lease", &id.to_bytes()[..], &last_day.to_be_bytes(), &metadata].concat())
}

/// Ends a lease early. It travels in a [`RevocationRow`](super::revocation::RevocationRow).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revocation {
    #[serde(rename = "w")]
    pub(crate) id: LeaseId,
    /// No lease of the version lasts longer.
    #[serde(rename = "d")]
    pub(crate) last_day: u32,
    /// Whether no version follows. Otherwise, keepers stop serving, but may use the files for the next version.
    #[serde(rename = "f")]
    pub(crate) is_final: bool,
    #[serde(rename = "s", with = "byte_array")]
    signature: [u8; 64],
}

impl Revocation {
    pub(crate) fn sign(secret: [u8; 32], serial: u64, last_day: u32, is_final: bool) -> Self {
        let keypair = to_keypair(secret);
        let id = LeaseId { key: keypair.public().to_bytes(), serial };
        let unsigned = Self { id, last_day, is_final, signature: [0; 64] };
        Self { signature: sign(&keypair, &unsigned.write_statement()), ..unsigned }
    }

    fn write_statement(&self) -> Vec<u8> {
        let is_final = [u8::from(self.is_final)];
        [b"neblo 1 revocation", &self.id.to_bytes()[..], &self.last_day.to_be_bytes(), &is_final].concat()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        // It is far shorter than the limit.
        cbor::encode(self, MAX_ENCODED).unwrap_or_default()
    }

    pub(super) fn is_signed(&self) -> bool {
        verify(&self.id.key, &self.write_statement(), &self.signature)
    }
}

pub(crate) fn derive_key(secret: [u8; 32]) -> LeaseKey {
    to_keypair(secret).public().to_bytes()
}

pub(super) fn to_keypair(secret: [u8; 32]) -> Keypair {
    SecretKey::try_from_bytes(secret).expect("any 32 bytes are a key").into()
}

pub(super) fn sign(keypair: &Keypair, statement: &[u8]) -> [u8; 64] {
    keypair.sign(statement).try_into().expect("a signature has 64 bytes")
}

pub(super) fn verify(key: &[u8; 32], statement: &[u8], signature: &[u8; 64]) -> bool {
    PublicKey::try_from_bytes(key).is_ok_and(|key| key.verify(statement, signature))
}

#[cfg(test)]
mod tests {
    use neblo_fuzz::{Run, fuzz_tests};

    use super::*;
    use crate::formats::metadata::keeper::{CopyMark, KeeperMark};

    fn describe_photo() -> Metadata {
        Metadata::file("photo.jpg".into(), [3; 32], 9)
    }

    #[test]
    fn only_the_publisher_can_issue_renew_or_revoke_a_lease() {
        let photo = describe_photo();
        let lease = Lease::sign([1; 32], 7, 100, &photo).unwrap();
        let payload = lease.add_to(&photo.encode_since(70).unwrap()).unwrap();
        assert_eq!(Metadata::decode(&payload).unwrap(), photo, "the lease leaves the metadata readable");
        assert_eq!(Lease::read(&payload, &photo), Some(lease));
        assert_eq!([68, 69, 100, 101].map(|today| lease.is_current(today)), [false, true, true, false]);

        assert!(!Lease { last_day: 101, ..lease }.is_signed_for(&photo));
        assert!(!lease.is_signed_for(&Metadata { name: "other.jpg".into(), ..photo.clone() }));
        assert!(!Lease { id: lease.id, ..Lease::sign([2; 32], 7, 100, &photo).unwrap() }.is_signed_for(&photo));

        let revocation = Revocation::sign([1; 32], 7, 100, false);
        assert!(revocation.is_signed() && revocation.id == lease.id);
        assert!(!Revocation { is_final: true, ..revocation }.is_signed());
        assert!(!Revocation { id: lease.id, ..Revocation::sign([2; 32], 7, 100, true) }.is_signed());
    }

    #[test]
    fn all_leases_of_a_week_end_on_one_day() {
        let days: Vec<_> = (20_004..20_019).map(choose_last_day).collect();
        assert_eq!(days, [[20_034; 7].as_slice(), &[20_041; 7], &[20_048]].concat());
    }

    #[test]
    fn only_metadata_that_leaves_room_for_a_keepers_mark_gets_a_lease() {
        let mut photo = describe_photo();
        photo.tags.extend((10..39).map(|key| (key.to_string(), "x".repeat(256))));
        photo.tags.insert("rest".into(), "x".repeat(24));
        let room = MAX_ENCODED - LEASE_ROOM - photo.encode().unwrap().len();
        photo.tags.insert("rest".into(), "x".repeat(24 + room));
        let lease = Lease::sign([1; 32], u64::MAX, u32::MAX, &photo).unwrap();
        let leased = lease.add_to(&photo.encode_since(u32::MAX).unwrap()).unwrap();
        assert!(CopyMark::sign(&to_keypair([2; 32]), &[5; 32], lease.id, true).add_to(&leased).is_some());
        photo.tags.insert("rest".into(), "x".repeat(25 + room));
        assert!(photo.encode().is_ok());
        assert_eq!(Lease::sign([1; 32], 7, 100, &photo), None);
    }

    fn fuzz(run: Run) {
        let (photo, keeper) = (describe_photo(), to_keypair([2; 32]));
        let lease = Lease::sign([1; 32], 7, 100, &photo).unwrap();
        let leased = lease.add_to(&photo.encode().unwrap()).unwrap();
        let copy = CopyMark::sign(&keeper, &[5; 32], lease.id, true).add_to(&leased).unwrap();
        let samples = [copy, KeeperMark::encode(&keeper, &[5; 32])];
        run.fuzz("rows of keepers", &samples, |bytes| {
            let read = Lease::read(bytes, &photo);
            assert!(read.is_none_or(|read| read == lease));
            let is_marked = CopyMark::read(bytes, &[5; 32], lease.id).is_some();
            read.is_some() || is_marked || KeeperMark::read(bytes, &[5; 32]).is_some()
        });
    }

    fuzz_tests!(fuzz);
}
